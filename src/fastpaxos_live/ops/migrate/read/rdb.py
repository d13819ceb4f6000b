"""The keys of a dump.rdb, up to version 17 of Redis's format and 81 of Valkey's.

Values have no length, so the reader must know the layout even of a type that it skips. It refuses unknown types.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedIOBase
from string import ascii_lowercase, ascii_uppercase, digits
from typing import Any

from ....codec.rdb_items import HASH, SET, STREAM, TYPES, sound_stream
from ....codec.rdb_packed import Malformed
from ....codec.rdb_read import ValueReader, has_expiring_fields, type_of
from ....disk.snapshots import Entry
from ....disk.tools.crc64 import extend
from ....text import InputError
from ..batch import Batch, singly
from ..compound import Compound, Items
from .extras import library_name
from .tally import MODULE, Found, Other

MAGIC = re.compile(rb"REDIS([0-9]{4})|VALKEY([0-9]{3})")
PART_BYTES = 1 << 20
STRING, LIBRARY = 0, 245
DEADLINE_MS, DEADLINE_S, SELECT, END = 252, 253, 254, 255
WITH_CHECKSUM = 5  # the first version that has one
MEMBERS_EXPIRE = "with members that expire"
UNREAD = "in an encoding that only its server reads"

# A layout is a tuple of: "s", a string; "n", a number in the form of a length; an int, that many bytes; a list, a
# count and then that many times the layout in the list; another word, the method of `Rdb` that skips something.
Layout = tuple[Any, ...]

_MODULE_LETTERS = ascii_uppercase + ascii_lowercase + digits + "-_"

# What is skipped, by its number: the name of the type, and its layout. Without a name it is a record that is no key.
Types = dict[int, tuple[str, Layout]]
COMMON: Types = {
    7: (MODULE, ("module",)), 9: ("hash", ("s",)),
    244: ("", ("n", "n", "n")),  # the sizes of a slot
    LIBRARY: ("", ("library",)),
    247: ("", ("n", "module")),  # the state of a module
    248: ("", ("n",)),  # the idle time of the next key
    249: ("", (1,)),  # its frequency
    250: ("", ("s", "s")),  # a property of the server
    251: ("", ("n", "n")),  # the sizes of a database
}  # fmt: skip
OF_REDIS: Types = COMMON | {
    28: ("array", ("array",)), 30: ("hash", ("s",)),
    32: ("hash", ("templated",)), 33: ("bitmap", ("n", "s")), 34: ("set", (8, "s")), 35: ("set", (8, ["n", "s"])),
    36: ("gcra", ("n",)),
    241: ("", ()),  # the next key is never evicted
    242: ("", ("template",)),  # the names of fields that hashes share
    243: ("", ([4, "module"],)),  # the notes of modules on the next key
}  # fmt: skip
OF_VALKEY: Types = COMMON | {
    23: ("pathhash", (["s", ["s", "s"]],)),
    243: ("", ("s", ["n", "n"])),  # slots that the node is importing
}  # fmt: skip
VALKEY_FIRST = 80  # the version in which its numbers diverge from those of Redis
OF_MODULES: dict[int, Layout] = {1: ("n",), 2: ("n",), 3: (4,), 4: (8,), 5: ("s",)}  # by the tag before a value
OF_ARRAYS: dict[int, Layout] = {0: ("s",), 1: (8,), 2: (8,), 3: ("s",)}


class Rdb(ValueReader):
    """A reader of a dump. It takes no byte after the end, where the requests of an append-only file may follow."""

    def __init__(self, file: BufferedIOBase, label: str) -> None:
        self._file, self.label = file, label
        self._crc, self._summed = 0, 0  # the checksum of the first bytes, and their number
        self._unsummed = bytearray()
        self._templates: dict[int, int] = {}  # the number of fields, by id
        self.libraries: dict[bytes, bytes] = {}  # the code of each, by its name

    def keys(self) -> Iterator[Found]:
        """Yield all keys. Raises InputError, for a wrong checksum only after the last key; and CommandFailed."""
        with self._naming_damage():
            yield from singly(self._keys())

    def _short_keys(self, database: int) -> Iterator[Batch]:
        """Yield the next keys if there is a faster way to read them."""
        return iter(())

    def _keys(self) -> Iterator[Batch | Found]:
        magic = MAGIC.fullmatch(self.take(9))
        if magic is None:
            raise Malformed("it is not an RDB file")
        version = int(magic[1] or magic[2])
        types, is_valkey = _types_of(version), version >= VALKEY_FIRST
        database = deadline = 0
        while (kind := self.take(1)[0]) != END:
            if kind == SELECT:
                database = self.number()
            elif kind in (DEADLINE_MS, DEADLINE_S):
                deadline = max(1, self.signed(8) if kind == DEADLINE_MS else 1000 * self.signed(4))
            elif kind == STRING or type_of(kind, is_valkey) or has_expiring_fields(kind, is_valkey):
                found = self._value(kind, version, self.string(), deadline, database)
                if not isinstance(found, Compound) or found.items.count:  # Redis drops an empty one, too
                    yield found
                deadline = 0
            elif kind not in types:
                raise InputError(
                    f"{self.label}, byte {self._place() - 1}: unknown type {kind} in a dump of version {version}; if "
                    "the file is intact, start its server on it, and import from redis://HOST:PORT")
            else:
                if types[kind][0]:
                    yield self._value(kind, version, self.string(), deadline, database)
                    deadline = 0
                self._skip(types[kind][1])
            if not deadline:
                yield from self._short_keys(database)
        crc = extend(self._crc, self._unsummed)
        if version >= WITH_CHECKSUM and int.from_bytes(self.take(8), "little") not in (0, crc):  # 0: rdbchecksum no
            raise InputError(f"{self.label}: its checksum is wrong: the file is damaged")

    def payload(self, version: int, key: bytes, deadline: int, database: int) -> Found:
        """Return a key with the value in a payload of DUMP. Raises InputError, CommandFailed."""
        types = _types_of(version)
        with self._naming_damage():
            while (kind := self.take(1)[0]) in types and not types[kind][0]:
                self._skip(types[kind][1])
            found = self._value(kind, version, key, deadline, database)
            if isinstance(found, Compound) and not found.items.count:
                raise Malformed("a collection is empty")
        return found

    def functions(self, size: int) -> dict[bytes, bytes]:
        # Returns the libraries in the first bytes of a payload of FUNCTION DUMP. Raises InputError.
        with self._naming_damage():
            while self._place() < size:
                if self.take(1)[0] != LIBRARY:
                    raise Malformed("it has something else than libraries")
                self._skip_library()
        return self.libraries

    def _value(self, kind: int, version: int, key: bytes, deadline: int, database: int) -> Found:
        # The value of an Other stays unread.
        if kind == STRING:
            return Entry(key, self.string(), deadline, database)
        if type := type_of(kind, version >= VALKEY_FIRST):
            items = self.items(kind)
            return Compound(key, type, Items(sound_stream(items) if type == STREAM else items), deadline, database)
        if has_expiring_fields(kind, version >= VALKEY_FIRST):
            return Compound(key, HASH, Items(self.timed_fields(kind, version >= VALKEY_FIRST)), deadline, database)
        name = _types_of(version).get(kind, ("unknown",))[0]
        if name == MODULE:
            return Other(key, name, deadline, database, _module_name(self.number()))
        return Other(key, name, deadline, database, MEMBERS_EXPIRE if name == SET else UNREAD * (name in TYPES))

    @contextmanager
    def _naming_damage(self) -> Iterator[None]:
        try:
            yield
        except Malformed as error:
            raise InputError(f"{self.label} is damaged before byte {self._place()}: {error}") from None

    def _skip(self, layout: Layout | list[Any]) -> None:
        for part in layout:
            if part == "s":
                self.string()
            elif part == "n":
                self.number()
            elif isinstance(part, int):
                self.take(part)
            elif isinstance(part, list):
                for _ in range(self.number()):
                    self._skip(part)
            else:
                getattr(self, f"_skip_{part}")()

    def _skip_library(self) -> None:
        code = self.string()
        try:
            self.libraries[library_name(code)] = code
        except ValueError as error:
            raise Malformed(str(error)) from None

    def _skip_module(self) -> None:
        while tag := self.number():
            self._skip(self._known(OF_MODULES, tag))

    def _skip_array(self) -> None:
        count = self.number()
        if self.number():
            self.number()  # where the next element goes
        for _ in range(count):
            self.number()
            self._skip(self._known(OF_ARRAYS, self.number()))

    def _skip_template(self) -> None:
        template, count = self.number(), self.number()
        self._templates[template] = count
        for _ in range(count):
            self.string()

    def _skip_templated(self) -> None:
        for _ in range(self._known(self._templates, self.number())):
            self.string()

    def _known(self, table: dict[int, Any], tag: int) -> Any:
        if tag not in table:
            raise Malformed(f"unknown tag {tag}")
        return table[tag]

    def take(self, size: int) -> bytes:
        """See `ValueReader`. Raises InputError."""
        if size > PART_BYTES:  # a damaged length must not allocate more than the file has
            return b"".join(self.take(min(PART_BYTES, size - at)) for at in range(0, size, PART_BYTES))
        data = self.read(size)
        self._unsummed += data
        if len(data) < size:
            raise InputError(f"{self.label} ends after {self._place()} bytes of a dump: it is cut short or damaged")
        if len(self._unsummed) >= PART_BYTES:
            self._crc, self._summed = extend(self._crc, self._unsummed), self._place()
            self._unsummed = bytearray()
        return data

    def read(self, size: int) -> bytes:
        """Return the next bytes of the file, or fewer at its end. They do not count for the checksum."""
        return self._file.read(size)

    def _place(self) -> int:
        return self._summed + len(self._unsummed)


def _types_of(version: int) -> Types:
    return OF_VALKEY if version >= VALKEY_FIRST else OF_REDIS


def _module_name(id: int) -> str:
    # The id of a module's type has nine letters of six bits, and then ten bits for its version.
    return "".join(_MODULE_LETTERS[id >> shift & 63] for shift in range(58, 4, -6))
