"""A member of a log with the interface that the edge drives: a replica without clients."""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

from ..disk.progress import Moment
from ..interfaces import LogMember
from .submissions import Submissions


class Driven:
    """A member and its submissions. All that is not defined here is the member's."""

    def __init__(self, member: LogMember, submissions: Submissions, raises_at: int = 0, own: int = 0) -> None:
        """Take the member's own id as `raises_at` if it is to raise the level when it can."""
        self._raises_at = raises_at
        self._own = own
        self.member = member
        self.submissions = submissions
        self.after_turn: Callable[[], None] = lambda: None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.member, name)

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        self.member.begin_log(position, instance, history, members)
        self.submissions.progress.begin(instance, history, members)

    def begin_after(self, snapshot: Moment, load: Callable[[], None]) -> Callable[[], bool]:
        """Leave out the values in a snapshot, before the replay; return the check that the log leads to it, for after.

        `load` is called as soon as the log gets there, and before later values come out.
        """
        self.submissions.begin_after(snapshot, load)
        return partial(self._fits, snapshot)

    def _fits(self, snapshot: Moment) -> bool:
        fits = self.member.fits_snapshot(snapshot.handle.instance, snapshot.handle.history)
        self.submissions.go_on()  # the log may have learned only now that its last values are chosen
        return fits

    def newest(self) -> int:
        return self.member.newest() or self.submissions.progress.opened

    def feed_log(self, data: bytes) -> int:
        consumed = self.member.feed_log(data)
        self.submissions.go_on()
        return consumed

    def turn(self, boot_us: int, wall_ms: int) -> None:
        if self._raises_at and self.member.master() == self._raises_at and not self.member.raise_level():
            self._raises_at = 0
        self.member.turn(boot_us, wall_ms)
        self.submissions.wall_ms = wall_ms
        self.submissions.go_on()
        self.after_turn()

    def status(self) -> dict[str, Any]:
        """Return the part of a replica's status that changes of members, the scrubber and `LastWrite` need."""
        master = self.member.master()
        progress = self.submissions.progress
        return {
            "master": master, "serving": master == self._own, "role": "master" if master == self._own else "replica",
            "instance_committed": self.member.chosen(), "lease_us_left": 0,
            "operations": progress.instance, "reads": 0, "time_ms": progress.written_ms, "clock_offset_ms": 0,
        }  # fmt: skip

    def glance(self) -> SimpleNamespace:
        return SimpleNamespace(serving=self.member.master() == self._own)

    def open_peer(self, peer: int, channel: int) -> None:
        self.member.open_peer(peer, channel)
        self.submissions.peer_opened(peer)

    def fault(self) -> None:
        """Return nothing: only the program knows what its memory should have."""

    def drain_clients(self) -> tuple[()]:
        return ()

    drain_calls = drain_complaints = drain_clients

    def has_notices(self) -> bool:
        return False
