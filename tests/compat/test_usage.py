"""Ways to use a release that its list of names does not show."""

import asyncio
import compileall
import shutil
import subprocess
import sys
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest
from tests.kit.solo import Solo

import fastpaxos_live
from fastpaxos_live.client import AsyncClient
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.testing import HOST, Cell

PACKAGE = Path(fastpaxos_live.__file__).parent


@pytest.mark.parametrize(
    ("module", "name"),
    [("log.segments", "BadSegment"), ("reference.log_frame", "BEAT"), ("server.admin", "Admin")],
)
def test_a_star_imports_the_names_of_an_old_path(module, name):
    names = {}
    exec(f"from fastpaxos_live.{module} import *", names)
    assert name in names


def python(directory, *words):
    done = subprocess.run([sys.executable, *words], cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
def small(tmp_path):
    """Return a package `small` whose module `old` has moved to `new`, and whose `kept` has lost its names to it."""
    package = tmp_path / "small"
    package.mkdir()
    shutil.copy(PACKAGE / "_compat/aliases.py", package / "_aliases.py")
    moved = {"old": "new", "kept": "new"}
    (package / "__init__.py").write_text(f"from . import _aliases\n_aliases.install(__name__, {moved}, {{}})\n")
    (package / "new.py").write_text("import sys\nprint(__name__, *sys.argv[1:])\n")
    (package / "kept.py").write_text("print('kept')\n")
    return package


def test_an_old_path_runs_as_a_program(small):
    assert python(small.parent, "-m", "small.old", "word") == "__main__ word\n"


def test_a_library_that_an_earlier_build_left_at_an_old_path_is_ignored(small):
    (small / f"old{EXTENSION_SUFFIXES[0]}").write_bytes(b"\x7fELF\0")
    assert python(small.parent, "-c", "import small.old") == "small.new\n"


def test_an_installation_without_sources_imports(small):
    compileall.compile_dir(small, legacy=True, quiet=1)
    for source in small.glob("*.py"):
        source.unlink()
    assert python(small.parent, "-c", "import small.kept") == "kept\n"


def test_a_closed_async_client_works_in_another_loop(tmp_path):
    async def burst(client):
        async with client:
            return sorted(await asyncio.gather(*(client.incr("n") for _ in range(3))))

    with Cell(tmp_path, replicas=1, fsync="never") as cell:
        client = AsyncClient(f"{HOST}:{cell.ports[1]}", max_connections=1)
        assert [asyncio.run(burst(client)) for _ in range(2)] == [[1, 2, 3], [4, 5, 6]]


def test_a_driver_of_its_own_answers_calls_as_in_0_4():
    commands = import_module("fastpaxos_live.server.commands.dispatch")
    solo, timers = Solo("cython"), []
    old = commands.Commands(solo.replica, solo.cell, "r1", lambda: None, lambda delay_s, call: timers.append(call))
    old.on_open(1, "127.0.0.1:5")
    assert old.handle(1, [b"CLIENT", b"SETNAME", b"mine"]) == (b"+OK\r\n", False, False)
    client = old.context.clients[1]
    handler = commands.handler(next(one for one in COMMANDS["client"].subcommands if one.name == "client|getname"))
    assert handler(old.context, client, [b"CLIENT", b"GETNAME"]) == "mine"
    assert b"role:master" in old.handle(1, [b"INFO"])[0]
