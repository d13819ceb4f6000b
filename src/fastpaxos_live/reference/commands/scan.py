"""Commands that list keys: SCAN, KEYS and RANDOMKEY.

The order is that of the keys' hashes with their bits reversed, as in a snapshot. It does not depend on the size of the
table, so a position in it is still right after growth, and on other replicas. All keys with the same home, the slot
where the search for a key begins, are neighbours. So the compiled core visits the homes in this order, and here the
number of homes that it visits limits the part of the order that one operation sees.
"""

import re
from dataclasses import dataclass, field
from math import inf

from xxhash import xxh64_intdigest

from ...codec.glob import Glob, PatternTooLong, pattern_work
from ...codec.integer import parse_integer
from ...codec.ops import Operation, op_decode
from ...codec.reply import TYPE_NAMES, array, bulk
from ...spec.cluster import PHASE_IDLE
from ...spec.collections import TYPE_NONE, TYPE_STRING
from ...spec.errors import ERR_KEYS, ERR_PATTERN, ERR_RANDOM, ERR_REPLY, ERR_SYNTAX, ERR_WORK
from ...spec.levels import LEVEL_REDIS_7_4
from ...spec.limits import (
    KEYS_BYTES_MAX,
    KEYS_RESTARTS_MAX,
    KEYS_SLOTS_MAX,
    LOOKUP_BYTES,
    RANDOM_KEYS,
    SCAN_BYTES_MAX,
    SCAN_KEYS_MAX,
    SCAN_SLOTS_MAX,
    SCAN_SLOTS_MIN,
    VISITED_SLOT,
    WORK_ARGUMENT,
)
from ...spec.operations import (
    HANDLED_KEYS,
    HANDLED_RANDOMKEY,
    HANDLED_SCAN,
    OP_KEYS,
    OP_RANDOMKEY,
    OP_SCAN,
    REPLY_BYTES_MAX,
    SCAN_COUNT_BITS,
    SCAN_OTHERS,
    SCAN_TYPE_AT,
)
from ..store.databases import Databases
from ..store.entry import type_of
from ..store.journal import Journal
from ..store.store import PLACES, Listed, Store, scan
from .call import Call, Handled
from .follow import seen_at
from .options import Options
from .request import Encoded, Refused, Request, on_keys, option_of

CURSOR_BITS = 48  # few enough for clients that read a cursor as a 64-bit floating point number
SCAN_COUNT = 10  # without COUNT

_CURSOR = re.compile(rb"([+-]?)(?=[0-9])0*([0-9]{0,20})|")
_FEISTEL_ROUNDS = 4
_FEISTEL_HALF = (64 - SCAN_COUNT_BITS) // 2  # bits
_HANDLED = {OP_KEYS: HANDLED_KEYS, OP_SCAN: HANDLED_SCAN, OP_RANDOMKEY: HANDLED_RANDOMKEY}


# --- cursors
def _feistel_round(half: int, seed: int, number: int) -> int:
    return xxh64_intdigest(half.to_bytes(8, "little"), (~seed + number) % PLACES) >> 64 - _FEISTEL_HALF


def _encrypt(seed: int, place: int) -> int:
    """Encrypt a position for a cursor: it is a part of a hash, and two such parts would reveal the seed.

    This is a Feistel network.
    """
    left, right = divmod(place, 1 << _FEISTEL_HALF)
    for number in range(_FEISTEL_ROUNDS):
        left, right = right, left ^ _feistel_round(right, seed, number)
    return left << _FEISTEL_HALF | right


def _decrypt(seed: int, cursor: int) -> int:
    left, right = divmod(cursor, 1 << _FEISTEL_HALF)
    for number in reversed(range(_FEISTEL_ROUNDS)):
        left, right = right ^ _feistel_round(left, seed, number), left
    return left << _FEISTEL_HALF | right


def cursor_of(seed: int, place: int) -> int:
    """Return the cursor for a position in the scan order.

    Only the first position has cursor 0. The position that encrypts to 0 swaps its cursor with that one.
    """
    return place and (_encrypt(seed, place) or _encrypt(seed, 0))


def _position_of(seed: int, cursor: int) -> int:
    return cursor and (_decrypt(seed, cursor) or _decrypt(seed, 0))


def parse_cursor(text: bytes, level: int = 1) -> int | None:
    """Read a cursor as Redis does, in the way of C: it may have a sign.

    Redis 7.0 takes an empty one. 7.4 skips blanks before it, and refuses a plain negative integer.
    """
    digits = text.partition(b"\0")[0]
    if level >= LEVEL_REDIS_7_4:
        digits = digits.lstrip()
        if not digits or (parse_integer(text) or 0) < 0:
            return None
    found = _CURSOR.fullmatch(digits)
    number = int(found[2] or b"0") if found else 1 << 64
    if found is None or number >= 1 << 64:
        return None
    return -number % (1 << 64) if found[1] == b"-" else number


