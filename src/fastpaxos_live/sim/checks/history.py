"""The history check: the answers are linearizable, and the applied log explains each of them.

All replicas applied the same log, which `invariants.py` checks. This check replays it in a plain model of the
database (`model.py`). That gives each write a *place*, a number that grows along the log, and its reply, and it gives
each key its states from place to place. The log explains a history of requests if each request can get a place such
that

* an answered write is in the log with the reply that its client saw: nothing acknowledged is lost. No operation is
  there more often than it was requested, not counting requests that were answered "not done": nothing happens twice,
  and nothing happens that was reported as not done. An unknown outcome may be there or not;
* no watched key has changed between the answer to WATCH and a transaction that was executed;
* a read returns the state at its place: one place for all its keys. That holds for a MultiOp, too, with all its parts;
* a request that was sent after the answer to another one comes after it; the order of a connection binds, too;
* some replica had applied the place when the request was answered, and none had applied that of a write when it was
  sent;
* a pop that has found nothing, or a SET NX that has found its key, is a read: it need not be in the log;
* a blocking command that has timed out is a read that found nothing, and has waited for its time. Otherwise it is the
  one of its tries that has a reply;
* keys and fields vanish exactly at their deadlines in log time, and that time follows the true one as well as the
  clocks of the cell allow: no key vanishes early, and none is shown late;
* the remaining time of a key counts from a time that is not below the log's at that place, that the clocks allow, and
  that is not below the time of any such answer given before the request was sent, by any master.

One pass finds such places if there are any. It takes the requests in the order in which they were sent, and gives each
the lowest place that fits. Other requests only set lower bounds for a place, so a higher one would help none of them.
Writes have fixed places. Those that can't be distinguished (PERSIST of one key, say) take the lowest one that fits,
like reads, and are counted at the end.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from ...codec.frames import value_header
from ...codec.ops import op_database, op_decode, op_has, op_parts
from ...spec.formats import ACCEPT, HEADER_BYTES, LEARN
from ...spec.limits import SHOWN_AHEAD_MS
from ...spec.operations import OP_CLOCK, OP_CURSOR, OP_EVICT, OP_STOPCHANGES, OP_USERS
from .collections import WAITS, Entry, key_deadline, next_expiry
from .invariants import Violation
from .messages import messages_in
from .model import Model
from .requests import EPOCH_PLACE, FOREVER, OK, PROXIED_DATABASE, Kind, Request, database_of, without_tests
from .scripts import run_entry

_JUDGED_ELSEWHERE = {OP_CURSOR, OP_STOPCHANGES, OP_EVICT, OP_CLOCK, OP_USERS}  # in feed.py, or no requests
_POPS = {  # a list of the checks' own, so that a wrong row of spec/ is found
    *(b"LPOP", b"RPOP", b"LMPOP", b"LMOVE", b"RPOPLPUSH", b"SPOP", b"ZPOPMIN", b"ZPOPMAX", b"ZMPOP"),
    *(b"BLPOP", b"BRPOP", b"BLMPOP", b"BLMOVE", b"BRPOPLPUSH", b"BZPOPMIN", b"BZPOPMAX", b"BZMPOP"),
}
NEVER = 1 << 62  # a place after all others
SLACK_MS = 50  # rounding, and the time from a candidate's promises, which give its clock, to its mastership


def _is_judged_elsewhere(operation: bytes) -> bool:
    is_proxied = any(op_database(part, 0) == PROXIED_DATABASE for part in op_parts(operation))
    return is_proxied or op_has(operation, _JUDGED_ELSEWHERE)


def chosen_values(written: list[list[bytes]], checksums: dict[int, int]) -> list[bytes]:
    """Return the applied values from instance 1 on.

    `written` has the groups that each replica wrote to its disk, and `checksums` the checksum of each value. Raises
    KeyError with an instance that no replica wrote.
    """
    found: dict[int, bytes] = {}
    for groups in written:
        if len(found) == len(checksums):
            break
        for group in groups:
            _collect(group, checksums, found)
    return [found[instance] for instance in range(1, len(checksums) + 1)]


def applied_values(written: list[list[bytes]], checksums: dict[int, int]) -> list[bytes]:
    """Return `chosen_values`. Raises Violation."""
    try:
        return chosen_values(written, checksums)
    except KeyError as instance:
        raise Violation(f"instance {instance} was applied, but no replica wrote its value") from None


def _collect(group: bytes, checksums: dict[int, int], found: dict[int, bytes]) -> None:
    # docs/internals/formats.md.
    at, end = HEADER_BYTES, HEADER_BYTES + int.from_bytes(group[32:40], "little")
    while at < end:
        following = at + int.from_bytes(group[at + 16 : at + 20], "little")
        if group[at + 13] in (ACCEPT, LEARN):
            instance = int.from_bytes(group[at + 32 : at + 40], "little")
            start = at + HEADER_BYTES
            if instance not in found and int.from_bytes(group[start : start + 8], "little") == checksums.get(instance):
                found[instance] = group[start:following]
        at = following


class Clocks(NamedTuple):
    """The errors of a cell's wall clocks against the true time, over a whole run."""

    wall_ms: int = 0  # the true one when the run begins
    ahead_ms: int = 0  # how far the log time may be ahead
    behind_ms: int = 0
    drift_ppm: int = 0  # of the clocks that drive the log's time
    late_us: int = 0  # from a request to its execution, if the clock was read before it came
    offset_ms: int = 0  # the part of `ahead_ms` that only a clock offset allows, once it is logged

    def latest_ms(self, now: int) -> int:
        """Return the highest log time that is possible at true time `now` (us)."""
        return self.wall_ms + now // 1000 + self.ahead_ms + self._error(now)

    def earliest_ms(self, now: int) -> int:
        """Return the lowest time that a value may carry if it is sealed at true time `now` (us)."""
        return self.wall_ms + now // 1000 - self.behind_ms - self._error(now)

    def _error(self, now: int) -> int:
        return now * self.drift_ppm // 1_000_000_000 + SLACK_MS


