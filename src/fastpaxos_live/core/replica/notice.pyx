# A notice in the queue of pushes.pyx. host/pushes/_compiled.pyx reads these, too.

cdef struct Notice:     # see interfaces.Notice; its key and its data follow
    uint32_t kind       # NOTICE_MESSAGE and so on
    uint32_t conn       # or NOBODY_ID
    uint32_t detail     # flags, an event, or CACHING_THIS and so on
    uint32_t database   # of a change
    uint32_t key_size   # bytes
    uint32_t data_size  # bytes


cdef inline size_t notice_size(const char *at) noexcept nogil:
    cdef Notice one
    memcpy(&one, at, sizeof(Notice))
    return sizeof(Notice) + one.key_size + one.data_size


cdef list notices_unpack(const char *at, const char *end):
    # Return them as `interfaces.Notice`.
    cdef list notices = []
    cdef const char *key
    cdef Notice one
    while at < end:
        memcpy(&one, at, sizeof(Notice))
        key, at = at + sizeof(Notice), at + notice_size(at)
        notices.append(new_record(interfaces.Notice, (
            one.kind, one.conn, one.detail, one.database, key[:one.key_size], (key + one.key_size)[:one.data_size])))
    return notices
