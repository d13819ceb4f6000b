"""The watcher: a process that waits until its replica has died, and then sends that one's token to the peers.

`watcher.py` starts it as a script, so that it stays small: it may import nothing but the standard library. Its
argument is the descriptor of the memory that both share.
"""

import ctypes
import errno
import marshal
import mmap
import select
import signal
import socket
import sys
import time
from contextlib import suppress

# The shared memory: a mutex, the index of the valid slot, and two slots. Each has a message and its receivers.
INDEX_AT = 128
SLOTS_AT = (256, 256 + (32 << 10))
SLOT_BYTES = 32 << 10
SHARED_BYTES = 256 + 2 * SLOT_BYTES

PATIENCE_S = 1.0  # by then the lease has ended anyway


def mutex_in(shared: mmap.mmap) -> ctypes.c_void_p:
    """Return the address of the mutex."""
    return ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(shared)))


def send(message: bytes, endpoints: list[tuple[int, tuple[object, ...]]]) -> None:
    """Send the message to each endpoint, on a connection of its own. One that is down delays no other."""
    connecting: dict[int, socket.socket] = {}
    poll, end = select.poll(), time.monotonic() + PATIENCE_S
    for family, address in endpoints:
        with suppress(OSError):
            sock = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            sock.connect_ex(address)
            connecting[sock.fileno()] = sock
            poll.register(sock, select.POLLOUT)
    while connecting and (left := end - time.monotonic()) > 0:
        for file, _ in poll.poll(left * 1000):
            poll.unregister(file)
            with connecting.pop(file) as sock, suppress(OSError):
                sock.send(message, socket.MSG_NOSIGNAL)


def main(file: int) -> None:
    """Wait for the mutex, which the replica never unlocks."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # a service manager signals all processes at once
        signal.signal(number, signal.SIG_IGN)
    "".encode("idna")  # a socket imports this codec when it first connects
    shared = mmap.mmap(file, SHARED_BYTES)
    if ctypes.CDLL(None).pthread_mutex_lock(mutex_in(shared)) == errno.EOWNERDEAD:
        at = SLOTS_AT[shared[INDEX_AT]]
        send(*marshal.loads(shared[at : at + SLOT_BYTES]))


if __name__ == "__main__":
    main(int(sys.argv[1]))
