"""Writes keys to a cell, or to the cells of their slots."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import groupby
from typing import Any

import redis

from ....client import code_of
from ....disk.snapshots import Entry
from ....text import InputError
from ... import feedback
from ...errors import CommandFailed
from ...remote.retries import TRANSIENT, NotYet
from ..compound import Compound
from ..entries import request_of
from ..read.tally import Tally, shown
from .pieces import write_in_pieces
from .spread import Spread
from .target import Packed, Single, Target, packed

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20


def copy(entries: Iterable[Entry | Compound], tally: Tally, target: Target | Spread | None) -> int:
    """Write the entries that the tally admits, if there is a target; return their number. Raises CommandFailed."""
    count, has_begun = 0, False
    with feedback.progress() as bar:
        task = bar.add_task("reading", total=None)
        tally.show = lambda text: bar.update(task, description=text)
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
    target.at_master(lambda: write_once(target.client, batch))


def _write_by_slot(spread: Spread, batch: list[Single]) -> None:
    # Raises as `write`. A key may be written again, at whichever cell has it by then.
    def attempt() -> None:
        parts = defaultdict(list)
        for entry in batch:
            parts[spread.target_of(entry.key)].append(entry)
        for target, part in parts.items():
            write_once(target.client, part)

    spread.at_master(attempt)


def write_large(target: Target | Spread, found: Compound, tally: Tally) -> None:
    """Write a large collection. Raises as `write`."""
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

    write_in_pieces(
        lambda *request: cell.at_master(partial(once, *request)), once, found, tally.longest, tally.show,
        _follow_slot=follow_slot)


def write_once(target: redis.Redis, batch: list[Single]) -> None:
    """Write some keys. Raises as `write`, and NotYet."""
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
                kind = NotYet if code_of(reply) in TRANSIENT else CommandFailed
                raise kind(f"key {shown(entry.key)}: {reply}")
