"""Keeps the archive of one cell up to date. It has no state but the store's, so several may run at once.

The *tip* is the last entry that the archive has, in an object of the log or in a base. Entries are only added right
after it, so it can always be restored. Where the cell has none there any more, a new base moves the tip first.
"""

import math
import re
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from threading import Event

import redis
import structlog

from ...codec.times import shifted
from ...disk.tools.past import Gap, Span
from ...text import parse_address
from ..backup.snapshot import take
from ..errors import CommandFailed
from ..migrate.write.target import Target
from ..readers import TooOld, check_level
from ..remote.identity import is_older
from ..remote.query import Asker, members_of
from ..remote.retries import NotYet
from ..undo.files import Unreadable, past_at
from ..words import time_text
from .follower import TIMEOUT_S, Follower, Offer
from .generation import Generation, numbers_in
from .objects import NUMBER, Damaged, Head, Kind, Missing, fork_of
from .origins import (
    FOUNDING_ENTRIES,
    Origin,
    began_at_replica,
    founded_ms,
    founding_of_replica,
    is_other_founding,
    last_founding,
)
from .store import Store, StoreFailed
from .upkeep import BASE_TIMES, COPY_RETRY_S, EXPIRE_S, Counts, Options, Shared, Upkeep

__all__ = ["BASE_TIMES", "COPY_RETRY_S", "EXPIRE_S", "Archiver", "Counts", "FoundedAnew", "Options", "OtherHistory"]

ROUND_S = 1.0  # so there is at most one small object a second
RETRY_S = 0.25
MARK_S = 30.0  # between two marks of the end
ASK_S, ASK_MAX_S = 1.0, 600.0  # between two snapshots that it asks for, doubled while none of them helps
LAST_ROUND_S = 8.0  # after a stop, for what the cell has committed by then


class OtherHistory(CommandFailed):
    """The archive has other entries than the cell."""


class FoundedAnew(OtherHistory):
    """The cell has only the id in common with the one in the archive."""


class _Stopped(Exception):
    """The process ends."""


