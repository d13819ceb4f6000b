"""Copies stale keys again: each as it was at one offset of the stream, when the cell has reached just that offset."""

import time
from collections import defaultdict
from collections.abc import Callable
from io import BytesIO

import redis

from ....codec.rdb import version_of
from ... import feedback
from ..read.rdb import Rdb
from ..read.tally import TOO_LONG, Other, Tally, key_text
from . import load
from .sieve import Key, Sieve
from .source import Shard, Source
from .steps import Step, Words

KEYS = 20  # that are read at once
REST = 4  # after a read the source is left alone for this many times as long, since a DUMP holds it up
RETRY_S = 2.0  # for a key that can't be copied


class Recopier:
    """Each method raises RedisError, CommandFailed and Anew."""

    def __init__(
        self, source: Source, sieve: Sieve, longest: int, reach: Callable[[Shard, str, int], None],
        write: Callable[[Step], None],
    ) -> None:
        """`reach` applies a stream up to an offset, and `write` a step that is from no stream."""
        self._source, self._sieve, self._longest, self._reach, self._write = source, sieve, longest, reach, write
        self._rests_until = self._retries_at = 0.0
        self.stuck: dict[Key, str] = {}  # why the last attempt has failed

    def run(self, *, at_once: bool = False) -> None:
        """Try the keys whose time has come."""
        now = time.monotonic()
        if not at_once and now < self._rests_until:
            return
        self.stuck = {key: why for key, why in self.stuck.items() if key in self._sieve.stale}
        if retries := at_once or now >= self._retries_at:
            self._retries_at = now + RETRY_S
        groups = defaultdict(list)
        for database, key in self._sieve.stale if retries else self._sieve.stale - self.stuck.keys():
            groups[self._source.shard_of(key), database].append(key)
        for (shard, database), keys in groups.items():
            for at in range(0, len(keys), KEYS):
                if short := self._short(shard, database, keys[at : at + KEYS]):
                    self._copy(shard, database, short)

    def _short(self, shard: Shard, database: int, keys: list[bytes]) -> list[bytes]:
        sizes = shard.read(database, [[b"STRLEN", key] for key in keys]).replies
        long = {key for key, size in zip(keys, sizes, strict=True) if isinstance(size, int) and size > self._longest}
        for key in long:
            self._note_stuck(database, key, TOO_LONG)
        return [key for key in keys if key not in long]

    def _copy(self, shard: Shard, database: int, keys: list[bytes]) -> None:
        began = time.monotonic()
        read = shard.read(database, [[name, key] for key in keys for name in (b"DUMP", b"PEXPIRETIME")])
        self._rests_until = max(self._rests_until, time.monotonic()) + REST * (time.monotonic() - began)
        if not read.is_atomic:
            return
        self._reach(shard, read.id, read.offset)
        there, copied, values = self._sieve.selection.database_for(database) or 0, [], []
        for key, payload, deadline in zip(keys, read.replies[::2], read.replies[1::2], strict=True):
            if error := next((each for each in (payload, deadline) if isinstance(each, redis.RedisError)), None):
                self._note_stuck(database, key, str(error))
                continue
            if payload is not None and deadline >= -1:
                tally = Tally(self._longest, is_verbatim=True)
                reader = Rdb(BytesIO(payload), f"the DUMP of {key_text(database, key)}")
                found = reader.payload(version_of(payload), key, max(deadline, 0), there)
                if not tally.admits(found) or isinstance(found, Other):
                    self._note_stuck(database, key, ", ".join(tally.left))
                    continue
                values.append(found)
            copied.append(key)
        self._delete(database, copied)
        for step in load.steps_of(values, self._longest):
            self._write(step)
        for key in copied:
            self._sieve.stale.remove((database, key))
            if self.stuck.pop((database, key), None):
                feedback.warn(f"{key_text(database, key)} is up to date again")

    def _delete(self, database: int, keys: Words) -> None:
        step = Step(self._sieve.selection.database_for(database) or 0)
        for key in keys:
            step.add([b"DEL", key])
        self._write(step)

    def _note_stuck(self, database: int, key: bytes, why: str) -> None:
        if (database, key) not in self.stuck:
            self._delete(database, [key])  # no reader must get its old value
            feedback.warn(f"{key_text(database, key)} is missing in the cell until it can be copied: {why}")
        self.stuck[database, key] = why
