"""The commands on collections, one module for each type: operations, constants, errors, and the rows in COMMANDS."""

from . import blocking, dump, geo, hashes, hyperloglog, lists, sets, sort, sorted_sets, streams

MODULES = {  # by Redis's name of the group; the last two have no commands of their own
    "hash": hashes, "list": lists, "set": sets, "sorted-set": sorted_sets, "stream": streams, "geo": geo,
    "hyperloglog": hyperloglog, "generic": sort, "blocking": blocking, "dump": dump,
}  # fmt: skip

DEFINED = {name: value for module in MODULES.values() for name, value in vars(module).items() if name.isupper()}
OPERATIONS = {name: opcode for name, opcode in DEFINED.items() if name.startswith("OP_")}
GROUPS = {group: module.COMMANDS for group, module in MODULES.items() if module.COMMANDS}


def opcodes_of(group: str) -> set[int]:
    """Return the opcodes of one module."""
    return {opcode for name, opcode in vars(MODULES[group]).items() if name.startswith("OP_")}


def storing_first() -> set[int]:
    """Return the opcodes of the commands that overwrite their first key."""
    rows = [command for commands in GROUPS.values() for command in commands]
    return {command.core.opcode for command in rows if command.core and command.key_flags.startswith("OW")}
