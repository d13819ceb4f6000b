# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The load generator's loop: one thread, one epoll set, no GIL. Its interface is generator.py.

A connection sends a burst of `depth` requests at once and waits for all their replies, as redis-benchmark does. A kind
of request may have its own depth. It then shares its bursts with the other kinds of that depth.

* Closed loop: the next burst follows at once; latency counts from its sending.
* Fixed rate (open loop): the burst after i requests is due at start + i / rate. It is sent then, or as soon as a
  connection is free, and latency counts from when it was due. A server that stalls can't hide the stall by getting
  fewer requests during it (coordinated omission).
* Overlap: a connection has several bursts under way, as that of a client in Node has. Its replies come in order.
* A request that is never answered, since its connection is lost or the run ends, is counted apart, with its age.
* A request may consist of several commands. It is answered with the last reply, and fails if any has an error in it.
* A burst may be a transaction: then MULTI comes before it, EXEC after it, and a request is answered with its result.

Latencies go into log-linear buckets: exact below 256 ns, then 128 for each power of two, so that the middle of a
bucket is at most 0.4 % off.
"""

from cpython.exc cimport PyErr_CheckSignals
from libc.errno cimport EAGAIN, EINTR, EPROTO, errno
from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memchr, memcpy, memmove, memset

import numpy as np

cdef extern from "<time.h>" nogil:
    struct timespec:
        long tv_sec
        long tv_nsec
    int clock_gettime(int, timespec *)
    int CLOCK_MONOTONIC, CLOCK_THREAD_CPUTIME_ID

cdef extern from "<sys/socket.h>" nogil:
    ssize_t recv(int, void *, size_t, int)
    ssize_t send(int, const void *, size_t, int)
    int MSG_NOSIGNAL, MSG_DONTWAIT

cdef extern from "<sys/epoll.h>" nogil:
    ctypedef union epoll_data_t:
        uint64_t u64
    struct epoll_event:
        uint32_t events
        epoll_data_t data
    int epoll_create1(int)
    int epoll_ctl(int, int, int, epoll_event *)
    int epoll_wait(int, epoll_event *, int, int)
    int EPOLL_CTL_ADD, EPOLL_CTL_MOD, EPOLL_CTL_DEL, EPOLL_CLOEXEC
    uint32_t EPOLLIN, EPOLLOUT, EPOLLET

cdef extern from "<sys/timerfd.h>" nogil:
    struct itimerspec:
        timespec it_interval
        timespec it_value
    int timerfd_create(int, int)
    int timerfd_settime(int, int, const itimerspec *, itimerspec *)
    int TFD_NONBLOCK, TFD_CLOEXEC, TFD_TIMER_ABSTIME

cdef extern from "<unistd.h>" nogil:
    int close(int)

cdef extern from *:
    "static void set_errno(int error) { errno = error; }"
    void set_errno(int) nogil
    int __builtin_clzll(unsigned long long) nogil
    uint64_t __sync_fetch_and_add(uint64_t *, uint64_t) nogil

cdef enum:
    SUB_BITS = 7
    SUB = 1 << SUB_BITS
    BUCKETS = (64 - SUB_BITS) * SUB + SUB
    COARSE_BITS = 2  # a step of the timeline joins four buckets, ...
    COARSE = 1088  # ... up to 18 minutes. After these it has its failures.
    TOGETHER_MAX = 64  # bursts that are overdue, and go to one connection in one call
    KINDS_MAX = 64
    FAILED = KINDS_MAX  # in place of a kind: its reply was an error
    KEY_DIGITS = 12
    LINE_BYTES = 128
    ZOOKEEPER_HEAD = 20  # length, xid, zxid, error
    IN_BYTES = 1 << 18
    EVENTS = 256
    TICK_MS = 100  # interval between checks for signals
    RECONNECT_TICK_MS = 5  # ... and for new connections, while some are lost
    NUMBER_BYTES = 24  # of the longest number, also as the head of a bulk string
    SPIN_NS = 25_000  # cost of a timer in a virtual machine; for bursts closer than this the loop spins
    TIMER = 0xFFFFFFFF  # epoll's data of the timer; a connection's is its index

cdef enum:  # what a field stands for. These replace twelve digits, and only the second and third vary within a request:
    FIELD_KEY  # the key of the request
    FIELD_OTHER_KEY  # a key that is drawn for this field
    FIELD_NUMBER  # a number below that of the keys, each as likely as any other
    FIELD_NEW_KEY  # the key after the highest one so far
    FIELD_NEXT_KEY  # the key after that of the last such request, and after the last key the first
    FIELD_LATEST_KEY  # a key that is drawn as FIELD_KEY is, but counted back from the newest one
    # These are inserted. One of the first two begins an argument, and draws what the other two put into it:
    FIELD_HEAD_OF_INTEGER
    FIELD_HEAD_OF_DATA
    FIELD_INTEGER
    FIELD_DATA


ctypedef struct Field:
    uint64_t at
    uint64_t what
    uint64_t low  # the range of an integer, or of the size of data
    uint64_t high
    uint64_t rest  # the other bytes of its argument


ctypedef struct Counters:  # of the requests that share keys. All threads have the same ones.
    uint64_t new_keys
    uint64_t next_keys


ctypedef struct Kind:
    const uint8_t *request
    size_t size
    size_t size_max  # with all that its fields may insert
    const Field *fields
    size_t field_count
    uint32_t replies
    uint32_t depth  # of its bursts
    double share  # of the bursts, which begin with it
    double share_of_depth  # ... and with any kind of its depth
    uint64_t keys
    const uint32_t *table  # keys to draw from, each as often as it is popular; NULL: all are equally likely
    size_t table_count
    Counters *counters
    double new_share  # of the drawn keys, which are new
    double miss_share  # ... and which nothing has written
    uint64_t new_max  # after so many new keys, they are used again
    uint64_t *counts  # latencies of good replies
    uint64_t *ages  # of the requests that were never answered
    uint64_t max_ns
    double sum_ns
    uint64_t errors
    uint64_t misses


ctypedef struct OpenSsl:
    int (*read)(void *, void *, int) noexcept nogil
    int (*write)(void *, const void *, int) noexcept nogil
    void (*clear_error)() noexcept nogil


ctypedef struct Burst:
    int64_t since_ns  # its latency counts from then
    int64_t sent_ns  # later than that if it has waited in the generator
    uint32_t depth


ctypedef struct Conn:
    int fd
    void *ssl  # NULL: no TLS
    bint has_failed  # an error is among the replies to the present request
    uint64_t owed  # replies, and elements of arrays, that the present request still lacks
    bint is_open
    bint is_busy  # it has a burst under way
    bint is_queued  # its index is in the queue of idle ones
    bint is_mute  # it has been lost, and has had no reply since
    bint wants_out
    uint32_t passed  # lines of the tail's replies
    Burst *bursts  # a ring of those under way, ...
    uint8_t *ring  # ... and the kinds of their requests
    uint32_t oldest
    uint32_t under_way
    uint32_t depth  # of the oldest burst
    uint32_t unanswered  # replies of the oldest burst still to come, including the tail's
    uint32_t at  # index of the request that the next reply answers
    uint8_t *kinds  # the oldest burst's part of the ring
    uint8_t *out
    size_t out_bytes
    size_t out_sent
    uint64_t skip  # bytes of the reply's body that have not come yet
    uint32_t line_bytes
    char line[LINE_BYTES]  # the received part of a reply's first line; longer ones are cut


ctypedef struct Run:
    int epoll
    int timer
    int64_t timer_ns  # when it goes off
    Conn *conns
    uint32_t count
    uint32_t connected
    uint32_t busy
    uint32_t *idle  # indexes of idle connections; a queue, so that all are used alike
    uint32_t idle_from
    uint32_t idle_count
    uint32_t depth_max
    uint32_t overlap  # bursts that a connection may have under way
    size_t burst_bytes  # of the longest one
    Kind kinds[KINDS_MAX]
    uint32_t kind_count
    int only_kind  # the one that has the whole share, or -1
    OpenSsl openssl
    const char *stop  # another thread ends the run by setting this
    const uint8_t *head  # MULTI if each burst is a transaction, which ends with the tail
    size_t head_bytes
    const uint8_t *tail  # requests after each burst, whose replies must end with an integer of at least tail_min
    size_t tail_bytes
    int64_t tail_min
    uint32_t tail_passed  # lines before that
    uint64_t keys
    uint64_t under_way  # requests of all threads, at most
    bint may_reconnect
    bint zookeeper
    double period_ns  # between requests; 0: closed loop
    double mean_depth
    uint64_t requests
    uint64_t bursts
    uint64_t bursts_max  # the run ends with this burst; 0: with none
    int64_t start_ns
    int64_t end_ns
    uint64_t random
    uint32_t lost
    int64_t first_ns  # when the first reply came; 0: none has
    int64_t last_ns
    int64_t full_ns  # when all connections last had as many bursts under way as may overlap
    int64_t good_ns  # when the last good reply came; after a time with nothing to answer, when a request was due
    bint has_failed  # a request has failed or was given up since then
    int64_t silence_ns  # the longest time from then to a good reply
    uint64_t sent_bytes
    uint64_t received_bytes
    uint64_t *served  # at a rate, the latencies from the sending on; without a reply, until it was given up
    uint32_t *timeline  # for each step and for the time after the end, coarse latencies; NULL: not wanted
    uint32_t steps
    int64_t step_ns
    uint32_t *slow  # for each millisecond, the requests that were due in it and took longer than `slow_ns`
    size_t slow_count
    uint64_t slow_ns
    char first_error[LINE_BYTES]
    uint8_t *inbox


# --- time and buckets

cdef inline int64_t clock_ns(int which) noexcept nogil:
    cdef timespec t
    clock_gettime(which, &t)
    return <int64_t> t.tv_sec * 1000000000 + t.tv_nsec


cdef inline uint32_t bucket_of(uint64_t value) noexcept nogil:
    cdef uint32_t shift
    if value < 2 * SUB:
        return <uint32_t> value
    shift = 63 - SUB_BITS - <uint32_t> __builtin_clzll(value)
    return shift * SUB + <uint32_t> (value >> shift)


def bucket(uint64_t nanoseconds):
    """Return the index of the bucket that counts a latency."""
    return bucket_of(nanoseconds)


def lowest():
    """Return the lowest latency of each bucket, in nanoseconds, as an array."""
    index = np.arange(BUCKETS, dtype=np.uint64)
    shift = np.maximum(index >> np.uint64(SUB_BITS), np.uint64(1)) - np.uint64(1)
    return (index - (shift << np.uint64(SUB_BITS))) << shift


cdef inline uint32_t *step_at(const Run *run, int64_t now_ns) noexcept nogil:
    cdef int64_t step = run.steps if now_ns >= run.end_ns else (now_ns - run.start_ns) // run.step_ns
    return run.timeline + min(step, <int64_t> run.steps) * (COARSE + 1)


cdef inline void end_silence(Run *run, int64_t now_ns) noexcept nogil:
    run.silence_ns = max(run.silence_ns, now_ns - run.good_ns)
    run.good_ns, run.has_failed = now_ns, False


cdef inline void record(Run *run, uint8_t kind, int64_t now_ns, const Conn *conn) noexcept nogil:
    """Count a good reply to a request of the connection's oldest burst."""
    cdef const Burst *burst = &conn.bursts[conn.oldest]
    cdef uint64_t latency = <uint64_t> (now_ns - burst.since_ns) if now_ns > burst.since_ns else 0
    cdef Kind *of = &run.kinds[kind]
    of.counts[bucket_of(latency)] += 1
    of.sum_ns += latency
    if latency > of.max_ns:
        of.max_ns = latency
    end_silence(run, now_ns)
    if run.timeline != NULL:
        step_at(run, now_ns)[min(bucket_of(latency) >> COARSE_BITS, <uint32_t> (COARSE - 1))] += 1
    if run.period_ns:
        run.served[bucket_of(now_ns - burst.sent_ns)] += 1
        if run.slow_count and latency > run.slow_ns:
            run.slow[min(<size_t> ((burst.since_ns - run.start_ns) // 1000000), run.slow_count - 1)] += 1


cdef void record_unanswered(Run *run, uint8_t kind, int64_t now_ns, int64_t since_ns) noexcept nogil:
    """Count a request that gets no reply. It has none at the planned end either, even if the run is cut short."""
    cdef uint64_t age = <uint64_t> max(max(now_ns, run.end_ns) - since_ns, <int64_t> 0)
    cdef Kind *of = &run.kinds[kind]
    of.ages[bucket_of(age)] += 1
    of.sum_ns += age
    of.max_ns = max(of.max_ns, age)
    run.has_failed = True
    if run.timeline != NULL:
        step_at(run, since_ns)[<int> COARSE] += 1


cdef inline uint64_t draw(Run *run) noexcept nogil:
    """Return the next random number (xorshift64*)."""
    run.random ^= run.random >> 12
    run.random ^= run.random << 25
    run.random ^= run.random >> 27
    return run.random * 0x2545F4914F6CDD1DULL


cdef inline double draw_share(Run *run) noexcept nogil:
    return (draw(run) >> 11) * (1.0 / (1ULL << 53))


cdef inline uint8_t draw_kind(Run *run, const Kind *first) noexcept nogil:
    """Return the kind of a request in a burst that has begun with `first`; with NULL, the kind that begins one."""
    cdef uint8_t kind, found = 0
    cdef double share
    if run.only_kind >= 0:
        return run.only_kind
    share = draw_share(run) * (first.share_of_depth if first != NULL else 1)
    for kind in range(run.kind_count):
        if run.kinds[kind].share and (first == NULL or run.kinds[kind].depth == first.depth):
            found = kind
            share -= run.kinds[kind].share
            if share < 0:
                break
    return found


cdef inline uint64_t draw_key(Run *run, const Kind *kind) noexcept nogil:
    return kind.table[(draw(run) >> 32) % kind.table_count] if kind.table != NULL else draw(run) % kind.keys


cdef inline uint64_t draw_own_key(Run *run, const Kind *kind) noexcept nogil:
    """Return a key by the request's shares of new and of missing keys. The latter have the highest numbers."""
    if not (kind.new_share or kind.miss_share):
        return draw_key(run, kind)
    cdef double share = draw_share(run)
    if share < kind.new_share:
        return kind.keys + __sync_fetch_and_add(&kind.counters.new_keys, 1) % kind.new_max
    return 999999999999ULL - draw_key(run, kind) if share < kind.new_share + kind.miss_share else draw_key(run, kind)


cdef uint64_t draw_latest_key(Run *run, const Kind *kind) noexcept nogil:
    # The newest keys are left out, since their writes may still be under way.
    cdef uint64_t added = __sync_fetch_and_add(&kind.counters.new_keys, 0)
    return kind.keys + added - min(added, run.under_way) - 1 - draw_key(run, kind)


# --- sending

cdef void put_key(uint8_t *at, uint64_t key) noexcept nogil:
    cdef int digit
    for digit in range(KEY_DIGITS - 1, -1, -1):
        at[digit] = c'0' + <uint8_t> (key % 10)
        key //= 10


cdef inline size_t digits_of(uint64_t number) noexcept nogil:
    cdef size_t digits = 1
    while number >= 10:
        number //= 10
        digits += 1
    return digits


cdef uint8_t *put_number(uint8_t *out, uint64_t number) noexcept nogil:
    cdef size_t digits = digits_of(number), i
    for i in range(digits):
        out[digits - 1 - i] = c'0' + <uint8_t> (number % 10)
        number //= 10
    return out + digits


cdef uint8_t *put_varying(Run *run, const Field *field, uint8_t *out, uint64_t *drawn) noexcept nogil:
    """Insert a part of an argument whose length varies, and return its end."""
    if field.what == FIELD_INTEGER:
        return put_number(out, drawn[0])
    if field.what == FIELD_DATA:
        memset(out, c'x', drawn[0])
        return out + drawn[0]
    drawn[0] = field.low + draw(run) % (field.high - field.low + 1)
    out[0] = c'$'
    out = put_number(out + 1, field.rest + (drawn[0] if field.what == FIELD_HEAD_OF_DATA else digits_of(drawn[0])))
    memcpy(out, b"\r\n", 2)
    return out + 2


cdef uint64_t key_of(Run *run, const Kind *kind, uint64_t what) noexcept nogil:
    if what == FIELD_NUMBER:
        return draw(run) % kind.keys
    if what == FIELD_NEW_KEY:
        return kind.keys + __sync_fetch_and_add(&kind.counters.new_keys, 1)
    if what == FIELD_NEXT_KEY:
        return __sync_fetch_and_add(&kind.counters.next_keys, 1) % kind.keys
    return draw_latest_key(run, kind) if what == FIELD_LATEST_KEY else draw_own_key(run, kind)


cdef inline uint8_t *put_request(Run *run, const Kind *kind, uint8_t *out) noexcept nogil:
    """Write a request with new values in its fields, and return its end."""
    cdef uint64_t keys[FIELD_HEAD_OF_INTEGER]
    cdef uint32_t known = 1 << FIELD_KEY  # a bit for each of `keys`
    cdef uint64_t drawn = 0
    cdef const Field *field
    cdef size_t copied = 0, i
    keys[<int> FIELD_KEY] = draw_own_key(run, kind)
    for i in range(kind.field_count):
        field = &kind.fields[i]
        memcpy(out, kind.request + copied, field.at - copied)
        out += field.at - copied
        copied = field.at
        if field.what >= FIELD_HEAD_OF_INTEGER:
            out = put_varying(run, field, out, &drawn)
            continue
        if field.what == FIELD_OTHER_KEY or field.what == FIELD_NUMBER or not known & 1 << field.what:
            keys[field.what] = key_of(run, kind, field.what)
            known |= 1 << field.what
        put_key(out, keys[field.what])
        out += KEY_DIGITS
        copied += KEY_DIGITS
    memcpy(out, kind.request + copied, kind.size - copied)
    return out + kind.size - copied


cdef ssize_t transfer(Run *run, Conn *conn, uint8_t *data, size_t size, bint sends) noexcept nogil:
    """Call send(2) or recv(2), or the same through TLS. A session leaves errno as its socket has set it."""
    cdef int done
    if conn.ssl == NULL:
        if sends:
            return send(conn.fd, data, size, MSG_NOSIGNAL | MSG_DONTWAIT)
        return recv(conn.fd, data, size, MSG_DONTWAIT)
    set_errno(0)
    size = min(size, <size_t> IN_BYTES)
    done = run.openssl.write(conn.ssl, data, <int> size) if sends else run.openssl.read(conn.ssl, data, <int> size)
    if done > 0:
        return done
    if errno != EAGAIN and errno != EINTR:
        run.openssl.clear_error()
        set_errno(EPROTO)
    return -1


cdef void watch(Run *run, uint32_t index, bint out) noexcept nogil:
    cdef epoll_event event
    event.events = EPOLLIN | (EPOLLOUT if out else 0)
    event.data.u64 = index
    epoll_ctl(run.epoll, EPOLL_CTL_MOD, run.conns[index].fd, &event)
    run.conns[index].wants_out = out


cdef inline void await_oldest(const Run *run, Conn *conn) noexcept nogil:
    conn.kinds = conn.ring + <size_t> conn.oldest * run.depth_max
    conn.depth = conn.bursts[conn.oldest].depth
    conn.unanswered = conn.depth + (1 if run.tail_bytes else 0) + (1 + conn.depth if run.head_bytes else 0)
    conn.at = conn.passed = conn.owed = 0


cdef bint next_burst(const Run *run, Conn *conn) noexcept nogil:
    """Be done with the oldest burst of a connection, and return whether another one is under way."""
    conn.unanswered = 0
    if conn.under_way:
        conn.under_way -= 1
        conn.oldest = conn.oldest + 1 if conn.oldest + 1 < run.overlap else 0
    if conn.under_way:
        await_oldest(run, conn)
    return conn.under_way != 0


cdef void give_up_bursts(Run *run, Conn *conn, int64_t now_ns) noexcept nogil:
    """Count the requests under way on a connection as unanswered: leaving them out would flatter the server."""
    cdef uint32_t i
    while conn.unanswered or next_burst(run, conn):
        for i in range(0 if run.tail_bytes and not run.head_bytes else conn.at, conn.depth):
            if conn.kinds[i] != FAILED and not (i == conn.at and conn.owed and conn.has_failed):
                record_unanswered(run, conn.kinds[i], now_ns, conn.bursts[conn.oldest].since_ns)
                if run.period_ns:
                    run.served[bucket_of(now_ns - conn.bursts[conn.oldest].sent_ns)] += 1
        conn.unanswered = 0


cdef void lose(Run *run, uint32_t index) noexcept nogil:
    """Give up a connection."""
    cdef Conn *conn = &run.conns[index]
    if conn.is_open:
        epoll_ctl(run.epoll, EPOLL_CTL_DEL, conn.fd, NULL)
        give_up_bursts(run, conn, clock_ns(CLOCK_MONOTONIC))
        run.connected -= 1
        run.lost += 1
        run.busy -= conn.is_busy
        conn.is_open = conn.is_busy = False
        conn.is_mute = True


cdef void flush(Run *run, uint32_t index) noexcept nogil:
    cdef Conn *conn = &run.conns[index]
    cdef ssize_t sent
    while conn.out_sent < conn.out_bytes:
        sent = transfer(run, conn, conn.out + conn.out_sent, conn.out_bytes - conn.out_sent, True)
        if sent > 0:
            conn.out_sent += sent
            run.sent_bytes += sent
        elif errno == EAGAIN:
            if not conn.wants_out:
                watch(run, index, True)
            return
        elif errno != EINTR:
            lose(run, index)
            return
    if conn.wants_out:
        watch(run, index, False)


cdef bint has_room(const Run *run, Conn *conn) noexcept nogil:
    """Return whether a connection can take another burst, and make room for that in its output."""
    cdef size_t last = (run.overlap - 1) * run.burst_bytes  # where the last burst may begin
    if conn.under_way == run.overlap:
        return False
    if conn.under_way == 0 or conn.out_sent == conn.out_bytes:
        conn.out_bytes = conn.out_sent = 0
    elif conn.out_bytes > last:
        memmove(conn.out, conn.out + conn.out_sent, conn.out_bytes - conn.out_sent)
        conn.out_bytes, conn.out_sent = conn.out_bytes - conn.out_sent, 0
    return conn.out_bytes <= last


cdef void add_burst(Run *run, Conn *conn, int64_t since_ns, int64_t now_ns) noexcept nogil:
    """Put a burst into the output of a connection that has room."""
    cdef uint8_t *out = conn.out + conn.out_bytes
    cdef size_t place = (conn.oldest + conn.under_way) % run.overlap
    cdef uint32_t i
    cdef uint8_t kind = draw_kind(run, NULL)
    cdef const Kind *first = &run.kinds[kind]
    if run.head_bytes:
        memcpy(out, run.head, run.head_bytes)
        out += run.head_bytes
    for i in range(first.depth):
        if i:
            kind = draw_kind(run, first)
        conn.ring[place * run.depth_max + i] = kind
        out = put_request(run, &run.kinds[kind], out)
    if run.tail_bytes:
        memcpy(out, run.tail, run.tail_bytes)
        out += run.tail_bytes
    conn.out_bytes = out - conn.out
    # What waits behind a whole overlap waits for the server, not for the generator.
    conn.bursts[place] = Burst(since_ns, since_ns if since_ns < run.full_ns else now_ns, first.depth)
    conn.under_way += 1
    if run.busy == 0 and not run.has_failed:
        run.good_ns = max(run.good_ns, since_ns)
    if conn.under_way == 1:
        await_oldest(run, conn)
        conn.is_busy = True
        run.busy += 1
    run.requests += first.depth
    run.bursts += 1
    if run.bursts == run.bursts_max:
        run.end_ns = min(run.end_ns, since_ns)


cdef inline int64_t due_ns(Run *run) noexcept nogil:
    """Return when the next burst is due."""
    return run.start_ns + <int64_t> (run.requests * run.period_ns)


cdef inline bint is_due(Run *run, int64_t now_ns) noexcept nogil:
    return due_ns(run) <= now_ns and due_ns(run) < run.end_ns


cdef void send_due(Run *run, int64_t now_ns) noexcept nogil:
    cdef uint32_t index, together
    cdef Conn *conn
    while run.idle_count and is_due(run, now_ns):
        index = run.idle[run.idle_from]
        run.idle_from = (run.idle_from + 1) % run.count
        run.idle_count -= 1
        conn, together = &run.conns[index], 0
        conn.is_queued = False
        while conn.is_open and together < TOGETHER_MAX and is_due(run, now_ns) and has_room(run, conn):
            add_burst(run, conn, due_ns(run), now_ns)
            together += 1
        if together:
            flush(run, index)
            if conn.is_open and conn.under_way < run.overlap:
                use(run, index, now_ns)


cdef void use(Run *run, uint32_t index, int64_t now_ns) noexcept nogil:
    """Send as many bursts as a connection has room for, or queue it as idle."""
    cdef Conn *conn = &run.conns[index]
    if run.period_ns == 0:
        while (now_ns < run.end_ns or (run.bursts < run.count and not conn.under_way)) and has_room(run, conn):
            add_burst(run, conn, now_ns, now_ns)
        flush(run, index)
    elif not run.conns[index].is_queued:
        run.conns[index].is_queued = True
        run.idle[(run.idle_from + run.idle_count) % run.count] = index
        run.idle_count += 1


# --- replies

cdef void fail(Run *run, Conn *conn, uint32_t first, uint32_t end) noexcept nogil:
    """Count these requests of a burst as errors, unless they have failed before."""
    cdef uint32_t i
    if run.first_error[0] == 0:
        memcpy(run.first_error, conn.line, LINE_BYTES)
        run.first_error[min(conn.line_bytes, LINE_BYTES - 1)] = 0
    for i in range(first, min(end, conn.depth)):
        if conn.kinds[i] != FAILED:
            run.kinds[conn.kinds[i]].errors += 1
            run.has_failed = True
            if run.timeline != NULL:
                step_at(run, conn.bursts[conn.oldest].since_ns)[<int> COARSE] += 1


cdef void answered_part(Run *run, Conn *conn, bint good, int64_t number, int64_t now_ns) noexcept nogil:
    """Take the next reply to a transaction: to MULTI, to each request, and to EXEC, which has all results."""
    conn.unanswered -= 1
    if conn.unanswered == conn.depth and (not good or number != conn.depth):
        fail(run, conn, 0, conn.depth)
        conn.unanswered = 0
    elif conn.unanswered < conn.depth:
        if good:
            record(run, conn.kinds[conn.at], now_ns, conn)
        else:
            fail(run, conn, conn.at, conn.at + 1)
        conn.at += 1


cdef void answered(Run *run, Conn *conn, bint good, int64_t number, int64_t now_ns) noexcept nogil:
    """Count a complete reply."""
    cdef uint32_t i
    if run.head_bytes:
        answered_part(run, conn, good, number, now_ns)
        return
    conn.unanswered -= 1
    if conn.at < conn.depth:
        if not good:
            fail(run, conn, conn.at, conn.at + 1)
            conn.kinds[conn.at] = FAILED
        elif run.tail_bytes == 0:
            record(run, conn.kinds[conn.at], now_ns, conn)
        conn.at += 1
        return
    if not good or number < run.tail_min:
        fail(run, conn, 0, conn.depth)
        return
    for i in range(conn.depth):
        if conn.kinds[i] != FAILED:
            record(run, conn.kinds[i], now_ns, conn)


cdef void take_element(Run *run, Conn *conn, char kind, int64_t number, int64_t now_ns) noexcept nogil:
    """Take a reply to a command of a request, or an element of an array in it. An array has `number` more."""
    if conn.owed == 0:
        conn.owed = run.kinds[conn.kinds[conn.at]].replies
        conn.has_failed = False
    if kind == c'-' and not conn.has_failed:
        conn.has_failed = True
        fail(run, conn, conn.at, conn.at + 1)
    conn.owed += number - 1 if kind == c'*' and number > 0 else -1
    if conn.owed:
        return
    if conn.has_failed:
        conn.kinds[conn.at] = FAILED
        conn.at += 1
        conn.unanswered -= 1
    else:
        answered(run, conn, True, 0, now_ns)


cdef inline bint awaits_request(const Run *run, const Conn *conn) noexcept nogil:
    """Return whether the next reply is to a request that is no part of a transaction's burst."""
    return run.head_bytes == 0 and conn.at < conn.depth


cdef int64_t number_of(const char *line, uint32_t size) noexcept nogil:
    cdef int64_t value = 0
    cdef uint32_t i
    for i in range(1, size):
        if c'0' <= line[i] <= c'9':
            value = value * 10 + line[i] - c'0'
    return -value if size > 1 and line[1] == c'-' else value


cdef bint take_line(Run *run, Conn *conn, int64_t now_ns) noexcept nogil:
    """Handle a complete first line of RESP. Return False if it can't be a reply to these requests."""
    cdef char kind = conn.line[0]
    cdef bint is_results = kind == c'*' and (run.head_bytes or conn.at < conn.depth)
    cdef int64_t number = number_of(conn.line, conn.line_bytes) if kind == c':' or kind == c'$' or is_results else 0
    if conn.at == conn.depth and conn.passed < run.tail_passed and kind != c'-':
        conn.passed, conn.line_bytes = conn.passed + 1, 0
        return True
    if kind == c'$' and number >= 0:
        conn.skip = number + 2
        conn.line_bytes = 0
        return True
    if kind == c'$' or kind == c'_' or (is_results and number <= 0 and not run.head_bytes):
        run.kinds[conn.kinds[conn.at] if conn.at < conn.depth else 0].misses += 1
    elif kind != c'+' and kind != c':' and kind != c'-' and not is_results:
        fail(run, conn, conn.at, conn.at + 1)
        if conn.at < conn.depth:
            conn.kinds[conn.at] = FAILED
        return False
    if awaits_request(run, conn):
        take_element(run, conn, kind, number, now_ns)
    else:
        answered(run, conn, kind != c'-', number, now_ns)
    conn.line_bytes = 0
    return True


cdef void keep(Conn *conn, const uint8_t *data, size_t size) noexcept nogil:
    cdef size_t room = min(size, <size_t> (LINE_BYTES - conn.line_bytes))
    memcpy(conn.line + conn.line_bytes, data, room)
    conn.line_bytes += <uint32_t> room


cdef bint take_resp(Run *run, Conn *conn, const uint8_t *data, size_t size, int64_t now_ns) noexcept nogil:
    cdef const uint8_t *end = data + size
    cdef const uint8_t *line_end
    cdef size_t passed
    while data < end:
        if conn.unanswered == 0 and not next_burst(run, conn):
            return False  # a reply without a request
        if conn.skip:
            passed = min(conn.skip, <size_t> (end - data))
            data += passed
            conn.skip -= passed
            if conn.skip == 0 and awaits_request(run, conn):
                take_element(run, conn, c'$', 0, now_ns)
            elif conn.skip == 0:
                answered(run, conn, True, 0, now_ns)
            continue
        line_end = <const uint8_t *> memchr(data, c'\n', end - data)
        if line_end == NULL:
            keep(conn, data, end - data)
            return True
        keep(conn, data, line_end - data)
        data = line_end + 1
        if not take_line(run, conn, now_ns):
            return False
    return True


cdef inline uint32_t big_endian(const uint8_t *at) noexcept nogil:
    return <uint32_t> at[0] << 24 | <uint32_t> at[1] << 16 | <uint32_t> at[2] << 8 | at[3]


cdef bint take_zookeeper(Run *run, Conn *conn, const uint8_t *data, size_t size, int64_t now_ns) noexcept nogil:
    cdef const uint8_t *end = data + size
    cdef const uint8_t *head = <const uint8_t *> conn.line
    cdef size_t passed
    while data < end:
        if conn.line_bytes < ZOOKEEPER_HEAD:
            if conn.unanswered == 0:
                return False
            passed = min(<size_t> (ZOOKEEPER_HEAD - conn.line_bytes), <size_t> (end - data))
            keep(conn, data, passed)
            data += passed
            if conn.line_bytes < ZOOKEEPER_HEAD:
                return True
            if big_endian(head) < ZOOKEEPER_HEAD - 4:
                return False
            conn.skip = big_endian(head) - (ZOOKEEPER_HEAD - 4)
        passed = min(conn.skip, <size_t> (end - data))
        data += passed
        conn.skip -= passed
        if conn.skip == 0:
            answered(run, conn, big_endian(head + ZOOKEEPER_HEAD - 4) == 0, 0, now_ns)
            conn.line_bytes = 0
    return True


cdef void receive(Run *run, uint32_t index) noexcept nogil:
    cdef Conn *conn = &run.conns[index]
    cdef ssize_t got = transfer(run, conn, run.inbox, IN_BYTES, False)
    cdef int64_t now_ns = clock_ns(CLOCK_MONOTONIC)
    cdef bint good
    if got <= 0:
        if got == 0 or (errno != EAGAIN and errno != EINTR):
            lose(run, index)
        return
    if run.zookeeper:
        good = take_zookeeper(run, conn, run.inbox, got, now_ns)
    else:
        good = take_resp(run, conn, run.inbox, got, now_ns)
    run.first_ns = run.first_ns or now_ns
    run.last_ns = now_ns
    conn.is_mute = False
    run.received_bytes += got
    if not good:
        lose(run, index)
        return
    if conn.unanswered == 0 and not next_burst(run, conn):
        conn.is_busy = False
        run.busy -= 1
    if conn.under_way < run.overlap:
        if run.overlap > 1 and run.idle_count == 0:
            run.full_ns = now_ns
        use(run, index, now_ns)


# --- the loop

cdef void set_timer(Run *run, int64_t at_ns) noexcept nogil:
    """Set the timer unless it has that time already: in a virtual machine this is the most expensive call here."""
    cdef itimerspec when
    if run.timer_ns == at_ns:
        return
    run.timer_ns = at_ns
    memset(&when, 0, sizeof(when))
    when.it_value.tv_sec = at_ns // 1000000000
    when.it_value.tv_nsec = at_ns % 1000000000
    timerfd_settime(run.timer, TFD_TIMER_ABSTIME, &when, NULL)


cdef int turn(Run *run, int wait_ms) noexcept nogil:
    """Wait once, for `wait_ms` at most, and handle all events. Return how many sockets or timers were ready."""
    cdef epoll_event events[EVENTS]
    cdef uint32_t index
    cdef int i
    cdef int ready = epoll_wait(run.epoll, events, EVENTS, wait_ms)
    for i in range(ready):
        if events[i].data.u64 == TIMER:
            continue  # edge-triggered: setting it again is enough
        index = <uint32_t> events[i].data.u64
        if run.conns[index].is_open and events[i].events & EPOLLOUT:
            flush(run, index)
        if run.conns[index].is_open and events[i].events & ~EPOLLOUT:
            receive(run, index)
    return ready


cdef bint attach(Run *run, uint32_t index, int fd, size_t ssl) except False:
    """Give a connection its socket."""
    cdef Conn *conn = &run.conns[index]
    cdef epoll_event event
    event.events = EPOLLIN
    event.data.u64 = index
    if epoll_ctl(run.epoll, EPOLL_CTL_ADD, fd, &event) < 0:
        raise OSError(errno, "epoll_ctl")
    conn.fd, conn.ssl = fd, <void *> ssl
    conn.is_open, conn.wants_out = True, False
    conn.skip = conn.line_bytes = conn.out_bytes = conn.out_sent = 0
    run.connected += 1
    return True


cdef bint replace_lost(Run *run, object reconnect) except False:
    cdef uint32_t index
    for index in range(run.count):
        if not run.conns[index].is_open:
            found = reconnect(run.count - run.connected, run.conns[index].fd)
            if found is None:
                break
            attach(run, index, found[0], found[1])
            use(run, index, clock_ns(CLOCK_MONOTONIC))
    return True


cdef bint drive(Run *run, int64_t drain_ns, object reconnect) except -1 nogil:
    """Run until all bursts due before the end are answered, or until `drain_ns` after the end."""
    cdef int64_t now_ns, looked_ns = 0
    cdef bint spin = 0 < run.period_ns * run.mean_depth < SPIN_NS
    cdef uint32_t index
    cdef int tick_ms
    run.last_ns = run.good_ns = run.start_ns
    for index in range(run.count):
        use(run, index, clock_ns(CLOCK_MONOTONIC))
    while run.connected or run.may_reconnect:
        now_ns = clock_ns(CLOCK_MONOTONIC)
        if run.period_ns:
            send_due(run, now_ns)
            if not spin and run.idle_count and due_ns(run) < run.end_ns:
                set_timer(run, due_ns(run))
        if run.busy == 0 and (due_ns(run) if run.period_ns else now_ns) >= run.end_ns:
            return True
        if run.stop[0]:
            run.end_ns = min(run.end_ns, now_ns)
            return True
        if now_ns >= run.end_ns + drain_ns:
            return True
        tick_ms = RECONNECT_TICK_MS if run.may_reconnect and run.connected < run.count else TICK_MS
        if now_ns - looked_ns > tick_ms * 1000000:
            looked_ns = now_ns
            with gil:
                PyErr_CheckSignals()
                if run.may_reconnect and run.connected < run.count:
                    replace_lost(run, reconnect)
        turn(run, 0 if spin and run.connected else tick_ms)
    return True


cdef bint is_server_gone(const Run *run) noexcept nogil:
    """Return whether no connection has had a reply since it was lost, or all have waited in vain since the end."""
    cdef uint32_t index
    if run.busy and run.busy == run.connected and run.last_ns < run.end_ns:
        return True
    for index in range(run.count):
        if not run.conns[index].is_mute:
            return False
    return True


cdef void count_unanswered(Run *run) noexcept nogil:
    """Count the requests that are under way at the end, and those that were due and found no connection."""
    cdef int64_t now_ns = clock_ns(CLOCK_MONOTONIC)
    cdef uint32_t index, _i
    cdef const Kind *first
    for index in range(run.count):
        give_up_bursts(run, &run.conns[index], now_ns)
    while run.period_ns and due_ns(run) < run.end_ns:
        first = &run.kinds[draw_kind(run, NULL)]
        for _i in range(first.depth):
            record_unanswered(run, draw_kind(run, first), now_ns, due_ns(run))
        run.requests += first.depth
    if run.has_failed:
        end_silence(run, max(run.good_ns, now_ns if run.busy else min(now_ns, run.end_ns)))


cdef int64_t elapsed_ns(const Run *run) noexcept nogil:
    """Return the time by which the replies are divided for a rate. A server that falls silent can't shorten it."""
    if run.period_ns:  # a latency that stays the same only shifts the replies
        return max(<int64_t> (run.requests * run.period_ns), run.last_ns - run.first_ns if run.first_ns else 0)
    return max(run.last_ns, run.end_ns) - run.start_ns


cdef bint allocate(Run *run, list descriptors, list sessions) except False:
    cdef size_t largest = 0
    cdef epoll_event event
    cdef uint32_t index
    for index in range(run.kind_count):
        largest = max(largest, run.kinds[index].depth * run.kinds[index].size_max)
    run.burst_bytes = run.head_bytes + largest + run.tail_bytes
    run.epoll = epoll_create1(EPOLL_CLOEXEC)
    run.timer = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC)
    run.count = <uint32_t> len(descriptors)
    run.conns = <Conn *> calloc(run.count, sizeof(Conn))
    run.idle = <uint32_t *> calloc(run.count, sizeof(uint32_t))
    run.inbox = <uint8_t *> malloc(IN_BYTES)
    if run.epoll < 0 or run.timer < 0:
        raise OSError(errno, "epoll or timer")
    if run.conns == NULL or run.idle == NULL or run.inbox == NULL:
        raise MemoryError
    event.events = EPOLLIN | EPOLLET
    event.data.u64 = TIMER
    epoll_ctl(run.epoll, EPOLL_CTL_ADD, run.timer, &event)
    for index in range(run.count):
        run.conns[index].bursts = <Burst *> calloc(run.overlap, sizeof(Burst))
        run.conns[index].ring = <uint8_t *> calloc(run.overlap, run.depth_max)
        run.conns[index].out = <uint8_t *> malloc(run.overlap * run.burst_bytes)
        if run.conns[index].bursts == NULL or run.conns[index].ring == NULL or run.conns[index].out == NULL:
            raise MemoryError
        attach(run, index, descriptors[index], sessions[index] if sessions else 0)
    return True


cdef void release(Run *run) noexcept:
    cdef uint32_t index
    if run.conns != NULL:
        for index in range(run.count):
            free(run.conns[index].bursts)
            free(run.conns[index].ring)
            free(run.conns[index].out)
    free(run.conns)
    free(run.idle)
    free(run.inbox)
    if run.epoll >= 0:
        close(run.epoll)
    if run.timer >= 0:
        close(run.timer)


cdef bint take_fields(Kind *kind, bytes fields) except False:
    cdef const Field *field
    cdef size_t end = 0, i
    kind.fields, kind.field_count = <const Field *> <char *> fields, len(fields) // sizeof(Field)
    kind.size_max = kind.size
    for i in range(kind.field_count):
        field = &kind.fields[i]
        if field.at < end or field.what > FIELD_DATA or field.low > field.high:
            raise ValueError("the fields of a request are not in order")
        end = field.at + (KEY_DIGITS if field.what < FIELD_HEAD_OF_INTEGER else 0)
        if field.what >= FIELD_HEAD_OF_INTEGER:
            kind.size_max += NUMBER_BYTES + (field.high if field.what == FIELD_HEAD_OF_DATA else 0)
    if end > kind.size:
        raise ValueError("no key in the request")
    return True


cdef void share_bursts(Run *run) noexcept:
    """Turn the kinds' shares of the requests into their shares of the bursts."""
    cdef double bursts = 0
    cdef uint32_t i, other
    for i in range(run.kind_count):
        run.kinds[i].share /= run.kinds[i].depth
        bursts += run.kinds[i].share
        run.depth_max = max(run.depth_max, run.kinds[i].depth)
    run.mean_depth = 1 / bursts if bursts else 1
    for i in range(run.kind_count):
        run.kinds[i].share *= run.mean_depth
        for other in range(run.kind_count):
            if run.kinds[other].depth == run.kinds[i].depth:
                run.kinds[other].share_of_depth += run.kinds[i].share


cdef bint take_kinds(Run *run, list kinds, uint32_t depth, char *counts, Counters *own_counters) except False:
    cdef Kind *kind
    cdef bytes request, fields, table
    cdef bytearray counters
    if not 0 < len(kinds) <= KINDS_MAX:
        raise ValueError(f"a load has 1 to {KINDS_MAX} kinds of requests")
    run.only_kind = -1
    for request, fields, replies, share, table, keys, counters, *more in kinds:
        kind = &run.kinds[run.kind_count]
        kind.new_share, kind.miss_share, kind.new_max, kind.depth = more or (0, 0, 1, 0)
        kind.depth = kind.depth or depth
        kind.new_max = max(kind.new_max, <uint64_t> 1)
        kind.request, kind.size = <const uint8_t *> <char *> request, len(request)
        take_fields(kind, fields)
        kind.keys = keys or run.keys
        kind.table_count = len(table) // sizeof(uint32_t)
        kind.table = <const uint32_t *> <char *> table if kind.table_count else NULL
        kind.counters = own_counters
        if counters is not None and <size_t> len(counters) >= sizeof(Counters):
            kind.counters = <Counters *> <char *> counters
        kind.counts = <uint64_t *> counts + run.kind_count * BUCKETS
        kind.ages = kind.counts + <size_t> len(kinds) * BUCKETS
        kind.replies = replies
        kind.share = share
        if share >= 1:
            run.only_kind = run.kind_count
        run.kind_count += 1
    share_bursts(run)
    return True


cdef dict take_times(Run *run, double seconds):
    """Give a run its tables by time, as far as it wants them, and return them."""
    cdef bytearray served = bytearray(BUCKETS * sizeof(uint64_t))
    cdef bytearray timeline = bytearray((run.steps + 1) * (COARSE + 1) * sizeof(uint32_t) if run.steps else 0)
    cdef bytearray slow = bytearray((<size_t> (1000 * seconds) + 1) * sizeof(uint32_t) if run.slow_ns else 0)
    run.served = <uint64_t *> <char *> served
    run.timeline = <uint32_t *> <char *> timeline if run.steps else NULL
    run.slow, run.slow_count = <uint32_t *> <char *> slow, len(slow) // sizeof(uint32_t)
    return {
        "served": np.frombuffer(served, np.uint64) if run.period_ns else None,
        "timeline": np.frombuffer(timeline, np.uint32).reshape(-1, COARSE + 1) if run.steps else None,
        "slow": np.frombuffer(slow, np.uint32) if run.slow_ns else None,
    }


def run(list descriptors, *, list kinds, uint32_t depth, uint64_t keys, double rate, double seconds,
        double drain_seconds, uint64_t seed, bytes head=b"", bytes tail=b"", int64_t tail_min=0, bint zookeeper=False,
        uint32_t tail_passed=0, list sessions=None, tuple openssl=(), uint64_t bursts_max=0, bytearray stop=None,
        reconnect=None, uint64_t under_way=0, uint32_t overlap=1, double step_s=0, double slow_ms=0):
    """Load a server over connected sockets; return a mapping of the measurements, which are by kind of request.

    `kinds` are those of generator.py. `rate` 0 is the closed loop. With TLS, `sessions` has the `SSL *` of each socket,
    which must not block, and `openssl` the addresses of SSL_read, SSL_write and ERR_clear_error.
    The run lasts for `seconds` or `bursts_max`, and the time to drain, unless all connections are lost. Signals
    interrupt it, and so does a byte in `stop` that is not zero.

    With `reconnect` it outlasts its connections. That function gets the number of the lost ones and the descriptor of
    one, and returns at once: another descriptor with its `SSL *` or 0, or else None.

    With `step_s` the result has a `timeline`, and with `slow_ms` it has `slow`; see `Run`.
    """
    cdef Run r
    cdef bytearray counts = bytearray(2 * len(kinds) * BUCKETS * sizeof(uint64_t))  # a memoryview is slow to compile
    cdef size_t *functions = <size_t *> &r.openssl
    cdef Counters counters = Counters(0, 0)
    cdef int64_t cpu_ns, took_ns
    cdef bint is_gone
    cdef uint32_t i
    memset(&r, 0, sizeof(r))
    r.epoll = r.timer = -1
    r.keys, r.under_way, r.may_reconnect = keys, under_way, reconnect is not None
    if not descriptors or depth < 1 or keys < 1 or not seconds > 0 or not rate >= 0:
        raise ValueError("connections, depth, keys and seconds must be above 0, rate not below")
    take_kinds(&r, kinds, depth, counts, &counters)
    for i in range(sizeof(OpenSsl) // sizeof(size_t) if sessions else 0):
        functions[i] = openssl[i]
    stop = stop or bytearray(1)
    r.stop = stop
    r.zookeeper, r.bursts_max = zookeeper, bursts_max
    r.head, r.head_bytes = <const uint8_t *> <char *> head, len(head)
    r.tail, r.tail_bytes, r.tail_min = <const uint8_t *> <char *> tail, len(tail), tail_min
    r.tail_passed = tail_passed
    r.period_ns = min(1e9 / rate, 1e18 / r.depth_max) if rate else 0  # the second burst's time must fit into 64 bits
    r.random = seed * 2 + 1
    r.overlap = 1 if zookeeper else max(overlap, <uint32_t> 1)
    r.step_ns, r.slow_ns = <int64_t> (step_s * 1e9), <uint64_t> (slow_ms * 1e6)
    r.steps = <uint32_t> (seconds / step_s + 0.999) if r.step_ns > 0 else 0
    times = take_times(&r, seconds)
    try:
        allocate(&r, descriptors, sessions)
        cpu_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID)
        r.start_ns = clock_ns(CLOCK_MONOTONIC)
        r.end_ns = r.start_ns + <int64_t> (seconds * 1e9)
        with nogil:
            drive(&r, <int64_t> (drain_seconds * 1e9), reconnect)
            is_gone = is_server_gone(&r)
            count_unanswered(&r)
        took_ns = clock_ns(CLOCK_MONOTONIC) - r.start_ns
        cpu_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - cpu_ns
    finally:
        release(&r)
    latencies, ages = np.frombuffer(counts, dtype=np.uint64).reshape(2, r.kind_count, BUCKETS)
    errors, misses = [r.kinds[i].errors for i in range(r.kind_count)], [r.kinds[i].misses for i in range(r.kind_count)]
    return times | {
        "start_ns": r.start_ns, "silence_ns": r.silence_ns,
        "sent_bytes": r.sent_bytes, "received_bytes": r.received_bytes,
        "counts": latencies + ages, "ages": ages, "late": int(ages.sum()), "lost": r.lost, "is_gone": is_gone,
        "max_ns": [r.kinds[i].max_ns for i in range(r.kind_count)],
        "sum_ns": [r.kinds[i].sum_ns for i in range(r.kind_count)],
        "errors": sum(errors), "errors_by_kind": errors, "misses": sum(misses), "misses_by_kind": misses,
        "cpu_ns": cpu_ns, "took_ns": took_ns, "elapsed_ns": elapsed_ns(&r),
        "first_error": (<bytes> r.first_error).decode(errors="replace").strip(),
    }  # fmt: skip
