"""Where the benchmarks are and where they write: `bench` in a checkout, `fastpaxos_live.bench` in a wheel."""

import sys
from contextvars import ContextVar
from pathlib import Path

CHECKOUT = Path(__file__).parents[1] if __package__ == "bench" else None
# The data of the cells goes here, so this is the disk that is measured. The temporary directory may be a tmpfs.
BUILD = CHECKOUT / "build" if CHECKOUT else Path("fastpaxos-bench").absolute()
OUT = BUILD / "bench" if CHECKOUT else BUILD  # the default of --out
PROGRAM = "python -m bench" if CHECKOUT else "fastpaxos-live bench"
CALLED_AS = ContextVar("CALLED_AS", default=PROGRAM)


def program() -> str:
    """Return the words with which the user has called the benchmarks, for a command that is printed."""
    return CALLED_AS.get()


def module_command(name: str) -> list[str]:
    """Return the command that runs a module of the benchmarks, such as `runs.floor`. Start it with `cwd=CHECKOUT`."""
    return [sys.executable, "-m", f"{__package__}.{name}"]
