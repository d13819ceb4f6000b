from collections.abc import Callable
from enum import IntEnum

from ..interface import View

class Limit(IntEnum):
    WITHIN = 0
    STEPS = 1
    MEMORY = 2
    TIME = 3
    CALLS = 4
    BROKEN = 5

class LuaError(Exception): ...
class Exceeded(Exception): ...

class Interpreter:
    """A Lua state. A function is a number, valid until it is released. Each method may raise Exceeded."""

    steps: int  # of all runs so far; the owner may reset it
    steps_max: int  # of the next run
    deadline: float  # by the clock; the owner sets it to 0 for a new budget
    is_overdue: Callable[[], bool] | None  # asked in place of the clock
    direct: object  # see core/replica/direct.pyx

    def __init__(
        self,
        steps_max: int,
        memory_max: int,
        seconds_max: float,
        seed: int,
        clock: Callable[[], float] | None,
        log: Callable[[int, bytes], None] | None,
    ) -> None: ...
    def compile(self, source: bytes, name: bytes) -> int:
        """Return the function of a chunk. Raises LuaError."""

    def release(self, function: int) -> None: ...
    def load(self, function: int, register: Callable[[bytes, int, bytes | None, bytes], bytes]) -> None:
        """Run a library. Raises LuaError.

        `register` gets the name, function, description and flags (each ends in a comma) of a function, and returns
        the text of an error, or nothing.
        """

    def run(self, function: int, name: bytes, is_callback: bool, args: list[bytes], keys: int, view: View) -> bytes:
        """Run a script, or the callback of a function, for a request; return its reply."""

def checksum(data: bytes) -> int:
    """Return `codec.crc64.crc64`, fast enough for the payload of all libraries."""
