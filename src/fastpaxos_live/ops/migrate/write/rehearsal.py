"""Finds out what an import would meet at its cells, and changes nothing there.

To see whether the keys fit, it estimates each as the store counts it, and subtracts the MEMORY USAGE of a key of the
same name. To see whether the user may write them, it sends a SET or RESTORE with a syntax error, since a cell checks
the rights first. For libraries and users, it runs the cell's interpreter and parser of rules in its own process.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import Any, cast

import redis

from ....client import code_of
from ....client.requests import means
from ....codec.dump_items import KINDS
from ....codec.rdb_items import STREAM, ZSET
from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import memory_for
from ....scripts.interface import View
from ....scripts.lua.engine import LuaEngine
from ....service.users.book import BadRule, Book
from ....spec.collections import TYPE_STRING
from ....spec.outcomes import Outcome
from ... import feedback
from ...remote.retries import NotYet
from ..batch import Batch
from ..compound import Compound, texts_of
from ..entries import encoded
from ..read.extras import SETTINGS, libraries_in
from ..read.pipeline import exchange
from ..read.tally import shown
from .keys import by_cell
from .spread import Spread
from .target import Target

Keys = Batch | Entry | Compound

STEP_KEYS = 500
MEMBER_BYTES = {ZSET: 8, STREAM: 40}  # besides its texts: a score; or an id, and the lengths of a few texts
# Requests for a key. The writes have a syntax error, which a cell reports only to a user who may make them.
USAGE = b"*3\r\n$6\r\nMEMORY\r\n$5\r\nUSAGE\r\n$%d\r\n%b\r\n"
SET = b"*4\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$0\r\n\r\n$1\r\n?\r\n"
RESTORE = b"*5\r\n$7\r\nRESTORE\r\n$%d\r\n%b\r\n$1\r\n0\r\n$0\r\n\r\n$1\r\n?\r\n"


class Rehearsal:
    """Stands in for the cells in a dry run. Each method raises RedisError and CommandFailed."""

    def __init__(self, target: Target | Spread | None, cells: list[Target]) -> None:
        self._target, self._cells = target, cells
        self._waiting: list[Keys] = []
        self._growth: Counter[str] = Counter()  # of memory, by the id of a cell
        self._denial = ""  # the first one
        self._engine, self._view = LuaEngine(), _Libraries()
        self.memory = 0  # about the bytes that all keys need
        self.overwritten = 0  # keys
        for cell in cells[:1]:
            with suppress(redis.ResponseError):
                self._view.store_libraries(libraries_in(cell.ask("FUNCTION", "LIST", "WITHCODE")))

    def add(self, found: Keys) -> None:
        """Take keys that would be written."""
        self._waiting.append(found)
        if not isinstance(found, Entry) or len(found.value) > 1 << 16 or len(self._waiting) == STEP_KEYS:
            self._flush()

    def _flush(self) -> None:
        keys, self._waiting = self._waiting, []
        self.memory += sum(map(_memory_of, keys))
        if (target := self._target) is None:
            return
        for database, group in groupby(keys, lambda found: found.database):
            for id, growth, overwritten in target.at_master(partial(self._look, target, database, [*group])):
                self._growth[id] += growth
                self.overwritten += overwritten

    def _look(self, target: Target | Spread, database: int, keys: list[Keys]) -> list[tuple[str, int, int]]:
        found = []
        for cell, part in by_cell(target, keys).items():
            names = [pair for each in part for pair in _names(each)]
            usages = _asked(cell, database, [USAGE % (len(name), name) for name, _ in names])
            old = [usage for usage in usages if isinstance(usage, int)]
            found.append((cell.info["cell_id"], sum(map(_memory_of, part)) - sum(old), len(old)))
            if not self._denial:
                self._denial = _denial(cell, database, names)
        return found

    def ask(self, *request: Any) -> Any:
        """Answer a request of `write.extras` with the code that a cell has for it."""
        if request[:2] == ("FUNCTION", "LOAD"):
            reply = self._engine.run([b"FUNCTION", b"LOAD", b"REPLACE", request[-1]], cast(View, self._view)).reply
            if reply.startswith(b"-"):
                raise redis.ResponseError(reply[1:].removeprefix(b"ERR ").strip().decode(errors="replace"))
        elif request[:2] == ("ACL", "SETUSER"):
            try:
                Book().change(request[2], [*request[3:]], b"")
            except BadRule as error:
                raise redis.ResponseError(str(error)) from None
        else:
            assert request in (("COMMAND LIST",), ("ACL", "CAT")), "a dry run sends only reads"
            return self._cells[0].ask(*request)
        return None

    def obstacles(self, may_evict: bool) -> Iterator[str]:
        """Yield the reasons for which the import would fail."""
        self._flush()
        if self._denial:
            yield self._denial
        for cell in self._cells:
            info, name = cell.info, f"the cell at {cell.addresses[0]}" if len(self._cells) > 1 else "the cell"
            limit, growth = int(info.get("maxmemory", 0)), self._growth[info["cell_id"]]
            needed = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0)) + growth
            if info["cell_id"] in self._growth and 0 < limit < needed:
                lack = (
                    f"{name} would need about {needed / 2**20:.1f} MiB of memory, but its limit is {limit / 2**20:.1f} "
                    f"MiB, so it would {'evict' if cell.policy else 'refuse'} keys: raise `memory_bytes_max`")
                if cell.policy and may_evict:
                    feedback.warn(lack)
                else:
                    yield lack
            if info.get("disk_full"):
                yield f"the disk of {name} is full"

    def settings_behind(self, of_source: Mapping[str, str]) -> dict[str, str]:
        """Return those settings of the source that are not Redis's defaults, and that a cell does not have as well."""
        def is_shared(cell: Target, name: str) -> bool:
            with suppress(redis.ResponseError):
                return bool(cell.ask("CONFIG GET", name).get(name) == of_source[name])
            return False

        return {
            name: value for name, value in of_source.items()
            if value != SETTINGS[name] and not (self._cells and all(is_shared(cell, name) for cell in self._cells))}


