"""A plain model of the database: the state that a log leads to, and the answer of each write.

It is written from docs/internals/protocol.md and the meaning of the commands, to be compared with the product. Only the
commands on collections are the reference core's (`collections.py`).
"""

from collections.abc import Callable

from xxhash import xxh64_intdigest

from ...codec import ops
from ...codec.frames import Value
from ...codec.stamps import stamp_at
from ...interfaces import Change
from ...spec import operations
from ...spec.formats import EPOCH, MEMBERS, OPERATIONS, VALUE_BYTES
from ...spec.levels import LEVEL_PRIMARY_ORDER, LEVEL_STAMPS
from ...spec.limits import CREATED_PLACES, SESSION_MS, SHOWN_AHEAD_MS, STAMPS_LOST
from .collections import WAITS, Entry, execute, first_field, hiding, key_deadline, without_hidden
from .requests import FOREVER, LATER_REQUEST, NO_SESSION, NOT_A_NUMBER, OK, database_of, place_of

Items = list[tuple[bytes, bytes]]

Last = tuple[int, object, int]
"""The last request of a session: its number, its reply, and the deadline (ms) of the session."""


class Model:
    """Keys, deadlines, the log time and the epoch."""

    def __init__(self, resp: int = 2) -> None:
        self.resp = resp  # of the replies about collections; others are alike in both versions once they are decoded
        self.reported: list[Change] = []  # by the last operation on collections
        self.created: dict[int, int] = {}  # since the epoch began: the last write that created a key with such a hash
        self.entries: dict[bytes, Entry] = {}  # by their names among those of all databases
        self.sessions: dict[bytes, Last] = {}
        self.database = 0  # of the present write
        self.next_deadline = FOREVER  # nothing expires before
        self._timed: set[bytes] = set()  # keys that have had fields with deadlines
        self.expiring: list[bytes] = []  # keys that had hidden fields when the present log entry began
        self.time_ms = 0
        self.offsets = [0]  # each clock offset so far
        self.told_ms = 0  # no reply of this epoch counts the time left from an earlier time
        self.epoch = 0
        self.level = 1
        self.stamp = 1  # counts writes, also those within a MultiOp: the version of a key is that of its last change

    def begin(self, header: Value) -> list[bytes]:
        """Begin the next log entry, without its operations; return the keys that expired."""
        if header.kind == MEMBERS:
            self.level = max(self.level, header.operations & 0xFFFF)  # a higher bit says that the members are managed
        if header.kind == EPOCH:
            self.epoch += 1
            self.told_ms = self.time_ms + SHOWN_AHEAD_MS
        elif header.kind == MEMBERS and header.epoch > self.epoch:  # after `recover` or `restore` no version repeats
            if self.level >= LEVEL_STAMPS:
                self.stamp = stamp_at(header.epoch, self.stamp, header.epoch - self.epoch)
            else:  # the log was recovered before its first master had raised it
                self.stamp += STAMPS_LOST + header.epoch - self.epoch
            self.epoch = header.epoch
        elif header.kind != MEMBERS and header.epoch != self.epoch and self.level >= LEVEL_PRIMARY_ORDER:
            self.epoch += 1
        self.time_ms = max(self.time_ms, header.time_ms)
        self.told_ms = max(self.told_ms, self.time_ms)
        if self.sessions:
            self.sessions = {id: last for id, last in self.sessions.items() if last[2] > self.time_ms}
        if self._timed:
            self.expiring = self._with_hidden_fields()
            self.entries |= {key: hiding(self.entries[key], self.time_ms) for key in self.expiring}
        if self.next_deadline > self.time_ms:
            return []
        due = [key for key, (_, deadline, _) in self.entries.items() if 0 < deadline <= self.time_ms]
        for key in due:
            del self.entries[key]
        self.next_deadline = min([deadline for _, deadline, _ in self.entries.values() if deadline], default=FOREVER)
        return due

    def note_lag(self, header: Value, value: bytes) -> None:
        """Count the bound of a lag in an epoch's entry as a write."""
        self.stamp += header.kind == EPOCH and any(value[VALUE_BYTES + 16 : VALUE_BYTES + 24])

    def _with_hidden_fields(self) -> list[bytes]:
        # In the order of their removal.
        firsts = {key: first for key in self._timed if (first := first_field(self.entries.get(key)))}
        self._timed = set(firsts)
        due = (key for key, first in firsts.items() if first <= self.time_ms < (self.entries[key][1] or FOREVER))
        return sorted(due, key=lambda key: (database_of(key), firsts[key], key))

    def end_entry(self) -> list[bytes]:
        """Remove hidden fields, which are never too many for one log entry here; return their keys."""
        keys, self.expiring = self._with_hidden_fields() if self._timed else [], []
        for key in keys:
            self.stamp += 1
            self._put(key, *without_hidden(key.rpartition(b"/")[2], self.entries[key], self.time_ms)[:2])
        return keys

    def operations(self, header: Value, value: bytes) -> list[bytes]:
        """Return the operations of a log entry that have an effect: none if it was sealed in another epoch."""
        if header.kind != OPERATIONS or header.epoch != self.epoch:
            return []
        operations = []
        at = VALUE_BYTES
        for _ in range(header.operations):
            end = at + ops.op_size(value, at)
            operations.append(value[at:end])
            at = end
        return operations

    def run(self, operation: bytes) -> tuple[object, list[bytes]]:
        """Execute an operation; return its reply, and the keys that may have changed."""
        opcode, flags, arg, items = ops.op_decode(operation, 0)
        self.stamp += not ops.is_read(opcode)
        if opcode in operations.MULTIOPS:
            return self._multiop(flags, [*ops.op_parts(operation)], *ops.op_counts(arg))
        if opcode in operations.SESSIONS:
            return self._session(opcode, arg, items)
        if opcode == operations.OP_EVICT:
            return OK, self._evict(items)
        if opcode == operations.OP_USERS:  # faults/settings.py judges these
            return OK, []
        if opcode == operations.OP_CLOCK:
            self.offsets += [] if flags & operations.CLOCK_LAG else [arg]
            return OK, []
        self.database = ops.op_database(operation, 0)
        if is_typed(opcode):
            return self._typed(operation, [key for key, _ in items])
        if opcode in _ON_DEADLINE and first_field(self.entries.get(place_of(self.database, items[0][0]))):
            return self._typed(operation, [items[0][0]])
        placed = [(place_of(self.database, key), value) for key, value in items]
        before = list(self.entries) if opcode in _ON_DATABASES else []
        reply = _RUN[opcode](self, flags, arg, placed)
        return reply, [*before, *self.entries] if opcode in _ON_DATABASES else [key for key, _ in placed]

    def _typed(self, operation: bytes, keys: list[bytes]) -> tuple[object, list[bytes]]:
        entries = {key: self.entries.get(place_of(self.database, key)) for key in keys}
        reply, changed, self.reported = execute(
            operation, entries, self.time_ms, self.stamp, self.resp, self.level, self.offsets[-1])
        for key, entry in changed.items():
            if entry is None:
                del self.entries[place_of(self.database, key)]
            else:
                self._put(place_of(self.database, key), *entry[:2])
        return reply, [place_of(self.database, key) for key in changed]

    def _evict(self, victims: Items) -> list[bytes]:
        evicted = []
        for key, victim in victims:
            if self._version(place := place_of(victim[-1], key)) == int.from_bytes(victim[:-1], "little"):
                del self.entries[place]
                evicted.append(place)
        return evicted

    def _multiop(self, flags: int, parts: list[bytes], tests: int, then: int, _: int) -> tuple[object, list[bytes]]:
        # PML 5.6
        results = [self.run(part)[0] for part in parts[:tests]]
        if flags & operations.MULTIOP_PLAIN and not all(results):
            return None, []
        chosen = parts[tests : tests + then] if all(results) else parts[tests + then :]
        done = [self.run(part) for part in chosen]
        replies = [reply for reply, _ in done]
        keys = [key for _, some in done for key in some]
        return replies if flags & operations.MULTIOP_PLAIN else [results, replies], keys

    def _session(self, opcode: int, arg: int, items: Items) -> tuple[object, list[bytes]]:
        # docs/develop/connect.md
        if opcode == operations.OP_SESSION_OPEN:
            id = b"%d-%d" % (self.time_ms, self.stamp)
            self.sessions[id] = 0, None, self.time_ms + SESSION_MS
            return id, []
        [(id, request)] = items
        if opcode == operations.OP_SESSION_CLOSE:
            return int(self.sessions.pop(id, None) is not None), []
        if id not in self.sessions:
            return NO_SESSION, []
        number, reply, _ = self.sessions[id]
        if arg <= number:
            return reply if arg == number else LATER_REQUEST, []
        reply, keys = self.run(request)
        if reply is not WAITS:
            self.sessions[id] = arg, reply, self.time_ms + SESSION_MS
        return reply, keys

    # --- shared by the commands
    def _value(self, key: bytes) -> bytes | None:
        entry = self.entries.get(key)
        return entry[0] if entry else None

    def _deadline(self, key: bytes) -> int:
        return key_deadline(self.entries.get(key))

    def _version(self, key: bytes) -> int:
        entry = self.entries.get(key)
        return entry[2] if entry else 0

    def _hash(self, key: bytes) -> int:
        return (xxh64_intdigest(key.rpartition(b"/")[2], 0) + database_of(key)) % CREATED_PLACES

    def _put(self, key: bytes, value: bytes, deadline: int) -> None:
        if key not in self.entries and not 0 < deadline <= self.time_ms:
            self.created[self._hash(key)] = self.stamp
        if not deadline:
            self.entries[key] = value, 0, self.stamp
        elif deadline > self.time_ms:
            self.entries[key] = value, deadline, self.stamp
            self.next_deadline = min(self.next_deadline, deadline)
        else:
            self.entries.pop(key, None)  # a key that has already expired is not kept
        if type(value) is not bytes and first_field(self.entries.get(key)):
            self._timed.add(key)

    # --- reads
    def _literal(self, flags: int, arg: int, items: Items) -> object:
        return OK  # the reply to SELECT in a transaction

    def _reply(self, flags: int, arg: int, items: Items) -> object:
        return items[0][1]  # of a script, as RESP: `scripts.py` reads it

    def _get(self, flags: int, arg: int, items: Items) -> object:
        return self._value(items[0][0])

    def _mget(self, flags: int, arg: int, items: Items) -> object:
        return [self._value(key) for key, _ in items]

    def _exists(self, flags: int, arg: int, items: Items) -> object:
        return sum(key in self.entries for key, _ in items)

    def _strlen(self, flags: int, arg: int, items: Items) -> object:
        return len(self._value(items[0][0]) or b"")

    def _pttl(self, flags: int, arg: int, items: Items) -> object:
        [(key, _)] = items
        if deadline := self._deadline(key):
            return max(deadline - self.told_ms, 0)
        return -1 if key in self.entries else -2

    def _get_version(self, flags: int, arg: int, items: Items) -> object:
        return self._version(items[0][0])

    def _get_epoch(self, flags: int, arg: int, items: Items) -> object:
        return self.epoch

    def _test(self, flags: int, arg: int, items: Items) -> object:
        [(key, wanted)] = items
        if flags & operations.TEST_EPOCH:
            return int(self.epoch == arg)
        if flags & operations.TEST_VERSION:
            return int(self._version(key) > arg if flags & operations.TEST_GREATER else self._version(key) == arg)
        if flags & operations.TEST_UNCHANGED:
            # Databases of watched keys are never swapped.
            there, was_there = key in self.entries, flags & operations.TEST_PRESENT > 0
            changed = self._version(key) if there else self.created.get(self._hash(key), 0)
            return int(there == was_there and changed <= arg)
        return int(self._value(key) == wanted)

    # --- writes
    def _set(self, flags: int, arg: int, items: Items) -> object:
        [(key, value)] = items
        old = self._value(key)
        refused = flags & operations.FLAG_NX and old is not None or flags & operations.FLAG_XX and old is None
        if not refused:
            self._put(key, value, self.time_ms + arg if flags & operations.FLAG_RELATIVE else 0)
        if flags & operations.FLAG_GET:
            return old
        return None if refused else OK

    def _setnx(self, flags: int, arg: int, items: Items) -> object:
        if any(key in self.entries for key, _ in items):
            return 0
        self._mset(flags, arg, items)
        return 1

    def _mset(self, flags: int, arg: int, items: Items) -> object:
        for key, value in items:
            self._put(key, value, 0)
        return OK

    def _append(self, flags: int, arg: int, items: Items) -> object:
        [(key, tail)] = items
        text = (self._value(key) or b"") + tail
        self._put(key, text, self._deadline(key))
        return len(text)

    def _setrange(self, flags: int, arg: int, items: Items) -> object:
        [(key, part)] = items
        text = self._value(key) or b""
        if not text.startswith(part, arg):  # else the versions of a long value share their memory
            text = text[:arg].ljust(arg, b"\0") + part + text[arg + len(part) :]
        self._put(key, text, self._deadline(key))
        return len(text)

    def _incrby(self, flags: int, arg: int, items: Items) -> object:
        [(key, _)] = items
        text = self._value(key) or b"0"
        if not text.lstrip(b"-").isdigit():
            return NOT_A_NUMBER
        number = int(text) + arg
        self._put(key, b"%d" % number, self._deadline(key))
        return number

    def _incrbyfloat(self, flags: int, arg: int, items: Items) -> object:
        [(key, text)] = items  # a whole number: all others are left to tests of the store
        self._incrby(flags, int(text), items)
        return self._value(key)

    def _del(self, flags: int, arg: int, items: Items) -> object:
        return sum(self.entries.pop(key, None) is not None for key, _ in items)

    def _getdel(self, flags: int, arg: int, items: Items) -> object:
        old = self._value(items[0][0])
        self._del(flags, arg, items)
        return old

    def _delifeq(self, flags: int, arg: int, items: Items) -> object:
        [(key, value)] = items
        return self._del(flags, arg, items) if self._value(key) == value else 0

    def _getex(self, flags: int, arg: int, items: Items) -> object:
        old = self._value(items[0][0])
        self._expire(flags, arg, items)
        return old

    def _expire(self, flags: int, arg: int, items: Items) -> object:
        [(key, _)] = items
        value = self._value(key)
        if value is None:
            return 0
        self._put(key, value, self.time_ms + arg)
        return 1

    def _persist(self, flags: int, arg: int, items: Items) -> object:
        [(key, _)] = items
        value = self._value(key)
        if value is None or not self._deadline(key):
            return 0
        self._put(key, value, 0)
        return 1

    def _move(self, flags: int, arg: int, items: Items) -> object:
        [(place, _)] = items
        target = place_of(arg, place.rpartition(b"/")[2])
        if place not in self.entries or target in self.entries:
            return 0
        value, deadline, _ = self.entries.pop(place)
        self._put(target, value, deadline)
        return 1

    def _history_of_changes(self, flags: int, arg: int, items: Items) -> object:
        return None  # see feed.py

    def _flush(self, flags: int, arg: int, items: Items) -> object:
        everywhere = flags & operations.FLUSH_ALL
        self._rename(lambda database: None if everywhere or database == self.database else database)
        return OK

    def _swapdb(self, flags: int, arg: int, items: Items) -> object:
        self._rename(lambda database: {flags: arg, arg: flags}.get(database, database))
        return OK

    def _rename(self, to: Callable[[int], int | None]) -> None:
        # Gives each database another number, or None: its keys go.
        entries, self.entries = self.entries, {}
        for place, entry in entries.items():
            database, _, key = place.rpartition(b"/")
            if (number := to(int(database or b"0"))) is not None:
                self.entries[place_of(number, key)] = entry
        self._timed = set(self.entries) if self._timed else set()


