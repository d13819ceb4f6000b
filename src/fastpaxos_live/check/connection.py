"""The exploration of one connection: requests of every kind, batches, a second replica, and every interruption.

The machines are those of spec/machines/connection.py. Around them is a model of what a replica does for them. It
represents a reply by the number of its request. Replies must come in order, and each request must get one.
"""

from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from time import monotonic
from typing import Any

from ..smc.emit_steps import emit_steps
from ..smc.ir import Unit

REQUESTS = 3
CHANGES = 2  # of the master
FLIGHTS = 2  # batches sealed and not chosen yet
HERE, ELSEWHERE, NOWHERE = "here", "elsewhere", "nowhere"  # the places of the master
ERROR, READ, WRITE, CALL, MULTI, EXEC, GARBAGE = "error", "read", "write", "call", "MULTI", "EXEC", "garbage"
# EXEC of a transaction that ends in another database: of reads, of writes, and of one whose watched key has changed.
LOOK, MOVE, STAY = "EXEC of reads elsewhere", "EXEC of writes elsewhere", "EXEC without effect elsewhere"
DEPARTING = (LOOK, MOVE, STAY)
ALWAYS = REQUESTS + 1  # more replies than there are
# CLIENT REPLY ON, SKIP and OFF: the event of each, and the number of next replies that its client does not want.
CHOICES = {"unmute": 0, "skip": 2, "mute": ALWAYS}
LATER = ("lost", "settled", "turn", "close")  # events after the client's end: batches and lists still refer to it
BUSY, FULL, NO_ROOM = "other clients run first", "its replies are unread", "the batch is full"  # reasons to stop
# For whatever reason: CLIENT PAUSE, scripts, a key. The model wakes it at any time, so it covers them all.
_PARKED = "its request is parked"

FIELDS = (
    "connection", "sending", "receiving", "transaction", "input", "hand", "asked", "answered", "silent", "open",
    "flights", "lost", "unsent", "sent", "part", "kept", "doubtful", "queued", "listed", "master", "former", "changes",
    "meant", "spoiled", "departing", "astray", "hearing", "omitted", "unwanted", "push_after",
)  # fmt: skip

Step = Callable[["World"], object]


class Violation(Exception):
    """A reply was sent that must not be, or a request can never get its reply."""


