# Commands on HyperLogLogs. spec/types/hyperloglog.py has the format.
from libc.math cimport sqrt

cdef extern from *:
    """
    #define HLL_MURMUR 0xC6A4A7935BD1E995ULL
    #define HLL_SEED 0xADC83B19ULL
    #define HLL_ALPHA 0.7213475204444817   /* 1 / (2 ln 2) */
    """
    uint64_t HLL_MURMUR, HLL_SEED
    double HLL_ALPHA

cdef struct Sketch:  # the union of some HyperLogLogs
    uint8_t registers[HLL_REGISTERS]  # a byte each
    uint8_t head[HLL_HEAD_BYTES]      # that of the first key
    bint is_dense                     # any of them is

cdef struct HllRun:  # of a sparse value
    uint8_t rank     # of its registers
    uint32_t length  # their number
    uint32_t size    # its bytes

cdef struct HllPlace:  # of a register in a sparse value
    size_t at          # the offset of its run
    size_t before      # that of the run before; the same for the first one
    uint32_t skipped   # registers of its run that precede it

cdef enum:
    HLL_SPLIT_BYTES = 8   # more than a sparse value grows by one element
    HLL_BLOCK_BYTES = 16  # of a sparse value, which a search takes at once
    HLL_FULL_RUN = 255    # in place of a rank

# By the first byte of a run: its registers if that is all of it, its rank, and the rank that it would have taken in.
cdef uint8_t hll_lengths[256]
cdef uint8_t hll_ranks[256]
cdef uint8_t hll_joins[256]


# The format.
cdef inline HllRun hll_run(const uint8_t *value, size_t at, size_t size) noexcept nogil:
    # Read the run at that offset. Its size may reach beyond the value.
    cdef uint8_t code = value[at]
    cdef HllRun run
    run.rank, run.length, run.size = 0, <uint32_t>code + 1, 1
    if code & 0x80:
        run.rank, run.length = (code >> 2 & 31) + 1, (code & 3) + 1
    elif code & 0x40:
        run.length, run.size = ((code & 63) << 8 | (value[at + 1] if at + 1 < size else 0)) + 1, 2
    return run


cdef void hll_fill_tables() noexcept nogil:
    cdef uint8_t code
    cdef HllRun run
    cdef int i
    for i in range(256):
        code = <uint8_t>i
        run = hll_run(&code, 0, 1)
        hll_lengths[i], hll_ranks[i] = <uint8_t>run.length if run.size == 1 else 0, run.rank
        hll_joins[i] = HLL_FULL_RUN if run.rank and run.length == 4 else run.rank


hll_fill_tables()


cdef inline uint32_t hll_block_length(const uint8_t *block) noexcept nogil:
    # Return the registers of a block of runs that follows a run of one byte. Return 0 if any run has two bytes, or
    # would have joined the one before it. Without branches, this loop becomes a few vector instructions.
    cdef uint16_t length = 0
    cdef uint8_t code, last, is_odd = 0
    cdef int i
    for i in range(HLL_BLOCK_BYTES):
        code, last = block[i], block[i - 1]
        length += <uint8_t>((code & (3 if code & 0x80 else 63)) + 1)
        is_odd |= (code & 0xC0 == 0x40) | (<uint8_t>(code | last) < 0x80)   # two bytes, or zeros after zeros
        is_odd |= (<uint8_t>(code ^ last) < 4) & (last & 3 != 3)            # the rank of a run that is not full
    return 0 if is_odd else length


cdef bint hll_locate(const uint8_t *value, size_t size, uint32_t index, HllPlace *place) noexcept nogil:
    # Find a register. Return False unless the runs are just as sketch_write_sparse makes them.
    cdef size_t at = HLL_HEAD_BYTES, before = at, after, block_end = 0
    cdef uint32_t rest = index, length
    cdef uint8_t joins = HLL_FULL_RUN
    while at < size:
        if at >= block_end and at == before + 1 and at + HLL_BLOCK_BYTES <= size:
            length, block_end = hll_block_length(value + at), at + HLL_BLOCK_BYTES
            if 0 < length <= rest:
                rest, joins, before, at = rest - length, hll_joins[value[block_end - 1]], block_end - 1, block_end
                continue
        length, after = hll_lengths[value[at]], at + 1
        if db_unlikely(not length):
            length, after = hll_run(value, at, size).length, at + 2
            if length <= 64:
                return False
        if hll_ranks[value[at]] == joins:
            return False
        if db_unlikely(rest < length):
            place[0] = HllPlace(at, before, rest)
        rest, joins, before, at = rest - length, hll_joins[value[at]], at, after
    return at == size and index - rest == HLL_REGISTERS


