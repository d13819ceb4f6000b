# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, auto_pickle=False
"""What a hub does for each message, change and subscription, without Python's interpreter.

The state stays in the hub's objects. Each function here does what the method that it names does, counts the same work,
and leaves unusual cases to that method. A hub on the reference core never comes here, so equal traces check this.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.dict cimport PyDict_GetItem
from cpython.object cimport PyObject
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport free
from libc.string cimport memcpy, memset, strlen

from ... import interfaces
from . import audience, channels, keyspace, outlets, patterns, tracking

include "../../core/base/all.pxi"
include "../../generated/formats.pxi"
include "../../generated/levels.pxi"
include "../../generated/operations.pxi"
include "../../generated/events.pxi"
include "../../generated/pushes.pxi"
include "../../generated/types.pxi"
include "../../core/codec/integer.pyx"
include "../../core/codec/reply.pyx"
include "../../core/codec/glob.pyx"
include "../../core/codec/ops.pyx"
include "../../core/replica/notice.pyx"

cdef object new_record = tuple.__new__
cdef int CHANNEL = audience.CHANNEL, PATTERN = audience.PATTERN, SHARD = audience.SHARD
cdef int64_t COUNT_WORK = audience.COUNT_WORK


@cython.final
cdef class CompiledHub:
    """See _compiled.pyi."""
    cdef object hub, replica, outlets, audience, patterns, channels, keyspace, tracking
    # Their containers that are never replaced.
    cdef tuple receivers, totals
    cdef dict keepers, listeners, modes, by_prefix, pattern_lengths, prefix_lengths
    cdef object notices, under_way, table
    # As they were when one of their methods last ran in this step.
    cdef bint is_delivering, is_swapping
    cdef set events
    cdef str letters
    cdef object counter       # `count`, as the core gets it
    cdef int64_t work         # for pushes, which `Outlets.work` lacks yet
    cdef int64_t matched      # for patterns, which `Patterns.work` lacks yet
    cdef int64_t most         # the sum of those two attributes at which the step ends
    cdef int64_t left         # how far they are from that
    cdef int64_t share        # the work for which a delivery does not pause
    cdef Buf text             # the push that is being made

    def __init__(self, hub):
        self.hub, self.replica, self.outlets, self.audience = hub, hub.replica, hub.outlets, hub.audience
        self.channels, self.keyspace, self.tracking = hub.channels, hub.keyspace, hub.tracking
        self.patterns, self.receivers, self.totals = hub.audience.patterns, hub.channels.receivers, hub.audience.totals
        self.listeners, self.modes, self.by_prefix = hub.outlets.listeners, hub.tracking.modes, self.patterns.by_prefix
        self.under_way, self.table, self.counter = hub.channels.under_way, hub.tracking.table, self.count
        self.pattern_lengths, self.prefix_lengths = <dict>self.patterns.lengths, <dict>self.tracking.lengths
        self.notices, self.keepers = hub.notices, hub.history.keepers

    def __dealloc__(self):
        free(self.text.data)

    def count(self, bytes channel not None, int flags):
        cdef int64_t receivers = (<dict>self.totals[SHARD if flags & PUBLISH_SHARD else CHANNEL]).get(channel, 0)
        cdef dict totals = <dict>self.totals[PATTERN]
        cdef int64_t work = 0, before
        if totals and not flags & PUBLISH_SHARD:
            before = self.audience.matched
            found = matching(self, channel, totals, <int64_t>audience.MATCHING_WORK_MAX - before, &work)
            if found is None:
                return self.audience.count(channel, flags)
            if not before:
                self.audience.begin_turn()
            for text in found:
                receivers += <int64_t>totals[text]
            self.audience.matched = before + work
            self.patterns.work += work
        return receivers, COUNT_WORK + <int64_t>self.audience.receiver_work * receivers + work

    def step(self, int64_t work, int64_t share):
        cdef bytes packed = b"" if self.notices else self.replica.drain_packed_notices()
        cdef const char *at = packed
        cdef const char *end = at + len(packed)
        self.most, self.share = self.outlets.work + self.patterns.work + work, share
        self.look()
        while at < end and not self.is_delivering and self.work + self.matched < self.left and self.take_packed(at):
            at += notice_size(at)
        if at < end:
            self.notices += notices_unpack(at, end)
        while (self.is_delivering or self.notices) and self.work + self.matched < self.left:
            if self.is_delivering:
                self.leave_to(self.channels.proceed, (share,))
                continue
            kind, conn, detail, database, key, data = notice = self.notices.popleft()
            if not self.take(kind, conn, detail, database, key, data):
                self.leave_to(self.hub.take, notice)
        self.settle()
        if self.text.capacity > GATHERED_BYTES_MAX:
            buf_leave(&self.text)
        if self.is_delivering or self.notices or self.tracking.to_broadcast or self.table and is_too_large(self):
            return False
        flush(self)
        return not self.outlets.were_cut

    def change(self, conn, int resp, bytes name not None, bint is_new):
        return change_subscription(self, conn, resp, name, is_new)

    cdef bint take_packed(self, const char *at) except -1:
        cdef const char *key = at + sizeof(Notice)
        cdef Notice one
        memcpy(&one, at, sizeof(Notice))
        return self.take(
            one.kind, one.conn, one.detail, one.database, key[:one.key_size], (key + one.key_size)[:one.data_size])

    cdef bint take(self, int kind, uint32_t conn, int detail, int database, bytes key, bytes data) except -1:
        # `Hub.take`. Return False, and do nothing, for an unusual notice.
        if kind == NOTICE_MESSAGE:
            if self.keepers:
                self.hub.history.add(key, data, SHARD if detail & PUBLISH_SHARD else CHANNEL)
            deliver(self, key, data, SHARD if detail & PUBLISH_SHARD else CHANNEL)
        elif kind == NOTICE_CHANGE and not WITHOUT_KEY[<uint8_t>detail] and not self.is_swapping:
            if self.modes and detail != EVENT_NEW:
                track_change(self, conn, key)
            if self.events and detail in self.events:
                deliver_event(self, detail, database, key)
        else:
            return kind == NOTICE_OPERATION and track_operation(self, conn, detail, data)
        return True

    cdef int look(self) except -1:
        self.left = self.most - <int64_t>self.outlets.work - <int64_t>self.patterns.work
        self.is_delivering, self.is_swapping = self.under_way, self.modes and self.tracking.is_swapping
        self.events, self.letters = self.keyspace.events, self.keyspace.letters
        return 0

    cdef int leave_to(self, method, arguments) except -1:
        # Call a method that counts work. It may even take a step of its own.
        cdef int64_t most = self.most
        self.settle()
        method(*arguments)
        self.most = most
        return self.look()

    cdef int settle(self) except -1:
        self.outlets.work += self.work
        self.patterns.work += self.matched
        self.work = self.matched = 0
        return 0


include "outlets.pxi"
include "patterns.pxi"
include "channels.pxi"
include "tracking.pxi"
