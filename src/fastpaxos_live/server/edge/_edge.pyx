# cython: language_level=3, boundscheck=False, wraparound=False
# cython: cdivision=True, initializedcheck=False
"""The compiled edge: a separate epoll set inside the event loop, and the log-writer thread.

The loop watches one descriptor. When it is readable, a *section* runs some *rounds* without the GIL. A round samples
the clock, collects events, reads peers and then clients, and lets the replica take its turn with a new sample of the
clock. Then it starts the disk write, sends to peers, and sends to clients.

Each socket is registered once, edge-triggered. A client with more to read waits in a queue, and a socket whose buffer
is full waits for its event. Python handles only new and closed connections, disk reads, and some of the requests.
"""
import asyncio
import os
import time
from heapq import heappop, heappush

from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.errno cimport ECONNRESET, ENOMEM, EPIPE, EPROTO
from libc.stdint cimport uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdio cimport fputs, stderr
from libc.stdlib cimport abort, calloc, free, malloc, realloc
from libc.string cimport memcpy, memmove, memset, strcasecmp, strlen

from ..._core cimport *
from ...disk.names import LOCK
from ...disk.segments import encode_header, reserve_bytes
from ...disk.storage import StorageError, log_damaged
from ...service.system import IoThreads
from ...spec.types.blocking import UNBLOCK_HUNG_UP
from ..files import allocates_safely
from ..linger import CLOSE_S, POLL_S, Linger
from ..workers import Workers
from ..tls import native
from ..tls.session import UNASKED_BYTES_MAX
from . import ownership
from ...host.lingering import LINGER_S
from .interface import GONE_S, UNHEARD_BYTES_MAX, EdgeFailed, MetaWriter, limit_unsent, report, vacancies

include "../../generated/limits.pxi"
include "../../core/base/xxh64.pyx"
include "writer.pxi"
include "mark.pxi"
include "syncer.pxi"
include "profile.pxi"
include "clients.pxi"
include "calls.pxi"

cdef extern from *:
    """
    #include <linux/sockios.h>
    #include <sys/epoll.h>
    #include <sys/ioctl.h>
    #include <sys/socket.h>
    #include <sys/timerfd.h>

    static uint64_t edge_boot_us(void) {
        struct timespec now;
        clock_gettime(CLOCK_BOOTTIME, &now);
        return (uint64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
    }
    static uint64_t edge_wall_ms(void) {
        struct timespec now;
        clock_gettime(CLOCK_REALTIME, &now);
        return (uint64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
    }
    static int edge_add(int epoll, int file, uint64_t tag, uint32_t events) {
        struct epoll_event event = {.events = events | EPOLLET, .data.u64 = tag};
        return epoll_ctl(epoll, EPOLL_CTL_ADD, file, &event);
    }
    static void edge_change(int epoll, int file, uint64_t tag, uint32_t events) {
        struct epoll_event event = {.events = events | EPOLLET, .data.u64 = tag};
        epoll_ctl(epoll, EPOLL_CTL_MOD, file, &event);   /* it allocates nothing, so it does not fail */
    }
    static void edge_remove(int epoll, int file) { epoll_ctl(epoll, EPOLL_CTL_DEL, file, NULL); }
    static int edge_timer(void) {
        return timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC);
    }
    static void edge_arm(int timer, uint64_t at_us) {
        struct itimerspec when = {
            .it_value = {.tv_sec = at_us / 1000000, .tv_nsec = at_us % 1000000 * 1000},
        };
        timerfd_settime(timer, TFD_TIMER_ABSTIME, &when, NULL);
    }
    /* Bytes that the other side has not acknowledged. */
    static uint64_t edge_unsent(int file) {
        int size = 0;
        return ioctl(file, SIOCOUTQ, &size) ? 0 : size;
    }
    static void set_errno(int error) { errno = error; }
    #define SEND_FLAGS (MSG_DONTWAIT | MSG_NOSIGNAL)
    """
    void set_errno(int) nogil
    uint64_t edge_boot_us() nogil
    uint64_t edge_wall_ms() nogil
    int edge_add(int, int, uint64_t, uint32_t) nogil
    void edge_change(int, int, uint64_t, uint32_t) nogil
    void edge_remove(int, int) nogil
    void prefetch_to_read "__builtin_prefetch"(const void *) nogil
    void prefetch_to_write "__builtin_prefetch"(const void *, int) nogil
    int rand_r(unsigned int *) nogil
    int edge_timer() nogil
    void edge_arm(int, uint64_t) nogil
    uint64_t edge_unsent(int) nogil
    ctypedef union epoll_data_t:
        uint64_t u64
    struct epoll_event:
        uint32_t events
        epoll_data_t data
    int epoll_create1(int) nogil
    int epoll_wait(int, epoll_event *, int, int) nogil
    ssize_t recv(int, void *, size_t, int) nogil
    ssize_t send(int, const void *, size_t, int) nogil
    uint32_t EPOLLIN, EPOLLOUT, EPOLLRDHUP, EPOLLHUP, EPOLLERR
    int EPOLL_CLOEXEC, MSG_DONTWAIT, MSG_MORE, SEND_FLAGS

