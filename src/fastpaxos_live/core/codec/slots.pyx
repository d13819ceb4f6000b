# The cluster slot of a key: the CRC16 (XMODEM) of the key, or of the text in its first {braces}.

cdef uint16_t CRC16_OF[8][256]  # by the number of bytes that follow, and a byte


cdef void crc16_fill() noexcept nogil:
    cdef uint32_t byte, crc, following, _
    for byte in range(256):
        crc = byte << 8
        for following in range(8):
            for _ in range(8):
                crc = ((crc << 1) ^ (0x1021 if crc & 0x8000 else 0)) & 0xFFFF
            CRC16_OF[following][byte] = <uint16_t>crc


crc16_fill()


cdef inline uint32_t crc16_word(const uint8_t *at, uint32_t crc) noexcept nogil:
    # Continue with the next 8 bytes.
    return (
        CRC16_OF[7][at[0] ^ (crc >> 8)] ^ CRC16_OF[6][at[1] ^ (crc & 0xFF)] ^ CRC16_OF[5][at[2]] ^ CRC16_OF[4][at[3]]
        ^ CRC16_OF[3][at[4]] ^ CRC16_OF[2][at[5]] ^ CRC16_OF[1][at[6]] ^ CRC16_OF[0][at[7]])


cdef uint32_t key_slot(const char *key, size_t size) noexcept nogil:
    cdef const char *opening = <const char *>memchr(key, c'{', size)
    cdef const char *closing
    cdef uint32_t crc = 0
    if opening != NULL:
        closing = <const char *>memchr(opening, c'}', <size_t>(key + size - opening))
        if closing != NULL and closing != opening + 1:
            key, size = opening + 1, <size_t>(closing - opening - 1)
    while size >= 8:
        crc = crc16_word(<const uint8_t *>key, crc)
        key += 8
        size -= 8
    while size:
        crc = CRC16_OF[0][<uint8_t>key[0] ^ (crc >> 8)] ^ (crc << 8 & 0xFFFF)
        key += 1
        size -= 1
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
