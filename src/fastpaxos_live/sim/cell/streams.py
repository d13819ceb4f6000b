"""Requests that replicas forward to the master, as the frames between replicas show them."""


from ...spec.formats import HEADER_BYTES, STREAM_BACKED, STREAM_DATA, STREAM_REPLIES
from ...spec.handover_codes import HAND_BEGUN
from ..checks.invariants import Violation
from ..checks.requests import Request
from ..checks.trace import Fields
from .environment import Environment, Process
from .link import Link

REPLIES_BYTES_MAX = 1 << 20  # of replies in one frame: other clients share the channel
FOLLOW_LEASES = 2  # from a new master's first write until no request may be bound to an older one
LOOKS = 8  # one lease apart


class Streams:
    """The forwarded requests of a cell. All methods raise Violation."""

    def __init__(self, world: Environment) -> None:
        self.world = world
        self._parted: dict[tuple[int, int], int] = {}  # by sender and receiver: when a part of a long request left

    def sent(self, node: Process, peer: int, frames: list[Fields]) -> None:
        """Record frames that `node` sends over the second channel."""
        for kind, _, _, length, _, _, count, _, _, stream in frames:
            if kind == STREAM_DATA:
                if not count:
                    self._parted[node.id, peer] = self.world.now
                link = node.links.get(stream & 0xFFFFFFFF)
                if link is not None:
                    link.forwarded += count & ~STREAM_BACKED
                    link.forward_to = peer
                    link.forward_at = self.world.now
                continue
            if kind != STREAM_REPLIES:
                continue
            link = self.world.nodes[peer].links.get(stream & 0xFFFFFFFF)
            if link is not None:
                link.replied += count
            if length > HEADER_BYTES + REPLIES_BYTES_MAX:
                raise Violation(f"replica {node.id} sends {length} bytes of replies to {peer} in one frame")

    def unknown(self, link: Link, request: Request) -> None:
        """Check that a request whose outcome was called unknown may have been done.

        It must have left the replica, or have waited for room in a connection. The replica can't distinguish the two.
        """
        if link.unsent:
            return
        answered = 0 if self.world.plan.sub_leases else link.successes  # a holder answers some requests itself
        if link.forwarded <= answered and link.node.served_at < link.opened_at:
            raise Violation(f"{request} never left replica {link.node.id}, which calls its outcome unknown")

    def elected(self, master: int) -> None:
        """Schedule checks after `master` began to serve, which means that its first write was chosen.

        Each replica that follows it must let go of the masters before.
        """
        world = self.world
        lease = world.plan.lease_us
        served = [node.served_at for node in world.nodes[1:]]
        for look in range(LOOKS):
            world.after((FOLLOW_LEASES + look) * lease, self._look, world.now, master, len(world.elected), served)

    def _look(self, since: int, master: int, election: int, served: list[int]) -> None:
        world = self.world
        if len(world.elected) != election or not world.nodes[master].serving:
            return
        if world.nodes[master].replica.hand_over_state().outcome == HAND_BEGUN:
            return  # its pause holds back the frames that would show whom a request waits for
        for node in world.nodes[1:]:
            held_up = max(node.paused_until, node.stalled_until) + world.plan.lease_us > world.now
            if node.replica is None or held_up or node.replica.status()["master"] != master:
                continue
            if node.replica.status()["epoch"] < world.nodes[master].replica.status()["epoch"]:
                continue  # only that entry shows what became of its requests
            if node.id == master:
                continue  # it has sent them to itself, in no frame
            if self._parted.get((node.id, master), 0) > since:
                continue  # other requests may wait behind a long one for the new master, which no frame shows
            served_at = served[master - 1] if node.id == master else node.served_at
            # The log may have answered a try, which no frame shows.
            blocked = node.replica.blocked()
            for link in node.links.values():
                if served_at < link.forward_at < since and link.id not in blocked:  # what it executed is not forwarded
                    self._bound(link, since, master)

    def _bound(self, link: Link, since: int, master: int) -> None:
        asked = link.client.asked
        if link.client.link is not link or not asked or asked[0].asked > since or link.ended or not link.silent:
            return
        if link.forward_to != master and link.forwarded > max(link.successes, link.replied):
            raise Violation(
                f"{asked[0]} waits at replica {link.node.id} for replica {link.forward_to}, though it follows {master} "
                f"that serves since {since / 1e6:.6f}")
