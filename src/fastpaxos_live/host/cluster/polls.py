"""Each master polls the master of each other cell: for its members, its hints, and the messages of PUBLISH.

A poll goes to the client port. It returns when there is news or a message, or after a second, and a new master's first
poll announces it. The master logs what it hears, so followers need no connections, and the address in a reply is the
same at all replicas. On a full disk a cell therefore goes on naming former masters. A follower that is asked names its
master, and `cluster repair` tells a cell of each master whose address it lacks. Cells log in with a random key from the
map, which allows only these requests. Each request in flight has its own connection, which is kept for the next one and
closes after five unused seconds.

News include the members that a master does not hear. If a cell stays silent for three polls, the polling master logs
all its members as down, until its next news. Messages have serial numbers, so the polling master sees a gap. A new
master has no number yet, so the polled one tells it whether its predecessor had confirmed all.

Only a cell's own claim to a slot can suspend its rival. Hints don't count, since a removed cell may keep those of an
abandoned history. Instead, a master polls each unknown cell once that calls it, or that news name. The step is an
ordinary suspension, which notes the rival in the text of the map.
"""

from collections import deque
from itertools import islice

from msgspec.structs import replace
from xxhash import xxh3_64_intdigest

from ...spec.cluster import CELLS_MAX
from ...spec.limits import INSTANCE_MAX
from ..runtime import Event, Task, sleep
from .calls import News, Poll, Polled, Refusal, encode
from .reign import Reign, step_to
from .slots import Ranges, covers_all, owned
from .state import Cell, Map, State, is_outranked, is_replaced, learned, overruled

_MESSAGE_BYTES = 128  # counted for each, besides its channel and text
# A reply takes a few turns of the loop, so it must carry what clients can publish in those.
_REPLY_MESSAGES = 16384
_REPLY_BYTES = 8 << 20
_RECEIPTS_S = 0.001  # between two looks for the receipts of relayed messages
_DOWN_POLLS = 3  # a cell is down once it has been silent for the time of so many polls, which outlasts its failover


class Outbox:
    """What the other cells' masters may ask for."""

    def __init__(self, reign: Reign) -> None:
        self._reign, self._limits = reign, reign.limits
        self._messages: deque[tuple[float, bytes, bytes]] = deque()  # the latest ones, each with its time
        self._bytes = self._serial = 0  # of these; how many there have been
        self._confirmed: dict[int, int] = {}  # by cell: how many of them it is known to have got
        self._inherited = reign.replica.message_state()[2:]  # epoch and count of the last earlier messages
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

    def skip(self) -> None:
        """Leave a gap in the serial numbers, since messages may have been lost before they got here."""
        self._messages.clear()
        self._bytes, self._serial = 0, self._serial + 1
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
        has_gap = self._has_gap(poll, serial)
        until = context.now() + self._limits.cluster_poll_s
        while self._refresh() == poll.version and serial >= self._serial and context.now() < until:
            await self._arrived.wait(until - context.now())
        left = min(self._serial - serial, len(self._messages))
        messages, room = list[tuple[bytes, bytes]](), _REPLY_BYTES
        for _, channel, message in reversed([*islice(reversed(self._messages), max(left, 0))]):
            room -= len(channel) + len(message)
            if messages and (room < 0 or len(messages) == _REPLY_MESSAGES):
                break
            messages.append((channel, message))
        news = None if self._version == poll.version else self._news
        return Polled(self._version, news, reign.epoch, self._serial - max(left, 0) + len(messages), messages, has_gap)

    def _has_gap(self, poll: Poll, serial: int) -> bool:
        # A new master can't know where its predecessor has stopped, so this one remembers that.
        lacks_earlier = 0 < poll.epoch < self._reign.epoch and (poll.epoch, poll.serial) < self._inherited
        if not poll.sender:
            return lacks_earlier
        # If both cells have new masters, nobody knows what has arrived.
        before = self._confirmed.pop(poll.sender, -1 if self._inherited > (0, INSTANCE_MAX) else 0)
        self._confirmed[poll.sender] = -1 if lacks_earlier else serial if poll.epoch else before
        if len(self._confirmed) > 2 * CELLS_MAX:
            del self._confirmed[next(iter(self._confirmed))]
        return lacks_earlier or not poll.epoch and before < serial

    def _refresh(self) -> int:
        # Returns the version of the news.
        state = self._reign.applied.state()
        if self._reign.is_over() or state is None or state.is_suspended:
            raise Refusal("TRYAGAIN it waits for `cluster repair`" if state and state.is_suspended else
                          "TRYAGAIN its mastership or its part in the cluster has ended")
        if (known := (state.map, self._describe())) != self._known:
            self._known, self._news = known, News(known[1], state.map.cells, state.map.ranges)
            self._version = xxh3_64_intdigest(encode(self._news)) | 1
        return self._version

    def _describe(self) -> Cell:
        status = self._reign.replica.status()
        down = sorted(  # a learner acknowledges nothing
            id for id, seat in self._reign.context.roster.seats.items()
            if id != status["master"] and id not in (status["heard"] if seat.is_voter else status["linked"]))
        return replace(self._reign.describe(), down=tuple(down))