def is_typed(opcode: int) -> bool:
    """Return whether the model leaves this operation, which has no parts, to `collections.py`."""
    return opcode not in _RUN


_ON_DEADLINE = {operations.OP_EXPIRE, operations.OP_PERSIST}
_ON_DATABASES = {operations.OP_MOVE, operations.OP_FLUSH, operations.OP_SWAPDB}
_RUN: dict[int, Callable[[Model, int, int, Items], object]] = {
    operations.OP_PUBLISH: Model._literal,  # `messages.py` judges its effect
    operations.OP_SET: Model._set,
    operations.OP_SETNX: Model._setnx,
    operations.OP_MSET: Model._mset,
    operations.OP_MSETNX: Model._setnx,
    operations.OP_APPEND: Model._append,
    operations.OP_SETRANGE: Model._setrange,
    operations.OP_INCRBY: Model._incrby,
    operations.OP_INCRBYFLOAT: Model._incrbyfloat,
    operations.OP_DEL: Model._del,
    operations.OP_GETDEL: Model._getdel,
    operations.OP_DELIFEQ: Model._delifeq,
    operations.OP_GETEX: Model._getex,
    operations.OP_EXPIRE: Model._expire,
    operations.OP_PERSIST: Model._persist,
    operations.OP_MOVE: Model._move,
    operations.OP_FLUSH: Model._flush,
    operations.OP_SWAPDB: Model._swapdb,
    operations.OP_CURSOR: Model._history_of_changes,
    operations.OP_STOPCHANGES: Model._history_of_changes,
    operations.OP_LITERAL: Model._literal,
    operations.OP_REPLY: Model._reply,
    operations.OP_GET: Model._get,
    operations.OP_MGET: Model._mget,
    operations.OP_EXISTS: Model._exists,
    operations.OP_STRLEN: Model._strlen,
    operations.OP_TTL: Model._pttl,
    operations.OP_VERSION: Model._get_version,
    operations.OP_EPOCH: Model._get_epoch,
    operations.OP_TEST: Model._test,
}
"""The operations of the simulated clients (`requests.py`) on strings, and on keys of any type."""
