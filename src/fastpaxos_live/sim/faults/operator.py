"""Mistakes of operators, and attempts of strangers: processes with a false identity, or from outside the cell.

No replica may accept their calls and answers, or say anything about the cell to a process that does not know its
secret. The network raises a violation otherwise.
"""

from typing import TYPE_CHECKING

from ...peers.handshake import CHANNELS, COUNTER_SHIFT, Hello
from .context import Fault, FaultContext

if TYPE_CHECKING:
    from ..cell.node import Node

CALLS = 3  # by a stranger, for each address and channel
BOOTS_MAX = 1000  # of a stranger's directory: newer than those that the cell has seen, or older


def _calls(ctx: FaultContext, hello: Hello, boots: int, key: bytes | None = None) -> str:
    # Calls each replica several times, always with a higher number, like a process that was started `boots` times.
    number = boots << COUNTER_SHIFT
    for _ in range(CALLS):
        for node in ctx.nodes():
            for channel in range(CHANNELS):
                number += 1
                call = hello._replace(channel=channel, counter=number, called=node.id)
                ctx.world.after(ctx.leases(0.0, 1.0), ctx.world.network.call_as_stranger, node.id, call, key)
    return "calls every replica"


def _answers(ctx: FaultContext, hello: Hello, node: Node, key: bytes | None) -> str:
    # Connections that the replica already has stay open.
    strangers = ctx.world.network.strangers
    strangers[node.id] = hello, key
    time = ctx.leases(0.5, 4)
    ctx.world.after(time, strangers.pop, node.id, None)
    return f"answers at the address of {node.id} for {time} us"


def _calls_or_answers(ctx: FaultContext, hello: Hello, node: Node, key: bytes | None = None) -> str:
    if ctx.random.random() < 0.5:
        return _answers(ctx, hello, node, key)
    return _calls(ctx, hello, ctx.random.randint(1, BOOTS_MAX), key)


def _hello(ctx: FaultContext, node: Node) -> Hello:
    return ctx.world.network.handshakes.hello_of(node.id)


def wrong_name(ctx: FaultContext) -> str:
    """Let a process with a misspelled replica name call all replicas, or answer at a replica's address."""
    node = ctx.target()
    hello = _hello(ctx, node)
    hello = hello._replace(name=hello.name + "x")
    return f"{hello.name} {_calls_or_answers(ctx, hello, node)}"


def wrong_cell(ctx: FaultContext) -> str:
    """Let a process of another cell call all replicas, or answer at a replica's address."""
    node = ctx.target()
    hello = _hello(ctx, node)._replace(cell_id=ctx.world.cell_id ^ 2)
    return f"its {hello.name} {_calls_or_answers(ctx, hello, node)}"


def wrong_settings(ctx: FaultContext) -> str:
    """Let a process of the cell with another fsync policy or list of members call all replicas, or answer."""
    node = ctx.target()
    hello = _hello(ctx, node)
    names = hello.settings.keys() - {"members"} if "change_members" in ctx.world.plan.faults else hello.settings
    name = ctx.random.choice(sorted(names))  # once the log has the members, those of a configuration don't matter
    hello = hello._replace(settings={**hello.settings, name: hello.settings[name] + "0"})
    return f"{hello.name} with {name} {hello.settings[name]} {_calls_or_answers(ctx, hello, node)}"


def same_identity(ctx: FaultContext) -> str | None:
    """Let a second process with the identity of a running replica call, from an older copy of its directory."""
    node = ctx.target()
    if node.replica is None or not node.is_member():
        return None
    boots = ctx.random.randint(1, node.starts)
    return f"of {node.id} after {boots} starts {_calls(ctx, _hello(ctx, node), boots)}"


def stranger(ctx: FaultContext) -> str:
    """Let a process that knows everything but the secret call all replicas, or answer at a replica's address."""
    node = ctx.target()
    key = ctx.world.network.handshakes.wrong_key(ctx.random)
    return f"as {node.id} {_calls_or_answers(ctx, _hello(ctx, node), node, key)}"


def replay(ctx: FaultContext) -> str | None:
    """Repeat the recorded messages of each connection's last handshake, to both sides."""
    heard = sorted(ctx.world.network.handshakes.heard)
    for low, high, channel in heard:
        ctx.world.after(ctx.leases(0.0, 1.0), ctx.world.network.replay, low, high, channel)
    return f"of {len(heard)} handshakes" if heard else None


KINDS: tuple[Fault, ...] = (wrong_name, wrong_cell, wrong_settings, same_identity, stranger, replay)
