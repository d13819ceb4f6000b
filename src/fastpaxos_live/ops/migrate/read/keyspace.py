"""The keys that a series of requests leaves in an empty server.

The requests never reach the cell: a FLUSHALL or a DEL among them must not remove keys that the cell has, and an INCR
must count from the value in the file.

The reference core executes the commands: `executor.py` those on collections, and `held.py` those on strings and whole
keys. A key that a command of a later Redis has changed becomes an Other: its value is unknown from then on, and so is
that of each key that it feeds.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO

from ....codec.integer import parse_integer
from ....codec.ops import DEADLINE_MAX, Operation, op_decode
from ....codec.rdb import RDB_END_BYTES, version_of
from ....codec.rdb_items import TYPES
from ....disk.snapshots import Entry
from ....reference.commands.dispatch import encode
from ....reference.commands.request import READ, WRITE
from ....spec import operations as spec
from ....spec.commands import COMMANDS
from ....spec.limits import BULK_BYTES_MAX
from ....spec.types import GROUPS
from ....text import InputError
from ..compound import Compound
from ..follow.steps import REWRITTEN
from .executor import Executor, Live, failure_of
from .extras import library_name
from .held import Held, Keys, Runner
from .rdb import MEMBERS_EXPIRE, Rdb, extend
from .tally import Found, Other, check_deadline, now_ms, shown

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
_SETS = spec.OP_SET, spec.OP_SET_IF, spec.OP_MSETEX
_TIMED = *_SETS, spec.OP_EXPIRE, spec.OP_GETEX
_CARRYING = spec.OP_EXPIRE, spec.OP_PERSIST, spec.OP_RENAME, spec.OP_COPY, spec.OP_MOVE  # a value of any type
_CONDITIONS = spec.FLAG_NX | spec.FLAG_XX | spec.FLAG_GT | spec.FLAG_LT


class Keyspace:
    """The databases of a server. A method `run_x` executes the command X, and raises ValueError as it would fail."""

    def __init__(self, is_logged: bool, *, may_be_logged: bool = False) -> None:
        """`is_logged`: a server has accepted the requests, so an unlikely deadline is no mistake in the file.

        No key expires within such a log, as when Redis loads it: PERSIST may follow a deadline that has passed by now.
        That also holds for requests that only `may_be_logged`.
        """
        self._is_logged = is_logged
        self._may_be_logged = is_logged or may_be_logged
        self._expired_ms = 0 if self._may_be_logged else now_ms()  # requests find no key with a deadline up to this
        self._runner = Runner()
        self._databases: defaultdict[int, dict[bytes, Held]] = defaultdict(dict)
        self._executor = Executor(_is_logged=is_logged)
        self._selected = 0
        self._in_transaction = False
        self.libraries: dict[bytes, bytes] = {}  # the code of each, by its name

    @property
    def has_libraries(self) -> bool:
        """Whether the server has function libraries."""
        return bool(self.libraries)

    def load(self, dump: Rdb) -> None:
        """Add the keys of a dump."""
        for found in dump.keys():
            self._hold(found)
        self.libraries |= dump.libraries

    def replay(self, requests: Iterable[list[bytes]], label: str) -> None:
        """Execute the requests of one file. Raises InputError."""
        self._selected, number = 0, 1
        try:
            for request in requests:
                if request:
                    self._execute(request[0].lower(), request[1:])
                number += 1
        except InputError:
            raise
        except ValueError as error:
            raise InputError(f"{label}, request {number}: {error}") from None
        if self._in_transaction:
            raise InputError(f"{label} ends between MULTI and EXEC; `redis-check-aof --fix` removes such an end")

    def drain(self) -> Iterator[Found]:
        """Yield all keys, and forget them."""
        for database in sorted(self._databases):
            for key, (value, deadline) in self._databases.pop(database).items():
                if isinstance(value, Other | Compound):
                    yield value._replace(key=key, deadline=deadline, database=database)
                elif isinstance(value, Live):
                    yield Compound(key, value.type, value.items(), deadline, database)
                else:
                    yield Entry(key, bytes(value), deadline, database)

    @property
    def _keys(self) -> dict[bytes, Held]:
        return self._databases[self._selected]

    def _hold(self, found: Found) -> None:
        value = found.value if isinstance(found, Entry) else found
        self._databases[found.database][found.key] = Held(value, found.deadline)

    def _execute(self, name: bytes, args: list[bytes]) -> None:
        try:
            if name == b"set" and len(args) == 2:  # most files have little else, and it depends on nothing
                self._keys[args[0]] = Held(args[1])
            elif name in _METHODS:
                _METHODS[name](self, *args)
            elif name in ON_STRINGS_AND_KEYS:
                self._on_strings_and_keys(name, args)
            elif name in EXECUTED:
                self._on_collections(name, args)
            elif name in LATER or name in CREATORS:
                self._lose(name, args, args[:1])
            elif b"." in name and not name.startswith(b"fpl."):  # of a module; those of search name no keys
                if not name.lstrip(b"_").startswith(b"ft.") and args[0] not in self._keys:
                    self._keys[args[0]] = Held(Other(b"", "module", 0, 0))
            elif name not in WITHOUT_EFFECT:
                raise ValueError("its effect on strings is unknown; import a dump.rdb, or from redis://HOST:PORT")
        except (TypeError, IndexError):
            raise ValueError(f"{shown(name.upper())}: wrong number of arguments") from None
        except ValueError as error:
            raise ValueError(f"{shown(name.upper())}: {error}") from None

    def _find(self, keys: Keys, key: bytes) -> Held | None:
        # An expired key stays until a request names it, so that the report counts it.
        held = keys.get(key)
        if held is not None and 0 < held.deadline <= self._expired_ms:
            del keys[key]
            return None
        return held

    def _on_strings_and_keys(self, name: bytes, args: list[bytes]) -> None:
        keys = target = self._keys
        if name in (b"copy", b"move"):
            args, target = self._with_target(name, args)
        kind, data = encode([name, *args], 2, BULK_BYTES_MAX)
        if kind not in (READ, WRITE):
            raise failure_of(data)
        op = op_decode(data, 0)
        places = [(keys, key) for key, _ in op.items]
        if target is not keys:
            places[1:] = [(target, op.items[-1][0])]
        for place, key in places:
            if (held := self._find(place, key)) and isinstance(held.value, Other) and self._may_be_logged:
                op = _as_succeeded(op, place, key)
        is_absolute = op.opcode in _TIMED and op.flags & spec.FLAG_ABSOLUTE
        if is_absolute and op.arg > 0 and not self._is_logged:
            if name == b"pexpireat" or b"pxat" in map(bytes.lower, args[1:]):
                check_deadline(op.arg, "the deadline")
        self._runner.execute(op, keys, target, 0 if is_absolute else now_ms())  # `_find` judges absolute deadlines

    def _with_target(self, name: bytes, args: list[bytes]) -> tuple[list[bytes], Keys]:
        # Returns the arguments of COPY or MOVE with the runner's numbers, since Redis may have more databases.
        args, number = [*args], self._selected
        for at in [1] if name == b"move" else [at for at in range(3, len(args)) if args[at - 1].lower() == b"db"]:
            number = _natural(args[at])
            args[at] = b"0" if number == self._selected else b"1"
        return args, self._databases[number]

    def _on_collections(self, name: bytes, args: list[bytes]) -> None:
        if self._is_logged and name in REWRITTEN:  # a server logs what it sends to its replicas
            args = REWRITTEN[name]([name, *args])[1:]
        keys = self._executor.prepare([name, *args])
        known = {key: held for key in keys if (held := self._find(self._keys, key))}
        has_patterns = name == b"sort" and {b"by", b"get"} & {word.lower() for word in args[1:]}
        if has_patterns or any(isinstance(held.value, Other) for held in known.values()):
            self._lose(name, args, [] if name in STORES or name.endswith((b"store", b"merge", b"count")) else keys)
            return
        for key, (value, deadline) in known.items():
            assert not isinstance(value, Other)
            self._executor.put(key, bytes(value) if isinstance(value, bytearray) else value, deadline > 0)
        error = self._executor.execute()
        for key in keys:
            after, expires = self._executor.take(key)
            if after is None:
                self._keys.pop(key, None)
            else:
                self._keys[key] = Held(after, known[key].deadline if expires else 0)
        if error is not None and not self._is_logged:
            raise error
        if error is not None:  # a server has taken it: it has a later option, or exceeds a limit of a cell
            self._lose(name, args, keys)

    def _lose(self, name: bytes, args: list[bytes], changed: list[bytes]) -> None:
        # Notes that a request with an unknown effect has changed these keys, and the one that it may create.
        why = LATER.get(name) or f"after {name.upper().decode()} in a file of requests"
        types = {key: self._keys[key].type for key in changed if key in self._keys}
        if name in CREATORS:
            types[args[CREATORS[name][1]]] = CREATORS[name][0]
        elif name in STORES:
            pairs = zip(args[1:], args[2:], strict=False)
            types |= {key: STORES[name] for word, key in pairs if word.lower() in (b"store", b"storedist")}
        elif name == b"xgroup" and b"mkstream" in map(bytes.lower, args[2:]):
            types[args[1]] = "stream"
        for key, type in types.items():
            old = self._keys.get(key)
            stays = old is not None and (old.type == type or type == "hyperloglog")
            stays &= name not in STORES and not name.endswith(b"store")
            if not (old and stays and isinstance(old.value, Other)):
                other = Other(b"", type, 0, 0, why if type in (*TYPES, "hyperloglog") else "")
                self._keys[key] = Held(other, old.deadline if old and stays else 0)

    def run_select(self, database: bytes) -> None:
        self._selected = _natural(database)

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
        self._in_transaction = True

    def run_exec(self) -> None:
        self._in_transaction = False

    def run_flushall(self, *_: bytes) -> None:
        self._databases.clear()

    def run_flushdb(self, *_: bytes) -> None:
        self._keys.clear()

    def run_swapdb(self, first: bytes, second: bytes) -> None:
        a, b = _natural(first), _natural(second)
        self._databases[a], self._databases[b] = self._databases[b], self._databases[a]

    def run_restore(self, key: bytes, time: bytes, payload: bytes, *options: bytes) -> None:
        # A core refuses the payloads of types that it lacks, and they are to be reported as left out.
        reader, words, deadline = _reader_of(payload), [option.lower() for option in options], _natural(time)
        if b"replace" not in words and not self._may_be_logged and self._find(self._keys, key):
            raise ValueError(f"the key {shown(key)} exists, and there is no REPLACE")
        if deadline and b"absttl" not in words:
            deadline += now_ms()
        elif deadline and not self._is_logged:
            check_deadline(deadline, "the deadline")
        self._hold(reader.payload(version_of(payload), key, min(deadline, DEADLINE_MAX), self._selected))


_METHODS: dict[bytes, Callable[..., None]] = {
    name.removeprefix("run_").encode(): method for name, method in vars(Keyspace).items() if name.startswith("run_")}


def is_command(word: bytes) -> bool:
    """Return whether a file of requests may begin with that word."""
    name = word.lower()
    return name in _METHODS or name in ON_STRINGS_AND_KEYS or name in CREATORS


def _as_succeeded(op: Operation, keys: Keys, key: bytes) -> Operation:
    # A key with unknown members may have lost its last one. A log has only requests that succeeded, so their conditions
    # have held, and a command on strings has found no collection.
    if op.opcode in _CARRYING:
        return op._replace(flags=op.flags & ~_CONDITIONS)
    if keys[key].type != "hyperloglog" and not (op.opcode in _SETS and op.flags & spec.FLAG_XX):
        del keys[key]
    return op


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
