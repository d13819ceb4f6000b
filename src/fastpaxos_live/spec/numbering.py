"""The number of each command between replicas.

A forwarded transaction consists of operations, and several commands share one. So the numbers of its commands follow,
and the master counts errors under their names and checks the rights to their keys. A number that a program does not
know counts for no command.
"""

from .commands import COMMANDS
from .limits import UNCOUNTED
from .operations import LEVELS

FIRST = """
    append auth bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop bitpos client cluster command config copy dbsize
    debug decr decrby del discard dump echo exec exists expire expireat expiretime flushall flushdb fpl.epoch
    fpl.multiop fpl.session fpl.version function get getbit getdel getex getrange getset hello incr incrby incrbyfloat
    info keys lastsave lcs memory mget move mset msetnx multi object persist pexpire pexpireat pexpiretime ping psetex
    pttl quit randomkey readonly readwrite rename renamenx reset restore role save scan select set setbit setex setnx
    setrange strlen substr swapdb time touch ttl type unlink unwatch wait watch
""".split()
"""The commands of level 1, in the order of their numbers. This list never changes."""

LATER = {
    name: LEVELS[core.opcode] for name, command in COMMANDS.items()
    if name not in FIRST and (core := command.in_core().core) and core.opcode in LEVELS
}
"""The level of each later command that names an operation, itself or in its first subcommand. No other one has a
number."""

# A new level only adds to the end, so it shifts no number of an earlier one.
_ORDER = [*FIRST, *sorted(LATER, key=lambda name: (LATER[name], name))]
NUMBERS = {name: index + (index >= UNCOUNTED) for index, name in enumerate(_ORDER)}
