"""A member of a log with the interface that the host and the edge drive: a replica without clients."""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

from ..disk.progress import Moment
from .session import Session


class Driven:
    """The present member of a session. All that is not defined here is the member's."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.member = session.member
        self._delivery = session.delivery

    def __getattr__(self, name: str) -> Any:
        return getattr(self.member, name)

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        self.member.begin_log(position, instance, history, members)
        self._delivery.progress.begin(instance, history, members)

    def begin_after(self, snapshot: Moment, load: Callable[[], None]) -> Callable[[], bool]:
        """Leave out the values in a snapshot, before the replay; return the check that the log leads to it, for after.

        `load` is called as soon as the log gets there, and before later values come out.
        """
        self._delivery.begin_after(snapshot, load)
        return partial(self._fits, snapshot)

    def _fits(self, snapshot: Moment) -> bool:
        fits = self.member.fits_snapshot(snapshot.handle.instance, snapshot.handle.history)
        self._delivery.go_on()  # the log may have learned only now that its last values are chosen
        return fits

    def newest(self) -> int:
        return self.member.newest() or self._delivery.progress.opened

    def feed_log(self, data: bytes) -> int:
        consumed = self.member.feed_log(data)
        self._delivery.go_on()
        return consumed

    def status(self) -> dict[str, Any]:
        """Return the part of a replica's status that changes of members, the scrubber and `LastWrite` need."""
        master, progress = self.member.master(), self._delivery.progress
        is_master = master == self.session.me
        return {
            "master": master, "serving": is_master, "role": "master" if is_master else "replica",
            "instance_committed": self.member.chosen(), "lease_us_left": 0,
            "operations": progress.instance, "reads": 0, "time_ms": progress.written_ms, "clock_offset_ms": 0,
        }  # fmt: skip

    def glance(self) -> SimpleNamespace:
        return SimpleNamespace(serving=self.member.master() == self.session.me)

    def open_peer(self, peer: int, channel: int) -> None:
        self.member.open_peer(peer, channel)
        self.session.peer_opened(peer)

    def fault(self) -> None:
        """Return nothing: only the program knows what its memory should have."""

    def drain_clients(self) -> tuple[()]:
        return ()

    drain_calls = drain_complaints = drain_clients

    def has_notices(self) -> bool:
        return False