class _Libraries:
    """The part of a `View` that FUNCTION LOAD uses."""

    time_ms, is_memory_full = 0, False

    def __init__(self) -> None:
        self._stored: Mapping[bytes, bytes] = {}

    def libraries(self) -> Mapping[bytes, bytes]:
        return self._stored

    def store_libraries(self, libraries: Mapping[bytes, bytes], functions: int = 0) -> bytes:
        self._stored = libraries
        return b""


def _memory_of(found: Keys) -> int:
    if isinstance(found, Batch):
        return found.memory
    if isinstance(found, Entry):
        return memory_for(TYPE_STRING, len(found.key), 1, len(found.value), found.deadline > 0)
    size = sum(len(text) for item in found.items for text in texts_of(item))
    size += found.items.count * MEMBER_BYTES.get(found.type, 0)
    return memory_for(KINDS[found.type], len(found.key), found.items.count, size, found.deadline > 0)


def _names(found: Keys) -> list[tuple[bytes, bool]]:
    # Returns the name of each key, and whether it is a string.
    if isinstance(found, Batch):
        return [(key, type == "string") for key, type, _, _ in found.rows()]
    return [(found.key, isinstance(found, Entry))]


def _asked(cell: Target, database: int, requests: list[bytes]) -> list[Any]:
    replies = exchange(cell.client, b"".join([encoded([b"SELECT", b"%d" % database]), *requests]), 1 + len(requests))
    for reply in replies:
        if isinstance(reply, redis.RedisError) and means(reply, Outcome.TRANSIENT):
            raise NotYet(str(reply))
    return replies[1:]


def _denial(cell: Target, database: int, names: list[tuple[bytes, bool]]) -> str:
    # Returns the first refusal for lack of rights. ACL DRYRUN is forbidden to the very users for whom that matters.
    names = names[:1] if cell.login.user == "default" else names
    probes = [(SET if is_string else RESTORE) % (len(name), name) for name, is_string in names]
    for (name, _), reply in zip(names, _asked(cell, database, probes), strict=True):
        if isinstance(reply, redis.RedisError) and code_of(reply) == "NOPERM":
            return f"key {shown(name)}: {reply}"
    return ""
