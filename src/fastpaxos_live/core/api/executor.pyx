# Requests without a log or a cell: COMMAND encodes one, and `import` executes a file's. _core.pyi has the interface.
#
# Each database of the file has a store of its own, since Redis may have any number of them. An operation finds its
# store as database 0, and the target of COPY or MOVE as database 1. The log time stays 0, so the stores hide no key.

cdef enum:
    FILE_PLAIN = 1                   # a command that `feed` executes
    FILE_TIMELESS = 2                # one that it executes at the time 0
    FILE_DIGITS_MAX = 9              # of a count or a length that `feed` reads
    FILE_REQUEST_BYTES = 0x7F000000  # at most: an operation has its size in 32 bits


cdef inline int64_t file_take_number(Text *rest, char marker) noexcept nogil:
    # Take a line with a count or a length. Return -1 for any other.
    cdef int64_t number = 0
    cdef size_t at = 1
    while at < rest.size and at <= FILE_DIGITS_MAX and c'0' <= rest.at[at] <= c'9':
        number, at = 10 * number + (rest.at[at] - c'0'), at + 1
    if at == 1 or rest.size < at + 2 or rest.at[0] != marker or memcmp(rest.at + at, b"\r\n", 2):
        return -1
    rest[0] = text_of(rest.at + at + 2, rest.size - at - 2)
    return number


cdef size_t file_parse(RespParser *p, Text data) noexcept nogil:
    # Take a whole array, and return its bytes, or 0. A server's parser would ignore damage at the ends of lines.
    cdef Text rest = data
    cdef int64_t count = file_take_number(&rest, c'*'), size
    resp_args_reset(p)
    while p.argc < count:
        size = file_take_number(&rest, c'$')
        if size < 0 or rest.size < <size_t>size + 2 or memcmp(rest.at + size, b"\r\n", 2):
            return 0
        resp_args_add(p, rest.at - data.at, size)
        rest = text_of(rest.at + size + 2, rest.size - size - 2)
    return data.size - rest.size if count > 0 and data.size - rest.size <= FILE_REQUEST_BYTES else 0


cdef inline bint file_has_absolute_deadline(const char *op) noexcept nogil:
    cdef bint is_timed = db_op_code(op) in (OP_SET, OP_SET_IF, OP_MSETEX, OP_EXPIRE, OP_GETEX)
    return is_timed and db_op_flags(op) & FLAG_ABSOLUTE


cdef int words_parse(RespParser *p, words) except -1:
    # Make these the arguments of a request that consists of them alone, without anything between them.
    cdef size_t at = 0
    resp_args_reset(p)
    for word in words:
        resp_args_add(p, at, len(word))
        at += len(word)
    return 0


def operation_of(words) -> bytes:
    cdef bytes data = b"".join(words)
    cdef RespParser parser
    cdef Buf op
    cdef uint16_t command
    memset(&op, 0, sizeof(op))
    resp_init(&parser, VALUE_BYTES_MAX, len(data))
    try:
        words_parse(&parser, words)
        is_operation = parser.argc and resp_encode(&parser, data, 2, 0, &op, &op, &command) <= RESP_WRITE
        return op.data[op.start:op.end] if is_operation else b""
    finally:
        resp_free(&parser)
        buf_free(&op)


