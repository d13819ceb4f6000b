"""The command that makes a workload from real traffic."""

import json
import os
import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from fastpaxos_live.cli.access import reach
from fastpaxos_live.cli.choices import seconds_option
from fastpaxos_live.client.login import DEFAULT_USER, Login
from fastpaxos_live.text import STANDARD, InputError, escape
from fastpaxos_live.text.addresses import is_url, parse_url

from ..capture import sources, text
from ..capture.model import Model
from ..capture.traffic import Traffic
from ..load import workload_file
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..places import program
from ..runs.load import master_among
from . import targets
from .running import check_writable, fail, warn

FILE = Path("capture.toml")
_FILE_NAME = re.compile(r"/|\.(?:txt|log|out|gz|xz|bz2)\Z")
# An address: the error about a missing file would quote its password.
_MISTYPED = re.compile(r"\A[^:]*+:.*[@=]|:\d++/\d*\Z|@[^/@]*\Z(?<![.]txt|[.]log|[.]out)(?<![.][gx]z)")
COST = (
    "listening to {address} for {seconds:g} s with MONITOR, which changes no setting. Meanwhile each request costs the "
    "server more, so a busy Redis may lose half of its throughput, and a cell more. All requests come to this machine "
    "with their values. Ctrl-C ends it early."
)
ASKING = (
    " It also asks for INFO, and for the type and size of up to 1,000 of the keys that it has seen, without their "
    "values and without touching their idle times; --no-ask leaves that out."
)


def capture(
    source: Annotated[
        str, typer.Argument(metavar="SERVER|FILE", help="HOST:PORT, a URL or a socket; or MONITOR's output, or -.")
    ] = "",
    seconds: Annotated[float, seconds_option("How long to listen.", 0.05, 3600)] = 10.0,
    out: Annotated[Path, typer.Option(metavar="FILE", help="The workload's file, which must be new.")] = FILE,
    keep: Annotated[str, typer.Option(help="Words of keys that are no secret, separated by commas.")] = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
    config: targets.Config = None,
    password_file: targets.PasswordFile = None,
    tls_dir: targets.TlsDir = None,
    ask: Annotated[bool, typer.Option("--ask/--no-ask", help="Ask a server for its counters and some sizes.")] = True,
) -> None:
    """Write a workload that resembles the traffic of a Redis, a Valkey or a cell, without its values and ids.

    It listens with MONITOR, which slows a busy server down, and changes no setting.
    """
    if not source and config is None:
        fail("give a server, such as 127.0.0.1:6379, or a file with the output of `redis-cli monitor`", 2)
    words = re.findall(r"[^\s,:./|_{}@#-]+", keep)
    if not all(word.isascii() and word.isalnum() for word in words):
        fail("--keep takes words of letters and digits", 2)
    out = out / FILE if out.is_dir() else out
    if os.path.lexists(out):
        fail(f"{escape(str(out))} exists, and may have been edited: remove it, or choose another --out", 2)
    check_writable(out)
    try:
        with targets.refusing(), _hearing(source, seconds, config, password_file, tls_dir, ask) as heard:
            model = Model(heard.traffic, words, heard.real, heard.ask, heard.stored_keys, heard.reads)
            found = _write(model, heard.traffic, heard.seconds, out)
    except (LoadError, OSError) as error:
        fail(str(error), 1)
    if as_json:
        if lack := text.lack(found):
            warn(lack)
        print(json.dumps(found | {"file": str(out)}))
        return
    print(*text.report(found), "", sep="\n")
    if text.lack(found):
        print(f"Add what is missing to {escape(str(out))}, or load a sweep with your program: `sweep --run`")
    else:
        sweep = f"{program()} sweep --quick --workload {shlex.quote(str(out))}"
        print(f"Read and edit {escape(str(out))}, and then: {sweep}")


@contextmanager
def _hearing(
    source: str, seconds: float, config: Path | None, password_file: Path | None, tls_dir: Path | None, asks: bool
) -> Iterator[sources.Heard]:
    path = Path(os.path.expanduser(source))
    looks_like_file = not is_url(source) and _FILE_NAME.search(source) and not _MISTYPED.search(source)
    is_file = source == STANDARD or source and not path.is_socket() and (looks_like_file or os.path.isfile(path))
    server = None if is_file else _server(source, config, password_file, tls_dir)
    if server:
        print(COST.format(address=server[0], seconds=seconds) + ASKING * asks, file=sys.stderr)
    with Steps(1, Console(stderr=True)) as step:
        if server:
            with sources.hearing(*server, seconds, warn, step.rename, asks) as heard:
                yield heard
        else:
            yield sources.Heard(*sources.read(str(path), warn, step.rename))


def _server(
    source: str, config: Path | None, password_file: Path | None, tls_dir: Path | None
) -> tuple[sources.Place, Login]:
    url = parse_url(source) if is_url(source) else None
    if url or (path := Path(os.path.expanduser(source))).is_socket():
        login = reach("", config, password_file, tls_dir)[1]
        login.check(source)
        if url and url.password is not None:
            login = replace(login, user=url.user or DEFAULT_USER, password=os.fsencode(url.password))
        if not (url and url.addresses):
            return Path(url.path) if url else path, login
        addresses = [*url.addresses]
    else:
        named, login = reach(source, config, password_file, tls_dir)
        addresses = login.addresses(named)
    if len(addresses) > 1:  # a master also sees what its followers get
        return master_among(addresses, login), login
    return addresses[0], login


def _write(model: Model, traffic: Traffic, seconds: float, out: Path) -> dict[str, object]:
    if not traffic.commands:
        raise LoadError(f"the server got no command in {seconds:.2g} s: listen for longer, or to the master")
    found = text.summary(model, traffic, seconds)
    if not model.kinds:
        names = ", ".join(name for of in found["left_out"].values() for name in of)
        raise LoadError(
            f"none of the {traffic.commands:,} commands can be replayed, so no file was written: {names}. If the "
            "server is a follower, listen to the master, which sees the requests of all clients"
        )
    written = text.file_text(model, found)
    try:
        workload_file.parse(written, str(out))
    except InputError as error:
        warn(f"the file needs an edit before it can be used: {error}")
    out.parent.mkdir(parents=True, exist_ok=True)
    with out.open("x", encoding="ascii") as file:
        file.write(written)
    return found
