"""The recipes of CONTRIBUTING.md, each followed with a toy in a copy of the tree."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.kit import ROOT

RECIPES = (ROOT / "CONTRIBUTING.md").read_text()
OPERATION, COMMAND, FUNCTION = map(textwrap.dedent, re.findall(r"```[pc]ython\n(.*?) *```", RECIPES, re.S))


class Toy(NamedTuple):
    """Changes as (file, present text, new text), and a program that fails without them."""

    changes: tuple[tuple[str, str, str], ...]
    program: str


# The recipe's own example, and the write and the command on a collection that it only mentions.
OTHER_ROW = 'Command("{}", "key", DELETE, "0.9.0", "A toy.", {}, "O(1)", key_flags="RW access delete", example="{}"),\n'
GETDEL2 = OTHER_ROW.format("getdel2", 'Core("keys", OP_GETDEL2)', "GETDEL2 {k}").replace("O(1)", "O(V)")
HDEL2 = OTHER_ROW.format("hdel2", 'Core("words", OP_HDEL2, TYPE_HASH)', "HDEL2 {k} m1").replace('"key"', '"key field"')
WRAPPER = "cdef void db_run_{}(DbCall *call) noexcept nogil:\n    db_run_{}(call)\n\n\n"
BEFORE_RUN, BEFORE_HASH_RUN = "cdef void db_run_strlen(", "cdef void db_run_members_delete("
NEW_COMMANDS = Toy(
    (
        ("spec/operations.py", "OP_GETRANGE = ", f"{OPERATION}OP_GETRANGE = "),
        ("spec/operations.py", "OP_GETDEL = ", "OP_GETDEL2 = row(14, WRITES, GIVES_VALUE, level=9)\nOP_GETDEL = "),
        ("spec/commands.py", 'GROUPS["string"] = [\n', f'GROUPS["string"] = [\n{COMMAND}{GETDEL2}'),
        ("core/commands/strings.pyx", BEFORE_RUN, f"{FUNCTION}\n\n{WRAPPER.format('getdel2', 'getdel')}{BEFORE_RUN}"),
        ("spec/types/hashes.py", "OP_HMGET = ", "OP_HDEL2 = row(108, WRITES, WORDS, level=9, words=1)\nOP_HMGET = "),
        ("spec/types/hashes.py", "COMMANDS = [\n", f"COMMANDS = [\n{HDEL2}"),
        ("core/commands/hashes_sets.pyx", BEFORE_HASH_RUN, WRAPPER.format("hdel2", "members_delete") + BEFORE_HASH_RUN),
    ),
    """
from tests.kit.hand import Cell
for core, reply in ("cython", b":5"), ("python", b"-ERR only the compiled core has the 'strlen2' command"):
    cell = Cell(core).start()
    master = cell.master()
    assert cell.ask(master, b"SET k abc") == b"+OK\\r\\n"
    assert cell.ask(master, b"STRLEN2 k") == reply + b"\\r\\n"
""",
)
# A test reads the table of commands if it imports that, or a module with requests for all commands.
READS_THE_TABLE = re.compile(
    r"spec\.(commands|numbering)\b|spec import .*\b(commands|operations)\b|\bdispatch\.COMMANDS\b"
    r"|\b(kit\.costs|kit\.examples|resp_requests|test_every_command|lint\.tables) import|load import (uses|sized)"
    r"|\b(connection_requests|redis_server\.comparison|proxy\.kinds|client\.plans|fuzz\.targets) import"
)

# These run on the reference core alone.
TOYS = {
    "A new frame": Toy(
        (
            ("spec/formats.py", "STREAM_WINDOW = 19\n", 'STREAM_PING = 63\n"""number"""\nSTREAM_WINDOW = 19\n'),
            ("spec/formats.py", "STREAM_RESET, STREAM_WINDOW,", "STREAM_RESET, STREAM_WINDOW, STREAM_PING,"),
            ("reference/replica/forward.py", "        if frame.type == STREAM_DATA:\n",
             "        if frame.type == 63:\n            self.pinged = frame.number\n"
             "        elif frame.type == STREAM_DATA:\n"),
        ),
        """
from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.spec.formats import STREAM_PING
from tests.kit.hand import CELL_ID, Cell
cell = Cell("python").start()
cell.feed(2, 1, 1, frame_encode(CELL_ID, STREAM_PING, 1, 1, number=7))
assert cell.replicas[2].forwarding.pinged == 7
""",
    ),
    "A new protocol rule": Toy(
        (
            ("spec/machines/words.py", "Propose = message(number=Number)\n",
             "Propose = message(number=Number)\nGreeting = message(number=Number)\n"),
            ("spec/formats.py", "ACK = 2\n", 'GREETING = 62\n"""number"""\nACK = 2\n'),
            ("spec/formats.py", '    "0": {ACCEPT,', '    "0": {GREETING, ACCEPT,'),
            ("spec/formats.py", "OF_SENDER = {", "OF_SENDER = {GREETING, "),
            ("spec/machines/reign.py", '        when(r.epoch > 0, m.instance >= r.epoch)\n',
             '        when(r.epoch > 0, m.instance >= r.epoch)\n        send(OTHERS, Greeting(r.number))\n'),
            ("spec/machines/election.py", "    def lost(e, m: Lost):",
             "    def greeted(e, m: Greeting):\n        e.seen = max(e.seen, m.number)\n\n    def lost(e, m: Lost):"),
        ),
        """