class Places(NamedTuple):
    """Places in the log, in order, and an item for each."""

    places: list[int]
    what: list

    def add(self, place: int, what: object) -> None:
        """Add an item at a place after all others."""
        self.places.append(place)
        self.what.append(what)


class Log:
    """The applied log, replayed.

    Place 0 is before the log. Each instance has a place at which keys expire, and one more for each operation that
    takes effect, and for each hash from which it then removes expired fields.
    """

    def __init__(
        self, values: Iterable[bytes], applied_at: list[int], given: int = 0, resp: int = 2, model: Model | None = None
    ) -> None:
        """Replay the values; `applied_at` has the time (us) at which the first replica applied each of them.

        The first `given` values are older than the history: they only make the state with which it begins. `resp`
        is the version of the protocol that the clients of collections speak. `model` is a new one, of a subclass.
        """
        self.model = model or Model(resp)
        self.values = list(values)
        self.applied_at = [0, *applied_at]  # from here on indexed by instance
        self.starts = [0]  # first place of each instance
        self.times = [0]  # log time
        self.least_offsets = [0]  # of the clock, before each instance
        self._levels = [self.model.level]
        self._offsets = [(0, self.model.offsets[-1])]  # each clock offset, after the place from which it holds
        self.told = [0]  # the time from which a write counts the time left
        self.states: dict[bytes, Places] = {}  # by key: Entry or None
        self.writes: dict[bytes, Places] = {}  # by operation: its replies
        self.published: dict[bytes, int] = {}  # by message: when a replica first applied its transaction
        self.last = 0  # place
        for instance, value in enumerate(self.values, 1):
            self._replay(value)
            if instance == given:
                self.states = {key: Places([0], states.what[-1:]) for key, states in self.states.items()}
                self.writes.clear()

    def _replay(self, value: bytes) -> None:
        model = self.model
        header, epoch = value_header(value), model.epoch
        expired = model.begin(header)
        model.note_lag(header, value)
        self.last += 1
        self.starts.append(self.last)
        self.times.append(model.time_ms)
        self.least_offsets.append(min(model.offsets))
        self._levels.append(model.level)
        self.told.append(model.told_ms)
        if model.epoch != epoch:
            self._changed(EPOCH_PLACE, (b"", 0, model.epoch))
        for key in expired:
            self.states[key].add(self.last, None)
        for key in model.expiring:
            self.states[key].add(self.last, model.entries[key])
        for operation, reply, changed in run_entry(model, model.operations(header, value)):
            self.last += 1
            if model.offsets[-1] != self._offsets[-1][1]:
                self._offsets.append((self.last, model.offsets[-1]))
            if messages := messages_in(operation):
                self.published |= dict.fromkeys(messages, self.applied_at[len(self.starts) - 1])
            elif reply is not WAITS and not _is_judged_elsewhere(operation):
                self.writes.setdefault(without_tests(operation), Places([], [])).add(self.last, reply)
            for key in dict.fromkeys(changed):
                self._changed(key, model.entries.get(key))
        for key in model.end_entry():
            self.last += 1
            self._changed(key, model.entries[key])

    def _changed(self, key: bytes, entry: Entry | None) -> None:
        states = self.states.get(key)
        if states is None:
            states = self.states[key] = Places([0], [None])
        if states.what[-1] != entry:
            states.add(self.last, entry)

    def instance(self, place: int) -> int:
        """Return the instance that a place belongs to."""
        return bisect_right(self.starts, place) - 1

    def last_place(self, now: int) -> int:
        """Return the last place that any replica had applied at true time `now` (us)."""
        return self.end(bisect_right(self.applied_at, now) - 1)

    def end(self, instance: int) -> int:
        """Return the last place of an instance."""
        return self.starts[instance + 1] - 1 if instance + 1 < len(self.starts) else self.last

    def stays(self, key: bytes, first: int, last: int) -> bool:
        """Return whether a key exists from one place to the other."""
        entry, change = self.seen(key, first)
        while entry is not None and change <= last:
            entry, change = self.seen(key, change)
        return entry is not None

    def offsets(self, first: int, last: int) -> list[int]:
        """Return the clock offsets that hold from one place to the other."""
        before = [offset for place, offset in self._offsets if place <= first]
        return [before[-1], *(offset for place, offset in self._offsets if first < place <= last)]

    def view(self, seen: Mapping[bytes, Entry | None]) -> Model:
        """Return a model with only these keys."""
        view = Model(self.model.resp)
        view.entries = {key: entry for key, entry in seen.items() if entry is not None}
        view.epoch = view.entries.get(EPOCH_PLACE, (b"", 0, 0))[2]
        view.stamp = self.model.stamp
        return view

    def seen(self, key: bytes, place: int) -> tuple[Entry | None, int]:
        """Return the state of a key at a place, and the place where it changes next."""
        states = self.states.get(key)
        if states is None:
            return None, NEVER
        index = bisect_right(states.places, place)
        return states.what[index - 1], states.places[index] if index < len(states.places) else NEVER


