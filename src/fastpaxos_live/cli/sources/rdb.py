"""The keys of a dump.rdb, up to version 17 of Redis's format and 81 of Valkey's.

Values have no length, so the reader must know the layout of each type in order to skip it. It refuses unknown types.
"""

import re
from collections.abc import Iterator
from functools import cache
from io import BufferedIOBase
from typing import Any

import numpy as np

from ...codec.crc64 import crc64
from ...disk.snapshots import Entry
from ...text import InputError
from .tally import Other

MAGIC = re.compile(rb"REDIS([0-9]{4})|VALKEY([0-9]{3})")
PART_BYTES = 1 << 20
STRING, LIBRARY = 0, 245
DEADLINE_MS, DEADLINE_S, SELECT, END = 252, 253, 254, 255
WITH_CHECKSUM = 5  # the first version that has one
LZF_RATIO_MAX = 88  # three bytes repeat at most 264

# A layout is a tuple of: "s", a string; "n", a number in the form of a length; an int, that many bytes; a list, a
# count and then that many times the layout in the list; another word, the method of `Rdb` that skips something.
Layout = tuple[Any, ...]

LANE_BYTES = 512

_TABLE = [crc64(bytes([byte])) for byte in range(256)]


def _stream(version: int) -> Layout:
    def since(first: int, *layout: Any) -> Layout:
        return layout if version >= first else ()

    consumer = ["s", 8, *since(3, 8), [16]]
    group = ["s", "n", "n", *since(2, "n"), [16, 8, "n"], consumer, *since(5, [16])]
    producers = ["s", ["s", "n", "n"]]
    return (["s", "s"], *"nnn", *since(2, *"nnnnn"), group, *since(4, "n", "n", producers, "n", "n"))


# By the number of a type: its name in TYPE, and its layout. Without a name it is a record that is not a key.
Types = dict[int, tuple[str, Layout]]
COMMON: Types = {
    1: ("list", (["s"],)), 2: ("set", (["s"],)), 3: ("zset", (["s", "score"],)), 4: ("hash", (["s", "s"],)),
    5: ("zset", (["s", 8],)), 7: ("module", ("n", "module")), 9: ("hash", ("s",)), 10: ("list", ("s",)),
    11: ("set", ("s",)), 12: ("zset", ("s",)), 13: ("hash", ("s",)), 14: ("list", (["s"],)),
    15: ("stream", _stream(1)), 16: ("hash", ("s",)), 17: ("zset", ("s",)), 18: ("list", (["n", "s"],)),
    19: ("stream", _stream(2)), 20: ("set", ("s",)), 21: ("stream", _stream(3)),
    244: ("", ("n", "n", "n")),  # the sizes of a slot
    LIBRARY: ("", ("s",)),
    247: ("", ("n", "module")),  # the state of a module
    248: ("", ("n",)),  # the idle time of the next key
    249: ("", (1,)),  # its frequency
    250: ("", ("s", "s")),  # a property of the server
    251: ("", ("n", "n")),  # the sizes of a database
}  # fmt: skip
OF_REDIS: Types = COMMON | {
    22: ("hash", (["n", "s", "s"],)), 23: ("hash", ("s",)), 24: ("hash", (8, ["n", "s", "s"])), 25: ("hash", (8, "s")),
    26: ("stream", _stream(4)), 27: ("stream", _stream(5)), 28: ("array", ("array",)), 30: ("hash", ("s",)),
    32: ("hash", ("templated",)), 33: ("bitmap", ("n", "s")), 34: ("set", (8, "s")), 35: ("set", (8, ["n", "s"])),
    36: ("gcra", ("n",)),
    241: ("", ()),  # the next key is never evicted
    242: ("", ("template",)),  # the names of fields that hashes share
    243: ("", ([4, "module"],)),  # the notes of modules on the next key
}  # fmt: skip
OF_VALKEY: Types = COMMON | {
    22: ("hash", (["s", "s", 8],)), 23: ("pathhash", (["s", ["s", "s"]],)),
    243: ("", ("s", ["n", "n"])),  # slots that the node is importing
}  # fmt: skip
VALKEY_FIRST = 80  # the version in which its numbers diverge from those of Redis
OF_MODULES: dict[int, Layout] = {1: ("n",), 2: ("n",), 3: (4,), 4: (8,), 5: ("s",)}  # by the tag before a value
OF_ARRAYS: dict[int, Layout] = {0: ("s",), 1: (8,), 2: (8,), 3: ("s",)}


