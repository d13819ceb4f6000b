"""Result files, which every command of bench writes and `report` reads."""

import fcntl
import json
import lzma
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from itertools import count
from pathlib import Path
from typing import Any

from .. import places
from . import machine, withholding

DATA, OUT = places.DATA, places.OUT
_LOCK = "running"  # in the directory of a run, which holds a lock on it

Row = dict[str, Any]


@dataclass(frozen=True)
class Facts:
    """The conditions that the figures of a run depend on, recorded before it starts."""

    machine: dict[str, Any]
    commit: str
    date: str


def facts(directory: Path) -> Facts:
    """Return the facts of this machine; `directory` is on the disk to measure."""
    directory.mkdir(parents=True, exist_ok=True)
    return Facts(machine.describe(directory), machine.commit(), datetime.now().astimezone().isoformat("T", "seconds"))


@contextmanager
def data_in(directory: Path | None) -> Iterator[None]:
    """Put the data of the runs below that directory meanwhile, in place of DATA."""
    global DATA
    usual, DATA = DATA, directory.absolute() if directory else DATA
    try:
        yield
    finally:
        DATA = usual


@contextmanager
def workspace() -> Iterator[tuple[Path, Facts]]:
    """Yield a temporary directory for the data of a run, and the facts of its machine and disk."""
    DATA.mkdir(parents=True, exist_ok=True)
    for left in filter(_is_abandoned, sorted(DATA.glob("bench-" + "?" * 8))):
        print(f"bench: {left} has the data of a run that was killed, which you can delete", file=sys.stderr)
    temporary = tempfile.TemporaryDirectory(prefix="bench-", dir=DATA)
    try:
        with temporary as name, open(Path(name, _LOCK), "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield Path(name), facts(DATA)
    finally:
        shutil.rmtree(temporary.name, ignore_errors=True)  # Ctrl-C may have hit the removal


def _is_abandoned(directory: Path) -> bool:
    try:
        with open(directory / _LOCK) as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    return True


@contextmanager
def keeping(so_far: Callable[[], dict[str, Any] | None]) -> Iterator[None]:
    """Attach the result so far, if there is one, to an error or interrupt that ends the context. See `kept`."""
    try:
        yield
    except BaseException as error:
        if found := so_far():
            vars(error)["kept"] = found | {"incomplete": "failed" if isinstance(error, Exception) else "interrupted"}
        raise


def kept(error: BaseException) -> dict[str, Any] | None:
    """Return the result that a run had when this ended it."""
    return vars(error).get("kept")


def result(kind: str, facts: Facts, settings: dict[str, Any], rows: Sequence[Row], **more: Any) -> dict[str, Any]:
    """Return a result: `kind` is the command, a row is one line of its table."""
    return {
        "kind": kind, "machine": facts.machine, "commit": facts.commit, "date": facts.date, "settings": settings,
        "rows": list(rows), **more,
    }  # fmt: skip


def save(result: dict[str, Any], out: Path) -> Path:
    """Write OUT/KIND.json and, for comparisons of runs, OUT/runs/KIND-DATE.json; return the first path.

    It first marks the percentiles that are withheld.
    """
    withholding.mark(result)
    text = json.dumps(result, indent=1) + "\n"
    stamp = result["date"].replace(":", "")
    (out / "runs").mkdir(parents=True, exist_ok=True)
    for number in count(1):  # several runs may begin in one second
        own = out / "runs" / f"{result['kind']}-{stamp}{f'-{number}' * (number > 1)}.json"
        with suppress(FileExistsError), own.open("x") as file:
            file.write(text)
            break
    path = out / f"{result['kind']}.json"
    (whole := out / f".{own.stem}").write_text(text)
    os.replace(whole, path)
    return path


def keep(found: Sequence[dict[str, Any]], path: Path) -> None:
    """Write these results into one compressed file, without the directories that they measured."""
    kept = [one | {"machine": {key: of for key, of in one["machine"].items() if key != "directory"}} for one in found]
    path.write_bytes(lzma.compress(json.dumps(kept, separators=(",", ":")).encode()))


def load_kept(path: Path) -> list[dict[str, Any]]:
    """Read the results that `keep` has written. Raises ValueError, one line."""
    try:
        found = json.loads(lzma.decompress(path.read_bytes()))
    except (OSError, ValueError, lzma.LZMAError) as error:
        raise ValueError(f"{path}: not a result: {error}") from None
    return [_checked(path, one) for one in (found if isinstance(found, list) else [found])]


def load(path: Path) -> dict[str, Any]:
    """Read a result from its file. Raises ValueError, one line, if the file has no result."""
    try:
        found = json.loads(path.read_text())
    except (OSError, ValueError) as error:
        raise ValueError(f"{path}: not a result: {error}") from None
    return _checked(path, found)


def _checked(path: Path, found: Any) -> dict[str, Any]:
    if not isinstance(found, dict) or not {"kind", "machine", "settings", "rows"} <= found.keys():
        raise ValueError(f"{path}: not a result of bench")
    return found
