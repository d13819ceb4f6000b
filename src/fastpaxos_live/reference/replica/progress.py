"""The order in which clients have their turns."""

from collections import deque
from typing import TYPE_CHECKING

from .client import IN_READY, Client

if TYPE_CHECKING:
    from .state import ReplicaState


class Turns:
    """The turns of one replica's clients."""

    def __init__(self, replica: "ReplicaState", most: int) -> None:
        self.replica = replica
        self.ready: deque[Client] = deque()  # clients that may go on
        self.waiting: list[Client] = []  # clients that wait for room in a batch, or for a master; tried once a turn
        self.ahead = 0  # that many clients of `ready` come before those of `waiting`
        self.most = most  # work in a turn, at most
        self.spent = 0  # work for requests since `go_on` began, or since the turn ended
        self.worked = 0  # work for requests since the start
        self.heaviest = 0  # the most work for one request

    def is_busy(self) -> bool:
        """Return whether this turn has done enough; the rest goes on in the next turn, in the same order."""
        return self.spent >= self.most

    def work(self, work: int) -> None:
        self.spent += work
        self.worked += work

    def go_on(self) -> None:
        # Waiting clients are tried when all clients that were ready have had their turn. If it were sooner, the two
        # groups would alternate forever; if later, clients that always send more requests would take all turns.
        self.spent = 0
        if not self.ahead:
            self._resume_waiting()
        while True:
            while self.ready and not self.is_busy():
                client = self.ready.popleft()
                client.lists &= ~IN_READY
                self.ahead = max(self.ahead - 1, 0)
                self.replica.requests.run(client)
            if not self.replica.values.seal() or not self.waiting or self.is_busy():
                return
            self._resume_waiting()

    def _resume_waiting(self) -> None:
        waiting, self.waiting = self.waiting, []
        for client in waiting:
            self.queue(client)
        self.ahead = len(self.ready)

    def queue(self, client: Client) -> None:
        if not client.lists & IN_READY:
            client.lists |= IN_READY
            self.ready.append(client)
