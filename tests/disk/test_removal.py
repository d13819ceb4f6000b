"""Only `disk/removal.py` removes files from a data directory, and it knows why each of them may go."""

import ast
from pathlib import Path

import pytest

import fastpaxos_live
from fastpaxos_live.disk.names import snapshot_name
from fastpaxos_live.disk.removal import remove_replaced, remove_unfinished
from fastpaxos_live.sim.cell.disk import Disk

PACKAGE = Path(fastpaxos_live.__file__).parent
NEAR_DATA = (
    "disk/**/*.py", "host/*.py", "server/**/*.py", "embed/*.py", "config/*.py", "cli/*.py", "ops/local/*.py",
    *(f"ops/backup/{name}.py" for name in ("directories", "recover", "replay", "restore", "verify")),
)  # fmt: skip
DESTROYS = {"unlink", "rmtree", "truncate", "ftruncate"}
MAY_DESTROY = {
    "disk/removal.py": None,  # all of it
    "host/removals.py": None,  # frees the files that disk/removal.py hands to it
    "server/files.py": {"os.unlink", "os.ftruncate"},  # implements Directory.unlink and Runtime.truncate
    "server/peers/watcher.py": {"os.ftruncate"},  # gives its shared memory a size
    "server/unix_socket.py": {"os.unlink"},  # its own socket, or one at which nobody listens
    "ops/local/background.py": {"path.unlink"},  # up.pid
    "config/durable.py": {"draft.unlink"},  # its temporary file
    "ops/local/cell.py": {"replica.data.unlink", "other.unlink", "unfinished.unlink"},  # a link; copies of cell.toml
}


def destroyers(source):
    """Return the expressions that remove or shorten files, except for those that name a part of a transfer."""
    nodes = list(ast.walk(ast.parse(source)))
    calls = [node for node in nodes if isinstance(node, ast.Call) and node.args]
    harmless = {call.func for call in calls if ast.unparse(call.args[0]).endswith("+ ARRIVING")}
    used = {ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute | ast.Name) and node not in harmless}
    return {name for name in used if name.rpartition(".")[2] in DESTROYS or name == "os.remove"}


def test_no_other_code_removes_files():
    assert destroyers("(remove or directory.unlink)(name); rmtree(path)") == {"directory.unlink", "rmtree"}
    for path in (path for pattern in NEAR_DATA for path in PACKAGE.glob(pattern)):
        allowed = MAY_DESTROY.get(path.relative_to(PACKAGE).as_posix(), set())
        assert allowed is None or destroyers(path.read_text()) <= allowed, path


def test_only_a_newer_snapshot_replaces_a_file():
    disk = Disk("r1")
    disk.put("log.00000000", b"values")
    with pytest.raises(OSError, match="no snapshot replaces"):
        remove_replaced(disk, "log.00000000")
    with pytest.raises(AssertionError):
        remove_unfinished(disk, "log.00000000")
    for instance in (5, 7):
        disk.put(snapshot_name(instance), b"keys")
    with pytest.raises(OSError, match="no snapshot replaces"):
        remove_replaced(disk, snapshot_name(7))
    for name in (snapshot_name(5), "log.00000000"):
        remove_replaced(disk, name)
    assert disk.names() == [snapshot_name(7)]
