"""One run of a program on the log: its submissions, its values, its barriers, and what it knows of the master."""

from collections.abc import Callable
from typing import NamedTuple

from ..disk.progress import SESSION_BITS, TICKET_BITS
from ..interfaces import LogMember
from ..spec.levels import LEVEL_MAX
from ._values import ENTRY_BYTES_MAX, Intake
from .barriers import Barriers
from .delivery import Delivery
from .messages import ABOUT_MEMBERS, ANSWER, HEAD, QUESTION, STANDING
from .program import Program, ignore
from .submissions import Submissions


class Reign(NamedTuple):
    """A mastership, as far as a member knows."""

    master: int  # 0: there is none that it can reach
    epoch: int  # of that master, or else of the last one; see `Progress.token`


class Session:
    """Drives a member for a program. It has no I/O, and only its intakes may be used by other threads."""

    def __init__(
        self,
        cell_id: int,
        id: int,
        program: Program,
        *,
        wake: Callable[[], object],
        on_reign: Callable[[Reign], None],
        check: Callable[[], None],
        finishes_upgrade: bool = False,
    ) -> None:
        """Begin without a member; `restart` names one.

        `id` is a random number of SESSION_BITS bits. No other run on any member may have the same, not even on one that
        lost its directory: its values must never pass for this one's. `wake` asks for a turn, from any thread. `check`
        raises if the program must get nothing from this log.
        """
        self.values, self.waiting_barriers = Intake(wake), Intake(wake)
        self.submissions = Submissions(cell_id, id, self.values)
        self.program = program
        self.delivery = Delivery(id, self.submissions, program, check)
        self.barriers = Barriers(id, self.waiting_barriers, self.delivery, program)
        self.reign = Reign(0, 0)
        self.level = 0
        self.trusts_position = True  # see `Driven.commit_to_position`
        self.on_members: Callable[[int, int, bytes], None] = ignore
        self.on_standing: Callable[[int, int, int, bytes], None] = ignore
        self._on_reign = on_reign
        self._finishes_upgrade = finishes_upgrade

    def open(self) -> None:
        """Ask a program with its own files for their position, in its thread, before the first member."""
        if self.program.callbacks.on_sync is not None and (position := self.program.stored()).instance:
            self.delivery.ahead = position
            self.waiting_barriers.add(b"")  # which notices a log that will never get there

    def restart(self, member: LogMember, me: int) -> None:
        """Go on with this member, which has the id `me`. Its log comes out from the beginning."""
        self._note(Reign(0, self.reign.epoch))
        self.member, self.me, self.level = member, me, 0
        self._is_held = False
        self.delivery.restart(member)
        self.submissions.restart(member, me, self.delivery.progress)
        self.barriers.restart(member, me)

    def peer_opened(self, peer: int) -> None:
        """Send again what may have been lost with the last connection to this peer."""
        self.submissions.peer_opened(peer)
        self.barriers.peer_opened(peer)

    def go_on(self, wall_ms: int) -> bool:
        """Do all that a turn of the member has made possible. Return whether to call this after the next one anyway."""
        member, values, barriers = self.member, self.values, self.waiting_barriers
        values.is_awake = barriers.is_awake = True  # what other threads submit meanwhile is taken below
        master = member.master()
        if self.reign.master not in (0, master):
            self._note(Reign(0, self.reign.epoch))
        waits = self.delivery.go_on()
        if (is_full := self.program.is_full()) != self._is_held:
            member.hold_entries(is_full)
            self._is_held = is_full
        for peer, data in member.drain_heard():
            self._hear(peer, data)
        is_open = self.delivery.ahead is None
        waits |= bool(master) and is_open and not self._follow(master)
        waits |= self.level < LEVEL_MAX and self._watch_level(master)
        barriers.is_awake = False
        if not self.barriers.is_idle():
            waits |= self.barriers.go_on(master)
        values.is_awake = False
        if is_open and not is_full:  # so a master takes no more than its program can apply
            waits |= self.submissions.go_on(master, self.level, wall_ms)
        if master == self.me and max(self.delivery.awaited, self.barriers.awaited) > self.submissions.told:
            self.submissions.told = member.chosen()
            member.tell_commit()
        return waits

    def close(self, cause: BaseException | None = None) -> None:
        """End all futures, and all later ones, with that cause."""
        self.values.cause = self.waiting_barriers.cause = cause
        for part in self.program, self.submissions, self.values, self.barriers, self.waiting_barriers:
            part.close()
        self._note(Reign(0, self.reign.epoch))

    def _hear(self, peer: int, data: bytes) -> None:
        if not HEAD.size <= len(data) <= HEAD.size + ENTRY_BYTES_MAX:
            return  # no member sends that
        first, session, ticket = HEAD.unpack_from(data)
        body = data[HEAD.size :]
        if not session >> SESSION_BITS and not ticket >> TICKET_BITS:
            self.submissions.hear(first, session, ticket, body)
        elif session == QUESTION:
            self.barriers.hear_question(peer, first, ticket)
        elif session == ANSWER:
            self.barriers.hear_answer(first, ticket, int.from_bytes(body, "little"))
        elif session == ABOUT_MEMBERS:
            self.on_members(peer, ticket, body)
        elif session == STANDING:
            self.on_standing(peer, first, ticket, body)

    def _follow(self, master: int) -> bool:
        # Returns whether the reign is that master's. A member hears of a master before the entry of its epoch, and one
        # that catches up passes old epochs, perhaps of the same master.
        progress, reign = self.delivery.progress, self.reign
        is_known = master == progress.master() and progress.token >= reign.epoch
        if is_known and (reign.master or self.member.is_caught_up()):
            self._note(Reign(master, progress.token))
        return self.reign.master == master

    def _note(self, reign: Reign) -> None:
        if reign != self.reign:
            self.reign = reign
            self._on_reign(reign)

    def _watch_level(self, master: int) -> bool:
        # Returns whether this master is raising the level.
        levels = self.member.levels()
        self.level = levels.current
        if self._finishes_upgrade and master == self.me and levels.current < levels.supported:
            self.member.raise_level()
            return True
        return False
