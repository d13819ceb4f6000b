"""The stored scripts and libraries: entries of a database that no client can select.

So snapshots, backups, checksums and the scrubber work as for keys. Only the master reads them, and it logs each change
of an entry; but the next master may be a later program, so this layout is a part of the level.

| key | value |
|---|---|
| a SHA-1 in hexadecimal digits | `L` after SCRIPT LOAD, else `E`; then the source |
| `#` and a number | the SHA-1 of a script that EVAL has stored, at that place of their queue |
| `usage` | a `_Usage` |
| `libraries` | for each one the lengths of its name and code, and both |
| `digest` | the numbers of libraries and of functions, and the SHA-1 of that value |

SCRIPT and FUNCTION run as scripts do, in their order. EVAL logs its source only the first time. Beyond 500 such scripts
or 32 MiB, the one that was used least recently is dropped. SCRIPT LOAD is never refused, since the script may be the
one that releases a lock or frees memory.

A use writes nothing: only the master's memory has it. A new master goes by the queue until it has seen uses. So when a
script is dropped, up to eight used ones that were ahead of it go to the queue's end.

Loading a library has a budget of 20 million steps of Lua. The engine remembers the functions of each library beyond the
end of an interpreter. A new master knows none, so it first tries the libraries whose code has the function's name.
"""

import struct
from collections.abc import Callable, Mapping
from hashlib import sha1
from typing import NamedTuple

from ..codec.ops import op_encode
from ..spec.errors import ERR_LIBRARIES
from ..spec.limits import EVALUATED_MAX, LIBRARIES_BYTES_MAX, SCRIPTS_AT, SCRIPTS_BYTES_MAX, STORED_SCRIPT_BYTES
from ..spec.operations import CATALOG_CLEAR, CATALOG_DELETE, CATALOG_PUT, OP_CATALOG
from .interface import Workspace

_USAGE, _LENGTHS = struct.Struct("<5Q"), struct.Struct("<2I")
_LOADED, _EVALUATED = b"L", b"E"
_SHA_DIGITS = 40
_REQUEUED_MAX = 8  # scripts that go to the end of the queue for one that is dropped


class _Usage(NamedTuple):
    loaded: int = 0  # bytes of the scripts that stay
    evaluated: int = 0  # bytes of the others, which came with EVAL
    first: int = 0  # the number of the first of those
    end: int = 0  # the number after the last of those
    scripts: int = 0  # of both kinds


