"""Each master polls the master of each other cell: for its members, its hints, and the messages of PUBLISH."""

from collections import deque
from itertools import islice

from xxhash import xxh3_64_intdigest

from ..runtime import Event, Task, sleep
from .calls import News, Poll, Polled, Refusal, encode
from .reign import Reign, step_to
from .slots import Ranges, covers_all
from .state import Cell, Map, learned

_MESSAGE_BYTES = 128  # counted for each, besides its channel and text


class Outbox:
    """What the other cells' masters may ask for."""

    def __init__(self, reign: Reign) -> None:
        self._reign, self._limits = reign, reign.limits
        self._messages: deque[tuple[float, bytes, bytes]] = deque()  # the latest ones, each with its time
        self._bytes = self._serial = 0  # of these; how many there have been
        self._arrived = Event()
        self._known: tuple[Map | None, Cell | None] = None, None  # from which the next two were made
        self._version, self._news = 0, News(Cell(0), (), ())

    def add(self, channel: bytes, message: bytes) -> None:
        """Keep a message that was published here."""
        self._messages.append((self._reign.context.now(), channel, message))
        self._bytes += _MESSAGE_BYTES + len(channel) + len(message)
        self._serial += 1
        self.forget()
        self.wake()

    def forget(self) -> None:
        """Drop the messages that no cell has asked for in time."""
        messages, oldest = self._messages, self._reign.context.now() - self._limits.relayed_s
        while messages and (messages[0][0] < oldest or self._bytes > self._limits.relayed_bytes and len(messages) > 1):
            _, channel, message = messages.popleft()
            self._bytes -= _MESSAGE_BYTES + len(channel) + len(message)

    def wake(self) -> None:
        self._arrived.set()
        self._arrived.clear()

    async def answer(self, poll: Poll) -> Polled:
        """Wait until there is something to tell, or the time is up. Raises Refusal."""
        reign, context = self._reign, self._reign.context
        # A master that has just begun to poll gets no old messages: its predecessor may have had them.
        serial = poll.serial if poll.epoch == reign.epoch else 0 if 0 < poll.epoch < reign.epoch else self._serial
        until = context.now() + self._limits.cluster_poll_s
        while self._refresh() == poll.version and serial >= self._serial and context.now() < until:
            await self._arrived.wait(until - context.now())
        left = min(self._serial - serial, len(self._messages))
        messages, room = [], self._limits.move_part_bytes
        for _, channel, message in reversed([*islice(reversed(self._messages), max(left, 0))]):
            if room <= 0:
                break
            messages.append((channel, message))
            room -= _MESSAGE_BYTES + len(channel) + len(message)
        news = None if self._version == poll.version else self._news
        return Polled(self._version, news, reign.epoch, self._serial - max(left, 0) + len(messages), messages)

    def _refresh(self) -> int:
        # Returns the version of the news.
        state = self._reign.applied.state()
        if self._reign.is_over() or state is None or state.is_suspended:
            raise Refusal("TRYAGAIN it waits for `cluster repair`" if state and state.is_suspended else
                          "TRYAGAIN its mastership or its part in the cluster has ended")
        if (known := (state.map, self._reign.describe())) != self._known:
            self._known, self._news = known, News(known[1], state.map.cells, state.map.ranges)
            self._version = xxh3_64_intdigest(encode(self._news)) | 1
        return self._version


class Polls:
    """One task for each other cell in the map, and one that logs what they hear."""

    def __init__(self, reign: Reign) -> None:
        self._reign, self._limits = reign, reign.limits
        self.silent: dict[int, str] = {}  # by cell: why it does not answer
        self._tasks: dict[int, Task] = {}
        self._positions: dict[int, tuple[int, int]] = {}  # by cell: epoch and serial of its messages
        self._met: dict[int, Cell] = {}  # by cell: as it has last announced itself
        self._heard: dict[int, tuple[Cell, tuple[Cell, ...], Ranges | None]] = {}  # by cell, until it is logged

    async def run(self) -> None:
        reign = self._reign
        while True:
            state = await reign.settled()
            self._follow({cell.id for cell in state.map.cells} if state and not state.is_suspended else set())
            if state is None or state.is_suspended or reign.is_ending_stream or not self._heard:
                await reign.change()
                continue
            heard, self._heard, after = self._heard, {}, state
            for cell, others, ranges in heard.values():
                after = learned(after, ranges, (*(one for one in others if self._is_news(after.map, one)), cell))
            if after != state:
                await reign.make(step_to(after))

    def _is_news(self, map: Map, hearsay: Cell) -> bool:
        # A cell's own word counts for more: after it was wiped, its epochs are lower than before.
        known = map.cell(hearsay.id)
        return known is None or hearsay.id in self.silent and hearsay.epoch > known.epoch

    def _follow(self, ids: set[int]) -> None:
        for id in sorted(self._tasks.keys() - ids):
            self._tasks.pop(id).cancel()
            self.silent.pop(id, None)
            self._positions.pop(id, None)
            self._met.pop(id, None)
        for id in sorted(ids - self._tasks.keys()):
            self._tasks[id] = self._reign.spawn(self._poll, id)

    def meet(self, caller: Cell) -> None:
        """Take the word of a master that has begun to poll this cell. Its predecessor may hang, with our poll."""
        state = self._reign.applied.state()
        known = state and state.map.cell(caller.id)
        is_new = caller not in (known, self._met.get(caller.id))  # on a full disk it is never logged
        if known and is_new and caller.members and caller.epoch >= known.epoch and caller.id in self._tasks:
            self._met[caller.id] = caller
            self._heard.setdefault(caller.id, (caller, (), None))
            self._reign.note_master(caller)
            self._tasks[caller.id].cancel()
            self._tasks[caller.id] = self._reign.spawn(self._poll, caller.id)
            self._reign.wake()

    async def _poll(self, id: int) -> None:
        reign, limits, version, own = self._reign, self._limits, 0, None
        while True:
            told, own = own if version else None, reign.describe()
            poll = Poll(id, version, *self._positions.get(id, (0, 0)), None if own == told else own)
            try:
                _, polled = await reign.ask(poll, Polled, limits.cluster_poll_s + limits.cluster_call_s)
            except Refusal as refusal:
                self._note(id, refusal.reason)
                version = 0
                await sleep(limits.cluster_retry_s)
                continue
            self._note(id, "")
            version, self._positions[id] = polled.version, (polled.epoch, polled.serial)
            if (news := polled.news) is not None and covers_all(news.ranges) and news.cell.members:
                self._heard[id] = news.cell, news.cells, news.ranges
                reign.wake()
            for channel, message in polled.messages:
                reign.replica._publish(channel, message)
            if polled.messages:
                reign.context.touch()

    def _note(self, id: int, trouble: str) -> None:
        state = self._reign.applied.state()
        if bool(trouble) != (id in self.silent) and state and (cell := state.map.cell(id)):
            if trouble:
                self._reign.context.log.warning("another cell does not answer", cell=cell.name, reason=trouble)
            else:
                self._reign.context.log.info("another cell answers again", cell=cell.name)
        if trouble:
            self.silent[id] = trouble
        else:
            self.silent.pop(id, None)