class Rdb:
    """A reader of a dump. It takes no byte after the end, where the requests of an append-only file may follow."""

    def __init__(self, file: BufferedIOBase, label: str) -> None:
        self._file, self._label = file, label
        self._crc, self._summed = 0, 0  # the checksum of the first bytes, and their number
        self._unsummed = bytearray()
        self._templates: dict[int, int] = {}  # the number of fields, by id
        self.has_libraries = False  # in what `keys` has read

    def keys(self) -> Iterator[Entry | Other]:
        """Yield all keys. Raises InputError; for a wrong checksum only after the last key."""
        magic = MAGIC.fullmatch(self._take(9))
        if magic is None:
            raise self._damage("it is not an RDB file")
        version = int(magic[1] or magic[2])
        types = OF_VALKEY if version >= VALKEY_FIRST else OF_REDIS
        database = deadline = 0
        while (kind := self._take(1)[0]) != END:
            if kind == SELECT:
                database = self._number()
            elif kind in (DEADLINE_MS, DEADLINE_S):
                deadline = max(1, self._signed(8) if kind == DEADLINE_MS else 1000 * self._signed(4))
            elif kind == STRING:
                yield Entry(self._string(), self._string(), deadline, database)
                deadline = 0
            elif kind not in types:
                raise InputError(
                    f"{self._label}, byte {self._place() - 1}: unknown type {kind} in a dump of version {version}; if "
                    "the file is intact, start its server on it, and import from redis://HOST:PORT")
            else:
                name, layout = types[kind]
                self.has_libraries |= kind == LIBRARY
                if name:
                    yield Other(self._string(), name, deadline, database)
                    deadline = 0
                self._skip(layout)
        crc = extend(self._crc, self._unsummed)
        if version >= WITH_CHECKSUM and int.from_bytes(self._take(8), "little") not in (0, crc):  # 0: rdbchecksum no
            raise InputError(f"{self._label}: its checksum is wrong: the file is damaged")

    def payload(self, version: int) -> bytes | str:
        """Return the string in a payload of DUMP, or the name of its other type. Raises InputError."""
        types = OF_VALKEY if version >= VALKEY_FIRST else OF_REDIS
        while (kind := self._take(1)[0]) != STRING:
            name, layout = types.get(kind, ("unknown", ()))
            if name:
                return name
            self._skip(layout)
        return self._string()

    def _skip(self, layout: Layout | list[Any]) -> None:
        for part in layout:
            if part == "s":
                self._string(wanted=False)
            elif part == "n":
                self._number()
            elif isinstance(part, int):
                self._take(part)
            elif isinstance(part, list):
                for _ in range(self._number()):
                    self._skip(part)
            else:
                getattr(self, f"_skip_{part}")()

    def _skip_score(self) -> None:
        size = self._take(1)[0]
        self._take(size if size < 253 else 0)  # the others mean NaN and the infinities

    def _skip_module(self) -> None:
        while tag := self._number():
            self._skip(self._known(OF_MODULES, tag))

    def _skip_array(self) -> None:
        count = self._number()
        if self._number():
            self._number()  # where the next element goes
        for _ in range(count):
            self._number()
            self._skip(self._known(OF_ARRAYS, self._number()))

    def _skip_template(self) -> None:
        template, count = self._number(), self._number()
        self._templates[template] = count
        for _ in range(count):
            self._string(wanted=False)

    def _skip_templated(self) -> None:
        for _ in range(self._known(self._templates, self._number())):
            self._string(wanted=False)

    def _known(self, table: dict[int, Any], tag: int) -> Any:
        if tag not in table:
            raise self._damage(f"unknown tag {tag}")
        return table[tag]

    def _number(self, first: int | None = None) -> int:
        first = self._take(1)[0] if first is None else first
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self._take(1)[0]
        if first > 0x81:
            raise self._damage("a length is malformed")
        return int.from_bytes(self._take(8 if first & 1 else 4), "big")

    def _signed(self, size: int) -> int:
        return int.from_bytes(self._take(size), "little", signed=True)

    def _string(self, wanted: bool = True) -> bytes:
        first = self._take(1)[0]
        if 0xC0 <= first <= 0xC2:
            return b"%d" % self._signed(1 << (first & 3))
        if first != 0xC3:
            return self._long(self._number(first), wanted)
        packed, size = self._number(), self._number()
        data = self._long(packed, wanted)
        value = expand_lzf(data, size) if wanted else b""
        if value is None:
            raise self._damage("a compressed string is malformed")
        return value

    def _long(self, size: int, wanted: bool) -> bytes:
        # In parts: a damaged length must not allocate more than the file has.
        if size <= PART_BYTES:
            return self._take(size)
        parts = (self._take(min(PART_BYTES, size - at)) for at in range(0, size, PART_BYTES))
        return b"".join(part for part in parts if wanted)

    def _take(self, size: int) -> bytes:
        data = self._file.read(size)
        self._unsummed += data
        if len(data) < size:
            raise InputError(f"{self._label} ends after {self._place()} bytes of a dump: it is cut short or damaged")
        if len(self._unsummed) >= PART_BYTES:
            self._crc, self._summed = extend(self._crc, self._unsummed), self._place()
            self._unsummed = bytearray()
        return data

    def _place(self) -> int:
        return self._summed + len(self._unsummed)

    def _damage(self, reason: str) -> InputError:
        return InputError(f"{self._label} is damaged before byte {self._place()}: {reason}")


