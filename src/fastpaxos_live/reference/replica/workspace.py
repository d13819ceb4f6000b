"""The workspace of scripts: it runs their commands on scratch databases, and adds the writes to the open batch.

`scripts/interface.py` documents the methods that the runner uses. The runner is imported with the first script.

The *meter* counts what a request costs, with the constants of spec/operations.py. Before a command runs, it counts its
bytes, its keys, and the strings that it reads, by their present lengths. Afterwards it counts the members that the
command has visited or changed, and its reply. A command says how many members it needs before it begins (`afford`), so
one that exceeds the rest of the budget does not begin.

An ordinary step may count `step_cost_max`; in a cell without long steps, a request without a script gets at least
200 ms. A real process looks at a clock after each millisecond that it has counted, and allows `step_cost_max` more by
that. A long step has `busy_ms_max` by the clock. It may count 64 times as much, since a COPY within the processor's
cache takes a tenth of its cost, and a fast machine needs a margin; in the simulator, which has no such clock, four
times.

The clock shows real time, for which the peers wait, so on a busy machine a request gets a long step sooner. In a cell
without long steps it shows processor time, since a busy machine must not cause a refusal.
"""

from collections.abc import Callable, Iterator

from ...codec.ops import (
    is_read,
    op_code,
    op_database,
    op_decode,
    op_encode,
    op_has,
    op_level,
    op_parts,
    op_place,
    op_places,
    op_size,
    part_asks_time,
)
from ...codec.refusals import REFUSALS_BY_LIMITS, limit_of
from ...codec.reply import OK, integer
from ...codec.times import shifted
from ...interfaces import Tapped
from ...scripts.interface import EXCESS_OF_MEMORY, EXCESS_OF_ROOM, EXCESS_OF_TIME, EXCESS_OF_WRITES, NO_EXCESS
from ...spec import errors
from ...spec import operations as spec
from ...spec.commands import COMMANDS as ROWS
from ...spec.errors import ERR_MEMORY
from ...spec.formats import FAULT_SUM
from ...spec.limits import BATCH_REPLIES_MAX, GROWN_MEANWHILE, HUGE_SCRIPTED_COPIES, INSTANCE_MAX, SCRIPTED
from ..commands.apply import reads_expired, run
from ..commands.cost import cost_ahead, cost_behind
from ..commands.dispatch import COMMANDS, encode
from ..commands.follow import seen_at
from ..commands.request import CALL, READ, REPLY, SELECT, WRITE, Encoded
from ..commands.scratch import Scratch
from ..commands.sessions import unrecorded
from ..commands.sizes import is_oversized, parts_bytes_max
from ..store.databases import Databases
from .access import Access
from .client import Batch, Client
from .local import time_reply
from .pushes import Pushes
from .tap import Tap
from .undeclared import Reading, is_tracked

Driver = Callable[[list[bytes], int, int], bytes]  # see `interfaces.ReplicaDriver.answer_scripts`


