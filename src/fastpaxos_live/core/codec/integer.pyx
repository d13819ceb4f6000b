# Parses and formats signed 64-bit integers in decimal.

cdef extern from *:
    """
    #define INTEGER_MIN INT64_MIN
    #define INTEGER_MAX INT64_MAX
    """
    int64_t INTEGER_MIN, INTEGER_MAX


cdef bint integer_parse(const char *text, size_t size, int64_t *number) noexcept nogil:
    # Parse a signed 64-bit integer in its canonical spelling: no plus sign, leading zeros or blanks.
    cdef bint negative = size > 0 and text[0] == c'-'
    cdef size_t at = 1 if negative else 0
    cdef uint64_t total = 0
    cdef uint8_t digit
    if size - at == 0 or size - at > 19 or (text[at] == c'0' and size > 1):
        return False
    while at < size:
        digit = <uint8_t>(text[at] - c'0')
        if digit > 9:
            return False
        total = total * 10 + digit  # 19 digits fit
        at += 1
    if total > <uint64_t>INTEGER_MAX + negative:
        return False
    number[0] = <int64_t>(0 - total if negative else total)
    return True


cdef inline size_t integer_format(int64_t number, char *text) noexcept nogil:
    # Write at most 20 bytes, and return how many. Most numbers are short: lengths of values and of arrays.
    cdef uint32_t small = <uint32_t>number
    if <uint64_t>number >= 1000:
        return integer_format_long(number, text)
    if small < 10:
        text[0] = <char>(c'0' + small)
        return 1
    if small < 100:
        text[0], text[1] = <char>(c'0' + small // 10), <char>(c'0' + small % 10)
        return 2
    text[0] = <char>(c'0' + small // 100)
    text[1], text[2] = <char>(c'0' + small // 10 % 10), <char>(c'0' + small % 10)
    return 3


cdef size_t integer_format_long(int64_t number, char *text) noexcept nogil:
    cdef char digits[20]
    cdef uint64_t rest = 0 - <uint64_t>number if number < 0 else <uint64_t>number
    cdef size_t count = 0, size = 0
    while True:
        digits[count] = <char>(c'0' + rest % 10)
        count += 1
        rest //= 10
        if not rest:
            break
    if number < 0:
        text[0] = c'-'
        size = 1
    while count:
        count -= 1
        text[size] = digits[count]
        size += 1
    return size
