# cython: language_level=3, boundscheck=False, wraparound=False, auto_pickle=False
"""The sockets of a proxy, in one epoll set; _proxy.pyi documents it."""

import os
from ssl import SSLWantReadError, SSLWantWriteError

cimport cython
from cpython.memoryview cimport PyMemoryView_FromMemory
from cpython.buffer cimport PyBUF_READ, PyBUF_WRITE
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdint cimport uint32_t, uint64_t
from posix.time cimport CLOCK_MONOTONIC, clock_gettime, timespec

from ...proxy._relay cimport Port, Relay

cdef extern from "<sys/epoll.h>" nogil:
    ctypedef union epoll_data_t:
        int fd
    cdef struct epoll_event:
        uint32_t events
        epoll_data_t data
    enum: EPOLLIN, EPOLLOUT, EPOLLERR, EPOLLHUP, EPOLL_CTL_ADD, EPOLL_CTL_MOD, EPOLL_CTL_DEL, EPOLL_CLOEXEC
    int epoll_create1(int flags)
    int epoll_ctl(int epoll, int operation, int file, epoll_event *event)
    int epoll_wait(int epoll, epoll_event *events, int most, int timeout_ms)

cdef extern from "<sys/socket.h>" nogil:
    enum: MSG_NOSIGNAL, SHUT_WR
    ssize_t recv(int file, void *data, size_t size, int flags)
    ssize_t send(int file, const void *data, size_t size, int flags)
    int shutdown(int file, int how)

cdef enum:
    EVENTS_MAX = 256
    CHUNK_BYTES = 256 << 10   # of one read at most, and of one write with TLS
    STAY_NS = 5_000_000       # of a turn: a return to the event loop costs more than a request
    LINGER_MS = 2             # that a turn waits for the next event
    BLOCKED = -1
    FAILED = -2