class World:
    """A connection and its surroundings; `state` returns all of it."""

    def __init__(self, machines: dict[str, Any]) -> None:
        self.m = machines
        self.rows: list[str] = []
        self.connection = self.sending = self.receiving = self.transaction = self.hearing = 0
        self.input: tuple[str, ...] = ()  # arrived, not parsed
        self.hand = ""  # the current request
        self.asked = self.answered = 0
        self.silent = False  # no reply may follow: the last one was sent, or one is missing
        self.open: tuple[int, ...] = ()  # requests with a hook in the open batch
        self.flights: tuple[tuple[int, ...], ...] = ()  # ... in sealed batches
        self.lost = 0  # ... in batches that timed out
        self.unsent: tuple[int, ...] = ()  # requests for the other replica
        self.sent: tuple[int, ...] = ()
        self.part = False  # the client has a part of the first reply to them
        self.kept = False  # replies that the client has not read
        self.doubtful = False  # ... one of which waits for the lease check
        self.omitted = False  # replies to be discarded, which are still in the buffer
        self.unwanted = 0  # the number of next replies that the client does not want
        self.queued = False
        self.listed = False  # its request is parked, and will be woken
        self.meant = False  # the client began a transaction: the next requests belong to it
        self.spoiled = False  # ... and one of them is refused
        self.departing = ""  # a transaction of DEPARTING that has no reply yet
        self.astray = False  # the replica has not changed the database as the transaction did, or without it
        self.master = HERE
        self.former = False  # the other replica is no longer master, but the stream to it continues
        self.changes = 0
        self.push_after = -1  # a push waits, and must come right after this number of replies; -1: none does

    def state(self) -> tuple[Any, ...]:
        return tuple(getattr(self, name) for name in FIELDS)

    def restore(self, state: tuple[Any, ...]) -> None:
        for name, value in zip(FIELDS, state, strict=True):
            setattr(self, name, value)
        self.rows = []

    # --- questions of the machines
    def owed(self) -> bool:
        return bool(self.open or any(self.flights) or self.lost)

    def away(self) -> bool:
        return bool(self.unsent or self.sent)

    def passed(self) -> bool:
        return False

    def took(self, row: str) -> None:
        self.rows.append(row)

    def step(self, event: str) -> int:
        what = int(self.m[f"connection_{event}"](self))
        self.omitted = self.omitted and not self.does(what, "OMIT")
        return what

    def does(self, what: int, effect: str) -> bool:
        return bool(what & self.m[f"DO_{effect}"])

    def hears(self) -> bool:
        return bool(self.m["connection_hears"](self))

    def at(self, state: str) -> bool:
        return bool(self.connection == self.m[f"CONNECTION_{state}"])

    # --- replies
    def write(self) -> None:
        """Put a reply into the buffer: one to be sent, or to be discarded."""
        wanted = not self.unwanted
        if wanted and self.hearing != self.m["HEARING_ALL"]:
            raise Violation("a reply is discarded that the client wants")
        if not wanted and self.hearing == self.m["HEARING_ALL"]:
            raise Violation("a reply is sent that the client does not want")
        self.kept, self.omitted = self.kept or wanted, self.omitted or not wanted
        if self.unwanted < ALWAYS:
            self.unwanted = max(self.unwanted - 1, 0)

    def reply(self, number: int, done: bool = False) -> None:
        """Write a reply. `done`: the request was executed, and its reply may look like that of a transaction."""
        if not self.hears():
            return
        if self.silent or self.part:
            raise Violation(f"the reply to request {number} comes where none may come")
        if number != self.answered:
            raise Violation(f"request {self.answered} is answered with the reply to request {number}")
        self.answered += 1
        self.write()
        its_own = self.departing != "" and number == self.asked - 1  # no request is parsed after it
        if done and not (its_own and self.departing == STAY):
            self.step("executed")
            self.astray = self.astray != its_own
        if its_own:
            self.departing = ""

    def end(self, what: int) -> None:
        if self.does(what, "DROP"):
            self.kept = self.omitted = self.doubtful = False
            self.silent = self.silent or not self.does(what, "TELL")  # the errors begin at the first dropped reply
        if self.does(what, "TELL"):
            if self.silent or self.part:
                raise Violation("an unknown outcome is reported where the client takes it for something else")
            self.silent = True
            self.write()

    def settle(self) -> None:
        what = self.step("settled")
        self.queued = self.queued or self.does(what, "QUEUE")
        if self.does(what, "FLUSH"):
            self.write_push()
        if self.does(what, "LAST"):
            if self.answered != self.asked:
                raise Violation("the final error comes before the reply to a request")
            self.silent = True
            self.write()

    # --- pushes
    def push(self) -> None:
        what = self.step("push")
        if what:
            self.push_after = self.answered + self.outstanding()
        elif not self.m["connection_ends"](self):
            raise Violation("a push is lost, and the connection goes on")
        if self.does(what, "ANSWER"):
            self.write_push()

    def write_push(self) -> None:
        if self.part:
            raise Violation("a push comes inside a reply")
        if self.answered != self.push_after:
            raise Violation("a push overtakes a reply, or waits for that of a later request")
        self.push_after = -1

    def outstanding(self) -> int:
        return len(self.open) + sum(map(len, self.flights)) + len(self.unsent) + len(self.sent)

    # --- requests
    def feed(self) -> None:
        if not self.m["connection_waits"](self) and not self.queued:
            self.run("")

    def run(self, stop: str) -> None:
        if not self.hears():
            return
        self.step("turn")
        while self.at("OPEN"):
            if stop == BUSY:
                self.step("busy")
                self.queued = True
            elif stop == FULL and (self.kept or self.omitted):
                self.step("untaken")
            elif self.hand or self.parse():
                if not self.execute(stop):
                    self.step("stuck")
                    return
                self.hand = ""
                self.step("begun")
            else:
                return

    def parse(self) -> bool:
        if not self.input:
            self.step("starved")
            self.settle()
            return False
        kind, self.input = self.input[0], self.input[1:]
        if kind == GARBAGE:
            self.input = ()
            self.step("garbage")
            self.settle()
            return False
        if self.departing:
            raise Violation("a request is taken before its database is known")
        self.asked += 1
        self.hand = kind
        if kind == MULTI:
            self.step("multi")
            self.hand, self.meant = ERROR, True
        elif kind == EXEC or kind in DEPARTING:
            self.hand = WRITE if kind == EXEC else kind
            if self.transaction != self.m["TRANSACTION_QUEUEING"]:
                self.hand = ERROR
            if self.hand != ERROR and self.spoiled:
                raise Violation("a transaction is executed without a part of it")
            self.departing = self.hand if self.hand in DEPARTING else ""
            self.step("done")
            self.meant = self.spoiled = False
        elif self.meant and kind != CALL:  # the driver answers at once
            if kind == ERROR:
                self.step("wrong")
                self.spoiled = True
            elif not self.transaction:
                raise Violation("a part of a transaction is done alone")
            self.hand = ERROR
        return True

    def execute(self, stop: str) -> bool:
        is_under_way = self.hand in DEPARTING and self.transaction != self.m["TRANSACTION_OUTSIDE"]
        if stop == _PARKED and not is_under_way:
            self.listed = True
            return False
        if self.hand in DEPARTING:
            return self.depart(stop)
        number = self.asked - 1
        if self.hand == CALL:
            return self.does(self.step("call"), "RUN")
        if self.hand == ERROR and stop != NO_ROOM and self.does(self.step("echo"), "RUN"):
            self.unsent += (number,)
            return True
        if self.hand == ERROR or self.master == HERE:
            what = self.step({ERROR: "reply", READ: "read", WRITE: "write"}[self.hand])
            if self.does(what, "HOOK"):
                if stop == NO_ROOM and self.hand == WRITE:
                    self.listed = True
                    return False
                self.hook(number)
            elif what:
                self.reply(number, self.hand == READ)
                if self.hand == READ and self.does(self.step("shown"), "HOLD"):
                    self.doubtful = True
            return bool(what)
        if not self.does(self.step("pass"), "RUN"):
            return False
        self.listed = self.master == NOWHERE
        if self.listed or self.former and self.away():
            return False
        self.unsent += (number,)
        return True

    def depart(self, stop: str) -> bool:
        """Execute a transaction that ends in another database; return False until the next request may follow."""
        kind, sent = self.hand, True
        if self.does(self.step("depart"), "RUN"):
            self.hand = READ if kind == LOOK else WRITE
            sent = self.execute(stop)
            self.hand = kind
        what = self.step("follow")
        if self.does(what, "SELECT"):
            self.astray = not self.astray
        return sent and self.does(what, "GO_ON")

    def hook(self, number: int) -> None:
        if self.open or self.hand == WRITE or not self.flights:
            self.open += (number,)
        else:
            self.flights = (*self.flights[:-1], (*self.flights[-1], number))

    # --- events
    def arrive(self, kind: str) -> None:
        self.input += (kind,)
        self.feed()

    def stop(self) -> None:
        self.step("end")
        self.feed()

    def turn(self, stop: str) -> None:
        self.queued = False
        self.run(stop)

    def retry(self) -> None:
        self.listed, self.queued = False, True

    def seal(self) -> None:
        self.flights, self.open = (*self.flights, self.open), ()

    def post(self) -> None:
        self.sent, self.unsent = self.sent + self.unsent, ()

    def begin(self) -> None:
        self.step("part")
        self.part = True

    def cover(self) -> None:
        self.step("covered")
        self.doubtful = False

    def evict(self) -> None:
        self.end(self.step("close"))

    def choose(self) -> None:
        """Apply the oldest batch, and send its replies."""
        first, *rest = self.flights
        while first:
            self.reply(first[0], True)
            first = first[1:]
            self.flights = (first, *rest)
            self.settle()
        self.flights = tuple(rest)

    def give_up(self) -> None:
        first, *rest = self.flights
        self.flights, self.lost = tuple(rest), self.lost + len(first)
        for _ in first:
            self.end(self.step("lost"))

    def depose(self, master: str) -> None:
        """Make another replica master, or none."""
        self.changes += 1
        before, self.master = self.master, master
        if before == HERE:
            numbers, self.open = self.open, ()
            for number in numbers:
                if self.flights:
                    self.flights = (*self.flights[:-1], (*self.flights[-1], number))
                else:
                    self.reply(number)
            self.settle()
            if self.sending == self.m["SENDING_HELD"]:
                self.end(self.step("close"))
        self.former = self.away()

    def cut(self) -> None:
        """End the stream to the other replica."""
        self.former = False
        unsent, self.unsent = self.unsent, ()
        sent, self.sent = self.sent, ()
        if sent:
            self.lost += len(sent)
            self.end(self.step("lost"))
        else:
            for number in unsent:
                self.reply(number)
            self.settle()

    def relay(self) -> None:
        """Receive the rest of a reply, or all of it, from the other replica."""
        if not self.hears():
            return
        self.step("whole")
        self.part = False
        number, self.sent = self.sent[0], self.sent[1:]
        self.reply(number, True)
        self.settle()

    def answer(self, last: bool = False, choice: str = "") -> None:
        """Answer a call: QUIT, which is the last, or one that chooses the replies of its client, or another one."""
        if choice:
            self.omitted = False
            self.step(choice)
            self.unwanted = max(self.unwanted, CHOICES[choice]) if CHOICES[choice] else 0
        self.reply(self.asked - 1)
        self.step("answered")
        if last:
            self.step("finish")
        self.queued = True

    def take(self) -> None:
        if self.doubtful:
            raise Violation("a reply leaves that no lease covers")
        self.kept = self.omitted = False
        self.queued = self.queued or self.at("FULL")

    def check(self) -> None:
        """Check the invariants between two steps."""
        discards = self.m["DO_DROP"] | self.m["DO_OMIT"]
        if self.at("GONE") and any(self.step(event) & ~discards for event in LATER):
            raise Violation("something is done for a client that is gone")
        if self.omitted and self.hearing == self.m["HEARING_ALL"]:
            raise Violation("a reply is sent that the client does not want")
        if not self.hears():
            return
        if self.push_after >= 0 and not self.outstanding():
            raise Violation("a push waits, and nothing will send it")
        between = self.transaction == self.m["TRANSACTION_OUTSIDE"]
        waits = self.hand != "" and (between or self.hand not in DEPARTING)  # else it has a hook, or its reply
        if self.asked != self.answered + self.outstanding() + waits + self.at("CALLING"):
            raise Violation("a request will never have a reply, and the connection goes on")
        if self.astray and between:
            raise Violation("the next request is taken for another database than that of its client")
        if self.owed() and self.away():
            raise Violation("replies are owed here and elsewhere: nothing keeps them in order")
        replied = self.kept or self.omitted
        woken = self.queued or (replied if self.at("FULL") else self.listed or self.owed() or self.away())
        if (self.m["connection_waits"](self) or self.at("DELAYED")) and not woken:
            raise Violation("it waits, and nothing will wake it")
        if self.at("ENDING") and not (self.owed() or self.away()):
            raise Violation("it waits for its end, and nothing will bring it")


