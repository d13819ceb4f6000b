# The buffers of one connection.

cdef class Port:
    # A connection that carries nothing. A driver sees an End as this, whose buffers a .pxd file can't declare.
    cdef int received(self, const char *data, size_t size) except -1:
        return 0

    cdef size_t unsent(self, const char **data) noexcept:
        return 0

    cdef int sent(self, size_t size) except -1:
        return 0

    cpdef size_t room(self) except? 0:
        return 0


@cython.final
cdef class End(Port):
    cdef Buf input, output
    cdef Scan scan
    cdef Link link
    cdef Carrier carrier
    cdef uint64_t moved_at  # the tick at which bytes last came or went
    cdef object on_change   # of one without a link or a carrier
    cdef bint had_room      # when its link last looked

    def __init__(self, Relay relay not None, on_change=None):
        self.relay, self.on_change = relay, on_change

    def __dealloc__(self):
        buf_free(&self.input)
        buf_free(&self.output)

    # --- for the driver
    cdef int received(self, const char *data, size_t size) except -1:
        if not self.has_ended:
            buf_add(&self.input, data, size)
            self.moved_at = self.relay.ticks
        return self.changed()

    cdef size_t unsent(self, const char **data) noexcept:
        if self.carrier is not None:
            self.carrier.depart()
        if buf_size(&self.output) or self.link is None or self is not self.link.server or self.is_closed:
            data[0] = self.output.data + self.output.start
            return buf_size(&self.output)
        data[0] = self.link.client.first() + self.link.step_bytes - self.link.unfed   # a long step is not copied
        return self.link.unfed

    cdef int sent(self, size_t size) except -1:
        cdef Link link = self.link
        cdef bint was_congested = self.is_congested()
        self.moved_at = self.relay.ticks
        if not buf_size(&self.output):
            link.unfed -= size
            return 0 if link.unfed else self.changed()
        buf_take(&self.output, size)
        if self.is_closing and not buf_size(&self.output):
            self.abort()
        elif was_congested and not self.is_congested():
            self.changed()
        elif link is not None and (size > SMALL_BYTES or relay_is_short(self.relay)):
            link.account()
        return 0

    cpdef size_t room(self) except? 0:
        cdef size_t room = 0 if self.has_ended else <size_t>ANY_BYTES if self.link is None else self.link.room(self)
        self.had_room = room > 0
        return room

    def feed(self, bytes data not None):
        self.received(data, len(data))

    def drain(self, size_t most=<size_t>-1):
        cdef const char *data
        cdef size_t size
        drained = b""
        while size := u64_min(self.unsent(&data), most - len(drained)):
            drained += data[:size]
            self.sent(size)
        return drained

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
        buf_rest(&self.input, SMALL_BYTES)
        return value

    def finish(self):
        self.is_finished = True
        self.touch()

    def close(self):
        self.is_closing, self.is_muted = True, self.link is not None and self.link.muted > 0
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
        cdef Carrier carrier = self.carrier
        if link is not None:
            link.advance()
        elif carrier is not None:
            carrier.advance()
        elif self.on_change is not None:
            self.relay.has_called = True
            self.on_change()
        return 0

    cdef inline bint is_congested(self) noexcept:
        return buf_size(&self.output) >= (SMALL_BYTES if relay_is_short(self.relay) else CONGESTED_BYTES)

    cdef inline const char *first(self) noexcept:
        return self.input.data + self.input.start

    cdef inline size_t next_size(self) noexcept:
        # Return the size of the first value, or 0 if it is incomplete.
        cdef size_t size = buf_size(&self.input)
        return self.scan.at if size and scan_value(&self.scan, self.first(), size) else 0

    cdef inline void drop(self, size_t size) noexcept:
        buf_take(&self.input, size)
