"""What a host does when the members change: it records them, logs the change, and ends if it was removed."""

from collections.abc import Callable

from ..disk.datadir import DataDir
from ..peers.seats import Membership, Seat, listing, membership_lines
from ..peers.wording import worded
from .context import Context
from .exits import Removed, Replaced, reason_of
from .roster import Roster
from .runtime import Event

REMOVED_ITSELF = "this replica was removed, and stops as soon as a majority of the voters knows that"


def check_member(known: Membership, data_dir: DataDir) -> None:
    """Raise Removed unless the replica of this directory is one of these members."""
    seat = known.named(data_dir.meta.replica)
    if seat is None or seat.id != data_dir.meta.replica_id:
        raise _removal(known, data_dir)


def _way_back() -> str:
    return "it can join again with an empty directory " + worded("(`serve --join`)", "and join=True")


def _removal(known: Membership, data_dir: DataDir) -> Removed:
    own, name, directory = data_dir.meta.replica_id, data_dir.meta.replica, data_dir.directory.path
    if (seat := known.named(name)) is not None:
        what = f"{name} has id {seat.id} in the cell, and this data directory is for id {own}"
    elif any(seat.name == name for seat in known.seats):
        what = f"{name} was removed from the cell"
    else:
        what = f"{name} is no member of the cell, or no longer"
    return Removed(
        f"{what}; the members are {listing(known.present().values())}. Its files in {directory} are kept; "
        + _way_back())


def replaced(seat: Seat, data_dir: DataDir) -> Removed:
    return Replaced(
        f"another machine, at {seat.client}, has taken the place of {seat.name} in the cell. This one's files in "
        f"{data_dir.directory.path} are kept; {_way_back()}")


class Following:
    """Follows the roster of a running host."""

    def __init__(
        self, context: Context, roster: Roster, founders: int, kept: Membership | None, kept_peer: str = ""
    ) -> None:
        """`founders` is `Config.replicas` of this process; the directory has recorded `kept`, and that own address."""
        self._context = context
        self._roster = roster
        self._founders = founders
        self._kept = kept
        self._kept_peer = kept_peer
        self._seats = roster.seats  # as they were logged
        self._changed = Event()
        self._on_seat: Callable[[Seat], None] | None = None
        roster.subscribe(self._on_change)

    def _on_change(self) -> None:
        log, seats = self._context.log, self._roster.seats
        for id, old in self._seats.items():
            if id not in seats or seats[id].name != old.name and self._roster.is_managed:
                is_own = old.name == self._roster.name
                log.info(REMOVED_ITSELF if is_own else "member removed", name=old.name)
        for id, new in seats.items():
            if what := _change(self._seats.get(id), new) if self._roster.is_managed else "":
                log.info(what, name=new.name, client=new.client, votes=new.is_voter)
        self._seats = seats
        self._changed.set()

    def watch_own(self, on_seat: Callable[[Seat], None]) -> None:
        """Have this called with the replica's own seat after each change is recorded, so that a restart finds it."""
        self._on_seat = on_seat

    def wake(self) -> None:
        """Let `run` notice that the host stops."""
        self._changed.set()

    async def run(self) -> None:
        """Record each change, until the host stops or this replica was removed."""
        context, roster = self._context, self._roster
        while True:
            self._changed.clear()
            await self._record()
            if context.stopping.is_set:
                return
            if roster.successor is not None:
                context.fail(replaced(roster.successor, context.data_dir))
                return
            if roster.is_dismissed and (known := roster.known) is not None:
                await self._record()  # that may have come up during the last write
                context.fail(_removal(known, context.data_dir))
                return
            if self._on_seat is not None and roster.me is not None and roster.is_managed:
                self._on_seat(roster.me)
            await self._changed.wait()

    def record(self) -> None:
        """Make the members durable, if they have changed. Raises OSError."""
        if (known := self._unrecorded()) is not None:
            peer = self._roster.configured_peer
            self._context.data_dir.keep_members(self._founders, membership_lines(known), self._roster.former, peer)
            self._kept, self._kept_peer = known, peer
        elif self._is_abandoned():
            self._context.data_dir.forget_members()
            self._kept = None

    def _is_abandoned(self) -> bool:
        # Whether the cell was restored, or recovered from a log without them, since the members were recorded.
        return self._roster.known is None and self._kept is not None

    def _unrecorded(self) -> Membership | None:
        # A record of the own removal keeps the replica from starting, so it waits until nobody needs the replica.
        roster = self._roster
        known = roster.known
        has_changed = (known, roster.configured_peer) != (self._kept, self._kept_peer)
        is_due = known is not None and has_changed and (known.named(roster.name) or roster.is_dismissed)
        return known if is_due else None

    async def _record(self) -> None:
        if self._unrecorded() is None and not self._is_abandoned():
            return
        try:
            await self._context.run(self.record)
        except OSError as error:  # the log and the peers have them, too
            self._context.log.warning("the members can't be recorded", reason=reason_of(error))


def _change(old: Seat | None, new: Seat) -> str:
    if old is None or old.name != new.name:
        return "member added"
    if old.text() != new.text():
        return "member moved"
    if old.is_voter == new.is_voter:
        return ""
    return "member promoted" if new.is_voter else "member demoted"
