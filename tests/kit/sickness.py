"""Makes real replicas sick, without privileges: wrong clocks, little memory, no processor, and lost packets."""

import ctypes
import os
import socket
import struct
import subprocess
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
import redis
from tests.kit import ROOT

from fastpaxos_live.testing import HOST, wait_until

PIDFD_GETFD, SO_ATTACH_FILTER = 438, 26
PIDFD_OPEN = 434  # some builds of Python have no os.pidfd_open
LOAD, LOAD_LENGTH, JUMP_IF_GREATER, RETURN, RANDOM = 0x20, 0x80, 0x25, 0x06, 0xFFFFF038  # of classic BPF
ALL = 0xFFFFFFFF
UNSYNCHRONISED_US = 16_000_000
SMALL_MACHINE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>
long sysconf(int name) {
    return name == _SC_PHYS_PAGES ? BYTES / getpagesize() : ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);
}
"""


class Clocks:
    """The wall clock of the processes that get `variables`."""

    def __init__(self, path, ahead_s):
        library, self._path = path.with_suffix(".so"), path
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, ROOT / "tests/cell/pauses_clock.c"], check=True)
        path.write_bytes(struct.pack("qq", ahead_s, 1_000_000))
        self.variables = {"LD_PRELOAD": str(library), "FPL_CLOCK": str(path)}

    def set(self, ahead_s):
        with self._path.open("r+b") as file:
            file.write(struct.pack("q", ahead_s))

    def boot(self, seconds_ago, error_us=UNSYNCHRONISED_US):
        """Pretend that the machine has booted then, with that estimate of its clock's error; -1: it gives none."""
        with self._path.open("r+b") as file:
            file.seek(16)
            file.write(struct.pack("qq", int(time.clock_gettime(time.CLOCK_BOOTTIME)) - seconds_ago, error_us))

    def synchronise(self):
        self.set(0)
        with self._path.open("r+b") as file:
            file.seek(24)
            file.write(struct.pack("q", 1000))


def small_machine(folder, size):
    """Return the variables for a process that believes its machine to have so many bytes of memory."""
    command = ["gcc", "-shared", "-fPIC", f"-DBYTES={size}L", "-o", folder / "small.so", "-xc", "-"]
    subprocess.run(command, input=SMALL_MACHINE, text=True, check=True)
    return {"LD_PRELOAD": str(folder / "small.so")}


def lead(cell, id):
    """Make that replica the master."""

    def leads():
        with suppress(redis.ResponseError):
            cell.client(cell.master()).execute_command("FAILOVER", "TO", HOST, cell.ports[id])
        return cell.master() == id

    wait_until(leads, f"r{id} as the master")
    return id


def causes(cell, id):
    return {value["kind"] for name, value in cell.info(id).items() if name.startswith("cause") and name != "causes"}


@contextmanager
def starved(cell, id):
    """Let a replica run for 5 ms in 100, as a processor quota does."""
    ended = threading.Event()

    def throttle():
        while not ended.wait(0.005):
            cell.pause(id)
            ended.wait(0.095)
            cell.resume(id)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def lose_packets(cell, share):
    """Let the last replica lose that share of the packets from its peers, which all dial it."""
    _filter(cell, (LOAD, 0, 0, RANDOM), (JUMP_IF_GREATER, 1, 0, int(share * ALL)))


def lose_large_packets(cell, size):
    """Let it lose those that are longer, as behind a link with too small an MTU."""
    _filter(cell, (LOAD_LENGTH, 0, 0, 0), (JUMP_IF_GREATER, 0, 1, size))


def _filter(cell, *test):
    # A packet is lost unless the test skips the next step.
    id, libc = cell.ids[-1], ctypes.CDLL(None)
    steps = *test, (RETURN, 0, 0, 0), (RETURN, 0, 0, ALL)
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    process, found = libc.syscall(PIDFD_OPEN, cell.pid(id), 0), 0
    for path in Path(f"/proc/{cell.pid(id)}/fd").iterdir():
        if path.is_socket() and (file := libc.syscall(PIDFD_GETFD, process, int(path.name), 0)) >= 0:
            with socket.socket(fileno=file) as copy:
                if copy.getsockname() == (HOST, cell.peer_ports[id]):
                    found, pointer = found + 1, struct.pack("HP", len(steps), ctypes.addressof(program))
                    copy.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, pointer)
    os.close(process)
    if not found:
        pytest.skip("this system does not allow pidfd_getfd")  # it needs ptrace, which containers may forbid
