"""Transfers of snapshots (PML 5.5): to peers that need entries which all logs have compacted, and to this replica.

A peer's snapshot takes effect at the next start. So the process ends when the snapshot is complete. Only a
witness also takes snapshots of instances that it has applied, as its own (copies.py).

A snapshot is fetched by offset, since equal states give equal files.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from ..disk.compaction import beginning_after, log_end
from ..disk.datadir import InstallFailed
from ..disk.snapshots import BadSnapshot, Handle
from ..disk.transfer import PARTS_MAX, PREPARING, Part, Receiver, Window, read_part
from ..spec.formats import SNAPSHOT_FETCH, SNAPSHOT_PART
from .context import Context
from .exits import Fatal, Installed, reason_of
from .limits import HostLimits
from .runtime import TRANSFER_THREAD, Event, Task, join, sleep
from .throttle import GROWTH


class _Pin(NamedTuple):
    until_s: float
    until_position: int


class Progress(NamedTuple):
    """How far a peer's snapshot has arrived."""

    size: int  # in bytes; 0: no peer has told it yet
    arrived: int
    silent_s: int  # since the last part; -1: none has come


@dataclass(slots=True)
class Copy:
    """A snapshot that a witness fetches."""

    source: int
    heard_at: float  # of the last part
    handle: Handle | None = None  # once all of it is durable and checked
    error: Exception | None = None
    ended: Event = field(default_factory=Event)
    released: Event = field(default_factory=Event)  # its file has got its name, or may go

    async def wait(self, timeout_s: float) -> None:
        """Wait until it has arrived, for at most that long. Raises why it has not."""
        await self.ended.wait(timeout_s)
        if self.error is not None:
            raise self.error


class Pins:
    """Snapshots that stay, with the log after them, because peers are fetching them.

    A pin also ends if the log grows much faster than the transfer goes. Such a receiver could not catch up with that
    log afterwards, and it must not fill the disk of a healthy replica. A `position` is where the log ends.
    """

    def __init__(self, limits: HostLimits) -> None:
        self._limits = limits
        self._pins: dict[int, _Pin] = {}

    def __bool__(self) -> bool:
        return bool(self._pins)

    def renew(self, now_s: float, position: int, instance: int, size: int, *, is_brief: bool = False) -> None:
        """Note a request for a part of the snapshot with this instance, which has `size` bytes.

        `is_brief`: it comes from a witness, which fetches each snapshot, and hardly needs it after the last part.
        """
        self._expire(now_s)
        first = self._pins.get(instance)
        limit = position + self._limits.pin_growth_bytes + GROWTH * size if first is None else first.until_position
        until_s = now_s + (2 * self._limits.answer_s if is_brief else self._limits.pin_s)
        self._pins[instance] = _Pin(max(until_s, first.until_s if first else 0), limit)

    def extend(self, now_s: float) -> None:
        """Note that a peer catches up from the log: after its snapshot, that may take longer than a pin lasts."""
        self._expire(now_s)
        self._pins = {at: pin._replace(until_s=now_s + self._limits.pin_s) for at, pin in self._pins.items()}

    def held(self, now_s: float, position: int) -> set[int]:
        """Return the instances of the snapshots that must stay."""
        self._expire(now_s)
        return {instance for instance, pin in self._pins.items() if position < pin.until_position}

    def _expire(self, now_s: float) -> None:
        self._pins = {instance: pin for instance, pin in self._pins.items() if now_s < pin.until_s}


