# Eviction: the master chooses keys, and logs their removal at the end of a batch (docs/internals/eviction.md).

# The victims of a batch.
cdef struct Leaving:
    uint32_t keys[DATABASES_MAX]  # by database

cdef struct Eviction:
    uint32_t policy                   # POLICY_NONE and so on
    uint64_t revision                 # of the table of users whose settings have that policy
    uint64_t cursors[DATABASES_MAX]   # for SCAN
    uint64_t credits[DATABASES_MAX]   # what is left of a database's share of the samples
    uint64_t draws                    # of pseudo-random numbers
    uint64_t retry_at                 # until then no key is looked for, since the last search found none
    uint64_t reads                    # that this replica could answer as a follower
    uint64_t ceilings[DATABASES_MAX]  # as db_ceiling last gave them
    uint64_t near_at                  # no database is near its ceiling until the store has added so many keys
    Leaving leaving[SLOTS]            # by instance

# What must go.
cdef struct Need:
    uint64_t memory     # bytes, to get below the limit
    uint32_t database   # one that is near its ceiling
    int64_t keys        # that it must lose
    uint64_t for_table  # unless so many bytes go, so that its next table fits

cdef struct Sample:
    uint64_t worth      # the lowest goes first
    uint64_t version    # decides between equal worths
    const Entry *entry  # NULL once it is chosen
    uint32_t database   # of the entry

cdef struct Samples:
    Sample items[EVICT_SAMPLES + DATABASES_MAX]  # each database may round its share up
    size_t count                                 # of these

# The operation that is being added to a batch.
cdef struct Victims:
    size_t at        # where it begins in the body
    uint32_t count   # of its items
    int64_t room     # bytes for more
    Need need        # its keys count down
    Leaving earlier  # of all batches in flight
    Leaving chosen   # of this one


cdef void eviction_choose(ReplicaState *replica, uint32_t policy, uint64_t revision) noexcept nogil:
    # See `interfaces.ReplicaDriver.choose_eviction`.
    cdef uint32_t order = policy & ~POLICY_VOLATILE
    cdef Uses *uses = &replica.dbs.uses
    expect(order <= POLICY_TTL, b"a policy must be known")
    replica.eviction.policy, replica.eviction.revision, replica.eviction.retry_at = policy, revision, 0
    if order != POLICY_LRU and order != POLICY_LFU:
        uses_end(uses)
    elif uses.records == NULL:
        uses_begin(uses)
    uses.by_frequency = order == POLICY_LFU
    uses_set_time(uses, replica.now)
    replica.eviction.near_at = <uint64_t>INSTANCE_MAX


