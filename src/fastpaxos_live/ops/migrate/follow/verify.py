"""Compares the source with its copy while the source takes writes.

Some keys are read at the source, the copy catches up, and the same keys are read at the cell. A key that is equal then
has been copied correctly. One that is not may only have changed meanwhile, so it stays a suspect, and is read again.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from itertools import islice, product
from typing import Any

import redis

from ....spec.limits import BULK_BYTES_MAX, DATABASES_MAX
from ....text import Url
from ...errors import CommandFailed
from ..compare.comparison import Comparison
from ..read.pipeline import ask_each
from ..read.server import DUMP_TIMEOUT_S, STEP_KEYS, CellUrl, Reader, connect
from ..read.tally import NAMED_MAX, Tally, key_text, now_ms
from .copy import Copy

ROUNDS = 5  # of reading the suspects again
SUSPECTS_MAX = 100_000
PAUSED_KEYS_MAX = 5000  # suspects that are read while the source's writes wait

Key = tuple[int, bytes]  # with its database


class Verifier:
    """Each method raises RedisError, CommandFailed and sqlite3.Error."""

    def __init__(self, copy: Copy, stack: ExitStack) -> None:
        """Leave the closing of its connections to the stack."""
        self._copy, self._stack = copy, stack
        self._urls = {cell: CellUrl.of(str(cell.target.addresses[0])) for cell in copy.cells.all}
        self._tally = Tally(BULK_BYTES_MAX, takes_collections=True, _databases=math.inf, _is_verbatim=True)
        self._clients: dict[tuple[str, int], tuple[redis.Redis, Reader]] = {}
        self.count = 0  # keys of the source that it has read

    def suspects(self) -> list[Key]:
        """Compare all keys, and return the few that were never seen equal."""
        found: set[Key] = set()
        for some in self._first_round():
            found.update(some)
            if len(found) > SUSPECTS_MAX:
                raise differing(sorted(found))
        suspects = sorted(found)
        for _ in range(ROUNDS):
            suspects = self.still(suspects)
        if len(suspects) > PAUSED_KEYS_MAX:
            raise differing(suspects)
        return suspects

    def still(self, suspects: list[Key], until: float = math.inf) -> list[Key]:
        """Return those that differ now. Raises TimeoutError at that monotonic time."""
        by_database: defaultdict[int, list[bytes]] = defaultdict(list)
        for database, key in suspects:
            by_database[database].append(key)
        return [
            key for database, keys in by_database.items() for at in range(0, len(keys), STEP_KEYS)
            for key in self._differing(database, keys[at : at + STEP_KEYS], until)]

    def _first_round(self) -> Iterator[list[Key]]:
        for shard in self._copy.source.shards:
            used: Any = shard.client.info("keyspace")
            for database in (int(name.removeprefix("db")) for name in used):
                for keys in self._pages(shard.url, database):
                    self.count += len(keys)
                    self._copy.progress.task = f"compared {self.count} keys"
                    yield self._differing(database, keys, math.inf)
        for cell, database in product(self._urls.values(), range(DATABASES_MAX)):  # for the keys that only a cell has
            for keys in self._pages(cell, database):
                self._copy.catch_up()
                for url, some in self._by_master(keys):
                    replies = ask_each(self._of(url, database)[0], [("EXISTS", key) for key in some])
                    yield [(database, key) for key, reply in zip(some, replies, strict=True) if reply != 1]

    def _differing(self, database: int, keys: list[bytes], until: float) -> list[Key]:
        with closing(Comparison(as_replica=True)) as comparison:
            for url, some in self._by_master(keys):
                comparison.add("a", self._of(url, database)[1].read(some))
            self._copy.catch_up(until)
            for cell, some in self._copy.cells.by_cell(keys):
                comparison.add("b", self._of(self._urls[cell], database)[1].read(some))
            return [(database, each.key) for each in comparison.differences(self._now_ms(), 0)]

    def _now_ms(self) -> int:
        # The source hides a key by its own clock, and the cell has it until the source has deleted it.
        return max(now_ms(), *(shard.time_ms() for shard in self._copy.source.shards))

    def _by_master(self, keys: Iterable[bytes]) -> Iterator[tuple[Url, list[bytes]]]:
        groups = defaultdict(list)
        for key in keys:
            groups[self._copy.source.shard_of(key)].append(key)
        return ((shard.url, some) for shard, some in groups.items())

    def _pages(self, url: Url, database: int) -> Iterator[list[bytes]]:
        keys = self._of(url, database)[0].scan_iter(count=STEP_KEYS)
        return iter(lambda: [*islice(keys, STEP_KEYS)], [])

    def _of(self, url: Url, database: int) -> tuple[redis.Redis, Reader]:
        if (str(url), database) not in self._clients:
            client = self._stack.enter_context(closing(connect(url, database)))
            patient = self._stack.enter_context(closing(connect(url, database, DUMP_TIMEOUT_S)))
            patient.response_callbacks.clear()
            self._clients[str(url), database] = client, Reader(client, patient, database, self._tally)
        return self._clients[str(url), database]


def differing(keys: list[Key]) -> CommandFailed:
    """Return the error for keys that are not the same on both sides."""
    anew = "If nothing writes to them, the copy is wrong: abandon it, empty the cell, and begin anew."
    more = [f"  and {len(keys) - NAMED_MAX} more"] * (len(keys) > NAMED_MAX)
    return CommandFailed(
        f"{len(keys)} keys differ, or change too often to be compared, so there was no cutover; see --no-compare",
        "\n".join([*(f"  {key_text(*key)}" for key in keys[:NAMED_MAX]), *more, anew]))
