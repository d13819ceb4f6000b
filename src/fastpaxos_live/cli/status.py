"""`fastpaxos-live status`: the cell as its replicas see it."""

import json
from contextlib import closing
from typing import Annotated

import typer

from .asking import Asker, members_of, report
from .table import cell_table, output

DEFAULT = "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"  # the default addresses of `up`


def status(
    address: Annotated[
        str,
        typer.Argument(
            metavar="[HOST:PORT]",
            help="A replica's client address, several with commas, or its admin address as http://HOST:PORT.",
        ),
    ] = DEFAULT,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Show the replicas of a cell, how many failures it tolerates, and any problems."""
    with closing(Asker()) as asker:
        first = asker.ask_any(address)
        members = members_of(first)
        result = report(str(first["cell"]), members, asker.ask_all(members))
    if as_json:
        print(json.dumps(result, indent=2))
    else:
        output().print(cell_table(result))
