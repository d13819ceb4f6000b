"""Starts the watcher of this process (`watcher_program.py`), and tells it where the peers are.

The thread that runs the core holds a robust mutex. The kernel hands that on when the thread ends or executes another
program, and before it frees the memory: sockets close only after that, which takes over 100 ms for each GiB.
"""

import asyncio
import ctypes
import marshal
import mmap
import os
import subprocess
import sys
from contextlib import suppress

import structlog

from ...peers.tokens import message_of
from ..sockets import Endpoint
from . import watcher_program as program

log = structlog.get_logger()

CHECK_S = 1.0  # between two looks whether it still runs
STARTS_MAX = 10
ENDPOINTS_MAX = 8  # of one peer
_PROCESS_SHARED = _ROBUST = 1  # of <pthread.h>, in glibc and musl
_CLOSE_ON_EXEC = 1  # MFD_CLOEXEC

_locked: list[mmap.mmap] = []  # the C library and the kernel refer to a locked mutex, so its memory must stay


def reap_earlier() -> None:
    """Remove what is left of the watchers of earlier runs. They must be the only children of this process."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def memory_file() -> int:
    """Return the descriptor of a new file in memory. Some builds of Python have no os.memfd_create."""
    if (file := int(ctypes.CDLL(None, use_errno=True).memfd_create(b"watcher", _CLOSE_ON_EXEC))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return file


def _lock_for_good(shared: mmap.mmap) -> None:
    libc, mutex, attributes = ctypes.CDLL(None), program.mutex_in(shared), ctypes.create_string_buffer(64)
    _locked.append(shared)
    if code := (
        libc.pthread_mutexattr_init(attributes)
        or libc.pthread_mutexattr_setpshared(attributes, _PROCESS_SHARED)
        or libc.pthread_mutexattr_setrobust(attributes, _ROBUST)
        or libc.pthread_mutex_init(mutex, attributes)
        or libc.pthread_mutex_lock(mutex)
    ):
        raise OSError(code, os.strerror(code))


class Watcher:
    """The watcher of one token. Without it a failover only takes longer, so no method raises."""

    def __init__(self, loop: asyncio.AbstractEventLoop, token: bytes) -> None:
        self._loop, self._message = loop, message_of(token)
        self._endpoints: dict[int, list[Endpoint]] = {}  # by peer
        self._shared: mmap.mmap | None = None
        self._process: subprocess.Popen[bytes] | None = None
        self._file = self._starts = 0

    def set_endpoints(self, peer: int, endpoints: list[Endpoint]) -> None:
        """Say where a peer listens; nowhere, if it is not to get the token. Call this in the thread of the core."""
        is_first = not self._endpoints  # a cell of one needs no watcher
        self._endpoints[peer] = endpoints[:ENDPOINTS_MAX]
        if is_first:
            self._start()
        else:
            self._publish()

    def _start(self) -> None:
        try:
            self._file = memory_file()
            os.ftruncate(self._file, program.SHARED_BYTES)
            self._shared = mmap.mmap(self._file, program.SHARED_BYTES)
            self._publish()
            _lock_for_good(self._shared)
        except (OSError, AttributeError) as error:  # the C library may lack a function
            _warn(str(error))
        else:
            self._keep_running()

    def _publish(self) -> None:
        # This process may die at any moment, so the valid slot is never written.
        if self._shared is not None:
            endpoints = [(int(family), address) for each in self._endpoints.values() for family, address in each]
            data, slot = marshal.dumps((self._message, endpoints)), 1 - self._shared[program.INDEX_AT]
            self._shared[program.SLOTS_AT[slot] : program.SLOTS_AT[slot] + len(data)] = data
            self._shared[program.INDEX_AT] = slot

    def _keep_running(self) -> None:
        if self._process is None or self._process.poll() is not None:
            if self._starts == STARTS_MAX:
                _warn(f"it has ended {STARTS_MAX} times")
                return
            self._starts += 1
            try:
                # In a session of its own, so that a signal to this process group spares it.
                self._process = subprocess.Popen(
                    [sys.executable, "-I", "-S", program.__file__, str(self._file)], pass_fds=[self._file], cwd="/",
                    stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                    start_new_session=True)
            except (OSError, TypeError) as error:  # an embedded Python may know no executable
                _warn(str(error))
                return
        self._loop.call_later(CHECK_S, self._keep_running)


def _warn(reason: str) -> None:
    log.warning("no watcher: if this process dies as the master, the cell waits for its lease", reason=reason)
