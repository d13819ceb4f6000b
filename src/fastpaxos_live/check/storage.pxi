# Where an exploration keeps its states: the hashes of those it has seen, and those it has yet to expand.

cdef enum:
    STATE_WORDS_MAX = STATE_BYTES_MAX >> 3

cdef struct Table:         # open addressing; 0 is free
    uint64_t *slots
    uint64_t mask
    uint64_t count

cdef struct Bytes:
    uint8_t *data
    size_t size
    size_t capacity


cdef bint bytes_add(Bytes *b, const void *data, size_t size) noexcept nogil:
    cdef size_t capacity = b.capacity
    cdef uint8_t *more
    if b.size + size > b.capacity:
        while b.size + size > capacity:
            capacity = 2 * capacity if capacity else 1 << 20
        more = <uint8_t *>realloc(b.data, capacity)
        if more == NULL:
            return False
        b.data = more
        b.capacity = capacity
    memcpy(b.data + b.size, data, size)
    b.size += size
    return True


cdef bint table_grow(Table *t) noexcept nogil:
    cdef uint64_t size = 2 * (t.mask + 1) if t.slots != NULL else 1 << 16
    cdef uint64_t *slots = <uint64_t *>calloc(size, sizeof(uint64_t))
    cdef uint64_t i, j
    if slots == NULL:
        return False
    if t.slots != NULL:
        for i in range(t.mask + 1):
            if t.slots[i]:
                j = t.slots[i] & (size - 1)
                while slots[j]:
                    j = (j + 1) & (size - 1)
                slots[j] = t.slots[i]
        free(t.slots)
    t.slots = slots
    t.mask = size - 1
    return True


cdef int table_add(Table *t, uint64_t hash) noexcept nogil:
    # Return 1 if the hash is new, 0 if it was there, -1 without memory.
    cdef uint64_t i
    if (t.slots == NULL or 10 * t.count > 7 * t.mask) and not table_grow(t):
        return -1
    hash += hash == 0
    i = hash & t.mask
    while t.slots[i]:
        if t.slots[i] == hash:
            return 0
        i = (i + 1) & t.mask
    t.slots[i] = hash
    t.count += 1
    return 1


# The states of one depth. Neighbours differ little, so each is stored as the words in which it differs from the one
# before. Stored whole, the frontier of a large scope would take many gigabytes.
cdef struct Frontier:
    Bytes bytes                            # for each state: its id, the number of its changes, and those
    size_t taken                           # of the bytes
    uint64_t last[STATE_WORDS_MAX]         # the state that was added last
    uint64_t state[STATE_WORDS_MAX]        # the state that was taken last

cdef packed struct Change:
    uint16_t place
    uint64_t word


cdef void frontier_clear(Frontier *f) noexcept nogil:
    f.bytes.size = f.taken = 0
    memset(f.last, 0, sizeof(f.last))
    memset(f.state, 0, sizeof(f.state))


cdef bint frontier_add(Frontier *f, uint32_t id, const uint8_t *state, size_t size) noexcept nogil:
    # `state` must have room for whole words. Return False without memory.
    cdef Change changes[STATE_WORDS_MAX]
    cdef uint16_t place, count = 0
    cdef uint64_t word
    for place in range((size + 7) // 8):
        memcpy(&word, state + 8 * place, 8)
        if word != f.last[place]:
            changes[count].place = place
            changes[count].word = f.last[place] = word
            count += 1
    return (
        bytes_add(&f.bytes, &id, 4) and bytes_add(&f.bytes, &count, 2)
        and bytes_add(&f.bytes, changes, count * sizeof(Change)))


cdef uint32_t frontier_take(Frontier *f) noexcept nogil:
    # Make `f.state` the next state, and return its id.
    cdef const uint8_t *at = f.bytes.data + f.taken
    cdef const Change *changes = <const Change *>(at + 6)
    cdef uint16_t i, count
    cdef uint32_t id
    memcpy(&id, at, 4)
    memcpy(&count, at + 4, 2)
    for i in range(count):
        f.state[changes[i].place] = changes[i].word
    f.taken += 6 + count * sizeof(Change)
    return id
