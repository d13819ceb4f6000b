# Which limit an error reply stands for.

cdef enum:
    LIMITS_MAX = 32       # a set of their numbers fits a word
    BEGINNINGS_MAX = 128
    ABORTED_BYTES = 44    # of ABORTED

cdef extern from *:
    """
    #define ABORTED "EXECABORT Transaction discarded because of: "
    """
    const char *ABORTED

cdef struct Refusals:  # spec/refusals.py
    uint32_t count
    char initials[BEGINNINGS_MAX]       # the letter after the code, by which most errors are passed over
    const char *beginnings[BEGINNINGS_MAX]
    uint8_t limits[BEGINNINGS_MAX]
    uint8_t client_memory, clients_memory

cdef Refusals refusal_table


cdef int refusals_load() except -1:
    # The texts stay in their module.
    from .spec.refusals import BEGINNINGS, NUMBERS
    expect(len(BEGINNINGS) <= BEGINNINGS_MAX and len(NUMBERS) < LIMITS_MAX, b"the table of refusals must fit")
    for beginning, number in BEGINNINGS:
        refusal_table.beginnings[refusal_table.count] = <const char *><bytes>beginning
        refusal_table.initials[refusal_table.count] = beginning.split()[1][0]
        refusal_table.limits[refusal_table.count] = number
        refusal_table.count += 1
    refusal_table.client_memory, refusal_table.clients_memory = NUMBERS["client_memory"], NUMBERS["clients_memory"]
    return 0


refusals_load()


cdef inline bint refusal_begins_with(const char *text, const char *end, const char *beginning) noexcept nogil:
    # The digits of the text don't count.
    while beginning[0] and text < end:
        if beginning[0] == text[0]:
            beginning += 1
        elif not c'0' <= text[0] <= c'9':
            break
        text += 1
    return not beginning[0]


cdef uint8_t refusal_limit_of(const char *error, size_t size) noexcept nogil:
    # Return the number of the limit that has caused this error reply, or 0.
    cdef const char *text = error + 1
    cdef const char *end = error + size
    cdef const char *space
    cdef uint32_t i
    if size > ABORTED_BYTES and memcmp(text, ABORTED, ABORTED_BYTES) == 0:
        text += ABORTED_BYTES
    space = <const char *>memchr(text, c' ', <size_t>(end - text))
    for i in range(refusal_table.count if space != NULL and space + 1 < end else 0):
        if refusal_table.initials[i] == space[1] and refusal_begins_with(text, end, refusal_table.beginnings[i]):
            return refusal_table.limits[i]
    return 0