class Workspace:
    """Runs the scripts of one replica. From `open` to `close` it serves one batch, and in `run` one request."""

    def __init__(self, config: dict, dbs: Databases, access: Access, tap: Tap, pushes: Pushes) -> None:
        from ...scripts.runner import Runner

        self._dbs, self._access, self._tap, self._pushes = dbs, access, tap, pushes
        self._scratch = Scratch(dbs, config.get("hash_seed", config["cell_id"]))
        self._meanwhile_bytes = config.get("meanwhile_bytes", GROWN_MEANWHILE)
        options = config.get("interpreter", {})
        self._runner = Runner(self, options)
        self._clock, self._wall = options.get("clock"), options.get("wall", options.get("clock"))
        self._deadline, self._has_seen_time = 0.0, False  # of the request; 0 until it has looked at the clock
        self.time_ms = self.cost = 0  # of the batch; `cost` is that of its requests that have ended
        self.resp, self.database, self.is_memory_full, self.is_exceeded = 2, 0, False, False
        self._spent = self._first = self._count = 0  # of the request: its cost, and where its writes begin
        self.cost_max, self.time_us_max, self.memory_max = spec.SCRIPT_COST_MAX, 0, INSTANCE_MAX  # its limits
        self.is_long = self.may_be_long = self.may_undo = self.may_skip_record = False
        self._caught: set[int] = set()  # the limits that have refused commands of the request
        self.excess, self._look_at = NO_EXCESS, spec.COST_LOOK
        self._selected, self._is_read_only, self._may_grow = 0, False, False  # of the script
        self.reader_ms = 0  # the time that the request sees while it may only read (commands/follow.py), or 0
        self.is_open = False
        self.shown = 0  # bytes of the batch whose effect the copies have
        self._base = 0  # bytes of the batch that the copies ignore
        self._writes_cost = self._earlier_cost = 0  # of the writes on the copies; of those before the request
        self._has_met_due = self._has_tried_write = False  # of the request
        self.reading: Reading | None = None  # if the request's connection is tracked
        self._log_ms = 0  # the log time
        self._us: int | None = None  # the microseconds of the request's TIME, once it has asked
        self.next_us: Callable[[int], int] = lambda time_ms: 0  # see `Scripts._next_us`
        self.driver: Driver | None = None
        self.bar_slots: Callable[[bytes], bytes] = lambda operation: b""  # see `Clustering.bar`
        self.lacks_room: Callable[[int, int], bool] = lambda size, copies: False  # see `Admission.lacks_room`

    def open(self, batch: Batch, time_ms: int, base: int = 0) -> None:
        """Begin at the applied state. The copies ignore the first `base` bytes of the batch."""
        self._batch = batch
        self.time_ms = time_ms
        self.cost = self._writes_cost = 0
        self.shown = self._base = base
        self.is_open = True
        self.is_long = False
        self._scratch.begin(time_ms)

    def restart(self) -> None:
        """Begin a mastership; see `Runner.restart`."""
        self._runner.restart()

    def unload_called(self) -> bool:
        """See `Runner.unload_called`."""
        return self._runner.unload_called()

    def close(self) -> None:
        """Free the copies."""
        shared, copied = self._dbs.shared, self._scratch.copies.shared
        shared.hits, shared.misses = shared.hits + copied.hits, shared.misses + copied.misses
        copied.hits = copied.misses = 0
        self._scratch.begin(0)
        self.is_open = False

    def run(self, client: Client, operation: bytes, is_memory_full: bool) -> bytes:
        """Run a request; return its reply, or nothing if it has done nothing, and needs a long step."""
        self._client, self.resp, self.is_memory_full = client, client.resp, is_memory_full
        self._first, self._count = len(self._batch.body), self._batch.count
        self.database, client.has_read = op_database(operation, 0), op_code(operation, 0) != spec.OP_SCRIPT
        self.may_skip_record = unrecorded(self._dbs, operation) is not operation
        shared = self._dbs.shared
        log_time, shared.time_ms = shared.time_ms, self.time_ms  # hides what will have expired
        self._deadline, self._has_seen_time, self._us = 0.0, False, None
        self._runner.called.clear()
        self._caught.clear()
        self.reading = Reading(operation) if is_tracked(client) else None
        self._log_ms = log_time
        self._earlier_cost = self._writes_cost
        self._has_tried_write = False
        self._has_met_due = self.reader_ms > 0 and 0 < self._dbs.next_deadline <= self.time_ms
        if self.is_long:  # a short request rarely needs the clock
            self.is_late()
        if op_code(operation, 0) == spec.OP_SCRIPT:
            reply = self._runner.run_words([word for word, _ in op_decode(operation, 0).items])
        else:
            reply = self._runner.run_compound(operation)
        for limit in self._caught - {limit_of(reply)} if reply else ():  # the reply itself is counted later
            client.counts.refusals[limit] += 1
        if self._scratch.copies.shared.fault:
            shared.blame(FAULT_SUM)
        if shared.fault:  # the writes may stem from corrupt memory. The reply never leaves
            self.drop_writes()
        shared.time_ms, self.reader_ms = log_time, 0
        self._settle()
        return reply

    def budget(self) -> int:
        """Return the cost above which the batch takes no more scripts.

        Like any batch, it may begin to change some long values in place.
        """
        changed = min(self._scratch.changes.total, max(BATCH_REPLIES_MAX, self._access.clients.value_bytes_max))
        return spec.SCRIPTS_COST_MAX + ((spec.COST_FREED_KIB + spec.COST_READ_KIB + spec.COST_KEPT_KIB) * changed >> 10)

    def catch_up(self) -> bool:
        """Run the writes that have entered the batch since the last request. False: its budget does not suffice."""
        shared, copied = self._dbs.shared, self._scratch.copies.shared
        before = shared.time_ms, copied.hits, copied.misses
        shared.time_ms, self.cost_max, self._look_at = self.time_ms, self.budget() - self.cost, INSTANCE_MAX
        is_done = all(
            all(map(self.charge, self._scratch.copy_keys(write))) and self.on_copies(write, 2) is not None
            for write in self._writes_from(self.shown))
        shared.time_ms, copied.hits, copied.misses = before
        self._settle()
        return is_done

    def _writes_from(self, first: int) -> Iterator[bytes]:
        # Yields the batch's writes without parts. A transaction in it has no tests, and takes a version itself.
        body, shared = bytes(self._batch.body[first:]), self._scratch.copies.shared
        for at in op_places(body, 0):
            write = body[at : at + op_size(body, at)]
            if op_code(write, 0) == spec.OP_MULTIOP:
                shared.stamp += shared.stamp > 0
                yield from (part for part in op_parts(write) if not is_read(op_code(part, 0)))
            else:
                yield write

    def needs_entry(self) -> bool:
        """Return whether the last request has seen a time that only a log entry makes known to the next master."""
        return self._has_seen_time or self._has_met_due

    def is_monitored(self) -> bool:
        """Return whether a client sees each command that a script calls."""
        return self._tap.shows_all

    def has_run_reader(self) -> bool:
        """Return whether the last request has neither tried to write or publish, nor asked for a time."""
        return not self._has_seen_time and not self._has_tried_write

    def memory(self) -> int:
        """Return about the memory of the store after the writes of the batch."""
        return self._scratch.memory()

    def begin_peaks(self) -> list[int]:
        """Let `peaks` begin now; return by real database how many keys the batch has gained."""
        self._scratch.peaks = self._scratch.gained.copy()
        return self._scratch.gained.copy()

    def peaks(self) -> list[int]:
        """Return the highest values of these numbers since then."""
        return self._scratch.peaks

    def undo(self) -> None:
        """Take back the request that has just run."""
        shared = self._dbs.shared
        log_time, shared.time_ms = shared.time_ms, self.time_ms
        self.rewind()
        shared.time_ms = log_time

    # --- for the runner
    def is_late(self) -> bool:
        # The peers wait in real time. But where lateness is a refusal, a busy machine must not count against a request.
        clock = self._wall if self.is_long or self.may_be_long else self._clock
        if clock is None:
            return False
        now: float = clock()
        self._deadline = self._deadline or now + self.time_us_max / 1e6
        return now > self._deadline

    def restart_clock(self) -> None:
        self._deadline = 0.0

    def renew_time(self) -> bool:
        if self._us == 999:
            return False
        self._us = None
        return True

    def charge(self, cost: int) -> bool:
        self._spent += cost
        if self._spent > self.cost_max:
            self._exceed(EXCESS_OF_TIME)
        elif self._spent >= self._look_at:
            self._look_at = self._spent + spec.COST_LOOK
            if self._scratch.memory() + self._scratch.copied > self.memory_max + self._meanwhile_bytes:
                self._exceed(EXCESS_OF_MEMORY)
            elif self.is_late():
                self._exceed(EXCESS_OF_TIME)
        return not self.is_exceeded

    def _exceed(self, excess: int) -> None:
        self.is_exceeded, self.excess = True, self.excess or excess

    def has_written(self) -> bool:
        return self._batch.count > self._count

    def rewind(self) -> None:
        self.unload_called()
        self.drop_writes()
        self._settle()
        self._scratch.begin(self.time_ms)
        self._replay_from(self._base)
        self._writes_cost = self._earlier_cost
        self.cost += self._earlier_cost  # or many requests that fail would make one turn long

    def _replay_from(self, first: int) -> None:
        for write in self._writes_from(first):
            self._replay(write)

    def drop_writes(self) -> None:
        """Cut the writes of the last request from the batch. The copies keep them."""
        del self._batch.body[self._first :]
        self._batch.count = self._count

    def _settle(self) -> None:
        if len(self._batch.body) > self.shown:
            self._writes_cost += self._spent
        self.cost, self.shown = self.cost + self._spent, len(self._batch.body)
        self._spent, self.is_exceeded, self.excess, self._look_at = 0, False, NO_EXCESS, spec.COST_LOOK

    def execute(self, operation: bytes, resp: int) -> bytes | None:
        opcode = op_code(operation, 0)
        if opcode != spec.OP_CATALOG:  # that EVAL stores its source says nothing about the script
            self._has_tried_write |= not is_read(opcode) or opcode in spec.PUBLISHES
        reply = self._execute(operation, resp)
        if reply is not None and len(self._batch.body) == self._base and is_read(opcode) and not self.needs_entry():
            with seen_at(self._dbs, self._log_ms):  # the batch's time would hide the keys that are due
                self._has_met_due = reads_expired(self._dbs, operation, 0, self.time_ms)
        return reply

    def _execute(self, operation: bytes, resp: int) -> bytes | None:
        opcode = op_code(operation, 0)
        self._has_seen_time |= part_asks_time(operation)
        if opcode == spec.OP_FOLLOW:
            self.reader_ms, self.may_undo = 0, True
        elif self.reader_ms and opcode in spec.CHANGES_KEYS:
            return errors.ERR_REPLICA
        if opcode in spec.ON_ALL_KEYS:
            return self._runner.list_keys(operation, resp)
        if not self.is_exceeded and is_read(opcode) and self._scratch.is_untouched(operation):
            return self._metered(self._dbs, operation, resp)
        if not is_read(opcode) or opcode in spec.PUBLISHES:
            written = len(self._batch.body) - self._first + op_size(operation, 0)
            if written > parts_bytes_max(self._access.clients.value_bytes_max) or is_oversized(operation):
                self._exceed(EXCESS_OF_WRITES)
            elif opcode in spec.NEEDS_MEMORY and self.lacks_room(written, HUGE_SCRIPTED_COPIES):
                self._exceed(EXCESS_OF_ROOM)
        if self.is_exceeded or not all(map(self.charge, self._scratch.copy_keys(operation))):
            return None
        reply = self.on_copies(operation, resp)
        if reply is not None and opcode in spec.PUBLISHES:  # as a part of a write, it is sent when that is applied
            first = len(self._batch.body)
            self._log(op_encode(spec.OP_MULTIOP, 0, 1 << spec.PARTS_COUNT_BITS, [(b"", operation)]))
            self._replay_from(first)
            self.charge(spec.COST_PUBLISH)
            return integer(self._pushes.count(op_decode(operation, 0).items[0][0], operation[17]))
        if reply is not None and not is_read(opcode):
            self._log(operation)
        return reply

    def record(self, write: bytes) -> bytes:
        self._log(write)
        return self._replay(write)

    def _log(self, write: bytes) -> None:
        self._batch.body += write
        self._batch.count += 1

    def _replay(self, write: bytes) -> bytes:
        self._scratch.prepare(write, INSTANCE_MAX)
        return self._scratch.run(write, self.resp)

    def on_copies(self, operation: bytes, resp: int) -> bytes | None:
        return self._metered(self._scratch.copies, operation, resp)

    def on_store(self, read: bytes, resp: int) -> bytes | None:
        shared = self._dbs.shared
        counted = shared.hits, shared.misses
        reply = self._metered(self._dbs, read, resp)
        shared.hits, shared.misses = counted
        return reply

    def _metered(self, all: Databases, operation: bytes, resp: int) -> bytes | None:
        opcode = op_code(operation, 0)
        if not self.charge(cost_ahead(all, operation, self._scratch.changes)):
            return None
        # A command on many members says so before it begins. If the budget is too small for them, it is exceeded now.
        all.afforded, all.cost, all.cost_max = [0, 0], 0, self.cost_max - self._spent + 1
        output = bytearray()
        if self.reader_ms and is_read(opcode):
            with seen_at(all, self.reader_ms), seen_at(self._dbs, self.reader_ms):
                run(all, operation, 0, self.reader_ms, resp, output)
            reply = bytes(output)
        elif all is self._dbs:
            run(all, operation, 0, self.time_ms, resp, output)
            reply = bytes(output)
        else:
            reply = self._scratch.run(operation, resp)
        all.cost_max = 0
        return reply if self.charge(cost_behind(opcode, all.cost, len(reply))) else None

    def origin(self, database: int) -> int:
        return self._scratch.origins[database]

    def seen(self, database: int) -> set[bytes]:
        return self._scratch.seen[database]

    def stored(self, database: int, key: bytes) -> bytes | None:
        value = None if self.is_exceeded else self._scratch.value(database, key)
        self.charge(spec.COST_READ_KEY + (spec.COST_KEPT_KIB * len(value or b"") >> 10))
        return value

    # --- for the interpreter
    def begin(self, read_only: bool, may_exceed_memory: bool) -> None:
        self._selected, self._is_read_only, self.may_undo = self.database, read_only, False
        self._may_grow = may_exceed_memory or not self.is_memory_full

    def denial(self, args: list[bytes]) -> bytes:
        return self._refusal(args, notes=False)

    def call(self, args: list[bytes], resp: int) -> bytes | None:
        if not self.charge(spec.COST_CALL + spec.COST_BYTE * sum(map(len, args))):
            return None
        kind, data = encoded = self._encode(args, resp)
        name, counts = args[0].lower().decode("latin-1"), self._client.counts
        if kind == CALL and name in ROWS and name != "time" and "noscript" not in ROWS[name].flags and self.driver:
            return self._ask_driver(self.driver, args, resp)
        if error := self._refusal(args, notes=True) or self._bar(name, encoded):
            counts.request(name if name in ROWS else "", True, True)
            self.may_undo |= error.startswith(REFUSALS_BY_LIMITS)
            self.note_error(error)
            return error
        if self._tap.shows_all:
            self._tap.shown.append(Tapped(SCRIPTED, 0, self._selected, False, b"", list(args)))
        if kind == WRITE:
            self._tap.audit_parts(self._client, data)
        reply: bytes | None = data
        if kind == CALL:
            reply = self._time()
        elif kind == SELECT:
            self._selected, reply = data[0], OK
        elif kind != REPLY:
            if kind == READ and op_code(data, 0) not in spec.PUBLISHES:
                self._client.has_read = True
                if self.reading:
                    self.reading.note(data)
            self._may_grow |= kind == WRITE  # as in Redis: a script that has begun to write is not stopped half-way
            reply = self.execute(op_place(data, self._selected), resp)
        self.may_undo |= reply is not None and reply.startswith(REFUSALS_BY_LIMITS)
        self.note_error(reply or b"")
        counts.request(name, reply is not None and reply.startswith(b"-"), False)
        return reply

    def note_error(self, reply: bytes) -> None:
        if limit := limit_of(reply):
            self._caught.add(limit)

    def count_failure(self, place: int, error: bytes) -> None:
        data = self._client.data
        self._client.counts.failure(place, error, data[op_size(data, 0) :])

    def _time(self) -> bytes:
        self._has_seen_time = True
        if self._us is None:  # as in Redis, all scripts of a transaction see the same
            self._us = self.next_us(self.time_ms)
        return time_reply(1000 * shifted(self.reader_ms or self.time_ms, self._dbs.shared.offset_ms) + self._us)

    def _ask_driver(self, driver: Driver, args: list[bytes], resp: int) -> bytes | None:
        # The meter knows little of the time that this takes, so the clock is asked each time.
        if self._tap.shows_all:
            self._tap.shown.append(Tapped(SCRIPTED, 0, self._selected, False, b"", list(args)))
        reply = driver(list(args), resp, self._client.login)
        self._client.counts.request(args[0].lower().decode(), reply.startswith(b"-"), False)
        self.note_error(reply)
        if self.is_late():
            self._exceed(EXCESS_OF_TIME)
        return reply if self.charge(spec.COST_ANSWER + spec.COST_ANSWER_BYTE * len(reply)) else None

    def _encode(self, args: list[bytes], resp: int) -> Encoded:
        most = self._client.parser.value_bytes_max
        if max(map(len, args)) > most:
            return Encoded(REPLY, errors.ERR_SCRIPT_ARGUMENT)
        return encode(args, resp, most, self._selected)

    def _refusal(self, args: list[bytes], notes: bool) -> bytes:
        row = COMMANDS.get(args[0].upper())
        if row is None:
            return errors.ERR_SCRIPT_UNKNOWN
        if not row.fits(len(args)):
            return errors.ERR_SCRIPT_ARITY
        if args[0].upper() == b"TIME" and len(args) > 1:
            return errors.ERR_SCRIPT_ARITY
        return self._access.check_call(self._client, args, notes) if self._client.is_guarded else b""

    def _bar(self, name: str, encoded: Encoded) -> bytes:
        # Returns the error if this script may not do that, whoever its user is.
        kind, data = encoded
        if "noscript" in ROWS[name].flags.split() or kind > SELECT and name != "time":
            return errors.ERR_SCRIPT_BARRED
        if kind < REPLY and (op_code(data, 0) not in spec.PARTS or op_code(data, 0) in spec.SCRIPTS):
            return errors.ERR_SCRIPT_BARRED
        if kind < REPLY and op_level(data, 0) > self._dbs.level:
            return errors.ERR_LEVEL
        if kind < REPLY and (error := self.bar_slots(data)):
            return error
        if self._is_read_only and (kind == WRITE or kind == READ and op_code(data, 0) in spec.PUBLISHES):
            return errors.ERR_SCRIPT_WRITE
        return ERR_MEMORY if kind == WRITE and not self._may_grow and op_has(data, spec.NEEDS_MEMORY) else b""