cdef size_t hll_splice(
    const uint8_t *old, size_t size, const HllPlace *place, uint8_t rank, uint8_t *value
) noexcept nogil:
    # Write the value in which that register has this rank, and return its size.
    cdef HllRun split = hll_run(old, place.at, size), next, last
    cdef size_t at = place.at + split.size
    cdef uint8_t *end = value + place.before
    memcpy(value, old, place.before)
    last = hll_run(old, place.before, size) if place.before < place.at else HllRun(0, 0, 0)
    end = hll_append(end, &last, split.rank, place.skipped)
    end = hll_append(end, &last, rank, 1)
    end = hll_append(end, &last, split.rank, split.length - place.skipped - 1)
    while at < size:
        next = hll_run(old, at, size)
        if next.rank != last.rank:
            break
        last.length, at = last.length + next.length, at + next.size
    end = hll_append(end, &last, HLL_FULL_RUN, 1)
    memcpy(end, old + at, size - at)
    return <size_t>(end - value) + size - at


cdef inline uint8_t *hll_append(uint8_t *end, HllRun *last, uint8_t rank, uint32_t length) noexcept nogil:
    # Add registers to those of `last`, which are written first if they have another rank. Return the new end.
    cdef uint32_t more
    if length and rank != last.rank:
        while last.length:
            more = (min(last.length, <uint32_t>4) if last.rank else last.length) - 1
            if more >= 64:
                end[0] = <uint8_t>(0x40 | more >> 8)
                end += 1
            end[0] = <uint8_t>(0x80 | (last.rank - 1) << 2 | more if last.rank else more)
            end, last.length = end + 1, last.length - more - 1
        last.rank = rank
    last.length += length
    return end


cdef inline uint32_t hll_group(const uint8_t *group) noexcept nogil:
    # Return the four registers in three bytes of a dense value.
    return group[0] | group[1] << 8 | group[2] << 16


cdef inline void hll_set_group(uint8_t *group, uint32_t bits) noexcept nogil:
    group[0], group[1], group[2] = <uint8_t>bits, <uint8_t>(bits >> 8), <uint8_t>(bits >> 16)


cdef bint sketch_merge_sparse(Sketch *sketch, const uint8_t *value, size_t size) noexcept nogil:
    # Return False if the value is corrupt.
    cdef size_t at = HLL_HEAD_BYTES, covered = 0, i
    cdef HllRun run
    while at < size:
        run = hll_run(value, at, size)
        if covered + run.length > HLL_REGISTERS:
            return False
        for i in range(covered, covered + run.length if run.rank else 0):
            sketch.registers[i] = max(sketch.registers[i], run.rank)
        at += run.size
        covered += run.length
    return at == size and covered == HLL_REGISTERS


cdef size_t sketch_write_sparse(const Sketch *sketch, uint8_t *value, size_t size_max) noexcept nogil:
    # Write the runs, and return the size of the value; 0 if that is too long, or a register is too large for a run.
    cdef const uint8_t *registers = &sketch.registers[0]
    cdef size_t size = HLL_HEAD_BYTES, first = 0, end, more
    cdef uint8_t rank
    while first < HLL_REGISTERS:
        rank, end = registers[first], first + 1
        while not rank and end + 8 <= HLL_REGISTERS and not xx_u64(<const char *>registers + end):
            end += 8
        while end < HLL_REGISTERS and registers[end] == rank and (not rank or end - first < 4):
            end += 1
        more, first = end - first - 1, end
        if rank > HLL_SPARSE_RANK_MAX or size + 1 + (more >= 64) > size_max:
            return 0
        if more >= 64:
            value[size] = <uint8_t>(0x40 | more >> 8)
            size += 1
        value[size] = <uint8_t>(0x80 | (rank - 1) << 2 | more if rank else more)
        size += 1
    return size


