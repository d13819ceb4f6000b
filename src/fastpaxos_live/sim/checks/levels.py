"""The rules of levels, judged by the bytes on disks and connections (docs/internals/formats.md).

1. No master serves below LEVEL_MIN. No replica needs a higher level before an operator has finished the upgrade to it,
   except in a new cell. None needs a level that its program lacks.
2. The level is a function of the instance. It is the one that the log's last members entry states, and never falls.
3. A directory has nothing of a level that its durable format does not state, whenever the power fails.
4. A replica sends no entry of a level that it does not need.
"""

import json
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from struct import Struct
from typing import Any, Protocol

from ...codec import ops
from ...disk.names import META, snapshot_instance
from ...spec import operations
from ...spec.formats import ACCEPT, ENTRY, EPOCH, HEADER_BYTES, LEARN, MEMBERS, OPERATIONS, VALUE_BYTES
from ...spec.levels import LEVEL_MIN
from .invariants import Violation
from .trace import frames_of

# What each level brought is listed here again, so that a wrong row of the product's tables shows.
FORMAT_LEVELS = {4: 1, 5: 2, 6: 3, 7: 4, 8: 5, 9: 6, 10: 7, 11: 8, 12: 9}
SNAPSHOT_LEVELS = {2: 1, 3: 2, 4: 3, 5: 4, 6: 5, 7: 6, 8: 7, 9: 8, 10: 9}
FIELD_LEVELS = {"end": 2, "origin": 4, "crashed": 8, "absent": 8}  # of meta.json
OPCODE_LEVELS = {36: 2, 53: 2, 54: 2, 55: 2, 56: 2, 58: 2, 57: 3, 60: 2, 61: 2}
OPCODE_LEVELS |= dict.fromkeys(range(80, 211), 2)  # on collections
OPCODE_LEVELS |= dict.fromkeys((*range(37, 44), *range(184, 188), 195, 196), 3)  # of Redis 8
OPCODE_LEVELS |= dict.fromkeys((*range(102, 108), 206), 3)  # on the deadlines of fields
OPCODE_LEVELS |= {59: 3, 62: 3, 208: 3}  # EVICT, CLUSTER and FOLLOW
OPCODE_LEVELS |= {209: 4}  # CLOCK
_LAG_LEVEL = 6
_ONCE_LEVEL = 8
_SERIAL_LEVEL = 8
_MARKS_LEVEL = 3

_HIGHEST = max(FORMAT_LEVELS.values())
_VALUE = Struct("<24xII")  # of a value's header: count, kind
_SNAPSHOT = Struct("<12xI")  # of a snapshot's header: version

# Each write looks at meta.json, which seldom changes. Comparing its bytes is much cheaper than hashing them.
_RECENT: deque[tuple[bytes, dict[str, Any]]] = deque(maxlen=32)
_snapshot_instance = lru_cache(snapshot_instance)  # each write looks at all names, too


class Stored(Protocol):
    """A file."""

    data: bytearray


def is_data(value: bytes) -> bool:
    """Return whether a value is more than an epoch or a no-op."""
    return _VALUE.unpack_from(value)[1] in (OPERATIONS, MEMBERS)


def level_of_value(value: bytes) -> int:
    """Return the level that a program needs for a log entry."""
    count, kind = _VALUE.unpack_from(value)
    if kind == EPOCH and len(value) > VALUE_BYTES + 16:
        return _SERIAL_LEVEL if len(value) > VALUE_BYTES + 24 else _LAG_LEVEL
    if kind != OPERATIONS:
        return max(1, count & 0xFFFF) if kind == MEMBERS else 1
    level, at = 1, VALUE_BYTES
    for _ in range(count):
        end = at + ops.op_size(value, at)
        level, at = max(level, level_of_operation(value[at:end])), end
    return _MARKS_LEVEL if at < len(value) and level < _MARKS_LEVEL else level


def level_of_operation(operation: bytes) -> int:
    """Return the level that a program needs for an operation and those within it."""
    opcode = ops.op_code(operation, 0)
    if opcode in operations.MULTIOPS:
        return max(map(level_of_operation, ops.op_parts(operation)), default=1)
    if opcode == operations.OP_SESSION:
        least = _ONCE_LEVEL if ops.is_sent_once(operation) else 1
        return max(least, level_of_operation(ops.op_decode(operation, 0)[3][0][1]))
    if opcode == operations.OP_CLOCK and operation[17]:
        return _LAG_LEVEL
    return OPCODE_LEVELS.get(opcode, 1)


def level_of_frames(data: bytes) -> int:
    """Return the level that a program needs for the entries in these frames."""
    entries = ((start, end) for start, end, header in frames_of(data) if header[0] in (ACCEPT, ENTRY, LEARN))
    return max((level_of_value(data[start + HEADER_BYTES : end]) for start, end in entries), default=1)


def level_of_group(group: bytes) -> int:
    """Return the level that a program needs for a write group."""
    return level_of_frames(group[HEADER_BYTES : HEADER_BYTES + int.from_bytes(group[32:40], "little")])


