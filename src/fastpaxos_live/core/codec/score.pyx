# Scores: doubles in decimal notation, as Redis 7.0 reads and writes them. The C library rounds both ways exactly, so
# all machines agree.
from libc.errno cimport ERANGE, errno
from libc.math cimport isinf, isnan, signbit
from libc.stdlib cimport strtod

cdef enum:
    SCORE_BYTES_MAX = 32  # that score_format writes
    SCORE_DIGITS = 15     # an integer with that many is a double


cdef bint score_read(const char *text, size_t size, double *score, bint *overflows) noexcept nogil:
    # Return whether strtod takes all of the text, and makes a number of it.
    global errno
    cdef char room[64]
    cdef char *copy = &room[0] if size < sizeof(room) else <char *>memory_resize(NULL, size + 1)
    cdef char *end
    cdef bint is_whole
    bytes_copy(copy, text, size)
    copy[size] = 0
    errno = 0
    score[0] = strtod(copy, &end)
    overflows[0] = errno == ERANGE and (isinf(score[0]) or score[0] == 0)
    is_whole = end == copy + size
    if copy != room:
        free(copy)
    return is_whole and not isnan(score[0])


cdef bint score_parse(const char *text, size_t size, double *score) noexcept nogil:
    cdef int64_t number
    cdef bint overflows
    if size <= SCORE_DIGITS and integer_parse(text, size, &number):
        score[0] = <double>number
        return True
    if not size or text[0] == c' ' or c'\t' <= text[0] <= c'\r':
        return False
    return score_read(text, size, score, &overflows) and not overflows


cdef bint score_parse_bound(const char *text, size_t size, double *score) noexcept nogil:
    # The same for the end of a range: it may be empty, begin with blanks, or overflow, and it ends at a NUL.
    cdef bint overflows
    return score_parse(text, size, score) or score_read(text, strnlen(text, size), score, &overflows)


cdef size_t score_format(double score, char *text) noexcept nogil:
    if -1e15 < score < 1e15 and <double><int64_t>score == score and (score != 0 or not signbit(score)):
        return integer_format(<int64_t>score, text)
    return <size_t>snprintf(text, SCORE_BYTES_MAX, b"%.17g", score)


cdef void reply_score(Buf *out, double score, int resp) noexcept nogil:
    cdef char text[SCORE_BYTES_MAX]
    cdef size_t size
    if out == NULL:
        return
    size = score_format(score, text)
    if resp != 3:
        reply_bulk(out, text, size)
        return
    reply_text(out, b",")
    buf_add(out, text, size)
    reply_text(out, b"\r\n")
