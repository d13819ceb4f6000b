# The path of a request through the lower layers, without a replica, for tests and small benchmarks. The class matches
# reference/api/probe.py. Steps that benchmarks time loop in C: `count` repetitions a call, each on other input, so that
# the compiler can't hoist them.

cdef class LogSteps:
    """The single steps of the log."""
    cdef uint64_t seed
    cdef LogDisk disk
    cdef Buf out

    def __cinit__(self, seed: int, value_bytes_max: int, resp: int):
        self.seed = seed
        self.disk.seed = seed
        self.disk.replica = self.disk.incarnation = 1
        self.disk.align = GROUP_ALIGN
        self.disk.segment = SEGMENT_BYTES
        self.disk.group = 1

    def __dealloc__(self):
        disk_free(&self.disk)
        buf_free(&self.out)

    def checksum(self, data: bytes, count: int, level: int = 1) -> int:
        """Return the sum of `count` checksums of `data` as entries have them at that level, with seeds from 0 on."""
        cdef bint is_xxh3 = level >= LEVEL_XXH3
        cdef const char *at = data
        cdef size_t size = len(data)
        cdef uint64_t total = 0, n = count, i
        with nogil:
            for i in range(n):
                total += xxh3(at, size, i) if is_xxh3 else xxh64(at, size, i)
        return total

    def encode_frames(self, payload: bytes, count: int) -> int:
        """Return the sum of the checksums of ACCEPT frames for instances from 1 on."""
        cdef const char *data = payload
        cdef size_t size = len(payload)
        cdef uint64_t total = 0, n = count, i
        cdef Head h
        memset(&h, 0, sizeof(h))
        h.type = ACCEPT
        h.sender = 1
        h.incarnation = 1
        with nogil:
            for i in range(1, n + 1):
                h.instance = i
                buf_clear(&self.out)
                frame_add(&self.out, self.seed, &h, data, size)
                total += h.checksum
        return total

    def verify_frames(self, frames: bytes) -> int:
        """Return the number of complete, valid frames at the start."""
        cdef const char *data = frames
        cdef size_t at = 0, size = len(frames)
        cdef uint64_t seed = self.seed, count = 0
        cdef int64_t n
        with nogil:
            while True:
                n = frame_length(seed, data + at, size - at)
                if n <= 0 or <size_t>n > size - at or not frame_valid(seed, data + at, <size_t>n):
                    break
                at += n
                count += 1
        return count

    def append(self, frame: bytes, count: int) -> int:
        """Write a group of `count` frames; return the log position after it."""
        cdef const char *data = frame
        cdef const char *group
        cdef uint64_t n = count, position, _
        cdef bint sync
        cdef Head h
        memcpy(&h, data, HEADER_BYTES)
        with nogil:
            for _ in range(n):
                disk_append(&self.disk, &h, data + HEADER_BYTES)
            disk_drain(&self.disk, 0, 0, &position, &group, &sync)
            disk_durable(&self.disk, self.disk.writing_end)
        return self.disk.base

    def accept(self, count: int) -> tuple:
        """Feed ACCEPTs for instances from 1 on to an acceptor; return (last accepted, last chosen, actions)."""
        cdef Machines machines
        cdef Message m
        cdef Out out
        cdef uint64_t actions = 0, n = count, i
        memset(&machines, 0, sizeof(machines))
        memset(&m, 0, sizeof(m))
        machines.replicas = 3
        machines.me = 2
        m.type = M_ACCEPT
        m.sender = 1
        m.number = 1
        with nogil:
            for i in range(1, n + 1):
                m.now = m.sent = m.instance = i
                m.commit = i - 1
                out.count = 0
                acceptor_step(&machines, &m, &out)
                actions += out.count
        return machines.acceptor.last, machines.acceptor.chosen, actions

    def seal(self, operations: bytes, count: int, level: int = 1) -> int:
        """Return the sum of the checksums of log entries with these operations, sealed at times from 0 ms on."""
        cdef uint64_t total = 0, n = count, i
        cdef ValueHead v
        memset(&v, 0, sizeof(v))
        v.count = 1
        v.kind = OPERATIONS
        v.hash = HASH_XXH3 if level >= LEVEL_XXH3 else HASH_XXH64
        buf_clear(&self.out)
        buf_reserve(&self.out, VALUE_BYTES)
        self.out.end += VALUE_BYTES
        buf_add(&self.out, <const char *>operations, len(operations))
        with nogil:
            for i in range(n):
                v.time_ms = i
                value_seal(&self.out, self.seed, &v)
                total += v.checksum
        return total