cdef void db_put_sketch(DbCall *call, const Sketch *sketch, const Entry *old, int64_t sparse_bytes_max) noexcept nogil:
    # Give the first key this value, with a stale count. As in Redis, an empty one is sparse whatever the limit is.
    cdef size_t size = <size_t>max(min(sparse_bytes_max, HLL_DENSE_BYTES), HLL_HEAD_BYTES + 2)
    cdef Text key = db_key_at(call, 0)
    cdef uint8_t value[HLL_DENSE_BYTES]
    size = 0 if sketch.is_dense else sketch_write_sparse(sketch, value, size)
    memcpy(value, sketch.head, HLL_HEAD_BYTES)
    value[HLL_ENCODING_AT] = HLL_SPARSE if size else HLL_DENSE
    value[HLL_HEAD_BYTES - 1] |= 0x80
    if not size:
        size = HLL_DENSE_BYTES
        vectors_pack(has_vectors, value + <size_t>HLL_HEAD_BYTES, sketch.registers, HLL_REGISTERS)
    db_put(call.store, key.at, key.size, <char *>value, size, db_deadline_of(old) if old != NULL else 0, FORM_RAW)


cdef bint db_find_hll(DbCall *call, uint32_t i, Entry **found) noexcept nogil:
    # Find the entry of a key, or NULL. Return False after an error: it lacks the head of a HyperLogLog.
    cdef Text key = db_key_at(call, i)
    cdef Entry *entry = db_entry(call.store, key.at, key.size)
    found[0] = entry
    if db_call_opcode(call) == OP_PFCOUNT or db_call_opcode(call) == OP_PFMERGE:
        db_count_some(call, 1, entry != NULL)
    if entry == NULL:
        return True
    if db_is_wrong(call, entry):
        return False
    if HLL_HEAD_BYTES <= entry.value_size <= HLL_BYTES_MAX:
        if not memcmp(db_value(entry), <const char *>b"HYLL", 4) and (
            db_value(entry)[HLL_ENCODING_AT] == HLL_SPARSE
            or (hll_is_dense(entry) and entry.value_size == HLL_DENSE_BYTES)
        ):
            return True
        db_verify_long(call.store, entry)
    reply_text(call.out, REPLY_ERR_HLL_TYPE)
    return False


cdef inline bint hll_is_dense(const Entry *entry) noexcept nogil:
    return entry != NULL and db_value(entry)[HLL_ENCODING_AT] == HLL_DENSE


cdef bint db_merge_hll(DbCall *call, Sketch *sketch, const Entry *entry) noexcept nogil:
    # Add what db_find_hll has found. Return False after an error.
    if entry != NULL:
        db_verify_long(call.store, entry)
    if hll_is_dense(entry):
        vectors_raise(
            has_vectors, sketch.registers, <const uint8_t *>db_value(entry) + <size_t>HLL_HEAD_BYTES, HLL_REGISTERS)
        sketch.is_dense = True
    elif entry != NULL and not sketch_merge_sparse(sketch, <const uint8_t *>db_value(entry), entry.value_size):
        reply_text(call.out, REPLY_ERR_HLL_CORRUPT)
        return False
    return True


cdef bint db_begin_sketch(DbCall *call, Sketch *sketch, const Entry *entry) noexcept nogil:
    # The same for the first key.
    memset(sketch, 0, sizeof(Sketch))
    if entry != NULL:
        memcpy(sketch.head, db_value(entry), HLL_HEAD_BYTES)
    else:
        memcpy(sketch.head, <const char *>b"HYLL", 4)
    return db_merge_hll(call, sketch, entry)


cdef bint db_merge_keys(DbCall *call, Sketch *sketch, Entry **first) noexcept nogil:
    # Make the union of all keys, and find the entry of the first one. Return False after an error.
    cdef Entry *entry
    cdef uint32_t i
    if call.count > HLL_KEYS_MAX:
        db_advise(call, REPLY_ERR_HLL_KEYS, REPLY_ADVICE_STEPS)
        return False
    if not db_find_hll(call, 0, first) or not db_begin_sketch(call, sketch, first[0]):
        return False
    for i in range(1, call.count):
        if not db_find_hll(call, i, &entry) or not db_merge_hll(call, sketch, entry):
            return False
    return True