from tests.kit.hand import Cell
cell = Cell("python").start()
master = cell.master()
cell.settle()
assert [cell.rows(other, "election.greeted") for other in cell.others(master)] == [1, 1]
""",
    ),
    "A new setting": Toy(
        (
            ("config/settings.py", "    wait_master_ms: ",
             "    toy_ms: Annotated[int, _within(1, 1000, 'A toy.')] = 5\n    wait_master_ms: "),
            ("config/cell.py", "        wait_master_us=cell",
             "        toy_us=cell.limits.toy_ms * 1000,\n        wait_master_us=cell"),
            ("interfaces/config.py", "    wait_master_us: int", "    toy_us: int\n    wait_master_us: int"),
            ("reference/replica/state.py", "        self.config = config",
             '        self.toy_us = config.get("toy_us", 0)\n        self.config = config'),
        ),
        """
from fastpaxos_live.reference_core import Replica
from fastpaxos_live.config.cell import parse_config, replica_config
from pathlib import Path
text = '[cell]\\nname = "c"\\nid = 1\\n[limits]\\ntoy_ms = 7\\n[[replica]]\\nname = "r1"\\n'
text += 'client = "127.0.0.1:1"\\npeer = "127.0.0.1:2"\\nadmin = "127.0.0.1:3"\\ndata = "d"\\n'
assert Replica(replica_config(parse_config(text, Path("/c.toml")), "r1", seed=1)).toy_us == 7000
""",
    ),
}


def follow(name: str, toy: Toy, package: Path) -> None:
    recipe = RECIPES.partition(f"### {name}\n")[2].partition("\n#")[0]
    for file, old, new in toy.changes:
        assert re.search(f"`{file}`|`{Path(file).parent}/", recipe), f"{name!r} does not name {file}"
        text = (package / file).read_text()
        assert text.count(old) == 1, (name, file, old)
        (package / file).write_text(text.replace(old, new))


def run(copy: Path, *words: str, **variables: str) -> None:
    variables["PYTHONPATH"] = os.pathsep.join([str(copy / "src"), str(copy), str(ROOT)])
    command = [sys.executable, *words]
    done = subprocess.run(command, cwd=copy, capture_output=True, text=True, env=os.environ | variables)
    assert done.returncode == 0, done.stdout[-20_000:] + done.stderr


@pytest.mark.long
def test_the_recipe_for_a_command_passes_all_tests_that_read_the_table(tmp_path: Path) -> None:
    copy = tmp_path / "tree"
    shutil.copytree(ROOT, copy, symlinks=True, ignore=lambda at, names: [*filter(is_made, names)] * (at == str(ROOT)))
    follow("A new command", NEW_COMMANDS, copy / "src/fastpaxos_live")
    building = {"FPL_QUICK": "1", "FPL_EXTENSIONS": "core", "FPL_CACHE": str(ROOT / "build/cache")}
    run(copy, "setup.py", "--quiet", "build_ext", "--inplace", **building)
    run(copy, "-c", NEW_COMMANDS.program)
    run(copy, "-m", "tests.lint.tables")
    run(copy, "-m", "pytest", "tests/releases/test_frozen_levels.py", FPL_REWRITE="1")
    tests = sorted(copy.glob("tests/**/test_*.py"))
    readers = [str(path) for path in tests if READS_THE_TABLE.search(path.read_text())]
    assert len(readers) > 30
    run(copy, "-m", "pytest", "-q", "-m", "not long and not timed", *readers)


def is_made(name: str) -> bool:
    return name.startswith(".") or name in ("build", "cell", "dist")


@pytest.mark.long
def test_the_other_recipes_work(tmp_path: Path) -> None:
    """All toys together: one build of the tables for all of them."""
    package = tmp_path / "src/fastpaxos_live"
    shutil.copytree(ROOT / "src/fastpaxos_live", package, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    shutil.copytree(ROOT / "tests/mutants", tmp_path / "tests/mutants")  # the build looks for them beside src/
    for name, toy in TOYS.items():
        follow(name, toy, package)
    generate = "from fastpaxos_live.generate import generate\ngenerate(mutants=False)\n"
    run(tmp_path, "-c", "\n".join([generate, *(toy.program for toy in TOYS.values())]))


def test_each_recipe_has_a_toy() -> None:
    section = RECIPES.partition("## Recipes\n")[2].partition("\n## ")[0]
    assert re.findall(r"^### (.+)$", section, re.M) == ["A new command", *TOYS]
