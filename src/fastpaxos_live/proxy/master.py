"""Finds the master, by asking each replica whether it is that.

There is no timeout for a hang: nothing can be done before the cell has elected another master, and a long script looks
the same. A wrong move costs time, never a write.

The proxy asks each replica `FPL.PROXY MASTER` four times a second, and at once when one pushes that there is a new
master. It moves to the one that calls itself the master with the highest epoch.

A given address may be a tunnel, so it stands for a member while it answers as that member. The others are asked at the
addresses that the cell lists.

Two proxies with one list must not serve different cells. So no master counts before each given address was tried, and
one of another cell is a conflict. Later on, it is only ignored if most have answered for this cell: another one may
have got the address of a former member.
"""

from collections.abc import Callable, Sequence
from functools import partial
from math import inf

from ..codec.reply import encode_request
from ..host.pushes.history import MASTER_PUSH
from ..host.runtime import Cancelled, Event, Runtime, Task, sleep
from ..nearest import TRIPS, nearest
from ..spec.levels import LEVEL_STEPS
from ..text import Address, parse_address
from ._relay import End, elements
from .kinds import Words, is_transient, text_of

ASK_S = 0.25  # between two questions to a replica
HURRY_S = 0.01  # likewise while there is no master, at first
SILENT_S = 1.0  # after which a replica gets a new connection: the old one may lead nowhere

Dial = Callable[[Address, Callable[[], None] | None], End]
"""Begins to connect. The function is called for each event, unless a link takes the connection."""


