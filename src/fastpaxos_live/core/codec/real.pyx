# Floating-point numbers, as Redis adds them: with 64 significant bits, and 17 decimals at most.
#
# Redis uses the `long double` of the processor and the functions of the C library, which differ between systems. All
# replicas must find the same sum, so this is exact arithmetic with the rounding of an x86 processor. A number is an
# integer in units of 2^-192. Smaller parts can't change a result.

cdef enum:
    REAL_BYTES_MAX = 400      # of a number's text: the longest result has 328
    REAL_LIMBS = 50           # enough for any text of that length
    REAL_LIMBS_MAX = 38       # of a result: below 2^1024, as in 64-bit floating point
    REAL_POINT = 6            # limbs after the binary point
    REAL_PRECISION = 64       # significant bits
    REAL_DECIMALS = 17
    REAL_POWER = 1000000000   # of 10, the largest one in a limb: 9 digits
    REAL_EXPONENT_MAX = 9999  # a larger one has the same effect

cdef struct Real:
    uint32_t limbs[REAL_LIMBS]  # of the absolute value, lowest first
    int size                    # limbs up to the highest one that is not 0
    bint negative               # below zero
    bint infinite               # "inf"; the limbs say nothing

cdef extern from *:
    """
    #define real_leading(limb) __builtin_clz(limb)
    """
    int real_leading(uint32_t limb) noexcept nogil


cdef inline void real_trim(Real *x) noexcept nogil:
    while x.size and not x.limbs[x.size - 1]:
        x.size -= 1


cdef inline void real_multiply(Real *x, int at, uint32_t factor, uint32_t more) noexcept nogil:
    # Multiply the limbs from `at` on, and add `more` to the result.
    cdef uint64_t carry = more
    while at < x.size or carry:
        carry += <uint64_t>x.limbs[at] * factor
        x.limbs[at] = <uint32_t>carry
        carry >>= 32
        at += 1
    if at > x.size:
        x.size = at


