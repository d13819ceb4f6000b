"""Whether the machine's wall clock has been set from a time server."""

import ctypes
from ctypes import c_byte, c_long, c_uint

ERROR_US_MAX = 16_000_000  # the kernel's estimate of the error at a boot, until a time service lowers it


class _Timex(ctypes.Structure):
    # The beginning of `struct timex` of adjtimex(2), and more than enough space for the rest.
    _fields_ = [("modes", c_uint), ("offset", c_long), ("freq", c_long), ("maxerror", c_long), ("rest", c_byte * 256)]


def is_unsynchronised() -> bool:
    """Return whether the kernel says so; False if it refuses to say.

    Like `timedatectl`, this goes by the estimated error. chrony may leave the flag STA_UNSYNC set for good.
    """
    state = _Timex()  # without modes, the call changes nothing and needs no privilege
    return bool(ctypes.CDLL(None).adjtimex(ctypes.byref(state)) >= 0 and state.maxerror >= ERROR_US_MAX)
