# The cluster slot of a key, for MOVED replies to clients of Redis Cluster.

cdef enum:
    SLOTS_OF_CLUSTER = 16384


cdef uint32_t resp_slot(const char *op) noexcept nogil:
    # Return the slot of the first key. If a part of the key is in braces, only that part counts. This runs only once
    # for each redirect, so CRC16 (XMODEM) needs no table.
    cdef Item item
    cdef Parts parts
    cdef const char *part
    cdef const char *opening
    cdef const char *closing
    cdef uint32_t crc = 0
    cdef uint32_t i
    cdef int _
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_keys(part):
        part = db_next_part(&parts)
    if part == NULL:
        return 0
    db_item(part + OP_BYTES, &item)
    opening = <const char *>memchr(item.key, c'{', item.key_size)
    if opening != NULL:
        opening += 1
        closing = <const char *>memchr(opening, c'}', <size_t>(item.key + item.key_size - opening))
        if closing != NULL and closing != opening:
            item.key = opening
            item.key_size = <uint32_t>(closing - opening)
    for i in range(item.key_size):
        crc ^= <uint32_t><uint8_t>item.key[i] << 8
        for _ in range(8):
            crc = (crc << 1) ^ (0x1021 if crc & 0x8000 else 0)
        crc &= 0xFFFF
    return crc % SLOTS_OF_CLUSTER
