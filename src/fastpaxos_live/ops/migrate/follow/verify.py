"""Compares the source with its copy while the source takes writes.

Some keys are read at the source, the copy catches up, and the same keys are read at the cell. A key that is equal then
has been copied correctly. One that is not may only have changed meanwhile, so `pages` decides on it.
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
from ..read.server import DUMP_TIMEOUT_S, STEP_KEYS, CellUrl, KeyReader, connect
from ..read.tally import NAMED_MAX, Tally, key_text, now_ms
from .copy import Copy
from .pages import Pages
from .sieve import Key

LARGE_BYTES = 256 << 10  # of memory for a key that is only read in pages


class Verifier:
    """Each method raises RedisError, Anew, CommandFailed and sqlite3.Error."""

    def __init__(self, copy: Copy, stack: ExitStack) -> None:
        """Leave the closing of its connections to the stack."""
        self._copy, self._stack = copy, stack
        self._urls = {cell: CellUrl.of(str(cell.target.addresses[0])) for cell in copy.cells.all}
        self._tally = Tally(BULK_BYTES_MAX, databases=math.inf, is_verbatim=True)
        self._clients: dict[tuple[str, int], tuple[redis.Redis, KeyReader]] = {}
        self.count = 0  # keys of the source that it has read

    def check(self) -> None:
        """Compare all keys, and fail if some differ."""
        differing = (key for key in self._suspects() if not Pages(self._copy, *key).are_equal())
        if keys := [*islice(differing, NAMED_MAX)]:
            anew = "The copy is wrong: abandon it, empty the cell, and begin anew."
            raise CommandFailed(
                f"{'at least ' * (len(keys) == NAMED_MAX)}{len(keys)} keys differ, so there was no cutover; see "
                "--no-compare", "\n".join([*(f"  {key_text(*key)}" for key in sorted(keys)), anew]))

    def _suspects(self) -> Iterator[Key]:
        selection = self._copy.sieve.selection
        for shard in self._copy.source.shards:
            used: Any = shard.client.info("keyspace")
            for database in (int(name.removeprefix("db")) for name in used):
                for page in self._pages(shard.url, database) if selection.database_for(database) is not None else ():
                    keys = [key for key in page if selection.has(database, key)]
                    self.count += len(keys)
                    self._copy.progress.task = f"compared {self.count} keys"
                    large = self._large(shard.url, database, keys)
                    small = self._differing(database, [key for key in keys if key not in large])
                    yield from ((database, key) for key in (*large, *self._differing(database, small)))
        databases = selection.databases or {number: number for number in range(DATABASES_MAX)}
        for cell, (database, there) in product(self._urls.values(), databases.items()):  # for keys that only a cell has
            for keys in self._pages(cell, there):
                self._copy.catch_up()
                for url, some in self._by_master(keys):
                    replies = ask_each(self._of(url, database)[0], [("EXISTS", key) for key in some])
                    yield from ((database, key) for key, reply in zip(some, replies, strict=True) if reply != 1)

    def _large(self, url: Url, database: int, keys: list[bytes]) -> set[bytes]:
        sizes = ask_each(self._of(url, database)[0], [("MEMORY USAGE", key) for key in keys])
        return {key for key, size in zip(keys, sizes, strict=True) if isinstance(size, int) and size > LARGE_BYTES}

    def _differing(self, database: int, keys: list[bytes]) -> list[bytes]:
        if not keys:
            return []
        there = self._copy.sieve.selection.database_for(database) or 0
        with closing(Comparison(as_replica=True)) as comparison:
            for url, some in self._by_master(keys):
                comparison.add("a", self._of(url, database)[1].batches(some))
            self._copy.catch_up()
            for cell, some in self._copy.cells.by_cell(keys):
                comparison.add("b", self._of(self._urls[cell], there)[1].batches(some))
            return [each.key for each in comparison.differences(self._now_ms(), 0)]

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

    def _of(self, url: Url, database: int) -> tuple[redis.Redis, KeyReader]:
        if (str(url), database) not in self._clients:
            client = self._stack.enter_context(closing(connect(url, database)))
            patient = self._stack.enter_context(closing(connect(url, database, DUMP_TIMEOUT_S)))
            patient.response_callbacks.clear()
            # A comparison has one database at a time, whose number may differ between the sides.
            self._clients[str(url), database] = client, KeyReader(client, patient, 0, self._tally)
        return self._clients[str(url), database]
