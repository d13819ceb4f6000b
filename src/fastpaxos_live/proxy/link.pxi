# A client, and its connection to the master.

cdef enum:
    STEP_REQUESTS = 1024     # at most, and as many are parsed ahead
    STEP_BYTES = 1 << 20     # after which no request joins a step
    NAMES = 2048             # places of the table of commands: a power of two, and several for each

cdef int READ = kinds.READ, WRITE = kinds.WRITE, MULTI = kinds.MULTI, EXEC = kinds.EXEC, RARE = kinds.RARE
cdef int TOO_LARGE = kinds.TOO_LARGE, BROKEN = kinds.BROKEN

cdef struct Named:
    RespName name   # zeroes: the place is free
    int kind

cdef struct Request:   # one that is not answered yet
    size_t size        # of its bytes, which are an array of bulk strings whatever the client has sent
    uint32_t count     # of its words
    int kind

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


cdef inline int kind_of(const RespParser *p, const char *data, Recent *recent) noexcept nogil:
    cdef const char *text = resp_arg(p, data, 0)
    cdef size_t size = p.args[0].size
    cdef uint64_t end = xx_u64(text + size - 8) if p.base == NULL and size <= 8 else 0   # 8 bytes precede it then
    cdef RespName name
    if not end or end != recent.end or size != recent.size:
        resp_name(text, size, &name)
        recent[0] = Recent(end, size, place_of(&name))
    return recent.found.kind if recent.found.name.head and (recent.found.kind <= WRITE or p.argc == 1) else RARE


cdef int learn_kinds() except -1:
    cdef RespName name
    for text, kind in kinds.OF_RELAY.items():
        resp_name(<bytes>text, len(text), &name)
        place_of(&name)[0] = Named(name, kind)
    return 0


learn_kinds()


@cython.final
cdef class Session:
    cdef readonly bytes id
    cdef public uint64_t number, used_at

    def __init__(self, bytes id not None):
        self.id = id


