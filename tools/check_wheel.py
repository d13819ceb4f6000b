"""Check that the installed wheel serves without a compiler. `make wheels` and cibuildwheel run this for each wheel.

The extensions link only the C library. They find Lua in lupa and OpenSSL in Python's `ssl` when they run, so a wheel
that imports may still fail at its first script or handshake.
"""

import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

import fastpaxos_live
from fastpaxos_live.testing import Cell

# A cell starts without some of them.
EXTENSIONS = (
    "_core",
    "check._explore",
    "disk.tools.dumps._dumps",
    "embed._values",
    "host.pushes._compiled",
    "proxy._relay",
    "server.edge._proxy",
    "scripts.lua._lua",
    "server.edge._edge",
)
SCRIPT = "return redis.call('INCRBY', KEYS[1], cjson.decode(ARGV[1]).by)"


def check(cell: Cell) -> None:
    """Write, run a script, kill the master, and find both at the next one."""
    with cell.client(first := cell.wait_ready()) as client:
        assert client.set("greeting", "hello")
        assert client.eval(SCRIPT, 1, "count", '{"by": 2}') == 2
    cell.kill(first)
    with cell.client(cell.wait_ready(), decode_responses=True) as client:
        assert client.get("greeting") == "hello"
        assert client.eval(SCRIPT, 1, "count", '{"by": 3}') == 5
    cell.start(first)
    cell.wait_equal()


def main() -> None:
    if not Path(fastpaxos_live.__file__).is_relative_to(sys.prefix):
        sys.exit(f"this is no installed wheel: {fastpaxos_live.__file__}")
    for name in EXTENSIONS:
        try:
            import_module(f"fastpaxos_live.{name}")
        except ImportError as error:
            sys.exit(f"the wheel lacks the extension {name}: {error}")
    with TemporaryDirectory() as directory:
        os.environ["PATH"] = directory  # which has no programs
        for tls in (False, True):
            with Cell(Path(directory, "tls" if tls else "plain"), tls=tls, with_parent=True) as cell:
                check(cell)
        subprocess.run([sys.executable, "-m", "fastpaxos_live", "init", "--deploy", "--out", directory], check=True)
    print("the wheel serves: SET, GET, EVAL and a failover, with and without TLS")


if __name__ == "__main__":
    main()
