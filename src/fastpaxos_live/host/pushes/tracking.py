"""Client-side caching: which connection may have cached which key, and the invalidations.

A needless invalidation costs a read, and a missing one leaves a cache stale for ever. So in doubt one is sent.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import accumulate

from ...codec.ops import declared_keys, is_read, op_code, op_count, op_decode, op_parts, part_keys
from ...codec.reply import array, bulk, integer, null
from ...spec.events import EVENT_SWAPDB, WITHOUT_KEY
from ...spec.operations import EMPTIES, OP_SCRIPT, TESTS
from ...spec.pushes import (
    CACHING_NONE,
    CACHING_OUTDATED,
    CACHING_THIS,
    MARK_REDIRECTED,
    MARK_TRACKED,
    NOBODY_ID,
    TRACKED_KEYS_MAX,
)
from .channels import message_push
from .outlets import Listener, Outlets, head

CHANNEL = b"__redis__:invalidate"  # on which a connection with RESP2 gets invalidations

KEYS_MAX = TRACKED_KEYS_MAX
BYTES_MAX = 512 << 20  # of the table, whatever that setting says
KEY_BYTES = 320  # counted for each key, besides its bytes
READER_BYTES = 48  # counted for each connection that has read a key
READ_KEYS_MAX = 16 << 10  # keys and parts of one request; after one with more, its connection drops its whole cache
EVICTIONS_MAX = 4096  # in one step, besides those that a read causes
PREFIXES_MAX = 1024  # of one connection
PREFIXES_BYTES_MAX = 32 << 20  # of the prefixes of all connections
PREFIX_BYTES = 512  # counted for each prefix, besides its bytes
KEY_WORK = 1024  # for each key, in the unit of `Outlets.work`
LENGTH_WORK = 128  # for each change and each length that prefixes have


@dataclass(slots=True, eq=False)
class Mode:
    """The options of CLIENT TRACKING ON."""

    redirect: Listener | None = None
    redirect_id: int = 0  # its CLIENT ID
    is_broadcast: bool = False
    is_optin: bool = False
    is_optout: bool = False
    is_noloop: bool = False
    prefixes: list[bytes] = field(default_factory=list)
    is_broken: bool = False  # an invalidation has found the connection of `redirect` gone


def _size_of(prefixes: Iterable[bytes]) -> int:
    # The empty prefix is free: BCAST without PREFIX is never refused.
    return sum(PREFIX_BYTES + len(prefix) for prefix in prefixes if prefix)


def _encoded(keys: Iterable[bytes]) -> bytes:
    return array([*map(bulk, keys)])


def _is_too_long(operation: bytes) -> bool:
    sizes = accumulate(max(op_count(part), 1) for part in op_parts(operation))
    return any(size > READ_KEYS_MAX for size in sizes)


def keys_read(operation: bytes) -> tuple[list[bytes], list[bytes]]:
    """Return the keys that an operation reads: those that it may change afterwards, and the others."""
    early: list[bytes] = []
    late: list[bytes] = []
    written: set[bytes] = set()
    is_emptied = False
    for part in reversed([*op_parts(operation)]):
        opcode = op_code(part, 0)
        keys = [key for key, _ in op_decode(part, 0).items] if part_keys(part) and opcode not in TESTS else []
        if opcode == OP_SCRIPT:
            late += reversed(declared_keys(part))
        elif is_read(opcode):
            for key in reversed(keys):
                (early if is_emptied or key in written else late).append(key)
        else:
            written.update(keys)
            is_emptied = is_emptied or opcode in EMPTIES
    return early[::-1], late[::-1]


class Tracking:
    """The tracked connections of one replica. As in Redis, keys of different databases are not told apart."""

    def __init__(self, outlets: Outlets) -> None:
        self._outlets = outlets
        self.modes: dict[Listener, Mode] = {}
        self.keys_max = KEYS_MAX  # 0: no limit
        self.table: OrderedDict[bytes, dict[Listener, None]] = OrderedDict()  # the readers of each key, oldest first
        self.readers = 0  # in all of it
        self.key_bytes = 0
        self.prefixes: dict[bytes, dict[Listener, None]] = {}
        self.lengths: Counter[int] = Counter()  # of these
        self._prefix_bytes = 0
        self.to_broadcast: dict[bytes, dict[bytes, int]] = {}  # by prefix: changed keys, and who changed each last
        self.own: list[bytes] = []  # keys that the operation of the next notice has changed
        self.untold: list[bytes] = []  # those of them that its connection had read, and has not heard of: NOLOOP
        self.is_swapping = False  # the last change was the first half of SWAPDB

    # --- connections
    def has_room_for(self, prefixes: list[bytes]) -> bool:
        return self._prefix_bytes + _size_of(prefixes) <= PREFIXES_BYTES_MAX

    def begin(self, listener: Listener, mode: Mode) -> None:
        """Begin to track a connection, or change its options. It keeps the prefixes that it has."""
        old = self.modes.get(listener, Mode())
        wanted = mode.prefixes or [b""] if mode.is_broadcast else []
        mode.prefixes = sorted({*old.prefixes, *wanted})
        self._prefix_bytes += _size_of(mode.prefixes) - _size_of(old.prefixes)
        for prefix in mode.prefixes:
            self.lengths[len(prefix)] += prefix not in self.prefixes
            self.prefixes.setdefault(prefix, {})[listener] = None
        self.modes[listener] = mode
        self._outlets.mark(listener, MARK_TRACKED, True)
        if mode.redirect is not None:
            self._outlets.mark(mode.redirect, MARK_REDIRECTED, True)

    def end(self, listener: Listener) -> None:
        """Stop tracking a connection. The table keeps it until its keys change, or nobody is tracked."""
        if (mode := self.modes.pop(listener, None)) is None:
            return
        self._outlets.mark(listener, MARK_TRACKED, False)
        self._prefix_bytes -= _size_of(mode.prefixes)
        for prefix in mode.prefixes:
            del self.prefixes[prefix][listener]
            if not self.prefixes[prefix]:
                del self.prefixes[prefix]
                self.lengths -= Counter([len(prefix)])
        if not self.modes:
            self._clear()

    # --- notices
    def on_operation(self, conn: int, caching: int, operation: bytes) -> None:
        """Remember the keys that a connection has read, or is about to read at the master.

        An empty operation follows the writes of a script, whose reads were noted before them.
        """
        changed, untold, self.own, self.untold = self.own, self.untold, [], []
        listener = self._outlets.listeners.get(conn)
        if listener is None or (mode := self.modes.get(listener)) is None or mode.is_broadcast:
            return
        if caching == CACHING_OUTDATED:
            keys = keys_read(operation)[1] if operation else []
            self._outlets.work += KEY_WORK * len(keys)
            self.send(listener, _encoded(keys) if keys else None)
            return
        if not operation:
            self._remember(listener, untold)  # it may have read them after it wrote them
            return
        if mode.is_optin and caching == CACHING_NONE or mode.is_optout and caching == CACHING_THIS:
            return
        if _is_too_long(operation):
            self.send(listener, None)
            return
        early, late = keys_read(operation)
        self._outlets.work += KEY_WORK * (1 + len(early) + len(late))
        self._remember(listener, early)
        for key in changed if early else ():
            self.invalidate(key, conn, only=listener)
        self._remember(listener, late)
        self.evict(len(early) + len(late))

    def _remember(self, listener: Listener, keys: list[bytes]) -> None:
        for key in keys:
            if (readers := self.table.get(key)) is None:
                readers = self.table[key] = {}
                self.key_bytes += len(key)
            self.readers += listener not in readers
            readers[listener] = None

    def on_change(self, conn: int, event: int, key: bytes) -> None:
        """Invalidate what has changed. `conn` did it, as far as this replica knows."""
        is_repeated = self.is_swapping and event == EVENT_SWAPDB
        self.is_swapping = event == EVENT_SWAPDB and not is_repeated
        if event in WITHOUT_KEY:
            if not is_repeated:
                self.invalidate_all()
            return
        if conn != NOBODY_ID:
            self.own.append(key)
        self.invalidate(key, conn)
        self._outlets.work += LENGTH_WORK * len(self.lengths)
        for length in self.lengths:
            if length <= len(key) and (listeners := self.prefixes.get(key[:length])):
                self._outlets.work += len(listeners) * len(key)  # so that the step ends before `broadcast` has too much
                self.to_broadcast.setdefault(key[:length], {})[key] = conn

    # --- invalidations
    def invalidate(self, key: bytes, conn: int, only: Listener | None = None) -> None:
        readers = self.table.get(key)
        if readers is None or only is not None and only not in readers:
            return
        for listener in [*readers] if only is None else [only]:
            del readers[listener]
            self.readers -= 1
            mode = self.modes.get(listener)
            if mode is None or mode.is_broadcast:
                continue
            if not mode.is_noloop or listener.conn != conn:
                self.send(listener, _encoded([key]))
            elif only is None:
                self.untold.append(key)
        if not readers:
            del self.table[key]
            self.key_bytes -= len(key)

    def invalidate_all(self) -> None:
        self.broadcast()
        self._clear()
        for listener in self.modes:
            self.send(listener, None)

    def _clear(self) -> None:
        self.table.clear()
        self.own.clear()
        self.untold.clear()
        self.readers = self.key_bytes = 0

    def is_too_large(self) -> bool:
        size = self.key_bytes + KEY_BYTES * len(self.table) + READER_BYTES * self.readers
        return 0 < self.keys_max < len(self.table) or size > BYTES_MAX

    def evict(self, most: int = EVICTIONS_MAX) -> None:
        """Invalidate the oldest keys while the table is too large, at most that many."""
        for _ in range(most):
            if not self.is_too_large():
                return
            self.invalidate(next(iter(self.table)), NOBODY_ID)

    def broadcast(self) -> None:
        """Send the keys that have changed since the last call, in one push for each prefix."""
        changes, self.to_broadcast = self.to_broadcast, {}
        for prefix, changed in sorted(changes.items()):
            keys, changers = sorted(changed), set(changed.values())
            whole = _encoded(keys)
            for listener in self.prefixes.get(prefix, ()):
                if not self.modes[listener].is_noloop or listener.conn not in changers:
                    self.send(listener, whole)
                elif others := [key for key in keys if changed[key] != listener.conn]:
                    self.send(listener, _encoded(others))

    def send(self, listener: Listener, keys: bytes | None) -> None:
        # None stands for all keys.
        mode = self.modes[listener]
        target = mode.redirect or listener
        if mode.redirect is not None and target.is_gone:
            mode.is_broken = True
            if listener.resp == 3:
                self._outlets.gather(listener, head(3, 2) + bulk(b"tracking-redir-broken") + integer(mode.redirect_id))
            return
        value = null(target.resp) if keys is None else keys
        if target.resp == 3:
            self._outlets.gather(target, head(3, 2) + bulk(b"invalidate") + value)
        elif mode.redirect is not None and target.gets_messages():
            self._outlets.gather(target, message_push(2, CHANNEL, value))
