"""The commands that a witness answers. It has no keys, and so no changes, messages or map of a cluster.

A witness has no subscribers, and the proxy does not connect to it. But it confirms messages, and its promise tells a
successor of the last one.
"""

from ..interfaces import ReplicaDriver
from ..spec.commands import Command
from ..spec.errors import ERR_WITNESS
from .arguments import text
from .cell import Cell

# Commands with all their subcommands, and single subcommands. The core refuses each request about keys itself.
_ANSWERED = frozenset(
    """acl auth bgrewriteaof bgsave client command config debug exec failover fpl.config fpl.member fpl.proxy|master
    fpl.tunnel fpl.upgrade hello info lastsave latency lolwut memory module monitor ping punsubscribe quit readonly
    readwrite reset role save sentinel shutdown slowlog time unsubscribe""".split()
)
_BUT = "client|tracking"


def refusal_at_witness(cell: Cell, replica: ReplicaDriver, command: Command) -> str | None:
    """Return the error if this replica is a witness, and the command needs a full one."""
    name = command.name
    if not cell.me.witness or name != _BUT and (name in _ANSWERED or name.partition("|")[0] in _ANSWERED):
        return None
    return witness_error(cell, replica)


def witness_error(cell: Cell, replica: ReplicaDriver) -> str:
    """Return the error with which a witness refuses a request about data."""
    master = cell.config.by_id(replica.status()["master"])
    return text(ERR_WITNESS[1:]) + (f"{master.client.host}:{master.client.port}" if master else "unknown")
