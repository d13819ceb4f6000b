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
    config: Annotated[Path, typer.Option(help="The cell's file (TOML).")],
    name: Annotated[str, typer.Option(help="Which replica of the file this is.")],
    new: Annotated[
        bool, typer.Option("--new", help="Format its empty directory for a new cell.")
    ] = False,
    core: Annotated[
        Core | None, typer.Option(help="Which core; else as the file or FASTPAXOS_CORE says.")
    ] = None,
    log_level: Annotated[
        LogLevel, typer.Option(help="Least level of log lines; debug adds each row of the protocol's machines.")
    ] = LogLevel.INFO,
    with_parent: Annotated[
        bool, typer.Option("--with-parent", help="End when the process that started it ends.")
    ] = False,
) -> None:
    """Run one replica in the foreground."""
    if with_parent:
        end_with_parent()
    cell = load_config(config)
    cell.replica(name)
    chosen = choose_core(core, cell)
    # structlog takes rich if it finds it, for colours that a replica doesn't use: a fifth of the time of all imports.
    sys.modules.setdefault("rich", None)  # type: ignore[arg-type]
    from ..server.main import run  # late, since the other commands don't need its imports

    try:
        code = run(cell, name, new=new, core=chosen, log_level=log_level.value)
    except ImportError as error:
        raise CommandFailed(f"the core {chosen!r} can't be loaded: {error}") from None
    raise typer.Exit(code)


def end_with_parent() -> None:
    """Have the system send SIGTERM when the parent process ends. Raises CommandFailed if it has ended already.

    Then this process has another parent by now. But if stdin is a pipe from the first one, that pipe has ended.
    """
    ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    ends = select.poll()
    ends.register(sys.stdin, 0)  # only its end counts
    if ends.poll(0):
        raise CommandFailed("the process that started this one has ended")


def choose_core(asked: str | None, cell: CellConfig) -> str:
    """Return the core: from the option, else the cell's file, else FASTPAXOS_CORE, else cython. Raises ConfigError."""
    core = asked or cell.core or os.environ.get("FASTPAXOS_CORE") or "cython"
    if core not in CORES:
        raise ConfigError(f"FASTPAXOS_CORE={core}: choose one of {', '.join(CORES)}")
    return str(core)