cdef class Probe(LogSteps):
    """A parser and a store that execute whatever is fed at once."""
    cdef Databases dbs
    cdef Scrubber scrubber
    cdef RespParser parser
    cdef Buf data
    cdef Buf op
    cdef int resp
    cdef uint32_t database
    cdef bint broken

    def __cinit__(self, seed: int, value_bytes_max: int, resp: int):
        db_init(&self.dbs, seed)
        db_count_versions(&self.dbs)
        resp_init(&self.parser, value_bytes_max, value_bytes_max + REQUEST_SLACK)
        self.resp = resp

    def __dealloc__(self):
        db_free(&self.dbs)
        resp_free(&self.parser)
        buf_free(&self.data)
        buf_free(&self.op)

    def feed(self, data: bytes, time_ms: int) -> bytes:
        """Return the replies to all requests that `data` completes, with `time_ms` as the log time."""
        cdef uint64_t time = time_ms
        buf_clear(&self.out)
        buf_add(&self.data, <const char *>data, len(data))
        with nogil:
            self.go(time)
        return self.out.data[self.out.start:self.out.end] if buf_size(&self.out) else b""

    cdef void go(self, uint64_t time_ms) noexcept nogil:
        cdef const char *start
        cdef int state
        while not self.broken:
            start = self.data.data + self.data.start
            state = resp_next(&self.parser, start, buf_size(&self.data))
            if state == RESP_BROKEN:
                self.broken = True
                if self.parser.error != NULL:
                    reply_text(&self.out, b"-ERR ")
                    reply_text(&self.out, self.parser.error)
                    reply_text(&self.out, b"\r\n")
                break
            if state == RESP_TOO_LARGE:
                reply_text(&self.out, b"-TOO_LARGE\r\n")
            elif state == RESP_REQUEST:
                self.execute(start, time_ms)
            buf_take(&self.data, self.parser.consumed)
            if state == RESP_MORE:
                break

    cdef void execute(self, const char *start, uint64_t time_ms) noexcept nogil:
        cdef int kind
        cdef uint16_t command
        buf_clear(&self.op)
        kind = resp_encode(&self.parser, start, self.resp, self.database, &self.op, &self.out, &command)
        if kind == RESP_SELECT:
            self.database = <uint8_t>self.op.data[self.op.start]
            reply_text(&self.out, REPLY_OK)
        elif kind >= RESP_CALL:
            reply_text(&self.out, b"-CALL\r\n")
        elif kind != RESP_REPLY:
            if kind == RESP_WRITE:
                db_expire(&self.dbs, time_ms)
            db_run(&self.dbs, self.op.data, time_ms, self.resp, &self.out)
            if kind == RESP_WRITE:
                db_expire_fields(&self.dbs)

    def waiting(self) -> int:
        """Return the bytes kept for a request that is incomplete."""
        return buf_size(&self.data)

    def encode(self, request: bytes) -> tuple:
        """Return the kind and the bytes of one complete request."""
        cdef RespParser parser
        cdef int kind
        cdef uint16_t command
        cdef Buf *to = &self.op
        resp_init(&parser, len(request), len(request))
        resp_next(&parser, request, len(request))
        buf_clear(&self.op)
        kind = resp_encode(&parser, request, self.resp, self.database, &self.op, &self.op, &command)
        resp_free(&parser)
        return kind, self.op.data[self.op.start:self.op.end] if buf_size(to) else b""

    def run(self, operations: bytes, time_ms: int) -> bytes:
        """Return the replies to complete operations."""
        cdef const char *data = operations
        cdef size_t at = 0, end = len(operations)
        buf_clear(&self.out)
        while at < end:
            db_run(&self.dbs, data + at, time_ms, self.resp, &self.out)
            at += db_op_size(data + at)
        return self.out.data[self.out.start:self.out.end] if buf_size(&self.out) else b""

    def expire(self, time_ms: int) -> None:
        """Apply the time of a log entry: every key whose deadline is at or before it is gone."""
        db_expire(&self.dbs, time_ms)
        db_expire_fields(&self.dbs)

    def reads_expired(self, operation: bytes, clock_ms: int) -> bool:
        """Return whether this read touches a key whose deadline the clock has reached."""
        return db_reads_expired(&self.dbs, operation, clock_ms)

    def bound(self, operation: bytes, before: bytes = b"") -> int:
        """Return an upper bound for the operation's reply and its time, even if those writes are applied before."""
        cdef Growth growth
        cdef Growths growths
        cdef const char *data = before
        cdef size_t at = 0, end = len(before)
        cdef uint64_t bound
        memset(&growth, 0, sizeof(growth))
        growths.count = 0
        db_growths_add(&growths, &growth)
        while at < end:
            db_growth_note(&self.dbs, data + at, &growth, &growths)
            at += db_op_size(data + at)
        bound = db_reply_bound(&self.dbs, operation, &growths)
        db_growth_free(&growth)
        return bound

    def slot(self, operation: bytes) -> int:
        """Return the cluster slot of the operation's first key."""
        return resp_slot(operation)

    def set_level(self, level: int) -> None:
        """Apply operations by the rules of this level; at first it is 1."""
        self.dbs.level = level

    def limit_encodings(self, limits: dict) -> None:
        """Change the settings of encodings, as `interfaces.Replica.limit_encodings` does."""
        limit_encodings(limits)

    def state(self) -> tuple:
        """Return (keys, keys with a deadline, state checksum, next deadline)."""
        sizes = db_sizes(&self.dbs).values()
        keys, expiring = sum([keys for keys, _ in sizes]), sum([expiring for _, expiring in sizes])
        return keys, expiring, db_state_sum(&self.dbs), db_next_deadline(&self.dbs)

    def work(self) -> tuple:
        """Return (new keys, slots moved, cleared slots swept, expired keys removed, their bytes), by writes."""
        cdef Work *work = &self.dbs.shared.work
        return work.added, work.moved, work.swept, work.removed, work.bytes

    def tidy(self) -> bool:
        """Do a turn's share of the background work; return whether some is left."""
        db_tidy(&self.dbs)
        return bool(db_untidy(&self.dbs))

    def check(self) -> None:
        """End the process if the store is inconsistent."""
        db_check_all(&self.dbs, <uint64_t>-1)

    def afforded(self) -> tuple:
        """Return the members that writes, and reads, have visited since a MultiOp began."""
        return self.dbs.afforded[0], self.dbs.afforded[1]

    def _metered(self) -> int:
        """Return what the meter would have counted for all members so far."""
        return self.dbs.cost

    def stored(self) -> int:
        """Return the bytes that all entries take in a snapshot."""
        return db_stored(&self.dbs)

    def weighed(self) -> tuple:
        """Return the memory of the store, as `Replica.weighed` does, and the part of it that is for tables."""
        return db_all_memory(&self.dbs), db_all_weighed(&self.dbs), db_tables_memory(&self.dbs)

    # --- the steps of a request, one by one
    def parse(self, requests: bytes) -> int:
        """Return the number of complete requests; encode each as an operation."""
        cdef RespParser parser
        cdef const char *data = requests
        cdef size_t at = 0, size = len(requests)
        cdef uint64_t count = 0
        cdef uint16_t command
        resp_init(&parser, size, size)
        with nogil:
            while resp_next(&parser, data + at, size - at) == RESP_REQUEST:
                buf_clear(&self.op)
                resp_encode(&parser, data + at, self.resp, 0, &self.op, &self.op, &command)
                at += parser.consumed
                count += 1
        resp_free(&parser)
        return count

    def get(self, keys: list) -> int:
        """Return the size of all values that the store has under these keys."""
        cdef bytes key
        cdef const Entry *entry
        cdef uint64_t total = 0
        for key in keys:
            entry = db_entry(self.dbs.of[0], key, len(key))
            total += entry.value_size if entry != NULL else 0
        return total

    def put(self, keys: list, value: bytes) -> None:
        """Store the value under each of the keys."""
        cdef bytes key
        cdef const char *data = value
        cdef size_t size = len(value)
        for key in keys:
            db_put(self.dbs.of[0], key, len(key), data, size, 0, FORM_SET)

    def apply(self, value: bytes) -> int:
        """Apply a log entry as a follower does, without replies; return the number of its operations."""
        cdef const char *data = value
        cdef size_t at = VALUE_BYTES, end = len(value)
        cdef ValueHead v
        cdef DbPrefetch ahead
        memcpy(&v, data, VALUE_BYTES)
        with nogil:
            db_expire(&self.dbs, v.time_ms)
            db_prefetch_begin(&self.dbs, &ahead, data + at, data + end)
            while at < end:
                db_run_next(&self.dbs, &ahead, data + at, v.time_ms, 2, NULL)
                at += db_op_size(data + at)
            db_expire_fields(&self.dbs)
        return v.count

    def is_sound(self, value: bytes) -> bool:
        """Return whether this log entry from a peer is valid."""
        return value_is_intact(self.seed, value, len(value)) and db_value_is_sound(value, len(value))

    def reply(self, value: bytes, count: int) -> int:
        """Return the size of `count` replies with this value."""
        cdef const char *data = value
        cdef size_t size = len(value)
        cdef uint64_t total = 0, n = count, _
        with nogil:
            for _ in range(n):
                buf_clear(&self.out)
                reply_bulk(&self.out, data, size)
                total += buf_size(&self.out)
        return total

    # --- snapshots
    def begin_snapshot(self) -> bool:
        """Begin a snapshot of the store; return False if there is one."""
        return bool(db_begin_snapshot(&self.dbs))

    def step_snapshot(self) -> tuple:
        """Go on with the snapshot, as `interfaces.Replica.step_snapshot` does."""
        return db_next_chunk(&self.dbs)

    def kept(self) -> int:
        """Return the bytes that the snapshot in progress counts for what it keeps."""
        return self.dbs.shared.kept_bytes

    def end_snapshot(self):
        """End the snapshot, complete or not."""
        db_end_snapshot(&self.dbs)

    def load(self, int section, int version, uint32_t database, uint32_t count, bytes chunk) -> bool:
        """Load a chunk, as `interfaces.Replica.feed_snapshot` does."""
        return bool(db_load_chunk(&self.dbs, section, version, database, chunk, len(chunk), count))

    def version(self, key: bytes, database: int = 0) -> int:
        """Return the version of a key, 0: there is no such key."""
        return db_version(self.dbs.of[<uint32_t>database], key, len(key))

    # --- memory corruption
    def flip(self, uint32_t database, uint64_t place, uint64_t bit):
        """Change a bit, as `interfaces.Replica.flip` does."""
        cdef Entry *entry = db_flip(self.dbs.of[database], place, bit)
        return None if entry == NULL else (db_key(entry)[:db_key_size(entry)], db_deadline_of(entry))

    def flip_fact(self, uint32_t database, uint64_t place, uint64_t bit):
        """Change a bit, as `interfaces.Replica.flip_fact` does."""
        cdef Entry *entry = db_flip_fact(self.dbs.of[database], place, bit)
        return None if entry == NULL else db_key(entry)[:db_key_size(entry)]

    def hashed(self) -> int:
        """Return the bytes of long values that were hashed so far to check or change them. Only this core counts."""
        return self.dbs.shared.edits.hashed

    def fault(self):
        """Return the fault that was found, as `interfaces.Replica.fault` does."""
        return db_fault(&self.dbs)

    def scrub(self) -> tuple:
        """Check some entries; return the work for it, how often all were checked, and the number so far."""
        cdef uint64_t size = db_scrub(&self.dbs, &self.scrubber)
        return size, self.scrubber.sweeps, self.scrubber.entries


def xxh3_variants(data: bytes, start: int, seed: int) -> dict[str, int]:
    """Return XXH3 of data[start:], read in place, by each variant that this processor can run."""
    cdef const char *at = data
    cdef size_t first = min(start, len(data)), size = len(data) - first, i
    return {XX3_VARIANTS[i].name.decode(): xxh3_with(at + first, size, seed, i) for i in range(xx3_variant + 1)}


def use_vectors(is_wanted: bool) -> bool:
    """Choose the loops for bits and registers: the portable ones, or the processor's. Return whether that has any."""
    global has_vectors
    has_vectors = is_wanted and vectors_are_there()
    return bool(vectors_are_there())
