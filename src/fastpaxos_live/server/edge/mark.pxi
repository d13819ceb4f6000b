# The mark of how far the log is synced. disk/log_mark.py has its rules and its format, and writes a run's first one.

cdef int mark_write(Writer *w, uint64_t position) noexcept nogil:
    # Record that a finished sync covers the log up to there, and sync that, too, if `mark.syncs`. Return an errno.
    cdef Mark *m = &w.mark
    cdef uint64_t record[2]
    cdef int error
    if position <= m.position:
        return 0
    record[1] = position
    record[0] = xxh64(<const char *>&record[1], sizeof(position), m.seed)
    error = writer_pwrite(m.file, <const char *>record, sizeof(record), m.block * BLOCK_BYTES)
    if not error and m.syncs and fdatasync(m.file):
        error = errno
    if error:   # an older mark is still true, so only a replica that has promised a synced one must end
        return writer_fail(w, b"write of the log's mark", error) if m.syncs else 0
    m.position, m.block = position, 1 - m.block
    return 0
