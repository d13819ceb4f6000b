"""The keys that a series of requests leaves in an empty server.

The requests never reach the cell: a FLUSHALL or a DEL among them must not remove keys that the cell has, and an INCR
must count from the value in the file.

The compiled core executes them (core/api/executor.pyx), and leaves to this file each request that needs more. A key
that a command of a later Redis has changed becomes an Other: its value is unknown from then on, and so is that of each
key that it feeds. In the core a list stands in for such a value, so that RENAME and EXPIRE carry it along.

The core has a store for each database of the file, and its time stays 0, so that no key expires by itself. It stops
before a request that fails, names a second database, or has a command that a cell lacks. Its snapshot gives the
batches.
"""

import secrets
from collections.abc import Callable, Iterable, Iterator
from io import BufferedReader, BytesIO
from itertools import compress, takewhile
from typing import NamedTuple

from ....codec.integer import parse_integer
from ....codec.ops import DEADLINE_MAX, Operation, op_decode, op_encode
from ....codec.rdb import RDB_END_BYTES, version_of
from ....codec.rdb_items import LIST, STREAM, TYPES
from ....disk.snapshots import Chunk, Entry
from ....disk.tools.dumps._dumps import to_writes
from ....disk.tools.dumps.snapshot import Scope, batches_of
from ....spec import operations as spec
from ....spec.commands import COMMANDS
from ....spec.formats import ENTRIES_VERSION, SECTION_ENTRIES
from ....spec.types import GROUPS
from ....text import InputError
from .. import compound
from ..batch import Batch
from ..compound import Compound
from ..compound_requests import Adds, payload_of, requests_of
from ..entries import encoded
from ..follow.steps import REWRITTEN
from .dump import Dump
from .extras import library_name
from .rdb import MEMBERS_EXPIRE, Rdb, extend
from .requests import request_in
from .snapshot import key_of
from .tally import DEADLINE_MIN, MODULE, STRING, Found, Other, check_deadline, now_ms, shown

# Commands that may create a collection or a HyperLogLog: the type, and the place of that key among the arguments.
CREATORS = {
    name.encode(): (kind, place)
    for kind, place, names in (
        ("list", 0, "lpush rpush"), ("list", 1, "lmove blmove rpoplpush brpoplpush lmovem"),
        ("set", 0, "sadd saddex sdiffstore sinterstore sunionstore"), ("set", 1, "smove"),
        ("zset", 0, "zadd zincrby zdiffstore zinterstore zunionstore zrangestore geoadd geosearchstore"),
        ("zset", 1, "zmove"), ("hash", 0, "hset hsetnx hmset hsetex hincrby hincrbyfloat"), ("stream", 0, "xadd"),
        ("array", 0, "arset armset arinsert arring"), ("module", 0, "vadd"), ("hyperloglog", 0, "pfadd pfmerge"),
    )
    for name in names.split()
}  # fmt: skip
STORES = {b"sort": "list", b"georadius": "zset", b"georadiusbymember": "zset"}  # at the key after STORE
WITHOUT_EFFECT = set(b"ping echo publish spublish script pfdebug get spersist xcfgset xidmprecord".split())
# Commands of later releases that change the key in their first argument, and why that is left out then.
LATER = {
    **dict.fromkeys(b"spexpireat saddex".split(), MEMBERS_EXPIRE),
    **dict.fromkeys(b"lmovem zmove vrem vsetattr ardel ardelrange arseek".split(), ""),
}
EXECUTED = {command.name.encode() for commands in GROUPS.values() for command in commands}
ON_STRINGS_AND_KEYS = {
    name.encode() for name, command in COMMANDS.items()
    if command.group in ("string", "bitmap", "generic") and "write" in command.flags.split()
} - EXECUTED  # fmt: skip
_WITH_TARGET = {b"copy", b"move"}
_PLAIN = (EXECUTED | ON_STRINGS_AND_KEYS) - _WITH_TARGET - {b"restore", b"sort"}  # the core needs no help with these
_EXPIRING_AT, _MAY_EXPIRE_AT = {b"hexpireat", b"hpexpireat"}, {b"hsetex", b"hgetex"}  # fields
_SETS = spec.OP_SET, spec.OP_SET_IF, spec.OP_MSETEX
_TIMED = *_SETS, spec.OP_EXPIRE, spec.OP_GETEX
_CARRYING = spec.OP_EXPIRE, spec.OP_PERSIST, spec.OP_RENAME, spec.OP_COPY, spec.OP_MOVE  # a value of any type
_CONDITIONS = spec.FLAG_NX | spec.FLAG_XX | spec.FLAG_GT | spec.FLAG_LT
_MARK = secrets.token_bytes(16)  # follows the type and the cause in the member of a stand-in


