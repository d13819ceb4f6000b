"""Translate DEBUG POPULATE; see `resp_values` for the arguments and the result."""

from ...codec.integer import parse_integer
from ...spec.limits import REQUEST_KEYS_MAX
from ...spec.operations import FLAG_NX, OP_MSET
from .resp_values import Made

POPULATED_BYTES = 32  # that a key needs at most besides the prefix, with a value of no given length


def populate(args: list[bytes], value_bytes_max: int) -> Made | None:
    """Return the operation that makes the missing keys, or an error, or None if there is nothing to make."""
    count = parse_integer(args[2])
    prefix = args[3] if len(args) > 3 else b"key"
    size = parse_integer(args[4]) if len(args) > 4 else 0
    if count is None or count < 0 or size is None or size < 0:
        return b"ERR value is out of range, must be positive"
    if count > REQUEST_KEYS_MAX or count * (POPULATED_BYTES + len(prefix) + size) > value_bytes_max:
        return b"ERR too many keys, or too long ones, for one request"
    items = []
    for number in range(count):
        value = b"value:%d" % number
        items.append((b"%b:%d" % (prefix, number), value[:size].ljust(size, b"\0") if size else value))
    return (OP_MSET, FLAG_NX, 0, items) if items else None
