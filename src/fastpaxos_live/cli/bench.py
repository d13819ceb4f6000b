"""`fastpaxos-live bench`: hands its arguments to the benchmarks, which have their own command line."""

import sys
from importlib import import_module
from pathlib import Path
from typing import Annotated

import typer

from ..ops.errors import CommandFailed

PACKAGE = Path(__file__).parents[1]
CONTEXT = {"ignore_unknown_options": True, "allow_interspersed_args": False, "help_option_names": []}


def bench(
    arguments: Annotated[
        list[str] | None, typer.Argument(metavar="COMMAND ...", help="A benchmark, such as sweep, and its options.")
    ] = None,
) -> None:
    """Run a benchmark on this machine.

    `fastpaxos-live bench --help` lists them. Data and results go to ./fastpaxos-bench; in a checkout, to its build
    directory.
    """
    try:
        import_module(f"{_package()}.__main__").main(arguments or ["--help"], "fastpaxos-live bench")
    except SystemExit as end:
        raise typer.Exit(int(end.code or 0)) from None


def _package() -> str:
    """Return the name of the benchmarks' package: a wheel has it inside this one, a checkout next to src/."""
    if (PACKAGE / "bench/__main__.py").exists():
        return f"{PACKAGE.name}.bench"
    checkout = PACKAGE.parents[1]
    if not (checkout / "bench/places.py").exists():
        raise CommandFailed("this package was built without the benchmarks")
    sys.path.insert(0, str(checkout))
    return "bench"