class HistoryCheck:
    """One history against one log."""

    def __init__(self, history: list[Request], log: Log, clocks: Clocks) -> None:
        self.history = sorted((request for request in history if not request.failed), key=lambda r: r.asked)
        self.log = log
        self.clocks = clocks
        self.operations = [request.operation() for request in self.history]
        self.asked = Counter(operation for operation in self.operations if operation)
        self.shown = 0  # the current answer must count remaining time from this time (ms) or later
        self.back = 0  # how far (ms) its time is below that

    def run(self) -> str | None:
        """Return None if everything is explained, else the first problem."""
        return self._time() or self._explain() or self._count()

    def _time(self) -> str | None:
        log = self.log
        for instance, (time, now) in enumerate(zip(log.times, log.applied_at, strict=True)):
            unlogged_ms = max(0, self.clocks.offset_ms + log.least_offsets[instance])
            if (ahead := time - self.clocks.latest_ms(now) + unlogged_ms) > 0:
                return f"the log time at instance {instance} is {ahead} ms ahead of what the clocks allow"
        return None

    def _explain(self) -> str | None:
        answers = sorted((r for r in self.history if r.answered < FOREVER), key=lambda r: r.answered)
        answers.append(Request(Kind.GET, (), asked=FOREVER))
        index = floor = shown = 0
        on_connection: dict[int, tuple[int, int]] = {}
        for request, operation in zip(self.history, self.operations, strict=True):
            while (answer := answers[index]).answered < request.asked:
                floor = answer.place if answer.place > floor else floor
                shown = answer.shown if answer.shown > shown else shown
                index += 1
            before, told = on_connection.get(request.connection, (0, 0))
            least, self.shown = max(floor, before), max(shown, told)
            request.place = least
            is_write = operation and not is_futile(request)
            problem = self._write(request, operation, least) if is_write else self._read(request, least)
            if problem := problem or self._early(request):
                return f"{request}: {problem}"
            on_connection[request.connection] = request.place, max(self.shown, request.shown)
        return None

    def _early(self, request: Request) -> str | None:
        if not request.has_timed_out():
            return None
        waited = request.answered - (request.asked if request.once is None else request.once.asked)
        fastest = waited + waited * self.clocks.drift_ppm // 1_000_000 + 1
        return "that is before its time-out" if fastest < 1000 * (request.waits_ms() or FOREVER) else None

    # --- writes
    def _write(self, request: Request, operation: bytes, least: int) -> str | None:
        log = self.log
        places, replies = log.writes.get(operation, ((), ()))
        if request.answered == FOREVER:
            if len(places) != 1 or self.asked[operation] != 1:
                return None  # not done, or it can't be distinguished from others
            index = 0
        elif request.kind == Kind.EXEC and request.reply is None:  # the replica may reply so without the log
            done = self.asked[operation] == 1 and any(reply is not None for reply in replies)
            return "it was executed" if done else None
        else:
            if not places:
                return "the write is lost: it is not in the log"
            # After everything that other clients saw before, and in no instance that was applied before it was sent.
            index = bisect_right(places, max(least, log.last_place(request.asked - 1)))
            while index < len(places) and replies[index] != request.reply:
                index += 1
            if index == len(places):
                return f"not so after place {least}; the log has it at {places[-3:]} with {replies[-3:]!r:.200}"
        problem = self._placed(request, places[index], least, self.asked[operation] == 1)
        return problem or (self._told(request) or self._watched(request) if request.parts is not None else None)

    def _watched(self, request: Request) -> str | None:
        assert request.parts is not None
        for test in request.parts.tests:
            if test.kind == Kind.IF_UNCHANGED and request.answered < FOREVER:
                _, changed = self.log.seen(test.places()[0], self.log.last_place(test.answered))
                if changed < request.place:
                    return f"it is at place {request.place}, but {test.keys[0]!r} changed at {changed}, after WATCH"
        return None

    def _told(self, request: Request) -> str | None:
        # A MultiOp with writes may show the time left, too.
        if request.answered < FOREVER and any(
            part.kind == Kind.PTTL and isinstance(reply, int) and reply >= 0 for part, reply in request.answers()
        ):
            request.shown = self.log.told[self.log.instance(request.place)]
            if request.shown < self.shown:
                return f"the time by which it counts is {self.shown - request.shown} ms before one that was shown"
        return None

    def _placed(self, request: Request, place: int, least: int, alone: bool) -> str | None:
        # Is that a place for this write? `alone`: no other request has the same operation.
        log = self.log
        instance = log.instance(place)
        applied = log.applied_at[instance]
        request.place = place
        if place <= least:
            return f"it is at place {place} of the log, but an earlier answer is at {least}"
        if applied < request.asked:
            return f"instance {instance} has it, applied before at {applied / 1e6:.6f}"
        if request.answered < applied:
            return f"instance {instance} has it, applied only at {applied / 1e6:.6f}"
        if alone and log.times[instance] < self.clocks.earliest_ms(request.asked):
            early = self.clocks.earliest_ms(request.asked) - log.times[instance]
            return f"the log time at instance {instance} is {early} ms earlier than the clocks allow"
        return None

    # --- reads
    def _read(self, request: Request, least: int) -> str | None:
        if request.answered == FOREVER:
            return None
        log = self.log
        place, last, keys = least, log.last_place(request.answered), request.shown_places()
        late = self.back = 0
        found: list[tuple[int, int]] = []  # places that fit, and the times that are shown there
        while place <= last:
            changes = NEVER
            entries = []
            for key in keys:
                entry, change = log.seen(key, place)
                entries.append(entry)
                changes = min(changes, change)
            request.shown = 0
            if request.kind == Kind.PTTL:
                fits = self._time_left(entries[0], request.reply, request, place, min(changes - 1, last))
            elif request.parts is not None or request.kind == Kind.TYPED:
                fits = self._parts_fit(request, dict(zip(keys, entries, strict=True)), place, min(changes - 1, last))
            elif request.kind in (Kind.SCAN, Kind.SET_NX, Kind.SETNX):
                fits = None not in entries
            else:
                fits = shown(request.kind, entries) == request.reply
            if fits:
                late = self._late_ms(request, entries)
                if late <= 0:
                    found.append((place, request.shown))
                    if not request.shown:
                        break
            place = changes
        if found:
            # The deadline that it counted to is unknown: the lowest place and the lowest time bind later requests.
            request.place = found[0][0]
            request.shown = min(time for _, time in found)
            return None
        if late > 0:
            return f"a key is shown {late} ms longer than the clocks allow"
        if self.back > 0:
            return f"the time by which it counts is {self.back} ms before one that was shown"
        entries = [log.seen(key, least)[0] for key in keys]
        there = entries if request.parts is not None else shown(request.kind, entries)
        if request.kind == Kind.TYPED:
            there = log.view(dict(zip(keys, entries, strict=True))).run(request.encoded())[0]
        return f"never so between place {least}, where it is {there!r:.200}, and {last}"

    def _late_ms(self, request: Request, entries: list[Entry | None]) -> int:
        deadlines = [*filter(None, map(next_expiry, entries))]
        return self.clocks.earliest_ms(request.asked - self.clocks.late_us) - min(deadlines) if deadlines else 0

    def _parts_fit(self, request: Request, seen: dict[bytes, Entry | None], place: int, until: int) -> bool:
        # Is that the reply to a MultiOp of reads in this state? All its parts count the time left from one time.
        for part, reply in request.answers():
            if part.kind == Kind.PTTL and not self._time_left(seen[part.places()[0]], reply, request, place, until):
                return False
        view = self.log.view(seen)
        view.told_ms, view.resp = request.shown, 2 if request.script else view.resp
        for view.level in {self.log._levels[self.log.instance(at)] for at in (place, until)}:  # which shapes replies
            for offset in self.log.offsets(place, until):  # which a deadline in wall time includes
                view.offsets = [offset]
                if view.run(request.encoded())[0] == request.reply:
                    return True
        return False

    def _time_left(self, entry: Entry | None, reply: object, request: Request, place: int, until: int) -> bool:
        # May that time be left at some place from this one to the other?
        clocks, deadline = self.clocks, key_deadline(entry)
        if not deadline:
            return reply == (-2 if entry is None else -1)
        if not isinstance(reply, int) or reply < 0:
            return False
        log_time = self.log.times[self.log.instance(place)]
        shown = deadline - reply
        latest = min(clocks.latest_ms(request.answered), self.log.times[self.log.instance(until)])
        if shown > latest + SHOWN_AHEAD_MS:
            return False
        if reply:  # else it is that time, or any later one
            if shown < self.shown:
                self.back = self.shown - shown
                return False
            # By the clock, except for a master that can't log the time because its disk is full.
            earliest = min(clocks.earliest_ms(request.asked - clocks.late_us), log_time + SHOWN_AHEAD_MS)
            if shown < max(log_time, earliest):
                return False
        request.shown = max(request.shown, shown)
        return True

    # --- all of them
    def _count(self) -> str | None:
        """Check that no operation is in the log more often than requested, or less often than answered."""
        writes = self.log.writes
        for operation, (places, _) in writes.items():
            if len(places) > self.asked[operation]:
                return (
                    f"{_text(operation)} is in the log at places {places[:5]}, but was asked {self.asked[operation]} "
                    "times, without requests answered 'not done'"
                )
        answered: dict[bytes, list] = {}
        for request, operation in zip(self.history, self.operations, strict=True):
            is_logged = request.answered < FOREVER and request.reply is not None and not is_futile(request)
            if self.asked[operation] > 1 and is_logged:
                answered.setdefault(operation, []).append(request.reply)
        for operation, replies in answered.items():
            for reply in replies:
                if writes[operation].what.count(reply) < (count := replies.count(reply)):
                    return f"{_text(operation)} was answered {reply!r} {count} times, more often than in the log"
        return None


