"""Direct access to the lower layers, without a replica: for tests and small benchmarks."""

from xxhash import xxh3_64_intdigest, xxh64_intdigest

from ...codec.frames import BadFrame, frame_decode, frame_encode, frame_length, value_encode, value_header
from ...codec.ops import op_places, op_size
from ...codec.reply import OK, bulk
from ...codec.slots import slot
from ...spec.formats import ACCEPT, OPERATIONS, VALUE_BYTES
from ...spec.levels import LEVEL_XXH3
from ..commands.apply import reads_expired, run, value_is_sound
from ..commands.bounds import Growth
from ..commands.dispatch import encode
from ..commands.encodings import limit_encodings
from ..commands.parse import BROKEN, MORE, REQUEST, TOO_LARGE, Parser
from ..commands.reply_bounds import reply_bound
from ..commands.request import CALL, REPLY, SELECT, WRITE
from ..log.disk import LogDisk
from ..log.machines import M_ACCEPT, Action, Machines, Message, acceptor_step
from ..store.databases import Databases
from ..store.scrub import Scrubber, flip, flip_fact

MASK = (1 << 64) - 1


class LogSteps:
    """The single steps of the log."""

    def __init__(self, seed: int) -> None:
        """Create an empty log; `seed` is a u64."""
        self._seed = seed
        self._disk = LogDisk(seed, 1, 1)

    def checksum(self, data: bytes, count: int, level: int = 1) -> int:
        """Return the sum of `count` checksums as entries have them at that level, with seeds from 0 on."""
        digest = xxh3_64_intdigest if level >= LEVEL_XXH3 else xxh64_intdigest
        return sum(digest(data, seed) for seed in range(count)) & MASK

    def encode_frames(self, payload: bytes, count: int) -> int:
        """Return the sum of the checksums of ACCEPT frames for instances from 1 on."""
        total = 0
        for instance in range(1, count + 1):
            frame = frame_encode(self._seed, ACCEPT, 1, 1, instance=instance, payload=payload)
            total += int.from_bytes(frame[:8], "little")
        return total & MASK

    def verify_frames(self, frames: bytes) -> int:
        """Return the number of whole and valid frames at the start."""
        at = count = 0
        try:
            while (n := frame_length(self._seed, frames, at)) and n <= len(frames) - at:
                frame_decode(self._seed, frames, at, n)
                at += n
                count += 1
        except BadFrame:
            pass
        return count

    def append(self, frame: bytes, count: int) -> int:
        """Append a group of `count` frames; return the log position after it."""
        for _ in range(count):
            self._disk.append(frame)
        self._disk.drain(0, 0)
        self._disk.durable(self._disk.writing_end)
        return self._disk.base

    def accept(self, count: int) -> tuple[int, int, int]:
        """Accept instances from 1 on; return (accepted up to, chosen up to, number of actions)."""
        machines = Machines(
            None, 3, me=2, lease_grant=0, silence=0, lease_master=0, heartbeat_period=0, boost_period=0, resend=0,
            patience=0, give_up=0, slots=0, slots_for_epoch=0, sub_lease=0, sub_lease_wait=0, witness=0,
        )
        actions = 0
        for i in range(1, count + 1):
            m = Message(M_ACCEPT, sender=1, now=i, number=1, instance=i, commit=i - 1, sent=i)
            out: list[Action] = []
            acceptor_step(machines, m, out)
            actions += len(out)
        return machines.acceptor.last, machines.acceptor.chosen, actions

    def seal(self, operations: bytes, count: int, level: int = 1) -> int:
        """Return the sum of the checksums of log entries with these operations, sealed at times from 0 ms on."""
        total = 0
        for time_ms in range(count):
            value = value_encode(self._seed, time_ms, 0, 1, OPERATIONS, operations, level)
            total += value_header(value).checksum
        return total & MASK