cdef uint32_t hll_place(Text element, uint32_t *rank) noexcept nogil:
    # Return the register of an element and its rank, both from MurmurHash64A.
    cdef uint64_t hash = HLL_SEED ^ element.size * HLL_MURMUR, word
    cdef size_t at = 0
    while at + 8 <= element.size:
        word = xx_u64(element.at + at) * HLL_MURMUR
        hash = (hash ^ (word ^ word >> 47) * HLL_MURMUR) * HLL_MURMUR
        at += 8
    if at < element.size:
        word = 0
        memcpy(&word, element.at + at, element.size - at)
        hash = (hash ^ word) * HLL_MURMUR
    hash = (hash ^ hash >> 47) * HLL_MURMUR
    hash ^= hash >> 47
    rank[0] = 1 + u64_trailing_zeros(hash >> HLL_INDEX_BITS | <uint64_t>1 << (HLL_RANK_MAX - 1))
    return hash & (HLL_REGISTERS - 1)


# The estimate of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", which Redis uses.
cdef double hll_sigma(double x) noexcept nogil:
    cdef double total = x, before = -1, weight = 1
    while total != before:
        x *= x
        before, total, weight = total, total + x * weight, 2 * weight
    return total


cdef double hll_tau(double x) noexcept nogil:
    cdef double total = 1 - x, before = -1, weight = 1
    while 0 < x and total != before:
        x, weight = sqrt(x), weight / 2
        before, total = total, total - (1 - x) * (1 - x) * weight
    return total / 3 if x else 0