cdef class Link:
    cdef readonly Relay relay
    cdef readonly End client, server
    cdef public list pool
    cdef public Session session
    cdef public bytes position
    cdef readonly uint32_t step
    cdef readonly bint is_writing
    cdef readonly uint64_t answered
    cdef public uint32_t singles
    cdef public bint is_slow, is_eager, is_watching, is_muted, is_raw, takes_pushes, drops_parcels, may_group
    cdef readonly size_t buffered
    cdef public size_t kept_bytes
    cdef bint is_held, is_running, is_stalled, is_broken
    cdef bint has_transaction   # among the requests of a step that writes
    cdef RespParser parser
    cdef Buf requests, texts   # of Request, and their bytes

    def __init__(self, Relay relay not None):
        self.relay, self.client, self.may_group, self.position = relay, End(relay), True, b""
        self.client.link, self.client.is_connected = self, True
        resp_init(&self.parser, relay.value_bytes_max, relay.value_bytes_max + REQUEST_SLACK)

    def __dealloc__(self):
        resp_free(&self.parser)
        buf_free(&self.requests)
        buf_free(&self.texts)

    # --- the usual way
    cdef int advance(self) except -1:
        # Do all that the connections allow now.
        if self.is_running:
            return 0
        self.is_running = True
        try:
            self.parse()
            if self.is_held or not self.run():
                self.is_held = self.relay.has_called = True
                self.hold()
        finally:
            self.is_running = False
        if self.is_stalled != self.client.is_congested() or buf_size(&self.client.input) >= STEP_BYTES // 2:
            self.is_stalled = self.client.is_congested()
            self.client.touch()   # `wants_input` may have changed
            if self.server is not None:
                self.server.touch()
        return self.account()

    cdef bint run(self) except -1:
        # Return False if Python must go on.
        cdef End server = self.server
        cdef size_t size
        cdef uint32_t count
        if server is None:
            return not self.count() and not self.client.has_ended and not self.is_eager
        if self.is_raw:
            return self.pass_through()
        while size := self.reply_size():
            if not self.step or not (is_plain_reply(server.first(), size) and self.is_outcome(server.first())):
                return False
            count = self.step if self.is_writing else self.count_reads(&size)
            self.complete(server.first(), size, count)
            server.drop(size)
        self.parse()
        if server.has_ended:
            return False
        if self.step or self.client.is_congested():
            return True
        if not self.count():
            return not self.client.has_ended
        return not self.is_slow and self.begin_step()

    cdef inline bint is_outcome(self, const char *reply) noexcept:
        return reply[0] != c'-' or not self.is_writing or self.step == 1   # a group's error is about all of it

    cdef bint pass_through(self) except -1:
        self.client.add(self.server.first(), buf_size(&self.server.input))
        self.server.drop(buf_size(&self.server.input))
        self.server.add(self.texts.data + self.texts.start, buf_size(&self.texts))
        self.forget(self.count())
        return not self.server.has_ended and not self.client.has_ended

    cdef bint wants_input(self, End end) noexcept:
        # Many clients write a whole pipeline before they read a reply, and would wait forever if nobody took it.
        if end is self.server:
            return not self.client.is_congested()
        return self.client.is_congested() or not self.is_ahead(0) or buf_size(&end.input) < STEP_BYTES

    cdef int account(self) except -1:
        cdef size_t size = trimmed(&self.client.input) + trimmed(&self.client.output) + trimmed(&self.texts)
        size += self.kept_bytes
        if self.server is not None:
            size += trimmed(&self.server.input) + trimmed(&self.server.output)
        self.relay.bytes += size - self.buffered
        self.buffered = size
        if self.relay.bytes > self.relay.bytes_max:
            self.relay.has_called = True
            self.relay.on_full()
        return 0

    # --- requests
    cdef inline uint32_t count(self) noexcept:
        return buf_size(&self.requests) // sizeof(Request)

    cdef inline const Request *request(self, uint32_t index) noexcept:
        return <const Request *>(self.requests.data + self.requests.start) + index

    cdef inline bint is_ahead(self, size_t more) noexcept:
        return self.count() >= STEP_REQUESTS or buf_size(&self.texts) + more >= STEP_BYTES

    cdef void parse(self) noexcept:
        cdef End client = self.client
        cdef RespParser *p = &self.parser
        cdef Recent recent = Recent(0, 0, NULL)
        cdef const char *data
        cdef size_t exact = 0   # bytes of the input that go to `texts` as they are, in one copy
        cdef Request one
        cdef int state = RESP_REQUEST
        while state != RESP_MORE and exact < buf_size(&client.input) and not (self.is_broken or self.is_ahead(exact)):
            data = client.first() + exact
            state = resp_next(p, data, buf_size(&client.input) - exact)
            one = Request(0, 0, BROKEN if state == RESP_BROKEN else TOO_LARGE)
            if state == RESP_REQUEST:
                one.count, one.kind = p.argc, kind_of(p, data, &recent)
            if state == RESP_REQUEST and is_exact(p, data):
                one.size = p.consumed
                exact += p.consumed
            else:
                buf_add(&self.texts, client.first(), exact)
                one.size = add_request(&self.texts, p, data) if state == RESP_REQUEST else 0
                self.is_broken = state == RESP_BROKEN
                client.drop(buf_size(&client.input) if self.is_broken else exact + p.consumed)
                exact = 0
            if state != RESP_MORE:
                buf_add(&self.requests, &one, sizeof(one))
        if exact:
            buf_add(&self.texts, client.first(), exact)
            client.drop(exact)

    cdef inline void forget(self, uint32_t count) noexcept:
        # Drop the first requests, which have their replies.
        cdef size_t size = 0
        cdef uint32_t i
        for i in range(count):
            size += self.request(i).size
        buf_take(&self.texts, size)
        buf_take(&self.requests, count * sizeof(Request))
        buf_rest(&self.texts, EMPTY_BYTES)
        self.answered += count
        self.relay.requests += count
        self.singles -= u64_min(self.singles, count)

    # --- steps
    cdef bint begin_step(self) except -1:
        # Send the next step; return False if Python must.
        cdef uint32_t count = 0
        cdef size_t size = 0
        while count < self.count() and self.request(count).kind == READ:
            size += self.request(count).size
            count += 1
        if count:
            self.step, self.is_writing = count, False
            self.server.add(self.texts.data + self.texts.start, size)
            return True
        count = self.request(0).kind == WRITE if self.singles or not self.may_group else self.group_size()
        if not count or not self.pool:
            return False
        self.session = self.pool.pop()
        self.session.number += 1
        self.step, self.is_writing = count, True
        self.send_writes()
        self.server.touch()
        return True

    cdef uint32_t group_size(self) noexcept:
        # Return the number of requests up to the last write or whole transaction that can share one MultiOp.
        cdef uint32_t i, count = 0, opened = 0
        cdef size_t size = 0
        cdef int kind
        for i in range(self.count()):
            kind = self.request(i).kind
            size += self.request(i).size
            if i and size > STEP_BYTES:
                break
            if kind == MULTI and not opened and not self.is_watching:
                opened = i + 1
            elif kind == EXEC and 0 < opened < i:
                opened, count = 0, i + 1
            elif kind > WRITE:
                break
            elif kind == WRITE and not opened:
                count = i + 1
        return count

    cdef void send_writes(self) noexcept:
        cdef Buf *out = &self.server.output
        cdef const char *text = self.texts.data + self.texts.start
        cdef const Request *one
        cdef bint is_group = self.step > 1
        cdef uint64_t words = 3 + is_group
        cdef uint32_t i
        self.has_transaction = False
        for i in range(self.step):
            one = self.request(i)
            words += (one.count + 2 * is_group) * (one.kind <= WRITE)
            self.has_transaction |= one.kind > WRITE
        reply_array(out, words + 6 * self.has_transaction)
        reply_text(out, b"$11\r\nFPL.SESSION\r\n")
        reply_bulk(out, self.session.id, len(self.session.id))
        add_number(out, b"+", self.session.number)   # no second copy follows
        if is_group:
            reply_text(out, b"$11\r\nFPL.MULTIOP\r\n")
        for i in range(self.step):
            one = self.request(i)
            if one.kind <= WRITE:
                add_part(out, text, one, is_group)
            text += one.size
        if self.has_transaction:   # the master must check the rights to the requests that were left out
            reply_text(out, b"$5\r\nNEEDS\r\n$1\r\n1\r\n$5\r\nMULTI\r\n$5\r\nNEEDS\r\n$1\r\n1\r\n$4\r\nEXEC\r\n")

    # --- replies
    cdef size_t reply_size(self) except? 0:
        # Pass on the pushes that have come. Return the size of the reply after them, or 0 if it is incomplete.
        cdef End server = self.server
        cdef const char *data
        cdef size_t size, at
        while (size := server.next_size()) and server.first()[0] == c'>':
            data = server.first()
            if begins(data, size, b">2\r\n$24\r\n") or begins(data, size, b">2\r\n$0\r\n"):   # a parcel
                at = 4 + whole_size(data + 4, size - 4)
                self.position = data[4 + line_size(data + 4, size - 4) : at - 2]
                at += line_size(data + at, size - at)
                if not self.drops_parcels and at + 2 < size:
                    self.client.add(data + at, size - at - 2)
            elif self.takes_pushes:
                break
            else:
                self.client.add(data, size)
            server.drop(size)
        return size

    cdef uint32_t count_reads(self, size_t *size) noexcept:
        # Extend the size of the first reply by the plain ones behind it, and return the number of all.
        cdef const char *data = self.server.first()
        cdef size_t end = buf_size(&self.server.input), at = size[0], more
        cdef uint32_t count = 1
        while count < self.step and at < end and data[at] != c'>':
            more = whole_size(data + at, end - at)
            if not more or not is_plain_reply(data + at, more):
                break
            at, count = at + more, count + 1
        size[0] = at
        return count

    cdef int complete(self, const char *reply, size_t size, uint32_t count) except -1:
        # Take the outcome of a step that writes, or the replies to the first requests of another one.
        if self.is_writing and count > 1:
            self.reply_to_group(reply, size)
        elif not self.is_muted:
            self.client.add(reply, size)
        self.forget(count)
        self.step -= count
        if self.session is not None:
            self.session.used_at = self.relay.ticks
            self.pool.append(self.session)
            self.session = None
        return 0

    cdef int reply_to_group(self, const char *reply, size_t size) except -1:
        # A MultiOp's reply is an array of the results of no tests, and of an array of replies. An error is for all.
        cdef const char *end = reply + size
        cdef Buf *out = &self.client.output
        cdef bint is_error = reply[0] != c'*'
        cdef uint32_t i = 0, queued
        if self.is_muted or self.client.is_closed:
            return 0
        for _ in range(0 if is_error else 3):
            reply += line_size(reply, end - reply)
        if not is_error and not self.has_transaction:
            return self.client.add(reply, end - reply)
        while i < self.step:
            queued = 1
            if self.request(i).kind == MULTI:
                reply_text(out, b"+OK\r\n")
                i += 1
                queued = 0
                while self.request(i).kind != EXEC:
                    reply_text(out, b"+QUEUED\r\n")
                    i, queued = i + 1, queued + 1
                if not is_error:
                    reply_array(out, queued)
            size = end - reply if is_error else 0
            for _ in range(0 if is_error else queued):
                size += whole_size(reply + size, end - reply - size)
            buf_add(out, reply, size)
            reply += 0 if is_error else size
            i += 1
        return self.client.touch()

    # --- for Python, while the link is held
    def release(self):
        self.is_held = False
        self.advance()

    def attach(self, End server):
        if self.server is not None:
            self.server.link = None
            self.server.abort()
        self.server = server
        if server is not None:
            server.link = self

    def take_reply(self):
        return self.server.take() if self.reply_size() else None

    def finish(self, bytes reply not None):
        self.complete(reply, len(reply), self.step if self.is_writing else 1)

    def abandon(self):
        self.step, self.session = 0, None

    def kind(self, uint32_t index=0):
        self.parse()
        return self.request(index).kind if index < self.count() else None

    def is_congested(self):
        return self.client.is_congested()

    def groups(self):
        return not self.singles and self.may_group and self.group_size() > 0

    def peek(self, uint32_t most=1):
        cdef const char *text = self.texts.data + self.texts.start
        cdef size_t size
        cdef uint32_t i
        found = []
        for i in range(u64_min(most, self.count())):
            words = []
            text += line_size(text, self.request(i).size) if self.request(i).count else 0
            for _ in range(self.request(i).count):
                size = whole_size(text, self.texts.data + self.texts.end - text)
                words.append(text[line_size(text, size) : size - 2])
                text += size
            found.append(words)
        return found

    def answer(self, bytes reply not None):
        if not self.is_muted:
            self.client.add(reply, len(reply))
        self.forget(self.count() > 0)

    def syntax_error(self):
        return None if self.parser.error == NULL else <bytes>self.parser.error

    def drop_requests(self):
        self.is_broken, self.step, self.session, self.kept_bytes = True, 0, None, 0
        buf_trim(&self.client.input, 0)
        buf_trim(&self.requests, 0)
        buf_trim(&self.texts, 0)
        self.is_held = True
        self.attach(None)
        self.account()

    def part(self):
        self.relay.bytes -= self.buffered
        self.buffered, self.client.link = 0, None


