"""`fastpaxos-live snapshot`: has a running replica take a snapshot."""

import json
from typing import Annotated

import typer

from ..ops.backup.snapshot import take
from ..ops.remote.query import ADDRESS_HELP, answering


def snapshot(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Have a replica write all its keys to its disk now, and wait until it has. A witness copies a new snapshot."""
    taken = take(answering(address, needs_keys=False))
    if as_json:
        print(json.dumps({"replica": taken.replica, "instance": taken.instance, "seconds": taken.seconds}, indent=2))
    else:
        print(f"{taken.replica} has a snapshot up to instance {taken.instance}; it took {taken.seconds} s")