cdef enum:
    EVENTS_MAX = 256           # from the kernel in one round
    WAIT_MS = 1                # how long a section waits for further events before it ends, ...
    QUICK_WAKES_MIN = 5        # ... if so many events in a row have come within that time
    SECTION_US = 2000          # how long a section may take before it returns to the event loop
    PEER_READ_BYTES = 1 << 20  # from one channel in one round
    RECV_BYTES = 256 << 10     # in one call
    PEERS = REPLICAS_MAX + 1   # by id, from 1 on
    CHANNELS = 2

cdef enum Tag:  # upper half of an epoll tag; the lower half is an index
    TAG_CLIENT
    TAG_PEER
    TAG_WRITER
    TAG_THREADS
    TAG_TIMER
    TAG_LOOP  # the event loop has something to do

cdef enum:
    FAULT = -1  # in place of an errno: the replica's memory is corrupted

cdef uint32_t NOBODY = 0xFFFFFFFF
cdef uint64_t NEVER = 0xFFFFFFFFFFFFFFFF

include "tls.pxi"
include "ring.pxi"
include "mailbox.pxi"
include "threads.pxi"


cdef class Edge:
    """One replica's sockets, disk and clock; see `interface.Edge`."""

    cdef readonly int clients
    cdef readonly object linger
    cdef object loop, replica, storage, hooks, _reads, _threads, _meta_writer
    cdef list _free, _gone, _lost
    cdef UsualCalls usual
    cdef ReplicaState *state
    cdef Member *member   # of an embedded log, in place of `state`
    cdef Log *log
    cdef Writer *writer
    cdef Threads io
    cdef Ring ring
    cdef Socket *conns
    cdef Socket links[PEERS][CHANNELS]
    cdef uint32_t conns_capacity, conns_used
    cdef Queue queues[QUEUES]
    cdef int peers, epoll, timer
    cdef bint started, writing, halted, scheduled, yields
    cdef bint watches_turns
    cdef bint is_touched     # since the last turn of a member
    cdef uint64_t standing   # the replica's, after the last turn
    cdef uint64_t write_end, armed_us, turned_us
    cdef uint64_t quick_wakes  # the last rounds whose events came within WAIT_MS of the round before
    cdef int shortage
    cdef epoll_event events[EVENTS_MAX]
    cdef Profile profiled
    cdef char records[TLS_BUFFER_BYTES]  # on their way to or from any socket
    cdef char arrived[PIECE_BYTES]       # a short read of the loop, before the core copies it

    def __cinit__(self):
        cdef int peer, channel
        self.epoll = self.timer = self.io.event = -1
        self.armed_us = NEVER
        for peer in range(PEERS):
            for channel in range(CHANNELS):
                self.links[peer][channel].file = -1

    def __init__(self, loop, replica, replicas, own, storage, position, fsync, hooks):
        self.loop = loop
        self.replica = replica
        if hooks.after_member_turn is None:
            self.state = state_of(replica)
            self.log = replica_log(self.state)
        else:
            self.member = member_of(replica.member)
            self.log = member_log(self.member)
        self.storage = storage
        self.hooks = hooks
        self.usual = None if hooks.context is None else UsualCalls(hooks.context.shortcuts())
        self.peers = replicas
        profile_calibrate(&self.profiled)
        log_watch(self.log, &self.profiled, profile_lap, False)
        self._free = []
        self._gone = []   # (connection, its descriptor if that has to linger, else -1, whether its client reads)
        self._lost = []
        self.linger = Linger(loop, self._vacancies)
        self._reads = asyncio.Lock()
        self._threads = Workers("log-reader", 2)   # the second one lets a stop sync the log while a read hangs
        self._meta_writer = MetaWriter(loop, replica, hooks, self.touch, self._fail)
        self.epoll = epoll_create1(EPOLL_CLOEXEC)
        self.timer = edge_timer()
        self.io.event = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)
        self.io.is_shaken = os.environ.get("FPL_LEND_ALWAYS", "0") not in ("", "0")
        self.ring.is_shaken = os.environ.get("FPL_RING_ALWAYS", "0") not in ("", "0")
        if self.epoll < 0 or self.timer < 0 or self.io.event < 0:
            raise OSError(errno, os.strerror(errno))
        if edge_add(self.epoll, self.io.event, <uint64_t>TAG_THREADS << 32, EPOLLIN):
            raise OSError(errno, os.strerror(errno))
        self._make_writer(storage, position, fsync)
        if edge_add(self.epoll, self.timer, <uint64_t>TAG_TIMER << 32, EPOLLIN) or edge_add(
            self.epoll, self.writer.event, <uint64_t>TAG_WRITER << 32, EPOLLIN
        ):
            raise OSError(errno, os.strerror(errno))

    cdef int _make_writer(self, storage, uint64_t position, fsync) except -1:
        cdef bytes header = encode_header(storage.header)
        cdef Writer *w = <Writer *>calloc(1, sizeof(Writer))
        if w == NULL:
            raise MemoryError
        self.writer = w
        pthread_mutex_init(&w.lock, NULL)
        pthread_cond_init(&w.idle, NULL)
        pthread_cond_init(&w.syncer.idle, NULL)
        w.files[0].file = w.files[1].file = w.made.file = w.preparing = w.directory = w.event = w.spare = -1
        w.mark.file = -1
        w.directory = os.open(storage.directory.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        w.event = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)
        if w.event < 0:
            raise OSError(errno, os.strerror(errno))
        w.spare = fcntl(w.event, F_DUPFD_CLOEXEC, 0)
        self.choose_fsync(str(fsync))
        w.segment_bytes = storage.segment_bytes
        w.reserve = reserve_bytes(w.segment_bytes)
        w.end, w.ahead = position, storage.ahead
        w.ready = storage.files
        w.allocates = allocates_safely(storage.directory.path)
        if not writer_map(w):
            raise MemoryError
        memcpy(w.header, <const char *>header, SEGMENT_HEADER)
        return 0

    def start(self):
        cdef Mark *m = &self.writer.mark
        cdef int error
        mark, name = self.storage.mark, LOCK.encode()
        if mark is not None:
            m.seed, m.position, m.block = mark.seed, mark.position, mark.block
            m.file = writer_open(self.writer.directory, name, O_RDWR | O_CLOEXEC)
            mark.on_reopen = self._reopen_mark
        self.storage.inode_of = self._inode_of
        self.writer.open_flags = O_RDWR | O_CLOEXEC   # the thread begins with the policy, which adds to these
        error = writer_open_last(self.writer) or writer_create_thread(&self.writer.thread, writer_main, self.writer)
        if error:
            raise OSError(error, os.strerror(error))
        self.started = True
        self.loop.add_reader(self.epoll, self._on_ready)
        self.touch()

    def _inode_of(self, uint64_t number):
        cdef Inode noted
        pthread_mutex_lock(&self.writer.lock)
        noted = self.writer.inodes[number % INODES]
        pthread_mutex_unlock(&self.writer.lock)
        return noted.inode if noted.after == number + 1 else None

    def _reopen_mark(self):
        # The writer's thread may be using the descriptor, so its number stays.
        if self.writer.mark.file >= 0:
            file = os.open(LOCK, os.O_RDWR | os.O_CLOEXEC, dir_fd=self.writer.directory)
            try:
                os.dup2(file, self.writer.mark.file, inheritable=False)
            finally:
                os.close(file)

    def keep_free(self, uint64_t size):
        pthread_mutex_lock(&self.writer.lock)
        self.writer.headroom = size
        pthread_mutex_unlock(&self.writer.lock)

    def choose_fsync(self, str policy):
        cdef Writer *w = self.writer
        cdef uint64_t interval_us = int(policy.partition(":")[2] or 0) * 1000
        cdef Policy kind = SYNC_INTERVAL if interval_us else SYNC_NEVER if policy == "never" else SYNC_ALWAYS
        pthread_mutex_lock(&w.lock)
        w.new_policy, w.new_interval_us, w.has_new_policy = kind, interval_us, True
        writer_wake(&w.asleep, &w.lock)

    def sync_marks(self, bint is_on):
        pthread_mutex_lock(&self.writer.lock)
        self.writer.syncs_marks = is_on
        pthread_mutex_unlock(&self.writer.lock)

    def has_fsync(self):
        cdef bint is_pending
        pthread_mutex_lock(&self.writer.lock)
        is_pending = self.writer.has_new_policy
        pthread_mutex_unlock(&self.writer.lock)
        return not is_pending

    def synced_position(self):
        cdef uint64_t position
        pthread_mutex_lock(&self.writer.lock)
        position = self.writer.synced
        pthread_mutex_unlock(&self.writer.lock)
        return position

    def use_threads(self, uint32_t count):
        if not self.halted:
            edge_use_threads(self, max(count, 3 if self.io.is_shaken else 1) - 1)
            if self.queues[TO_SEND].length:
                self.touch()

    def use_ring(self, bint is_wanted):
        self.ring.is_wanted = is_wanted
        if is_wanted and not self.ring.is_open:
            self.ring.is_open = uring_open(&self.ring.uring, RING_JOBS_MAX)

    def threads(self):
        cdef Threads *io = &self.io
        cdef uint64_t cpu_ns = 0
        cdef uint32_t i
        for i in range(io.started):
            cpu_ns += thread_cpu_ns(io.all[i].thread)
        ring = "on" if edge_uses_ring(self) else "refused" if self.ring.is_wanted and not self.ring.is_open else "off"
        return IoThreads(io.in_use + 1, io.reads, io.sends, cpu_ns / 1e9, ring=ring, ring_jobs=self.ring.jobs)

    cdef dict _profile_threads(self):
        cdef IoThread *one
        cdef uint32_t i
        found = {}
        for i in range(self.io.started):
            one = self.io.all[i]
            found[f"io-{i + 1}"] = {"jobs": shared_load(&one.calls), "cpu_ns": thread_cpu_ns(one.thread)}
        return found

    def yield_to(self, int file):
        if edge_add(self.epoll, file, <uint64_t>TAG_LOOP << 32, EPOLLIN):
            raise OSError(errno, os.strerror(errno))

    def watch_turns(self, bint is_on):
        self.watches_turns = is_on

    def _vacancies(self):
        return vacancies(self.hooks, self.clients)

    def adopt_client(self, sock, address, session=None):
        cdef uint32_t conn
        cdef Socket *client
        if self._free:
            conn = heappop(self._free)
        else:
            conn = self.conns_used
            self._grow_table(conn)
            self.conns_used += 1
        client = &self.conns[conn]
        client.file = -1
        sock_open(client, sock, session)
        client.watched = client.lingering = 0
        client.unheard_left = UNHEARD_BYTES_MAX
        client.generation += 1
        self.clients += 1
        self.linger.trim()
        replica_client_open(self.state, conn)
        self.hooks.on_open(conn, address)
        if edge_add(
            self.epoll, client.file, <uint64_t>TAG_CLIENT << 32 | conn,
            EPOLLIN | EPOLLOUT | EPOLLRDHUP,
        ):
            edge_close_client(self, conn)
            self._report_closed()

    def adopt_peer(self, sock, uint32_t peer, uint32_t channel, session=None):
        cdef Socket *link = &self.links[peer][channel]
        if link.file >= 0:
            edge_end_link(self, peer, channel)
        limit_unsent(sock, channel)
        self.peers = max(self.peers, <int>peer)   # a turn looks no further than the highest id that has connected
        sock_open(link, sock, session)
        self.replica.open_peer(peer, channel)
        if edge_add(
            self.epoll, link.file, <uint64_t>TAG_PEER << 32 | peer * CHANNELS + channel,
            EPOLLIN | EPOLLOUT | EPOLLRDHUP,
        ):
            edge_close_peer(self, peer, channel, False)
        self.touch()

    def drop_peer(self, uint32_t peer, uint32_t channel):
        if self.links[peer][channel].file >= 0:
            edge_close_peer(self, peer, channel, False)
            self._report_closed()
            self.touch()

    def profile(self):
        cdef Profile *p = &self.profiled
        cdef Writer *w = self.writer
        cdef int i, j
        sampled = profile_laps(&p.short_laps)
        pthread_mutex_lock(&w.lock)
        writer = {
            "groups": w.groups, "bytes": w.group_bytes, "wait_us": w.wait_us, "write_us": w.service_us,
        }
        pthread_mutex_unlock(&w.lock)
        return {
            "stages_ns": {STAGE_NAMES[i]: p.stage_ns[i] for i in range(STAGES)},
            "short_ns": sampled,   # only in one of SAMPLE_EVERY rounds
            "long_ns": profile_laps(&p.long_laps),
            "closely_ns": {
                stage: {"stage": sum(ns.values()), "parts": {one: ns[one] for one in ("recv", "apply") if one in ns}}
                for stage, ns in sampled["stages"].items()
            },
            "rounds": p.rounds,
            "calls": {"epoll_wait": p.wait_calls, "recv": p.recv_calls, "send": p.send_calls},
            "bytes": {"recv": p.recv_bytes, "send": p.send_bytes},
            "writer": writer,
            "io_threads": self._profile_threads(),
            "histograms": {
                MEASURE_NAMES[i]: {
                    "sum": p.histograms[i].sum, "buckets": [p.histograms[i].buckets[j] for j in range(BUCKETS)],
                }
                for i in range(MEASURES)
            },
        }

    async def release(self):
        self._halt()
        edge_end_threads(self)
        deadline = self.loop.time() + CLOSE_S
        while not self._flush_clients() and self.loop.time() < deadline:
            await asyncio.sleep(POLL_S)
        self._report_closed()
        return self._take_sockets()

    cdef bint _flush_clients(self) noexcept:
        # Send what has left for the core, and the last replies of the connections that it has ended.
        cdef bint is_done = True
        cdef uint32_t conn
        cdef Socket *client
        for conn in range(self.conns_used):
            client = &self.conns[conn]
            if client.file < 0:
                continue
            if not sock_flush(client):
                is_done &= errno != EAGAIN
            elif replica_client_closing(self.state, conn):
                client.blocked, client.readable = 0, 1   # no events come any more
                edge_send_client(self, conn, False)
                is_done &= client.file < 0
        return is_done

    async def stop(self):
        self.halted = True
        self.loop.remove_reader(self.epoll)
        edge_end_threads(self)
        await self._meta_writer.stop()
        reason = await self.loop.run_in_executor(self._threads, self._finish) if self.started else None
        writer_close_all(self.writer)
        async with self._reads:
            pass  # the last read is done, so its files can be closed
        self._threads.shutdown()
        self._close_sockets()
        self.linger.close()
        log_watch(self.log, NULL, NULL, False)  # the replica may outlive this object
        if reason:
            raise EdgeFailed(reason)

    def _finish(self):
        # Run in another thread, while the loop's thread does not use the core. Return the reason of a failure, or None.
        cdef int error
        cdef bint dropped = False
        with nogil:
            error = writer_settle(self.writer, &dropped)
            while not error and self.writing and not dropped:
                log_durable(self.log, self.write_end)
                self.writing = False
                edge_write(self)
                error = writer_settle(self.writer, &dropped)
            error = writer_stop(self.writer)
            self.started = False
        return self._reason(error) if error else None

    def __dealloc__(self):
        self._close_sockets()
        ring_close(&self.ring)
        if self.io.event >= 0:
            close(self.io.event)
        free(self.conns)
        if self.writer != NULL and not self.started:
            writer_free(self.writer)
        if self.epoll >= 0:
            close(self.epoll)
        if self.timer >= 0:
            close(self.timer)

    cdef list _take_sockets(self):
        cdef uint32_t conn
        cdef int peer, channel
        files = []
        for conn in range(self.conns_used):
            files.append(edge_release_client(self, conn))
        for peer in range(PEERS):
            for channel in range(CHANNELS):
                files.append(sock_release(&self.links[peer][channel]))
        return [file for file in files if file >= 0]

    cdef void _close_sockets(self) noexcept:
        cdef uint32_t conn
        cdef int peer, channel
        edge_end_threads(self)
        for conn in range(self.conns_used):
            if self.conns[conn].file >= 0:
                close(edge_release_client(self, conn))
        for peer in range(PEERS):
            for channel in range(CHANNELS):
                if self.links[peer][channel].file >= 0:
                    close(sock_release(&self.links[peer][channel]))

    cdef str _reason(self, int error):
        return f"{(<bytes>self.writer.failed).decode()} failed: {os.strerror(error)}"

    cdef int _grow_table(self, uint32_t conn) except -1:
        cdef uint32_t capacity = 2 * self.conns_capacity if self.conns_capacity else 64
        cdef Socket *conns
        if conn >= self.conns_capacity:
            conns = <Socket *>realloc(self.conns, capacity * sizeof(Socket))
            if conns == NULL:
                raise MemoryError
            memset(conns + self.conns_capacity, 0, (capacity - self.conns_capacity) * sizeof(Socket))
            self.conns = conns
            self.conns_capacity = capacity
        return 0

    def touch(self):
        self.is_touched = True
        if not self.scheduled and not self.halted:
            self.scheduled = True
            self.loop.call_soon(self._on_schedule)

    def _on_schedule(self):
        self.scheduled = False
        self._run(True)

    def _on_ready(self):
        self._run(False)

    cdef void _run(self, bint forced) noexcept:
        if not self.halted:
            try:
                self._take_rounds(forced)
            except Exception as error:
                self._report(error)

    cdef int _take_rounds(self, bint forced) except -1:
        cdef int error = 0
        cdef bint again = False
        with nogil:
            error = edge_rounds(self, forced, &again)
        if error == FAULT:
            self._halt()
            self.hooks.on_fault(self.replica.fault())
        elif error:
            self._fail(self._reason(error))
        self._report_closed()
        self._check_divergence()
        if log_has_parts(self.log):
            self.hooks.on_parts(self.replica.drain_parts())
        self._start_reads()
        if log_wants_record(self.log):
            self._meta_writer.poll()
        if again:
            self.touch()
        return 0

    def _report(self, error):
        self._halt()
        report(self.loop, error)

    def _fail(self, reason):
        if not self.halted:
            self._halt()
            self.hooks.on_failed(EdgeFailed(reason))

    cdef int _halt(self) except -1:
        self.halted = True
        self.loop.remove_reader(self.epoll)
        return 0

    cdef int _check_divergence(self) except -1:
        cdef uint64_t instance = 0
        cdef uint32_t master = log_divergence(self.log, &instance)
        if master and not self.halted:
            self._halt()
            self.hooks.on_divergence(master, instance)
        return 0

    cdef int _report_closed(self) except -1:
        # Report closed connections. From now on their numbers may be used again.
        while self._gone:
            conn, file, reads = self._gone.pop()
            self.clients -= 1
            if file >= 0:
                self.linger.add(file, LINGER_S if reads else 0.0)
            self.hooks.on_close(conn)
            heappush(self._free, conn)
        while self._lost:
            self.hooks.on_peer_lost(*self._lost.pop())
        return 0

    cdef int _start_reads(self) except -1:
        cdef uint64_t position = 0
        cdef uint32_t length = 0
        while not self.halted and log_read_next(self.log, &position, &length):
            begins_at = self.hooks.read_at(time.monotonic(), length, self.writer.position)
            self.loop.create_task(self._read(position, length, begins_at))
        return 0

    async def _read(self, position, length, begins_at):
        async with self._reads:  # in order, one at a time
            await asyncio.sleep(max(0, begins_at - time.monotonic()))
            try:
                data = await self.loop.run_in_executor(self._threads, self.storage.read, position, length)
            except StorageError as error:
                self._miss(position, length, error)
                data = b""
            except OSError:
                data = b""
        if not self.halted:
            if damaged := self.replica.read_done(position, data):
                self._miss(position, length, log_damaged(damaged))
            self.touch()

    def _miss(self, position, length, error):
        if not self.halted and not self.hooks.heals(position, length):
            self._fail(str(error))

    cdef void _answer_calls(self) noexcept:
        try:
            while calls := self.replica.drain_calls():
                for call in <list>calls:
                    conn, arguments = (<tuple>call)[0], (<tuple>call)[1]
                    if self.usual is not None and (usual := self.usual.answer(conn, arguments)) is not None:
                        self.replica.answer(conn, usual, self.usual.is_last)
                        replica_client_go_on(self.state, conn)   # not after the others, which may each take long
                    elif (reply := self.hooks.handle_call(conn, arguments)) is not None:
                        self.replica.answer(conn, *reply)
            if self.usual is not None:
                self.usual.finish()
        except Exception as error:
            self._report(error)

    cdef void _notify(self) noexcept:
        try:
            self.hooks.on_notices()
        except Exception as error:
            self._report(error)

    cdef void _report_turn(self, bint has_changed) noexcept:
        try:
            if self.hooks.on_turn(has_changed):
                self.yields = True
        except Exception as error:
            self._report(error)

    cdef void _complain(self) noexcept:
        try:
            for conn, what in self.replica.drain_complaints():
                self.hooks.on_complaint(conn, what)
        except Exception as error:
            self._report(error)

    cdef void _linger(self, uint32_t conn) noexcept:
        self.loop.call_later(LINGER_S, self._end_linger, conn, self.conns[conn].generation)

    def _end_linger(self, uint32_t conn, uint32_t generation):
        if self._is_served(conn, generation):
            edge_close_client(self, conn)
            self._report_closed()

    cdef bint _is_served(self, uint32_t conn, uint32_t generation) noexcept:
        return self.conns[conn].file >= 0 and self.conns[conn].generation == generation and not self.halted

    cdef void _watch(self, uint32_t conn) noexcept:
        self.loop.call_later(GONE_S, self._end_watch, conn, self.conns[conn].generation, self._read_bytes(conn))

    def _read_bytes(self, uint32_t conn):
        cdef Socket *client = &self.conns[conn]
        return client.sent - edge_unsent(client.file) + self.replica.omitted_bytes(conn)

    def _end_watch(self, uint32_t conn, uint32_t generation, before):
        if not self._is_served(conn, generation):
            return
        if self._read_bytes(conn) == before:
            if self.conns[conn].lingering:   # it does not take even its last replies
                self._end_linger(conn, generation)
                return
            self.replica.cut_client(conn)   # the core tells the client of writes that may still take effect
            self.touch()
        self._watch(conn)