cdef void eviction_turn(ReplicaState *replica) noexcept nogil:
    # Let the table of uses grow with the keys, and have a log entry made if keys must go.
    cdef uint64_t most = replica.settings.memory_bytes_max // USES_SHARE // (USES_WAYS * sizeof(UseRecord))
    cdef Need need
    debug_expect(replica.eviction.policy != POLICY_NONE, b"a cell without a policy pays nothing")
    replica.dbs.uses.wanted = u64_min(db_entries(&replica.dbs) // USES_KEYS, u64_min(most, 1 << USES_BITS_MAX))
    uses_set_time(&replica.dbs.uses, replica.now)
    if eviction_need(replica, &need):
        replica.open.force = True


cdef uint64_t eviction_snapshot_bytes(const ReplicaState *replica) noexcept nogil:
    # Return how much memory a snapshot may hold, as far as eviction is concerned.
    cdef uint64_t most = replica.settings.memory_bytes_max
    if not replica.eviction.policy:
        return INSTANCE_MAX
    return u64_max(SNAPSHOT_EVICTING_BYTES, most // SNAPSHOT_EVICTING_PART) + most - u64_min(
        most, replica.dbs.shared.memory)


cdef inline bint eviction_must_forward(ReplicaState *replica) noexcept nogil:
    # Whether a follower leaves this read to the master.
    if replica.dbs.uses.records == NULL:
        return False
    debug_expect(not replica_serving(replica), b"the master sees its own reads")
    replica.eviction.reads += 1
    return replica.eviction.reads % EVICT_FORWARDED == 0


cdef inline uint64_t eviction_candidates(const ReplicaState *replica, uint32_t number) noexcept nogil:
    # Count those of a database, with hidden keys.
    cdef const Store *s = replica.dbs.of[number]
    return s.expiring if replica.eviction.policy & POLICY_VOLATILE else s.size


cdef uint64_t eviction_all_candidates(const ReplicaState *replica) noexcept nogil:
    cdef uint64_t total = 0
    cdef uint32_t number
    for number in range(DATABASES_MAX):
        total += eviction_candidates(replica, number)
    return total


cdef bint eviction_may_help(const ReplicaState *replica) noexcept nogil:
    # Whether a store above its limit is about to shrink.
    if not replica.eviction.policy:
        return False
    return replica.now >= replica.eviction.retry_at and eviction_all_candidates(replica) > 0


cdef inline bint need_is_met(const Need *need, uint64_t memory) noexcept nogil:
    return memory >= need.memory and (need.keys <= 0 or memory >= need.for_table)


cdef bint eviction_need(ReplicaState *replica, Need *need) noexcept nogil:
    # Return whether keys must go now. Below the limit and below each ceiling there is room for the writes that come
    # meanwhile.
    cdef uint64_t most = replica.settings.memory_bytes_max, left = most - most // GROWN_SHARE, instance
    cdef const Shared *shared = &replica.dbs.shared
    cdef const Leaving *leaving
    cdef const Batch *b
    eviction_look_at_ceilings(replica, need)
    if (shared.memory <= left and not need.keys) or not replica_serving(replica):
        return False
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        b, leaving = replica.in_flight[instance % SLOTS], &replica.eviction.leaving[instance % SLOTS]
        if b != NULL and b.evicted_bytes:
            left += b.evicted_bytes
            need.keys -= leaving.keys[need.database]
    need.memory, need.for_table = u64_max(shared.memory, left) - left, u64_max(need.for_table, left) - left
    if need_is_met(need, 0) or not eviction_may_help(replica):
        return False
    if replica.eviction.revision != pushes_users_revision(replica):
        return False   # the driver has yet to read new settings
    if replica.clustering.holds_writes:
        return False   # a write now would void the move
    if db_frees_soon(&replica.dbs):
        return False   # expired keys will make room
    return not log_full(&replica.log, batch_size(replica.open) + EVICT_BYTES)


cdef void eviction_look_at_ceilings(ReplicaState *replica, Need *need) noexcept nogil:
    # Find the first database with too many keys, and put the memory of all with its next table into `for_table`.
    cdef uint64_t most = replica.settings.memory_bytes_max, room = <uint64_t>INSTANCE_MAX, memory = 0, ceiling, keys
    cdef Eviction *e = &replica.eviction
    cdef const Store *s
    cdef uint32_t number
    memset(need, 0, sizeof(Need))
    for number in range(DATABASES_MAX):
        s, ceiling = replica.dbs.of[number], <uint64_t>INSTANCE_MAX
        if eviction_candidates(replica, number) and most < <uint64_t>INSTANCE_MAX:
            ceiling = db_ceiling(s, most, &memory)
        e.ceilings[number] = ceiling
        keys = s.size + u64_max(eviction_kept_free(replica, number), eviction_reserved(replica, number, NULL))
        room = u64_min(room, u64_max(ceiling, keys) - keys)
        if keys > ceiling and not need.keys:
            need.database, need.keys, need.for_table = number, <int64_t>(keys - ceiling), memory
    e.near_at = replica.dbs.shared.work.added + room


cdef inline uint64_t eviction_kept_free(const ReplicaState *replica, uint32_t number) noexcept nogil:
    return u64_min(replica.eviction.ceilings[number], eviction_candidates(replica, number)) // CEILING_SHARE


cdef inline uint64_t eviction_reserved(const ReplicaState *replica, uint32_t number, const Client *c) noexcept nogil:
    # Return the keys that the first client in the queue for room is known to add, unless it is this one.
    cdef const Client *first
    if not buf_size(&replica.room.clients):
        return 0
    first = room_client(&replica.room, 0)
    return first.request.new_keys if first != c and first.request.new_keys_at == number else 0


cdef bint eviction_exceeds(ReplicaState *replica, const Client *c, uint32_t number, uint64_t keys) noexcept nogil:
    # Whether a database has no room for so many more keys of this client, and eviction can make it.
    if replica.dbs.of[number].size + eviction_reserved(replica, number, c) + keys <= replica.eviction.ceilings[number]:
        return False
    return eviction_may_help(replica) and not log_full(&replica.log, batch_size(replica.open) + EVICT_BYTES)


cdef inline bint eviction_is_near(const ReplicaState *replica, const Client *c) noexcept nogil:
    # A quick bound for the keys under way, with those of this request.
    cdef uint64_t keys = (replica.flight_memory + replica.open.growth.memory) // GROWN_ENTRY + db_op_size(request_op(c))
    return replica.dbs.shared.work.added + keys > replica.eviction.near_at or c.request.new_keys


cdef bint eviction_meets_ceiling(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether a write must wait, since with those under way it may take a database above its ceiling. Eviction comes
    # last in a batch, which would be too late. No key goes for a bound: a run on the copies shows the truth.
    cdef uint64_t added[DATABASES_MAX]
    cdef uint64_t pending = 0, keys
    cdef bint must_wait = False
    cdef Growths growths
    cdef uint32_t number
    if c.request.needs & (NEEDS_SCRIPT | NEEDS_COPIES):
        return False
    replica_growths(replica, &growths)
    for number in range(growths.count):
        pending += growths.items[number].keys
    eviction_bound_keys(replica, request_op(c), pending > 0 or not c.request.needs & NEEDS_TRIES, added)
    c.request.new_keys = 0
    for number in range(DATABASES_MAX):
        keys = added[number]
        if not keys or not eviction_exceeds(replica, c, number, pending + keys):
            continue
        must_wait = True
        if keys <= eviction_kept_free(replica, number):
            continue
        if replica.dbs.of[number].size + keys <= replica.eviction.ceilings[number]:
            continue
        if replica_suits_copies(replica, c):
            c.request.needs |= NEEDS_COPIES
            return False
        if not pending:
            c.request.new_keys, c.request.new_keys_at = keys, number
    return must_wait


cdef void eviction_bound_keys(
    ReplicaState *replica, const char *op, bint may_fill_sources, uint64_t *added
) noexcept nogil:
    # Count for each database how many keys an operation may add to its table.
    cdef const char *part
    cdef const char *at
    cdef Parts parts
    cdef Item item
    cdef uint64_t number
    cdef uint32_t place
    cdef uint8_t opcode
    cdef bint is_new
    memset(added, 0, DATABASES_MAX * sizeof(uint64_t))
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        opcode, at = db_op_code(part), part + OP_BYTES
        number = <uint64_t>db_op_arg(part) if TO_DATABASE[opcode] else db_op_database(part)
        if (NEEDS_MEMORY[opcode] or COPIES[opcode] or MOVES[opcode]) and number < DATABASES_MAX:
            for place in range(db_part_keys(part)):
                at = db_item(at, &item)
                is_new = not eviction_has_slot(replica.dbs.of[number], &item)
                if place or not MOVES[opcode]:
                    added[number] += is_new
                elif is_new and not may_fill_sources:
                    break
        part = db_next_part(&parts)


cdef inline bint eviction_has_slot(Store *s, const Item *item) noexcept nogil:
    # A hidden key has one, too.
    return s.size and slot_entry(db_slot_of(s, item.key, item.key_size, db_hash(s, item.key, item.key_size))[0]) != NULL


cdef bint eviction_passes(ReplicaState *replica, Client *c, const int64_t *before, const int64_t *peaks) noexcept nogil:
    # Whether the request that has run on the copies must be undone. The arrays are those of `Scratch`.
    cdef uint32_t number
    for number in range(DATABASES_MAX):
        if peaks[number] > max(before[number], 0) and eviction_exceeds(replica, c, number, <uint64_t>peaks[number]):
            c.request.new_keys, c.request.new_keys_at = <uint64_t>(peaks[number] - before[number]), number
            return True
    return False


cdef bint eviction_wait(ReplicaState *replica, Client *c) noexcept nogil:
    # Let a request wait for room below a ceiling, or refuse it. Return False in the first case.
    cdef bint is_refused = replica_wait_for_room(replica, c)
    cdef Need need
    if db_frees_soon(&replica.dbs) or eviction_need(replica, &need):   # else the entries in flight decide
        replica_force_entry(replica)
    return is_refused


cdef void eviction_add_victims(ReplicaState *replica, Batch *b) noexcept nogil:
    # End a batch that is being sealed with the removal of keys, if some must go. This looks at no more keys than there
    # are, or it would choose the same ones again.
    cdef uint64_t total = eviction_all_candidates(replica), wanted = u64_min(total, EVICT_SAMPLES), _
    cdef Samples samples
    cdef Victims v
    if not eviction_need(replica, &v.need):
        return
    v.at, v.count = buf_size(&b.body), 0
    eviction_count_leaving(replica, &v.earlier)
    memset(&v.chosen, 0, sizeof(Leaving))
    expect(wanted > 0 and not b.evicted_bytes, b"a batch gets its victims once, and only if there are candidates")
    v.room = <int64_t>(replica.settings.batch_bytes + EVICT_BYTES + VALUE_BYTES) - <int64_t>v.at
    buf_reserve(&b.body, OP_BYTES)
    b.body.end += OP_BYTES
    for _ in range(u64_min(EVICT_ROUNDS + b.count, total // wanted)):
        eviction_draw_all(replica, &samples, wanted, total)
        if not eviction_take(replica, b, &samples, &v):
            break
    replica.eviction.leaving[(log_proposed(&replica.log) + 1) % SLOTS] = v.chosen
    if v.count:
        db_op_header(
            b.body.data + b.body.start + v.at, <uint32_t>(buf_size(&b.body) - v.at), v.count,
            <int64_t>replica.eviction.revision, OP_EVICT, 0)
        b.count += 1
        return
    b.body.end -= OP_BYTES
    if v.room >= 0:
        replica.eviction.retry_at = replica.now + replica.settings.log.beat_us


cdef void eviction_count_leaving(ReplicaState *replica, Leaving *all) noexcept nogil:
    # Add up the victims of the batches in flight.
    cdef uint64_t instance
    cdef uint32_t number
    cdef const Batch *b
    memset(all, 0, sizeof(Leaving))
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        b = replica.in_flight[instance % SLOTS]
        for number in range(DATABASES_MAX if b != NULL and b.evicted_bytes else 0):
            all.keys[number] += replica.eviction.leaving[instance % SLOTS].keys[number]


cdef bint eviction_take(ReplicaState *replica, Batch *b, Samples *samples, Victims *v) noexcept nogil:
    # Add the least useful samples to the operation. Return whether it takes more.
    cdef char victim[VICTIM_BYTES]
    cdef const Entry *entry
    cdef Sample *least
    cdef size_t size, _
    for _ in range((samples.count + EVICT_SHARE - 1) // EVICT_SHARE):
        least = samples_least(samples)
        expect(least != NULL, b"a sample is chosen only once")
        entry, least.entry = least.entry, NULL
        size = ITEM_BYTES + db_key_size(entry) + VICTIM_BYTES
        v.room -= <int64_t>size
        if v.room < 0 and (v.count or b.count):
            return False
        memcpy(victim, &least.version, sizeof(uint64_t))
        victim[VICTIM_BYTES - 1] = <char>least.database
        buf_reserve(&b.body, size)
        db_op_item(b.body.data + b.body.end, db_key(entry), <uint32_t>db_key_size(entry), victim, VICTIM_BYTES)
        b.body.end += size
        v.count += 1
        b.evicted_bytes += entry_memory(entry) + (DUE_BYTES if db_deadline_of(entry) else 0)
        b.evicted_bytes += db_tables_freed(
            replica.dbs.of[least.database], v.earlier.keys[least.database] + v.chosen.keys[least.database])
        v.chosen.keys[least.database] += 1
        v.need.keys -= least.database == v.need.database
        if need_is_met(&v.need, b.evicted_bytes):
            return False
    return True


cdef Sample *samples_least(Samples *samples) noexcept nogil:
    cdef Sample *least = NULL
    cdef Sample *one
    cdef size_t i
    for i in range(samples.count):
        one = &samples.items[i]
        if one.entry != NULL and (
            least == NULL or one.worth < least.worth or (one.worth == least.worth and one.version < least.version)
        ):
            least = one
    return least


cdef void eviction_draw_all(ReplicaState *replica, Samples *samples, uint64_t wanted, uint64_t total) noexcept nogil:
    # Draw about that many keys: from each database by its share of the candidates.
    cdef Eviction *e = &replica.eviction
    cdef uint64_t credit
    cdef uint32_t number
    expect(0 < wanted <= total, b"no more keys are drawn than there are")
    samples.count = 0
    for number in range(DATABASES_MAX):
        credit = u64_min(e.credits[number], total - 1) + wanted * eviction_candidates(replica, number)
        e.credits[number] = credit % total
        if credit >= total:
            e.draws += 1
            if e.policy & POLICY_VOLATILE:
                eviction_draw_volatile(replica, replica.dbs.of[number], samples, credit // total)
            else:
                eviction_draw_any(replica, replica.dbs.of[number], samples, credit // total)


cdef void eviction_draw_volatile(ReplicaState *replica, Store *s, Samples *samples, uint64_t count) noexcept nogil:
    cdef uint64_t first = uses_scrambled(0, replica.eviction.draws) % s.expiring, at
    cdef const Expiry *item
    cdef const Slot *slot
    cdef const Entry *entry
    for at in range(count):
        item = expiry_at(s.expiry, (first + at * (s.expiring // count)) % s.expiring)
        slot = db_expired_slot(s, item)
        entry = slot_entry(slot[0]) if slot != NULL else NULL
        if entry == NULL or cluster_is_foreign(&s.shared.cluster, db_key(entry), db_key_size(entry)):
            continue
        if db_key_deadline(s, entry):   # a hash may only end with its last field
            eviction_sample(replica, s, samples, entry, item.hash)


cdef void eviction_draw_any(ReplicaState *replica, Store *s, Samples *samples, uint64_t count) noexcept nogil:
    cdef uint64_t *cursor = &replica.eviction.cursors[s.number]
    cdef uint64_t slots = count * EVICT_SLOTS_EACH, first, left = count, i
    cdef const Found *found
    cdef Scan scan
    debug_expect(0 < count <= s.size, b"no more keys are drawn than there are")
    while left:
        first = cursor[0]
        memset(&scan, 0, sizeof(scan))
        db_scan(s, &scan, first, left, <uint64_t>-1, slots)
        for i in range(u64_min(scan.count, left)):
            found = scan_found(&scan) + i
            eviction_sample(replica, s, samples, found.entry, bits_reversed(found.reversed))
        buf_free(&scan.found)
        cursor[0] = scan.next
        left = left - u64_min(scan.count, left) if first and not scan.next else 0   # it goes on at the beginning


cdef inline void eviction_sample(
    ReplicaState *replica, const Store *s, Samples *samples, const Entry *entry, uint64_t hash
) noexcept nogil:
    cdef uint32_t order = replica.eviction.policy & ~POLICY_VOLATILE
    cdef Sample *sample = &samples.items[samples.count]
    expect(samples.count < EVICT_SAMPLES + DATABASES_MAX, b"the samples must fit")
    samples.count += 1
    sample.entry, sample.database, sample.version = entry, s.number, db_counted(s.shared, entry_changed(entry))
    if replica.dbs.uses.records != NULL:
        sample.worth = uses_worth(&replica.dbs.uses, hash + s.number)
    elif order == POLICY_RANDOM:
        sample.worth = uses_scrambled(hash + s.number, replica.eviction.draws)
    else:
        sample.worth = db_deadline_of(entry) if order == POLICY_TTL else 0