class _Held(NamedTuple):
    """What is known of a key."""

    type: str
    deadline: int
    is_other: bool


class Keyspace:
    """The databases of a server. A method `run_x` executes the command X, and raises ValueError as it would fail."""

    def __init__(self, is_logged: bool, *, may_be_logged: bool = False) -> None:
        """`is_logged`: a server has accepted the requests, so an unlikely deadline is no mistake in the file.

        No key expires within such a log, as when Redis loads it: PERSIST may follow a deadline that has passed by now.
        That also holds for requests that only `may_be_logged`.
        """
        from ...._core import Executor  # late: other sources don't need the core

        self._is_logged = is_logged
        self._may_be_logged = is_logged or may_be_logged
        expired_ms = 0 if self._may_be_logged else now_ms()
        if is_logged:
            self._executor = Executor(_PLAIN - _MAY_EXPIRE_AT, _EXPIRING_AT, expired_ms, 0)
        else:
            self._executor = Executor(_PLAIN, set(), expired_ms, DEADLINE_MIN)
        self._number = 0  # of the present request in its file
        self.libraries: dict[bytes, bytes] = {}  # the code of each, by its name

    def load(self, dump: Dump) -> None:
        """Add the keys of a dump. Raises InputError."""
        for found in dump.batches():
            try:
                self._hold(found)
            except ValueError as error:
                raise InputError(f"{dump.label}: {error}") from None
        self.libraries |= dump.libraries

    def replay(self, requests: BufferedReader | Iterable[list[bytes]], label: str) -> None:
        """Execute the requests of one file. Raises InputError."""
        self._executor.selected, self._number = 0, 1
        try:
            for request in self._unfed(requests) if isinstance(requests, BufferedReader) else requests:
                if request and not self._is_fed(request):
                    self._execute(request[0].lower(), request[1:])
                self._number += 1
        except InputError:
            raise
        except ValueError as error:
            raise InputError(f"{label}, request {self._number}: {error}") from None
        if self._executor.in_transaction:
            raise InputError(f"{label} ends between MULTI and EXEC; `redis-check-aof --fix` removes such an end")

    def drain(self) -> Iterator[Batch | Found]:
        """Yield all keys, and forget them."""
        for database in self._executor.databases():
            # A snapshot has no keys above db15, so each batch gets its number afterwards.
            chunks = (
                Chunk(SECTION_ENTRIES, ENTRIES_VERSION, 0, count, data, b"", 0)
                for count, data in self._executor.chunks(database))
            for found in map(key_of, batches_of(chunks, Scope(b"", 0, 0, compound.PIECE_BYTES, False))):
                found = found.moved_to(database) if isinstance(found, Batch) else found._replace(database=database)
                yield from _with_others(found) if self._executor.mark else [found]
            self._executor.clear(database)

    def _unfed(self, file: BufferedReader) -> Iterator[list[bytes]]:
        # Feeds the file to the core, and yields each request at which that stops, as it does at the end of the buffer.
        while data := file.peek():
            size, count = self._executor.feed(data, now_ms())
            file.read(size)
            self._number += count
            if size < len(data) and (request := request_in(file)) is not None:
                yield request

    def _is_fed(self, request: list[bytes]) -> bool:
        return request[0].lower() in _PLAIN and self._executor.feed(encoded(request), now_ms())[1] > 0

    def _hold(self, found: Batch | Found) -> None:
        # At the time 0 no deadline has passed. But XCLAIM takes no time of delivery that lies ahead.
        time_ms = now_ms() if isinstance(found, Compound) and found.type == STREAM else 0
        if isinstance(found, Other):
            self._executor.mark = _MARK
        for requests in [to_writes(found)] if isinstance(found, Batch) else map(encoded, _requests_for(found)):
            if error := self._executor.load(requests, found.database, time_ms):
                raise _failure_of(error)

    def _execute(self, name: bytes, args: list[bytes]) -> None:
        try:
            if name in _METHODS:
                _METHODS[name](self, *args)
            elif name in ON_STRINGS_AND_KEYS:
                self._on_strings_and_keys(name, args)
            elif name in EXECUTED:
                self._on_collections(name, args)
            elif name in LATER or name in CREATORS:
                self._lose(name, args, args[:1])
            elif b"." in name and not name.startswith(b"fpl."):  # of a module; those of search name no keys
                if not name.lstrip(b"_").startswith(b"ft.") and not self._find(args[0]):
                    self._hold(Other(args[0], MODULE, 0, self._executor.selected))
            elif name not in WITHOUT_EFFECT:
                raise ValueError("its effect on strings is unknown; import a dump.rdb, or from redis://HOST:PORT")
        except (TypeError, IndexError):
            raise ValueError(f"{shown(name.upper())}: wrong number of arguments") from None
        except ValueError as error:
            raise ValueError(f"{shown(name.upper())}: {error}") from None

    def _find(self, key: bytes, database: int | None = None) -> _Held | None:
        if (found := self._executor.find(self._executor.selected if database is None else database, key)) is None:
            return None
        type, deadline, member = found
        return _Held(_meaning_of(member)[0] if member else type, deadline, bool(member))

    def _encoded(self, name: bytes, args: list[bytes]) -> bytes:
        data, reply = self._executor.encode([name, *args])
        if not data:
            raise _failure_of(reply)
        return data

    def _on_strings_and_keys(self, name: bytes, args: list[bytes]) -> None:
        selected = target = self._executor.selected
        if name in _WITH_TARGET:
            args, target = self._with_target(name, args)
        op = op_decode(self._encoded(name, args), 0)
        places = [(key, selected) for key, _ in op.items]
        if target != selected:
            places[1:] = [(op.items[-1][0], target)]
        for key, database in places:
            if (held := self._find(key, database)) and held.is_other and self._may_be_logged:
                op = self._as_succeeded(op, held, key, database)
        if op.opcode in _TIMED and op.flags & spec.FLAG_ABSOLUTE and op.arg > 0 and not self._is_logged:
            if name == b"pexpireat" or b"pxat" in map(bytes.lower, args[1:]):
                check_deadline(op.arg, "the deadline")
        if error := self._executor.run(op_encode(*op), target, now_ms()):
            for key, _ in reversed(op.items) if error.startswith(b"-WRONGTYPE") else ():
                if (held := self._find(key)) and held.type == "hyperloglog":
                    raise ValueError("it reads a HyperLogLog; import a dump.rdb, or from redis://HOST:PORT")
                if held and held.type != STRING:
                    raise ValueError(f"the key {shown(key)} is a {held.type}")
            raise _failure_of(error)

    def _as_succeeded(self, op: Operation, held: _Held, key: bytes, database: int) -> Operation:
        # A key with unknown members may have lost its last one. A log has only requests that succeeded, so their
        # conditions have held, and a command on strings has found no collection.
        if op.opcode in _CARRYING:
            return op._replace(flags=op.flags & ~_CONDITIONS)
        if held.type != "hyperloglog" and not (op.opcode in _SETS and op.flags & spec.FLAG_XX):
            self._executor.load(encoded([b"DEL", key]), database, 0)
        return op

    def _with_target(self, name: bytes, args: list[bytes]) -> tuple[list[bytes], int]:
        # Returns the arguments of COPY or MOVE with the executor's numbers, since Redis may have more databases.
        args, number = [*args], self._executor.selected
        for at in [1] if name == b"move" else [at for at in range(3, len(args)) if args[at - 1].lower() == b"db"]:
            number = _natural(args[at])
            args[at] = b"0" if number == self._executor.selected else b"1"
        return args, number

    def _on_collections(self, name: bytes, args: list[bytes]) -> None:
        if self._is_logged and name in REWRITTEN:  # a server logs what it sends to its replicas
            args = REWRITTEN[name]([name, *args])[1:]
        data = self._encoded(name, args)
        keys = [*dict.fromkeys(key for key, _ in op_decode(data, 0).items)]
        known = [held for key in keys if (held := self._find(key))]
        has_patterns = name == b"sort" and {b"by", b"get"} & {word.lower() for word in args[1:]}
        if has_patterns or any(held.is_other for held in known):
            self._lose(name, args, [] if name in STORES or name.endswith((b"store", b"merge", b"count")) else keys)
            return
        # In a server's log, a field stays although its deadline has passed by now: HPERSIST may follow.
        time_ms = 0 if self._is_logged and _expires_fields_at(name, args) else now_ms()
        if error := self._executor.run(data, self._executor.selected, time_ms):
            if not self._is_logged:
                raise _failure_of(error)
            self._lose(name, args, keys)  # a server has taken it: it has a later option, or exceeds a limit of a cell

    def _lose(self, name: bytes, args: list[bytes], changed: list[bytes]) -> None:
        # Notes that a request with an unknown effect has changed these keys, and the one that it may create.
        why = LATER.get(name) or f"after {name.upper().decode()} in a file of requests"
        types = {key: held.type for key in changed if (held := self._find(key))}
        if name in CREATORS:
            types[args[CREATORS[name][1]]] = CREATORS[name][0]
        elif name in STORES:
            pairs = zip(args[1:], args[2:], strict=False)
            types |= {key: STORES[name] for word, key in pairs if word.lower() in (b"store", b"storedist")}
        elif name == b"xgroup" and b"mkstream" in map(bytes.lower, args[2:]):
            types[args[1]] = "stream"
        for key, type in types.items():
            old = self._find(key)
            stays = old is not None and (old.type == type or type == "hyperloglog")
            stays &= name not in STORES and not name.endswith(b"store")
            if not (old and stays and old.is_other):
                cause = why if type in (*TYPES, "hyperloglog") else ""
                self._hold(Other(key, type, old.deadline if old and stays else 0, self._executor.selected, cause))

    def run_select(self, database: bytes) -> None:
        self._executor.selected = _natural(database)

    def run_function(self, action: bytes, *args: bytes) -> None:
        match action.lower():
            case b"load":
                self.libraries[library_name(args[-1])] = args[-1]
            case b"delete":
                self.libraries.pop(args[0], None)
            case b"flush":
                self.libraries.clear()
            case b"restore":
                if b"flush" in map(bytes.lower, args[1:]):
                    self.libraries.clear()
                self.libraries |= _reader_of(args[0]).functions(len(args[0]) - RDB_END_BYTES)

    def run_multi(self) -> None:
        self._executor.in_transaction = True

    def run_exec(self) -> None:
        self._executor.in_transaction = False

    def run_flushall(self, *_: bytes) -> None:
        for database in self._executor.databases():
            self._executor.clear(database)

    def run_flushdb(self, *_: bytes) -> None:
        self._executor.clear(self._executor.selected)

    def run_swapdb(self, first: bytes, second: bytes) -> None:
        self._executor.swap(_natural(first), _natural(second))

    def run_restore(self, key: bytes, time: bytes, payload: bytes, *options: bytes) -> None:
        # A core refuses the payloads of types that it lacks, and they are to be reported as left out.
        reader, words, deadline = _reader_of(payload), [option.lower() for option in options], _natural(time)
        if b"replace" not in words and not self._may_be_logged and self._find(key):
            raise ValueError(f"the key {shown(key)} exists, and there is no REPLACE")
        if deadline and b"absttl" not in words:
            deadline += now_ms()
        elif deadline and not self._is_logged:
            check_deadline(deadline, "the deadline")
        self._hold(reader.payload(version_of(payload), key, min(deadline, DEADLINE_MAX), self._executor.selected))


