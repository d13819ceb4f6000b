# Bounds for operations on collections: the part of bounds.pyx that counts members.
#
# An operation's function `visits` bounds the members that it returns or visits in the state as it is. Pending writes,
# or the earlier parts of a MultiOp, may add some, or give the key another collection.

cdef enum:
    GAINED_MAX = 1 << 30  # of members or bytes: far above each limit

# What may happen to the collections whose keys share a bucket.
cdef struct Gain:
    uint32_t copied_members  # of the largest collection that such a key gets from another one
    uint32_t copied_bytes    # of that collection
    uint32_t members         # that are added
    uint32_t bytes           # of the added members

cdef struct Gains:
    uint64_t longest  # bytes of the longest member among all of these
    Sparse places     # GAINED_PLACES of Gain, by the hashes of the keys

# Upper bounds for the collections under some keys, together.
cdef struct Weighed:
    Weight weight      # as they may be
    uint64_t added     # members of these that are pending
    bint is_replaced   # a key may have another collection than it has now


cdef inline uint32_t gain_place(const Item *item) noexcept nogil:
    return xxh64(item.key, item.key_size, 0) & (GAINED_PLACES - 1)


cdef inline const Gain *gain_at(const Gains *gains, uint32_t place) noexcept nogil:
    return <const Gain *>sparse_read(&gains.places, place, GAINED_PLACES, sizeof(Gain))


cdef void gains_note(Gains *gains, uint32_t place, const Weight *copied, const Weight *added) noexcept nogil:
    cdef Gain *gain = <Gain *>sparse_write(&gains.places, place, GAINED_PLACES, sizeof(Gain))
    gain.copied_members = <uint32_t>u64_min(u64_max(gain.copied_members, copied.members), GAINED_MAX)
    gain.copied_bytes = <uint32_t>u64_min(u64_max(gain.copied_bytes, copied.bytes), GAINED_MAX)
    gain.members = <uint32_t>u64_min(gain.members + added.members, GAINED_MAX)
    gain.bytes = <uint32_t>u64_min(gain.bytes + added.bytes, GAINED_MAX)
    gains.longest = u64_max(gains.longest, u64_max(copied.longest, added.longest))


cdef void gains_join(Gains *to, const Gains *more) noexcept nogil:
    cdef Weight copied, added
    cdef uint32_t i
    copied.longest = added.longest = more.longest
    for i in range(GAINED_PLACES if more.places.cleared else 0):
        copied.members, copied.bytes = gain_at(more, i).copied_members, gain_at(more, i).copied_bytes
        added.members, added.bytes = gain_at(more, i).members, gain_at(more, i).bytes
        gains_note(to, i, &copied, &added)


cdef inline void weight_cover(Weight *weight, uint64_t members, uint64_t bytes, uint64_t longest) noexcept nogil:
    weight.members = u64_max(weight.members, members)
    weight.bytes = u64_max(weight.bytes, bytes)
    weight.longest = u64_max(weight.longest, longest)


cdef void db_weigh_key(
    Databases *all, const char *part, const Item *item, const Growths *growths, Weighed *sum
) noexcept nogil:
    # Add the collection that this operation may find under a key.
    cdef uint64_t hash = db_hash(all.of[0], item.key, item.key_size), added = 0
    cdef uint32_t place = gain_place(item), i
    cdef bint swaps = False
    cdef const Gains *gains
    cdef const Gain *gain
    cdef Weight weight, other
    db_weigh(db_peek(db_of(all, part), item, hash), &weight)
    for i in range(growths.count):
        gains = &growths.items[i].gains
        swaps |= growths.items[i].swaps
        gain = gain_at(gains, place)
        if gain.copied_members or gain.members:
            weight_cover(&weight, gain.copied_members, gain.copied_bytes, gains.longest)
            sum.is_replaced |= gain.copied_members > 0
            added += gain.members
            sum.weight.bytes += gain.bytes
    for i in range(DATABASES_MAX if swaps else 0):
        db_weigh(db_peek(all.of[i], item, hash), &other)
        weight_cover(&weight, other.members, other.bytes, other.longest)
    sum.is_replaced |= swaps
    sum.added += added
    sum.weight.members += weight.members + added
    sum.weight.bytes += weight.bytes
    sum.weight.longest = u64_max(sum.weight.longest, weight.longest)


cdef void db_weigh_keys(
    Databases *all, const char *part, uint32_t first, uint32_t end, const Growths *growths, Weighed *sum
) noexcept nogil:
    cdef const char *at = part + OP_BYTES
    cdef Item item
    cdef uint32_t i
    memset(sum, 0, sizeof(Weighed))
    for i in range(end):
        at = db_item(at, &item)
        if i >= first:
            db_weigh_key(all, part, &item, growths, sum)


cdef uint64_t db_repeats(const char *part, uint64_t seed) noexcept nogil:
    # Return how often the most frequent word of an operation occurs.
    cdef DbCall call
    cdef Hashes counts
    cdef Text word
    cdef uint64_t most = 0, hash, count
    cdef uint32_t i
    memset(&counts, 0, sizeof(counts))
    call.items = part + OP_BYTES
    db_begin_words(&call)
    for i in range(call.words):
        word = db_word(&call, i)
        hash = xxh64(word.at, word.size, 0)
        count = hashes_get(&counts, hash) + 1
        hashes_put(&counts, hash, count, seed)
        most = u64_max(most, count)
    hashes_free(&counts)
    return most


