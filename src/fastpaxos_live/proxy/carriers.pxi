# The connections that clients share. The short steps that begin in one turn ride together, as one step of a carrier.
#
# A carrier never repeats anything. Its riders keep their requests, and go on alone if it fails: one that has only read
# just begins again, and for one that has written it is as if its own connection had broken.

cdef enum:
    RIDE_BYTES = 8 << 10           # of a step that may ride
    CARRIED_BYTES = 64 << 10       # after which a carrier takes no more riders
    LONG_REPLY_BYTES = 64 << 10    # after which a client stays alone, since the riders behind it had to wait
    ALONE_TICKS = 40
    RIDER_SHARE = 16               # of the memory, for replies that a rider has not read


cdef inline bint relay_may_share(Relay relay) noexcept:
    # A carrier can't wait for a rider that reads slowly, so it needs memory to spare.
    return relay.bytes < relay.bytes_max // 4


@cython.final
cdef class Pool:
    cdef public object on_want
    cdef readonly bint is_writing
    cdef list idle
    cdef Carrier boarding

    def __init__(self, bint is_writing):
        self.is_writing, self.idle = is_writing, []

    cdef Carrier take(self, Relay relay):
        # Return the carrier for a step that begins now, or None.
        if self.boarding is None and self.idle:
            self.boarding = self.idle.pop()
            self.boarding.begin_step()
        elif self.boarding is None and self.on_want is not None:
            on_want, self.on_want, relay.has_called = self.on_want, None, True
            on_want()
        return self.boarding


@cython.final
cdef class Carrier:
    cdef readonly End end
    cdef readonly list riders
    cdef Pool pool
    cdef list bound_as
    cdef Buf left             # of uint32_t: the replies that each rider still gets
    cdef uint32_t carried     # requests in its step
    cdef uint64_t number      # of that step
    cdef size_t buffered
    cdef readonly bint has_failed
    cdef public bint is_retired

    def __init__(self, Pool pool not None, End end not None, list bound_as not None):
        self.pool, self.end, self.bound_as, self.riders = pool, end, bound_as, []
        end.carrier, end.moved_at = self, end.relay.ticks
        pool.idle.append(self)

    def __dealloc__(self):
        buf_free(&self.left)

    def quiet_ticks(self):
        return self.end.relay.ticks - self.end.moved_at

    cdef void begin_step(self) noexcept:
        self.carried, self.end.moved_at = 0, self.end.relay.ticks
        if self.pool.is_writing:
            self.number += 1
            add_step_head(&self.end.output, self.number, CARRIED_BYTES)   # more requests than it can have

    cdef int board(self, Link link) except -1:
        # Add the step of a link, whose replies begin at `done` in the outcome of this one.
        link.ride, link.done = self, self.carried
        self.carried += link.step
        self.riders.append(link)
        buf_add(&self.left, &link.step, sizeof(uint32_t))
        self.end.add(link.client.first(), link.step_bytes)
        if buf_size(&self.end.output) >= CARRIED_BYTES:
            self.depart()
        return 0

    cdef inline void depart(self) noexcept:
        if self.pool.boarding is self:
            self.pool.boarding = None

    cdef int drop(self, Link link) except -1:
        # Let a rider go. Its reads do no harm, but nothing less than the end of the connection stops its writes.
        link.ride = None
        if self.pool.is_writing:
            link.rode_in = [*self.bound_as, b"%d" % self.number]
            if not self.end.is_closed:
                self.end.reason = kinds.MOVED   # so the other riders are not blamed
                self.end.abort()
        return 0

    cdef int advance(self) except -1:
        cdef End end = self.end
        cdef Link link
        cdef list riders = self.riders
        cdef Py_ssize_t first = len(riders) - buf_size(&self.left) // sizeof(uint32_t), last
        cdef bint is_cut = False
        cdef bint is_sound = self.take_replies(first, &is_cut) and not end.has_ended
        self.has_failed |= end.has_ended and len(riders) > 0 and end.reason != kinds.MOVED
        if is_cut or not is_sound:
            buf_clear(&self.left)
        last = len(riders) - buf_size(&self.left) // sizeof(uint32_t)
        if not buf_size(&self.left) and (riders or not is_sound):
            self.riders = []
            self.rest(is_sound)
        self.account()
        gone = [link for link in riders[first:last] if link.ride is self]
        for link in gone:   # first all of them, since each may ride again at once
            self.set_down(link, is_cut)
        for link in gone:
            if link.rode_in is not None and link.server is not None:
                link.server.drop(buf_size(&link.server.input))   # its last words are no reply to this step
                link.server.reason = end.reason
                link.server.abort()
            link.advance()
        return 0

    cdef int set_down(self, Link link, bint is_cut) except -1:
        if link.step and self.pool.is_writing and not is_cut:
            return self.drop(link)
        link.ride = None
        link.is_repeat |= link.step > 0
        link.abandon()
        return 0

    cdef int rest(self, bint is_sound) except -1:
        self.depart()
        if is_sound and not self.is_retired:
            self.pool.idle.append(self)
            return 0
        if self in self.pool.idle:
            self.pool.idle.remove(self)
        self.end.carrier = self.end.on_change = None
        self.end.abort()
        return 0

    cdef void account(self) noexcept:
        cdef End end = self.end
        cdef size_t size = 0
        if end.carrier is not None:
            size = trimmed(&end.input, SMALL_BYTES) + trimmed(&end.output, SMALL_BYTES)
        end.relay.bytes += size - self.buffered
        self.buffered = size

    cdef bint take_replies(self, Py_ssize_t at, bint *is_cut) except -1:
        # Pass on the whole replies, from that rider on. Return False if the connection is of no more use.
        cdef End end = self.end
        cdef Relay relay = end.relay
        cdef uint32_t *left
        cdef Link link
        cdef size_t size, held
        while buf_size(&end.input):
            if not buf_size(&self.left):
                return False
            link, left, size = self.riders[at], <uint32_t *>(self.left.data + self.left.start), end.next_size()
            held = (size or buf_size(&end.input)) + buf_size(&link.client.output)
            if held > SMALL_BYTES and not self.pool.is_writing:
                if held > LONG_REPLY_BYTES:
                    link.alone_until = relay.ticks + ALONE_TICKS
                if held > relay.bytes_max // RIDER_SHARE or not relay_may_share(relay):
                    return False
            if not size:
                break
            if end.first()[0] == c'>':
                is_cut[0] = begins(end.first(), size, CUT_PUSH)
                end.drop(size)
                return is_cut[0] and not buf_size(&end.input)
            # A follower may lag, or lack a master. Only the master's errors are those of a direct connection.
            if end.first()[0] == c'-' and not self.bound_as and not begins(end.first(), size, b"-WRONGTYPE"):
                if begins(end.first(), size, b"-ERR ") or begins(end.first(), size, b"-NOPERM "):
                    link.alone_until = relay.ticks + ALONE_TICKS   # more likely that client's mistake
                else:
                    self.has_failed = True
                return False
            if link.ride is self:
                link.complete(end.first(), size, 1)
                if held > SMALL_BYTES:
                    link.account()
            end.drop(size)
            left[0] -= 1
            if not left[0]:
                buf_take(&self.left, sizeof(uint32_t))
                at += 1
        return True
