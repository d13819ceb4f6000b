"""Consistency rules for the tables of spec/. The build checks them, and stops if one is broken."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain, takewhile

from . import cluster, drops, formats, levels, limits, operations
from .commands import COMMANDS, GROUPS, Command, Core
from .formats import packing
from .numbering import LATER, NUMBERS
from .types import DEFINED, MODULES

NAME_BYTES_MAX = 24  # of a command that the core finds itself
GENERIC = {"keys", "pairs", "number", "words", "blocking"}  # encoders that take the opcode from the row
WITH_UNIT = {operations.OP_TTL}  # they divide by `arg`


def troubles() -> Iterator[str]:
    """Yield a line for each broken rule."""
    return chain(_operations(), _formats(), _drops(), _limits(), _commands(), _types())


def _twice(what: str, values: Iterable[object]) -> Iterator[str]:
    return (f"{what} {value} is defined {count} times" for value, count in Counter(values).items() if count > 1)


def _operations() -> Iterator[str]:
    codes = {name: code for name, code in vars(operations).items() if name.startswith("OP_")}
    yield from _twice("operations.py: opcode", codes.values())
    yield from (f"operations.py: {name} does not fit into a byte" for name, code in codes.items() if not 0 < code < 256)
    yield from (
        f"operations.py: {name} must have a level from 1 to LEVEL_MAX" for name, code in codes.items()
        if not 1 <= operations.LEVELS.get(code, 1) <= levels.LEVEL_MAX
    )  # fmt: skip
    either = operations.READS ^ operations.WRITES
    yield from (f"operations.py: {name} must be in READS or in WRITES" for name in codes if codes[name] not in either)
    flags = {name: bit for name, bit in vars(operations).items() if name.startswith("FLAG_")}
    del flags["FLAG_BLOCKS"]  # no operation of BLOCKS has any of the others
    yield from _twice("operations.py: flag", flags.values())
    yield from (
        f"operations.py: {name} is not a single bit of a byte" for name, bit in flags.items()
        if bit.bit_count() != 1 or not 0 < bit < 256
    )  # fmt: skip


def _types() -> Iterator[str]:
    for module in MODULES.values():
        yield from (
            f"{module.__name__}: another type defines {name}, too" for name, value in vars(module).items()
            if name.isupper() and isinstance(value, int | bytes) and DEFINED[name] != value
        )  # fmt: skip


def _formats() -> Iterator[str]:
    before = takewhile(lambda name: name != "FRAMES", vars(formats))
    yield from _twice("formats.py: type of frame", (getattr(formats, name) for name in before if name.isupper()))
    for layout, size in (
        (formats.Head, formats.HEADER_BYTES), (formats.GroupHead, formats.HEADER_BYTES),
        (formats.ValueHead, formats.VALUE_BYTES), (formats.OperationHead, formats.OP_BYTES),
        (formats.ItemHead, formats.ITEM_BYTES), (formats.FieldRecord, formats.FIELD_BYTES),
        (formats.MemberRecord, formats.MEMBER_BYTES),
        (formats.HashRecord, formats.HASH_RECORD_BYTES), (formats.SnapshotHead, formats.SNAPSHOT_BYTES),
        (formats.ChunkHead, formats.CHUNK_BYTES), (formats.StateRecord, formats.STATE_BYTES),
        (formats.CreatedRecord, formats.CREATED_BYTES), (formats.EntryRecord, formats.ENTRY_BYTES),
        (formats.SessionRecord, formats.SESSION_BYTES), (cluster.ClusterRecord, cluster.CLUSTER_BYTES),
        (cluster.StepRecord, cluster.STEP_BYTES), (cluster.WriteRecord, cluster.WRITE_BYTES),
    ):
        if packing(layout).size != size:
            yield f"formats.py: {layout.__name__} takes {packing(layout).size} bytes, its constant says {size}"


def _drops() -> Iterator[str]:
    reasons = [reason for name, reason in vars(drops).items() if name.startswith("DROP_") and name != "DROP_REASONS"]
    if sorted(reasons) != list(range(drops.DROP_REASONS)):
        yield f"drops.py: the reasons must be 0 to {drops.DROP_REASONS - 1}, each once"


def _limits() -> Iterator[str]:
    for name in ("SLOTS", "SLOTS_OF_STORE_MIN", "CREATED_PLACES", "GROUP_ALIGN", "GROUP_ALIGN_MAX", "GROWN_PLACES"):
        if getattr(limits, name).bit_count() != 1:
            yield f"limits.py: {name} is not a power of two"
    if not limits.REPLICAS_MAX < 16:
        yield "limits.py: REPLICAS_MAX must be below 16: a set of replicas has 16 bits"
    if not limits.DATABASES_MAX <= 16:
        yield "limits.py: DATABASES_MAX must be at most 16: a frame of a forwarded client has half a byte for it"
    if 2 * limits.WINDOW_MAX > limits.SLOTS:
        yield "limits.py: two WINDOW_MAX must fit into SLOTS"
    if limits.SCAN_KEYS_MAX >> operations.SCAN_COUNT_BITS:
        yield "limits.py: SCAN_KEYS_MAX must fit into SCAN_COUNT_BITS"
    if not limits.FRAME_BYTES_MAX < limits.GROUP_BYTES_MAX < 1 << 32:
        yield "limits.py: FRAME_BYTES_MAX must be below GROUP_BYTES_MAX, and that fit into 32 bits"


def _commands() -> Iterator[str]:
    yield from _twice("commands.py: command", (command.name for rows in GROUPS.values() for command in rows))
    if 2 * len(COMMANDS) > limits.RESP_ROWS:
        yield "limits.py: COMMAND_BITS is too small for the commands"
    yield from (
        f"commands.py: {name} is new, so its operation needs a level above 1: older programs do not know the command"
        for name, level in LATER.items() if level == 1
    )  # fmt: skip
    yield from (
        f"commands.py: {name} has keys, so its row must name an opcode: rights in a transaction depend on its number"
        for name, command in COMMANDS.items() if command.core and command.in_core().key_flags and name not in NUMBERS
        and command.key_flags != "not_key"
    )  # fmt: skip
    for command in COMMANDS.values():
        if command.core:
            yield from (f"commands.py: {command.name} {trouble}" for trouble in _core(command, command.core))


def _core(command: Command, core: Core) -> Iterator[str]:
    encoder, opcode, flags, arg = core
    if len(command.name) > NAME_BYTES_MAX:
        yield f"has a name of more than {NAME_BYTES_MAX} bytes"
    if not 0 <= flags < 256:
        yield "has flags that do not fit into a byte"
    if opcode in operations.SCRIPTS or not opcode and encoder not in GENERIC:  # its script decides what it does
        return
    if opcode not in operations.NAMES:
        yield f"has no opcode for {encoder}"
    elif ("readonly" in command.flags.split()) != (opcode in operations.READS - operations.PUBLISHES):
        yield "must be readonly if and only if its opcode is in READS"
    if ("denyoom" in command.flags.split()) != (opcode in operations.NEEDS_MEMORY):
        yield "must be denyoom if and only if its opcode is in NEEDS_MEMORY"
    if opcode in WITH_UNIT and not arg:
        yield "has no unit of time as its arg"
    several = command.keys[1] != command.keys[0] or command.has_movable_keys() and opcode not in operations.WORDS
    may_have_several = opcode in operations.SEVERAL_ITEMS
    if several > may_have_several or (several < may_have_several and opcode not in operations.WORDS):
        yield f"takes {'several keys' if several else 'one key'}, which contradicts SEVERAL_ITEMS"
