"""The commands on collections, one module for each type: operations, constants, errors, and the rows in COMMANDS."""

from . import blocking, dump, geo, hashes, hyperloglog, lists, sets, sort, sorted_sets, streams

MODULES = {  # by Redis's name of the group; the last two have no commands of their own
    "hash": hashes, "list": lists, "set": sets, "sorted-set": sorted_sets, "stream": streams, "geo": geo,
    "hyperloglog": hyperloglog, "generic": sort, "blocking": blocking, "dump": dump,
}  # fmt: skip

DEFINED = {name: value for module in MODULES.values() for name, value in vars(module).items() if name.isupper()}
OPERATIONS = {name: opcode for name, opcode in DEFINED.items() if name.startswith("OP_")}
GROUPS = {group: module.COMMANDS for group, module in MODULES.items() if module.COMMANDS}