cdef int edge_rounds(Edge self, bint forced, bint *again) noexcept nogil:
    # Take rounds until events become rare, or it is the event loop's turn. A forced round happens even without events.
    # Return an errno or FAULT; `again`: there is more to do.
    cdef int count, error = 0
    cdef uint64_t now, until = 0
    again[0], self.yields = forced, False
    profile_enter(&self.profiled)
    while True:
        profile_stage(&self.profiled, STAGE_IDLE)
        if self.io.started:
            again[0] |= edge_look_for_messages(self)
        count = epoll_wait(
            self.epoll, self.events, EVENTS_MAX, 0 if until == 0 or again[0] else WAIT_MS
        )
        self.profiled.wait_calls += 1
        if count <= 0 and not again[0]:
            break
        if count == 1 and self.events[0].data.u64 >> 32 == TAG_THREADS:
            if not again[0] and not self.queues[TO_POST].length:
                continue   # a round would not read these messages yet
        now = edge_boot_us()
        if count > 0:
            self.quick_wakes = self.quick_wakes + 1 if now < self.turned_us + 1000 * WAIT_MS else 0
        if until == 0:
            until = now + SECTION_US
        edge_clock(self, now)
        error = edge_round(self, count, again) if self.member == NULL else edge_member_round(self, count, again)
        if error or now >= until or self.yields:
            break
        # To wait here is a little cheaper than in the event loop. But a wait in vain adds a wake-up, which costs more.
        if self.quick_wakes < QUICK_WAKES_MIN and not again[0]:
            break
        if log_has_parts(self.log):   # the log buffers only a few snapshot frames
            break
    profile_leave(&self.profiled)
    return error


