"""Keeps a cell a copy of the source: loads the dumps, applies the streams, and resumes or begins anew after a break."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

import redis
from xxhash import xxh3_64_hexdigest

from ....text import InputError
from ... import feedback
from ...errors import CommandFailed
from ..batch import count_of
from ..read.server import announce_setting
from ..read.tally import Tally
from ..selection import Selection
from . import load
from .cell import Notes, Position, Refused
from .cells import ABANDON, Destinations
from .extras import check_whole, libraries_at, mirror_libraries
from .link import Link
from .progress import Progress
from .recopy import Recopier
from .sieve import Sieve
from .source import Mark, Shard, Source
from .steps import COMMANDS_MAX, FLUSHES, FUNCTION, IDEMPOTENT, MIGRATIONS, Anew, Step, Stopped, described
from .stream import Stream

WAIT_S = 0.1  # for news, at a time
RETRY_S = 60.0  # for a source that is away
PAUSE_S = 0.5  # between two attempts
POLL_S = 0.5  # between two looks at the masters' roles and replicas
LAYOUT_S = 5.0  # between two looks at a cluster's slots
BEHIND_MS_MAX = 10_000  # of the source's clock
NO_BACKLOG = "the source no longer has the writes since the cell's position; raise its repl-backlog-size"
RESELECTED = "the cell's copy was made with other options --match, --exclude or --db"


class Copy:
    """The one process that moves the cells' positions. Each method raises CommandFailed."""

    def __init__(
        self, source: Source, cells: Destinations, progress: Progress, selection: Selection, *, with_libraries: bool
    ) -> None:
        self.source, self.cells, self.progress, self.with_libraries = source, cells, progress, with_libraries
        self.streams: list[Stream] = []
        self.sieve = Sieve(selection)
        self.recopier = Recopier(
            source, self.sieve, cells.longest, self.reach, lambda step: self._apply(step, self._position))
        self.may_recover = True  # else a break of a link is raised, as RedisError or Anew
        self.linked_at = 0.0  # monotonic
        self._selected = "" if selection.is_all else xxh3_64_hexdigest(repr(selection).encode())
        self._may_replace = False  # a copy that it has resumed
        self._failed: set[bytes] = set()  # the names of commands that the cell could not repeat
        self.has_only_held = False  # it has set the cell's first position, and changed no key yet
        self._position = Position("", [])  # that all cells have reached
        self._links: list[Link] = []
        self._arrived = threading.Event()
        self._commands_max = COMMANDS_MAX
        self._looked_at = self._polled_at = time.monotonic()
        self._has_named_producers = False

    def survey(self, may_replace: bool) -> None:
        """Read the cells' positions, and find the source's masters by them. Raises RedisError, too."""
        self.cells.look()
        position = next(filter(None, self.cells.positions), None)
        if position and not (may_replace and self.source.family.named_is_master()):
            self.source.family.load([*position.notes.family])
            self.source.ids = {position.marks[0].id} if len(position.marks) == 1 else set()
        self.source.survey()

    def check(self, may_replace: bool) -> None:
        """Fail unless the cells may get this copy, by their positions at the survey."""
        if (position := self.cells.least()) is None:
            self._check_own_keys()
        elif not may_replace:
            self._check_kinship()
            if position.marks and position.notes.selection != self._selected:
                raise CommandFailed(f"{RESELECTED}: give the same ones, or begin anew with --replace")

    def forecast(self) -> None:
        """Say what `start` would do with a copy that the cells have."""
        if position := self.cells.least():
            try:
                self._check_resumable(position)
                feedback.say("the copy would be resumed")
            except Anew as anew:
                keys = sum(cell.count_keys() for cell in self.cells.all)
                feedback.say(f"the copy's {keys} keys would be deleted, and it would begin anew: {anew}")

    def start(self, may_replace: bool) -> None:
        """Resume the cell's copy, or load a new one, after the survey. Raises RedisError, too."""
        self.check(may_replace)  # before the claim, which ends a process that follows the right source
        self.cells.claim()
        if (position := self.cells.least()) is None:  # only the claim tells: a cutover may just have ended the copy
            self._check_own_keys()
        self._position, self._may_replace = position or self._position, may_replace
        self.sieve.stale = {
            (database, key.encode("latin-1")) for one in self.cells.positions if one
            for database, key in one.notes.stale}
        try:
            self._open()
        except redis.RedisError as error:
            self.recover(error)

    def _check_own_keys(self) -> None:
        # No option deletes these: a command that is repeated after the cutover would carry it.
        keys = sum(cell.count_keys() for cell in self.cells.all)
        libraries = len({name for cell in self.cells.all for name in libraries_at(cell)}) * self.with_libraries
        if (keys or libraries) and self.cells.is_partly_ended:
            raise CommandFailed(
                "only some cells have an unfinished copy: its cutover or --abandon was interrupted, or a cell was "
                f"added. {ABANDON} ends it in all cells and keeps the keys, which `compare` can check")
        if keys or libraries:
            what = "cell" if len(self.cells.all) == 1 else "cluster"
            raise CommandFailed(
                f"the {what} has {keys} keys and {libraries} libraries of its own, and after a cutover these are the "
                f"only current ones. A copy needs an empty {what}")

    def close(self) -> None:
        """Close the links."""
        while self._links:
            self._links.pop().close()
        self.streams = []

    def advance(self) -> None:
        """Apply one step of each stream, or wait a little for one."""
        self._surely(self._advance)

    def catch_up(self, until: float = float("inf")) -> None:
        """Apply all that the source has done by now. Raises TimeoutError at that monotonic time."""
        def attempt() -> bool:
            offsets = [shard.offset() for shard in self.source.shards]
            if [shard.id for shard in self.source.shards] != [stream.mark.id for stream in self.streams]:
                raise redis.ConnectionError("it has begun another stream")  # the client reconnects silently
            while any(stream.mark.offset < offset for stream, offset in zip(self.streams, offsets, strict=True)):
                if time.monotonic() > until:
                    raise TimeoutError
                self._advance()
            return True

        while not self._surely(attempt):
            pass

    def reach(self, shard: Shard, id: str, offset: int) -> None:
        """Apply a master's stream up to just that offset. Raises RedisError and Anew, too."""
        stream = self.streams[self.source.shards.index(shard)]
        if id != stream.mark.id or offset < stream.mark.offset:
            raise redis.ConnectionError(f"{shard.url} has begun another stream")
        while stream.mark.offset < offset:
            if not (step := self._follow(stream, offset)):
                self.wait()
            self.progress.follow(len(step.commands) if step else 0, self._waiting_bytes())

    def wait(self) -> None:
        """Wait a little for news from a link."""
        self._arrived.wait(WAIT_S)
        self._arrived.clear()

    # --- breaks
    def _surely[T](self, work: Callable[[], T]) -> T | None:
        # Returns None if it had to link up again instead.
        try:
            return work()
        except (redis.RedisError, Anew) as error:
            if not self.may_recover:
                raise
            self.recover(error)
            return None

    def recover(self, cause: Exception) -> None:
        """Find the masters again, and resume or begin anew."""
        until, said = 0.0, ""
        while True:
            self.close()
            if not isinstance(cause, Anew) and str(cause) != said:
                feedback.warn(f"{self.source.url}: {(said := str(cause))}; trying again")
            try:
                self.source.survey()
                self._check_kinship()
                self._open(cause if isinstance(cause, Anew) else None)
                return
            except redis.RedisError as error:
                until = until or time.monotonic() + RETRY_S  # the first attempt may have been a long load
                if time.monotonic() > until or isinstance(error, redis.AuthenticationError | redis.ResponseError):
                    raise CommandFailed(f"{self.source.url}: {error}") from None
                cause = cause if isinstance(cause, Anew) else error
                time.sleep(PAUSE_S)

    def _check_kinship(self) -> None:
        for position in filter(None, self.cells.positions):
            self._check_kinship_of(position)

    def _check_kinship_of(self, position: Position) -> None:
        # After a restart without its data, say, the cell may have the only copy.
        known = [any(shard.knows(mark) for shard in self.source.shards) for mark in position.marks]
        if known and not (all(known) if position.layout == self.source.layout else any(known)):
            raise CommandFailed(
                f"the cell's copy is not from the data that {self.source.url} has now: that is another server, or was "
                f"restarted, or has had no replica for long. --replace begins anew, and {ABANDON} keeps the keys")
        # Failovers often lose the last writes, and nobody is there to decide.
        for shard in () if self.source.family.has_failed_over else self.source.shards:
            if any(map(shard.has_lost, position.marks)) and not (shard.slots and shard.was_replica):
                raise CommandFailed(
                    f"{shard.url} lacks writes that the cell has: it was restarted from an older dump, or was a "
                    f"replica that lagged. --replace begins anew, and {ABANDON} keeps the keys")

    def _open(self, cause: Anew | None = None) -> None:
        if self._position.marks:
            try:
                if cause is not None:
                    raise cause
                self._resume()
                return
            except Anew as anew:
                feedback.warn(f"beginning anew: {anew}")
                self.close()
        self._load()

    def _link(self, marks: Iterable[Mark | None]) -> None:
        for shard, mark in zip(self.source.shards, marks, strict=True):
            self._links.append(Link(shard.url, mark, self._arrived))
        while not all(link.start or link.is_refused for link in self._links):
            for link in self._links:
                link.check()
            feedback.state(f"receiving: {sum(link.dump.written for link in self._links) >> 20} MiB")
            self.wait()
        self.streams = [Stream(link, link.start, self.cells.longest) for link in self._links if link.start]
        self.linked_at = time.monotonic()
        self.source.ids = {stream.mark.id for stream in self.streams} or self.source.ids
        self.source.look()
        self.source.family.has_failed_over = False
        if self.source.family.master != self.source.url:
            feedback.say(f"the source's master is now {self.source.family.master}")

    def _resume(self) -> None:
        self._check_resumable(self._position)
        self._link(self._position.marks)
        if len(self.streams) < len(self._position.marks):
            raise Anew(NO_BACKLOG)
        self._mirror_libraries()
        feedback.say("resumed the copy")

    def _check_resumable(self, position: Position) -> None:
        # Raises Anew.
        layout, marks, notes = position
        if not marks:
            raise Anew("its load was interrupted")
        if any(one and one.notes.has_overflowed for one in self.cells.positions):
            raise Anew("the cell has missed the writes of too many keys")
        if notes.selection != self._selected:
            raise Anew(RESELECTED)
        if layout != self.source.layout:
            raise Anew("the cluster has moved slots")
        if self.cells.has_moved:  # a key may have come from a cell with another position
            raise Anew("slots have moved between the cells")
        # A cell that is ahead of the others may have writes that the source has lost.
        held = [
            pair for one in filter(None, self.cells.positions)
            for pair in zip(self.source.shards, one.marks, strict=True)]
        if any(shard.has_lost(mark) for shard, mark in held):
            raise Anew("the source has lost its last writes, as in a failover; the cell drops them, too")
        if not all(shard.knows(mark) for shard, mark in held):
            raise Anew("the source has restarted without its data, has dropped its backlog, or is another server")
        if not all(shard.may_resume(mark) for shard, mark in held):
            raise Anew(NO_BACKLOG)

    # --- the dumps
    def _load(self) -> None:
        void = Position(self.source.layout, [])
        tally = Tally(self.cells.longest, selection=self.sieve.selection, is_verbatim=True)
        announce_setting([shard.url for shard in self.source.shards], tally, one_node=True)
        if not self._position.layout:  # from now on the cell's time stands still
            self._apply(Step(), void)
            self.has_only_held = True
        self._wait_for_clocks()
        self._link([None] * len(self.source.shards))
        flush = Step(notes={b"flushall"})
        flush.add([b"FLUSHALL"])  # only now, when the source has shown that it can replace the keys
        self.has_only_held = self._may_replace = False
        self.sieve.stale.clear()
        self._apply(flush, void)
        count = 0

        def counted[T](keys: Iterable[T]) -> Iterator[T]:
            nonlocal count
            for key in keys:
                count += count_of(key)
                yield key

        try:
            for link in self._links:
                keys = counted(load.batches_in(link.dump, f"the dump of {link.url}", tally))
                for step in load.steps_of(keys, self.cells.longest):
                    if advice := tally.new_advice():
                        feedback.warn(advice)
                    self._apply(step, void)
                    feedback.state(f"loading: {count} keys")
                link.dump.close()
        except InputError as error:
            raise CommandFailed(str(error)) from None
        check_whole(tally)
        self._apply(Step(), Position(void.layout, [stream.mark for stream in self.streams]))
        self._mirror_libraries()
        feedback.say(f"{count} keys were loaded" + f", and {tally.excluded} are not selected" * bool(tally.excluded))

    def _wait_for_clocks(self) -> None:
        # The cell drops a key whose deadline is before its own time, so the source must have done that, too.
        held_ms = max(cell.time_ms() for cell in self.cells.all)
        for shard in self.source.shards:
            while (behind_ms := held_ms - shard.time_ms()) >= 0:
                if behind_ms > BEHIND_MS_MAX:
                    raise CommandFailed(f"the clock of {shard.url} is {behind_ms // 1000} s behind that of the cell")
                time.sleep((behind_ms + 1) / 1000)

    def _mirror_libraries(self) -> None:
        if self.with_libraries:
            tally = mirror_libraries(self.source, self.cells)
            if len(self.source.shards) == 1:  # a cluster's masters get a change one by one; the cutover checks
                check_whole(tally)

    # --- the streams
    def _apply(self, step: Step, position: Position, stream: Stream | None = None) -> None:
        stale = sorted((database, key.decode("latin-1")) for database, key in self.sieve.stale)
        position = position._replace(notes=Notes(self._selected, self.source.family.stored(), stale))
        if stream is None:
            self.cells.apply(step, position)
        else:
            self.cells.advance(step, position, self.streams.index(stream))
        self._position = position
        for link, mark in zip(self._links, position.marks, strict=False):
            link.acknowledged = mark.offset

    def _advance(self) -> None:
        if time.monotonic() > self._looked_at + LAYOUT_S:
            self._looked_at = time.monotonic()
            self.source.check_layout()
            self.cells.check_layout()
        if time.monotonic() > self._polled_at + POLL_S:
            self._polled_at = time.monotonic()
            with suppress(redis.ResponseError):  # such as BUSY
                for link, shuts_down in zip(self._links, self.source.look(), strict=True):
                    link.is_awaited = shuts_down
        # Its steps set one position in all cells, so none may be ahead.
        if self.sieve.stale and all(one and one.marks == self._position.marks for one in self.cells.positions):
            self.recopier.run()
        steps = [self._follow(stream) for stream in self.streams]
        self.progress.follow(sum(len(step.commands) for step in steps if step), self._waiting_bytes())
        if not any(steps):
            self.wait()

    def _waiting_bytes(self) -> int:
        return sum(stream.waiting_bytes for stream in self.streams)

    def _pass_over(self, stop: Stopped) -> None:
        if stop.database is None or not self.sieve.give_up(stop.words, stop.database):
            raise Anew(str(stop)) if self._may_replace else stop
        if (name := stop.words[0].upper()) not in self._failed:
            self._failed.add(name)
            feedback.warn(
                f"the cell can't repeat {described(stop.words)}, and will refuse that after the cutover: {stop.cause}. "
                "The keys of such writes are copied again")

    def _follow(self, stream: Stream, offset: int | None = None) -> Step | None:
        while step := stream.peek(self._commands_max, offset):
            if step.notes & MIGRATIONS:  # the streams don't show whether the key's DEL at its old master came before
                self._apply(Step(), Position(self.source.layout, []))
                raise CommandFailed("the cluster is moving keys between its masters: copy it again afterwards")
            if step.notes & FLUSHES and len(self.streams) > 1:
                raise Anew("a master of the cluster has flushed its keys")
            marks = [stream.after(step) if each is stream else each.mark for each in self.streams]
            try:
                self._apply(self.sieve.sifted(step), Position(self.source.layout, marks), stream)
            except Stopped as stop:
                self._pass_over(stop)
                continue
            except Refused:
                if len(step.commands) < 2:
                    raise
                self._commands_max = len(step.commands) // 2
                continue
            stream.drop(step)
            self.source.family.note(step.masters)
            self._commands_max = min(2 * self._commands_max, COMMANDS_MAX)
            if IDEMPOTENT in step.notes and not self._has_named_producers:
                self._has_named_producers = True
                feedback.warn("a client of the source uses XADD IDMP or XCFGSET, which the cell will refuse")
            if FUNCTION in step.notes:
                self._mirror_libraries()
            break
        return step