class Catalog:
    """The methods of `View` for them. Once the budget is exceeded they do nothing, and their results don't count."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._digest: bytes | None = None  # of `_libraries`
        self._libraries: Mapping[bytes, bytes] = {}  # those that were decoded last
        self.uses: dict[bytes, None] = {}  # the SHA-1 of the scripts from EVAL that have run lately, the latest last

    def _get(self, key: bytes) -> bytes | None:
        return self._workspace.stored(SCRIPTS_AT, key)

    def _change(self, how: int, key: bytes = b"", value: bytes = b"") -> None:
        self._workspace.execute(op_encode(OP_CATALOG, how, 0, [(key, value)]), 2)

    # --- scripts
    def script(self, sha: bytes, is_use: bool = False) -> bytes | None:
        value = self._workspace.stored(SCRIPTS_AT, sha) if len(sha) == _SHA_DIGITS else None
        if is_use and value and value.startswith(_EVALUATED):
            self.note_use(sha)
        return value and value[1:]

    def note_use(self, sha: bytes) -> None:
        """Note that a stored script from EVAL runs. This writes nothing, so the next master does not know it."""
        self.uses.pop(sha, None)
        self.uses[sha] = None

    def store_script(self, sha: bytes, source: bytes, is_loaded: bool) -> bytes:
        old = self._get(sha)
        if old is not None and (not is_loaded or old.startswith(_LOADED)):
            if old.startswith(_EVALUATED):
                self.note_use(sha)
            return b""
        packed, size = self._get(b"usage"), len(source) + STORED_SCRIPT_BYTES
        loaded, evaluated, first, end, scripts = _Usage(*_USAGE.unpack(packed)) if packed else _Usage()
        if is_loaded and loaded + size > SCRIPTS_BYTES_MAX and self._workspace.is_memory_full:
            return self.store_script(sha, source, False)  # it may be the one that frees memory
        self.uses.pop(sha, None)  # a run that was dropped may have noted it
        if is_loaded:
            loaded, evaluated = loaded + size, evaluated - (0 if old is None else size)
        else:
            while len(self.uses) >= EVALUATED_MAX:
                del self.uses[next(iter(self.uses))]
            while first < end and (end - first >= EVALUATED_MAX or evaluated + size > SCRIPTS_BYTES_MAX):
                first, end = self._lead_with_least_used(first, end)
                freed = self._evict(first)
                evaluated, first, scripts = evaluated - freed, first + 1, scripts - (freed > 0)
            self._change(CATALOG_PUT, b"#%d" % end, sha)
            evaluated, end = evaluated + size, end + 1
            self.note_use(sha)
        self._change(CATALOG_PUT, sha, (_LOADED if is_loaded else _EVALUATED) + source)
        self._change(CATALOG_PUT, b"usage", _USAGE.pack(loaded, max(evaluated, 0), first, end, scripts + (old is None)))
        return b""

    def _lead_with_least_used(self, first: int, end: int) -> tuple[int, int]:
        # Brings the script that was used least recently to the head of the queue, and returns the queue's new bounds.
        # Those before it go to the end, where the next master, which knows no uses, will spare them too.
        shas: list[bytes] = []
        for number in range(first, end):
            shas.append(least := self._get(b"#%d" % number) or b"")
            if least not in self.uses:
                break
        else:
            least = next(filter(set(shas).__contains__, self.uses))
        place = shas.index(least)
        moved = min(place, _REQUEUED_MAX)
        for at, sha in enumerate(shas[:moved]):
            self._change(CATALOG_DELETE, b"#%d" % (first + at))
            self._change(CATALOG_PUT, b"#%d" % (end + at), sha)
        if moved < place:
            self._change(CATALOG_PUT, b"#%d" % (first + place), shas[moved])
            self._change(CATALOG_PUT, b"#%d" % (first + moved), least)
        return first + moved, end + moved

    def _evict(self, number: int) -> int:
        # Returns the bytes that were counted for the script. It may have been loaded since.
        sha = self._get(b"#%d" % number) or b""
        value = self._get(sha) or b""
        self._change(CATALOG_DELETE, b"#%d" % number)
        self.uses.pop(sha, None)
        if not value.startswith(_EVALUATED):
            return 0
        self._change(CATALOG_DELETE, sha)
        return len(value) - 1 + STORED_SCRIPT_BYTES

    def flush_scripts(self) -> None:
        kept = {key: self._get(key) for key in (b"libraries", b"digest")}
        self._change(CATALOG_CLEAR)
        for key, value in kept.items():
            if value:
                self._change(CATALOG_PUT, key, value)

    # --- libraries
    def libraries(self) -> Mapping[bytes, bytes]:
        digest = self._get(b"digest")
        if digest != self._digest:
            packed = self._get(b"libraries")
            self._digest, self._libraries = packed and digest, unpack(packed or b"")
        return self._libraries

    def decoded(self) -> tuple[bytes | None, Mapping[bytes, bytes]]:
        """Return what `libraries` has found last, after its digest."""
        return self._digest, self._libraries

    def store_libraries(self, libraries: Mapping[bytes, bytes], functions: int = 0) -> bytes:
        packed = b"".join(_LENGTHS.pack(len(name), len(code)) + name + code for name, code in libraries.items())
        if len(packed) > LIBRARIES_BYTES_MAX:
            return ERR_LIBRARIES
        how, digest = CATALOG_PUT if packed else CATALOG_DELETE, sha1(packed, usedforsecurity=False).digest()
        self._change(how, b"libraries", packed)
        self._change(how, b"digest", _LENGTHS.pack(len(libraries), functions) + digest)
        return b""


class Counts(NamedTuple):
    """How much is stored."""

    scripts: int
    libraries: int
    functions: int


def counts_of(get: Callable[[bytes, int], bytes | None]) -> Counts:
    """Return the counts at any replica; `get` gives the value of a key in a database."""
    usage, digest = get(b"usage", SCRIPTS_AT), get(b"digest", SCRIPTS_AT)
    return Counts(_Usage(*_USAGE.unpack(usage)).scripts if usage else 0, *_LENGTHS.unpack_from(digest or bytes(8)))


def holds_libraries(database: int, key: bytes) -> bool:
    """Return whether this is the entry with the libraries, which exists only if there are some."""
    return (database, key) == (SCRIPTS_AT, b"libraries")


def unpack(packed: bytes) -> dict[bytes, bytes]:
    libraries, at = {}, 0
    while at < len(packed):
        name, code = _LENGTHS.unpack_from(packed, at)
        at += _LENGTHS.size + name + code
        libraries[packed[at - code - name : at - code]] = packed[at - code : at]
    return libraries
