"""A member of a log with the interface that the host and the edge drive: a replica without clients."""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any, BinaryIO

from ..disk.files import Directory
from ..disk.progress import Moment, read_moment
from ..host.host import Host
from .session import Session
from .snapshots import Reports, Saver, open_data
from .standings import Standings
from .trims import Trimmer


class Driven:
    """The present member of a session. All that is not defined here is the member's."""

    def __init__(self, session: Session, wait_for_room: Callable[[], None]) -> None:
        """Call `wait_for_room` after each part of a replay."""
        self._wait_for_room = wait_for_room
        self.session = session
        self.member = session.member
        self._delivery = session.delivery

    def __getattr__(self, name: str) -> Any:
        return getattr(self.member, name)

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        self.member.begin_log(position, instance, history, members)
        self._delivery.progress.begin(instance, history, members)

    def load(self, directory: Directory, cell_id: int, instance: int) -> Callable[[], bool]:
        """Begin after the snapshot with this instance. Its data is read only if the program needs that."""
        moment = read_moment(directory, cell_id, instance, checks=self._delivery.needs)
        return self.begin_after(moment, partial(open_data, directory, cell_id, moment))

    def begin_after(self, snapshot: Moment, open: Callable[[], BinaryIO]) -> Callable[[], bool]:
        """Leave out the values in a snapshot, before the replay; return the later check that the log leads to it."""
        self._delivery.begin_after(snapshot, open)
        return partial(self._fits, snapshot)

    def _fits(self, snapshot: Moment) -> bool:
        fits = self.member.fits_snapshot(snapshot.handle.instance, snapshot.handle.history)
        self._delivery.replay()  # the log may have learned only now that its last values are chosen
        return fits

    def newest(self) -> int:
        return self.member.newest() or self._delivery.progress.opened

    def feed_log(self, data: bytes) -> int:
        consumed = self.member.feed_log(data)
        self._delivery.replay()
        self._wait_for_room()
        return consumed

    def commit_to_position(self) -> bool:
        """After the replay, take the entries up to the program's position as chosen, as a snapshot would prove them.

        Else a member could save no snapshot for the very peer without which nothing commits. Return False if this log
        has other entries there: then this member must not start, and the next one learns them from its peers.
        """
        session, before = self.session, self.member.delivered()
        if (ahead := self._delivery.ahead) is not None and session.trusts_position:
            if not self.member.fits_snapshot(ahead.instance, ahead.history) and self.member.delivered() > before:
                session.trusts_position = False
                return False
            self._delivery.replay()
        return True

    def attach(self, host: Host, reports: Reports) -> tuple[Saver, Standings]:
        """Return the application for a host that is about to start, and begin to report to the peers."""
        context, program = host.context, self.session.program
        standings = Standings(context, self._delivery, program)
        self.session.on_standing = standings.hear
        context.spawn(standings.run)
        if program.callbacks.on_sync is None:
            return Saver(context, host.files, reports, program.post), standings
        return Trimmer(host, self._delivery, program, standings), standings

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
