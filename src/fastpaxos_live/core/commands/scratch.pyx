# Scratch databases: the real ones as they will be after some writes that are not in the log yet.
#
# A key is copied in when a write first names it. From then on only the copy counts, also after it is deleted. The
# operations run as they will when they are applied, at the same time and with the same versions. The copy of a large
# collection shares its trees, and that of a long string which is about to be replaced has no value. Of one that is
# changed in place it has only some pieces (partial.pyx). Only the workspace uses this, so it has the GIL.

cimport cython

ctypedef bint (*Charge)(void *meter, uint64_t cost) noexcept   # returns whether the budget allows more


@cython.final
cdef class Scratch:
    """The copies, and where the other keys are."""
    cdef Databases *real
    cdef Databases *copies
    cdef Named named               # the keys
    cdef uint32_t spaces[STORES_MAX]   # by database: that of its keys in `named`
    cdef uint32_t spaces_count
    cdef dict listed               # by space: the set of its keys, for `seen`
    cdef size_t listed_until       # the offset of the first name that these lack
    cdef Buf partials              # the offsets of the names that may have a Partial
    cdef int origins[STORES_MAX]   # by database: the real one with its other keys; -1: it was flushed
    cdef uint64_t replaced[STORES_MAX]   # by real database: its bytes that were copied or flushed
    cdef int64_t gained[DATABASES_MAX]   # by real database: the keys that were added, less the removed ones
    cdef int64_t peaks[DATABASES_MAX]    # the highest values of these, which decide whether a table grows
    cdef bint counts_keys          # in these two; only eviction needs them
    cdef uint64_t others           # what `memory` adds to that of the copies, modulo 2^64
    cdef uint64_t copied           # bytes of values that are in both
    cdef Changes changes           # for the meter

    def __dealloc__(self):
        self.forget_names(0)
        db_changes_clear(&self.changes)
        if self.copies != NULL:
            db_free(self.copies)
            free(self.copies)

    cdef void attach(self, Databases *real):
        self.real, self.copies = real, <Databases *>memory_zeroed(sizeof(Databases))
        self.named.seed = real.stores[0].seed
        db_init(self.copies, real.stores[0].seed)
        self.copies.shared.edits.level = NULL
        self.copies.beneath, self.copies.scratch = scratch_store_with, <void *>self

    cdef void begin(self, uint64_t time_ms) noexcept:
        # Drop all copies. The next writes take effect at `time_ms`, and follow the last applied one.
        cdef Shared *shared = &self.copies.shared
        cdef const Shared *real = &self.real.shared
        cdef int number
        for number in range(STORES_MAX):
            db_clear(self.copies.of[number])
            self.origins[number], self.spaces[number], self.replaced[number] = number, number, 0
        memset(self.gained, 0, sizeof(self.gained))
        self.forget_names(IDLE_BYTES)
        db_give_back(shared)
        shared.time_ms, shared.epoch, shared.least_ms = time_ms, real.epoch, real.least_ms
        shared.stamp, shared.uncounted, shared.offset_ms = real.stamp, real.uncounted, real.offset_ms
        self.copies.level, self.others = self.real.level, real.memory - shared.memory
        self.copied = 0
        db_changes_clear(&self.changes)

    cdef void forget_names(self, size_t keep) noexcept:
        cdef size_t i
        for i in range(buf_size(&self.partials) // sizeof(size_t)):
            free(named_at(&self.named, (<size_t *>self.partials.data)[i]).partial)
        buf_trim(&self.partials, keep)
        named_clear(&self.named, keep)
        self.spaces_count, self.listed, self.listed_until = STORES_MAX, None, 0

    cdef set seen(self, uint32_t database):
        # Return the keys that were named.
        cdef const Name *name
        if self.listed is None:
            self.listed = {}
        while self.listed_until < self.named.names.end:
            name = named_at(&self.named, self.listed_until)
            self.listed.setdefault(name.space, set()).add(name_key(name).at[:name.size])
            self.listed_until += name_bytes(name.size)
        return self.listed.setdefault(self.spaces[database], set())

    cdef uint64_t memory(self) noexcept:
        # Return about the memory that the real databases need after the writes so far.
        return <uint64_t>max(<int64_t>(self.others + self.copies.shared.memory), 0)

    cdef void replace(self, uint32_t database, uint64_t size) noexcept:
        # So many more bytes of the real database beneath this one don't count.
        self.replaced[self.origins[database]] += size
        self.others -= size

    cdef bint prepare(self, const char *op, Charge charge, void *meter) noexcept:
        # Copy the keys of an operation without parts, or of a session's record. Return False if the meter, unless it is
        # NULL, has stopped that. The log time of the real databases must be that of `begin`.
        cdef const char *at = op + OP_BYTES
        cdef uint64_t cost
        cdef Item item
        cdef uint32_t _
        if db_op_code(op) == OP_SESSION:
            db_item(at, &item)
            cost = self.copy(SESSIONS_AT, &item, op)
            return meter == NULL or charge(meter, cost)
        if db_op_code(op) == OP_FOLLOW:
            item.key, item.key_size = POSITION_KEY, strlen(POSITION_KEY)
            cost = self.copy(USERS_AT, &item, op)
            return meter == NULL or charge(meter, cost)
        while buf_size(&self.partials) and (ON_OTHER_KEYS[db_op_code(op)] or EMPTIES[db_op_code(op)]):
            self.partials.end -= sizeof(size_t)
            cost = self.complete(named_at(&self.named, (<size_t *>(self.partials.data + self.partials.end))[0]))
            if meter != NULL and not charge(meter, cost):
                return False
        for _ in range(db_part_keys(op)):
            at = db_item(at, &item)
            cost = self.copy(db_op_database(op), &item, op)
            if TO_DATABASE[db_op_code(op)]:
                cost += self.copy(<uint32_t>db_op_arg(op), &item, op)
            if meter != NULL and not charge(meter, cost):
                return False
        return True

    cdef bint is_untouched(self, const char *read) noexcept:
        # Whether a read without parts finds the same in the real databases.
        cdef uint32_t database = db_op_database(read), _
        cdef const char *at = read + OP_BYTES
        cdef Item item
        if KEYLESS[db_op_code(read)] or ON_OTHER_KEYS[db_op_code(read)] or self.origins[database] != <int>database:
            return False
        if db_op_code(read) == OP_SORT:   # as in Redis, it gives a script a set in order, even with BY nosort
            return False
        for _ in range(db_op_count(read)):
            at = db_item(at, &item)
            if named_find(&self.named, self.spaces[database], text_of(item.key, item.key_size)) != NULL:
                return False
        return True

    cdef uint64_t copy(self, uint32_t database, const Item *item, const char *op) noexcept:
        # Let the copy of a key have all that the operation needs, and return the cost.
        cdef bint is_new
        cdef Name *name = named_add(&self.named, self.spaces[database], text_of(item.key, item.key_size), &is_new)
        cdef uint64_t cost = self.copy_first(database, item, op, name) if is_new else 0
        if name.partial != NULL and db_is_piecewise(op):
            partial_prepare(name.partial, op, item)
            return cost
        return cost + self.complete(name)

    cdef uint64_t copy_first(self, uint32_t database, const Item *item, const char *op, Name *name) noexcept:
        cdef Store *real = NULL if self.origins[database] < 0 else self.real.of[self.origins[database]]
        cdef const Entry *entry = NULL if real == NULL else db_entry(real, item.key, item.key_size)
        cdef bint replaces = REPLACES[db_op_code(op)] and not db_op_flags(op) & (FLAG_NX | FLAG_GET)
        cdef uint64_t stamp = self.copies.shared.stamp, memory = self.copies.shared.memory
        cdef uint64_t omitted = 0, each = COST_FREED_KIB
        cdef size_t at = <char *>name - self.named.names.data
        if entry == NULL:
            return COST_READ_KEY
        self.copies.used |= <uint32_t>1 << database
        self.copies.shared.stamp = entry_changed(entry)
        if replaces and entry.value_size > CHECKED_BYTES and not db_is_collection(entry):
            omitted = entry.value_size
            db_put(self.copies.of[database], item.key, item.key_size, b"", 0, db_deadline_of(entry), FORM_SET)
        elif entry.value_size > PARTIAL_BYTES and not db_is_collection(entry) and db_is_piecewise(op):
            name.partial = partial_begin(real, entry, self.copies.of[database], item)
            buf_add(&self.partials, &at, sizeof(at))
        else:
            db_verify_long(real, entry)
            db_put_copy(self.copies.of[database], text_of(item.key, item.key_size), entry)
            each = COST_KEPT_KIB
        self.copied += entry.value_size - omitted
        self.copies.shared.stamp = stamp
        self.replace(database, self.copies.shared.memory - memory + omitted)
        return COST_WRITTEN_KEY + (each * entry.value_size >> 10)

    cdef uint64_t complete(self, Name *name) noexcept:
        # Give a copy all that it lacks, and return the cost.
        cdef uint64_t size
        cdef Item item
        if name.partial == NULL:
            return 0
        item.key, item.key_size, size = name_key(name).at, name.size, name.partial.original.value_size
        partial_fetch(name.partial, &item, 0, size)
        free(name.partial)
        name.partial = NULL
        return COST_KEPT_KIB * size >> 10

    cdef Store *store_with(self, uint32_t database, Text key) noexcept:
        # Return the store in which to read a key that may have no copy; NULL: it was flushed.
        if named_find(&self.named, self.spaces[database], key) != NULL:
            return self.copies.of[database]
        return NULL if self.origins[database] < 0 else self.real.of[self.origins[database]]

    cdef const Entry *entry(self, uint32_t database, Text key) noexcept:
        cdef Store *s = self.store_with(database, key)
        return NULL if s == NULL else db_entry(s, key.at, key.size)

    cdef bytes value(self, uint32_t database, bytes key):
        # Return the string of a key, without making a copy.
        cdef Store *s = self.store_with(database, text_of(key, len(key)))
        cdef const Entry *entry = NULL if s == NULL else db_whole(s, key, len(key))
        return None if entry == NULL or db_is_collection(entry) else db_value(entry)[:entry.value_size]

    cdef void run(self, const char *op, int resp, Buf *out) noexcept:
        # Execute an operation after `prepare`. One on all keys finds only the copies.
        cdef uint8_t opcode = db_op_code(op), flags = db_op_flags(op)
        cdef int64_t other = db_op_arg(op)
        cdef uint32_t database
        cdef bint is_new
        cdef Item item
        if db_unlikely(self.counts_keys) and not EMPTIES[opcode] and db_op_database(op) < DATABASES_MAX:
            self.run_counted(op, resp, out)
        else:
            db_run(self.copies, op, self.copies.shared.time_ms, resp, out)
        if opcode == OP_FLUSH:
            for database in range(DATABASES_MAX):
                if flags & FLUSH_ALL or database == db_op_database(op):
                    self.detach(database)
        elif opcode == OP_SWAPDB:
            self.spaces[flags], self.spaces[other] = self.spaces[other], self.spaces[flags]
            self.origins[flags], self.origins[other] = self.origins[other], self.origins[flags]
        elif opcode == OP_CATALOG and flags == CATALOG_CLEAR:
            self.detach(SCRIPTS_AT)
        elif opcode == OP_CATALOG:
            db_item(op + OP_BYTES, &item)
            named_add(&self.named, self.spaces[SCRIPTS_AT], text_of(item.key, item.key_size), &is_new)

    cdef void run_counted(self, const char *op, int resp, Buf *out) noexcept:
        cdef uint8_t opcode = db_op_code(op)
        cdef uint32_t source = db_op_database(op), target = source
        cdef uint64_t added = self.copies.shared.work.added, inserted = 0, at_source, at_target
        if TO_DATABASE[opcode] and <uint64_t>db_op_arg(op) < DATABASES_MAX:
            target = <uint32_t>db_op_arg(op)
        at_source, at_target = self.copies.of[source].size, self.copies.of[target].size
        db_run(self.copies, op, self.copies.shared.time_ms, resp, out)
        if MOVES[opcode] or opcode == OP_RENAME:   # these insert their destination before they remove their source
            inserted = self.copies.shared.work.added - added
        self.gain(source, <int64_t>(self.copies.of[source].size - at_source), <int64_t>inserted)
        if target != source:
            self.gain(target, <int64_t>(self.copies.of[target].size - at_target), 0)

    cdef void gain(self, uint32_t database, int64_t keys, int64_t inserted) noexcept:
        cdef int origin = self.origins[database]
        if origin >= 0:
            self.peaks[origin] = max(self.peaks[origin], self.gained[origin] + max(keys, inserted))
            self.gained[origin] += keys

    cdef void detach(self, uint32_t database) noexcept:
        cdef int origin = self.origins[database]
        if origin >= 0:
            self.replace(database, self.real.of[origin].memory - self.replaced[origin])
        self.origins[database], self.spaces[database] = -1, self.spaces_count
        self.spaces_count += 1


cdef Store *scratch_store_with(void *scratch, uint32_t database, Text key) noexcept with gil:
    return (<Scratch>scratch).store_with(database, key)


cdef Entry *db_whole(Store *s, const char *key, size_t size) noexcept nogil:
    # Return the entry of a key after a check of all of it, or NULL.
    cdef Entry *entry = db_entry(s, key, size)
    if entry != NULL:
        db_verify_long(s, entry)
    return entry