cdef class Executor:
    """See _core.pyi."""
    cdef Databases dbs
    cdef RespParser parser
    cdef Buf op, out
    cdef Buf stores                     # the addresses of all that were made
    cdef dict places                    # the index there, by the number of a database
    cdef uint8_t ways[RESP_ROWS + 1]    # by the command that resp_encode reports; 0: `feed` stops
    cdef uint64_t expired_ms
    cdef int64_t least_ms
    cdef public bytes mark
    cdef public uint64_t selected
    cdef public bint in_transaction

    def __cinit__(self, plain, timeless, uint64_t expired_ms, int64_t least_ms):
        cdef RespName name
        cdef bytes text
        db_init(&self.dbs, 0)
        self.dbs.level = LEVEL_MAX
        resp_init(&self.parser, BULK_BYTES_MAX, FILE_REQUEST_BYTES)
        self.places, self.expired_ms, self.least_ms = {}, expired_ms, least_ms
        for text in plain:
            resp_name(text, len(text), &name)
            self.ways[1 + (resp_row(&name) - resp_commands)] = FILE_TIMELESS if text in timeless else FILE_PLAIN

    def __dealloc__(self):
        cdef Store **stores = <Store **>self.stores.data
        cdef size_t count = buf_size(&self.stores) // sizeof(Store *), i
        for i in range(count):
            snapshot_end(stores[i])
            snapshot_free(stores[i], <size_t>-1)
            db_clear(stores[i])
            db_free_slots(stores[i], stores[i].slots, stores[i].mask + 1)
        db_free(&self.dbs)
        for i in range(count):   # only now: cleared tables refer to their stores
            free(stores[i])
        buf_free(&self.stores)
        resp_free(&self.parser)
        buf_free(&self.op)
        buf_free(&self.out)

    cdef Store *store_of(self, database) except NULL:
        cdef Store *s
        if database not in self.places:
            self.places[database] = buf_size(&self.stores) // sizeof(Store *)
            s = <Store *>memory_zeroed(sizeof(Store))
            s.shared = &self.dbs.shared
            db_new_slots(s, SLOTS_OF_STORE_MIN)
            buf_add(&self.stores, &s, sizeof(s))
        return (<Store **>self.stores.data)[<size_t>self.places[database]]

    cdef int encode_at(self, const char *data, uint16_t *command) noexcept nogil:
        buf_clear(&self.op)
        buf_clear(&self.out)
        return resp_encode(&self.parser, data, 2, 0, &self.op, &self.out, command)

    cdef const Entry *entry_of(self, Store *s, const char *key, size_t size) noexcept nogil:
        # An expired key stays until a request names it, so that the report counts it.
        cdef const Entry *entry = db_entry(s, key, size)
        if entry == NULL or not 0 < db_key_deadline(s, entry) <= self.expired_ms:
            return entry
        db_delete(s, key, size)
        return NULL

    cdef bint is_stand_in(self, const Entry *entry) noexcept:
        cdef size_t size = 0 if self.mark is None else len(self.mark)
        if not size or db_type_of(entry) != TYPE_LIST or entry.value_size < PACKED_HEAD_BYTES + 2 + size:
            return False
        return not memcmp(db_value(entry) + entry.value_size - size, <const char *>self.mark, size)

    cdef bint is_ordinary(self, Store *s, const char *op) noexcept:
        # Remove the keys of an operation that have expired, and return whether `feed` may execute it.
        cdef const char *at = op + OP_BYTES
        cdef Item item
        cdef uint32_t _
        if file_has_absolute_deadline(op) and 0 < db_op_arg(op) < self.least_ms:
            return False
        if self.mark is not None or 0 < s.next_deadline <= self.expired_ms:
            for _ in range(db_part_keys(op)):
                at = db_item(at, &item)
                if self.is_stand_in(self.entry_of(s, item.key, item.key_size)):
                    return False
        return True

    cdef bint perform(self, Store *s, Store *target, const char *op, uint64_t time_ms) noexcept nogil:
        # Return whether the reply is no error. A key keeps an absolute deadline that has passed: `entry_of` judges it.
        cdef DbCall call
        self.dbs.of[0], self.dbs.of[1] = s, target
        buf_clear(&self.out)
        if db_op_code(op) in (OP_BITOP, OP_BITOP_MORE):   # a cell limits their bytes, and Redis does not
            memset(&call, 0, sizeof(call))
            call.all, call.store, call.out, call.flags = &self.dbs, s, &self.out, db_op_flags(op)
            call.items, call.count = op + OP_BYTES, db_op_count(op)
            bits_operate(&call, <uint64_t>-1)
        else:
            db_run(&self.dbs, op, 0 if file_has_absolute_deadline(op) else time_ms, 2, &self.out)
        self.dbs.of[0], self.dbs.of[1] = &self.dbs.stores[0], &self.dbs.stores[1]
        self.tidy()
        return not buf_size(&self.out) or self.out.data[self.out.start] != c'-'

    cdef void tidy(self) noexcept nogil:
        if db_has_garbage(&self.dbs.shared) or self.dbs.shared.blocks.deferred != NULL:
            db_tidy(&self.dbs)

    cdef bytes reply(self):
        return self.out.data[self.out.start:self.out.end] if buf_size(&self.out) else b""

    def feed(self, bytes data not None, uint64_t time_ms) -> tuple:
        cdef Text rest = text_of(data, len(data))
        cdef Store *s = self.store_of(self.selected)
        cdef size_t count = 0, size
        cdef uint16_t command
        cdef int kind
        while size := file_parse(&self.parser, rest):
            kind = self.encode_at(rest.at, &command)
            if (kind == RESP_MULTI or kind == RESP_EXEC) and self.parser.argc == 1:
                self.in_transaction = kind == RESP_MULTI
            elif kind == RESP_SELECT:
                self.selected = <uint8_t>self.op.data[self.op.start]
                s = self.store_of(self.selected)
            elif kind > RESP_WRITE or not self.ways[command] or not self.is_ordinary(s, self.op.data):
                break
            elif not self.perform(s, &self.dbs.stores[1], self.op.data, time_ms * (self.ways[command] == FILE_PLAIN)):
                break
            rest, count = text_of(rest.at + size, rest.size - size), count + 1
        return len(data) - rest.size, count

    def load(self, bytes data not None, database, uint64_t time_ms) -> bytes:
        cdef Text rest = text_of(data, len(data))
        cdef Store *s = self.store_of(database)
        cdef uint16_t command
        cdef size_t size
        while size := file_parse(&self.parser, rest):
            if self.encode_at(rest.at, &command) > RESP_WRITE:
                return self.reply()
            if not self.perform(s, &self.dbs.stores[1], self.op.data, time_ms):
                return self.reply()
            rest = text_of(rest.at + size, rest.size - size)
        return b"-ERR it is too long\r\n" if rest.size else b""

    def encode(self, list words not None) -> tuple:
        cdef bytes data = b"".join(words)
        cdef uint16_t command
        if not words or len(data) + <size_t>ITEM_BYTES * len(words) > FILE_REQUEST_BYTES:
            return b"", b"-ERR it is too long\r\n"
        words_parse(&self.parser, words)
        if self.encode_at(data, &command) > RESP_WRITE:
            return b"", self.reply()
        return self.op.data[self.op.start:self.op.end], b""

    def run(self, bytes op not None, target, uint64_t time_ms) -> bytes:
        cdef Store *other = &self.dbs.stores[1] if target == self.selected else self.store_of(target)
        return b"" if self.perform(self.store_of(self.selected), other, op, time_ms) else self.reply()

    def find(self, database, bytes key not None):
        cdef Store *s = self.store_of(database)
        cdef const Entry *entry = self.entry_of(s, key, len(key))
        if entry == NULL:
            return None
        member = db_value(entry)[PACKED_HEAD_BYTES + 2:entry.value_size] if self.is_stand_in(entry) else b""
        return TYPE_NAMES[db_type_of(entry)].decode(), db_key_deadline(s, entry), member

    def databases(self) -> list:
        return sorted(self.places)

    def swap(self, one, other):
        self.store_of(one)
        self.store_of(other)
        self.places[one], self.places[other] = self.places[other], self.places[one]

    def clear(self, database):
        db_clear(self.store_of(database))
        db_sweep(&self.dbs.shared, <size_t>-1, <size_t>-1)
        self.tidy()

    def chunks(self, database):
        cdef Store *s = self.store_of(database)
        cdef int what = SNAPSHOT_MORE
        self.dbs.of[0] = s
        expect(db_begin_snapshot(&self.dbs), b"executor: the last snapshot must have ended")
        self.dbs.of[0] = &self.dbs.stores[0]
        try:
            while what == SNAPSHOT_MORE:
                what, section, _, count, data = db_next_chunk(&self.dbs)
                if what == SNAPSHOT_GIVEN_UP:
                    raise ValueError("the memory of this process is corrupt")
                if section == SECTION_ENTRIES and data:
                    yield count, data
        finally:
            snapshot_end(s)
            snapshot_free(s, <size_t>-1)
            db_end_snapshot(&self.dbs)
