# The cluster slot of a key: the CRC16 (XMODEM) of the key, or of the text in its first {braces}.

# By the number of bytes that follow, and a byte. In rows 0 to 7, `{` also has a bit above the CRC, in each another one.
# Rows 8 and 9 are rows 6 and 7 without it.
cdef uint32_t CRC16_OF[10][256]


cdef void crc16_fill() noexcept nogil:
    cdef uint32_t byte, crc, following, _
    for byte in range(256):
        crc = byte << 8
        for following in range(8):
            for _ in range(8):
                crc = ((crc << 1) ^ (0x1021 if crc & 0x8000 else 0)) & 0xFFFF
            CRC16_OF[following][byte] = crc | (0x10000 << following if byte == c'{' else 0)
            if following >= 6:
                CRC16_OF[following + 2][byte] = crc


crc16_fill()


cdef inline uint32_t crc16_word(const uint8_t *at, uint32_t crc) noexcept nogil:
    # Continue with the next 8 bytes. The result is above 0xFFFF if one of them is a brace.
    return (
        CRC16_OF[9][crc >> 8] ^ CRC16_OF[8][crc & 0xFF] ^ CRC16_OF[7][at[0]] ^ CRC16_OF[6][at[1]] ^ CRC16_OF[5][at[2]]
        ^ CRC16_OF[4][at[3]] ^ CRC16_OF[3][at[4]] ^ CRC16_OF[2][at[5]] ^ CRC16_OF[1][at[6]] ^ CRC16_OF[0][at[7]])


cdef inline uint32_t crc16_byte(uint8_t byte, uint32_t crc) noexcept nogil:
    return (CRC16_OF[0][byte ^ (crc >> 8)] ^ crc << 8) & 0xFFFF


cdef uint32_t slot_with_brace(const char *key, size_t size) noexcept nogil:
    cdef const char *opening = <const char *>memchr(key, c'{', size)
    cdef const char *closing = <const char *>memchr(opening, c'}', <size_t>(key + size - opening))
    cdef uint32_t crc = 0
    cdef size_t at = 0
    if closing != NULL and closing != opening + 1:
        key, size = opening + 1, <size_t>(closing - opening - 1)
    while at + 8 <= size:
        crc = crc16_word(<const uint8_t *>key + at, crc) & 0xFFFF
        at += 8
    while at < size:
        crc = crc16_byte(<uint8_t>key[at], crc)
        at += 1
    return crc % SLOTS_OF_CLUSTER


cdef inline uint32_t key_slot(const char *key, size_t size) noexcept nogil:
    # Most keys are short and have no tag, so this looks for a brace as it goes, without a call.
    cdef const uint8_t *at = <const uint8_t *>key
    cdef const uint8_t *words_end = at + (size & ~<size_t>7)
    cdef uint32_t crc = 0
    while at != words_end:
        crc = crc16_word(at, crc)
        if db_unlikely(crc > 0xFFFF):
            return slot_with_brace(key, size)
        at += 8
    while at != <const uint8_t *>key + size:
        if db_unlikely(at[0] == c'{'):
            return slot_with_brace(key, size)
        crc = crc16_byte(at[0], crc)
        at += 1
    return crc % SLOTS_OF_CLUSTER


cdef uint32_t resp_slot(const char *op) noexcept nogil:
    # Return the slot of the first key, or 0 without keys.
    cdef Item item
    cdef Parts parts
    cdef const char *part
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_keys(part):
        part = db_next_part(&parts)
    if part == NULL:
        return 0
    db_item(part + OP_BYTES, &item)
    return key_slot(item.key, item.key_size)