def is_futile(request: Request) -> bool:
    """Return whether a write's answer says that it did nothing, and the master may have given that without the log."""
    if request.answered == FOREVER or request.once is not None:
        return False
    if request.kind == Kind.TYPED:
        return request.values[0].upper() in _POPS and request.reply in (None, [])
    return (request.kind, request.reply) in ((Kind.SET_NX, None), (Kind.SETNX, 0))


def _text(operation: bytes) -> str:
    opcode, flags, arg, items = op_decode(operation, 0)
    return f"operation {opcode} (flags {flags}, {arg}) with {items!r:.120}"


def shown(kind: Kind, entries: list[Entry | None]) -> object:
    """Return the answer of a read about keys in these states."""
    if kind == Kind.GET:
        return entries[0] and entries[0][0]
    if kind == Kind.MGET:
        return [entry and entry[0] for entry in entries]
    if kind == Kind.EXISTS:
        return sum(entry is not None for entry in entries)
    if kind in (Kind.SELECT, Kind.WATCH):
        return OK
    if kind == Kind.STRLEN:
        return len(entries[0][0]) if entries[0] else 0
    if kind in (Kind.VERSION, Kind.EPOCH):
        return entries[0][2] if entries[0] else 0
    return entries[0]  # PTTL: depends on the time, too