class Master:
    """The master of one cell, as far as is known."""

    def __init__(
        self,
        runtime: Runtime,
        dial: Dial,
        addresses: Sequence[Address],
        login: Callable[[], list[Words]],
        on_move: Callable[[], None],
    ) -> None:
        """`login` returns the requests that begin a connection."""
        self._runtime, self._dial, self._login, self._on_move = runtime, dial, login, on_move
        self.address: Address | None = None  # of the last one
        self.is_there = Event()  # it is connected, and has not said that it is no master any more
        self._awake_at, self._stalled_s = runtime.now(), 0.0
        self.confirmed_at = self.now()
        self.excused_at = -inf  # when a replica last said that the master is in a long step
        self.is_alone = False  # no other replica could take its place
        self.moves = 0
        self.problems: dict[Address, str] = {}  # why a replica does not answer
        self.refusals: dict[Address, str] = {}  # the errors among these
        self.conflict = ""  # why the given addresses are refused; from then on there is no master
        self._epoch = 0  # of `address`
        self._given, self._untried = {*addresses}, {*addresses}
        self._agreeing: list[Address] = []  # the given ones that have ever answered for this cell
        self._cell = b""  # its id and generation, by the last answer of a given address
        self._epochs: dict[Address, int] = {}  # of those that have called themselves the master, while connected
        self._members: dict[Address, tuple[bytes, Address | None]] = {}  # as whom each answers: name, listed address
        self._terms: dict[Address, tuple[bytes, int]] = {}  # by each one's last answer, with its applied instance
        self._trips: dict[Address, tuple[float, int]] = {}  # on the present connection: the shortest, and their number
        self._full: dict[bytes, Address] = {}  # the members with data, by the master's last answer
        self._tasks: dict[Address, Task] = {}
        self._changed: dict[Address, Event] = {}  # for which each task waits
        self._follow(addresses)

    def close(self) -> None:
        """Stop asking."""
        self._given.clear()
        self._follow([])

    def _follow(self, addresses: Sequence[Address]) -> None:
        for address in self._tasks.keys() - self._given - {*addresses}:
            self._tasks.pop(address).cancel()
        for address in addresses:
            if address not in self._tasks:
                self._tasks[address] = Task(self._runtime, partial(self._watch, address))

    async def _watch(self, address: Address) -> None:
        while True:
            changed = self._changed[address] = Event()
            end = self._dial(address, changed.set)
            try:
                if not await self._ask(address, end, changed):  # one broken connection is no reason for two moves
                    self._members.pop(address, None)
            except Cancelled:
                for facts in self._members, self._terms, self.problems, self.refusals:
                    facts.pop(address, None)
                raise
            finally:
                end.abort()
                self._changed.pop(address, None)
                self._trips.pop(address, None)
                self._note(address, 0)
            await sleep(ASK_S)

    async def _ask(self, address: Address, end: End, changed: Event) -> bool:
        # Returns at the end of the connection, whether it was ever of use.
        requests, has_answered, question = self._login(), False, [b"FPL.PROXY", b"MASTER", b"%d" % LEVEL_STEPS]
        while True:
            end.write(b"".join(encode_request(*words) for words in [*requests, question]))
            replies, has_news, until, began = list[bytes](), False, self.now() + SILENT_S, self._runtime.now()
            while len(replies) <= len(requests):
                if (value := end.take()) == MASTER_PUSH:
                    has_news = True
                elif value is not None:
                    replies.append(value)
                elif end.has_ended or self.now() >= until:
                    self.problems[address] = end.reason or "it does not answer"
                    return has_answered
                else:
                    changed.clear()
                    await changed.wait(ASK_S)
            if len(question) > 2 and replies[-1].startswith(b"-ERR wrong number of arguments"):  # release 0.8.0
                del question[2:]
                continue
            if not self._take(address, replies):
                return has_answered
            has_answered, (trip_s, count) = True, self._trips.get(address, (inf, 0))
            self._trips[address] = min(trip_s, self._runtime.now() - began), count + 1
            requests, is_urgent = [], not self.is_there.is_set and self.now() < self.confirmed_at + 2
            changed.clear()
            if not has_news and end.take() is None:
                await changed.wait(HURRY_S if is_urgent else ASK_S)

    def _take(self, address: Address, replies: list[bytes]) -> bool:
        # Returns False if this connection is of no use.
        try:
            if error := next((reply for reply in replies if reply[:1] == b"-"), b""):
                raise ValueError(text_of(error).decode(errors="replace"))
            facts = elements(replies[-1])
            *first, listed = facts[:5]
            cell, name, epoch, _ = map(text_of, first)
            term, applied, is_excused = map(text_of, facts[5:]) if facts[5:] else (b"", b"0", b"0")
            words = [*map(text_of, elements(listed))]
            members = {name: parse_address(text.decode()) for name, text in zip(words[::2], words[1::2], strict=True)}
        except ValueError as problem:
            self.problems[address] = str(problem)
            if not is_transient(error):
                self.refusals[address] = str(problem)
            return False
        if not self._is_own(address, cell):
            self.problems[address] = "another cell has this address"
            return False
        self.problems.pop(address, None)
        self.refusals.pop(address, None)
        self._members[address] = name, members.get(name)
        self._terms[address] = term, int(applied)
        self.excused_at = self.now() if int(is_excused) else self.excused_at
        self._note(address, int(epoch))
        known = {self._members.get(given) for given in self._given}
        others = [member for name, member in members.items() if (name, member) not in known]
        if address == self.address and int(epoch):
            self.confirmed_at, self.is_alone, self._full = self.now(), len(members) == 1, members
            self._follow(others)
        elif not self.is_there.is_set and not self._untried:  # a follower's list may be outdated, so it only adds
            self._follow([*self._tasks, *others])
        return True

    def _is_own(self, address: Address, cell: bytes) -> bool:
        if address not in self._given:
            return cell == self._cell
        if cell.partition(b".")[0] == (self._cell or cell).partition(b".")[0]:
            self._cell = cell  # a restore or a recovery begins a generation
            self._agreeing += [address] * (address not in self._agreeing)
            return True
        if address not in self._agreeing and (self.address is None or 2 * len(self._agreeing) <= len(self._given)):
            self.conflict = f"{self._agreeing[0]} and {address} belong to different cells"
        return False

    def _note(self, address: Address, epoch: int) -> None:
        self._epochs[address] = epoch
        self._untried.discard(address)
        if self._untried or self.conflict:
            self.is_there.clear()
            return
        # A master that hangs keeps its claim, but its successor has a higher epoch. Of two addresses that lead to
        # one master, the present one stays.
        best = max(self._epochs, key=lambda each: (self._epochs[each], each == self.address))
        if not self._epochs[best]:
            for changed in self._changed.values() if self.is_there.is_set else ():  # an election takes only a few ms
                changed.set()
            self.is_there.clear()
            return
        if (best, self._epochs[best]) != (self.address, self._epoch):  # its machine may have restarted in silence
            self.moves += self.address is not None
            self.address, self._epoch, self.confirmed_at = best, self._epochs[best], self.now()
            self._runtime.log.info("the master is", address=str(best), epoch=self._epochs[best])
            self._on_move()
        self.is_there.set()

    def term(self) -> tuple[bytes, int]:
        """Return the name of the mastership, which is empty below LEVEL_STEPS, and an instance that it has applied."""
        return self._terms.get(self.address, (b"", 0)) if self.address else (b"", 0)

    def new_binding(self) -> Words:
        """Return the id and the term for a BIND, or nothing below LEVEL_STEPS."""
        term, _ = self.term()
        return [b"".join(self._runtime.random_id().to_bytes(8) for _ in range(2)), term] if term else []

    def nearest(self) -> Address | None:
        """Return the replica for reads."""
        cell = self.term()[0].rpartition(b".")[0]
        trips = {
            address: trip_s
            for address, (trip_s, count) in self._trips.items()
            if count >= TRIPS and self._members[address][0] in self._full
            if self._terms[address][0].rpartition(b".")[0] == cell
        }
        best = self.address and nearest(trips, self.address)
        return self.address if best and self._epochs.get(best) else best  # another way to a master is of no use

    def silent_s(self) -> float:
        """Return for how long no master has answered."""
        return self.now() - self.confirmed_at

    def now(self) -> float:
        """Return the time without the proxy's own stalls, which are no fault of the cell. It is read at each tick."""
        now = self._runtime.now()
        self._awake_at, self._stalled_s = now, self._stalled_s + max(0, now - self._awake_at - 2 * ASK_S)
        return now - self._stalled_s
