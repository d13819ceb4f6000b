"""Operations on the bits of values: `run_x` executes `OP_X`. The first bit is the highest one of the first byte."""

from functools import reduce

from ...codec.reply import ERR_BITOP, integer
from ...spec.operations import (
    BITOP_AND,
    BITOP_BYTES_MAX,
    BITOP_NOT,
    BITOP_OR,
    BITS_ONES,
    BITS_OPEN,
    BITS_UNIT,
    FORM_RAW,
)
from .call import Call
from .ranges import span


def _bits(call: Call, value: bytes) -> tuple[str, int]:
    """Return the bits in the operation's range, and where they begin."""
    unit = 1 if call.flags & BITS_UNIT else 8
    first, end = (at * unit for at in span(call.items[0][1], len(value) * 8 // unit))
    number = int.from_bytes(value[: (end + 7) // 8], "big") >> -end % 8
    return f"{number & ((1 << (end - first)) - 1):0{end - first}b}" if end > first else "", first


def run_bitcount(call: Call) -> bytes:
    value = call.read()[0]
    if value is None:
        return integer(0)
    return call.mistake() if call.arg else integer(_bits(call, value)[0].count("1"))


def run_bitpos(call: Call) -> bytes:
    value = call.read()[0]
    ones = call.flags & BITS_ONES
    if value is None:
        return integer(-1 if ones else 0)
    if call.arg:
        return call.mistake()
    bits, first = _bits(call, value)
    at = bits.find("1" if ones else "0")
    if at < 0 and bits and not ones and call.flags & BITS_OPEN:
        at = len(bits)
    return integer(first + at if at >= 0 else -1)


def run_bitop(call: Call) -> bytes:
    call.read(1)
    values = [call.store.whole(key) or b"" for key, _ in call.items[1:]]
    if sum(map(len, values)) > BITOP_BYTES_MAX:
        return ERR_BITOP
    size = max(map(len, values), default=0)
    key = call.items[0][0]
    if not size:
        call.changed(call.store.delete(key))
        return integer(0)
    numbers = [int.from_bytes(value.ljust(size, b"\0"), "big") for value in values]
    call.store.put(key, _combined(call.flags, numbers, size).to_bytes(size, "big"), 0, FORM_RAW)
    call.changed()
    return integer(size)


def _combined(kind: int, numbers: list[int], size: int) -> int:
    if kind == BITOP_NOT:
        return numbers[0] ^ ((1 << 8 * size) - 1)
    if kind == BITOP_AND:
        return reduce(int.__and__, numbers)
    return reduce(int.__or__ if kind == BITOP_OR else int.__xor__, numbers)

