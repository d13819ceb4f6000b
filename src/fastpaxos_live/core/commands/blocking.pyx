# The operations of blocking commands, which never block themselves (docs/internals/blocking.md).
include "awaited.pyx"


cdef inline bint db_is_woken(const DbCall *call) noexcept nogil:
    # Whether the client has waited already, so that a key of another type counts as empty.
    return call.arg < -1 - <int64_t>TRY_FIRST


cdef inline bint db_waits(DbCall *call) noexcept nogil:
    # There is nothing to take. If the client goes on waiting, reply that; if not, return False.
    if not -1 - <int64_t>TRY_WOKEN <= call.arg < 0:
        return False
    reply_text(call.out, b"?\r\n")
    return True
