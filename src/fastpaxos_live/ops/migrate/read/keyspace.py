"""The keys that a series of requests leaves in an empty server.

The requests never reach the cell: a FLUSHALL or a DEL among them must not remove keys that the cell has, and an INCR
must count from the value in the file. As when Redis loads a file, no key expires meanwhile: PERSIST may follow.

The reference core executes the commands on collections. A key that a command of a later Redis has changed becomes an
Other: its value is unknown from then on, and so is that of each key that it feeds.
"""

import operator
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import reduce
from io import BytesIO
from typing import NamedTuple

from ....codec.integer import parse_integer
from ....codec.ops import DEADLINE_MAX
from ....codec.rdb import RDB_END_BYTES, version_of
from ....codec.rdb_items import TYPES
from ....codec.real import add_reals, format_real, parse_real
from ....disk.snapshots import Entry
from ....spec.limits import BULK_BYTES_MAX
from ....spec.types import GROUPS
from ....text import InputError
from ..compound import Compound
from ..follow.steps import REWRITTEN
from .executor import Executor, Live
from .extras import library_name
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
TIMES = {b"ex": (1000, False), b"px": (1, False), b"exat": (1000, True), b"pxat": (1, True)}  # ms a unit; since 1970?
EXPIRES = {b"expire": b"ex", b"pexpire": b"px", b"expireat": b"exat", b"pexpireat": b"pxat"}
BIT_OPERATIONS: dict[bytes, Callable[[list[int]], int]] = {
    b"and": lambda numbers: reduce(operator.and_, numbers),
    b"or": lambda numbers: reduce(operator.or_, numbers),
    b"xor": lambda numbers: reduce(operator.xor, numbers),
    b"not": lambda numbers: ~numbers[0],
    b"diff": lambda numbers: numbers[0] & ~reduce(operator.or_, numbers[1:]),
    b"diff1": lambda numbers: ~numbers[0] & reduce(operator.or_, numbers[1:]),
    b"andor": lambda numbers: numbers[0] & reduce(operator.or_, numbers[1:]),
    b"one": lambda numbers: reduce(lambda had, new: (had[0] & ~new | new & ~had[1], had[1] | new), numbers, (0, 0))[0],
}


class Held(NamedTuple):
    """The content of a key."""

    value: bytes | bytearray | Compound | Live | Other  # the key, the deadline and the database in it do not count
    deadline: int = 0


