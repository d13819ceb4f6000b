"""`fastpaxos-live import`: writes keys from a file or a redis-server to a running cell."""

import json
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import groupby
from typing import Annotated, Any

import redis
import typer

from ..client import code_of
from ..disk.snapshots import Entry
from ..login import Login
from ..spec.limits import VALUE_BYTES_MAX
from ..text import STANDARD, Address, InputError, escape, is_url, parse_addresses, parse_url, read_text
from .entries import request_of
from .errors import CommandFailed
from .query import ADDRESS_HELP, Asker, answering, members_of
from .sources import files, server
from .sources.tally import PASSED, Tally, shown
from .terminal import progress

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20
TIMEOUT_S = 30.0
PASSWORD_BYTES_MAX = 1 << 16  # of its file
RETRY_S = 30.0  # while the cell elects a master
PAUSE_S = 0.1  # between two attempts
TRANSIENT = {"TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "MOVED"}  # errors after which a SET may be repeated


class TryAgain(CommandFailed):
    """The cell is electing a master."""


class Target:
    """The cell that gets the keys. `client` is connected to one of its replicas."""

    def __init__(self, address: Address) -> None:
        """Begin with the replica at that address. Raises CommandFailed."""
        with closing(Asker()) as asker:
            info = asker.ask(address)
        if info is None:
            raise CommandFailed(asker.no_answer(address))
        self._info = info
        self._connect(address)

    def _connect(self, address: Address) -> None:
        self.client = Login.of_environment().connect(address, socket_timeout=TIMEOUT_S)

    def follow_master(self) -> None:
        """Connect to the master, if one answers."""
        with closing(Asker()) as asker:
            master = asker.ask_master(self._info)
        if master is not None:
            self.client.close()
            self._connect(next(member.client for member in members_of(master) if member.name == master["replica"]))


def import_(
    source: Annotated[
        str, typer.Argument(
            metavar="FILE|redis://HOST:PORT",
            help="JSON, CSV, RESP, a dump.rdb, an appendonlydir or a backup (- for standard input), compressed or not; "
            "or a running redis-server.")
    ],
    address: Annotated[str | None, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read and count all keys, but write none; the address is optional.")
    ] = False,
    strict: Annotated[
        bool, typer.Option("--strict", help="Exit with 1 if a key is left out that has not expired.")
    ] = False,
    password_file: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="The redis-server's password. Default: the URL's, or REDISCLI_AUTH."),
    ] = None,
    one_node: Annotated[
        bool, typer.Option("--one-node", help="Read only this node of a Redis Cluster, not all masters.")
    ] = False,
) -> None:
    """Write keys from a file or a redis-server to a running cell.

    Existing keys are overwritten; all others stay. A file with an error writes nothing.

    From Redis it copies strings and their expiry times, from all databases or the one in the URL (redis://HOST:PORT/3).
    Keys that change during the import may have either value.
    """
    if address is None and not dry_run:
        raise typer.BadParameter("name the cell's address after the source, or use --dry-run")
    target = None if address is None else Target(answering(address))
    tally = Tally(VALUE_BYTES_MAX if target is None else longest_value(target.client))
    count = copy(entries_of(source, tally, password_file, one_node), tally, None if dry_run else target)
    for note in tally.notes:
        print(escape(note), file=sys.stderr)
    if as_json:
        counts = {"written": 0, "would_write": count} if dry_run else {"written": count}
        print(json.dumps({**counts, "left_out": tally.left}, indent=2))
    else:
        print(f"{count} keys would be written" if dry_run else f"{count} keys were written")
        for reason, number in sorted(tally.left.items()):
            print(f"left out, {escape(reason)}: {number}")
    if strict and (missing := tally.left.total() - tally.left[PASSED]):
        raise CommandFailed(f"{missing} keys were left out")


def entries_of(source: str, tally: Tally, password_file: str | None, one_node: bool) -> Iterator[Entry]:
    """Yield the strings of a source. Raises InputError, CommandFailed."""
    if not is_url(source) and not is_address(source):
        yield from files.entries(source, tally)
        return
    url = parse_url(source if is_url(source) else f"redis://{source.strip()}")
    if password_file is not None:
        password = read_text(password_file, PASSWORD_BYTES_MAX).rstrip("\r\n")
        if not password or "\n" in password:
            raise InputError(f"{password_file}: expected the password alone, in one line")
        url = url._replace(password=password)
    yield from server.entries(url, tally, one_node)


def is_address(source: str) -> bool:
    """Return whether a source is host:port, and no file."""
    try:
        return source != STANDARD and not os.path.lexists(source) and bool(parse_addresses(source))
    except InputError:
        return False


def copy(entries: Iterable[Entry], tally: Tally, target: Target | None) -> int:
    """Write the entries that the tally admits, if there is a target; return their number. Raises CommandFailed."""
    count, has_begun = 0, False
    with progress() as bar:
        task = bar.add_task("reading", total=None)
        try:
            for batch in batches(filter(tally.admits, entries)):  # a key may expire while the source is read
                if target is not None:
                    has_begun = True
                    write(target, batch)
                count += len(batch)
                bar.update(task, completed=count, description=f"{count} keys")
        except (redis.RedisError, CommandFailed, InputError, KeyboardInterrupt) as error:
            done = f"{count} keys had been written" if has_begun else "no key was written"
            raise CommandFailed(f"{str(error) or 'interrupted'}; {done}") from None
    return count


def batches(entries: Iterable[Entry]) -> Iterator[list[Entry]]:
    """Yield entries in lists with a limited size."""
    batch: list[Entry] = []
    size = 0
    for entry in entries:
        batch.append(entry)
        size += len(entry.key) + len(entry.value)
        if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def longest_value(target: redis.Redis) -> int:
    """Return how long the values of a cell may be. Raises CommandFailed."""
    try:
        setting: Any = target.config_get("proto-max-bulk-len")
        return int(setting["proto-max-bulk-len"])
    except (redis.RedisError, KeyError) as error:
        raise CommandFailed(f"can't read the cell's limit for values: {error}") from None


def write(target: Target, batch: list[Entry]) -> None:
    """Write some keys, if need be again with the next master.

    Raises RedisError, and CommandFailed with the first key that was refused.
    """
    retry_until = 0.0
    while True:
        try:
            write_once(target.client, batch)
        except (redis.ConnectionError, redis.TimeoutError, TryAgain):
            retry_until = retry_until or time.monotonic() + RETRY_S  # a time-out alone takes that long
            if time.monotonic() > retry_until:
                raise
            time.sleep(PAUSE_S)
            target.follow_master()
        else:
            return


def write_once(target: redis.Redis, batch: list[Entry]) -> None:
    """Write some keys. Raises as `write`, and TryAgain."""
    for database, group in groupby(batch, lambda entry: entry.database):
        entries = list(group)
        if database:  # an error of the SELECT in the pipeline would come too late
            target.execute_command("SELECT", database)
        pipeline = target.pipeline(transaction=False)
        pipeline.execute_command("SELECT", database)
        for entry in entries:
            pipeline.execute_command(*request_of(entry))
        for entry, reply in zip(entries, pipeline.execute(raise_on_error=False)[1:], strict=True):
            if isinstance(reply, redis.RedisError):
                kind = TryAgain if code_of(reply) in TRANSIENT else CommandFailed
                raise kind(f"key {shown(entry.key)}: {reply}")
