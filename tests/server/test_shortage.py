"""A start to which the kernel refuses threads, memory or files ends with one line."""

import subprocess
import sys

import pytest

from fastpaxos_live.server.shortage import FILES, MEMORY, THREADS
from fastpaxos_live.testing import HOST, free_ports

# Each limit holds from the call of a function on, so that it does not depend on what the imports need.
PROGRAM = """
import ctypes, resource
from fastpaxos_live.cli import main
from fastpaxos_live.server import main as server

def limited(*args, **more):
    {limit}
    return real(*args, **more)

real, server.{function} = server.{function}, limited
main()
"""
NO_THREAD = (
    "libc, attributes = ctypes.CDLL(None), ctypes.create_string_buffer(64); libc.pthread_attr_init(attributes); "
    "libc.pthread_attr_setstacksize(attributes, ctypes.c_size_t(1 << 60)); libc.pthread_setattr_default_np(attributes)"
)
NO_FILE = "resource.setrlimit(resource.RLIMIT_NOFILE, (5, 5))"
NO_MEMORY = "resource.setrlimit(resource.RLIMIT_AS, (1 << 36,) * 2); bytearray(1 << 37)"


@pytest.mark.parametrize(
    ("function", "limit", "line"),
    [
        ("run", NO_THREAD, THREADS),
        ("run", NO_FILE, FILES),
        pytest.param("Process._start", NO_THREAD, THREADS, marks=pytest.mark.long),
        pytest.param("Links", NO_MEMORY, MEMORY, marks=pytest.mark.long),
        pytest.param("load_edge", NO_FILE, FILES, marks=pytest.mark.long),
    ],
    ids=["first thread", "first files", "thread", "memory", "files"],
)
def test_the_line_names_the_limit(tmp_path, function, limit, line):
    client, peer, admin = free_ports(3)
    (tmp_path / "cell.toml").write_text(
        f'''[cell]
name = "short"
id = "0x1"
[limits]
segment_bytes = "1MB"
[[replica]]
name = "r1"
client = "{HOST}:{client}"
peer = "{HOST}:{peer}"
admin = "{HOST}:{admin}"
data = "data"
'''
    )
    command = [sys.executable, "-c", PROGRAM.format(function=function, limit=limit), "serve", "--new", "--name", "r1"]
    done = subprocess.run([*command, "--config", tmp_path], capture_output=True, text=True, timeout=60)
    said = [one for one in done.stderr.splitlines() if not one.startswith("timestamp=")]
    assert (done.returncode, said) == (1, [f"fastpaxos-live: {line}"]), done.stderr
    assert "Traceback" not in done.stderr