class Transfers:
    """Both sides of one replica's transfers."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._replica = context.replica
        self._limits = context.limits
        self.receiver = Receiver(context.data_dir.directory, context.data_dir.meta.cell_id, context.peers)
        self.is_disk_full = False  # then parts of a snapshot that the log does not need go soon
        # For an application that writes a snapshot only when a peer asks for one.
        self.offered: Callable[[], Collection[int]] | None = None  # the snapshots that peers may get; None: all
        self.on_none_offered: Callable[[Part], bool] = lambda wanted: False  # returns whether one is being written
        self._window = Window(context.limits.part_bytes)
        self._asked_at = self._logged_at = -inf  # the last request to a peer, and the last line about the progress
        self._arrived: deque[tuple[int, Part]] = deque()  # with their senders; the first one is being written
        self._has_arrived = Event()
        self._arrived_at: float | None = None  # the last part
        self._pins = Pins(context.limits)
        self._reads_ahead = 0  # of the log, at the last check of the pins
        self._sent: dict[int, int] = {}  # by peer: the last snapshot whose end it was sent
        self._is_installed = False  # the run ends for that snapshot, and needs no other
        self._copy: Copy | None = None
        self._tasks: list[Task] = []

    def start(self) -> None:
        self._tasks = [self._context.spawn(self._watch), self._context.spawn(self._receive)]

    async def stop(self) -> None:
        """Stop; the next start goes on with the parts of a snapshot that have arrived."""
        self.receiver.abandoned = True
        for task in self._tasks:
            task.cancel()
        last = self._context.submit(TRANSFER_THREAD, lambda: None)
        events = [last.reported, *(task.ended for task in self._tasks)]
        if await join(self._context.runtime, events, self._limits.abandon_s):
            self.receiver.close()

    def pinned(self) -> set[int]:
        """Return the snapshots that peers are fetching."""
        return self._pins.held(self._context.now(), log_end(self._replica))

    def progress(self) -> Progress:
        """Return the state of the snapshot that this replica lacks."""
        silent_s = -1 if self._arrived_at is None else int(self._context.now() - self._arrived_at)
        arrived = self.receiver.offset
        return Progress(max(self.receiver.size, arrived), arrived, silent_s)

    def pin(self, instance: int, size: int, peer: int = 0) -> None:
        """Keep a snapshot that is being read for a while."""
        is_brief = peer in self._context.roster.witness_ids
        self._pins.renew(self._context.now(), log_end(self._replica), instance, size, is_brief=is_brief)

    @contextmanager
    def copying(self, source: int) -> Iterator[Copy]:
        """Fetch a peer's newest snapshot. If the log has not come that far by then, it is installed instead."""
        copy = self._copy = Copy(source, self._context.now())
        if not self._arrived and copy.heard_at >= self._asked_at:  # else `_watch` asks later
            self._ask()
        try:
            yield copy
        finally:
            self._copy = None
            copy.released.set()

    def is_stalled(self) -> bool:
        """Return whether the copy under way has got no part for long."""
        since = self._context.now() - 2 * self._limits.transfer_retry_s
        return self._copy is not None and self._copy.heard_at < since and not self._arrived

    def on_frame(self, peer: int, type: int, part: Part) -> None:
        """Take a peer's request for a part, or a part."""
        if type == SNAPSHOT_FETCH:
            self._tasks = [task for task in self._tasks if not task.ended.is_set]
            self._tasks.append(self._context.spawn(self._send, peer, part))
        elif type == SNAPSHOT_PART and len(self._arrived) < 2 * PARTS_MAX:  # any more answer repeated requests
            self._arrived.append((peer, part))
            self._arrived_at = self._context.now()
            self._has_arrived.set()

    async def _run[T](self, work: Callable[..., T], *args: object) -> T:
        return await self._context.run(work, *args, thread=TRANSFER_THREAD)

    # --- the sender
    async def _send(self, peer: int, wanted: Part) -> None:
        directory, among = self._context.data_dir.directory, self.offered and {*self.offered()} - {wanted.size}
        if among == set():
            if self.on_none_offered(wanted):
                self._replica.send_part(peer, SNAPSHOT_PART, *PREPARING)
                self._context.touch()
            return
        try:
            part = await self._run(read_part, directory, wanted, self._limits.part_bytes, among)
        except OSError:
            return  # the peer asks again
        if self.offered is not None and part.instance not in self.offered():  # another may have got its name
            return
        if part.instance:
            self.pin(part.instance, part.size, peer)
            if part.offset + len(part.data) >= part.size and self._sent.get(peer) != part.instance:
                self._sent[peer] = part.instance
                self._context.log.info("snapshot sent", peer=peer, instance=part.instance, size=part.size)
        self._replica.send_part(peer, SNAPSHOT_PART, *part)
        self._context.touch()

    def _extend_pins(self) -> None:
        if self._pins and (reads := self._replica.reads_ahead()) != self._reads_ahead:
            self._reads_ahead = reads
            self._pins.extend(self._context.now())

    # --- the receiver
    async def _watch(self) -> None:
        context = self._context
        try:
            await self._run(self.receiver.resume)
        except OSError as error:
            context.log.warning(
                "a partly received snapshot can't be read, and is fetched again", reason=reason_of(error))
        if self.receiver.offset:  # it may take a while until the log shows that the snapshot is still needed
            self._asked_at = context.now()
        while True:
            await sleep(self._limits.transfer_check_s)
            self._extend_pins()
            awaits_answer = context.now() < self._asked_at + self._limits.answer_s and not self.receiver.is_futile
            if self._is_installed or self._arrived or awaits_answer:
                continue
            self._ask()
            if self.receiver.offset and self._is_useless():
                await self._run(self.receiver.discard)

    def _is_useless(self) -> bool:
        # Has the log caught up after all? If no peer answers, as after a loss of power, it has not.
        if self._copy is not None:
            return False
        if self._replica.delivered() >= self.receiver.instance:
            return True
        return self.is_disk_full and self._context.now() > self._asked_at + self._limits.transfer_retry_s

    def _ask(self, *, answered: bool = False) -> None:
        if sources := self._replica.lacks() or self._copy and [self._copy.source]:
            receiver, now = self.receiver, self._context.now()
            self._asked_at = now
            wanted = receiver.ask(sources)
            if answered:
                requests = self._window.go_on(receiver.source, wanted, receiver.size, now)
            else:
                requests = self._window.begin(receiver.source, wanted, now)
            for request in requests:
                if not self._replica.send_part(receiver.source, SNAPSHOT_FETCH, *request):
                    receiver.note_unreachable()
            self._context.touch()

    async def _receive(self) -> None:
        while True:
            await self._has_arrived.wait()
            while self._arrived:
                try:
                    await self._write(*self._arrived[0])
                except Exception:  # such as a lack of memory: the part is requested again
                    self._context.log.exception("a snapshot did not arrive")
                self._arrived.popleft()
            self._has_arrived.clear()

    async def _write(self, peer: int, part: Part) -> None:
        if self._is_installed:
            return
        context, began = self._context, self._context.now()
        try:
            taken = await self._run(self.receiver.take, peer, part)
            if isinstance(taken, Handle):
                await self._install(peer, taken)
            elif taken:
                self._log_progress(peer)
                if self._copy is not None:
                    self._copy.heard_at = context.now()
                await sleep(context.now() - began)  # take at most half of the disk's time
                self._ask(answered=True)
        except (OSError, BadSnapshot) as error:
            context.log.warning("a snapshot did not arrive", source=peer, reason=reason_of(error))
            if self._copy is not None:
                self._copy.error = error
                self._copy.ended.set()
            if isinstance(error, OSError):  # the disk can't take it, and each attempt costs all replicas
                self._asked_at = context.now() + self._limits.transfer_retry_s
            await self._run(self.receiver.discard)

    def _log_progress(self, peer: int) -> None:
        context, receiver = self._context, self.receiver
        if context.now() >= self._logged_at + self._limits.progress_s:
            self._logged_at = context.now()
            context.log.info(
                "receiving a snapshot", source=peer, instance=receiver.instance, size=receiver.size,
                percent=100 * receiver.offset // max(1, receiver.size))

    async def _install(self, peer: int, handle: Handle) -> None:
        context, replica = self._context, self._replica
        if handle.instance <= replica.delivered():
            if (copy := self._copy) is not None:
                copy.handle = handle
                copy.ended.set()
                await copy.released.wait()
            await self._run(self.receiver.discard)  # the log has caught up after all, or the copy has got its name
            return
        begins, votes = beginning_after(replica, handle), replica.incarnation() > 0
        try:
            await self._run(lambda: context.data_dir.install(begins, votes=votes))
        except InstallFailed as error:
            context.fail(Fatal(str(error)))
        else:
            self._is_installed = True
            context.log.info("snapshot installed", source=peer, instance=handle.instance)
            context.fail(Installed(f"got a snapshot of instance {handle.instance} from replica {peer}"))
