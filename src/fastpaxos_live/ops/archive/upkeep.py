"""The bases of the history that an archiver stores: it adds them, watches them, and removes the old ones."""

import math
import time
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import redis

from ...disk.tools.past import BadBase, Gap
from ...disk.undo import Base
from ...text import parse_address
from ..errors import CommandFailed
from ..migrate.write.target import Target
from ..remote.query import Asker, Member
from ..undo.files import past_at
from .audit import Audit
from .bases import copy_base, expire
from .follower import TIMEOUT_S, Offer
from .generation import Generation, Note
from .objects import NUMBER, Damaged, name_of
from .origins import Origin, founded_ms

EXPIRE_S = 3600.0
COPY_RETRY_S = 60.0
ASK_AGAIN_S = 600.0  # for a snapshot that was refused, or of a cell that has no new entries
BASE_AUDIT_S, LOG_AUDIT_S = 30.0, 600.0  # the second one lists the log
BASE_TIMES = 2  # a new base follows when the log since the last one is so many times as large


class Options(NamedTuple):
    """How much an archive keeps."""

    keep_s: float = 0.0  # 0: all
    base_s: float = 86_400.0  # the age at which a base is followed by a new one
    base_log_bytes: int = 1 << 30  # the least log that leads to a base before that


@dataclass
class Counts:
    """What the archiver of a cell has done."""

    complete_at: float  # the monotonic time up to which the archive is known to have all that was committed
    instance: int = 0  # of the tip
    base_ms: int = 0  # the time of the newest base; 0 while it or its log is lost
    uploaded_bytes: int = 0
    gaps: int = 0
    errors: int = 0
    is_current: bool = False  # it has caught up once

    @property
    def lag_s(self) -> float:
        """The age of the oldest committed entry that may not be archived."""
        return max(0.0, time.monotonic() - self.complete_at)


class Shared(NamedTuple):
    """What an archiver keeps from one history to the next."""

    cell: Target
    options: Options
    counts: Counts
    log: Any
    thread: Executor
    go_on: Callable[[], None]  # raises when the process ends


