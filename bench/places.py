"""Where the benchmarks are and where they write: `bench` in a checkout, `fastpaxos_live.bench` in a wheel."""

import sys
from contextvars import ContextVar
from pathlib import Path

CHECKOUT = Path(__file__).parents[1] if __package__ == "bench" else None
_HERE = Path("fastpaxos-bench").absolute()
BUILD = CHECKOUT / "build" if CHECKOUT else _HERE  # of all that is compiled
# The data of the cells goes here, so this is the disk that is measured. The temporary directory may be a tmpfs.
DATA = BUILD if CHECKOUT and _HERE.is_relative_to(CHECKOUT.resolve()) else _HERE
OUT = DATA if DATA == _HERE else DATA / "bench"  # the default of --out
PROGRAM = "python -m bench" if CHECKOUT else "fastpaxos-live bench"
CALLED_AS = ContextVar("CALLED_AS", default=PROGRAM)


def program() -> str:
    """Return the words with which the user has called the benchmarks, for a command that is printed."""
    return CALLED_AS.get()


def module_command(name: str) -> list[str]:
    """Return the command that runs a module of the benchmarks, such as `runs.floor`. Start it with `cwd=CHECKOUT`."""
    return [sys.executable, "-m", f"{__package__}.{name}"]