class Probe(LogSteps):
    """A parser and a store that execute requests at once."""

    def __init__(self, seed: int, value_bytes_max: int, resp: int) -> None:
        """Create a probe.

        `seed` is a u64, `value_bytes_max` the largest argument, `resp` the RESP version (2 or 3).
        """
        super().__init__(seed)
        self._dbs = Databases(seed)
        self._dbs.count_versions()
        self._scrubber = Scrubber(self._dbs)
        self._parser = Parser(value_bytes_max)
        self._resp = resp
        self._database = 0
        self._data = bytearray()
        self._broken = False

    def feed(self, data: bytes, time_ms: int) -> bytes:
        """Return the replies to all requests that `data` completes, at log time `time_ms`."""
        out = bytearray()
        self._data += data
        while not self._broken:
            state = self._parser.next(self._data, 0)
            if state == BROKEN:
                self._broken = True
                out += b"-ERR %b\r\n" % self._parser.error if self._parser.error else b""
                break
            del self._data[: self._parser.consumed]
            if state == MORE:
                break
            if state == TOO_LARGE:
                out += b"-TOO_LARGE\r\n"
            else:
                self._execute(self._parser.args, time_ms, out)
        return bytes(out)

    def _execute(self, args: list[bytes], time_ms: int, out: bytearray) -> None:
        kind, data = encode(args, self._resp, self._parser.value_bytes_max, self._database)
        if kind == REPLY:
            out += data
        elif kind == SELECT:
            self._database = data[0]
            out += OK
        elif kind >= CALL:
            out += b"-CALL\r\n"
        else:
            if kind == WRITE:
                self._dbs.expire(time_ms)
            run(self._dbs, data, 0, time_ms, self._resp, out)
            if kind == WRITE:
                self._dbs.expire_fields()

    def waiting(self) -> int:
        """Return the number of bytes kept for an incomplete request."""
        return len(self._data)

    def encode(self, request: bytes) -> tuple[int, bytes]:
        """Return the kind and the encoding of one whole request."""
        parser = Parser(len(request), len(request))
        parser.next(bytearray(request), 0)
        return encode(parser.args, self._resp, parser.value_bytes_max, self._database)

    def run(self, operations: bytes, time_ms: int) -> bytes:
        """Execute whole operations, and return their replies."""
        out = bytearray()
        for at in op_places(operations, 0):
            run(self._dbs, operations, at, time_ms, self._resp, out)
        return bytes(out)

    def expire(self, time_ms: int) -> None:
        """Begin a log entry that takes effect at `time_ms`: every key whose deadline is at or before it disappears."""
        self._dbs.expire(time_ms)
        self._dbs.expire_fields()

    def reads_expired(self, operation: bytes, clock_ms: int) -> bool:
        """Return whether this read touches a key whose deadline the clock has reached."""
        return reads_expired(self._dbs, operation, 0, clock_ms)

    def bound(self, operation: bytes, before: bytes = b"") -> int:
        """Return an upper bound for the operation's reply and its time, even if those writes are applied before."""
        growth = Growth()
        for at in op_places(before, 0):
            growth.note(self._dbs, before[at : at + op_size(before, at)], [growth])
        return reply_bound(self._dbs, operation, [growth])

    def slot(self, operation: bytes) -> int:
        """Return the cluster slot of the operation's first key."""
        return slot(operation, 0)

    def set_level(self, level: int) -> None:
        """Apply operations by the rules of this level; at first it is 1."""
        self._dbs.level = level

    def limit_encodings(self, limits: dict[str, int]) -> None:
        """Change the settings of encodings, as `interfaces.Replica.limit_encodings` does."""
        limit_encodings(limits)

    def state(self) -> tuple[int, int, int, int]:
        """Return (keys, keys with a deadline, state checksum, next deadline)."""
        sizes = self._dbs.sizes().values()
        keys, expiring = sum(keys for keys, _ in sizes), sum(expiring for _, expiring in sizes)
        return keys, expiring, self._dbs.state_sum, self._dbs.next_deadline

    def work(self) -> tuple[int, int, int, int, int]:
        """Return (new keys, slots moved, cleared slots swept, expired keys removed, their bytes), by writes."""
        return self._dbs.shared.work()

    def tidy(self) -> bool:
        """Move and free some slots, as each turn does; return whether some are left."""
        self._dbs.tidy()
        return self._dbs.is_untidy()

    def check(self) -> None:
        """End the process if the store contradicts itself; only the compiled core checks that."""

    def afforded(self) -> tuple[int, ...]:
        """Return the members that writes, and reads, have visited since a MultiOp began."""
        return tuple(self._dbs.afforded)

    def _metered(self) -> int:
        """Return what the meter would have counted for all members so far."""
        return self._dbs.cost

    def stored(self) -> int:
        """Return the bytes that all entries take in a snapshot."""
        return self._dbs.stored

    def weighed(self) -> tuple[int, int, int]:
        """Return the memory of the store, as `Replica.weighed` does, and the part of it that is for tables."""
        return self._dbs.memory, self._dbs.weighed(), self._dbs.table_memory

    # --- single steps of a request
    def parse(self, requests: bytes) -> int:
        """Return the number of whole requests, after encoding each as an operation."""
        parser = Parser(len(requests), len(requests))
        data = bytearray(requests)
        count = 0
        while parser.next(data, 0) == REQUEST:
            encode(parser.args, self._resp, parser.value_bytes_max)
            del data[: parser.consumed]
            count += 1
        return count

    def get(self, keys: list[bytes]) -> int:
        """Return the total size of the values under these keys."""
        return sum(len(self._dbs.of(0).get(key) or b"") for key in keys)

    def put(self, keys: list[bytes], value: bytes) -> None:
        """Store the value under each of the keys."""
        for key in keys:
            self._dbs.of(0).put(key, value, 0)

    def apply(self, value: bytes) -> int:
        """Apply a log entry as a follower does, without replies; return its number of operations."""
        header = value_header(value)
        self._dbs.expire(header.time_ms)
        for at in op_places(value, VALUE_BYTES):
            run(self._dbs, value, at, header.time_ms, 2, None)
        self._dbs.expire_fields()
        return header.operations

    def is_sound(self, value: bytes) -> bool:
        """Return whether this log entry from a peer is valid."""
        return value_is_sound(self._seed, value)

    def reply(self, value: bytes, count: int) -> int:
        """Return the total size of `count` replies with this value."""
        return sum(len(bulk(value)) for _ in range(count))

    # --- snapshots
    def begin_snapshot(self) -> bool:
        """Begin a snapshot of the store; return False if there is one."""
        return self._dbs.begin_snapshot()

    def step_snapshot(self) -> tuple[int, int, int, int, bytes]:
        """Go on with the snapshot, as `interfaces.Replica.step_snapshot` does."""
        return self._dbs.step_snapshot()

    def kept(self) -> int:
        """Return the bytes that the snapshot in progress counts for what it keeps."""
        return self._dbs.shared.snapshot.kept_bytes if self._dbs.shared.snapshot else 0

    def end_snapshot(self) -> None:
        """End the snapshot, complete or not."""
        self._dbs.end_snapshot()

    def load(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool:
        """Load a chunk, as `interfaces.Replica.feed_snapshot` does."""
        return self._dbs.load(section, version, database, count, chunk)

    def version(self, key: bytes, database: int = 0) -> int:
        """Return the version of a key, 0: there is no such key."""
        return self._dbs.of(database).version(key)

    # --- memory corruption
    def flip(self, database: int, place: int, bit: int) -> tuple[bytes, int] | None:
        """Change a bit, as `interfaces.Replica.flip` does."""
        return flip(self._dbs.of(database), place, bit)

    def flip_fact(self, database: int, place: int, bit: int) -> bytes | None:
        """Change a bit, as `interfaces.Replica.flip_fact` does."""
        return flip_fact(self._dbs.of(database), place, bit)

    def fault(self) -> tuple[int, int, bytes, bytes, int] | None:
        """Return the fault that was found, as `interfaces.Replica.fault` does."""
        return self._dbs.fault()

    def scrub(self) -> tuple[int, int, int]:
        """Check some entries; return the work for it, how often all were checked, and the number so far."""
        return self._scrubber.step(), self._scrubber.sweeps, self._scrubber.entries
