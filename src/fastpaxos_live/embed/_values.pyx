# cython: language_level=3, boundscheck=False, wraparound=False
"""The work for each value of an embedded log; _values.pyi documents it.

Threads share these objects without a lock. Compiled code keeps the GIL until it allocates an object or calls Python
code, so no test of a shared field is separated from its change by either.
"""
import logging
from asyncio import wrap_future
from collections import deque
from concurrent.futures import Future, _base as states
from threading import Condition, get_ident

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy
from posix.time cimport CLOCK_MONOTONIC_COARSE, clock_gettime, timespec

from ..spec import limits
from .errors import Busy, Ended, Fenced, Skipped

# A bundle is the u32 count of its values. Each has a u32 size, a u64 epoch if that has HAS_EPOCH, and its bytes.
cdef enum:
    COUNT_BYTES = 4
    SIZE_BYTES = 4
    EPOCH_BYTES = 8
    HAS_EPOCH = 1 << 30

cdef Py_ssize_t value_max = limits.VALUE_BYTES_MAX
cdef Py_ssize_t value_cost = 1024         # bytes that a request counts in addition to its value
cdef Py_ssize_t waiting_max = 64 << 20    # of the requests of an Intake that have not ended
cdef Py_ssize_t bundle_values = 1024
cdef Py_ssize_t bundle_bytes = 256 << 10  # a longer value has an entry of its own
VALUE_COST, WAITING_BYTES_MAX = value_cost, waiting_max
BUNDLE_VALUES_MAX, BUNDLE_BYTES_MAX = bundle_values, bundle_bytes
ENTRY_BYTES_MAX = COUNT_BYTES + SIZE_BYTES + EPOCH_BYTES + value_max

cdef object FINISHED = states.FINISHED, PENDING = states.PENDING, RUNNING = states.RUNNING


cpdef uint64_t now_ns() noexcept:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC_COARSE, &now)
    return <uint64_t>now.tv_sec * 1_000_000_000 + now.tv_nsec


cdef class Request:
    """The fields of a Future, under the names that `concurrent.futures.wait` and `asyncio` use, and its value.

    Until the Condition exists, no thread waits, and the state changes without it. From then on Future's methods do all.
    """
    cdef public object _state, _result, _exception
    cdef object condition
    cdef list callbacks, waiters
    cdef Intake intake   # against whose limit it counts, until it ends
    cdef Py_ssize_t cost
    cdef bytes value     # until it is in an entry
    cdef uint64_t epoch
    cdef bint has_epoch, wants_reply

    def __cinit__(self):
        self._state = PENDING

    @property
    def _condition(self):
        if self.condition is None:
            made = Condition()
            if self.condition is None:   # else another thread was quicker
                self.condition = made
        return self.condition

    @property
    def _waiters(self):
        if self.waiters is None:   # the caller holds the Condition
            self.waiters = []
        return self.waiters

    @property
    def _done_callbacks(self):
        return self.callbacks or ()

    def done(self):
        return self._state is not PENDING and self._state is not RUNNING

    def result(self, timeout=None):
        if self._state is FINISHED and self._exception is None:
            return self._result
        self.check_wait(timeout)
        return Future.result(self, timeout)

    def exception(self, timeout=None):
        if self._state is FINISHED:
            return self._exception
        self.check_wait(timeout)
        return Future.exception(self, timeout)

    cdef int check_wait(self, timeout) except -1:
        if self.intake is not None and self.intake.thread == get_ident() and timeout != 0 and not self.done():
            raise RuntimeError("a callback can't wait for the log, whose thread it holds up: use add_done_callback")
        return 0

    def cancel(self):
        if not Future.cancel(self):
            return False
        if self.intake is not None:   # it keeps its place in the queue, but not its value
            self.intake.bytes -= self.cost - value_cost
            self.cost, self.value = value_cost, b""
        return True

    def add_done_callback(self, fn):
        cdef list first = [fn]
        if self._state is not PENDING and self._state is not RUNNING:
            self.call(fn)
        elif self.callbacks is None:
            self.callbacks = first
        else:
            self.callbacks.append(fn)

    def __await__(self):
        return wrap_future(self).__await__()

    cdef int call(self, fn) except -1:
        try:
            fn(self)
        except Exception:
            logging.getLogger("concurrent.futures").exception("exception calling callback for %r", self)
        return 0

    cdef void release(self) noexcept:
        if self.intake is not None:
            self.intake.bytes -= self.cost
            self.intake = None

    cdef bint begin(self) except -1:
        # Returns False if it was cancelled.
        if self.condition is None:
            self._state = RUNNING
        elif not self.set_running_or_notify_cancel():
            self.release()
            return False
        return True

    cdef int end(self, result, error) except -1:
        self.release()
        if self.condition is None:
            self._result, self._exception, self._state = result, error, FINISHED
            if self.callbacks is not None:
                for fn in self.callbacks:
                    self.call(fn)
        elif error is None:
            self.set_result(result)
        else:
            self.set_exception(error)
        self.callbacks = None
        return 0

    def settle(self, result=None, error=None):
        if self.intake is not None and (self._state is RUNNING or self.begin()):
            self.end(result, error)

    def abandon(self):
        if self.intake is not None:
            self.settle(None, Ended.after(self.intake.cause))

    def skip(self, number):
        if not self.wants_reply:
            self.settle(number)
        elif self.has_epoch:
            self.settle(None, Skipped("a snapshot has replaced the value, which may have been applied or fenced"))
        else:
            self.settle(None, Skipped("the value was applied, but this member got a snapshot in its place"))


