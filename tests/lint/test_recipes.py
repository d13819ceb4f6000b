"""The recipes of CONTRIBUTING.md, each followed with a toy in a copy of the package, on the reference core."""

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
OPERATION, COMMAND, FUNCTION = map(textwrap.dedent, re.findall(r"```python\n(.*?) *```", RECIPES, re.S))


class Toy(NamedTuple):
    """Changes as (file, present text, new text), and a program that fails without them."""

    changes: tuple[tuple[str, str, str], ...]
    program: str


TOYS = {
    "A new command": Toy(
        (
            ("spec/levels.py", "LEVEL_MAX = 9", "LEVEL_MAX = 10"),
            ("spec/operations.py", "OP_STRLEN = ", f"{OPERATION}OP_STRLEN = "),
            ("spec/commands.py", 'GROUPS["string"] = [\n', f'GROUPS["string"] = [\n    {COMMAND}'),
            ("reference/commands/strings.py", "def run_set(", f"{FUNCTION}\n\ndef run_set("),
        ),
        """
from fastpaxos_live.spec.levels import LEVEL_MAX
from tests.kit.hand import Cell
cell = Cell("python", level_stored=LEVEL_MAX).start()
master = cell.master()
assert cell.ask(master, b"SET k abc") == b"+OK\\r\\n"
assert cell.ask(master, b"STRLEN2 k") == b":5\\r\\n"
""",
    ),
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


@pytest.mark.long
def test_the_recipes_work(tmp_path: Path) -> None:
    """All toys together: one build of the tables for all of them."""
    package = tmp_path / "src/fastpaxos_live"
    shutil.copytree(ROOT / "src/fastpaxos_live", package, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    shutil.copytree(ROOT / "tests/mutants", tmp_path / "tests/mutants")  # the build looks for them beside src/
    for name, toy in TOYS.items():
        recipe = RECIPES.partition(f"### {name}\n")[2].partition("\n#")[0]
        for file, old, new in toy.changes:
            assert f"`{file}`" in recipe or f"`{Path(file).parent}/`" in recipe, f"{name!r} does not name {file}"
            text = (package / file).read_text()
            assert text.count(old) == 1, (name, file, old)
            (package / file).write_text(text.replace(old, new))
    generate = "from fastpaxos_live.generate import generate\ngenerate(mutants=False)\n"
    steps = [generate, *(toy.program for toy in TOYS.values())]
    path = os.pathsep.join([str(tmp_path / "src"), str(ROOT)])
    done = subprocess.run(
        [sys.executable, "-c", "\n".join(steps)], capture_output=True, text=True,
        env={**os.environ, "PYTHONPATH": path})
    assert done.returncode == 0, done.stderr


def test_each_recipe_has_a_toy() -> None:
    section = RECIPES.partition("## Recipes\n")[2].partition("\n## ")[0]
    assert set(re.findall(r"^### (.+)$", section, re.M)) == set(TOYS)
