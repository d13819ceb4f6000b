"""DUMP and RESTORE, with the payloads of Redis."""

from ...codec.integer import parse_integer
from ...codec.rdb import pack, unpack
from ...codec.reply import bulk
from ...spec.errors import ERR_BUSY, ERR_SYNTAX
from ...spec.limits import REQUEST_SLACK
from ...spec.operations import (
    FLAG_ABSOLUTE,
    FLAG_NX,
    FLAG_RELATIVE,
    MISTAKE_INTEGER,
    MISTAKE_LENGTH,
    MISTAKE_TTL,
    OP_MISTAKE,
    OP_RESTORE,
    OP_SET,
)
from .call import Call
from .request import Encoded, Refused, Request, option_of
from .strings import run_set


def run_dump(call: Call) -> bytes:
    call.read()
    value = call.store.whole(call.items[0][0])
    return call.null if value is None else bulk(pack(value))


def _options(request: Request) -> set[bytes]:
    """Return the options of RESTORE. IDLETIME and FREQ have no effect: accesses are not recorded."""
    args, at = request.args, 4
    found: set[bytes] = set()
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option in (b"IDLETIME", b"FREQ") and at < len(args) and not found & {b"IDLETIME", b"FREQ"} - {option}:
            number = request.integer(at)
            if option == b"IDLETIME" and number < 0:
                raise Refused(b"Invalid IDLETIME value, must be >= 0")
            if option == b"FREQ" and not 0 <= number <= 255:
                raise Refused(b"Invalid FREQ value, must be >= 0 and <= 255")
            at += 1
        elif option not in (b"REPLACE", b"ABSTTL"):
            raise Refused(ERR_SYNTAX)
        found.add(option)
    return found


def encode_restore(request: Request) -> Encoded:
    args, options, longest = request.args, _options(request), request.value_bytes_max
    ttl, value = parse_integer(args[2]), b""
    if ttl is None:
        mistake = MISTAKE_INTEGER
    elif ttl < 0:
        mistake = MISTAKE_TTL
    else:
        # Key and value have no more bytes than in a request that is not packed.
        mistake, value = unpack(args[3], min(longest, longest + REQUEST_SLACK - len(args[1])))
        if len(value) > longest:  # the parser allows a payload to be longer
            mistake = MISTAKE_LENGTH
    if ttl is None or mistake:
        return request.single(OP_MISTAKE, 0 if b"REPLACE" in options else FLAG_NX, mistake)
    flags = 0 if not ttl else FLAG_ABSOLUTE if b"ABSTTL" in options else FLAG_RELATIVE
    return request.single(OP_SET if b"REPLACE" in options else OP_RESTORE, flags, ttl, value)


def run_restore(call: Call) -> bytes:
    return run_set(call) if call.store.get(call.items[0][0]) is None else ERR_BUSY


def run_mistake(call: Call) -> bytes:
    return ERR_BUSY if call.flags & FLAG_NX and call.store.get(call.items[0][0]) is not None else call.mistake()