class Result(Request, Future):
    pass


cdef object result_type = Result


@cython.final
cdef class Intake:
    cdef public bint is_awake
    cdef public object thread, cause
    cdef object waiting, wake
    cdef Py_ssize_t bytes
    cdef bint is_closed

    def __init__(self, wake):
        self.waiting, self.wake = deque(), wake

    def __len__(self):
        return len(self.waiting)

    def add(self, value, bint wants_reply=False, epoch=None):
        cdef Request one = Request.__new__(result_type)
        cdef bint is_too_long
        if not isinstance(value, (bytes, bytearray, memoryview)):
            raise TypeError(f"a value is bytes, not {type(value).__name__}")
        if epoch is not None:
            if not isinstance(epoch, int) or isinstance(epoch, bool):
                raise TypeError(f"an epoch is an int, not {type(epoch).__name__}")
            if not 0 <= epoch < 1 << 64:
                raise ValueError(f"{epoch} is no epoch")
            one.epoch, one.has_epoch = epoch, True
        is_too_long = (value.nbytes if type(value) is memoryview else len(value)) > value_max
        one.value = b"" if is_too_long else value if type(value) is bytes else bytes(value)   # a copy, if it can change
        one.wants_reply, one.cost = wants_reply, len(one.value) + value_cost
        append = self.waiting.append
        if self.is_closed:
            error = Ended.after(self.cause)
        elif is_too_long or len(one.value) > value_max:
            error = ValueError(f"a value has at most {value_max} bytes")
        elif self.bytes + one.cost > waiting_max:
            error = Busy(f"{waiting_max} bytes wait already")
        else:
            one.intake = self
            self.bytes += one.cost
            append(one)
            if not self.is_awake:
                self.is_awake = True
                try:
                    self.wake()
                except BaseException:   # such as KeyboardInterrupt; the next value must try again
                    self.is_awake = False
                    raise
            return one
        one.value = None
        one.end(None, error)
        return one

    def join(self):
        cdef list taken = []
        cdef Request one
        cdef Py_ssize_t size = COUNT_BYTES, more
        while self.waiting:
            one = self.waiting[0]
            more = SIZE_BYTES + EPOCH_BYTES * one.has_epoch + len(one.value)
            if taken and (len(taken) == bundle_values or size + more > bundle_bytes):
                break
            self.waiting.popleft()
            if one.begin():
                taken.append(one)
                size += more
        if not taken:
            return None
        one = taken[0]
        if len(taken) > 1 or one.has_epoch:
            return bundle_of(taken, size), True, taken
        body, one.value = one.value, None
        return body, False, taken

    def take_all(self):
        return [self.waiting.popleft() for _ in range(len(self.waiting))]

    def close(self):
        self.is_closed = True
        for one in self.take_all():
            one.abandon()