cdef int64_t sketch_estimate(const Sketch *sketch) noexcept nogil:
    cdef uint32_t lanes[4][64]   # most registers are alike, and an increment would wait for the one before
    cdef double counts[64]
    cdef int i, lane
    memset(lanes, 0, sizeof(lanes))
    for i in range(HLL_REGISTERS // 4):
        for lane in range(4):
            lanes[lane][sketch.registers[4 * i + lane]] += 1
    for i in range(64):
        counts[i] = lanes[0][i] + lanes[1][i] + lanes[2][i] + lanes[3][i]
    return hll_estimate(counts)


cdef int64_t hll_estimate_sparse(const uint8_t *value, size_t size) noexcept nogil:
    # Count the registers by runs. Return -1 if the value is corrupt.
    cdef size_t at = HLL_HEAD_BYTES, covered = 0
    cdef uint32_t whole[64]
    cdef double counts[64]
    cdef HllRun run
    cdef int i
    memset(whole, 0, sizeof(whole))
    while at < size:
        run = hll_run(value, at, size)
        whole[run.rank] += run.length
        at, covered = at + run.size, covered + run.length
    for i in range(64):
        counts[i] = whole[i]
    return hll_estimate(counts) if at == size and covered == HLL_REGISTERS else -1


cdef int64_t hll_estimate(const double *counts) noexcept nogil:
    # `counts`: of the registers with each rank.
    cdef double m = HLL_REGISTERS, z, exact
    cdef int i
    if counts[0] == m:
        return 0
    z = m * hll_tau((m - counts[HLL_RANK_MAX]) / m)
    for i in range(HLL_RANK_MAX - 1, 0, -1):
        z = (z + counts[i]) / 2
    z += m * hll_sigma(counts[0] / m)
    exact = HLL_ALPHA * m * m / z if z else <double>INTEGER_MAX
    if exact >= <double>INTEGER_MAX:   # no elements lead to such registers
        return INTEGER_MAX
    return <int64_t>exact + (exact - <double><int64_t>exact >= 0.5)


# Commands.
cdef int resp_hyperloglog(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint32_t keys = 1 if row.opcode == OP_PFADD else q.argc - 1
    return resp_keyed(q, row.opcode, 0, encoding_limits.hll_sparse_bytes, 1, keys, 0)


cdef uint32_t db_first_raising(DbCall *call, const Entry *entry) noexcept nogil:
    # Return the first element that raises a register of a dense value, or their number. Check the pieces that the
    # elements before it depend on.
    cdef const uint8_t *value = <const uint8_t *>db_value(entry)
    cdef uint32_t index, rank, at, pieces, checked = 0, i
    for i in range(call.words):
        index = hll_place(db_word(call, i), &rank)
        at = HLL_HEAD_BYTES + 3 * (index >> 2)
        if rank > hll_group(value + at) >> 6 * (index & 3) & 63:
            return i
        pieces = 1 << at // PIECE_BYTES | 1 << (at + 2) // PIECE_BYTES
        if pieces & ~checked:
            db_verify_part(call.store, entry, at, at + 3)
            checked |= pieces
    return call.words


cdef int64_t db_add_to_dense(DbCall *call, const Entry *entry) noexcept nogil:
    # Add the elements in place, and return how many have raised a register.
    cdef uint32_t first = db_first_raising(call, entry), index, rank, bits, shift, at, i
    cdef int64_t changes = 0
    cdef uint8_t *group
    cdef Opened opened
    cdef Item item
    if first == call.words:
        return 0
    db_item(call.items, &item)
    db_open(call.store, &item, HLL_DENSE_BYTES, &opened)
    db_expose(call.store, &opened, 0, HLL_HEAD_BYTES)[HLL_HEAD_BYTES - 1] |= 0x80
    for i in range(first, call.words):
        index = hll_place(db_word(call, i), &rank)
        at, shift = HLL_HEAD_BYTES + 3 * (index >> 2), 6 * (index & 3)
        group = <uint8_t *>db_expose(call.store, &opened, at, at + 3)
        bits = hll_group(group)
        if rank > bits >> shift & 63:
            hll_set_group(group, bits & ~(<uint32_t>63 << shift) | rank << shift)
            changes += 1
    db_close(call.store, &opened, True)
    return changes


cdef bint db_add_to_sparse(DbCall *call, const Entry *entry, int64_t *changes) noexcept nogil:
    # Add one element by writing the runs around its register anew. Return False if only a Sketch gives the right value.
    cdef const uint8_t *old = <const uint8_t *>db_value(entry)
    cdef uint8_t value[CHECKED_BYTES + HLL_SPLIT_BYTES]
    cdef Text key = db_key_at(call, 0)
    cdef uint32_t rank, index = hll_place(db_word(call, 0), &rank)
    cdef size_t size = entry.value_size
    cdef HllPlace place
    if size > CHECKED_BYTES or rank > HLL_SPARSE_RANK_MAX or not hll_locate(old, size, index, &place):
        return False
    changes[0] = rank > hll_run(old, place.at, size).rank
    if changes[0]:
        size = hll_splice(old, size, &place, <uint8_t>rank, value)
        if <int64_t>size > call.arg:
            return False
        value[HLL_HEAD_BYTES - 1] |= 0x80
        db_put(call.store, key.at, key.size, <char *>value, size, db_deadline_of(entry), FORM_RAW)
    return True


cdef void db_run_pfadd(DbCall *call) noexcept nogil:
    cdef uint32_t index, rank, i
    cdef int64_t changes
    cdef Sketch sketch
    cdef Entry *entry
    if not db_find_hll(call, 0, &entry):
        return
    if hll_is_dense(entry):
        changes = db_add_to_dense(call, entry)
    elif entry != NULL and call.words == 1 and db_add_to_sparse(call, entry, &changes):
        pass
    elif db_begin_sketch(call, &sketch, entry):
        changes = entry == NULL
        for i in range(call.words):
            index = hll_place(db_word(call, i), &rank)
            if rank > sketch.registers[index]:
                sketch.registers[index] = <uint8_t>rank
                changes += 1
        if changes:
            db_put_sketch(call, &sketch, entry, call.arg)
    else:
        return
    db_changed(call, changes)
    reply_integer(call.out, changes > 0)


cdef void db_run_pfmerge(DbCall *call) noexcept nogil:
    cdef Sketch sketch
    cdef Entry *entry
    if db_merge_keys(call, &sketch, &entry):
        db_put_sketch(call, &sketch, entry, call.arg)
        db_changed(call, 1)
        reply_text(call.out, REPLY_OK)


cdef int64_t db_estimate(DbCall *call, const Entry *entry) noexcept nogil:
    # Return the count of one value; below 0 after an error. A read can't leave it in the value, as in Redis.
    cdef uint64_t digest = entry_digest(entry)
    cdef Estimate *known = &call.all.estimates[digest % ESTIMATES]
    cdef Sketch sketch
    cdef int64_t count
    if known.check == ~digest + known.count * XXP1:
        return <int64_t>known.count
    if hll_is_dense(entry):
        db_begin_sketch(call, &sketch, entry)
        count = sketch_estimate(&sketch)
    else:
        db_verify_long(call.store, entry)
        count = hll_estimate_sparse(<const uint8_t *>db_value(entry), entry.value_size)
    if count < 0:
        reply_text(call.out, REPLY_ERR_HLL_CORRUPT)
    else:
        known.count, known.check = <uint64_t>count, ~digest + <uint64_t>count * XXP1
    return count


cdef void db_run_pfcount(DbCall *call) noexcept nogil:
    cdef int64_t count = -1
    cdef Sketch sketch
    cdef Entry *entry
    if call.out == NULL:
        return
    if call.count > 1:
        if db_merge_keys(call, &sketch, &entry):
            count = sketch_estimate(&sketch)
    elif db_find_hll(call, 0, &entry):
        count = db_estimate(call, entry) if entry != NULL else 0
    if count >= 0:
        reply_integer(call.out, count)


cdef void db_run_pfdebug(DbCall *call) noexcept nogil:
    cdef bint lists = db_word_is(call, 0, b"GETREG"), was_dense
    cdef Sketch sketch
    cdef Entry *entry
    cdef uint32_t i
    if not db_merge_keys(call, &sketch, &entry):
        return
    was_dense, sketch.is_dense = sketch.is_dense, True
    if entry == NULL:
        reply_text(call.out, REPLY_ERR_HLL_MISSING)
    elif db_word_is(call, 0, b"ENCODING"):
        reply_line(call.out, b"dense" if was_dense else b"sparse")
    elif db_word_is(call, 0, b"DECODE") and was_dense:
        reply_text(call.out, REPLY_ERR_HLL_DENSE)
    elif db_word_is(call, 0, b"DECODE"):
        hll_reply_runs(call.out, <const uint8_t *>db_value(entry), entry.value_size)
    elif not lists and not db_word_is(call, 0, b"TODENSE"):
        reply_text(call.out, REPLY_ERR_HLL_SUBCOMMAND)
    else:
        if not was_dense:
            db_put_sketch(call, &sketch, entry, 0)
            db_changed(call, 1)
        reply_number(call.out, c'*' if lists else c':', HLL_REGISTERS if lists else not was_dense)
        for i in range(HLL_REGISTERS if lists else 0):
            reply_integer(call.out, sketch.registers[i])


cdef void hll_reply_runs(Buf *out, const uint8_t *value, size_t size) noexcept nogil:
    cdef size_t at = HLL_HEAD_BYTES
    cdef char text[32]
    cdef HllRun run
    cdef Buf shown
    memset(&shown, 0, sizeof(Buf))
    while at < size:
        run = hll_run(value, at, size)
        if run.rank:
            snprintf(text, sizeof(text), b"v:%u,%u ", <uint32_t>run.rank, run.length)
        else:
            snprintf(text, sizeof(text), b"%c:%u ", c'z' if run.size == 1 else c'Z', run.length)
        reply_text(&shown, text)
        at += run.size
    reply_bulk(out, shown.data, buf_size(&shown) - 1)
    buf_free(&shown)


# Bounds.
cdef uint64_t db_length_hyperloglog(const char *op) noexcept nogil:
    return HLL_DENSE_BYTES


cdef uint64_t db_handled_hyperloglog(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    read[0] = u64_min(db_op_count(op), HLL_KEYS_MAX) * HLL_REGISTERS
    return 0


cdef uint64_t db_handled_pfdebug(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    return HLL_DEBUG_BYTES


cdef uint64_t db_cost_hyperloglog(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    return HLL_COST + HLL_COST_BYTE * lengths.sum + COST_SPARSE_BYTE * lengths.checked
