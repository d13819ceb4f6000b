"""Questions to the other replicas of the cell, and their answers, in CLIENT_CONTROL frames (spec/formats.py)."""

from collections.abc import Callable
from typing import NamedTuple

from ..disk.transfer import Part
from ..host.runtime import Runtime
from ..interfaces import ReplicaDriver
from ..spec.formats import CLIENT_CONTROL
from .waiting import Future

# The kinds of frames. UNBLOCK_TIMEOUT and UNBLOCK_ERROR of spec/types/blocking.py are questions, too.
PROBE = 0  # only tests the link, and gets no answer
KILL = 3
NOT_DONE = 4
DONE = 5
ASK_CLIENTS = 6
CLIENTS = 7
ASK_COPIES = 16
COPIES = 17
ASK_SYNCED_COPIES = 18  # as ASK_COPIES, but about synced logs; the answer is COPIES
ASK_SYNCED = 19  # how far the peer's own log is synced
SYNCED = 20
ASK_CURRENT = 21  # at the master: its last instance, once the round in the number is confirmed. 0: begin a round
ROUND = 22  # to ask for again
CURRENT = 23
_ANSWERS = frozenset((NOT_DONE, DONE, CLIENTS, COPIES, SYNCED, ROUND, CURRENT))


class Answer(NamedTuple):
    """The answer of a peer."""

    kind: int
    number: int  # its meaning depends on the kind
    payload: bytes = b""


class Unreachable(Exception):
    """A question was not sent, since the link to the peer is down or full."""


class Peers:
    """Asks the other replicas, and answers them."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, touch: Callable[[], None]) -> None:
        self._replica = replica
        self._runtime = runtime
        self._touch = touch
        self._responders: dict[int, Callable[[int], Answer | None]] = {}  # by the kind of question
        self._open: dict[tuple[int, int], Future[Answer]] = {}  # by the peer and the id of the question

    def serve(self, kind: int, respond: Callable[[int], Answer | None]) -> None:
        """Answer the questions of a kind. `respond` gets the number of a question; with None, it stays silent."""
        self._responders[kind] = respond

    async def ask(self, peer: int, kind: int, number: int, timeout_s: float) -> Answer | None:
        """Return the answer of a peer, or None if none comes within that time. Raises Unreachable."""
        id = self._runtime.random_id() >> 4  # random, so that an answer to an earlier process fits no question
        if not self._send(peer, id, Answer(kind, number)):
            raise Unreachable
        answer = self._open[peer, id] = Future()
        try:
            return await answer.get(timeout_s)
        finally:
            del self._open[peer, id]

    def on_frame(self, peer: int, frame: Part) -> None:
        """Take a CLIENT_CONTROL frame."""
        id, number, kind, payload = frame
        if kind in _ANSWERS and (peer, id) in self._open:
            self._open[peer, id].set(Answer(kind, number, payload))
        elif kind in self._responders and (answer := self._responders[kind](number)) is not None:
            self._send(peer, id, answer)

    def _send(self, peer: int, id: int, message: Answer) -> bool:
        self._touch()
        return self._replica.send_part(peer, CLIENT_CONTROL, id, message.number, message.kind, message.payload)
