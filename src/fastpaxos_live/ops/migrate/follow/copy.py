"""Keeps a cell a copy of the source: loads the dumps, applies the streams, and resumes or begins anew after a break."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

import redis

from ....text import InputError
from ... import feedback
from ...errors import CommandFailed
from ..read.tally import Tally
from . import load
from .cell import Position, Refused
from .cells import ABANDON, Destinations
from .extras import check_whole, libraries_at, mirror_libraries
from .link import PART_BYTES, Link
from .progress import Progress
from .source import Mark, Source
from .steps import COMMANDS_MAX, FLUSHES, FUNCTION, IDEMPOTENT, MIGRATIONS, WAY_ON, Step, cut

T = TypeVar("T")

WAIT_S = 0.1  # for news, at a time
RETRY_S = 60.0  # for a source that is away
PAUSE_S = 0.5  # between two attempts
LAYOUT_S = 5.0  # between two looks at a cluster's slots
BEHIND_MS_MAX = 10_000  # of the source's clock
COMMAND_BYTES_MAX = 64 << 20  # no cell takes a longer request


class Anew(Exception):
    """The copy can't go on from its position. The text says why."""


class Stream:
    """What has arrived from one master, and is not applied yet."""

    def __init__(self, link: Link, mark: Mark, bytes_max: int) -> None:
        self.link, self.mark, self._first, self._bytes_max = link, mark, mark.offset, max(bytes_max, PART_BYTES // 2)
        self._data, self._at = b"", 0

    @property
    def waiting_bytes(self) -> int:
        """How many there are."""
        return self._first + self.link.stream.written - self.mark.offset

    def peek(self, commands_max: int = COMMANDS_MAX) -> Step | None:
        """Return the next step, if it has arrived. Raises RedisError if it never will, and CommandFailed."""
        if len(self._data) - self._at < PART_BYTES // 2:
            self._read()
        while not (step := cut(self._data, self._at, self.mark.database, commands_max, self._bytes_max)).size:
            if len(self._data) - self._at > self._bytes_max + COMMAND_BYTES_MAX:
                raise CommandFailed(f"the copy stops at a command of more than {COMMAND_BYTES_MAX >> 20} MiB", WAY_ON)
            if not self._read():
                self.link.check()
                return None
        return step

    def _read(self) -> bool:
        if more := self.link.stream.read():
            self._data, self._at = self._data[self._at :] + more, 0
        return bool(more)

    def after(self, step: Step) -> Mark:
        """Return the mark behind that step."""
        return Mark(self.mark.id, self.mark.offset + step.size, step.selected)

    def drop(self, step: Step) -> None:
        """Go on behind that step."""
        self.mark, self._at = self.after(step), self._at + step.size


class Copy:
    """The one process that moves the cells' positions. Each method raises CommandFailed."""

    def __init__(self, source: Source, cells: Destinations, progress: Progress, *, with_libraries: bool) -> None:
        self.source, self.cells, self.progress, self.with_libraries = source, cells, progress, with_libraries
        self.streams: list[Stream] = []
        self.may_begin_anew = True
        self.has_only_held = False  # it has set the cell's first position, and changed no key yet
        self._position = Position("", [])  # that all cells have reached
        self._links: list[Link] = []
        self._arrived = threading.Event()
        self._commands_max = COMMANDS_MAX
        self._looked_at = time.monotonic()
        self._has_named_producers = False

    def start(self, may_replace: bool) -> None:
        """Resume the cell's copy, or load a new one. The source must have been surveyed. Raises RedisError, too."""
        self.cells.look()
        if not may_replace:
            self._check_kinship()  # before the claim, which ends a process that follows the right source
        self.cells.claim()
        if (position := self.cells.least()) is None:  # only the claim tells: a cutover may just have ended the copy
            self._check_own_keys()
        self._position = position or self._position
        try:
            self._open()
        except redis.RedisError as error:
            self._recover(error)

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
            while any(stream.mark.offset < offset for stream, offset in zip(self.streams, offsets, strict=True)):
                if time.monotonic() > until:
                    raise TimeoutError
                self._advance()
            return True

        while not self._surely(attempt):
            pass

    def wait(self) -> None:
        """Wait a little for news from a link."""
        self._arrived.wait(WAIT_S)
        self._arrived.clear()

    # --- breaks
    def _surely(self, work: Callable[[], T]) -> T | None:
        # Returns None if it had to link up again instead.
        try:
            return work()
        except (redis.RedisError, Anew) as error:
            self._recover(error)
            return None

    def _recover(self, cause: Exception) -> None:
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
        # A cluster is left out: its failovers often lose the last writes, and nobody is there to decide.
        if len(self.source.shards) == len(position.marks) == 1 and self.source.shards[0].has_lost(position.marks[0]):
            raise CommandFailed(
                f"{self.source.url} lacks writes that the cell has: it was restarted from an older dump, or was a "
                f"replica that lagged. --replace begins anew, and {ABANDON} keeps the keys")

    def _open(self, cause: Anew | None = None) -> None:
        if self._position.marks:
            try:
                if cause is not None:
                    raise cause
                self._resume()
                return
            except Anew as anew:
                if not self.may_begin_anew:
                    raise CommandFailed(f"the copy must begin anew: {anew}") from None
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

    def _resume(self) -> None:
        layout, marks = self._position
        if layout != self.source.layout:
            raise Anew("the cluster has moved slots")
        if self.cells.has_moved:  # a key may have come from a cell with another position
            raise Anew("slots have moved between the cells")
        # A cell that is ahead of the others may have writes that the source has lost.
        held = [
            pair for position in filter(None, self.cells.positions)
            for pair in zip(self.source.shards, position.marks, strict=True)]
        if any(shard.has_lost(mark) for shard, mark in held):
            raise Anew("the source has lost its last writes, as in a failover; the cell drops them, too")
        if not all(shard.knows(mark) for shard, mark in held):
            raise Anew("the source has restarted without its data, has dropped its backlog, or is another server")
        if all(shard.may_resume(mark) for shard, mark in held):
            self._link(marks)
        if len(self.streams) < len(marks):
            raise Anew("the source no longer has the writes since the cell's position; raise its repl-backlog-size")
        self._mirror_libraries()
        feedback.say("resumed the copy")

    # --- the dumps
    def _load(self) -> None:
        void = Position(self.source.layout, [])
        if not self._position.layout:  # from now on the cell's time stands still
            self._apply(Step(), void)
            self.has_only_held = True
        self._wait_for_clocks()
        self._link([None] * len(self.source.shards))
        flush = Step(notes={b"flushall"})
        flush.add([b"FLUSHALL"])  # only now, when the source has shown that it can replace the keys
        self.has_only_held = False
        self._apply(flush, void)
        tally = Tally(self.cells.longest, takes_collections=True, _is_verbatim=True)
        count = 0

        def counted(keys: Iterable[T]) -> Iterator[T]:
            nonlocal count
            for key in keys:
                count += 1
                yield key

        try:
            for link in self._links:
                keys = counted(load.keys_in(link.dump, f"the dump of {link.url}", tally))
                for step in load.steps_of(keys, self.cells.longest):
                    self._apply(step, void)
                    feedback.state(f"loading: {count} keys")
                link.dump.close()
        except InputError as error:
            raise CommandFailed(str(error)) from None
        check_whole(tally)
        self._apply(Step(), Position(void.layout, [stream.mark for stream in self.streams]))
        self._mirror_libraries()
        feedback.say(f"{count} keys were loaded")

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
        steps = [self._follow(stream) for stream in self.streams]
        self.progress.follow(sum(len(step.commands) for step in steps if step), self._waiting_bytes())
        if not any(steps):
            self.wait()

    def _waiting_bytes(self) -> int:
        return sum(stream.waiting_bytes for stream in self.streams)

    def _follow(self, stream: Stream) -> Step | None:
        while step := stream.peek(self._commands_max):
            if step.notes & MIGRATIONS:  # the streams don't show whether the key's DEL at its old master came before
                self._apply(Step(), Position(self.source.layout, []))
                raise CommandFailed("the cluster is moving keys between its masters: copy it again afterwards")
            if step.notes & FLUSHES and len(self.streams) > 1:
                raise Anew("a master of the cluster has flushed its keys")
            marks = [stream.after(step) if each is stream else each.mark for each in self.streams]
            try:
                self._apply(step, Position(self.source.layout, marks), stream)
            except Refused:
                if len(step.commands) < 2:
                    raise
                self._commands_max = len(step.commands) // 2
                continue
            stream.drop(step)
            self._commands_max = min(2 * self._commands_max, COMMANDS_MAX)
            if IDEMPOTENT in step.notes and not self._has_named_producers:
                self._has_named_producers = True
                feedback.warn("a client of the source uses XADD IDMP or XCFGSET, which the cell will refuse")
            if FUNCTION in step.notes:
                self._mirror_libraries()
            break
        return step
