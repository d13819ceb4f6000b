"""Writes keys of an earlier state to the cells that have their slots now. No key is ever deleted."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import redis

from ...client import code_of
from ...disk.snapshots import Entry
from ..errors import CommandFailed
from ..migrate.compound import Compound
from ..migrate.entries import found_of, request_of
from ..migrate.read.tally import Tally, longest_of, shown
from ..migrate.write.importer import cells_of
from ..migrate.write.keys import batches, write_large
from ..migrate.write.spread import Spread
from ..migrate.write.target import Packed, Single, Target, longest_value, packed
from ..remote.retries import TRANSIENT, NotYet

NAMED_MAX = 10  # keys of each outcome


@dataclass(slots=True)
class Keys:
    """The number of keys with one outcome, and the first of them with their databases."""

    count: int = 0
    first: list[tuple[int, bytes]] = field(default_factory=list)

    def add(self, entry: Single | Compound) -> None:
        self.count += 1
        if self.count <= NAMED_MAX:
            self.first.append((entry.database, entry.key))


@dataclass
class Outcomes:
    """What has become of the chosen keys."""

    restored: Keys = field(default_factory=Keys)  # they were missing
    replaced: Keys = field(default_factory=Keys)
    kept: Keys = field(default_factory=Keys)  # they were written since
    unchanged: Keys = field(default_factory=Keys)
    expired: Keys = field(default_factory=Keys)
    too_long: Keys = field(default_factory=Keys)  # for the cell's present `value_bytes_max`


class Writer:
    """Brings back missing keys, and with `replaces` also changed ones. Its methods raise CommandFailed, RedisError."""

    def __init__(self, target: Target | Spread, *, replaces: bool, is_dry: bool) -> None:
        self.outcomes = Outcomes()
        self._target, self._replaces, self._is_dry = target, replaces, is_dry
        self._longest = min(longest_value(cell.client) for cell in cells_of(target))

    def write(self, entries: Sequence[Entry], now_ms: int, show: Callable[[str], None]) -> None:
        """Write those of the entries that are due."""
        outcomes = self.outcomes
        missing: list[Entry] = []
        changed: list[Entry] = []
        versions, _ = self._ask(entries, lambda entry: [b"FPL.VERSION", entry.key])
        for entry, version in zip(entries, versions, strict=True):
            if 0 < entry.deadline <= now_ms:
                outcomes.expired.add(entry)
            elif not version:
                missing.append(entry)
            elif version == max(entry.version, 1):
                outcomes.unchanged.add(entry)
            elif self._replaces:
                changed.append(entry)
            else:
                outcomes.kept.add(entry)
        for due, done in (missing, outcomes.restored), (changed, outcomes.replaced):
            for batch in batches(self._packed(due, now_ms)):
                keys: Sequence[Single | Compound] = [batch] if isinstance(batch, Compound) else batch
                results = [True] * len(keys) if self._is_dry else self._write(batch, show)
                for key, is_written in zip(keys, results, strict=True):
                    (done if is_written else outcomes.kept).add(key)

    def _packed(self, entries: Sequence[Entry], now_ms: int) -> Iterator[Single | Compound]:
        for found in (found_of(entry, now_ms) for entry in entries):
            if longest_of(found) > self._longest:
                self.outcomes.too_long.add(found)
            else:
                yield packed(found, self._longest)

    def _write(self, batch: list[Single] | Compound, show: Callable[[str], None]) -> list[bool]:
        # The cell tests again that a key is missing: a client may have written it since its version was read.
        if isinstance(batch, Compound):
            return [write_large(self._target, batch, Tally(self._longest, show=show), replaces=self._replaces)]
        replies, is_repeated = self._ask(batch, self._request_of)
        return [bool(reply) or is_repeated for reply in replies]  # a second attempt finds the keys of the first

    def _request_of(self, entry: Single) -> list[bytes]:
        if isinstance(entry, Packed):
            options = [b"ABSTTL"] + [b"REPLACE"] * self._replaces
            return [b"RESTORE", entry.key, b"%d" % entry.deadline, entry.value, *options]
        return request_of(entry) + [b"NX"] * (not self._replaces)

    def _ask(self, entries: Sequence[Single], request: Callable[[Single], list[bytes]]) -> tuple[list[Any], bool]:
        # Returns the reply for each entry, and whether that took several attempts.
        target, attempts = self._target, 0
        replies: dict[int, Any] = {}

        def attempt() -> None:
            nonlocal attempts
            attempts += 1
            parts = defaultdict(list)
            for at, entry in enumerate(entries):
                if at not in replies:
                    cell = target.target_of(entry.key) if isinstance(target, Spread) else target
                    parts[cell, entry.database].append(at)
            for (cell, database), places in parts.items():
                sent = _pipelined(cell, database, [request(entries[at]) for at in places])
                for at, reply in zip(places, sent, strict=True):
                    replies[at] = _checked(entries[at], reply)

        target.at_master(attempt)
        return [replies[at] for at in range(len(entries))], attempts > 1


def _pipelined(cell: Target, database: int, requests: list[list[bytes]]) -> list[Any]:
    cell.once("SELECT", database)  # an error of the one in the pipeline would come too late
    pipeline = cell.client.pipeline(transaction=False)
    pipeline.execute_command("SELECT", database)
    for request in requests:
        pipeline.execute_command(*request)
    return pipeline.execute(raise_on_error=False)[1:]


def _checked(entry: Single, reply: Any) -> Any:
    if not isinstance(reply, redis.RedisError):
        return reply
    if code_of(reply) == "BUSYKEY":
        return None
    raise (NotYet if code_of(reply) in TRANSIENT else CommandFailed)(f"key {shown(entry.key)}: {reply}")
