# A client, and its connection to the master. The requests stay in the client's input until they have their replies.

cdef enum:
    STEP_REQUESTS = 8192     # at most, and as many are parsed ahead
    STEP_REQUESTS_MIN = 16   # after a cut. The limit doubles with each whole step, so that little is sent in vain
    STEP_BYTES = 1 << 20     # after which no request joins a step
    COPIED_BYTES = 8 << 10   # of a step, which leave in one call with its head
    EXTENDED_REQUESTS = 1024   # from which on a step is not extended: replicas keep all its replies

cdef const char *CUT_PUSH = b">1\r\n+cut\r\n"
cdef size_t STRANGER_BYTES_MAX = kinds.STRANGER_BYTES_MAX

cdef struct Part:      # of a step
    uint32_t end       # the number of the link's requests up to its last one
    uint32_t writes    # likewise up to its last write; 0: it has none
    size_t size
    bint may_ride


cdef inline void add_step_head(Buf *output, uint64_t number, uint32_t writes) noexcept:
    cdef char digits[24]
    reply_text(output, b"*4\r\n$9\r\nFPL.PROXY\r\n$4\r\nSTEP\r\n")
    reply_bulk(output, digits, integer_format(<int64_t>number, digits))
    reply_bulk(output, digits, integer_format(writes, digits))


