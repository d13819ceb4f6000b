"""`fastpaxos-live serve`: one replica in the foreground."""

import ctypes
import os
import select
import signal
import sys
from pathlib import Path
from typing import Annotated

import typer

from .._select import CORES
from ..server.config import CellConfig, ConfigError, load_config
from .choices import Core, LogLevel
from .errors import CommandFailed

PR_SET_PDEATHSIG = 1


def serve(
    config: Annotated[Path, typer.Option(help="The cell's configuration file, the same for all replicas.")],
    name: Annotated[str, typer.Option(help="This replica's name in that file.")],
    new: Annotated[
        bool,
        typer.Option(
            "--new",
            help="Bootstrap a new cell: format the empty data directory, and create the secret if it is missing. Only "
            "for the first start; without it, a replica with an empty directory rebuilds from its peers.",
        ),
    ] = False,
    core: Annotated[
        Core | None, typer.Option(help="The core to run. Default: [cell] core, FASTPAXOS_CORE, or cython.")
    ] = None,
    log_level: Annotated[
        LogLevel, typer.Option(help="The lowest level to log; debug adds each state machine transition.")
    ] = LogLevel.INFO,
    with_parent: Annotated[
        bool, typer.Option("--with-parent", help="Exit when the parent process exits.")
    ] = False,
) -> None:
    """Run one replica in the foreground, until SIGINT or SIGTERM.

    Exit code 75 asks the supervisor to restart it; after 65 it must stay down until an operator has decided.
    """
    if with_parent:
        end_with_parent()
    cell = load_config(config)
    cell.replica(name)
    chosen = choose_core(core, cell)
    # structlog imports rich if it can, for colours that a replica doesn't use: a fifth of the time of all imports.
    sys.modules.setdefault("rich", None)  # type: ignore[arg-type]
    from ..server.main import run  # late, since the other commands don't need its imports

    try:
        code = run(cell, name, new=new, core=chosen, log_level=log_level.value)
    except ImportError as error:
        raise CommandFailed(f"the core {chosen!r} can't be loaded: {error}") from None
    raise typer.Exit(code)


def end_with_parent() -> None:
    """Have the system send SIGTERM when the parent process ends. Raises CommandFailed if it has ended already.

    In that case this process has been reparented. But if stdin is a pipe from the parent, that pipe is closed.
    """
    ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    ends = select.poll()
    ends.register(sys.stdin, 0)  # only a hang-up
    if ends.poll(0):
        raise CommandFailed("the parent process has exited")


def choose_core(asked: str | None, cell: CellConfig) -> str:
    """Return the core: from the option, else the cell's file, else FASTPAXOS_CORE, else cython. Raises ConfigError."""
    core = asked or cell.core or os.environ.get("FASTPAXOS_CORE") or "cython"
    if core not in CORES:
        raise ConfigError(f"FASTPAXOS_CORE={core}: choose one of {', '.join(CORES)}")
    return str(core)
