# Which limit an error reply stands for.

cdef enum:
    LIMITS_MAX = 32       # a set of their numbers fits a word
    TEMPLATES_MAX = 128

cdef struct Refusals:  # spec/refusals.py
    uint32_t count
    char initials[TEMPLATES_MAX]       # the letter after the code, by which most errors are passed over
    const char *templates[TEMPLATES_MAX]
    uint8_t limits[TEMPLATES_MAX]
    uint8_t client_memory, clients_memory

cdef Refusals refusal_table


cdef int refusals_load() except -1:
    # The build has made REFUSAL_TEMPLATES, which keeps the texts.
    from .spec.refusals import NUMBERS
    expect(len(REFUSAL_TEMPLATES) <= TEMPLATES_MAX and len(NUMBERS) < LIMITS_MAX, b"the table of refusals must fit")
    for template, number in REFUSAL_TEMPLATES:
        refusal_table.templates[refusal_table.count] = <const char *><bytes>template + 1
        refusal_table.initials[refusal_table.count] = template.split()[1][0]
        refusal_table.limits[refusal_table.count] = number
        refusal_table.count += 1
    refusal_table.client_memory, refusal_table.clients_memory = NUMBERS["client_memory"], NUMBERS["clients_memory"]
    return 0


refusals_load()


cdef inline bint refusal_fits(const char *text, const char *end, const char *form) noexcept nogil:
    # Return whether the text begins as the template says.
    while form[0]:
        if form[0] == c'%':
            while text < end and (c'0' <= text[0] <= c'9' if form[1] == c'd' else text[0] != c' '):
                text += 1
            form += 2
        elif text < end and text[0] == form[0]:
            text += 1
            form += 1
        else:
            return False
    return True


cdef uint8_t refusal_limit_of(const char *error, size_t size) noexcept nogil:
    # Return the number of the limit that has caused this error reply, or 0.
    cdef const char *text = error + 1
    cdef const char *end = error + size
    cdef const char *space
    cdef uint32_t i
    if size > strlen(REPLY_ERR_DISCARDED) and memcmp(error, REPLY_ERR_DISCARDED, strlen(REPLY_ERR_DISCARDED)) == 0:
        text = error + strlen(REPLY_ERR_DISCARDED)
    space = <const char *>memchr(text, c' ', <size_t>(end - text))
    for i in range(refusal_table.count if space != NULL and space + 1 < end else 0):
        if refusal_table.initials[i] in (space[1], c'%') and refusal_fits(text, end, refusal_table.templates[i]):
            return refusal_table.limits[i]
    return 0
