"""`fastpaxos-live archive`: copies the bases and the log of a cell or cluster to another site, continuously."""

import os
import signal
import sys
from threading import Event
from typing import Annotated, Any

import typer

from ..config.environment import SUPERVISED
from ..ops.archive.archiver import Options
from ..ops.archive.service import Service
from ..ops.archive.store import open_store
from ..ops.errors import CommandFailed
from ..ops.metrics import parse_metrics
from ..ops.remote.query import ADDRESS_HELP
from ..ops.service import surviving_signals
from ..server.logging import configure_logging
from ..text import InputError, escape
from .choices import seconds_option

BARE_KEEP_S = 3600  # a smaller number without a unit may well mean days


def _keep_option() -> Any:
    option = seconds_option("Remove what no moment of this age needs; by default nothing is removed.", 1)
    seconds_of = option.parser

    def parse(text: str) -> float:
        if (seconds := seconds_of(text)) < BARE_KEEP_S and not text.strip()[-1].isalpha():
            raise typer.BadParameter(f"{seconds:g} would be seconds: add a unit, as in {seconds:g}d")
        return seconds

    option.parser = parse
    return option


def archive(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    url: Annotated[
        str | None, typer.Argument(metavar="URL", help="A directory, or a bucket such as s3://name/folder.")
    ] = None,
    keep: Annotated[float | None, _keep_option()] = None,
    base_every: Annotated[float, seconds_option("Add a new base once the last one is this old.", 1)] = 86_400,
    metrics: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", help="Serve metrics for Prometheus at this address.")
    ] = None,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Archive no other cell of a cluster.")] = False,
    supervised: Annotated[
        bool,
        typer.Option(
            "--supervised",
            envvar=SUPERVISED,
            help="Exit with 1 once the bucket has refused the keys for 3 minutes.",
        ),
    ] = False,
) -> None:
    """Copy each write of a cell or cluster to a directory or a bucket, within seconds, until it is stopped.

    `restore`, `undo`, `deletions` and `verify` read that URL. A bucket's keys come from variables, such as
    AWS_ACCESS_KEY_ID. Several archivers may write to one URL. A stop first copies what the cell has committed, and
    exits with 1 if the archive may lack any of that.
    """
    if url is None:
        raise InputError("Missing argument 'URL'.")
    listens = parse_metrics(metrics)
    store, stop = open_store(url, is_patient=False), Event()
    configure_logging()
    service = Service(address, store, Options(keep or 0.0, base_every), one_cell, is_supervised=supervised)
    before = {each: signal.signal(each, lambda *_: stop.set()) for each in (signal.SIGTERM, signal.SIGINT)}
    try:
        with surviving_signals():
            service.run(stop, listens)
    except CommandFailed as error:
        if service.is_stuck:
            print(escape(f"fastpaxos-live: {error}"), file=sys.stderr)
            _exit_now(1)
        raise
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)
    if service.is_stuck:
        _exit_now(0)


def _exit_now(code: int) -> None:
    # Python would wait for the request of a thread.
    sys.stderr.flush()
    os._exit(code)