cdef inline void edge_clock(Edge self, uint64_t now) noexcept nogil:
    if self.member == NULL:
        replica_clock(self.state, now, edge_wall_ms())
    else:
        member_clock(self.member, now, edge_wall_ms())


cdef inline void edge_wake_at(Edge self, uint64_t wakeup, uint64_t now) noexcept nogil:
    if wakeup > now and wakeup < self.armed_us:
        edge_arm(self.timer, wakeup)
        self.armed_us = wakeup


cdef int edge_round(Edge self, int count, bint *again) noexcept nogil:
    cdef uint64_t now, wakeup
    cdef bint more
    cdef int error
    cdef Profile *p = &self.profiled
    profile_stage(p, STAGE_SORT)
    profile_round(p, self.log)
    error = edge_dispatch(self, count)
    if not error and count == EVENTS_MAX and self.io.started:
        error = edge_dispatch_rest(self)
    if error:
        return error
    profile_stage(p, STAGE_PEERS)
    # Read peers before clients: their messages complete work, while clients bring new work.
    more = edge_read_peers(self)
    profile_stage(p, STAGE_CLIENTS)
    edge_read_clients(self)
    if replica_has_calls(self.state):
        profile_stage(p, STAGE_CALLS)
        with gil:
            self._answer_calls()
    profile_stage(p, STAGE_TURN)
    # The turn checks the lease with a clock that was read after the requests were executed.
    now = edge_boot_us()
    replica_turn(self.state, now, edge_wall_ms())
    self.turned_us = now
    if replica_has_fault(self.state):
        return FAULT
    if replica_has_complaints(self.state):
        with gil:
            self._complain()
    profile_stage(p, STAGE_DISK)
    # Start the disk first: it works while the rest is sent.
    edge_write(self)
    profile_stage(p, STAGE_SEND_PEERS)
    edge_send_peers(self)
    profile_stage(p, STAGE_SEND_CLIENTS)
    if replica_has_notices(self.state):
        with gil:
            self._notify()
        profile_lap(p, DOING_PYTHON, 0, True)
    edge_send_clients(self)
    edge_count_batches(self)
    edge_report_turn(self)
    wakeup = replica_wakeup(self.state)
    again[0] = (
        more or self.queues[TO_READ].length > 0 or self.queues[TO_SEND].length > 0 or wakeup <= now
        or replica_has_calls(self.state) or replica_has_notices(self.state) or edge_has_messages(self)
    )
    edge_wake_at(self, wakeup, now)
    return 0