@cython.final
cdef class Link:
    cdef readonly Relay relay
    cdef readonly End client, server
    cdef object on_hold
    cdef bint is_held, is_running, is_active
    cdef readonly size_t buffered
    # Set by Python.
    cdef public bint is_bound, must_bind, is_eager, is_anonymous, is_stranger, is_raw, takes_pushes, drops_parcels
    cdef public bint is_dismissed
    cdef public uint64_t muted
    cdef public bytes position
    # Its requests.
    cdef RespParser parser
    cdef Buf requests           # of Request
    cdef size_t parsed          # their bytes
    cdef bint is_broken
    cdef readonly uint64_t answered
    # Its step.
    cdef readonly uint32_t step, done
    cdef readonly uint64_t number, since, sent_at
    cdef readonly bint is_writing, is_waiting, is_within_reply
    cdef readonly bytes ids
    cdef size_t step_bytes      # of its requests that have no reply
    cdef size_t unfed           # the last of these, which the connection has not taken yet
    cdef uint32_t limit         # of the next one's requests
    cdef readonly bint is_cut
    cdef bint follows_cut, is_repeat
    cdef bint may_extend        # it ends with a write, and nothing in it blocks
    # Shared connections.
    cdef Pool reads, writes
    cdef readonly Carrier ride  # of its step
    cdef readonly list rode_in
    cdef bint is_admitted       # the master has served it with its present login, on its own connection
    cdef uint64_t alone_until   # a tick
    # Its transaction, as the replies have shown it.
    cdef readonly bint is_watching, is_queueing, is_aborted, has_state, has_once
    cdef readonly uint32_t queued
    cdef Buf queue

    def __init__(self, Relay relay not None, on_hold):
        self.relay, self.client, self.on_hold, self.position, self.ids = relay, End(relay), on_hold, b"", b""
        self.client.link, self.client.is_connected, self.limit = self, True, STEP_REQUESTS
        resp_init(&self.parser, relay.value_bytes_max, relay.value_bytes_max + REQUEST_SLACK)

    def __dealloc__(self):
        resp_free(&self.parser)
        buf_free(&self.requests)
        buf_free(&self.queue)

    # --- the usual way
    cdef int advance(self) except -1:
        # Do all that the connections allow now.
        if self.is_running:
            return 0
        self.is_running = True
        try:
            while self.client.link is not None and (self.is_held or not self.run()):
                self.is_held = self.relay.has_called = True
                self.on_hold()
                if self.is_held:
                    break
        finally:
            self.is_running = False
        return self.account() if self.client.link is not None else 0

    cdef bint run(self) except -1:
        # Return False if Python must go on.
        cdef End server = self.server
        self.parse()
        if server is None:
            return not self.count() and not self.client.has_ended and not self.is_eager
        if self.ride is not None:   # the end of its own connection can wait
            return self.is_writing or not self.client.is_closed or self.is_needed()
        if self.is_raw:
            return self.pass_through()
        if buf_size(&server.input) and not self.take_replies() or server.has_ended:
            return False
        if self.is_cut and server.is_finished:
            return False
        if self.is_cut and not self.unfed:
            self.abandon()
            self.limit, self.follows_cut = u64_max(2 * self.done, STEP_REQUESTS_MIN), True
        if self.step:
            if self.client.has_ended and not server.is_finished and not self.unfed and self.may_hang_up():
                server.finish()
            elif self.may_extend and self.count() > self.step and not (self.unfed or self.client.has_ended):
                self.extend_step()
            return self.is_writing or not self.client.is_closed or self.is_needed()
        self.parse()
        if server.is_finished or self.client.has_ended and not (self.count() and self.is_needed()):
            return False
        if self.must_bind and not self.is_queueing:
            return False
        return not self.count() or self.client.is_congested() or self.begin_step()

    cpdef bint is_needed(self) except -1:
        # A client may send writes and leave at once. But nothing is popped for it then.
        cdef uint32_t i
        if not self.client.is_closed or self.is_dismissed:
            return not self.client.is_closed
        self.parse()
        for i in range(self.count()):
            if self.request(i).kind in (WRITE, ONCE, EXEC, WAIT, POP):
                return self.request(i).kind not in (WAIT, POP)
        return False

    cdef inline bint may_hang_up(self) noexcept:
        # A request must not wait for a client that may be gone. But the requests behind it still need the connection.
        cdef bint is_last = self.count() == 1 or self.client.is_closed or not self.is_bound
        return self.is_waiting or is_last and self.request(0).kind in (WAIT, POP)

    cpdef bint pass_through(self) except -1:
        self.client.add(self.server.first(), buf_size(&self.server.input))
        self.server.drop(buf_size(&self.server.input))
        while self.count() and self.request(0).size and not self.server.is_congested():
            self.add_head(1, 1)
            self.server.add(self.client.first(), self.request(0).size)
            self.forget(1)
            self.parse()
        return not (self.server.has_ended or self.client.has_ended or self.count() and not self.request(0).size)

    # --- memory
    cdef size_t room(self, End end) except? 0:
        # Return how many bytes to read from one of the connections now.
        cdef size_t size = buf_size(&end.input)
        cdef bint is_short = relay_is_short(self.relay)
        if end is self.server:
            if self.client.is_congested() and (self.is_eager or not self.is_held):
                return 0
        elif self.is_stranger and size >= STRANGER_BYTES_MAX:
            return 0
        # Many clients write a whole pipeline before they read a reply, and would wait forever if nobody took it.
        elif size >= (SMALL_BYTES if is_short else 2 * STEP_BYTES) and self.count() and not end.is_congested():
            return 0
        else:
            size += buf_size(&self.queue)
        if not is_short or self.relay.favoured is self:   # Python closes one that is excessive
            return 0 if end is self.client and self.is_excessive() else ANY_BYTES
        if size >= SMALL_BYTES and not self.is_stranger:
            if not end.is_readable:   # so the driver finds out when it needs a turn
                return 1
            self.relay.starving[self] = None
            if self.relay.favoured is None:
                relay_favour_next(self.relay)
        return SMALL_BYTES * (size < SMALL_BYTES)

    cdef int account(self, bint is_idle=False) except -1:
        cdef Relay relay = self.relay
        cdef End client = self.client, server = self.server
        cdef size_t keep = 0 if is_idle or relay_is_short(relay) else 8 * SMALL_BYTES
        cdef size_t size = trimmed(&client.input, keep) + trimmed(&client.output, keep) + trimmed(&self.requests, keep)
        cdef size_t needed = buf_size(&client.input) + buf_size(&self.queue)
        size += trimmed(&self.queue, keep) + (self.parser.args_capacity > RESP_ARGS_KEPT) * (
            self.parser.args_capacity * sizeof(RespArg))
        if server is not None:
            size += trimmed(&server.input, keep) + trimmed(&server.output, keep)
            needed += buf_size(&server.input)
        relay.bytes += size - self.buffered
        self.buffered = size
        if size and not self.is_active:
            self.is_active = True
            relay.active.append(self)
        if relay.favoured is self and needed < SMALL_BYTES or relay.starving and not relay_is_short(relay):
            relay_favour_next(relay)
        elif relay.favoured is self and not (client.is_readable or server is not None and server.is_readable):
            relay_take_turns(relay)
        if not client.had_room and client.room():   # the driver finds out by itself when the room is gone
            client.touch()
        if server is not None and not server.had_room and server.room():
            server.touch()
        return 0

    def is_stuck(self, uint64_t ticks):
        cdef bint is_awaited = buf_size(&self.client.output) or not self.count() and self not in self.relay.starving
        return is_awaited and self.buffered > 8 * SMALL_BYTES and self.client.moved_at + ticks < self.relay.ticks

    cpdef bint is_excessive(self) noexcept:
        cdef size_t size = buf_size(&self.client.input) + buf_size(&self.queue)
        if self.is_stranger:
            return size >= STRANGER_BYTES_MAX and not self.count() or buf_size(&self.client.output) > STRANGER_BYTES_MAX
        return self.relay.bytes > self.relay.bytes_max and size > self.parser.request_bytes_max

    # --- requests
    cdef inline uint32_t count(self) noexcept:
        return buf_size(&self.requests) // sizeof(Request)

    cdef inline Request *request(self, uint32_t index) noexcept:
        return <Request *>(self.requests.data + self.requests.start) + index

    cdef inline int parse(self) except -1:
        return self.parse_more() if self.parsed < buf_size(&self.client.input) else 0

    cdef int parse_more(self) except -1:
        cdef Buf *input = &self.client.input
        cdef RespParser *p = &self.parser
        cdef Recent recent = Recent(0, 0, NULL)
        cdef char *data
        cdef Request one
        cdef int state = RESP_REQUEST
        while state != RESP_MORE and self.parsed < u64_min(buf_size(input), STEP_BYTES) and not self.is_broken:
            if self.count() >= STEP_REQUESTS:
                break
            data = input.data + input.start + self.parsed
            state = resp_next(p, data, buf_size(input) - self.parsed)
            if state == RESP_REQUEST:
                one = Request(<uint32_t>p.consumed, <uint8_t>kind_of(p, data, &recent), False, False)
                one.may_ride, one.logs_in = may_ride(p, data, recent.found), recent.found.logs_in
                self.parsed += p.consumed
            else:
                self.is_broken = state == RESP_BROKEN
                one = Request(0, BROKEN if self.is_broken else TOO_LARGE, False, False)
                if p.consumed and not self.is_broken:   # empty lines, or a part of what is too large
                    memmove(data, data + p.consumed, buf_size(input) - self.parsed - p.consumed)
                    input.end -= p.consumed
            if state != RESP_MORE:
                buf_add(&self.requests, &one, sizeof(one))
        if self.is_broken:
            input.end = input.start + self.parsed
        elif p.args_capacity > RESP_ARGS_KEPT:
            resp_rest(p)
        return 0

    cdef inline void forget(self, uint32_t count) noexcept:
        # Drop the first requests, which have their replies.
        cdef size_t size = 0
        cdef uint32_t i
        for i in range(count):
            size += self.request(i).size
        buf_take(&self.client.input, size)
        buf_take(&self.requests, count * sizeof(Request))
        self.parsed -= size
        self.answered += count
        self.relay.requests += count
        self.sent_at, self.is_repeat = self.relay.ticks, False
        if self.step:
            self.step, self.done, self.step_bytes = self.step - count, self.done + count, self.step_bytes - size
            self.unfed, self.is_waiting = u64_min(self.unfed, self.step_bytes), False

    # --- steps
    cdef bint begin_step(self) except -1:
        # Send the next step; return False if Python must take the next request.
        cdef Part part = self.next_part(u64_min(self.count(), self.limit))
        cdef Carrier carrier = self.carrier_for(&part) if part.may_ride and self.is_admitted else None
        if not part.end:
            return False
        part.writes = u64_max(part.writes, self.follows_cut)
        self.step, self.done, self.step_bytes, self.is_writing = 0, 0, 0, part.writes > 0
        if not self.is_repeat:
            self.sent_at, self.is_repeat = self.relay.ticks, True
        self.since, self.follows_cut = self.relay.since, False
        self.limit = u64_min(2 * self.limit, STEP_REQUESTS)
        if carrier is None:
            self.send(&part, 1)
        else:
            self.step, self.step_bytes = part.end, part.size
            carrier.board(self)
        return True

    cdef int extend_step(self) except -1:
        # Tasks that share a client's connection would otherwise wait for each other's commit.
        cdef Part part
        if self.done + self.step < EXTENDED_REQUESTS and not self.is_cut and not self.client.is_congested():
            part = self.next_part(u64_min(self.count(), self.limit))
            if part.end > self.step:
                self.send(&part, 0)
        return 0

    cdef inline Part next_part(self, uint32_t most) noexcept:
        # Return the requests behind those in flight that can go along with them, or together.
        cdef Part part = Part(self.step, 0, 0, True)
        cdef uint8_t kind = READ
        while part.end < most and not (part.end and kind in (WAIT, POP, ONCE)):
            kind = self.request(part.end).kind
            if kind > WRITE and (kind >= OWN or part.end and kind in (WAIT, POP, ONCE)):
                break
            part.may_ride &= self.request(part.end).may_ride and kind == self.request(0).kind
            part.size += self.request(part.end).size
            part.end += 1
            if kind != READ and kind in (WRITE, EXEC, POP, ONCE):
                part.writes = part.end
            elif kind == RESET or self.is_anonymous and self.request(part.end - 1).logs_in:
                break   # a cut must not discard a login, and then hold later requests to a stranger's limits
        return part

    cdef Carrier carrier_for(self, const Part *part):
        if self.reads is None or not part.end or part.size > RIDE_BYTES or not self.is_bound:
            return None
        if self.is_queueing or self.is_watching or self.muted or self.is_repeat or self.follows_cut:
            return None
        if self.relay.ticks < self.alone_until or not relay_may_share(self.relay):
            return None
        return (self.writes if part.writes else self.reads).take(self.relay)

    cdef inline int send(self, const Part *part, uint32_t begins) except -1:
        # Send these requests on the client's own connection. They begin a step, or extend it.
        cdef size_t copied = u64_min(part.size, COPIED_BYTES)
        if part.writes:
            self.add_head(begins, self.done + part.writes)
        self.may_extend = self.is_bound and part.writes == part.end and self.request(part.end - 1).kind in (WRITE, EXEC)
        self.server.add(self.client.first() + self.step_bytes, copied)
        self.step, self.step_bytes, self.unfed = part.end, self.step_bytes + part.size, part.size - copied
        return 0

    cdef inline void add_head(self, uint32_t begins, uint32_t writes) noexcept:
        if self.is_bound and not self.server.is_closed:
            self.number += begins
            add_step_head(&self.server.output, self.number, writes)

    cpdef void abandon(self) noexcept:
        self.step = self.step_bytes = self.unfed = 0
        self.rode_in = None
        self.is_cut = self.is_waiting = False

    # --- replies
    cdef bint take_replies(self) except -1:
        # Pass on what has come from the master; return False if Python must look at the next reply.
        cdef End server = self.server
        cdef size_t size
        cdef uint32_t count
        while size := self.reply_size():
            if not self.step or self.is_for_python():
                return False
            count = 1
            if self.request(0).kind > WRITE or self.is_queueing or self.muted or self.is_within_reply:
                self.follow(server.first(), 0 if self.is_within_reply else size)
            else:
                self.is_admitted |= self.request(0).may_ride and server.first()[0] != c'-'
                count = self.count_plain(&size)
            self.complete(server.first(), size, count)
            server.drop(size)
        if buf_size(&server.input) and (self.is_within_reply or self.may_pass_part()):
            self.is_within_reply = True
            if not self.muted:
                self.client.add(server.first(), server.scan.at)
            server.drop(server.scan.at)
            server.scan.at = 0
        return True

    cdef inline bint is_for_python(self) noexcept:
        cdef uint8_t kind = self.request(0).kind
        if kind > WRITE and (kind in (STATE, RESET) or kind == EXEC and self.has_state):
            return True
        return self.is_anonymous and not self.is_within_reply and begins(
            self.server.first(), buf_size(&self.server.input), b"-ERR Protocol error: unauthenticated")

    cdef inline bint may_pass_part(self) noexcept:
        if not relay_is_short(self.relay) or self.server.scan.at < SMALL_BYTES // 2:
            return False
        return self.step and self.server.first()[0] != c'>' and not self.is_for_python()

    cdef size_t reply_size(self) except? 0:
        # Take the pushes that have come. Return the size of the reply after them, or 0 if it is incomplete.
        cdef End server = self.server
        cdef size_t size
        while (size := server.next_size()) and server.first()[0] == c'>' and not self.is_within_reply:
            if not self.take_push(server.first(), size):
                break
            server.drop(size)
        return size

    cdef bint take_push(self, const char *data, size_t size) except -1:
        # Return False if it counts as a reply.
        cdef size_t at
        if begins(data, size, b">2\r\n$24\r\n") or begins(data, size, b">2\r\n$0\r\n"):   # a parcel
            at = 4 + whole_size(data + 4, size - 4)
            self.position = data[4 + line_size(data + 4, size - 4) : at - 2]
            at += line_size(data + at, size - at)
            if not self.drops_parcels and at + 2 < size:
                self.client.add(data + at, size - at - 2)
        elif begins(data, size, CUT_PUSH):
            self.is_cut = self.step > 0
        elif begins(data, size, b">3\r\n+waits\r\n:"):
            at = 12 + line_size(data + 12, size - 12)
            if self.step and at > 15 and integer_parse(data + 13, at - 15, <int64_t *>&self.since):
                at += line_size(data + at, size - at)
                self.ids = data[at : size - 2] if at + 2 < size else self.ids if self.is_waiting else b""
                self.is_waiting = True
        elif self.takes_pushes:
            return False
        else:
            self.client.add(data, size)
        return True

    cdef inline uint32_t count_plain(self, size_t *size) noexcept:
        # Extend the size of the first reply by those behind it that tell nothing, and return the number of all.
        cdef const char *data = self.server.first()
        cdef size_t end = buf_size(&self.server.input), at = size[0], more
        cdef uint32_t count = 1
        while count < self.step and at < end and data[at] not in b">-" and self.request(count).kind <= WRITE:
            more = whole_size(data + at, end - at)
            if not more:
                break
            at, count = at + more, count + 1
        size[0] = at
        return count

    cdef int complete(self, const char *replies, size_t size, uint32_t count) except -1:
        if self.muted:
            self.muted -= 1
        else:
            self.client.add(replies, size)
        self.is_within_reply = False
        self.forget(count)
        return 0

    cdef void follow(self, const char *reply, size_t size) noexcept:
        # Learn what the reply to the first request shows of the transaction.
        cdef uint8_t kind = self.request(0).kind
        cdef bint is_ok = begins(reply, size, b"+")
        if self.is_queueing and begins(reply, size, b"+QUEUED\r\n"):
            self.has_state, self.has_once = self.has_state or kind == STATE, self.has_once or kind == ONCE
            self.queued += 1
            buf_add(&self.queue, self.client.first(), 0 if self.is_aborted else self.request(0).size)
        elif kind == EXEC and (self.is_queueing or begins(reply, size, b"-EXECABORT")) or is_ok and (
            kind in (DISCARD, UNWATCH, RESET)
        ):
            self.is_watching = self.is_queueing = self.is_aborted = self.has_state = self.has_once = False
            self.queued = 0
            buf_clear(&self.queue)
        elif self.is_queueing and begins(reply, size, b"-"):
            if not (begins(reply, size, b"-ERR MULTI calls can") or begins(reply, size, b"-ERR WATCH inside MULTI")):
                self.is_aborted = True
                buf_clear(&self.queue)
        elif is_ok:
            self.is_queueing |= kind == MULTI
            self.is_watching |= kind == WATCH

    # --- for Python, while the link is held
    def hold(self):
        self.is_held = True
        self.advance()

    def release(self):
        self.is_held = False

    def share(self, Pool reads, Pool writes):
        self.is_admitted &= reads is self.reads
        self.reads, self.writes = reads, writes

    def attach(self, End server):
        if self.ride is not None:
            self.ride.drop(self)
        if self.server is not None:
            self.server.link = None
            self.server.abort()
        self.server, self.unfed = server, 0
        self.is_bound = self.must_bind = self.is_cut = self.follows_cut = self.takes_pushes = self.is_admitted = False
        if server is not None:
            server.link = self

    def take_reply(self):
        return self.server.take() if self.ride is None and self.reply_size() else None

    def peek_reply(self):
        return self.server.first()[:1] if self.reply_size() or buf_size(&self.server.input) else b""

    def answer(self, bytes reply not None):
        if self.count():
            self.follow(reply, 0 if self.is_within_reply else len(reply))
            self.complete(reply, len(reply), 1)

    def all_kinds(self):
        self.parse()
        return bytes([self.request(i).kind for i in range(self.count())])

    def kind(self):
        self.parse()
        return self.request(0).kind if self.count() else None

    def words(self):
        cdef const char *data = self.client.first()
        cdef RespParser p
        resp_init(&p, self.parser.value_bytes_max, self.parser.request_bytes_max)
        try:
            if not self.count() or resp_next(&p, data, self.request(0).size) != RESP_REQUEST:
                return []
            return [resp_arg(&p, data, i)[:p.args[i].size] for i in range(p.argc)]
        finally:
            resp_free(&p)

    def replace(self, bytes request not None, uint8_t kind):
        cdef Buf input
        cdef size_t size = self.request(0).size
        assert self.count() and not self.step, "only a request that is not under way can be replaced"
        memset(&input, 0, sizeof(input))
        buf_add(&input, <const char *>request, len(request))
        buf_add(&input, self.client.first() + size, buf_size(&self.client.input) - size)
        buf_free(&self.client.input)
        self.client.input, self.parsed = input, self.parsed + len(request) - size
        self.request(0)[0], self.is_repeat = Request(len(request), kind, False, False), False

    def send_queue(self):
        self.server.add(self.queue.data, buf_size(&self.queue))

    def is_congested(self):
        return self.client.is_congested()

    def syntax_error(self):
        return None if self.parser.error == NULL else <bytes>self.parser.error

    def drop_requests(self):
        self.abandon()
        self.is_broken, self.parsed = True, 0
        buf_trim(&self.client.input, 0)
        buf_trim(&self.requests, 0)
        buf_trim(&self.queue, 0)

    def part(self):
        self.attach(None)
        self.relay.bytes -= self.buffered
        self.buffered, self.client.link, self.on_hold, self.reads, self.writes = 0, None, None, None, None
        self.relay.starving.pop(self, None)
        if self.relay.favoured is self or not relay_is_short(self.relay):
            relay_favour_next(self.relay)
