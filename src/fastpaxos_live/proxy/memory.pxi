# The memory of all buffers, counted as it is allocated.
#
# Above half of its limit the memory is *short*. Then each connection buffers only a little, and long replies pass on
# in parts. A link that needs more, as for a long request, *starves* until it is *favoured*, which one is at a time. So
# the proxy reads more slowly, and each client goes on.

cdef enum:
    SMALL_BYTES = 8 << 10       # that a connection may buffer while the memory is short
    CONGESTED_BYTES = 1 << 20   # that wait for a client otherwise: then its link takes no replies, and begins no step
    ANY_BYTES = 1 << 30


cdef inline size_t trimmed(Buf *buffer, size_t keep) noexcept nogil:
    # Return the capacity of a buffer, after freeing what exceeds `keep` if a few bytes hold much of it.
    cdef Buf small
    if buffer.capacity > keep and buffer.capacity > 4 * u64_max(buf_size(buffer), 64 * (buffer.end > 0)):
        memset(&small, 0, sizeof(small))
        buf_add(&small, buffer.data + buffer.start, buf_size(buffer))
        buf_free(buffer)
        buffer[0] = small
    return buffer.capacity


cdef inline bint relay_is_short(Relay relay) noexcept:
    return relay.bytes > relay.bytes_max // 2


cdef int relay_favour_next(Relay relay) except -1:
    # Let the first starving link read on; all of them if the memory is short no longer.
    cdef Link link
    relay.favoured = None
    while relay.starving and (relay.favoured is None or not relay_is_short(relay)):
        relay.favoured = link = next(iter(relay.starving))
        del relay.starving[link]
        link.client.moved_at = relay.ticks
        link.client.touch()
        if link.server is not None:
            link.server.touch()
    return 0


cdef int relay_take_turns(Relay relay) except -1:
    if relay.starving and relay.bytes < relay.bytes_max // 4 * 3:   # above that, the favoured one must finish first
        relay_favour_next(relay)
    return 0


cdef class Relay:
    def __init__(self, size_t bytes_max, size_t value_bytes_max, on_touch):
        self.touched, self.active, self.starving, self.on_touch = [], [], {}, on_touch
        self.bytes_max, self.value_bytes_max = bytes_max, value_bytes_max

    def tick(self):
        cdef Link link
        self.ticks += 1
        active, self.active = self.active, []
        for link in active:
            if link.client.link is not None:
                link.account(link.client.moved_at + 1 < self.ticks)
            if link.buffered and link.client.link is not None:
                self.active.append(link)
            else:
                link.is_active = False
        relay_take_turns(self)
