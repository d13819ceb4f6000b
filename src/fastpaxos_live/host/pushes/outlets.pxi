# outlets.py, for each push.

cdef int64_t PUSH_WORK = outlets.PUSH_WORK
cdef size_t GATHERED_BYTES_MAX = outlets.GATHERED_BYTES_MAX


cdef inline void push_begin(CompiledHub hub, int count, const char *word) noexcept:
    buf_clear(&hub.text)
    reply_array(&hub.text, count)
    reply_bulk(&hub.text, word, strlen(word))


cdef inline void push_add(CompiledHub hub, bytes value) noexcept:
    reply_bulk(&hub.text, value, len(value))


cdef inline void push_speak(CompiledHub hub, int resp) noexcept:
    hub.text.data[0] = c'>' if resp == 3 else c'*'


cdef int gather(CompiledHub hub, listener) except -1:
    # `Outlets.gather`, of the push that was just made.
    cdef bytearray gathered = listener.gathered
    cdef size_t before = len(gathered), size = buf_size(&hub.text)
    push_speak(hub, listener.resp)
    if before + size > GATHERED_BYTES_MAX:
        return hub.leave_to(hub.outlets.gather, (listener, hub.text.data[:size]))
    hub.work += PUSH_WORK + size
    if not before:
        (<list>hub.outlets.gathering).append(listener)
    PyByteArray_Resize(gathered, before + size)
    memcpy(PyByteArray_AS_STRING(gathered) + before, hub.text.data, size)
    return 0


cdef int flush(CompiledHub hub) except -1:
    # `Outlets.flush`.
    cdef list gathering = hub.outlets.gathering
    cdef bytearray gathered
    if not gathering:
        return 0
    hub.outlets.gathering, push, limit, other = [], hub.replica.push, hub.outlets.limit, hub.outlets.other_limit.hard
    least = min(limit.hard or other, limit.soft or other, other)
    for listener in gathering:
        gathered = listener.gathered
        if gathered and listener.withheld is not None:
            hub.outlets.tell_position(listener)
            continue
        data = PyByteArray_AS_STRING(gathered)[:len(gathered)]
        PyByteArray_Resize(gathered, 0)
        if not data or listener.is_gone:
            continue
        try:
            waiting = push(listener.conn, data)
        except KeyError:
            continue
        if waiting >= least or listener.above_since is not None:
            hub.outlets.enforce_limit(listener, waiting)
    return 0
