"""Writes keys to a cell, or to the cells of their slots."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby
from typing import Any

import redis

from ....client.requests import means
from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import to_writes
from ....spec.outcomes import Outcome
from ....text import InputError
from ... import feedback
from ...errors import CommandFailed
from ...remote.retries import NotYet
from ..batch import Batch, count_of, grouped, singly
from ..compound import Compound
from ..entries import encoded, request_of
from ..read.pipeline import exchange
from ..read.tally import Tally, shown
from .pieces import write_in_pieces
from .spread import Spread
from .target import Packed, Single, Target, packed

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20


def copy(entries: Iterable[Batch | Entry | Compound], tally: Tally, target: Target | Spread | None) -> int:
    """Write the entries that the tally admits, if there is a target; return their number. Raises CommandFailed."""
    count, has_begun = 0, False
    with feedback.progress() as bar:
        task = bar.add_task("reading", total=None)
        tally.show = lambda text: bar.update(task, description=text)
        admitted = tally.admitted(entries)  # a key may expire while the source is read
        try:
            for batch in batches(each if isinstance(each, Batch) else packed(each, tally.longest) for each in admitted):
                if target is not None:
                    if advice := tally.new_advice():
                        feedback.warn(advice)
                    has_begun = True
                    if isinstance(batch, Compound):
                        write_large(target, batch, tally)
                    else:
                        write(target, batch)
                count += 1 if isinstance(batch, Compound) else sum(map(count_of, batch))
                bar.update(task, completed=count, description=f"{count} keys")
        except (redis.RedisError, CommandFailed, InputError, KeyboardInterrupt) as error:
            done = f"{count} keys had been written" if has_begun else "no key was written"
            raise CommandFailed(f"{str(error) or 'interrupted'}; {done}") from None
    return count


def batches[S: Batch | Single](entries: Iterable[S | Compound]) -> Iterator[list[S] | Compound]:
    """Yield entries in lists with a limited size, and each large collection alone, in their order."""
    runs: Iterator[tuple[bool, Any]] = groupby(entries, lambda entry: isinstance(entry, Compound))
    for is_large, run in runs:
        yield from run if is_large else grouped(run, _size_of, BATCH_KEYS, BATCH_BYTES)


def _size_of(entry: Batch | Single) -> int:
    return entry.size if isinstance(entry, Batch) else len(entry.key) + len(entry.value)


def write(target: Target | Spread, batch: Sequence[Batch | Single]) -> None:
    """Write some keys, if need be again: with the next master, and at whichever cell has them by then.

    Raises RedisError, and CommandFailed with the first key that was refused.
    """
    def attempt() -> None:
        for cell, part in by_cell(target, batch).items():
            write_once(cell.client, part)

    target.at_master(attempt)


def by_cell[K: Single | Compound](target: Target | Spread, keys: Iterable[Batch | K]) -> dict[Target, list[Batch | K]]:
    """Return the keys of each cell that gets some."""
    if not isinstance(target, Spread):
        return {target: [*keys]}
    parts: dict[Target, list[Batch | K]] = defaultdict(list)
    for found in keys:
        if isinstance(found, Batch):
            for number, part in found.divided(target.owners).items():
                parts[target.targets[number]].append(part)
        else:
            parts[target.target_of(found.key)].append(found)
    return parts


def write_large(target: Target | Spread, found: Compound, tally: Tally, *, replaces: bool = True) -> bool:
    """Write a large collection, as `write_in_pieces` does. Raises as `write`."""
    cell = target.target_of(found.key) if isinstance(target, Spread) else target

    def once(*request: Any) -> Any:
        cell.once("SELECT", found.database)
        return cell.once(*request)

    def follow_slot() -> None:
        nonlocal cell
        if not isinstance(target, Spread):
            raise CommandFailed("the cell has joined a cluster meanwhile: run the command again")
        target.survey()
        cell = target.target_of(found.key)

    return write_in_pieces(
        lambda *request: cell.at_master(partial(once, *request)), once, found, tally.longest, tally.show,
        _follow_slot=follow_slot, replaces=replaces)


def write_once(target: redis.Redis, batch: Sequence[Batch | Single]) -> None:
    """Write some keys. Raises as `write`, and NotYet."""
    for database, group in groupby(batch, lambda entry: entry.database):
        entries = list(group)
        if database:  # an error of the SELECT in the pipeline would come too late
            target.execute_command("SELECT", database)
        requests = b"".join([encoded([b"SELECT", b"%d" % database]), *map(writes_of, entries)])
        replies = exchange(target, requests, 1 + sum(map(count_of, entries)))[1:]
        if replies.count(b"OK") == len(replies):
            continue
        for entry, reply in zip(singly(entries), replies, strict=True):
            if isinstance(reply, redis.RedisError):
                kind = NotYet if means(reply, Outcome.TRANSIENT) else CommandFailed
                raise kind(f"key {shown(entry.key)}: {reply}")


def writes_of(entry: Batch | Single) -> bytes:
    """Return the requests that replace these keys, one for each."""
    if isinstance(entry, Packed):
        return encoded([b"RESTORE", entry.key, b"%d" % entry.deadline, entry.value, b"REPLACE", b"ABSTTL"])
    return to_writes(entry) if isinstance(entry, Batch) else encoded(request_of(entry))
