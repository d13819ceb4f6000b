# Scores: doubles in decimal notation, as Redis reads and writes them. The C library rounds both ways exactly, so all
# machines agree.
from libc.math cimport isinf, isnan
from libc.stdlib cimport strtod

cdef enum:
    SCORE_BYTES_MAX = 32  # that score_format writes
    SCORE_DIGITS = 15     # an integer with that many is a double, and so is that power of ten


cdef bint score_read(const char *text, size_t size, double *score) noexcept nogil:
    # Return whether strtod takes all of the text, and makes a number of it.
    cdef char room[64]
    cdef char *copy = &room[0] if size < sizeof(room) else <char *>memory_resize(NULL, size + 1)
    cdef char *end
    cdef bint is_whole
    bytes_copy(copy, text, size)
    copy[size] = 0
    score[0] = strtod(copy, &end)
    is_whole = end == copy + size
    if copy != room:
        free(copy)
    return is_whole and not isnan(score[0])


cdef inline bint score_read_short(const char *text, size_t size, double *score) noexcept nogil:
    # Read a few digits, perhaps with a minus and a point. One division of exact numbers rounds as strtod does.
    cdef size_t first = size > 0 and text[0] == c'-', at = first
    cdef int64_t number = 0, scale = 1
    cdef uint64_t digit
    if not first < size <= first + SCORE_DIGITS:
        return False
    while at < size:
        digit = <uint64_t><uint8_t>text[at] - c'0'
        if digit > 9:
            break
        number = 10 * number + <int64_t>digit
        at += 1
    score[0] = <double>number
    if at < size:
        if text[at] != c'.' or at == first:
            return False
        for at in range(at + 1, size):
            if not c'0' <= text[at] <= c'9':
                return False
            number, scale = 10 * number + (text[at] - c'0'), 10 * scale
        score[0] = <double>number / <double>scale
    if first:
        score[0] = -score[0]
    return True


cdef bint score_has_digit(const char *text, size_t size) noexcept nogil:
    # Whether a number that strtod has taken has a digit other than 0 before its exponent.
    cdef char exponent = c'e', letter
    cdef size_t at
    for at in range(size):
        letter = text[at] | 32
        if letter == exponent or letter == c'i':
            return False
        if letter == c'x':
            exponent = c'p'
        elif c'1' <= letter <= c'9' or c'a' <= letter <= c'f':
            return True
    return False


cdef bint score_parse(const char *text, size_t size, double *score) noexcept nogil:
    if score_read_short(text, size, score):
        return True
    if not size or text[0] == c' ' or c'\t' <= text[0] <= c'\r' or not score_read(text, size, score):
        return False
    return (score[0] != 0 and not isinf(score[0])) or not score_has_digit(text, size)   # else it is out of range


cdef bint score_parse_bound(const char *text, size_t size, double *score) noexcept nogil:
    # The same for the end of a range: it may be empty, begin with blanks, or overflow, and it ends at a NUL.
    return score_read_short(text, size, score) or score_read(text, strnlen(text, size), score)


cdef size_t score_format(double score, char *text, uint32_t level) noexcept nogil:
    if -1e15 < score < 1e15 and <double><int64_t>score == score and (score != 0 or 1 / score > 0):
        return integer_format(<int64_t>score, text)
    if level >= LEVEL_REDIS_7_4:
        return shortest_format(score, text)
    return <size_t>snprintf(text, SCORE_BYTES_MAX, b"%.17g", score)


cdef inline void reply_double(Buf *out, const char *text, size_t size, int resp) noexcept nogil:
    if resp != 3:
        reply_bulk(out, text, size)
        return
    reply_text(out, b",")
    buf_add(out, text, size)
    reply_text(out, b"\r\n")


cdef void reply_score(Buf *out, double score, int resp, uint32_t level) noexcept nogil:
    cdef char text[SCORE_BYTES_MAX]
    if out != NULL:
        reply_double(out, text, score_format(score, text, level), resp)