def _fields(text: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(text))
    except (ValueError, TypeError):
        return {}


def _meta(files: Mapping[str, Stored]) -> dict[str, Any]:
    if META not in files:
        return {}
    text = files[META].data
    for known, fields in _RECENT:
        if known == text:
            return fields
    _RECENT.appendleft((bytes(text), _fields(bytes(text))))
    return _RECENT[0][1]


def stated_level(files: Mapping[str, Stored]) -> int:
    """Return the level that the format of a directory states, or 0 if it states none."""
    return FORMAT_LEVELS.get(_meta(files).get("format", 0), 0)


def _contents(files: Mapping[str, Stored]) -> Iterator[tuple[str, int]]:
    # Yields the parts of a directory besides the log, each with its level.
    meta = _meta(files)
    for name, level in FIELD_LEVELS.items():
        if name in meta:
            yield f"the field {name}", level
    if members := meta.get("begins", {}).get("members"):
        yield "the members with which its log begins", level_of_value(bytes.fromhex(members))
    for name, file in files.items():
        if _snapshot_instance(name) is not None and len(file.data) >= _SNAPSHOT.size:
            yield name, SNAPSHOT_LEVELS.get(_SNAPSHOT.unpack_from(file.data)[0], 0)


def check_files(
    path: str, files: Mapping[str, Stored], durable: Mapping[str, Stored], groups: Iterable[bytes] = ()
) -> None:
    """Check the files of a directory, and these groups of its log. `durable` has the names that are on the disk."""
    stated = shown = stated_level(files)
    if files.get(META) is not durable.get(META):
        stated = min(stated, stated_level(durable))
    if not 0 < stated < _HIGHEST:
        return
    contents = [*_contents(files)] if shown == stated else [
        (name, level) for name, level in _contents(files) if name in files]  # that meta.json is replaced as a whole
    for what, level in (*contents, *(("a log entry", level_of_group(group)) for group in groups)):
        if level > stated:
            raise Violation(f"{path} has the format of level {stated}, and {what} of level {level}")


class LevelCheck:
    """The levels of one generation of a cell. Every method raises Violation."""

    def __init__(self, allowed: int = LEVEL_MIN, stale: Collection[int] = ()) -> None:
        """Begin with a cell that may have the level `allowed`. `stale` replicas still have an abandoned log."""
        self.allowed = allowed  # by an operator, or because the cell was new or old
        self.is_born_latest = False  # it was new, and all its programs had the highest level
        self._stale = stale
        self._seen: dict[int, tuple[int, int]] = {}  # level -> the first and the last instance at which it was in force
        self._abandoned = 1  # the highest level that a stale replica has in force
        self._levels = [1]  # by instance, after `check_log`

    def is_in_force(self, level: int) -> bool:
        """Return whether some replica has applied the entry that brings this level."""
        return max(self._seen, default=1) >= level

    def may_seem_in_force(self, level: int, replica: int, is_blank: bool) -> bool:
        # A blank disk can't tell an abandoned log from that of the cell.
        return self.is_in_force(level) or (is_blank or replica in self._stale) and self._abandoned >= level

    def needs(self, replica: int, level: int, program: int) -> None:
        """Check the level that a replica needs, whose program supports those up to `program`."""
        if level > program:
            raise Violation(f"replica {replica} has taken an entry of level {level}, and its program has {program}")
        if level > self.allowed and replica not in self._stale:
            raise Violation(f"replica {replica} needs level {level}, though no operator has finished the upgrade")

    def applied(self, replica: int, instance: int, level: int) -> None:
        """Check the level that is in force at a replica after that instance."""
        if replica in self._stale:
            self._abandoned = max(self._abandoned, level)
            return
        first, last = self._seen.get(level, (instance, instance))
        if level in self._seen and first <= instance <= last:
            return  # each other level has been compared with this whole range
        self._seen[level] = min(first, instance), max(last, instance)
        for other, (first, last) in self._seen.items():
            if other > level and first <= instance or other < level and last >= instance:
                raise Violation(
                    f"replica {replica} has level {level} after instance {instance}, and level {other} was in force "
                    f"from {first} to {last}")

    def check_log(self, values: Iterable[bytes]) -> None:
        """Check the applied values from instance 1 on, and compare them with the levels that the replicas had."""
        levels = self._levels = [1]
        highest = max(OPCODE_LEVELS.values())
        for instance, value in enumerate(values, 1):
            is_members, before = _VALUE.unpack_from(value)[1] == MEMBERS, levels[-1]
            level = level_of_value(value) if is_members or before < highest else before
            if level < before if is_members else level > before:
                raise Violation(f"instance {instance} has an entry of level {level}, and the cell had level {before}")
            levels.append(max(level, before))
        for level, instances in self._seen.items():
            for instance in instances:
                if levels[instance] != level:
                    raise Violation(
                        f"a replica had level {level} after instance {instance}, and the log states {levels[instance]}")

    def level_after(self, instance: int) -> int:
        """Return the level that the log of `check_log` has after that instance."""
        return self._levels[instance]
