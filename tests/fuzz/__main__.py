"""Fuzz all code that reads external data, with Atheris (`python -m tests.fuzz`, `make fuzz`).

Coverage of the project's Python code, including the reference core, guides the search. The compiled core gets the same
inputs and must agree with it. build/fuzz/NAME has each target's log, its growing corpus, and the inputs that failed.
Copy such an input to tests/fuzz/corpus/NAME, and `make test` replays it from then on.

GCC's libasan takes over the symbols through which Atheris reports coverage. So `make asan` grows the corpus without
sanitizers first, and then mutates it under them with `--unguided`.
"""

import argparse
import gc
import os
import re
import sys
import warnings
from hashlib import sha1
from multiprocessing import get_context
from pathlib import Path
from random import Random
from types import FunctionType

import atheris
from tests.fuzz.target import CORPUS, Target
from tests.fuzz.targets import TARGETS

import fastpaxos_live

OUT = Path("build/fuzz")
INPUT_BYTES_MAX = 1 << 16
HANG_S = 60  # for one input
LIMITS = [(1 << bits) + step for bits in (7, 8, 15, 16, 24, 31, 32, 62, 63, 64) for step in (-1, 0)]
NUMBERS = [*(b"%d" % n for n in LIMITS), *(n.to_bytes(-(-n.bit_length() // 8), "little") for n in LIMITS), b"9" * 40]


def instrument() -> None:
    """Record the coverage of the project's functions. Atheris's import hook would miss what the aliases load."""
    source = str(Path(fastpaxos_live.__file__).parent)
    for function in gc.get_objects():
        if type(function) is FunctionType and function.__code__.co_filename.startswith(source):
            atheris.instrument_func(function)


def fuzz(target: Target, flags: list[str], is_guided: bool) -> None:
    """Run libFuzzer with these flags; it ends the process."""
    found, words, log = (OUT / target.name / name for name in ("corpus", "dictionary", "log"))
    found.mkdir(parents=True, exist_ok=True)
    with log.open("wb") as file:
        for descriptor in (1, 2):
            os.dup2(file.fileno(), descriptor)
    warnings.simplefilter("ignore", SyntaxWarning)  # of the specifications that are compiled
    for number, seed in enumerate(target.seeds()):
        (found / f"seed-{number}").write_bytes(seed)
    escaped = ("".join(f"\\x{byte:02x}" for byte in word) for word in (*target.tokens, *NUMBERS))
    words.write_text("".join(f'"{word}"\n' for word in escaped))
    corpus = [path.read_bytes() for folder in (found, CORPUS / target.name) for path in sorted(folder.iterdir())]

    def change(data: bytes, bytes_max: int, seed: int) -> bytes:
        random = Random(seed)
        chosen = data if is_guided else random.choice(corpus)  # without coverage, libFuzzer keeps no input
        changed = target.change(random, chosen, lambda part: atheris.Mutate(part, bytes_max))
        return changed if len(changed) <= bytes_max else data

    def check(data: bytes) -> None:
        try:
            target.check(data)
        except BaseException:  # libFuzzer would save it in an exit handler, which multiprocessing does not run
            (OUT / target.name / f"crash-{sha1(data).hexdigest()}").write_bytes(data)
            raise

    # With libFuzzer's five mutations in a row, few inputs would pass the checks of their format.
    flags = [*flags, "-mutate_depth=2", f"-max_len={INPUT_BYTES_MAX}", f"-timeout={HANG_S}"]
    flags += ["-len_control=100"] if is_guided else []
    flags += [f"-dict={words}", f"-artifact_prefix={OUT / target.name}/", str(found), str(CORPUS / target.name)]
    atheris.Setup([sys.argv[0], *flags], check, custom_mutator=change)
    atheris.Fuzz()


def report(name: str, code: int | None, is_guided: bool) -> bool:
    """Print the outcome of a target's process, and return whether no input failed."""
    log = OUT / name / "log"
    text = log.read_text(errors="replace")
    done = re.search(r"#(\d+)\s+DONE\s+(?:cov: (\d+))?", text)
    if code or done is None or is_guided and not done[2]:
        print(f"{text[-6000:]}\n{name}: FAILED with exit code {code}, see {log}", flush=True)
        return False
    print(f"{name}: {int(done[1]):,} inputs", *[f"reached {done[2]} branches"] * is_guided, flush=True)
    return True


def main() -> int:
    """Run the command; return 1 if an input failed."""
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("--target", action="append", choices=TARGETS, help="only this one; repeatable")
    parser.add_argument("--seconds", type=int, default=120, help="for each target (default: 120)")
    parser.add_argument("--seed", type=int, default=0, help="of libFuzzer (default: a new one)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="targets at once")
    parser.add_argument("--unguided", action="store_true", help="mutate the corpus without coverage, for sanitizers")
    options = parser.parse_args()
    flags = [f"-max_total_time={options.seconds}", f"-seed={options.seed}"]
    names, is_guided, passed = options.target or list(TARGETS), not options.unguided, True
    if is_guided:
        instrument()
    for first in range(0, len(names), options.jobs):
        batch = names[first : first + options.jobs]
        workers = [get_context("fork").Process(target=fuzz, args=(TARGETS[name], flags, is_guided)) for name in batch]
        for worker in workers:
            worker.start()
        for name, worker in zip(batch, workers, strict=True):
            worker.join()
            passed &= report(name, worker.exitcode, is_guided)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
