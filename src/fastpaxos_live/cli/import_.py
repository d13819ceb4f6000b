"""`fastpaxos-live import`: writes keys from a file or a redis-server to a running cell, or to its cluster."""

import json
import os
import sys
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import groupby
from typing import Annotated, Any

import redis
import typer
from rich import markup

from ..client import code_of
from ..disk.snapshots import Entry
from ..spec.limits import VALUE_BYTES_MAX
from ..text import STANDARD, InputError, Url, escape, is_url, parse_addresses, parse_url, read_text
from .choices import seconds_option
from .compound import Compound
from .copy_extras import copy_libraries, copy_users
from .entries import request_of
from .errors import CommandFailed
from .follow import command
from .import_report import Report
from .pieces import write_in_pieces
from .query import ADDRESS_HELP, answering
from .sources import files, server
from .sources.extras import Extras
from .sources.tally import Tally, shown
from .spread import Spread, asking_all, spread_of
from .target import PAUSE_S as PAUSE_S
from .target import RETRY_S as RETRY_S
from .target import TIMEOUT_S as TIMEOUT_S
from .target import TRANSIENT, Packed, Single, Target, TryAgain, _once, longest_value, packed, repeated
from .terminal import progress

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20
PASSWORD_BYTES_MAX = 1 << 16  # of its file

_SOURCE = typer.Argument(
    metavar="FILE|redis://HOST:PORT",
    help="JSON, CSV, RESP, a dump.rdb, an appendonlydir or a backup (- for standard input), compressed or not; or a "
    "running redis-server.")
_FOLLOW = typer.Option(
    "--follow", help="Keep the cell an exact copy of a running Redis, as its replica, until --cutover. It resumes a "
    "copy that was interrupted.")
_REPLACE = typer.Option("--replace", help="With --follow: begin anew if the cell's unfinished copy is of other data.")
_CUTOVER = typer.Option(
    "--cutover", help="Follow, compare both sides, make the source refuse writes, and end the copy.")
_ABANDON = typer.Option("--abandon", help="End an unfinished copy, so that keys expire again. Name only the cell.")
_ONLY_WHOLE = (
    "--follow and --cutover copy everything, and don't go with --json, --dry-run, --strict, --one-node, "
    "--allow-partial or --abandon")