class Keyspace:
    """The databases of a server. The method `run_x` executes the command X, and raises ValueError as it would fail."""

    def __init__(self, is_logged: bool) -> None:
        """`is_logged`: a server has accepted the requests, so an unlikely deadline is no mistake in the file."""
        self._is_logged = is_logged
        self._databases: defaultdict[int, dict[bytes, Held]] = defaultdict(dict)
        self._executor = Executor(_is_logged=is_logged)
        self._selected = 0
        self._in_transaction = False
        self._libraries: dict[bytes, bytes] = {}  # the code of each, by its name

    @property
    def has_libraries(self) -> bool:
        """Whether the server has function libraries."""
        return bool(self._libraries)

    def load(self, dump: Rdb) -> None:
        """Add the keys of a dump."""
        for found in dump.keys():
            self._hold(found)
        self._libraries |= dump._libraries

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
            if method := getattr(self, f"run_{name.decode('latin-1')}", None):
                method(*args)
            elif name in EXPIRES:
                self._expire(EXPIRES[name], *args)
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

    def _on_collections(self, name: bytes, args: list[bytes]) -> None:
        if self._is_logged and name in REWRITTEN:  # a server logs what it sends to its replicas
            args = REWRITTEN[name]([name, *args])[1:]
        keys = self._executor.prepare([name, *args])
        known = {key: self._keys[key] for key in keys if key in self._keys}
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
        types = {key: _type_of(self._keys[key]) for key in changed if key in self._keys}
        if name in CREATORS:
            types[args[CREATORS[name][1]]] = CREATORS[name][0]
        elif name in STORES:
            pairs = zip(args[1:], args[2:], strict=False)
            types |= {key: STORES[name] for word, key in pairs if word.lower() in (b"store", b"storedist")}
        elif name == b"xgroup" and b"mkstream" in map(bytes.lower, args[2:]):
            types[args[1]] = "stream"
        for key, type in types.items():
            old = self._keys.get(key)
            stays = old is not None and (_type_of(old) == type or type == "hyperloglog")
            stays &= name not in STORES and not name.endswith(b"store")
            if not (old and stays and isinstance(old.value, Other)):
                other = Other(b"", type, 0, 0, why if type in (*TYPES, "hyperloglog") else "")
                self._keys[key] = Held(other, old.deadline if old and stays else 0)

    def _string(self, key: bytes) -> Held | None:
        # A file has only requests that succeeded. So a collection with unknown members had lost its last one.
        held = self._keys.get(key)
        if held is not None and _type_of(held) == "hyperloglog":
            raise ValueError("it reads a HyperLogLog; import a dump.rdb, or from redis://HOST:PORT")
        if held is not None and isinstance(held.value, Compound | Live):
            raise ValueError(f"the key {shown(key)} is a {held.value.type}")
        return None if held is None or isinstance(held.value, Other) else held

    def _value(self, key: bytes, missing: bytes = b"") -> bytes:
        held = self._string(key)
        return bytes(held.value) if held and isinstance(held.value, bytes | bytearray) else missing

    def _change(self, key: bytes, value: bytes | bytearray) -> None:
        held = self._string(key)
        self._keys[key] = Held(value, held.deadline if held else 0)

    def _buffer(self, key: bytes, size: int) -> bytearray:
        # Returns the value for a change in place, with at least that size.
        if not 0 <= size <= BULK_BYTES_MAX:
            raise ValueError("the offset is out of range")
        held = self._string(key)
        value = held.value if held and isinstance(held.value, bytearray) else bytearray(self._value(key))
        value += bytes(max(0, size - len(value)))
        self._change(key, value)
        return value

    def _deadline(self, unit: bytes, time: bytes) -> int:
        factor, is_absolute = TIMES[unit]
        ms = _integer(time) * factor
        if unit == b"pxat" and ms > 0 and not self._is_logged:
            check_deadline(ms, "the deadline")
        return max(1, min(ms if is_absolute else now_ms() + ms, DEADLINE_MAX))

    def _has(self, keys: dict[bytes, Held], key: bytes) -> bool:
        return key in keys and not isinstance(keys[key].value, Other)  # see `_string`

    def run_select(self, database: bytes) -> None:
        self._selected = _natural(database)

    def run_function(self, action: bytes, *args: bytes) -> None:
        match action.lower():
            case b"load":
                self._libraries[library_name(args[-1])] = args[-1]
            case b"delete":
                self._libraries.pop(args[0], None)
            case b"flush":
                self._libraries.clear()
            case b"restore":
                if b"flush" in map(bytes.lower, args[1:]):
                    self._libraries.clear()
                self._libraries |= _reader_of(args[0])._functions(len(args[0]) - RDB_END_BYTES)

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

    def run_del(self, *keys: bytes) -> None:
        for key in keys:
            self._keys.pop(key, None)

    run_unlink = run_getdel = run_del

    def run_delex(self, key: bytes, *condition: bytes) -> None:
        if condition and not self._is_logged:  # a server logs only those that have deleted
            raise ValueError("its condition is not tested in a file; send it to the cell")
        self.run_del(key)

    def run_rename(self, key: bytes, to: bytes) -> None:
        if key not in self._keys:
            raise ValueError(f"there is no key {shown(key)}")
        self._keys[to] = self._keys.pop(key)

    def run_renamenx(self, key: bytes, to: bytes) -> None:
        if not self._has(self._keys, to):
            self.run_rename(key, to)

    def run_move(self, key: bytes, database: bytes) -> None:
        there = self._databases[_natural(database)]
        if key in self._keys and there is not self._keys and not self._has(there, key):
            there[key] = self._keys.pop(key)

    def run_copy(self, key: bytes, to: bytes, *options: bytes) -> None:
        words = [option.lower() for option in options]
        there = self._databases[_natural(words[words.index(b"db") + 1])] if b"db" in words else self._keys
        if key in self._keys and (b"replace" in words or not self._has(there, to)):
            value, deadline = self._keys[key]
            there[to] = Held(value.copy() if isinstance(value, bytearray | Live) else value, deadline)

    def run_restore(self, key: bytes, time: bytes, payload: bytes, *options: bytes) -> None:
        reader = _reader_of(payload)
        unit = b"pxat" if b"absttl" in [option.lower() for option in options] else b"px"
        deadline = self._deadline(unit, time) if _natural(time) else 0
        self._hold(reader.payload(version_of(payload), key, deadline, self._selected))

    def _expire(self, unit: bytes, key: bytes, time: bytes, *options: bytes) -> None:
        if (held := self._keys.get(key)) is None:
            return
        new, old = self._deadline(unit, time), held.deadline
        holds = {b"nx": not old, b"xx": bool(old), b"gt": 0 < old < new, b"lt": not old or new < old}
        if unknown := [option for option in options if option.lower() not in holds]:
            raise ValueError(f"unknown option {shown(unknown[0])}")
        if isinstance(held.value, Other) or all(holds[option.lower()] for option in options):
            self._keys[key] = Held(held.value, new)

    def run_persist(self, key: bytes) -> None:
        if key in self._keys:
            self._keys[key] = Held(self._keys[key].value)

    def run_hsetex(self, key: bytes, *args: bytes) -> None:
        self._on_collections(b"hsetex", [key, *args])

    def run_xadd(self, key: bytes, *args: bytes) -> None:
        self._on_collections(b"xadd", [key, *args])

    def run_set(self, key: bytes, value: bytes, *options: bytes) -> None:
        if options:
            self._set_all([(key, value)], list(options))
        else:
            self._keys[key] = Held(value)

    def _set_all(self, pairs: list[tuple[bytes, bytes]], options: list[bytes]) -> None:
        deadline: int | None = 0  # None: each key keeps its deadline
        must_exist = b"xx" in map(bytes.lower, options)
        while options:
            option = options.pop(0).lower()
            if option in TIMES:
                deadline = self._deadline(option, options.pop(0))
            elif option == b"keepttl":
                deadline = None
            elif option in (b"ifeq", b"ifne", b"ifdeq", b"ifdne") and self._is_logged:  # so the condition held
                options.pop(0)
            elif option not in (b"nx", b"xx", b"get"):
                raise ValueError(f"unknown option {shown(option)}")
            elif option == b"nx" and any(self._has(self._keys, key) for key, _ in pairs):
                return
            elif option == b"xx" and not all(key in self._keys for key, _ in pairs):
                return
        for key, value in pairs:
            # A collection may have been emptied, and its deadline with it. In doubt the string stays.
            kept = self._keys[key].deadline if must_exist or self._has(self._keys, key) else 0
            self._keys[key] = Held(value, kept if deadline is None else deadline)

    def run_setnx(self, key: bytes, value: bytes) -> None:
        self.run_set(key, value, b"nx")

    def run_getset(self, key: bytes, value: bytes) -> None:
        self.run_set(key, value)

    def run_setex(self, key: bytes, time: bytes, value: bytes) -> None:
        self.run_set(key, value, b"ex", time)

    def run_psetex(self, key: bytes, time: bytes, value: bytes) -> None:
        self.run_set(key, value, b"px", time)

    def run_mset(self, *args: bytes) -> None:
        self._set_all(_pairs(args), [])

    def run_msetnx(self, *args: bytes) -> None:
        self._set_all(_pairs(args), [b"nx"])

    def run_msetex(self, count: bytes, *args: bytes) -> None:
        end = 2 * _natural(count)
        self._set_all(_pairs(args[:end]), list(args[end:]))

    def run_incrby(self, key: bytes, step: bytes) -> None:
        total = b"%d" % (_integer(self._value(key, b"0")) + _integer(step))
        _integer(total)
        self._change(key, total)

    def run_decrby(self, key: bytes, step: bytes) -> None:
        self.run_incrby(key, b"%d" % -_integer(step))

    def run_incr(self, key: bytes) -> None:
        self.run_incrby(key, b"1")

    def run_decr(self, key: bytes) -> None:
        self.run_incrby(key, b"-1")

    def run_incrbyfloat(self, key: bytes, step: bytes) -> None:
        old, more = parse_real(self._value(key, b"0")), parse_real(step)
        if old is None or more is None or (total := add_reals(old, more)) is None:
            raise ValueError("expected finite numbers")
        self._change(key, format_real(total))

    def run_append(self, key: bytes, more: bytes) -> None:
        self._buffer(key, 0).extend(more)

    def run_setrange(self, key: bytes, offset: bytes, part: bytes) -> None:
        if part:
            at = _natural(offset)
            self._buffer(key, at + len(part))[at : at + len(part)] = part

    def run_setbit(self, key: bytes, offset: bytes, bit: bytes) -> None:
        if bit not in (b"0", b"1"):
            raise ValueError("a bit is 0 or 1")
        at = _natural(offset)
        value = self._buffer(key, at // 8 + 1)
        value[at // 8] = value[at // 8] & ~(128 >> at % 8) | (128 >> at % 8 if bit == b"1" else 0)

    def run_bitop(self, operation: bytes, to: bytes, *keys: bytes) -> None:
        if operation.lower() not in BIT_OPERATIONS:
            raise ValueError(f"unknown operation {shown(operation)}")
        values = [self._value(key) for key in keys]
        number = BIT_OPERATIONS[operation.lower()]([int.from_bytes(value, "little") for value in values])
        if size := max(map(len, values)):
            self._keys[to] = Held((number & (1 << 8 * size) - 1).to_bytes(size, "little"))
        else:
            self.run_del(to)

    def run_bitfield(self, key: bytes, *args: bytes) -> None:
        words, overflow, at = [word.lower() for word in args], b"wrap", 0
        while at < len(words):
            action = words[at]
            if action == b"overflow" and words[at + 1] in (b"wrap", b"sat", b"fail"):
                overflow = words[at + 1]
            elif action in (b"set", b"incrby"):
                self._write_field(key, overflow, action, words[at + 1], words[at + 2], _integer(words[at + 3]))
            elif action != b"get":
                raise ValueError(f"unknown option {shown(action)}")
            at += {b"overflow": 2, b"get": 3}.get(action, 4)

    def _write_field(self, key: bytes, overflow: bytes, action: bytes, kind: bytes, place: bytes, number: int) -> None:
        signed, bits = kind[:1] == b"i", _natural(kind[1:])
        if kind[:1] not in (b"i", b"u") or not 1 <= bits <= 63 + signed:
            raise ValueError(f"unknown type {shown(kind)}")
        offset = _natural(place[1:]) * bits if place.startswith(b"#") else _natural(place)
        first, end, shift, mask = offset // 8, (offset + bits + 7) // 8, -(offset + bits) % 8, (1 << bits) - 1
        value = self._buffer(key, end)
        around = int.from_bytes(value[first:end], "big")
        highest = (1 << bits - signed) - 1
        lowest = ~highest * signed
        if action == b"incrby":
            number += ((around >> shift) - lowest & mask) + lowest
        elif not signed or overflow == b"sat" and highest - number >= 1 << 63 and bits < 64:
            number %= 1 << 64  # as in Redis, these negative numbers are large ones
        if overflow == b"fail" and not lowest <= number <= highest:
            return
        if overflow == b"sat":
            number = max(lowest, min(number, highest))
        value[first:end] = (around & ~(mask << shift) | (number & mask) << shift).to_bytes(end - first, "big")


def is_command(word: bytes) -> bool:
    """Return whether a file of requests may begin with that word."""
    name = word.lower()
    return hasattr(Keyspace, f"run_{name.decode('latin-1')}") or name in EXPIRES or name in CREATORS


def _reader_of(payload: bytes) -> Rdb:
    if len(payload) < RDB_END_BYTES or int.from_bytes(payload[-8:], "little") not in (0, extend(0, payload[:-8])):
        raise ValueError("the checksum of its payload is wrong")
    return Rdb(BytesIO(payload[:-RDB_END_BYTES]), "its payload")


def _type_of(held: Held) -> str:
    return "string" if isinstance(held.value, bytes | bytearray) else held.value.type


def _integer(text: bytes) -> int:
    number = parse_integer(text)
    if number is None:
        raise ValueError(f"{shown(text)} is no integer of 64 bits")
    return number


def _natural(text: bytes) -> int:
    if (number := _integer(text)) < 0:
        raise ValueError(f"{number} is negative")
    return number


def _pairs(args: tuple[bytes, ...]) -> list[tuple[bytes, bytes]]:
    return [(args[at], args[at + 1]) for at in range(0, len(args), 2)]
