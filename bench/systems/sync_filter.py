"""An emulated disk for a program that no preloaded library reaches, such as etcd, which is written in Go.

The kernel passes the syncs of that child to this process, which only waits: see seccomp_unotify(2).
"""

import ctypes
import fcntl
import os
import platform
import select
import struct
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}  # the numbers of seccomp, fsync and fdatasync
PR_SET_TIMERSLACK, PR_SET_NO_NEW_PRIVS = 29, 38
SET_MODE_FILTER = 1
NEW_LISTENER, WAIT_KILLABLE_RECV = 8, 32  # without the second, each signal of Go's scheduler would begin a sync anew
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
RECEIVE, SEND = 0xC0502100, 0xC0182101
NOTICE_BYTES, ID_BYTES, ANSWER_BYTES = 80, 8, 24
SYNCS_MAX = 8  # of one process at a time


def launch[T](start: Callable[[], T], sync_ms: float) -> T:
    """Call `start`; the syncs of the processes that it starts take so long, or with 0 are real. Raises OSError."""
    if not sync_ms:
        return start()
    with ThreadPoolExecutor(1) as thread:  # a filter stays with its thread, and passes to what that starts
        listener = thread.submit(_install).result()
        threading.Thread(target=_answer, args=(listener, sync_ms / 1000), daemon=True).start()
        return thread.submit(start).result()


def obstacle() -> str:
    """Return why this kernel can't pass syncs on, or ""."""
    try:
        launch(lambda: None, 1)
    except OSError as error:
        return f"it needs seccomp of Linux 5.19, on x86-64 or ARM64 ({error})"
    return ""


def _install() -> int:
    # Returns the descriptor at which the syncs of this thread and its children arrive.
    if platform.machine() not in CALLS:
        raise OSError(f"this is {platform.machine()}")
    seccomp, fsync, fdatasync = CALLS[platform.machine()]
    steps = [
        (LOAD, 0, 0, 0), (JUMP_IF_EQUAL, 2, 0, fsync), (JUMP_IF_EQUAL, 1, 0, fdatasync), (RETURN, 0, 0, ALLOW),
        (RETURN, 0, 0, NOTIFY),
    ]  # fmt: skip
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    libc, program = ctypes.CDLL(None, use_errno=True), struct.pack("HP", len(steps), ctypes.addressof(code))
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    if (listener := libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, program)) < 0:
        raise OSError(os.strerror(ctypes.get_errno()))
    return int(listener)


def _answer(listener: int, sync_s: float) -> None:
    # Runs until the last process with the filter has ended.
    def finish(call: bytes, due: float) -> None:
        time.sleep(max(0.0, due - time.monotonic()))
        with suppress(FileNotFoundError):  # its caller was killed
            fcntl.ioctl(listener, SEND, bytearray(call.ljust(ANSWER_BYTES, b"\0")))

    ctypes.CDLL(None).prctl(PR_SET_TIMERSLACK, 1, 0, 0, 0)  # by default, the kernel lets a timer be 50 us late
    events = select.poll()
    events.register(listener, select.POLLIN)
    with ThreadPoolExecutor(SYNCS_MAX) as pool:
        while not events.poll()[0][1] & select.POLLHUP:
            due, notice = time.monotonic() + sync_s, bytearray(NOTICE_BYTES)
            with suppress(FileNotFoundError, InterruptedError):
                fcntl.ioctl(listener, RECEIVE, notice)
                pool.submit(finish, bytes(notice[:ID_BYTES]), due)
    os.close(listener)