cdef bytes bundle_of(list requests, Py_ssize_t size):
    cdef bytes bundle = PyBytes_FromStringAndSize(NULL, size)
    cdef char *at = PyBytes_AS_STRING(bundle)
    cdef uint32_t head = len(requests)
    cdef Request one
    memcpy(at, &head, COUNT_BYTES)
    at += COUNT_BYTES
    for one in requests:
        head = len(one.value) | HAS_EPOCH * one.has_epoch
        memcpy(at, &head, SIZE_BYTES)
        at += SIZE_BYTES
        if one.has_epoch:
            memcpy(at, &one.epoch, EPOCH_BYTES)
            at += EPOCH_BYTES
        memcpy(at, PyBytes_AS_STRING(one.value), len(one.value))
        at += len(one.value)
        one.value = None
    return bundle


@cython.final
cdef class Values:
    cdef readonly uint32_t left
    cdef bytes data
    cdef Py_ssize_t at   # of the next value
    cdef bint is_bundle
    cdef uint64_t last, epoch
    cdef list results
    cdef list places     # after `take`, for each future: that of its value in the batch, or why it has none

    def __init__(self, bytes data not None, Py_ssize_t start, bint is_bundle, uint64_t last, uint64_t epoch, results):
        self.data, self.at, self.is_bundle, self.last, self.epoch = data, start, is_bundle, last, epoch
        self.results = list(results)
        self.left = not is_bundle
        if is_bundle and 0 <= start <= len(data) - COUNT_BYTES:
            memcpy(&self.left, PyBytes_AS_STRING(data) + start, COUNT_BYTES)
            self.at += COUNT_BYTES

    cdef bytes next(self, uint64_t *epoch):
        # Returns None if the bytes are no value. No member writes such a bundle, and all would end it at that place.
        cdef const char *data = PyBytes_AS_STRING(self.data)
        cdef Py_ssize_t end = len(self.data), at = self.at + SIZE_BYTES
        cdef uint32_t head = 0
        if not self.is_bundle:
            return self.data[self.at:]
        if at > end:
            return None
        memcpy(&head, data + self.at, SIZE_BYTES)
        if head & HAS_EPOCH:
            head, at = head ^ HAS_EPOCH, at + EPOCH_BYTES
            if at <= end:
                memcpy(epoch, data + at - EPOCH_BYTES, EPOCH_BYTES)
        if at + head > end:
            return None
        self.at = at + head
        return PyBytes_FromStringAndSize(data + at, head)

    def deliver(self, on_value, uint64_t until_ns):
        cdef uint64_t epoch
        cdef Py_ssize_t index
        cdef Request own
        while self.left:
            epoch = self.epoch
            value = self.next(&epoch)
            if value is None:
                self.left = 0
                return
            index = len(self.results) - self.left
            own = self.results[index] if index >= 0 else None
            self.left -= 1   # before the call, which may take a snapshot
            number = self.last - self.left
            if epoch == self.epoch:
                reply = on_value(number, value)
                if own is not None:
                    own.end(reply if own.wants_reply else number, None)
            elif own is not None:
                own.end(None, self.fenced(epoch))
            if now_ns() >= until_ns:
                return

    cdef object fenced(self, uint64_t epoch):
        return Fenced(f"the value was for epoch {epoch}, and the log has reached epoch {self.epoch}")

    def take(self, list batch not None):
        cdef uint64_t epoch
        self.places = []
        while self.left:
            epoch = self.epoch
            value = self.next(&epoch)
            if value is None:
                self.left = 0
                return
            if self.left <= len(self.results):
                self.places.append(len(batch) if epoch == self.epoch else self.fenced(epoch))
            self.left -= 1
            if epoch == self.epoch:
                batch.append((self.last - self.left, value))

    def end(self, list replies):
        cdef uint64_t number = self.last - len(self.results)
        cdef Request own
        for own, place in zip(self.results, self.places):
            number += 1
            if type(place) is not int:
                own.end(None, place)
            elif own.wants_reply:
                own.end(None if replies is None else replies[place], None)
            else:
                own.end(number, None)

    def rest(self):
        return (<object>self.left).to_bytes(COUNT_BYTES, "little") + self.data[self.at:] if self.left else b""

    def abandon(self):
        for one in self.results:
            one.abandon()
