# A map from hashes to numbers above 0, with open addressing. It only grows. All zeros is an empty map.

cdef enum:
    HASHES_BITS_MIN = 4

cdef struct Hashed:
    uint64_t hash    # any 64 bits
    uint64_t number  # 0: the slot is empty

cdef struct Hashes:
    Hashed *slots   # at most half are in use; NULL: the map is empty
    uint32_t bits   # there are 2^bits slots
    uint32_t count  # slots in use
    uint64_t seed   # secret, so that a client can't choose hashes with the same home


cdef inline Hashed *hashes_slot(const Hashes *map, uint64_t hash) noexcept nogil:
    # Return the slot with this hash, or the empty one where it belongs.
    cdef size_t at = xxh64(&hash, sizeof(hash), map.seed) >> (64 - map.bits)
    while map.slots[at].number and map.slots[at].hash != hash:
        at = (at + 1) & ((<size_t>1 << map.bits) - 1)
    return &map.slots[at]


cdef inline uint64_t hashes_get(const Hashes *map, uint64_t hash) noexcept nogil:
    # Return the number of a hash, or 0.
    return hashes_slot(map, hash).number if map.count else 0


cdef void hashes_grow(Hashes *map) noexcept nogil:
    cdef Hashed *old = map.slots
    cdef size_t count = <size_t>1 << map.bits if old != NULL else 0, i
    map.bits = map.bits + 1 if old != NULL else HASHES_BITS_MIN
    map.slots = <Hashed *>memory_zeroed(sizeof(Hashed) << map.bits)
    for i in range(count):
        if old[i].number:
            hashes_slot(map, old[i].hash)[0] = old[i]
    free(old)


cdef void hashes_reserve(Hashes *map, size_t count) noexcept nogil:
    # Give a map that has no slots yet room for so many hashes.
    map.bits = HASHES_BITS_MIN
    while 2 * count > <size_t>1 << map.bits:
        map.bits += 1
    map.slots = <Hashed *>memory_zeroed(sizeof(Hashed) << map.bits)


cdef void hashes_put(Hashes *map, uint64_t hash, uint64_t number, uint64_t seed) noexcept nogil:
    # Set the number of a hash. `seed` is the same each time.
    cdef Hashed *slot
    debug_expect(number > 0, b"hash map: a number must be above 0")
    map.seed = seed
    if 2 * (<size_t>map.count + 1) > <size_t>1 << map.bits:
        hashes_grow(map)
    slot = hashes_slot(map, hash)
    map.count += not slot.number
    slot.hash, slot.number = hash, number


cdef inline bint hashes_replace(Hashes *map, uint64_t hash, uint64_t number) noexcept nogil:
    # Set the number of a hash only if it has one. Return whether it has.
    cdef Hashed *slot = hashes_slot(map, hash) if map.count else NULL
    if slot == NULL or not slot.number:
        return False
    slot.number = number
    return True


cdef inline void hashes_free(Hashes *map) noexcept nogil:
    free(map.slots)
    memset(map, 0, sizeof(Hashes))