def steps(w: World) -> Iterator[tuple[str, Step]]:
    """Yield all possible next steps: a text, and a function that takes the step in a world with this state."""
    if w.at("GONE"):
        return
    if not w.receiving:
        if w.asked + len(w.input) < REQUESTS:
            begun = w.meant or MULTI in w.input
            for kind in (ERROR, READ, WRITE, CALL, MULTI, EXEC, GARBAGE, *(DEPARTING if begun else ())):
                yield f"{kind} arrives", partial(World.arrive, kind=kind)
        yield "the client sends no more", World.stop
    if w.queued:
        for stop in ("", BUSY, FULL, NO_ROOM, _PARKED):
            yield f"it has a turn{stop and ': ' + stop}", partial(World.turn, stop=stop)
    if w.listed:
        yield "waiting clients are retried", World.retry
    if w.open and w.master == HERE and len(w.flights) < FLIGHTS:
        yield "the batch is sealed", World.seal
    if w.flights:
        yield "the oldest batch has its outcome", World.choose
        yield "the oldest batch is given up", World.give_up
    if w.changes < CHANGES:
        for master in (HERE, ELSEWHERE, NOWHERE):
            if master != w.master:
                yield f"the master is {master}", partial(World.depose, master=master)
    if w.unsent:
        yield "requests are forwarded", World.post
    if w.sent:
        yield "a reply comes from the master", World.relay
        if not w.part and w.hears():
            yield "a part of a reply comes", World.begin
    if w.away():
        yield "the stream to the former master ends" if w.former else "the stream breaks", World.cut
    if w.at("CALLING"):
        yield "a call is answered", World.answer
        yield "QUIT is answered", partial(World.answer, last=True)
        for choice in CHOICES:
            yield f"a call to {choice} is answered", partial(World.answer, choice=choice)
    if w.sending == w.m["SENDING_HELD"] and w.master == HERE:
        yield "the lease is checked", World.cover
    if (w.kept or w.omitted) and w.sending != w.m["SENDING_HELD"]:
        yield "the client reads its replies", World.take
    if w.push_after < 0:
        yield "a push comes", World.push
    yield "it is idle too long", partial(World.step, event="finish")
    yield "it is evicted", World.evict
    yield "the client is gone", partial(World.step, event="gone")