# --- SCAN
def encode_scan(request: Request) -> Encoded:
    args = request.args
    cursor, pattern, count, flags = parse_cursor(args[1], LEVEL_REDIS_7_4), b"*", SCAN_COUNT, 0
    if cursor is None:
        raise Refused(b"invalid cursor")
    options = Options(args, 2)
    while options.left:
        if options.take(b"MATCH", 1):
            pattern = options.text()
        elif options.take(b"TYPE", 1):
            flags = _type_flags(option_of(options.text()).lower())
        elif not options.take(b"COUNT", 1) or (count := options.integer()) < 1:
            raise Refused(ERR_SYNTAX)
    arg = min(cursor, (1 << CURSOR_BITS) - 1) << SCAN_COUNT_BITS | min(count, SCAN_KEYS_MAX)
    return on_keys(OP_SCAN, flags, arg - (1 << 64) if arg >> 63 else arg, [pattern])


def _type_flags(name: bytes) -> int:
    kind = TYPE_NAMES.index(name) if name in TYPE_NAMES else TYPE_NONE
    return kind << SCAN_TYPE_AT | (SCAN_OTHERS if kind != TYPE_STRING else 0)


def _slots(store: Store, count: int, slots_max: int) -> int:
    """Return how many homes to visit for that many keys: four times as many as have them on average, and some more."""
    return min(4 * count * store.slots // (store.all_keys + 1) + SCAN_SLOTS_MIN, slots_max // store.visited)


def _count(arg: int) -> int:
    return max(1, min(arg % (1 << SCAN_COUNT_BITS), SCAN_KEYS_MAX))


def _listed(store: Store, arg: int) -> Listed:
    """Return what a SCAN asks for."""
    first = _position_of(store.seed, arg % PLACES >> SCAN_COUNT_BITS) << SCAN_COUNT_BITS
    return scan(store, first, _count(arg), SCAN_BYTES_MAX, _slots(store, _count(arg), SCAN_SLOTS_MAX))


def _matches(glob: Glob, pattern: bytes, keys: list[bytes]) -> list[bytes] | None:
    """Return the keys that match as elements of an array, or None if that would take too long."""
    glob.work = pattern_work(len(pattern), sum(map(len, keys)))
    found = [bulk(key) for key in keys if glob.matches(key)]
    return None if glob.work < 0 else found


def _matching(glob: Glob, pattern: bytes, keys: list[bytes]) -> bytes | None:
    """Return the same as a reply."""
    found = _matches(glob, pattern, keys)
    return None if found is None else array(found)


def run_scan(call: Call) -> bytes:
    pattern = call.items[0][0]
    try:
        glob = Glob(pattern)
    except PatternTooLong:
        return ERR_PATTERN
    next_, keys = _listed(call.store, call.arg)
    if call.flags:
        keys = [key for key in keys if type_of(call.store.find(key)) == call.flags >> SCAN_TYPE_AT]
    if sum(map(len, keys)) > REPLY_BYTES_MAX:  # long keys with equal hashes
        return ERR_REPLY
    matching = _matching(glob, pattern, keys)
    cursor = cursor_of(call.store.seed, next_ >> SCAN_COUNT_BITS)
    return ERR_WORK if matching is None else array([bulk(b"%d" % cursor), matching])


def scan_reads_expired(store: Store, data: bytes | memoryview, at: int, clock_ms: int) -> bool:
    """Return whether a SCAN would list a key whose deadline the clock has reached."""
    _, keys = _listed(store, op_decode(data, at).arg)
    entries = map(store.peek, keys)
    return any(entry is not None and 0 < entry.deadline <= clock_ms for entry in entries)


# --- KEYS and RANDOMKEY
def _lists_at_once(store: Store) -> bool:
    return store.visited * store.slots <= KEYS_SLOTS_MAX


def counts_in_steps(all: Databases) -> bool:
    """Return whether DBSIZE must look at each key, since a move has brought or left some that are not this cell's."""
    cluster = all.shared.cluster
    return cluster.record.phase != PHASE_IDLE and bool(cluster.map) and not cluster.record.is_suspended


@dataclass(slots=True)
class Listing:
    """A KEYS that has begun, or such a DBSIZE."""

    epoch: int  # in which it began
    clock_ms: int  # when it began: keys that had expired by then are not listed
    keepalive_at: int  # when the origin of a forwarded request last heard of it
    restarts: int = 0  # since its journal has ended
    time_ms: int = 0  # at which it sees the keys
    next: int = 0  # the position at which it goes on; 0: before the first step, and after the last one
    count: int = 0  # keys found so far
    keys: bytearray = field(default_factory=bytearray)  # these keys, as in the reply
    journal: int = 0  # the id of its journal
    begin: int = 0  # the place there at its first step
    taken: int = 0  # the place there at its last step

    def is_broken(self, store: Store) -> bool:
        """Return whether it must begin again, as after a flush or SWAPDB."""
        return self.next > 0 and (store.journal is None or store.journal.id != self.journal)


def list_step(all: Databases, store: Store, pattern: bytes, listing: Listing) -> tuple[bytes, int]:
    """Take a step of KEYS. A small table needs only one. Return an error or nothing, and the work."""
    try:
        glob = Glob(pattern)
    except PatternTooLong:
        return ERR_PATTERN, 0
    if (journal := store.journal) is None:
        all.shared.journals += 1
        journal = store.journal = Journal(all.shared.journals)
    if not listing.next:
        journal.join(listing.time_ms)
        listing.journal, listing.begin, listing.taken = journal.id, len(journal), len(journal)
    journal.used_ms = all.shared.time_ms
    with seen_at(all, listing.time_ms):
        error, work = _step(listing, store, journal, glob, pattern)
        work += WORK_ARGUMENT * len(pattern)
        while not error and listing.next and listing.restarts >= KEYS_RESTARTS_MAX:
            is_too_large = max(work, LOOKUP_BYTES * store.all_keys) > all.lone_cost_max
            error, more = (ERR_KEYS, 0) if is_too_large else _step(listing, store, journal, glob, pattern)
            work += more
    if error or not listing.next:
        journal.listings -= 1
        store.journal = journal if journal.listings else None
    return error, work


def _step(listing: Listing, store: Store, journal: Journal, glob: Glob, pattern: bytes) -> tuple[bytes, int]:
    changed = journal.former_keys(listing.begin, listing.taken, listing.time_ms)
    former = [key for key in changed if store.rank(key)[0] >= listing.next]  # the others are listed already
    listing.taken = len(journal)
    if _lists_at_once(store):
        slots = store.slots
        next_, keys = scan(store, listing.next, PLACES, KEYS_BYTES_MAX, slots)
    else:
        slots = SCAN_SLOTS_MAX // store.visited
        next_, keys = scan(store, listing.next, SCAN_KEYS_MAX, SCAN_BYTES_MAX, slots)
    work = VISITED_SLOT * slots * store.visited + sum(LOOKUP_BYTES + len(key) for key in former + keys)
    found = _matches(glob, pattern, former + [key for key in keys if not journal.has(key, listing.begin)])
    if found is None:
        return ERR_WORK, work
    listing.next = next_
    listing.count += len(found)
    listing.keys += b"".join(found)
    return b"", work


def run_keys(call: Call) -> bytes:
    # This is KEYS as a part of a transaction, which must list all keys at one moment.
    pattern = call.items[0][0]
    try:
        glob = Glob(pattern)
    except PatternTooLong:
        return ERR_PATTERN
    if not _lists_at_once(call.store):
        return ERR_KEYS
    next_, keys = scan(call.store, 0, PLACES, KEYS_BYTES_MAX, KEYS_SLOTS_MAX)
    return ERR_KEYS if next_ else _matching(glob, pattern, keys) or ERR_WORK


def run_randomkey(call: Call) -> bytes:
    # Chooses one of some neighbours. Their position follows from the number of choices so far, and so does the choice.
    store = call.store
    if not call.asked:
        return b""
    slots = _slots(store, RANDOM_KEYS, KEYS_SLOTS_MAX)
    number = store.choose()
    at = number % store.slots
    next_, keys = scan(store, at * (PLACES // store.slots), RANDOM_KEYS, inf, slots)
    if not next_:  # go on at the beginning
        keys += scan(store, 0, RANDOM_KEYS - len(keys), inf, min(slots, at)).keys
    if keys:
        return bulk(keys[(number >> 32) % len(keys)])
    return ERR_RANDOM if store.size else call.null


# --- bounds
def handled_listing(op: Operation, lengths: list[int]) -> Handled:
    return Handled(_HANDLED[op.opcode])


def bound_listing(store: Store, op: Operation, growth: int) -> int:
    # `growth`: no key that is added meanwhile is longer; 0: none is added.
    opcode, _, arg, items = op
    longest = max(store.longest, growth)
    if opcode == OP_KEYS:
        slots = KEYS_SLOTS_MAX if growth else min(store.visited * store.slots, KEYS_SLOTS_MAX)
        keys = min(slots * (LOOKUP_BYTES + longest), KEYS_BYTES_MAX) + longest
    else:
        count, slots_max = (_count(arg), SCAN_SLOTS_MAX) if opcode == OP_SCAN else (RANDOM_KEYS, KEYS_SLOTS_MAX)
        slots = _slots(store, count, slots_max) * store.visited
        keys = count * LOOKUP_BYTES + min(count * longest, SCAN_BYTES_MAX) + longest
    pattern = len(items[0][0]) if items else 0
    return slots * VISITED_SLOT + keys + (pattern_work(pattern, keys) if pattern > 1 else 0)
