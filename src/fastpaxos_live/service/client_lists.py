"""The lines of CLIENT LIST for the named connections of other replicas: libraries find their workers by name.

A replica asks all its peers in rounds, one page at a time. Requests that come during a round share the next one, so
their number does not add to the work of the peers.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import inf

from ..host.runtime import Runtime, Task, join
from ..interfaces import ReplicaDriver
from .arguments import text
from .client_lines import fields_of
from .clients import Client
from .peers import ASK_CLIENTS, CLIENTS, Answer, Peers, Unreachable
from .reply import encode_text
from .waiting import Future

PAGE_BYTES = 128 << 10  # a page ends after this many, which take a few milliseconds
PAGE_CLIENTS = 16 << 10  # connections that are looked at for one page
PATIENCE_S = 1.0  # for each page; the connections of a replica that hangs are left out


class RemoteLists:
    """Fetches the lines of the peers' connections, and gives the peers those of this replica."""

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        peers: Peers,
        own: int,
        clients: Mapping[int, Client],
        describe: Callable[[Iterable[Client]], Iterator[str]],
    ) -> None:
        """`own` is the id of this replica. `clients` has its connections by id, and `describe` yields their lines."""
        self._replica = replica
        self._runtime = runtime
        self._peers = peers
        self._own = own
        self._clients = clients
        self._describe = describe
        self._next_round: Future[list[str]] | None = None  # None: no request waits for one
        self._is_fetching = False
        peers.serve(ASK_CLIENTS, self._page)

    def peers(self) -> list[int]:
        """Return the replicas that can be asked."""
        return [peer for peer in self._replica.status()["linked"] if peer != self._own]

    async def fetch(self) -> Sequence[str]:
        """Return the lines of all peers that answer."""
        round = self._next_round = self._next_round or Future()
        if not self._is_fetching:
            self._is_fetching = True
            Task(self._runtime, self._take_rounds, at_once=True)
        return await round.get() or ()

    async def _take_rounds(self) -> None:
        while (round := self._next_round) is not None:
            self._next_round = None
            lines: list[str] = []
            tasks = [Task(self._runtime, partial(self._read, peer, lines), at_once=True) for peer in self.peers()]
            await join(self._runtime, [task.ended for task in tasks], inf)
            round.set(lines)
        self._is_fetching = False

    async def _read(self, peer: int, lines: list[str]) -> None:
        after = 0
        with suppress(Unreachable):
            while page := await self._peers.ask(peer, ASK_CLIENTS, after, PATIENCE_S):
                lines += [f"{line}\n" for line in text(page.payload).split("\n")[:-1]]
                if not page.number:
                    break
                after = page.number

    def _page(self, after: int) -> Answer:
        # Returns the lines after that id. The answer's number is the id at which the next page begins, or 0.
        ids = [*self._clients]
        first = bisect_right(ids, after)
        chosen = ids[first : first + PAGE_CLIENTS]
        last = chosen[-1] if first + PAGE_CLIENTS < len(ids) else 0
        page = bytearray()
        for line in self._describe(self._clients[id] for id in chosen if self._clients[id].name):
            page += encode_text(line)
            if len(page) > PAGE_BYTES:
                last = int(fields_of(line)["id"])
                break
        return Answer(CLIENTS, last, bytes(page))