class Archiver:
    """The archiver of one cell, which runs in a thread of its own."""

    def __init__(self, cell: Target, store: Store, options: Options, stop: Event) -> None:
        self.name, self.follower = str(cell.info["cell"]), Follower(cell)
        self.counts = Counts(time.monotonic())
        self.wanted: int | None = None  # after a stop: the last instance that the cell had committed by then
        self._store, self._stop = store, stop
        self._ends_at = math.inf  # the monotonic time at which the last round is given up
        self._log = structlog.get_logger().bind(cell=self.name)
        self._generation: Generation | None = None
        self._upkeep: Upkeep | None = None  # of that generation
        self._cell_generation = 0  # the cell's own number for it
        self._founding = 0  # of the cell, once the archive is known to fit it
        self._fork = 0  # how many histories of that generation come before it
        self._tip = 0
        self._hash: int | None = None  # of the log up to the tip; None: only a new base can follow
        self._tip_head: Head | None = None  # of the object that ends with the tip
        self._samples = deque[tuple[int, float]](maxlen=2)  # the master's commit index, and when it was asked
        self._marked_at = -math.inf
        self._master_ahead_s = 0.0  # its wall time, less the monotonic time here
        self._reading, self._keeping = ThreadPoolExecutor(1), ThreadPoolExecutor(1)
        self._shared = Shared(cell, options, self.counts, self._log, self._keeping, self._end_upkeep)
        self._trouble = ""
        self._asks_from, self._ask_s = 0.0, ASK_S

    @property
    def is_complete(self) -> bool:
        """Whether the archive has all that the cell had committed when the archiver was told to stop."""
        return self.wanted is not None and self.wanted <= self._tip and self._hash is not None

    def run(self) -> None:
        """Archive until `stop` is set, and then what the cell has committed by then. Raises OtherHistory, TooOld."""
        try:
            while not self.is_complete:
                began = time.monotonic()
                try:
                    self._retried(self._round)
                except OtherHistory as error:
                    if isinstance(error, FoundedAnew) or not self._may_lose_writes():
                        raise
                    self._begin_fork()
                if not self.is_complete:
                    self._pause(began + (RETRY_S if self._stop.is_set() else ROUND_S) - time.monotonic())
        except _Stopped:
            pass
        finally:
            self._stop.set()
            self._reading.shutdown()
            self._keeping.shutdown()
            self.follower.close()

    def _may_lose_writes(self) -> bool:
        # Other cells that lose writes in a crash stop until `recover` has begun a generation.
        master = self.follower.master
        return master["fsync"] != "always" and sum(member.is_voter for member in members_of(master)) == 1

    def _begin_fork(self) -> None:
        self._log.error("the cell has lost archived writes, so a new history begins", after=self._tip)
        self.counts.gaps += 1
        self._generation, self._fork, self.wanted = None, self._fork + 1, None
        self._samples.clear()
        self.follower.leave()

    def _pause(self, seconds: float = 0.0) -> None:
        """Wait. The first call that sees the stop begins the time of the last round."""
        if self._ends_at < math.inf:
            time.sleep(max(0.0, seconds))
        elif self._stop.wait(seconds):
            self._ends_at, self._marked_at = time.monotonic() + LAST_ROUND_S, -math.inf
        if time.monotonic() > self._ends_at:
            raise _Stopped

    def _end_upkeep(self) -> None:
        if self._stop.is_set():
            raise _Stopped

    def _retried[T](self, attempt: Callable[[], T]) -> T:
        while True:
            try:
                result = attempt()
            except OtherHistory, TooOld:
                raise
            except (CommandFailed, Gap, redis.RedisError) as error:
                self._complain(error)
                if isinstance(error, StoreFailed):  # it may be full
                    self._keep_up(may_copy=False)
                self._pause(RETRY_S)
            else:
                if self._trouble:
                    self._trouble = ""
                    self._log.info("archiving again", instance=self._tip)
                return result

    def _complain(self, error: Exception) -> None:
        self.counts.errors += 1
        if (kind := re.sub(r"[0-9.]+\w*", "", str(error))) != self._trouble:  # a lasting failure is logged once
            self._trouble = kind
            self._log.warning("trying again", reason=str(error))

    # --- one round
    def _round(self) -> None:
        follower, asked_at = self.follower, time.monotonic()
        before = follower.offer and follower.offer.past.manifest  # its clock was read before the master is asked
        is_last = self._ends_at < math.inf
        committed = self._committed()
        earlier = self._samples[-1][0] if self._samples else 0  # a follower learns of a commit a little later
        if committed < self._tip:
            follower.leave()  # `_begin` finds out why
        is_mark_due = asked_at >= self._marked_at + MARK_S
        if (committed > self._tip or is_mark_due) and not self._is_in_place():
            return
        if not follower.renew(min(earlier, committed)):
            before = None
            self._begin(follower.offers(min(earlier, committed)), committed)
        self._samples.append((committed, asked_at))
        if is_last and self.wanted is None:
            self.wanted = committed
        try:
            for span in self._ahead(follower.spans()):
                self._pause()
                self._retried(partial(self._add, span))
        except Gap:
            follower.note_gap(self._tip)
            raise
        except Unreadable:
            follower.leave()
            raise
        self._note_complete()
        if self._hash is not None:
            self._asks_from, self._ask_s = 0.0, ASK_S
        if before is not None and committed == self._tip and self._hash is not None and is_mark_due:
            self._mark(shifted(before.now_ms, before.offset_ms), before.offset_ms)
        self._keep_up()

    def _committed(self) -> int:
        try:
            master = self.follower.ask_master()
        except NotYet:
            self._check_stranger()
            raise
        check_level(master)
        self._master_ahead_s = master["server_time_usec"] / 1e6 - time.monotonic()
        return int(master["instance_committed"])

    def _ahead(self, spans: Iterator[Span]) -> Iterator[Span]:
        # Reads the next entries while the last ones are uploaded.
        following = self._reading.submit(next, spans, None)
        while (span := following.result()) is not None:
            following = self._reading.submit(next, spans, None)
            yield span

    def _note_complete(self) -> None:
        counts = self.counts
        for committed, asked_at in self._samples:
            if committed <= self._tip:
                counts.complete_at = max(counts.complete_at, asked_at)
                if not counts.is_current:
                    self._log.info("the archive is up to date", instance=self._tip)
                counts.is_current = True

    # --- the founding
    def _check_founding(self, offer: Offer) -> None:
        """Fail unless the archive is that of this replica's cell. Raises FoundedAnew, NotYet."""
        meta, founding = offer.past.meta, founding_of_replica(offer.past)
        if founding and (founding, meta.generation) == (self._founding, self._cell_generation):
            return
        own, known = 0, set[int]()
        for number, root in numbers_in(self._store, meta.cell_id).items():
            generation = Generation(self._store, meta.cell_id, number)
            if found := last_founding(generation, generation.notes()[0])[0]:
                known.add(found)
                own = found if root == meta.generation else own
        if known and not founding and offer.past.manifest.chosen < FOUNDING_ENTRIES:
            raise NotYet(f"cell {self.name} has not stated its founding yet")
        if known and all(is_other_founding(founding, each) for each in ([own] if own else known)):
            raise self._founded_anew(founding)
        if is_other_founding(founding, self._founding):  # the archive was emptied for it
            self._generation, self._fork = None, 0
            self._samples.clear()
        self._founding = founding

    def _check_stranger(self) -> None:
        """Fail if a cell that was founded anew has the addresses. Tools pass over it, as of an earlier generation."""
        cell = self.follower.cell
        if not self._founding or not cell.info.get("generation"):
            return
        with closing(Asker(login=cell.login)) as asker:
            infos = asker.ask_all(members_of(self.follower.master))
        for info in infos:
            if info and info["lease_held"] and is_older(info, cell.info):
                admin = next(member.admin for member in members_of(info) if member.name == info["replica"])
                founding = founding_of_replica(past_at(parse_address(admin), cell.login, TIMEOUT_S))
                if is_other_founding(founding, self._founding):
                    raise self._founded_anew(founding)

    def _founded_anew(self, founding: int) -> FoundedAnew:
        when = f" at {time_text(founded_ms(founding))}" * bool(founded_ms(founding))
        return FoundedAnew(
            f"cell {self.name} was founded anew{when}: {self._store.url} has the data of another cell with its id",
            "If the replicas have lost that data, stop them and `restore` it. Otherwise give this cell a new URL.",
        )

    # --- the tip
    def _begin(self, offers: list[Offer], committed: int) -> None:
        """Choose a replica that has the entries after the tip, or else begin with a new base."""
        meta, master = offers[0].past.meta, self.follower.master
        self._check_founding(offers[0])
        if self._generation is None or self._cell_generation != meta.generation:
            self._fork *= self._cell_generation == meta.generation
            folders = self._store.folders(f"{meta.cell_id:016x}")
            while f"{fork_of(meta.generation, self._fork + 1):016x}" in folders:
                self._fork += 1
            generation = Generation(self._store, meta.cell_id, fork_of(meta.generation, self._fork))
            began_ms = began_at_replica(offers[0].past, master["epoch"] if master["serving"] else 0)
            self._find_tip(upkeep := Upkeep(generation, Origin(self._founding, began_ms), self._shared))
            self._generation, self._upkeep, self._cell_generation = generation, upkeep, meta.generation
            self._marked_at = -math.inf
            self._log.info("archiving", to=generation.url, instance=self._tip)
            committed = int(self.follower.ask_master()["instance_committed"])  # another archiver may have gone on
        if committed < self._tip:
            raise self._other_history(f"the cell has only {committed} instances")
        offers = [offer for offer in offers if offer.past.meta.generation == meta.generation]
        found = None if self._hash is None else self.follower.begin(offers, self._tip)
        if found is None:
            self._begin_anew(offers)
            found = self.follower.begin(self.follower.offers(self._tip), self._tip)
        if found is None:
            raise NotYet("the cell has compacted its log while the base was copied: raise `[limits] undo_bytes`")
        if found[0].instance == self._tip and found[1] != self._hash:
            raise self._other_history(f"their logs differ up to instance {self._tip}")

    def _is_in_place(self) -> bool:
        """Return whether the store still has the base and the tip. If not, find the tip again.

        A mount may have gone or come back, somebody may have emptied the bucket, or another archiver has gone on.
        """
        generation, upkeep, tip, tip_head = self._generation, self._upkeep, self._tip, self._tip_head
        if generation is None or upkeep is None or (note := upkeep.note) is None or tip_head is None:
            return True
        try:
            for head in {note.head, tip_head}:
                if generation.read(head.name, only_head=True)[0].after != head.after:
                    raise Damaged(f"{head.name} was replaced")
        except Damaged as error:
            self.follower.leave()
            is_counted = upkeep.has_loss
            self._find_tip(upkeep)
            if (self._tip < tip or upkeep.note is None) and not is_counted and not upkeep.has_loss:
                self.counts.gaps += 1
                self._log.error("the archive has lost objects", reason=f"{generation.url}: {error}", instance=self._tip)
            return False
        return True

    def _find_tip(self, upkeep: Upkeep) -> None:
        generation = upkeep.generation
        notes, damages = generation.notes()
        note = notes[-1] if notes else None
        tip, tip_head = (note.head.last, note.head) if note else (0, None)
        firsts = generation.firsts(tip)
        try:
            if firsts and note and (head := generation.span(firsts[-1])[0]).last >= tip:
                tip, tip_head = head.last, head
                self.counts.complete_at = time.monotonic() - max(0.0, time.time() - head.time_ms / 1000)
        except Damaged as error:
            damages.append(error)
            if firsts[-1] > tip:
                tip, tip_head = firsts[-1] - 1, None
        upkeep.take_note(note)  # only now: the store may have failed
        self._set_tip(tip, tip_head)
        for damage in damages:
            self._log.error("an object is damaged", reason=f"{generation.url}: {damage}")
        self.counts.base_ms = upkeep.base_ms

    def _set_tip(self, instance: int, head: Head | None) -> None:
        self._tip, self._tip_head, self.counts.instance = instance, head, instance
        self._hash = None if head is None else head.after

    def _begin_anew(self, offers: list[Offer]) -> None:
        upkeep = self._upkeep
        assert upkeep is not None
        tip, is_first = self._tip, upkeep.note is None
        self._find_tip(upkeep)
        if self._tip > tip and self._hash is not None:  # another archiver has gone on
            return
        bases = [pair for pair in upkeep.bases(offers) if is_first or pair[1].instance > self._tip]
        if not bases:
            if time.monotonic() >= self._asks_from:
                self._ask_for_snapshot(offers[0])
            raise NotYet(f"no replica has the entries after instance {self._tip}, so it waits for a snapshot")
        note = upkeep.copy(*max(bases, key=lambda pair: pair[1].instance), self._pause, follows_gap=not is_first)
        self.counts.base_ms = upkeep.base_ms
        if not is_first:
            self.counts.gaps += 1
            self._log.error("the archive has a gap, and goes on with a new base", after=tip, until=note.head.last)
        self._set_tip(note.head.last, note.head)

    def _ask_for_snapshot(self, offer: Offer) -> None:
        try:
            take(offer.member.client)
        finally:
            self._asks_from, self._ask_s = time.monotonic() + self._ask_s, min(2 * self._ask_s, ASK_MAX_S)

    def _add(self, span: Span) -> None:
        """Add those of these entries that the archive lacks."""
        generation, offer = self._generation, self.follower.offer
        assert generation is not None and offer is not None and self._upkeep is not None
        manifest = offer.past.manifest
        while span.last >= self._tip and self._hash is not None:
            span = span.split(self._tip)[1]
            if span.before != self._hash:
                raise self._other_history(f"their logs differ up to instance {self._tip}")
            if not span.data:
                break
            place = generation.cell_id, generation.generation, span.first, span.last, span.before, span.after
            head: Head | None
            head = Head(Kind.LOG, *place, shifted(span.time_ms, manifest.offset_ms), manifest.offset_ms)
            if generation.create(head, span.data):
                self.counts.uploaded_bytes += len(span.data)
            elif (head := self._winner(generation, span.first)) is None:
                break
            self._set_tip(head.last, head)
        self._upkeep.log_bytes += len(span.data)
        if span.last >= self._tip:
            age_s = max(0, manifest.now_ms - span.time_ms) / 1000
            self.counts.complete_at = max(self.counts.complete_at, self.follower.described_at - age_s)

    def _winner(self, generation: Generation, first: int) -> Head | None:
        # Returns the header of an object that another archiver has created, or an attempt of this one.
        try:
            head, _ = generation.span(first)
        except Missing as error:  # S3 also refuses a write while another one is under way
            raise NotYet(f"{generation.url}: {error}") from None
        except Damaged as error:
            self._log.error("an object is damaged", reason=f"{generation.url}: {error}")
            self._set_tip(self._tip, None)
            return None
        if head.before != self._hash:
            raise self._other_history(f"{head.name} continues another log")
        return head

    def _other_history(self, why: str) -> OtherHistory:
        assert self._generation is not None
        return OtherHistory(
            f"{self._generation.url} has another history than cell {self.name}, up to instance {self._tip}: {why}",
            "A copy of the cell may be archived there, such as a drill. Give this cell an archive of its own.",
        )

    # --- upkeep
    def _mark(self, time_ms: int, offset_ms: int) -> None:
        """Record that the log ended with the tip at that time, in place of the earlier marks."""
        generation, tip, hash = self._generation, self._tip, self._hash
        assert generation is not None and hash is not None
        head = Head(Kind.END, generation.cell_id, generation.generation, tip + 1, tip, hash, hash, time_ms, offset_ms)
        generation.create(head)
        self._marked_at = time.monotonic()
        with suppress(StoreFailed):  # the archiver may lack the right to delete
            for name in generation.names("end"):
                if f"end/{name}" < head.name and all(map(NUMBER.fullmatch, name.split("."))):
                    with suppress(Damaged):  # it is foreign, or another archiver has removed it
                        generation.read(f"end/{name}")
                        generation.store.remove(generation.path(f"end/{name}"))

    def _keep_up(self, *, may_copy: bool = True) -> None:
        if self._hash is None and may_copy:
            self.follower.leave()
        if self._generation is not None and self._upkeep is not None and not self._stop.is_set():
            master_s = time.monotonic() + self._master_ahead_s  # no round ends while the store is full
            self._upkeep.step(self._tip, self.follower.offer if may_copy else None, master_s)
            self.counts.base_ms = self._upkeep.base_ms