def import_(
    source: Annotated[str, _SOURCE],
    address: Annotated[str | None, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read and count all keys, but write none; the address is optional.")
    ] = False,
    strict: Annotated[
        bool, typer.Option("--strict", help="Also fail for keys in other databases than that of the URL.")
    ] = False,
    password_file: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="The redis-server's password. Default: the URL's, or REDISCLI_AUTH."),
    ] = None,
    one_node: Annotated[
        bool, typer.Option("--one-node", help="Read only this node or cell of a cluster, not all of them.")
    ] = False,
    allow_partial: Annotated[
        bool, typer.Option("--allow-partial", help="Exit with 0 although keys, libraries or users are left out.")
    ] = False,
    no_functions: Annotated[bool, typer.Option("--no-functions", help="Copy no function libraries.")] = False,
    no_users: Annotated[bool, typer.Option("--no-users", help="Copy no users.")] = False,
    follow: Annotated[bool, _FOLLOW] = False,
    replace: Annotated[bool, _REPLACE] = False,
    cutover: Annotated[bool, _CUTOVER] = False,
    no_compare: Annotated[bool, typer.Option("--no-compare", help="Cut over without comparing both sides.")] = False,
    pause: Annotated[float, seconds_option("The longest pause of the source's writes at a cutover.", 0.001, 3600)] = 30,
    abandon: Annotated[bool, _ABANDON] = False,
) -> None:
    """Write keys from a file or a redis-server to a running cell; in a cluster, each to the cell of its slot.

    Keys, function libraries and users of the same name are overwritten; all others stay. What can't be copied is named,
    and makes the command fail after it has written the rest. A file with an error writes nothing.

    From Redis it copies strings, hashes, lists, sets, sorted sets and streams with their expiry times, from all
    databases or the one in the URL (redis://HOST:PORT/3). Keys that change during the import may have either value,
    unless it follows the source.
    """
    if follow or cutover or abandon:
        if as_json or dry_run or strict or one_node or allow_partial or abandon and (follow or cutover or replace):
            raise typer.BadParameter(_ONLY_WHOLE)
        if abandon:
            return command.abandon(Target(answering(address or source)))
        if address is None or not (is_url(source) or is_address(source)):
            raise typer.BadParameter("name a running server and the cell: `import --follow redis://HOST:PORT CELL`")
        options = command.Options(replace, cutover, not no_compare, pause, not no_functions, not no_users)
        return command.follow(_url_of(source, password_file), Target(answering(address)), options)
    if replace or no_compare:
        raise typer.BadParameter("--replace and --no-compare belong to --follow and --cutover")
    if address is None and not dry_run:
        raise typer.BadParameter("name the cell's address after the source, or use --dry-run")
    if strict and allow_partial:
        raise typer.BadParameter("choose one of --strict and --allow-partial")
    if address is not None and (address == STANDARD or os.path.exists(address)) and not _has_port(address):
        raise InputError(f"{address} is no address: the source comes first, as in `import FILE HOST:PORT`")
    target = None if address is None else _target_of(address, dry_run)
    cells, extras = _cells_of(target), Extras(None if no_functions else {}, None if no_users else {})
    tally = Tally(min((longest_value(cell.client) for cell in cells), default=VALUE_BYTES_MAX), _extras=extras)
    tally.takes_collections = all(cell.takes_collections for cell in cells)
    tally._takes_timed = all(cell._takes_timed for cell in cells)
    evictions = {} if dry_run else {cell: cell._evictions() for cell in cells}
    count = copy(entries_of(source, tally, password_file, one_node), tally, None if dry_run else target)
    report = _finish(count, tally, target, dry_run)
    print(json.dumps(report.fields(), indent=2) if as_json else "\n".join(report.lines()))
    failure = report.failure(strict)
    if evicted := sum(cell._evicted_since(before) for cell, before in evictions.items() if before):
        print(f"the cell has evicted {evicted} keys meanwhile, to stay within its memory limit", file=sys.stderr)
        failure = failure or "the cell may lack keys that were written; see --allow-partial"
    if failure and not allow_partial:
        raise CommandFailed(failure)


def _target_of(address: str, dry_run: bool) -> Target | Spread:
    named = Target(answering(address))
    target = spread_of(named) or named
    if any(cell._info.get("import_following") for cell in _cells_of(target)) and not dry_run:
        raise CommandFailed("the cell has an unfinished copy, which this would spoil: see --cutover and --abandon")
    return target


def _cells_of(target: Target | Spread | None) -> list[Target]:
    return [] if target is None else target.targets if isinstance(target, Spread) else [target]


def _finish(count: int, tally: Tally, target: Target | Spread | None, dry_run: bool) -> Report:
    # Copies libraries and users after that many keys. Raises CommandFailed.
    extras = tally._extras
    try:
        if isinstance(target, Spread) and (extras.libraries or extras.users):
            target.survey()  # a cell may have been added
        ask = None if target is None or dry_run else asking_all(_cells_of(target))
        report = Report(count, copy_libraries(extras, tally, ask), copy_users(extras, tally, ask), tally, dry_run)
    except (redis.RedisError, CommandFailed) as error:
        raise CommandFailed(f"{error}; {count} keys had been written, but not all libraries and users") from None
    for note in tally.notes:
        print(escape(note), file=sys.stderr)
    return report


def entries_of(source: str, tally: Tally, password_file: str | None, one_node: bool) -> Iterator[Entry | Compound]:
    """Yield the keys of a source. Raises InputError, CommandFailed."""
    if not is_url(source) and not is_address(source):
        yield from files.entries(source, tally)
    else:
        yield from server.entries(_url_of(source, password_file), tally, one_node)


def _url_of(source: str, password_file: str | None) -> Url:
    url = parse_url(source if is_url(source) else f"redis://{source.strip()}")
    if password_file is not None:
        password = read_text(password_file, PASSWORD_BYTES_MAX).rstrip("\r\n")
        if not password or "\n" in password:
            raise InputError(f"{password_file}: expected the password alone, in one line")
        url = url._replace(password=password)
    return url


def _has_port(text: str) -> bool:
    return is_url(text) or text.rpartition(":")[2].isdecimal()


