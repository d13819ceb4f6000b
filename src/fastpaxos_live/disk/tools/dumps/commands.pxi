# Finds the commands in a replication stream, and their words.

cdef int64_t take_count(Text *rest, char marker) except -2:
    # Take a line with a count or a length. Return -1 if it is incomplete.
    cdef const char *end = <const char *>memchr(rest.at, c'\n', rest.size)
    cdef int64_t number
    if end == NULL:
        return -1
    if rest.at[0] != marker or end - rest.at < 3 or not integer_parse(rest.at + 1, end - rest.at - 2, &number):
        number = -1
    if number < (marker == c'*'):
        raise ValueError(rest.at[:min(rest.size, <size_t>30)])
    text_take(rest, end + 1 - rest.at)
    return number


cdef bint take_word(Text *rest, Text *word) except -1:
    # Return False if it is incomplete.
    cdef int64_t size = take_count(rest, c'$')
    if size < 0 or rest.size < <uint64_t>size + 2:
        return False
    word[0] = text_of(text_take(rest, size + 2).at, size)
    return True


def commands_in(bytes data not None, size_t at):
    cdef Text rest = view_from(data, at), name, word
    cdef const char *first
    cdef int64_t count, _
    while (count := take_count(&rest, c'*')) > 0:
        first = rest.at
        if not take_word(&rest, &name):
            return
        for _ in range(1, count):
            if not take_word(&rest, &word):
                return
        yield bytes_of(name).lower(), (count, first[:rest.at - first]), len(data) - rest.size


def words_in(bytes bulks not None):
    cdef Text rest = view_of(bulks), word
    cdef list words = []
    while take_word(&rest, &word):
        words.append(bytes_of(word))
    return words
