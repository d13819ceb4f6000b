"""The watcher of a process. It sends the token when the process dies, unless it dies too, or the network loses that."""

from collections.abc import Callable
from random import Random

from ...peers.tokens import TOKEN_BYTES, Tokens
from .environment import Process
from .network import Networked

DIES_TOO = 0.3  # so that most runs also have failovers that wait for the lease
LOST = 0.1  # on the way to one peer
LATE = 0.15  # by up to LATE_LEASES, as when an attacker repeats it
LATE_LEASES = 8


class Watcher:
    """That of the newest process of one machine."""

    def __init__(self, world: Networked, node: Process) -> None:
        self._world, self._node = world, node
        self._random = Random(f"{world.seed} tokens {node.id} {world.now}")  # a later machine may get the same id
        self._token = b""
        self._wait_us = 0  # the longest so far: a lossy network brings frames of earlier processes on new connections

    def begin(self, tokens: Tokens) -> None:
        """Begin a process."""
        self._token = self._random.randbytes(TOKEN_BYTES)
        self._wait_us = max(self._wait_us, self._node.replica.sub_lease_wait())
        tokens.announce(self._token, self._wait_us)

    def on_death(self, posts: dict[int, Callable[[tuple], None]]) -> None:
        """Send the token. `posts` has the inbox of each other machine."""
        world, random, token, self._token = self._world, self._random, self._token, b""
        if not token or random.random() < DIES_TOO:
            return
        for other, post in posts.items():
            if (self._node.id, other) not in world.network.blocked and random.random() >= LOST:
                late_us = random.randrange(LATE_LEASES * world.plan.lease_us) if random.random() < LATE else 0
                world.after(random.randint(*world.plan.delay_us) + late_us, post, ("token", token))