@cython.final
cdef class Socket:
    cdef object sock
    cdef Port port
    cdef int file
    cdef uint32_t events   # that epoll reports; 0: it is not in the set
    cdef bint has_tls, is_shut
    cdef bint has_ended    # the other side has closed it

    cdef ssize_t read(self, char *data, size_t room) except -3:
        cdef ssize_t size = 0, more = 1
        if not self.has_tls:
            size = recv(self.file, data, min(room, CHUNK_BYTES), 0)
            return size if size >= 0 else BLOCKED if errno in (EAGAIN, EINTR) else FAILED
        try:
            while more and size < <ssize_t>min(room, CHUNK_BYTES // 2):   # each call takes a whole record
                more = self.sock.recv_into(PyMemoryView_FromMemory(data + size, CHUNK_BYTES - size, PyBUF_WRITE))
                size += more
        except (SSLWantReadError, SSLWantWriteError):
            return size or BLOCKED
        except OSError as error:
            self.port.reason = str(error)
            return size or FAILED
        return size

    cdef ssize_t write(self, const char *data, size_t size) except -3:
        cdef ssize_t sent
        if not self.has_tls:
            sent = send(self.file, data, size, MSG_NOSIGNAL)
            return sent if sent >= 0 else BLOCKED if errno in (EAGAIN, EINTR) else FAILED
        try:
            return self.sock.send(PyMemoryView_FromMemory(<char *>data, min(size, CHUNK_BYTES), PyBUF_READ))
        except (SSLWantReadError, SSLWantWriteError):
            return BLOCKED
        except OSError:
            return FAILED


@cython.final
cdef class ProxyEdge:
    cdef readonly int epoll
    cdef Relay relay
    cdef object linger
    cdef list sockets   # by descriptor
    cdef char chunk[CHUNK_BYTES]

    def __init__(self, Relay relay not None, linger):
        self.relay, self.linger, self.sockets, self.epoll = relay, linger, [], epoll_create1(EPOLL_CLOEXEC)
        if self.epoll < 0:
            raise OSError(errno, os.strerror(errno))

    def add(self, sock, Port port not None):
        cdef Socket one = Socket()
        one.sock, one.port, one.file, one.has_tls = sock, port, sock.fileno(), hasattr(sock, "do_handshake")
        self.sockets += [None] * (one.file + 1 - len(self.sockets))
        self.sockets[one.file] = port.socket = one
        port.connected()

    def turn(self):
        cdef epoll_event events[EVENTS_MAX]
        cdef uint64_t until = now_ns() + STAY_NS
        cdef int count, i, timeout_ms = 0
        self.relay.is_in_turn, self.relay.has_called = True, False
        try:
            while True:
                self.flush()
                with nogil:
                    count = epoll_wait(self.epoll, events, EVENTS_MAX, timeout_ms)
                for i in range(count):
                    self.take(self.sockets[events[i].data.fd], events[i].events)
                self.flush()
                if count <= 0 or self.relay.has_called or now_ns() >= until:
                    return
                timeout_ms = LINGER_MS
        finally:
            self.relay.is_in_turn = False

    cdef int take(self, Socket one, uint32_t events) except -1:
        cdef ssize_t size
        cdef size_t room
        if events & EPOLLOUT:
            self.send_output(one)
        if one.port.is_closed or not events & (EPOLLIN | EPOLLERR | EPOLLHUP):
            return 0
        one.port.is_readable = True
        room = one.port.room()
        if not room and not (one.port.has_ended and events & (EPOLLERR | EPOLLHUP)):   # since this event was reported
            return self.send_output(one)
        size = FAILED if one.port.has_ended else one.read(self.chunk, room)
        one.port.is_readable = False
        one.has_ended |= size in (0, FAILED)
        if size > 0:
            one.port.received(self.chunk, size)
        elif size == 0:
            one.port.ended()
        elif size == FAILED:
            one.port.abort()
        return 0

    cpdef flush(self):
        cdef list touched = self.relay.touched
        cdef bint was_in_turn = self.relay.is_in_turn
        cdef Py_ssize_t i = 0
        cdef Port port
        cdef Socket one
        self.relay.is_in_turn = True
        try:
            while i < len(touched):   # sending may touch more
                port = touched[i]
                port.is_touched, i = False, i + 1
                if (one := port.socket) is not None:
                    self.send_output(one)
        finally:
            del touched[:i]
            self.relay.is_in_turn = was_in_turn

    cdef int send_output(self, Socket one) except -1:
        # Send what the socket takes, and follow the state of its port.
        cdef Port port = one.port
        cdef const char *data
        cdef size_t size
        cdef ssize_t sent = 0
        while sent >= 0 and (size := port.unsent(&data)):
            sent = one.write(data, size)
            if sent > 0:
                port.sent(sent)
        if sent == FAILED:
            port.abort()
        if port.is_closed:
            self.listen(one, 0)
            if port.socket is not None:
                self.sockets[one.file] = port.socket = None
                if port.is_closing and not one.has_ended:
                    self.linger(one.sock.detach(), not port.is_muted)
                one.sock.close()
            return 0
        if port.is_finished and sent >= 0 and not one.is_shut:
            one.is_shut = True
            shutdown(one.file, SHUT_WR)
        return self.listen(one, (EPOLLIN if port.room() else 0) | (EPOLLOUT if sent == BLOCKED else 0))

    cdef int listen(self, Socket one, uint32_t events) except -1:
        # A socket that wants no event leaves the set, which would report its hang-up again and again.
        cdef epoll_event event
        cdef int operation = EPOLL_CTL_DEL if not events else EPOLL_CTL_MOD if one.events else EPOLL_CTL_ADD
        if events != one.events:
            event.events, event.data.fd, one.events = events, one.file, events
            if epoll_ctl(self.epoll, operation, one.file, &event):
                one.events = 0
                one.port.abort()
        return 0


cdef inline uint64_t now_ns() noexcept:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return <uint64_t>now.tv_sec * 1_000_000_000 + now.tv_nsec
