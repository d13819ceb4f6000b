# The checksum in dumps of Redis: CRC-64 with the polynomial of Jones, eight bytes at a time.

cdef enum:
    CRC_STEP = 8  # bytes

cdef extern from *:
    """
    #define CRC64_POLYNOMIAL 0x95AC9329AC4BC9B5ULL
    """
    uint64_t CRC64_POLYNOMIAL

cdef uint64_t crc64_tables[CRC_STEP][256]


cdef void crc64_prepare() noexcept nogil:
    cdef uint64_t crc
    cdef uint32_t byte, step, _
    for byte in range(256):
        crc = byte
        for _ in range(8):
            crc = crc >> 1 ^ (CRC64_POLYNOMIAL if crc & 1 else 0)
        crc64_tables[0][byte] = crc
    for step in range(1, CRC_STEP):
        for byte in range(256):
            crc = crc64_tables[step - 1][byte]
            crc64_tables[step][byte] = crc >> 8 ^ crc64_tables[0][crc & 255]


cdef uint64_t crc64(const char *data, size_t size) noexcept nogil:
    cdef uint64_t crc = 0, more
    cdef size_t at = 0
    cdef int step
    while size - at >= CRC_STEP:
        crc ^= xx_u64(data + at)
        more = 0
        for step in range(CRC_STEP):
            more ^= crc64_tables[CRC_STEP - 1 - step][crc >> 8 * step & 255]
        crc = more
        at += CRC_STEP
    while at < size:
        crc = crc >> 8 ^ crc64_tables[0][(crc ^ <uint8_t>data[at]) & 255]
        at += 1
    return crc


crc64_prepare()