_METHODS: dict[bytes, Callable[..., None]] = {
    name.removeprefix("run_").encode(): method for name, method in vars(Keyspace).items() if name.startswith("run_")}


def is_command(word: bytes) -> bool:
    """Return whether a file of requests may begin with that word."""
    name = word.lower()
    return name in _METHODS or name in ON_STRINGS_AND_KEYS or name in CREATORS


def _requests_for(found: Found) -> Iterator[list[bytes] | Adds]:
    # Yields the requests that replace a key.
    yield [b"DEL", found.key]
    if isinstance(found, Entry):
        yield [b"SET", found.key, found.value]
    elif isinstance(found, Other):
        yield [b"RPUSH", found.key, f"{found.type} {found.why}".encode() + _MARK]
    elif found.items.is_short:
        yield [b"RESTORE", found.key, b"0", payload_of(found)]
    else:
        yield from requests_of(found.key, found.type, found.items)
    if found.deadline:
        yield [b"PEXPIREAT", found.key, b"%d" % found.deadline]


def _meaning_of(member: bytes) -> tuple[str, str]:
    type, _, why = member.removesuffix(_MARK).decode().partition(" ")
    return type, why


def _with_others(found: Batch | Entry | Compound) -> Iterator[Batch | Found]:
    # Yields the same keys, but an Other for each stand-in.
    if isinstance(found, Entry) or isinstance(found, Compound) and (found.type, found.items.count) != (LIST, 1):
        yield found
        return
    rows = found.rows() if isinstance(found, Batch) else [(found.key, LIST, [*found.items], found.deadline)]
    are_others = [type == LIST and items[0][0].endswith(_MARK) for _, type, items, _ in rows]
    for key, _, items, deadline in compress(rows, are_others):
        type, why = _meaning_of(items[0][0])
        yield Other(key, type, deadline, found.database, why)
    if not all(are_others):
        yield found.split(are_others)[False] if isinstance(found, Batch) else found


def _expires_fields_at(name: bytes, args: list[bytes]) -> bool:
    options = takewhile(lambda word: word != b"fields", map(bytes.lower, args[1:]))
    return not {b"exat", b"pxat"}.isdisjoint(options) if name in _MAY_EXPIRE_AT else name in _EXPIRING_AT


def _failure_of(reply: bytes) -> ValueError:
    return ValueError(reply[1:].removeprefix(b"ERR ").strip().decode(errors="replace") or "it is no write")


def _reader_of(payload: bytes) -> Rdb:
    if len(payload) < RDB_END_BYTES or int.from_bytes(payload[-8:], "little") not in (0, extend(0, payload[:-8])):
        raise ValueError("the checksum of its payload is wrong")
    return Rdb(BytesIO(payload[:-RDB_END_BYTES]), "its payload")


def _integer(text: bytes) -> int:
    number = parse_integer(text)
    if number is None:
        raise ValueError(f"{shown(text)} is no integer of 64 bits")
    return number


def _natural(text: bytes) -> int:
    if (number := _integer(text)) < 0:
        raise ValueError(f"{number} is negative")
    return number