def is_address(source: str) -> bool:
    """Return whether a source is host:port, and no file."""
    try:
        return source != STANDARD and not os.path.lexists(source) and bool(parse_addresses(source))
    except InputError:
        return False


def copy(entries: Iterable[Entry | Compound], tally: Tally, target: Target | Spread | None) -> int:
    """Write the entries that the tally admits, if there is a target; return their number. Raises CommandFailed."""
    count, has_begun = 0, False
    with progress() as bar:
        task = bar.add_task("reading", total=None)
        tally.show = lambda text: bar.update(task, description=markup.escape(text))
        admitted = filter(tally.admits, entries)  # a key may expire while the source is read
        try:
            for batch in batches(packed(entry, tally.longest) for entry in admitted):
                if target is not None:
                    has_begun = True
                    if isinstance(batch, Compound):
                        write_large(target, batch, tally)
                    elif isinstance(target, Spread):
                        _write_by_slot(target, batch)
                    else:
                        write(target, batch)
                count += 1 if isinstance(batch, Compound) else len(batch)
                bar.update(task, completed=count, description=f"{count} keys")
        except (redis.RedisError, CommandFailed, InputError, KeyboardInterrupt) as error:
            done = f"{count} keys had been written" if has_begun else "no key was written"
            raise CommandFailed(f"{str(error) or 'interrupted'}; {done}") from None
    return count


def batches(entries: Iterable[Single | Compound]) -> Iterator[list[Single] | Compound]:
    """Yield entries in lists with a limited size, and each large collection alone, in their order."""
    batch: list[Single] = []
    size = 0
    for entry in entries:
        if isinstance(entry, Compound):
            if batch:
                yield batch
            yield entry
            batch, size = [], 0
            continue
        batch.append(entry)
        size += len(entry.key) + len(entry.value)
        if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def write(target: Target, batch: list[Single]) -> None:
    """Write some keys, if need be again with the next master.

    Raises RedisError, and CommandFailed with the first key that was refused.
    """
    repeated(target, lambda: write_once(target.client, batch))


def _write_by_slot(spread: Spread, batch: list[Single]) -> None:
    # Raises as `write`. A key may be written again, at whichever cell has it by then.
    retry_until = 0.0
    while True:
        parts = defaultdict(list)
        for entry in batch:
            parts[spread.target_of(entry.key)].append(entry)
        try:
            for target, part in parts.items():
                write_once(target.client, part)
            return
        except (redis.ConnectionError, redis.TimeoutError, TryAgain):
            retry_until = retry_until or time.monotonic() + RETRY_S
            if time.monotonic() > retry_until:
                raise
            time.sleep(PAUSE_S)
            spread.survey()


def write_large(target: Target | Spread, found: Compound, tally: Tally) -> None:
    """Write a large collection. Raises as `write`."""
    cell = target.target_of(found.key) if isinstance(target, Spread) else target

    def once(*request: Any) -> Any:
        _once(cell, "SELECT", found.database)
        return _once(cell, *request)

    def follow_slot() -> None:
        nonlocal cell
        if not isinstance(target, Spread):
            raise CommandFailed("the cell has joined a cluster meanwhile: run the command again")
        target.survey()
        cell = target.target_of(found.key)

    write_in_pieces(
        lambda *request: repeated(cell, partial(once, *request)), once, found, tally.longest, tally.show,
        _follow_slot=follow_slot)


def write_once(target: redis.Redis, batch: list[Single]) -> None:
    """Write some keys. Raises as `write`, and TryAgain."""
    for database, group in groupby(batch, lambda entry: entry.database):
        entries = list(group)
        if database:  # an error of the SELECT in the pipeline would come too late
            target.execute_command("SELECT", database)
        pipeline = target.pipeline(transaction=False)
        pipeline.execute_command("SELECT", database)
        for entry in entries:
            if isinstance(entry, Packed):
                pipeline.execute_command("RESTORE", entry.key, entry.deadline, entry.value, "REPLACE", "ABSTTL")
            else:
                pipeline.execute_command(*request_of(entry))
        for entry, reply in zip(entries, pipeline.execute(raise_on_error=False)[1:], strict=True):
            if isinstance(reply, redis.RedisError):
                kind = TryAgain if code_of(reply) in TRANSIENT else CommandFailed
                raise kind(f"key {shown(entry.key)}: {reply}")