def expand_lzf(data: bytes, size: int) -> bytes | None:
    """Return the text that LZF has compressed if it has this size, else None."""
    if size > LZF_RATIO_MAX * len(data):
        return None
    value = bytearray()
    at = 0
    try:
        while at < len(data):
            control = data[at]
            if control < 32:  # new bytes
                value += data[at + 1 : at + control + 2]
                at += control + 2
                continue
            count = (control >> 5) + 2
            if count == 9:
                at += 1
                count += data[at]
            back = ((control & 31) << 8 | data[at + 1]) + 1
            at += 2
            start = len(value) - back
            if start < 0:
                return None
            # A copy that overlaps itself repeats its beginning.
            value += value[start : start + count] if count <= back else (value[start:] * (count // back + 1))[:count]
    except IndexError:
        return None
    return bytes(value) if at == len(data) and len(value) == size else None


def extend(crc: int, data: bytes | bytearray) -> int:
    """Return the checksum of earlier bytes, which have the checksum `crc`, and of these.

    A CRC is linear. So numpy computes it for many parts side by side, and each is then added to the sum before it.
    """
    whole = len(data) - len(data) % LANE_BYTES if len(data) >= 64 * LANE_BYTES else 0
    if whole:
        lanes = np.frombuffer(data, np.uint8, whole).reshape(-1, LANE_BYTES)
        for lane in _of_lanes(np.zeros(len(lanes), np.uint64), lanes):
            for shifted, byte in zip(_shifts(), crc.to_bytes(8, "little"), strict=True):
                lane ^= shifted[byte]
            crc = lane
    for byte in data[whole:]:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 255]
    return crc


def _of_lanes(sums: np.ndarray, lanes: np.ndarray) -> list[int]:
    table = np.array(_TABLE, np.uint64)
    for column in np.ascontiguousarray(lanes.T):
        sums = sums >> np.uint64(8) ^ table[sums.astype(np.uint8) ^ column]
    return list(sums.tolist())


@cache
def _shifts() -> list[list[int]]:
    # For each value of each byte of a checksum: its part in the checksum after a lane of zeros.
    zeros = np.zeros((256, LANE_BYTES), np.uint8)
    return [_of_lanes(np.arange(256, dtype=np.uint64) << np.uint64(8 * at), zeros) for at in range(8)]
