"""The MultiOps of a simulated client (PML 5.6), and the versions and values that it remembers for them.

* Transfers between accounts, whose sum stays 0, and reads of all accounts. Some transfers have a part that fails.
* Compare and set: a key is written if it still has the version that the client saw, with the value that it knows. Often
  two such requests follow each other, of which only one can succeed.
* The same with WATCH, GET, MULTI, SET and EXEC.
* Writes that are conditional on the epoch.
* Any commands after any tests.

Those without tests are also sent between MULTI and EXEC, and any of them as a script (`sim/checks/lua.py`).
"""

from collections.abc import Callable, Iterable
from functools import partial
from random import Random

from ..checks.requests import ACCOUNTS, COMPARED, FOREVER, SHUFFLED, Kind, Parts, Request, altered

OFTEN = (0.0, 0.05, 0.2)  # share of all requests; each run has one of these
SCRIPT_BYTES_MAX = 30_000  # of an operation that is sent as a script: its mark is one argument
WRITTEN = ([Kind.SET, Kind.VERSION], [Kind.GET, Kind.VERSION])  # these show a value together with its version


class Transactions:
    """The transactions of one client.

    `new` makes a request of that kind for these keys, and `draw` any one, both for the client's current database.
    """

    def __init__(
        self, seed: int, client: int, keys: int, new: Callable[[Kind, tuple[bytes, ...]], Request],
        draw: Callable[[], Request], only_reads: bool, only_watches: bool, scripts: float = 0.0,
    ) -> None:
        self.share = Random(f"{seed} transactions").choice(OFTEN)
        self.share = max(self.share, scripts / 2)
        self.scripts = scripts  # the share of these that are scripts
        self.script = b"EVAL"  # EVALSHA once the cell has run the script: then no master may lack it
        self.random = Random(f"{seed} transactions {client}")
        self.keys = keys
        self.new = new
        self.draw = draw
        self.only_reads = only_reads
        self.epoch = 0  # shown last
        self.known: dict[bytes, tuple[int, bytes | None]] = {}  # by place: a version, and the value that it had
        self.next: Callable[[], Request] | None = None  # the form that must follow
        self.watch: Request | None = None  # the last WATCH, until the answer to EXEC
        self.seen: Request | None = None  # the GET after it
        self.exec: Request | None = None  # the EXEC after that
        self.forms = [self._read_accounts, self._read_number, self._mix]
        if not only_reads:
            self.forms += [self._transfer, self._transfer, self._compare_and_set, self._compare_and_set, self._guard]
            self.forms += [self._watch, self._watch]
            self.forms += [self._renew] * 2 * (scripts > 0)
        if only_reads and scripts == 1:  # any other read would wait for a heartbeat, and hold up the scripts behind it
            self.share, self.forms = 1.0, [self._read_key]
        if only_watches:
            self.share, self.forms = 1.0, [self._watch]

    def is_due(self) -> bool:
        """Return whether the next request is one of these."""
        return self.share > 0 and (self.next is not None or self.random.random() < self.share)

    def request(self) -> Request:
        """Return a new transaction, or a read of a version, of the epoch or of all accounts."""
        form, self.next = self.next or self.random.choice(self.forms), None
        request = form()
        if self.scripts and request.parts is not None and self.random.random() < self.scripts:
            request.script = self.script if len(request.encoded()) <= SCRIPT_BYTES_MAX else b""
        return request

    def ttl_echo(self) -> Request:
        """Return a write that shows the time left: just after an election, that counts from ahead of the log time."""
        keys = (self._key(),)
        return self._multiop((), [self.new(Kind.PEXPIRE, keys), self.new(Kind.PTTL, keys)], ())

    def learn(self, request: Request) -> None:
        """Remember the epoch and the version that an answer shows."""
        if epochs := request.shown_epochs():
            self.epoch = max(self.epoch, *epochs)
        is_usual = request.kind == Kind.MULTIOP and not request.client % 2  # see `Request._routine`
        if request.script and is_usual and not request.is_refused(request.reply):
            self.script = b"EVALSHA"
        if request is self.seen and self.random.random() < 0.5:
            self.next = self._exec_watched  # else much may happen before EXEC, also to the master
        elif request is self.exec:
            self.watch = self.seen = self.exec = None
        if request.parts is None:
            return
        answers = [(part, reply) for part, reply in request.answers() if part.kind != Kind.IF_VERSION]
        if [part.kind for part, _ in answers] in WRITTEN:
            (first, value), (_, version) = answers
            value = first.values[0] if first.values else value
            assert isinstance(version, int) and (value is None or isinstance(value, bytes))
            self.known[first.places()[0]] = version, value

    def _multiop(self, tests: Iterable[Request], then: Iterable[Request], otherwise: Iterable[Request]) -> Request:
        parts = Parts(tuple(tests), tuple(then), tuple(otherwise))
        alone = not parts.tests and not parts.otherwise and self.watch is None
        return altered(self.new(Kind.EXEC if alone and self.random.random() < 0.5 else Kind.MULTIOP, ()), parts=parts)

    def _key(self) -> bytes:
        return b"r%d" % self.random.randrange(self.keys)

    # --- forms
    def _read_accounts(self) -> Request:
        if self.random.random() < 0.5:
            return self.new(Kind.MGET, ACCOUNTS)
        return self._multiop((), [self.new(Kind.GET, (key,)) for key in ACCOUNTS], ())

    def _read_key(self) -> Request:
        return altered(self.new(Kind.MULTIOP, ()), parts=Parts((), (self.new(Kind.GET, (self._key(),)),)))

    def _read_number(self) -> Request:
        if self.random.random() < 0.5:
            return self.new(Kind.EPOCH, ())
        return self.new(Kind.VERSION, (self._key(),))

    def _transfer(self) -> Request:
        one, other, _ = self.random.sample(ACCOUNTS, 3)
        taken = self.new(Kind.INCRBY, (one,))
        then = [taken, altered(taken, keys=(other,), number=-taken.number)]
        if self.random.random() < 0.3:
            then.append(self.new(Kind.MGET, ACCOUNTS))
        if self.random.random() < 0.5:
            return self._multiop((), then, ())
        # Between the two it fails to count with a text.
        text = self._key()
        then.insert(1, altered(taken, kind=Kind.INCR_TEXT, keys=(text,)))
        return self._multiop([self.new(Kind.IF_PRESENT, (text,))], then, [self.new(Kind.GET, (one,))])

    def _compare_and_set(self, rival: bytes = b"") -> Request:
        keys = (rival or (self.random.choice(COMPARED) if self.random.random() < 0.8 else self._key()),)
        if not rival and self.random.random() < 0.5:
            self.next = partial(self._compare_and_set, keys[0])
        shown = self.new(Kind.VERSION, keys)
        version, value = self.known.get(shown.places()[0], (0, None))
        test = altered(shown, kind=Kind.IF_VERSION, number=version, known=value)
        return self._multiop([test], [self.new(Kind.SET, keys), shown], [self.new(Kind.GET, keys), shown])

    def _watch(self) -> Request:
        if self.seen is not None and self.seen.answered < FOREVER and self.exec is None:
            return self._exec_watched()
        watch = self.new(Kind.WATCH, (self.random.choice(COMPARED),))
        if watch.database in SHUFFLED:
            return self._compare_and_set()
        self.watch, self.next = watch, self._see_watched
        self.seen = self.exec = None
        return watch

    def _see_watched(self) -> Request:
        assert self.watch is not None
        self.seen = altered(self.new(Kind.GET, self.watch.keys), database=self.watch.database)
        return self.seen

    def _exec_watched(self) -> Request:
        watch, seen = self.watch, self.seen
        assert watch is not None and seen is not None
        write = altered(self.new(Kind.SET, watch.keys), database=watch.database)
        if write.connection != watch.connection:
            self.watch = None  # nothing is watched any more
        if self.watch is None or watch.answered == FOREVER:
            self.seen = None
            return self.new(Kind.GET, watch.keys)
        assert seen.reply is None or isinstance(seen.reply, bytes)
        test = altered(watch, kind=Kind.IF_UNCHANGED, known=seen.reply)
        self.exec = altered(write, kind=Kind.EXEC, keys=(), values=(), parts=Parts((test,), (write,)))
        return self.exec

    def _guard(self) -> Request:
        shown = self.new(Kind.EPOCH, ())
        test = altered(shown, kind=Kind.IF_EPOCH, number=self.epoch)
        return self._multiop([test], [self.new(Kind.APPEND, (self._key(),)), shown], [shown])

    def _renew(self) -> Request:
        # A script must see its own deletion, and the time of its batch.
        keys = (self._key(),)
        return self._multiop((), [self.new(kind, keys) for kind in (Kind.PTTL, Kind.DEL, Kind.GET, Kind.SET_PX)], ())

    def _mix(self) -> Request:
        tests = [self._test() for _ in range(self.random.randint(0, 2))]
        then, otherwise = ([self._part() for _ in range(self.random.randint(*some))] for some in ((1, 4), (0, 2)))
        if self.random.random() < 0.3:
            keys = (self._key(),)
            then += [self.new(Kind.PTTL if self.only_reads else Kind.PEXPIRE, keys), self.new(Kind.PTTL, keys)]
        return self._multiop(tests, then, otherwise)

    def _test(self) -> Request:
        if self.random.random() < 0.7:
            return self.new(self.random.choice((Kind.IF_ABSENT, Kind.IF_PRESENT, Kind.IF_PRESENT)), (self._key(),))
        shown = self.new(Kind.VERSION, (self.random.choice(COMPARED),))
        _, value = self.known.get(shown.places()[0], (0, None))
        return altered(shown, kind=Kind.IF_VALUE, values=(value or b"",))

    def _part(self) -> Request:
        # No SCAN: its reply depends on the order of the keys.
        part = self.draw()
        return altered(part, kind=Kind.PTTL, keys=(self._key(),), number=0) if part.kind == Kind.SCAN else part