class Upkeep:
    """Does one thing at a time, in a thread, while the archiver goes on with the entries."""

    def __init__(self, generation: Generation, origin: Origin, shared: Shared) -> None:
        self.generation, self._origin = generation, origin
        self._cell, self._options, self._counts, self._log, self._thread, self._go_on = shared
        self.note: Note | None = None  # of the newest base
        self.log_bytes = 0  # since that one, as far as this process has seen
        self._needed: int | None = None  # after a loss: the least instance of a base that makes up for it
        self._bad_bases: set[tuple[str, int]] = set()
        self._audit, self._task = Audit(generation), Future[None]()
        self._task.set_result(None)
        self._expired_at = self._base_seen_at = self._log_seen_at = self._asked_at = -math.inf
        self._asked_tip: int | None = None  # when it last asked for a snapshot; None: that was refused
        self._copies_from = 0.0  # a failed copy may have taken the space that the log needs

    @property
    def has_loss(self) -> bool:
        """Whether it has counted a loss, and waits for the base that makes up for it."""
        return self._needed is not None

    @property
    def base_ms(self) -> int:
        """The time of the newest base, or 0 if a restore can't count on it."""
        if self.note is None or self.has_loss:
            return 0
        return self.note.head.time_ms if self.note.head.last else founded_ms(self._origin.founding)

    def take_note(self, note: Note | None) -> None:
        """Take the newest base that the store has."""
        if note is not None and note != self.note and note.head.last >= (self._needed or 0):
            self._needed = None
        self.note, self.log_bytes = note, 0
        self._base_seen_at = self._log_seen_at = -math.inf

    def bases(self, offers: list[Offer]) -> list[tuple[Offer, Base]]:
        """Return the snapshots of these replicas that are not known to be damaged."""
        found = ((offer, base) for offer in offers for base in offer.past.manifest.files.bases)
        return [(offer, base) for offer, base in found if (offer.member.name, base.instance) not in self._bad_bases]

    def copy(self, offer: Offer, base: Base, go_on: Callable[[], None], follows_gap: bool = False) -> Note:
        """Add a base. Raises Gap, CommandFailed."""
        self._log.info("copying a base", replica=offer.member.name, instance=base.instance, bytes=base.size)
        past = past_at(parse_address(offer.member.admin), self._cell.login, 2 * TIMEOUT_S)  # a reader of its own
        try:
            note = copy_base(self.generation, past, base, follows_gap, go_on, self._origin, self.note)
        except BadBase, Damaged:
            self._bad_bases.add((offer.member.name, base.instance))
            raise
        self.note, self.log_bytes, self._needed = note, 0, None
        self._counts.uploaded_bytes += note.about.size
        return note

    def step(self, tip: int, offer: Offer | None, master_s: float) -> None:
        """Begin what is due. Without the offer of a replica, no base is added. `master_s` is the master's wall time."""
        if self._task.done() and self.note is not None:
            self._task.result()
            if (work := self._due(self.note, tip, offer, min(master_s, time.time()))) is not None:
                self._task = self._thread.submit(self._try, work)

    def _due(self, note: Note, tip: int, offer: Offer | None, wall_s: float) -> Callable[[], None] | None:
        # With the earlier of two clocks, one that is ahead removes nothing early.
        now, options = time.monotonic(), self._options
        if options.keep_s and now >= self._expired_at + min(EXPIRE_S, options.keep_s):
            self._expired_at = now
            return partial(self._expire, wall_s - options.keep_s)
        least = note.head.last + 1 if self._needed is None else self._needed
        if offer is not None and least <= tip and now >= self._copies_from:
            newer = [base for _, base in self.bases([offer]) if least <= base.instance <= tip]
            is_old = wall_s - self.base_ms / 1000 >= options.base_s
            is_long = self.log_bytes >= max(options.base_log_bytes, BASE_TIMES * note.about.size)
            if newer and (is_old or is_long or not note.head.last):
                return partial(self._renew, offer, newer[-1])
            wait_s = ASK_AGAIN_S if self._asked_tip in (None, tip) else min(COPY_RETRY_S, options.base_s)
            if is_old and now >= self._asked_at + wait_s:
                self._asked_at, self._asked_tip = now, tip
                return partial(self._ask_for_snapshot, offer.member)
        if now >= self._base_seen_at + min(BASE_AUDIT_S, options.base_s):
            self._base_seen_at = now
            return partial(self._look, note, tip)
        return None

    def _try(self, work: Callable[[], None]) -> None:
        try:
            work()
        except (CommandFailed, Gap, redis.RedisError) as error:
            self._counts.errors += 1
            self._log.warning("a base was not copied, checked or removed", reason=str(error))
            self._copies_from = time.monotonic() + min(COPY_RETRY_S, self._options.base_s)

    def _finds_newer(self) -> bool:
        """Take the base that another archiver has added, and return whether there is one."""
        after = name_of(self.note.head.last if self.note else 0)
        if names := [*filter(NUMBER.fullmatch, self.generation.names("note", after))]:
            self.take_note(self.generation.note(names[-1]))
        return bool(names)

    def _renew(self, offer: Offer, base: Base) -> None:
        if not self._finds_newer():
            self.copy(offer, base, self._go_on)
            self._asked_at = -math.inf

    def _ask_for_snapshot(self, member: Member) -> None:
        if self._finds_newer():
            return
        with closing(Asker(TIMEOUT_S, self._cell.login)) as asker:
            if (info := asker.ask(member.client)) is None:
                raise CommandFailed(asker.no_answer(member.client))
            if info["rdb_last_bgsave_status"] != "ok":
                self._log.warning("a base is due, and the last snapshot has failed", replica=member.name)
            try:
                if not info["rdb_bgsave_in_progress"]:
                    asker.connection(member.client).execute_command("BGSAVE", "SCHEDULE")
            except redis.exceptions.NoPermissionError:
                self._asked_tip = None
                self._log.warning(
                    "a base is due, but this user may not ask for a snapshot, so a restore takes ever longer: "
                    "give it +bgsave, or set `[limits] snapshot_s`"
                )
            else:
                self._log_seen_at = time.monotonic()  # that log may be long, and is about to be replaced

    def _look(self, note: Note, tip: int) -> None:
        try:
            self._audit.check_base(note)
            if time.monotonic() >= self._log_seen_at + min(LOG_AUDIT_S, self._options.base_s):
                self._log_seen_at = time.monotonic()
                self._audit.check_log(note, tip, self._go_on)
                self._needed = None
        except Damaged as error:
            # The retention of another archiver may have removed them, or this one has just noticed it, too.
            if not self._finds_newer() and self.note is note and not self.has_loss:
                self._needed, self._asked_at = tip, -math.inf
                self._counts.gaps += 1
                reason = f"{self.generation.url}: {error}"
                self._log.error("the archive has lost objects, so a new base follows", reason=reason)

    def _expire(self, before_s: float) -> None:
        if count := expire(self.generation, round(1000 * before_s), self._go_on):
            self._log.info("removed old objects", count=count)