cdef inline uint32_t real_divide(Real *x, int first, uint32_t divisor) noexcept nogil:
    # Divide the limbs from `first` on, and return the remainder.
    cdef uint64_t rest = 0
    cdef int at = x.size
    while at > first:
        at -= 1
        rest = rest << 32 | x.limbs[at]
        x.limbs[at] = <uint32_t>(rest // divisor)
        rest %= divisor
    real_trim(x)
    return <uint32_t>rest


cdef void real_round(Real *x, int cut, bint more) noexcept nogil:
    # Round to a multiple of 2^cut, and a tie to an even one. `more`: the number is a little larger.
    cdef int at = cut >> 5, half = (cut - 1) >> 5, i
    cdef uint32_t lowest = <uint32_t>1 << (cut & 31)  # of the bits that stay
    cdef uint32_t middle = <uint32_t>1 << ((cut - 1) & 31)
    cdef uint64_t carry
    if cut <= 0:
        return
    more = more or x.limbs[at] & lowest or x.limbs[half] & (middle - 1)
    for i in range(half):
        more = more or x.limbs[i]
    carry = lowest if x.limbs[half] & middle and more else 0
    for i in range(at):
        x.limbs[i] = 0
    x.limbs[at] &= ~(lowest - 1)
    while carry:
        carry += x.limbs[at]
        x.limbs[at] = <uint32_t>carry
        carry >>= 32
        at += 1
    if at > x.size:
        x.size = at
    real_trim(x)


cdef inline bint real_precise(Real *x, bint more) noexcept nogil:
    # Round to the precision. Return False if the number is too large.
    real_trim(x)   # a zero that was read has limbs, and a processor may count no leading zeros of a zero
    if x.size:
        real_round(x, 32 * x.size - real_leading(x.limbs[x.size - 1]) - REAL_PRECISION, more)
    return x.size <= REAL_LIMBS_MAX


cdef bint real_is_infinite(const char *text, size_t size) noexcept nogil:
    cdef const char *word = b"infinity"
    cdef size_t i
    if size != 3 and size != 8:
        return False
    for i in range(size):
        if (text[i] | 32) != word[i]:
            return False
    return True


cdef bint real_exponent(const char *text, size_t size, int *exponent) noexcept nogil:
    # Add the exponent in the text. Return False if the text is no integer.
    cdef size_t first = 1 if size and (text[0] == c'-' or text[0] == c'+') else 0
    cdef size_t i
    cdef int number = 0
    if size == first:
        return False
    for i in range(first, size):
        if not c'0' <= text[i] <= c'9':
            return False
        number = min(10 * number + (text[i] - c'0'), REAL_EXPONENT_MAX)
    exponent[0] += -number if text[0] == c'-' else number
    return True


cdef inline uint32_t real_power(int *exponent, int step) noexcept nogil:
    # Take as much from the exponent as one multiplication or division can do, and return its factor.
    cdef uint32_t power = 1
    while exponent[0] and power < REAL_POWER:
        exponent[0] += step
        power *= 10
    return power


cdef bint real_parse(const char *text, size_t size, Real *x) noexcept nogil:
    # Return False if the text is no number.
    cdef size_t at = 1 if size and (text[0] == c'-' or text[0] == c'+') else 0
    cdef bint fraction = False, digits = False, more = False
    cdef int exponent = 0
    cdef uint32_t part = 0, power = 1  # digits that are not in the limbs yet, and 10 to their number
    memset(x, 0, sizeof(Real))
    x.negative = size and text[0] == c'-'
    x.infinite = real_is_infinite(text + at, size - at)
    if x.infinite or size > REAL_BYTES_MAX:
        return x.infinite
    while at < size and (c'0' <= text[at] <= c'9' or (text[at] == c'.' and not fraction)):
        if text[at] == c'.':
            fraction = True
        else:
            part = 10 * part + <uint32_t>(text[at] - c'0')
            power *= 10
            exponent -= fraction
            digits = True
        at += 1
        if power == REAL_POWER:
            real_multiply(x, REAL_POINT, power, part)
            part, power = 0, 1
    if not digits:
        return False
    real_multiply(x, REAL_POINT, power, part)
    if at < size and ((text[at] | 32) != c'e' or not real_exponent(text + at + 1, size - at - 1, &exponent)):
        return False
    while exponent > 0 and x.size and x.size <= REAL_LIMBS_MAX:
        real_multiply(x, 0, real_power(&exponent, -1), 0)
    while exponent <= -9 and x.size:   # the compiler turns a division by a constant into a multiplication
        more |= real_divide(x, 0, REAL_POWER) != 0
        exponent += 9
    if exponent < 0 and x.size:
        more |= real_divide(x, 0, real_power(&exponent, 1)) != 0
    return real_precise(x, more)


cdef bint real_add(Real *x, const Real *y) noexcept nogil:
    # Add a number. Return False if the sum is infinite.
    cdef int64_t carry = 0, sign = 1 if x.negative == y.negative else -1
    cdef int i
    if x.infinite or y.infinite:
        return False
    for i in range(REAL_LIMBS):
        carry += <int64_t>x.limbs[i] + sign * <int64_t>y.limbs[i]
        x.limbs[i] = <uint32_t>carry
        carry >>= 32
    if carry < 0:   # the other one was larger
        x.negative = not x.negative
        carry = 1
        for i in range(REAL_LIMBS):
            carry += <uint32_t>~x.limbs[i]
            x.limbs[i] = <uint32_t>carry
            carry >>= 32
    x.size = REAL_LIMBS
    real_trim(x)
    return real_precise(x, False)


cdef bint real_is_below(const Real *x, const Real *y) noexcept nogil:
    cdef int order = x.infinite - y.infinite, at = REAL_LIMBS   # of the absolute values
    cdef bint is_negative = x.negative and (x.size != 0 or x.infinite)
    while at and not order and not x.infinite:
        at -= 1
        order = (x.limbs[at] > y.limbs[at]) - (x.limbs[at] < y.limbs[at])
    if is_negative != (y.negative and (y.size != 0 or y.infinite)):
        return is_negative
    return order > 0 if is_negative else order < 0


cdef size_t real_format(Real *x, char *text) noexcept nogil:
    # Write the number without zeros at its end, and return the size of the text. This destroys the number.
    cdef char digits[REAL_BYTES_MAX]
    cdef int count = 0, last = 0, _
    cdef uint32_t part
    cdef size_t size = 0
    real_multiply(x, 0, REAL_POWER, 0)
    real_multiply(x, 0, REAL_POWER // 10, 0)
    real_round(x, 32 * REAL_POINT, False)
    if x.negative and x.size:
        text[0] = c'-'
        size = 1
    while x.size or count <= REAL_DECIMALS:
        part = real_divide(x, REAL_POINT, REAL_POWER)
        for _ in range(9):
            digits[count] = <char>(c'0' + part % 10)
            part //= 10
            count += 1
    while count > REAL_DECIMALS + 1 and digits[count - 1] == c'0':
        count -= 1
    while last < REAL_DECIMALS and digits[last] == c'0':
        last += 1
    return size + digits_write(text + size, digits + last, count - last, REAL_DECIMALS - last)