def check_answers(history: list[Request], log: Log, clocks: Clocks) -> str | None:
    """Return None if the log explains all answers of the history, else the first one that it does not."""
    return HistoryCheck(history, log, clocks).run()


class Iteration(NamedTuple):
    """The keys listed so far."""

    first: int  # it began at this place in the log, or later
    keys: frozenset[bytes]


def check_scans(history: list[Request], log: Log) -> str | None:
    """Check that a complete SCAN lists each key that exists from its beginning to its end; return the first miss.

    A client's cursor outlives its connection and the master. `check_answers` must have found the places of the reads.
    """
    under_way: dict[tuple[int, int, int], Iteration] = {}  # by client, database and cursor
    for request in sorted(history, key=lambda request: request.answered):
        if request.kind != Kind.SCAN or request.answered == FOREVER or not isinstance(request.reply, list):
            continue
        at = request.client, request.database
        before = under_way[*at, request.number] if request.number else Iteration(request.place, frozenset())
        now = before._replace(keys=before.keys | frozenset(request.shown_places()))
        if cursor := int(request.reply[0]):
            under_way[*at, cursor] = now
            continue
        last = log.last_place(request.answered)
        there = [key for key in sorted(log.states) if database_of(key) == request.database]
        missed = [key for key in there if key not in now.keys and log.stays(key, now.first, last)]
        if missed:
            return f"{request}: the iteration missed {missed[0]!r}, there from place {now.first} to {last}"
    return None
