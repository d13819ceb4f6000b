# Redis's patterns for names: * ? [a-z] [^a] and a backslash.
#
# The part before the first star must begin the name, and the part after the last one must end it. Each part in between
# is searched from left to right, and its first place is as good as any later one. Many stars take no longer than one.
# Only a long part that often matches almost can take long: the comparisons are counted, and have a bound.

cdef enum:
    GLOB_ANY = 256     # an element that takes any byte; below that, one that takes this byte
    GLOB_STAR = 257    # no element: any bytes may be here
    GLOB_CLASS = 258   # from here on: an element that takes the bytes of a class, by its number

cdef struct GlobClass:
    uint64_t members[4]  # a bit for each byte

cdef struct Glob:
    Buf elements   # of uint32_t
    Buf classes    # of GlobClass
    size_t count   # elements, with stars; a row of stars is one
    size_t least   # bytes of the shortest name that matches
    size_t last    # the part that ends the name begins here; 0: there is no star
    int64_t work   # comparisons left; below 0 there were too many, and no result counts
    bint nothing   # an empty name matches


cdef inline int64_t glob_work(uint64_t size, uint64_t names) noexcept nogil:
    # Return how many comparisons a pattern of that size may take for names with that number of bytes in all.
    return <int64_t>u64_min(PATTERN_WORK_LEAST + PATTERN_WORK_EACH * (size + names), PATTERN_WORK_MAX)


cdef void glob_name(GlobClass *members, char first, char last) noexcept nogil:
    # Add these bytes, and all between them. As in Redis on an x86 processor, a byte is a signed number.
    cdef uint8_t low = <uint8_t>first ^ 0x80, high = <uint8_t>last ^ 0x80
    cdef uint32_t byte
    if low > high:
        low, high = high, low
    for byte in range(low, <uint32_t>high + 1):
        byte ^= 0x80
        members.members[byte >> 6] |= <uint64_t>1 << (byte & 63)


cdef size_t glob_class(Glob *g, const char *pattern, size_t at, size_t size) noexcept nogil:
    # Read the class whose opening bracket lies just before `at`, and return where the pattern goes on. Its end closes
    # the class, too. A range takes any byte after its dash, also a bracket, and may run backwards.
    cdef GlobClass found
    cdef bint negated = at < size and pattern[at] == c'^'
    cdef int i
    memset(&found, 0, sizeof(found))
    at += negated
    while at < size and pattern[at] != c']':
        if pattern[at] == c'\\' and at + 1 < size:
            at += 1
            glob_name(&found, pattern[at], pattern[at])
        elif at + 2 < size and pattern[at + 1] == c'-':
            glob_name(&found, pattern[at], pattern[at + 2])
            at += 2
        else:
            glob_name(&found, pattern[at], pattern[at])
        at += 1
    if negated:
        for i in range(4):
            found.members[i] = ~found.members[i]
    buf_add(&g.classes, &found, sizeof(found))
    return at + 1


cdef bint glob_read(Glob *g, const char *pattern, size_t size) noexcept nogil:
    # Read a pattern; glob_free must follow. Return False if it is too long: then there is nothing to free.
    cdef uint32_t *elements
    cdef size_t at = 0, stars = 0
    if size > PATTERN_BYTES_MAX:
        return False
    memset(g, 0, sizeof(Glob))
    g.nothing = not size or (size == 1 and pattern[0] == c'*')
    g.work = PATTERN_WORK_MAX
    buf_reserve(&g.elements, size * sizeof(uint32_t) + 1)
    elements = <uint32_t *>g.elements.data
    while at < size:
        at += 1
        if pattern[at - 1] == c'*':
            if g.last == g.count and g.count:   # the same row
                continue
            elements[g.count] = GLOB_STAR
            g.last = g.count + 1
            stars += 1
        elif pattern[at - 1] == c'?':
            elements[g.count] = GLOB_ANY
        elif pattern[at - 1] == c'[':
            elements[g.count] = GLOB_CLASS + <uint32_t>(buf_size(&g.classes) // sizeof(GlobClass))
            at = glob_class(g, pattern, at, size)
        else:
            at += pattern[at - 1] == c'\\' and at < size
            elements[g.count] = <uint8_t>pattern[at - 1]
        g.count += 1
    g.least = g.count - stars
    if stars and g.last == g.count:   # nothing follows the last one
        stars -= 1
    if stars > PATTERN_STARS_MAX:
        g.least = <size_t>-1
    return True


cdef inline void glob_free(Glob *g) noexcept nogil:
    buf_free(&g.elements)
    buf_free(&g.classes)


cdef inline bint glob_takes(const Glob *g, uint32_t element, char byte) noexcept nogil:
    cdef const GlobClass *classes = <const GlobClass *>g.classes.data
    cdef uint8_t at = <uint8_t>byte
    if element < GLOB_CLASS:
        return element == at or element == GLOB_ANY
    return classes[element - GLOB_CLASS].members[at >> 6] >> (at & 63) & 1


cdef bint glob_matches(Glob *g, const char *name, size_t size) noexcept nogil:
    cdef const uint32_t *elements = <const uint32_t *>g.elements.data
    cdef size_t end = size - (g.count - g.last), i
    cdef size_t at = 0, first = 0, begin = 0  # the current part: its first element (0: before any star), its offset
    if not size:
        return g.nothing
    if size < g.least or (not g.last and end):
        return False
    for i in range(g.last, g.count):
        g.work -= 1
        if not glob_takes(g, elements[i], name[end + i - g.last]):
            return False
    i = 0
    while i + 1 < g.last:
        if elements[i] == GLOB_STAR:
            i += 1
            first = i
            begin = at
            continue
        if at == end or g.work < 0:
            return False
        g.work -= 1
        if glob_takes(g, elements[i], name[at]):
            i += 1
            at += 1
        elif first:
            begin += 1
            i = first
            at = begin
        else:
            return False
    return True
