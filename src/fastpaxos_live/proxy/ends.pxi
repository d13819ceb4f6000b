# The buffers of one connection, and what all of them share.

cdef enum:
    EMPTY_BYTES = 16 << 10   # of an empty buffer
    CONGESTED_BYTES = 1 << 20   # that wait for a client: then its link takes no more replies, and begins no step


cdef inline size_t trimmed(Buf *buffer) noexcept nogil:
    # Return the size of a buffer, after freeing its memory if a few bytes keep much of that.
    cdef Buf small
    if buffer.capacity > 4 * u64_max(buf_size(buffer), EMPTY_BYTES):
        memset(&small, 0, sizeof(small))
        buf_add(&small, buffer.data + buffer.start, buf_size(buffer))
        buf_free(buffer)
        buffer[0] = small
    return buf_size(buffer)


cdef class Relay:
    def __init__(self, size_t bytes_max, size_t value_bytes_max, on_touch, on_full):
        self.touched, self.on_touch, self.on_full = [], on_touch, on_full
        self.bytes_max, self.value_bytes_max = bytes_max, value_bytes_max


cdef class Port:
    # A connection that carries nothing. A driver sees an End as this, whose buffers a .pxd file can't declare.
    cdef int received(self, const char *data, size_t size) except -1:
        return 0

    cdef size_t unsent(self, const char **data) noexcept:
        return 0

    cdef int sent(self, size_t size) except -1:
        return 0

    cpdef bint wants_input(self) noexcept:
        return False


@cython.final
cdef class End(Port):
    cdef Buf input, output
    cdef Scan scan
    cdef Link link
    cdef object on_change   # of one without a link
    cdef bint is_closing

    def __init__(self, Relay relay not None, on_change=None):
        self.relay, self.on_change = relay, on_change

    def __dealloc__(self):
        buf_free(&self.input)
        buf_free(&self.output)

    # --- for the driver
    cdef int received(self, const char *data, size_t size) except -1:
        if not self.has_ended:
            buf_add(&self.input, data, size)
        return self.changed()

    cdef size_t unsent(self, const char **data) noexcept:
        data[0] = self.output.data + self.output.start
        return buf_size(&self.output)

    cdef int sent(self, size_t size) except -1:
        cdef Link link = self.link
        cdef bint was_congested = self.is_congested()
        buf_take(&self.output, size)
        buf_rest(&self.output, EMPTY_BYTES)
        if self.is_closing and not buf_size(&self.output):
            self.abort()
        elif was_congested and not self.is_congested():
            self.changed()
        elif link is not None and size > EMPTY_BYTES:
            link.account()
        return 0

    cpdef bint wants_input(self) noexcept:
        return not self.has_ended and (self.link is None or self.link.wants_input(self))

    def feed(self, bytes data not None):
        self.received(data, len(data))

    def drain(self, size_t most=<size_t>-1):
        data = (self.output.data + self.output.start)[:u64_min(buf_size(&self.output), most)]
        if data:
            self.sent(len(data))
        return data

    def connected(self):
        self.is_connected = True
        self.touch()
        self.changed()

    def ended(self):
        if not self.has_ended:
            self.has_ended = True
            self.touch()
            self.changed()

    cpdef abort(self):
        if not self.is_closed:
            self.is_closed = self.has_ended = True
            buf_trim(&self.output, 0)
            self.touch()
            self.changed()

    # --- for the proxy
    def write(self, bytes data not None):
        self.add(data, len(data))

    def take(self):
        cdef size_t size = self.next_size()
        if not size:
            return None
        value = self.first()[:size]
        self.drop(size)
        return value

    def finish(self):
        self.is_finished = True
        self.touch()

    def close(self):
        self.is_closing = True
        if buf_size(&self.output):
            self.ended()
        else:
            self.abort()

    cdef inline int add(self, const char *data, size_t size) except -1:
        if not self.is_closed:
            buf_add(&self.output, data, size)
            self.touch()
        return 0

    cdef inline int touch(self) except -1:
        if not self.is_touched:
            self.is_touched = True
            self.relay.touched.append(self)
            if not self.relay.is_in_turn and len(self.relay.touched) == 1:
                self.relay.on_touch()
        return 0

    cdef inline int changed(self) except -1:
        cdef Link link = self.link   # it may end meanwhile, and lose all other references
        if link is not None:
            link.advance()
        elif self.on_change is not None:
            self.relay.has_called = True
            self.on_change()
        return 0

    cdef inline bint is_congested(self) noexcept:
        return buf_size(&self.output) >= CONGESTED_BYTES

    cdef inline const char *first(self) noexcept:
        return self.input.data + self.input.start

    cdef inline size_t next_size(self) noexcept:
        return value_size(&self.scan, self.first(), buf_size(&self.input)) if buf_size(&self.input) else 0

    cdef inline void drop(self, size_t size) noexcept:
        buf_take(&self.input, size)
        buf_rest(&self.input, EMPTY_BYTES)
