"""Follows the log of a running cell through the admin ports, at whichever replica has it."""

import time
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from ...disk.tools.past import Gap, Past, Span, Tail, handle_of
from ...disk.undo import Base
from ...text import parse_address
from ..migrate.write.target import Target
from ..remote.query import Asker, Info, Member, file_sources, find_master
from ..remote.retries import NotYet
from ..undo.archive import master_of, past_of
from ..undo.files import Unreadable, past_at
from .objects import ENTRIES_MAX

OBJECT_BYTES = 8 << 20  # of entries, which a single large one may exceed
TIMEOUT_S = 4.0  # then another replica is asked
GAPS_MAX = 2  # at one replica and instance: a file may just have been renamed


class Offer(NamedTuple):
    """The files of a replica."""

    member: Member
    past: Past


class Follower:
    """The reading side of the archiver of one cell. Its methods raise NotYet and Unreadable while the cell fails."""

    def __init__(self, cell: Target) -> None:
        self.cell, self.master = cell, cell.info
        self.offer: Offer | None = None  # of the replica that it reads, as of the last round
        self.described_at = 0.0  # the monotonic time of that
        self._tail: Tail | None = None
        self._gaps = Counter[tuple[str, int]]()  # by replica and instance
        self._asker = Asker(TIMEOUT_S / 4, cell.login)

    def close(self) -> None:
        self._asker.close()
        self.cell.close()

    def ask_master(self) -> Info:
        """Return the INFO of the master, which holds its lease."""
        address = self.cell.addresses[0]
        info = self._asker.ask(address)
        if info is None or self.cell.stranger(address, info) or not find_master([info]) or not info["lease_held"]:
            info = master_of(self.cell)
        if not info["lease_held"]:
            raise NotYet(f"the master of cell {info['cell']} holds no lease")
        if info.get("generation") != self.master.get("generation"):
            self.leave()
        self.master = info
        return info

    def offers(self, committed: int) -> list[Offer]:
        """Return the replicas that have the log up to that instance, the best source first."""
        members = file_sources(master := self.master)
        active = f"{master.get('active_replicas')},{master['replica']}".split(",")
        heard = [member for member in members if member.name in active]
        found = [(member, past_of(member, master, self.cell, TIMEOUT_S)) for member in heard]
        offers = [Offer(member, past) for member, past in found if isinstance(past, Past) and past.meta.generation]
        if current := [offer for offer in offers if offer.past.manifest.chosen >= committed]:
            return current
        troubles = "; ".join(f"{member.name}: {past}" for member, past in found if isinstance(past, str))
        raise NotYet(f"no replica gives the latest entries{': ' * bool(troubles)}{troubles}")

    def leave(self) -> None:
        """Forget the replica, so that the next round chooses one."""
        self.offer = self._tail = None

    def begin(self, offers: list[Offer], instance: int) -> tuple[Base, int] | None:
        """Go on after that instance, from a base before it. Return that base and its log hash, if a replica has one."""
        for offer in offers:
            bases = [base for base in offer.past.manifest.files.bases if base.instance <= instance]
            if not bases or self._gaps[offer.member.name, instance] >= GAPS_MAX:
                continue
            try:
                self._tail = Tail(offer.past, bases[-1], handle_of(offer.past, bases[-1]))
            except Gap as error:
                self._gaps[offer.member.name, instance] += 1
                raise NotYet(f"{offer.member.name}: {error}") from None
            self.offer, self.described_at = offer, time.monotonic()
            return bases[-1], self._tail.hash
        return None

    def renew(self, committed: int) -> bool:
        """Ask the replica for its files again. Leave it, and return False, if it lags or has restarted."""
        if self.offer is None:
            return False
        member, before = self.offer
        try:
            past = past_at(parse_address(member.admin), self.cell.login, TIMEOUT_S)
        except Unreadable:
            self.leave()
            return False
        lives = {(each.cell_id, each.generation, each.disk_id, each.boots) for each in (past.meta, before.meta)}
        if len(lives) > 1 or past.manifest.chosen < committed:
            self.leave()
            return False
        self.offer, self.described_at = Offer(member, past), time.monotonic()
        return True

    def spans(self) -> Iterator[Span]:
        """Yield the entries that the replica had at this round, as much as fits into an object at a time."""
        assert self.offer is not None and self._tail is not None, "`begin` comes first"
        held: list[Span] = []
        try:
            for span in self._tail.read(self.offer.past):
                is_full = sum(len(one.data) for one in held) >= OBJECT_BYTES
                if held and (is_full or span.last - held[0].first >= ENTRIES_MAX):
                    yield _joined(held)
                held.append(span)
        except Gap, Unreadable:
            if held:
                yield _joined(held)
            raise
        if held:
            yield _joined(held)

    def note_gap(self, instance: int) -> None:
        """Note that the replica's log does not lead beyond that instance, and leave it."""
        if self.offer is not None:
            gaps = {place: count for place, count in self._gaps.items() if place[1] == instance}
            self._gaps = Counter(gaps) + Counter([(self.offer.member.name, instance)])
        self.leave()


def _joined(held: list[Span]) -> Span:
    # Empties the list.
    time_ms, data = max(span.time_ms for span in held), b"".join(span.data for span in held)
    span = held[0]._replace(last=held[-1].last, after=held[-1].after, time_ms=time_ms, data=data)
    held.clear()
    return span
