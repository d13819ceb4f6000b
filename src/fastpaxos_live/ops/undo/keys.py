"""Writes keys of an earlier state to the cells that have their slots now. No key is ever deleted."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import repeat
from operator import eq, not_
from typing import Any

import redis

from ...client import code_of
from ...client.requests import means
from ...disk.snapshots import Entry
from ...disk.tools.dumps._dumps import requests_for, to_writes
from ...spec.outcomes import Outcome
from ..errors import CommandFailed
from ..migrate.batch import Batch, count_of, keys_of
from ..migrate.compound import Compound
from ..migrate.entries import encoded, found_of, request_of
from ..migrate.read.pipeline import exchange
from ..migrate.read.tally import Tally, is_too_long, shown
from ..migrate.write.importer import cells_of
from ..migrate.write.keys import by_cell, write_large
from ..migrate.write.spread import Spread
from ..migrate.write.target import Packed, Single, Target, longest_value, packed
from ..remote.retries import NotYet

NAMED_MAX = 10  # keys of each outcome

Part = Batch | Entry | Compound
"""Some short keys, or a single one."""
Show = Callable[[str], None]


def names_in(part: Part | Packed) -> list[bytes]:
    return part.keys() if isinstance(part, Batch) else [part.key]


def versions_in(part: Batch | Entry) -> list[int]:
    return part.versions() if isinstance(part, Batch) else [max(part.version, 1)]


def sorted_out[P: Part | Packed](part: P, labels: Iterable[object]) -> tuple[list[P], list[P]]:
    """Return the keys whose labels are true, and the others."""
    found: dict[bool, Any] = part.split(map(bool, labels)) if isinstance(part, Batch) else {all(labels): part}
    return [found[True]] if True in found else [], [found[False]] if False in found else []


@dataclass(slots=True)
class Keys:
    """The number of keys with one outcome, and the first of them with their databases."""

    count: int = 0
    first: list[tuple[int, bytes]] = field(default_factory=list)

    def add(self, entry: Part | Packed) -> None:
        if self.count < NAMED_MAX:
            self.first += [(entry.database, key) for key in names_in(entry)[: NAMED_MAX - self.count]]
        self.count += count_of(entry)

    def extend(self, parts: Iterable[Part]) -> None:
        for part in parts:
            self.add(part)


@dataclass
class Outcomes:
    """What has become of the chosen keys."""

    restored: Keys = field(default_factory=Keys)  # they were missing
    replaced: Keys = field(default_factory=Keys)
    kept: Keys = field(default_factory=Keys)  # they were written since
    unchanged: Keys = field(default_factory=Keys)
    expired: Keys = field(default_factory=Keys)
    too_long: Keys = field(default_factory=Keys)  # for the cell's present `value_bytes_max`


@dataclass
class Written:
    """The result of some writes."""

    done: list[Part] = field(default_factory=list)
    refused: list[Part] = field(default_factory=list)  # the cell has such a key
    too_long: list[Part] = field(default_factory=list)
    is_repeated: bool = False  # a second attempt may have found the keys of the first


class Writer:
    """Brings back missing keys, and with `replaces` also changed ones. Its methods raise CommandFailed, RedisError."""

    def __init__(self, target: Target | Spread, *, replaces: bool, is_dry: bool) -> None:
        self.outcomes = Outcomes()
        self.replaces, self.is_dry, self._target = replaces, is_dry, target
        self._longest = min(longest_value(cell.client) for cell in cells_of(target))
        self._attempts = 0  # of the last `_ask`

    def write(self, entries: Sequence[Batch | Entry], now_ms: int, show: Show) -> None:
        """Write those keys of an earlier state that are due."""
        outcomes = self.outcomes
        missing: list[Part] = []
        changed: list[Part] = []
        for part, versions in self.ask(b"FPL.VERSION", self.living(entries, now_ms)):
            gone, there = sorted_out(part, map(not_, versions))
            missing += gone
            for rest in there:
                same, other = sorted_out(rest, map(eq, filter(None, versions), versions_in(rest)))
                outcomes.unchanged.extend(same)
                changed += other
        if not self.replaces:
            outcomes.kept.extend(changed)
        for due, done in (missing, outcomes.restored), (changed * self.replaces, outcomes.replaced):
            written = self.put(due, now_ms, show, replaces=self.replaces)
            done.extend(written.done)
            (done if written.is_repeated else outcomes.kept).extend(written.refused)
            outcomes.too_long.extend(written.too_long)

    def living(self, parts: Iterable[Batch | Entry], now_ms: int) -> list[Batch | Entry]:
        """Return the keys that have not expired, and count the others."""
        found: list[Batch | Entry] = []
        for part in parts:
            if not isinstance(part, Batch):
                (self.outcomes.expired.add if 0 < part.deadline <= now_ms else found.append)(part)
            elif (left := part.living(now_ms)) is part:
                found.append(part)
            else:
                self.outcomes.expired.add(part.expired(now_ms))
                found += [left] * bool(left.count)
        return found

    def put(self, parts: Iterable[Part], now_ms: int, show: Show, *, replaces: bool = False) -> Written:
        """Write keys. Unless it `replaces` them, the cell tests that each is missing. A dry run takes that for true."""
        written = Written()
        short: list[Batch | Single] = []
        origins: dict[int, Part] = {}
        for part in self._fitting(parts, now_ms, written):
            form = part if isinstance(part, Batch) else packed(part, self._longest)
            if self.is_dry:
                written.done.append(part)
            elif isinstance(form, Compound):
                is_done = write_large(self._target, form, Tally(self._longest, show=show), replaces=replaces)
                (written.done if is_done else written.refused).append(part)
            else:
                short.append(form)
                origins[id(form)] = part
        for form, replies in self._ask(short, lambda form: _writes_of(form, replaces)):
            done, refused = sorted_out(origins.get(id(form), form), replies)
            written.done += done
            written.refused += refused
        written.is_repeated = self._attempts > 1
        return written

    def _fitting(self, parts: Iterable[Part], now_ms: int, written: Written) -> Iterator[Part]:
        for part in parts:
            if isinstance(part, Batch) and part.longest <= self._longest:
                yield part
                continue
            for found in keys_of(part) if isinstance(part, Batch) else [found_of(part, now_ms)]:
                if is_too_long(found, self._longest):
                    written.too_long.append(found)
                else:
                    yield found

    def ask[P: Part | Packed](
        self, command: bytes, parts: Sequence[P], *, may_fail: bool = False
    ) -> list[tuple[P, list[Any]]]:
        """Send a command for each key. Return the keys, perhaps in other batches, with their replies."""
        head = b"*2\r\n$%d\r\n%b\r\n" % (len(command), command)
        return self._ask(parts, lambda part: requests_for(repeat(head), names_in(part)), may_fail)

    def _ask(
        self, parts: Sequence[Any], requests_of: Callable[[Any], bytes], may_fail: bool = False
    ) -> list[tuple[Any, list[Any]]]:
        answered: list[tuple[Any, list[Any]]] = []
        left, self._attempts = [*parts], 0

        def attempt() -> None:
            self._attempts += 1
            groups = defaultdict(list)
            for cell, its in by_cell(self._target, left).items():
                for part in its:
                    groups[cell, part.database].append(part)
            for cell, database in [*groups]:
                answered.extend(_exchange(cell, database, groups[cell, database], requests_of, may_fail))
                del groups[cell, database]
                left[:] = [part for group in groups.values() for part in group]

        self._target.at_master(attempt)
        return answered


def _writes_of(form: Batch | Single, replaces: bool) -> bytes:
    if isinstance(form, Batch):
        return to_writes(form, replaces)
    if isinstance(form, Packed):
        return encoded([b"RESTORE", form.key, b"%d" % form.deadline, form.value, b"ABSTTL", *[b"REPLACE"] * replaces])
    return encoded(request_of(form) + [b"NX"] * (not replaces))


def _exchange(
    cell: Target, database: int, parts: list[Any], requests_of: Callable[[Any], bytes], may_fail: bool
) -> list[tuple[Any, list[Any]]]:
    cell.once("SELECT", database)  # an error of the one in the pipeline would come too late
    requests = b"".join([encoded([b"SELECT", b"%d" % database]), *map(requests_of, parts)])
    replies = exchange(cell.client, requests, 1 + sum(map(count_of, parts)))
    found, at = [], 1
    for part in parts:
        own, at = replies[at : at + count_of(part)], at + count_of(part)
        if redis.ResponseError in {*map(type, own)}:
            own = [_checked(key, reply, may_fail) for key, reply in zip(names_in(part), own, strict=True)]
        found.append((part, own))
    return found


def _checked(key: bytes, reply: Any, may_fail: bool) -> Any:
    if not isinstance(reply, redis.RedisError):
        return reply
    if means(reply, Outcome.TRANSIENT):
        raise NotYet(f"key {shown(key)}: {reply}")
    if may_fail or code_of(reply) == "BUSYKEY":
        return None
    raise CommandFailed(f"key {shown(key)}: {reply}")