class Exploration:
    """A breadth-first search through all states of such a world."""

    def __init__(self, unit: Unit) -> None:
        machines: dict[str, Any] = {}
        exec(compile(emit_steps(unit, watched=True), unit.name, "exec"), machines)
        self.world = World(machines)
        self.came: dict[tuple[Any, ...], tuple[tuple[Any, ...], str, int] | None] = {self.world.state(): None}
        self.transitions = self.depth = 0
        self.complete = False
        self.violation = ""
        self.chart = ""
        self.rows = {f"{machine.key}.{row.name}": 0 for machine, row in unit.rows()}

    def run(self, seconds: float) -> None:
        """Explore until all states are seen, an invariant is broken, or the time is over."""
        until = monotonic() + seconds
        queue = deque((state, 0) for state in self.came)
        world = self.world
        while queue and not self.violation and monotonic() < until:
            state, self.depth = queue.popleft()
            world.restore(state)
            for text, happen in list(steps(world)):
                world.restore(state)
                self.transitions += 1
                try:
                    happen(world)
                    world.check()
                except Violation as violation:
                    self.violation = str(violation)
                    self.chart = self.path_to(state, text)
                    break
                for row in world.rows:
                    self.rows[row] += 1
                after = world.state()
                if after not in self.came:
                    self.came[after] = state, text, self.depth
                    queue.append((after, self.depth + 1))
        self.complete = not queue and not self.violation

    def path_to(self, state: tuple[Any, ...], last: str) -> str:
        """Return the steps that led to a state and one more, each on a line."""
        lines = [last]
        while (came := self.came[state]) is not None:
            state = came[0]
            lines.append(came[1])
        return "\n".join(f"{number:4}  {line}" for number, line in enumerate(reversed(lines), 1))
