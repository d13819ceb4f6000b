# The kinds of requests, by their names.

cdef enum:
    NAMES = 2048   # places of the table of commands: a power of two, and several for each

cdef uint8_t READ = kinds.READ, WRITE = kinds.WRITE, WAIT = kinds.WAIT, POP = kinds.POP, ONCE = kinds.ONCE
cdef uint8_t MULTI = kinds.MULTI, EXEC = kinds.EXEC, DISCARD = kinds.DISCARD, WATCH = kinds.WATCH
cdef uint8_t UNWATCH = kinds.UNWATCH, STATE = kinds.STATE, RESET = kinds.RESET, OWN = kinds.OWN
cdef uint8_t TOO_LARGE = kinds.TOO_LARGE, BROKEN = kinds.BROKEN, BY_WORDS = kinds.BY_WORDS, BY_BLOCK = kinds.BY_BLOCK
cdef uint8_t RIDES = kinds.RIDES, RIDES_WITHOUT_GET = kinds.RIDES_WITHOUT_GET
cdef size_t WORDS_SEEN = kinds.WORDS_SEEN

cdef struct Named:
    RespName name   # zeroes: the place is free
    uint8_t kind
    uint8_t rides
    uint8_t logs_in

cdef struct Request:   # one that is not answered yet
    uint32_t size      # of its bytes, as the client has sent them
    uint8_t kind
    uint8_t may_ride   # on a shared connection
    uint8_t logs_in

cdef struct Recent:    # the name of the last request: a pipeline often repeats it
    uint64_t end       # the 8 bytes with which it ends
    size_t size
    const Named *found

cdef Named named[NAMES]


cdef inline Named *place_of(const RespName *name) noexcept nogil:
    cdef uint64_t at = (name.head ^ name.tail) * 0x9E3779B97F4A7C15ULL >> 40
    while named[at % NAMES].name.head and not resp_same(&named[at % NAMES].name, name):
        at += 1
    return &named[at % NAMES]


cdef inline int kind_of(const RespParser *p, const char *data, Recent *recent) except -1:
    cdef const char *text = resp_arg(p, data, 0)
    cdef size_t size = p.args[0].size
    cdef uint64_t end = xx_u64(text + size - 8) if p.base == NULL and size <= 8 else 0   # 8 bytes precede it then
    cdef RespName name
    if not end or end != recent.end or size != recent.size:
        resp_name(text, size, &name)
        recent[0] = Recent(end, size, place_of(&name))
    if not recent.found.name.head:   # a later release may know it
        return WRITE
    return recent.found.kind if recent.found.kind < BY_WORDS else kind_by_words(p, data, recent.found.kind)


cdef inline bint may_ride(const RespParser *p, const char *data, const Named *found) noexcept:
    return found.rides == RIDES or found.rides == RIDES_WITHOUT_GET and not has_word(p, data, 3, b"get")


cdef inline bint has_word(const RespParser *p, const char *data, uint32_t first, const char *word) noexcept:
    cdef uint32_t i
    for i in range(first, p.argc):
        if p.args[i].size == strlen(word) and not strncasecmp(resp_arg(p, data, i), word, strlen(word)):
            return True
    return False


cdef int kind_by_words(const RespParser *p, const char *data, uint8_t kind) except -1:
    cdef uint32_t i
    if kind == BY_WORDS:
        return kinds.kind_of([
            resp_arg(p, data, i)[:u64_min(p.args[i].size, NAME_BYTES_MAX)] for i in range(u64_min(p.argc, WORDS_SEEN))])
    if has_word(p, data, 1, b"block"):
        return WAIT if kind == BY_BLOCK + READ else POP
    return kind - BY_BLOCK


cdef int learn_kinds() except -1:
    cdef RespName name
    for text, kind in kinds.BY_NAME.items():
        resp_name(<bytes>text, len(text), &name)
        place_of(&name)[0] = Named(name, kind, kinds.RIDING.get(text, 0), text in kinds.LOGINS)
    return 0


learn_kinds()
