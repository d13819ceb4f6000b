"""Statistics of glibc's allocator; other libraries have no mallinfo2(3), and glibc has it since 2.33."""

import ctypes

import pytest


class Mallinfo(ctypes.Structure):
    """The result of mallinfo2(3)."""

    _fields_ = [
        (name, ctypes.c_size_t)
        for name in "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost".split()
    ]


def mallinfo() -> Mallinfo:
    """Return all statistics; they are zero under AddressSanitizer, which has its own allocator."""
    ask = getattr(ctypes.CDLL(None), "mallinfo2", None)
    if ask is None:
        pytest.skip("no mallinfo2")  # glibc has it since 2.33; nothing else reports the allocated bytes
    ask.restype = Mallinfo
    info: Mallinfo = ask()
    return info


def in_use() -> int:
    """Return the allocated bytes; unlike resident memory, they don't depend on neighbouring blocks."""
    info = mallinfo()
    used: int = info.uordblks + info.hblkhd
    return used