cdef inline bint is_exact(const RespParser *p, const char *data) noexcept nogil:
    # As Redis does, the parser takes any two bytes for the end of a line. The relay's own scans need the real ones.
    cdef const char *word
    cdef uint32_t i
    if p.base != NULL or p.argc >= 10 or data[0] != c'*' or data[1] != c'0' + p.argc or memcmp(data + 2, b"\r\n$", 3):
        return False
    for i in range(p.argc):
        word = data + p.args[i].offset
        if (word - 1)[0] != c'\n' or memcmp(word + p.args[i].size, b"\r\n", 2):
            return False
    return True


cdef size_t add_request(Buf *out, const RespParser *p, const char *data) noexcept nogil:
    # Return its size.
    cdef size_t before = buf_size(out)
    cdef uint32_t i
    reply_array(out, p.argc)
    for i in range(p.argc):
        reply_bulk(out, resp_arg(p, data, i), p.args[i].size)
    return buf_size(out) - before


cdef inline void add_part(Buf *out, const char *text, const Request *one, bint in_group) noexcept nogil:
    # Add the words of a request to those of its session.
    cdef size_t head = line_size(text, one.size)
    if in_group and one.count < 10:
        reply_text(out, b"$4\r\nTHEN\r\n$1\r\n0\r\n")
        out.data[out.end - 3] += one.count
    elif in_group:
        reply_text(out, b"$4\r\nTHEN\r\n")
        add_number(out, b"", one.count)
    buf_reserve(out, one.size)
    bytes_copy(out.data + out.end, text + head, one.size - head)
    out.end += one.size - head


cdef inline void add_number(Buf *out, const char *sign, uint64_t number) noexcept nogil:
    cdef char digits[25]
    digits[0] = sign[0]
    reply_bulk(out, digits, strlen(sign) + integer_format(<int64_t>number, digits + strlen(sign)))
