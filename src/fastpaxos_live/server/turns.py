"""The replicas of a cell take turns with their snapshots (PML 5.5).

A write waits for the faster majority, so it hardly notices one slow follower. Each replica says when it writes a
snapshot, and the others put theirs off. Nothing depends on that: if a frame is lost or late, two snapshots overlap.
"""

import asyncio
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from .._api import Face
from ..spec.formats import SNAPSHOT_TURN

REPEAT_S = 1.0  # a replica says again that it has the turn, ...
HELD_S = 3.0  # ... which ends after this time otherwise: the replica may be gone


class Turns:
    """Which replicas write a snapshot, as far as this one knows."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, face: Face, others: Collection[int], sent: Callable[[], None]
    ) -> None:
        """`others` are all other replicas of the cell. Call `sent` after something was given to the log to send."""
        self._loop = loop
        self._face = face
        self._others = others
        self._sent = sent
        self._until: dict[int, float] = {}  # by peer: when its turn ends

    def hear(self, parts: list[tuple[int, int, int, int, int, bytes]]) -> None:
        """Take what `_api.Face.drain_parts` returned."""
        for peer, type, _, writes, *_ in parts:
            if type == SNAPSHOT_TURN:
                self._until[peer] = self._loop.time() + HELD_S if writes else 0.0

    def holder(self) -> int:
        """Return a peer that writes a snapshot; 0: there is no such peer."""
        return next((peer for peer, until in self._until.items() if self._loop.time() < until), 0)

    @contextmanager
    def held(self) -> Iterator[None]:
        """Say that this replica writes a snapshot, until the context ends."""
        timer: asyncio.TimerHandle

        def repeat() -> None:
            nonlocal timer
            self._say(True)
            timer = self._loop.call_later(REPEAT_S, repeat)

        repeat()
        try:
            yield
        finally:
            timer.cancel()
            self._say(False)

    def _say(self, writes: bool) -> None:
        for peer in self._others:
            self._face.send_part(peer, SNAPSHOT_TURN, 0, int(writes), 0, b"")
        self._sent()