cdef inline void edge_report_turn(Edge self) noexcept nogil:
    cdef uint64_t standing = replica_standing(self.state)
    cdef bint has_changed = standing != self.standing
    if has_changed or self.watches_turns:
        self.standing = standing
        with gil:
            self._report_turn(has_changed)


cdef void edge_count_batches(Edge self) noexcept nogil:
    # Count the batches whose replies this round has sent.
    cdef Answer answer
    cdef uint64_t now = 0
    while replica_answer_next(self.state, &answer):
        if not now:
            now = edge_boot_us()
        profile_count(&self.profiled, SEALED_TO_CHOSEN, answer.chosen_us - answer.sealed_us)
        profile_count(&self.profiled, SEALED_TO_SENT, now - answer.sealed_us)
        profile_count(&self.profiled, OPERATIONS_OF_BATCH, answer.operations)
        profile_count(&self.profiled, BYTES_OF_BATCH, answer.bytes)


cdef int edge_dispatch(Edge self, int count) noexcept nogil:
    # Distribute the events to sockets, timer and writer. Return the errno of a failed write.
    cdef int i, error
    cdef uint32_t kind, index, events
    cdef bint busy = False
    for i in range(count):
        if i + READS_AHEAD < count:
            edge_expect_event(self, self.events[i + READS_AHEAD].data.u64)
        kind = self.events[i].data.u64 >> 32
        index = <uint32_t>self.events[i].data.u64
        events = self.events[i].events
        if kind == TAG_CLIENT:
            if self.conns[index].file < 0:
                continue
            if events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR):
                edge_note_hang_up(self, index)
            edge_note(&self.conns[index], events)
            edge_queue(self, index)
            if events & (EPOLLOUT | EPOLLRDHUP | EPOLLHUP | EPOLLERR) or self.conns[index].lingering:
                edge_push(self, TO_SEND, index)
        elif kind == TAG_PEER:
            edge_note(&self.links[index // CHANNELS][index % CHANNELS], events)
        elif kind == TAG_THREADS:
            edge_retry_posts(self)
        elif kind == TAG_TIMER:
            self.armed_us = NEVER
        elif kind == TAG_LOOP:
            self.yields = True
        else:
            error = edge_ask_writer(self, &busy)
            if error:
                return error
            if self.writing and not busy:
                self.writing = False
                profile_count(
                    &self.profiled, HANDED_TO_DURABLE, (profile_ns() - self.profiled.handed_ns) // 1000
                )
                log_durable(self.log, self.write_end)
    return 0


cdef int edge_dispatch_rest(Edge self) noexcept nogil:
    # The same for the events that did not fit. A thread's requests don't wait in line with these, and must not overtake
    # a hang-up. The kernel reports the oldest first, and has at most one for each socket.
    cdef uint32_t _
    cdef int count, error
    for _ in range(self.conns_used // EVENTS_MAX + 1):
        count = epoll_wait(self.epoll, self.events, EVENTS_MAX, 0)
        self.profiled.wait_calls += 1
        error = edge_dispatch(self, count)
        if error or count < EVENTS_MAX:
            return error
    return 0


cdef inline void edge_expect_event(Edge self, uint64_t tag) noexcept nogil:
    if tag >> 32 == TAG_CLIENT:
        prefetch_to_write(&self.conns[<uint32_t>tag], 1)
        replica_client_prefetch(self.state, <uint32_t>tag)


cdef int edge_ask_writer(Edge self, bint *busy) noexcept nogil:
    # Return the errno of a failed write.
    cdef int shortage = 0
    cdef uint64_t limit = 0, end = 0
    cdef int error = writer_poll(self.writer, busy, &shortage, &limit, &end)
    log_limit(self.log, limit, end)
    if shortage != self.shortage:
        self.shortage = shortage
        with gil:
            self.hooks.on_disk_full(os.strerror(shortage) if shortage else "")
    return error


cdef inline void edge_note(Socket *s, uint32_t events) noexcept nogil:
    if events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR):
        s.readable = 1
    if events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR):
        s.hung_up = 1
    if events & EPOLLOUT and s.blocked:   # a socket that a thread has is not
        sock_writable(s)


cdef bint edge_read_peers(Edge self) noexcept nogil:
    # Return whether a peer has more to read.
    cdef int peer, channel
    cdef bint more = False
    for peer in range(1, self.peers + 1):
        for channel in range(CHANNELS):
            if self.links[peer][channel].readable and self.links[peer][channel].file >= 0:
                edge_read_peer(self, peer, channel)
                more |= self.links[peer][channel].readable
    return more


cdef void edge_read_peer(Edge self, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Socket *link = &self.links[peer][channel]
    cdef size_t room = 0, taken = 0
    cdef ssize_t size
    cdef char *space
    while link.readable and taken < PEER_READ_BYTES:
        space = log_space(self.log, peer, channel, RECV_BYTES, &room)
        room = min(room, <size_t>RECV_BYTES)
        profile_after(&self.profiled, DOING_OTHER)
        size = sock_recv(link, space, room, self.records, TLS_BUFFER_BYTES)
        profile_after(&self.profiled, DOING_RECV)
        self.profiled.recv_calls += 1
        if size > 0:
            self.profiled.recv_bytes += size
            taken += size
            # Sample the clock after the bytes arrived: a grant must never seem older than its frame.
            edge_clock(self, edge_boot_us())
            if not log_fed(self.log, peer, channel, size):
                edge_close_peer(self, peer, channel, True)
                return
            if <size_t>size < room and not link.unread:
                link.readable = link.hung_up
                break
        elif size < 0 and errno == EAGAIN:
            link.readable = link.unread or link.hung_up
            break
        elif size == 0 or errno != EINTR:
            edge_close_peer(self, peer, channel, False)
            return


cdef void edge_write(Edge self) noexcept nogil:
    # Hand the next group to the writer if that is idle.
    cdef uint64_t position = 0
    cdef const char *data = NULL
    cdef bint sync = False
    cdef size_t size
    if self.writing:
        return
    size = log_drain(self.log, &position, &data, &sync)
    if size:
        self.writing = True
        self.write_end = position + size
        self.profiled.handed_ns = profile_ns()
        profile_after(&self.profiled, DOING_APPEND)
        writer_submit(self.writer, position, data, size, sync)
        profile_after(&self.profiled, DOING_SEND)   # it wakes the writer


cdef void edge_send_peers(Edge self) noexcept nogil:
    cdef int peer, channel
    for peer in range(1, self.peers + 1):
        for channel in range(CHANNELS):
            if self.links[peer][channel].file >= 0 and not self.links[peer][channel].blocked:
                edge_send_peer(self, peer, channel)


cdef void edge_send_peer(Edge self, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Socket *link = &self.links[peer][channel]
    cdef const char *data = NULL
    cdef size_t size = log_output(self.log, peer, channel, &data)
    cdef ssize_t sent
    cdef int more
    while size:
        more = MSG_MORE if size < log_output_bytes(self.log, peer, channel) else 0   # or a header alone wakes the peer
        profile_after(&self.profiled, DOING_OTHER)
        sent = sock_send(link, data, size, more, self.records)
        profile_after(&self.profiled, DOING_SEND)
        self.profiled.send_calls += 1
        if sent >= 0:
            self.profiled.send_bytes += sent
            log_sent(self.log, peer, channel, sent)
            size = log_output(self.log, peer, channel, &data)
        elif errno == EAGAIN:
            link.blocked = 1
            return
        elif errno != EINTR:
            edge_close_peer(self, peer, channel, False)
            return


cdef void edge_close_peer(Edge self, uint32_t peer, uint32_t channel, bint refused) noexcept nogil:
    with gil:
        edge_end_link(self, peer, channel)
        self._lost.append((peer, channel, refused))


cdef int edge_end_link(Edge self, uint32_t peer, uint32_t channel) except -1:
    self.replica.close_peer(peer, channel)
    edge_remove(self.epoll, self.links[peer][channel].file)   # closing does not, while a duplicate is open
    close(sock_release(&self.links[peer][channel]))
    return 0


include "member.pxi"
include "serve.pxi"
include "lending.pxi"
include "owners.pxi"
