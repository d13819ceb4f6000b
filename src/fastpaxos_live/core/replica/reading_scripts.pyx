# Which scripts and functions have only read so far. That chooses the way of a request, and never its result.

cdef enum:
    ROUTINE_READER = 1
    ROUTINE_WRITER = 2
    ROUTINE_KINDS = 3

cdef struct Readers:   # a table with one routine in each slot; one that another displaces is unknown again
    uint64_t *slots    # READERS_SLOTS hashes with their kinds; NULL before the first script


cdef uint64_t readers_routine(const char *op) noexcept nogil:
    # Return a hash of the source or name in an EVAL, EVALSHA or FCALL_RO, without the bits of a kind; 0 for all else.
    # FCALL never runs early: a dropped run would lose its writes, but leave the variables of its library changed.
    cdef Item command, routine
    op = db_request(op)
    if db_op_code(op) != OP_SCRIPT or db_op_count(op) < 2:
        return 0
    db_item(db_item(op + OP_BYTES, &command), &routine)
    if command.key[0] | 0x20 != c'e' and (command.key_size != 8 or command.key[5] != c'_'):
        return 0
    return xxh3(routine.key, routine.key_size, 0) & ~<uint64_t>ROUTINE_KINDS


cdef bint readers_have(const Readers *readers, const char *op) noexcept nogil:
    # Whether a request runs a routine that has only read so far.
    cdef uint64_t routine = readers_routine(op)
    return readers.slots != NULL and readers.slots[(routine >> 2) % READERS_SLOTS] == routine | ROUTINE_READER


cdef void readers_note(Readers *readers, const char *op, bint is_reader, bint has_written) noexcept nogil:
    # Remember a run. A writer stays one until the libraries change, so that it wastes only one early run.
    cdef Item command
    cdef uint64_t routine = readers_routine(op)
    cdef uint64_t *slot
    if readers.slots == NULL:
        readers.slots = <uint64_t *>memory_zeroed(READERS_SLOTS * sizeof(uint64_t))
    if has_written and not routine and db_op_code(op) == OP_SCRIPT:
        db_item(op + OP_BYTES, &command)
        if command.key[0] | 0x20 == c'f' and command.key[1] | 0x20 == c'u':
            memset(readers.slots, 0, READERS_SLOTS * sizeof(uint64_t))
    slot = &readers.slots[(routine >> 2) % READERS_SLOTS]
    if routine and slot[0] != routine | ROUTINE_WRITER:
        slot[0] = routine | (ROUTINE_READER if is_reader else ROUTINE_WRITER)