class Polls:
    """One task for each other cell in the map, and one that logs what they hear."""

    def __init__(self, reign: Reign) -> None:
        self._reign, self._limits = reign, reign.limits
        self.silent: dict[int, str] = {}  # by cell: why it does not answer
        self._silent_since: dict[int, float] = {}
        self._tasks: dict[int, Task] = {}
        self._visits: dict[int, Task] = {}  # by cell that the map lacks, until it has answered once
        self._positions: dict[int, tuple[int, int]] = {}  # by cell: epoch and serial of its messages
        self._met: dict[int, Cell] = {}  # by cell: as it has last announced itself
        self._heard: dict[int, tuple[Cell, tuple[Cell, ...], Ranges | None]] = {}  # by cell, until it is logged
        self._news: dict[int, News] = {}  # by cell: its last ones. Slots that arrive later may be among its claims
        self._checked: Map | None = None  # which has no rival in those

    async def run(self) -> None:
        reign = self._reign
        while True:
            state = await reign.settled()
            self._follow(state)
            is_due = state and not state.is_suspended and not reign.is_ending_stream
            if state and is_due and (after := self._give_way(state) or self._mark(self._learn(state))) != state:
                await reign.make(step_to(after))
            else:
                await reign.change()

    def _give_way(self, state: State) -> State | None:
        map, checked, self._checked = state.map, self._checked, state.map
        for id, news in self._news.items():
            if (map is not checked or id in self._heard) and (rival := self._rival(map, news)):
                self._reign.context.log.error(
                    "a repair has given slots of this cell to another one: it serves no keys until `cluster repair`",
                    cell=rival.name, address=rival.members[0].client)
                return overruled(state, rival)
        return None

    def _rival(self, map: Map, news: News) -> Cell | None:
        for cell in news.cells:
            if cell.id == map.own and cell.repair > map.repair and cell.members:
                return cell
        return news.cell if is_outranked(map, news.cell.id, news.ranges) else None

    def _learn(self, state: State) -> State:
        heard, self._heard = self._heard, {}
        for cell, others, ranges in heard.values():
            if is_replaced(state.map, cell):
                continue
            cells = (*(one for one in others if self._is_news(state.map, one)), cell)
            state = learned(state, ranges, cells)
            for other in others:
                if state.map.cell(other.id) is None and other.id != state.map.own and other.id not in self._news:
                    self._visit(other)
        return state

    def _mark(self, state: State) -> State:
        # Marks all members of long silent cells as down, so that the followers show them so, too. The news of a cell's
        # next answer replace the marks.
        since = self._reign.context.now() - _DOWN_POLLS * self._limits.cluster_poll_s
        cells = tuple(
            replace(cell, down=tuple(sorted(member.id for member in cell.members))) for cell in state.map.cells
            if cell.members and not cell.is_down and self._silent_since.get(cell.id, since) < since)
        return learned(state, None, cells) if cells else state

    def _is_news(self, map: Map, hearsay: Cell) -> bool:
        # Epochs compare only between two repairs: a cell that was wiped begins with low ones.
        if (known := map.cell(hearsay.id)) is None or hearsay.repair > known.repair:
            return True
        return hearsay.id in self.silent and hearsay.repair == known.repair and hearsay.epoch > known.epoch

    def _follow(self, state: State | None) -> None:
        ids = {cell.id for cell in state.map.cells} if state and not state.is_suspended else set()
        for id in sorted(self._tasks.keys() - ids):
            self._tasks.pop(id).cancel()
            for table in self.silent, self._silent_since, self._positions, self._met, self._news:
                table.pop(id, None)
        for id in sorted(ids - self._tasks.keys()):
            self._tasks[id] = self._reign.spawn(self._poll, id)
        if state is None or state.is_suspended:
            while self._visits:
                self._visits.popitem()[1].cancel()
            self._heard.clear()
            self._news.clear()

    # --- cells at other addresses
    def meet(self, caller: Cell) -> None:
        """Take the word of a master that has begun to poll this cell. Its predecessor may hang, with our poll."""
        state = self._reign.applied.state()
        if state is None or state.is_suspended or not caller.members or caller.id == state.map.own:
            return
        if (known := state.map.cell(caller.id)) is None:
            return self._visit(caller)
        is_new = caller not in (replace(known, down=()), self._met.get(caller.id))  # on a full disk it is never logged
        if is_new and caller.repair == known.repair and caller.epoch >= known.epoch and caller.id in self._tasks:
            self._met[caller.id] = caller
            self._heard.setdefault(caller.id, (caller, (), None))
            self._turn_to(caller)

    async def introduce(self, cells: tuple[Cell, ...]) -> None:
        """Take a tool's word for where these cells are, unless one serves at its known place. Raises Refusal."""
        reign, map = self._reign, (await self._reign.state()).map
        for cell in cells:
            if (known := map.cell(cell.id)) is None:
                self.meet(cell)
            elif not known.is_like(cell) and cell.id not in self.silent:
                if (news := await self._ask_once(known)) and not news.cell.is_like(cell):
                    raise Refusal(
                        f"ERR cell {known.name} still serves at {news.cell.members[0].client}, so the one at "
                        f"{cell.members[0].client} is a copy")
        state = await reign.state()
        cells = tuple(cell for cell in cells if state.map.cell(cell.id))
        if (after := learned(state, None, cells)) != state:
            await reign.make(step_to(after))
        for cell in cells:
            self._heard.pop(cell.id, None)
            self._turn_to(cell)

    def _turn_to(self, cell: Cell) -> None:
        self._reign.note_master(cell)
        if cell.id in self._tasks:
            self._tasks[cell.id].cancel()
            self._tasks[cell.id] = self._reign.spawn(self._poll, cell.id)
        self._reign.wake()

    def _visit(self, cell: Cell) -> None:
        # A cell that the map lacks has no slots, unless the map comes from a backup: then it may be a rival.
        async def visit() -> None:
            while (news := await self._ask_once(cell)) is None:
                await sleep(self._limits.cluster_poll_s)
            del self._visits[cell.id]
            if owned(news.ranges, cell.id):
                self._hear(news)

        if cell.id in self._visits or len(self._visits) == CELLS_MAX:
            self._visits.pop(cell.id if cell.id in self._visits else next(iter(self._visits))).cancel()
        self._visits[cell.id] = self._reign.spawn(visit)

    async def _ask_once(self, cell: Cell) -> News | None:
        try:
            _, polled = await self._reign.ask(Poll(cell.id, 0, 0, 0), Polled, self._limits.cluster_call_s, cell)
            self._check(polled.news)
        except Refusal:
            return None
        return polled.news

    # --- polls
    async def _poll(self, id: int) -> None:
        reign, limits, version, own, relayed = self._reign, self._limits, 0, None, 0
        while True:
            told, own = own if version else None, reign.describe()
            # With its sender, a poll tells that cell that the earlier messages would outlive this master.
            sender = own.id if reign.replica.message_state().confirmed >= relayed else 0
            poll = Poll(id, version, *self._positions.get(id, (0, 0)), None if own == told else own, sender)
            try:
                _, polled = await reign.ask(poll, Polled, limits.cluster_poll_s + limits.cluster_call_s)
                self._check(polled.news or self._news.get(id))
            except Refusal as refusal:
                self._note(id, refusal.reason)
                version = 0
                await sleep(limits.cluster_retry_s)
                continue
            self._note(id, "")
            version, self._positions[id] = polled.version, (polled.epoch, polled.serial)
            if polled.news is not None:
                self._hear(polled.news)
            if self._relay(poll, polled):
                relayed = await self._await_receipts()

    async def _await_receipts(self) -> int:
        # Returns the serial number of the last messages, when they are confirmed or the time is up.
        context, replica = self._reign.context, self._reign.replica
        serial, until = replica.message_state().awaited, context.now() + self._limits.cluster_poll_s
        while replica.message_state().confirmed < serial and context.now() < until:
            await sleep(_RECEIPTS_S)
        return serial

    def _check(self, news: News | None) -> None:
        if news is None or not news.cell.members:
            raise Refusal("ERR its reply is not understood")
        if (state := self._reign.applied.state()) and is_replaced(state.map, news.cell):
            self._reign.forget_master(news.cell.id)
            raise Refusal(f"TRYAGAIN {news.cell.members[0].client} has its data from before its last repair")

    def _hear(self, news: News) -> None:
        if covers_all(news.ranges):
            self._news[news.cell.id], self._heard[news.cell.id] = news, (news.cell, news.cells, news.ranges)
            self._reign.wake()

    def _relay(self, poll: Poll, polled: Polled) -> bool:
        # Returns whether there was anything to pass on.
        had = poll.serial if poll.epoch == polled.epoch else 0
        if has_gap := polled.has_gap or poll.epoch > 0 and polled.serial - len(polled.messages) > had:
            self._reign.replica.skip_messages()
        for channel, message in polled.messages:
            self._reign.replica.publish(channel, message)
        if has_gap or polled.messages:
            self._reign.context.touch()
        return has_gap or bool(polled.messages)

    def _note(self, id: int, trouble: str) -> None:
        state = self._reign.applied.state()
        if bool(trouble) != (id in self.silent) and state and (cell := state.map.cell(id)):
            if trouble:
                self._reign.context.log.warning("another cell does not answer", cell=cell.name, reason=trouble)
            else:
                self._reign.context.log.info("another cell answers again", cell=cell.name)
        if trouble:
            self.silent[id] = trouble
            self._silent_since.setdefault(id, self._reign.context.now())
        else:
            self.silent.pop(id, None)
            self._silent_since.pop(id, None)
