"""An operation during its execution, and helpers that several kinds of operations share."""

from ...codec.ops import DEADLINE_MAX
from ...codec.reply import ERR_DATA, ERR_DUMP, ERR_INTEGER, ERR_SYNTAX, ERR_TIME, ERR_TOO_LONG, ERR_TTL, bulk, null
from ...spec.operations import (
    FLAG_RELATIVE,
    MISTAKE_DATA,
    MISTAKE_DUMP,
    MISTAKE_INTEGER,
    MISTAKE_LENGTH,
    MISTAKE_TIME,
    MISTAKE_TTL,
)
from ..store.databases import Databases
from ..store.store import Store

Items = list[tuple[bytes, bytes]]

_MISTAKES = {
    MISTAKE_INTEGER: ERR_INTEGER, MISTAKE_TIME: ERR_TIME, MISTAKE_TTL: ERR_TTL, MISTAKE_DUMP: ERR_DUMP,
    MISTAKE_DATA: ERR_DATA, MISTAKE_LENGTH: ERR_TOO_LONG,
}  # fmt: skip


def mistake(arg: int) -> bytes:
    """Return the error in a request that the `arg` of an operation names."""
    return _MISTAKES.get(arg, ERR_SYNTAX)


class Call:
    """One operation during its execution."""

    __slots__ = ("all", "store", "flags", "arg", "items", "time_ms", "resp", "null", "asked")

    def __init__(
        self, all: Databases, database: int, flags: int, arg: int, items: Items, time_ms: int, resp: int,
        asked: bool = True,
    ) -> None:
        """Prepare an operation; `resp` is the version of its reply (2 or 3), `asked`: a client waits for it."""
        self.all = all
        self.store = all.of(database)
        self.flags = flags
        self.arg = arg
        self.items = items
        self.time_ms = min(time_ms, DEADLINE_MAX)
        self.resp = resp
        self.null = null(resp)
        self.asked = asked

    def target(self) -> Store:
        """Return the database that `arg` names, to which the operation adds a key."""
        store = self.all.of(self.arg)
        if store is not self.store:
            store.step()
        return store

    def read(self, first: int = 0, end: int | None = None) -> list[bytes | None]:
        """Return the values of the operation's keys, or of some; count hits and misses if a client asked."""
        values = [self.store.get(key) for key, _ in self.items[first:end]]
        if self.asked:
            misses = values.count(None)
            self.all.shared.misses += misses
            self.all.shared.hits += len(values) - misses
        return values

    def changed(self, changes: int = 1) -> None:
        """Count changes of the data."""
        self.all.shared.changes += changes

    def bulk(self, value: bytes | None) -> bytes:
        """Return the value as a reply; None gives a null."""
        return self.null if value is None else bulk(value)

    def mistake(self) -> bytes:
        """Return the error in the request that `arg` names."""
        return mistake(self.arg)

    def value(self, key: bytes) -> bytes:
        """Return the value of a key as a reply, after a check of all of it."""
        return self.bulk(self.store.whole(key))

    def change(self, key: bytes, value: bytes, form: int) -> None:
        """Set a value of that form, and keep the deadline."""
        self.store.put(key, value, self.store.deadline(key), form)
        self.changed()

    def deadline(self) -> int:
        """Return the deadline (ms) that the flags and `arg` ask for; it may have passed already."""
        if self.flags & FLAG_RELATIVE:
            return min(self.time_ms + self.arg, DEADLINE_MAX)
        return self.arg

    def move_deadline(self, key: bytes, deadline: int) -> None:
        """Change the deadline of an existing key; delete the key if the deadline has passed."""
        self.changed()
        if deadline <= self.time_ms:
            self.store.delete(key)
        else:
            self.store.set_deadline(key, deadline)