cdef void db_weigh_visits(
    Databases *all, const char *part, uint32_t first, uint32_t end, const Growths *growths, Weight *visited
) noexcept nogil:
    # Bound the members that an operation of VISITS returns or visits in the collections of these keys.
    cdef uint8_t opcode = db_op_code(part)
    cdef bint has_looked
    cdef uint64_t count = db_ask_visits(all, part, &has_looked), whole
    cdef uint64_t steps = SORT_STEP_VISITS * (2 + db_op_words(part) // 2) if REVISITS[opcode] else 1   # for a member
    cdef Weighed sum
    db_weigh_keys(all, part, first, end, growths, &sum)
    whole = sum.weight.bytes
    if count >= <uint64_t>INTEGER_MAX or (has_looked and (sum.is_replaced or (sum.added and count >= VISITS_UNSURE))):
        count = sum.weight.members * steps
    elif has_looked:   # an intersection looks a new member up under each key
        count = count % VISITS_UNSURE + u64_min(sum.added, GAINED_MAX) * steps * (end - first)
    if BY_WORDS[opcode]:
        if count * sum.weight.longest > whole > CHECKED_BYTES:
            whole *= db_repeats(part, all.of[0].seed)
        else:
            whole = count * sum.weight.longest
    elif VARYING[opcode] and count > sum.weight.members > 0:   # a random member may come again
        count = u64_min(count, VISITED_MAX + 1)
        whole = count * sum.weight.longest
    else:
        count = u64_min(count, VISITED_MAX + 1 if REVISITS[opcode] else sum.weight.members)
    visited.members, visited.longest = count, sum.weight.longest
    visited.bytes = u64_min(count * sum.weight.longest, whole)


cdef uint64_t db_members_handled(
    Databases *all, const char *part, uint32_t first, const Growths *growths
) noexcept nogil:
    # Return the bytes that count as handled for the members under its keys, from the one at `first` on.
    cdef Weight visited
    if not VISITS[db_op_code(part)]:
        return 0
    db_weigh_visits(all, part, first, db_op_count(part), growths, &visited)
    if GIVES_ENTRIES[db_op_code(part)] and all.level >= LEVEL_TEMPLATES:   # a template is a record, too
        visited.bytes += visited.members * u64_min(visited.longest, STREAM_TEMPLATE_BYTES)
    if db_op_code(part) in (OP_GEOSEARCH, OP_GEOSEARCHSTORE) and all.level >= LEVEL_POLYGONS:
        visited.members *= 1 + db_op_words(part) // 2 // GEO_EDGES_EACH   # an edge has two words
    return visited.bytes + visited.members * (HANDLED_CHANGE if SLOW_VISITS[db_op_code(part)] else HANDLED_VISIT)


cdef bint db_has_long_outlier(Databases *all, const char *op) noexcept nogil:
    # Whether a long member makes the bound of an operation well above what as many average members would.
    cdef Weighed sum
    cdef Weight visited
    if not VISITS[db_op_code(op)] or not ON_MEMBERS[db_op_code(op)]:
        return False
    if REVISITS[db_op_code(op)]:   # on the copies, SORT has the order for scripts
        return False
    db_weigh_keys(all, op, 0, db_op_count(op), &NO_GROWTHS, &sum)
    if sum.weight.longest <= OUTLIER_BYTES:
        return False
    db_weigh_visits(all, op, 0, db_op_count(op), &NO_GROWTHS, &visited)
    return visited.bytes > OUTLIER_TIMES * (sum.weight.bytes // u64_max(sum.weight.members, 1)) * visited.members


cdef void db_gains_note(Databases *all, const char *part, Growth *growth, const Growths *growths) noexcept nogil:
    # Note what a write of GAINS may do to collections. Arguments as for db_growth_note.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint32_t count = db_op_count(part), target = 0, _
    cdef const char *at = part + OP_BYTES
    cdef Weight copied, added
    cdef Weighed source
    cdef bint has_looked
    cdef Item item
    memset(&copied, 0, sizeof(copied))
    memset(&added, 0, sizeof(added))
    if REGROUPS[opcode]:   # what it delivers becomes pending; a group that is moved may find any entry
        copied.members = not VISITS[opcode]
        added.members = db_ask_visits(all, part, &has_looked) if VISITS[opcode] else 0
        for _ in range(count):
            at = db_item(at, &item)
            gains_note(&growth.gains, gain_place(&item), &copied, &added)
        return
    if COPIES[opcode] or MOVES[opcode]:
        target = 0 if STORES_FIRST[opcode] else count - 1
        if COPIES[opcode] and VISITS[opcode]:
            db_weigh_visits(all, part, not target, count if not target else target, growths, &copied)
        else:
            db_weigh_keys(all, part, 0, 1, growths, &source)
            copied = source.weight
        if ON_OTHER_KEYS[opcode]:
            copied.bytes = copied.longest = SORT_BYTES_MAX
        if MOVES[opcode]:
            added.members, added.bytes, added.longest = 1, copied.longest, copied.longest
            copied.members = copied.bytes = 0
    else:
        added.members = db_op_words(part)
        added.bytes = added.longest = db_op_size(part)
    if not copied.members and not added.members:
        return
    at = db_item(at, &item)
    for _ in range(target):
        at = db_item(at, &item)
    gains_note(&growth.gains, gain_place(&item), &copied, &added)
    if NEEDS_MEMORY[opcode]:
        growth.memory += GROWN_COPY * copied.bytes + added.bytes + GROWN_MEMBER * (2 * copied.members + added.members)
