"""HyperLogLogs: strings in Redis's format, with 16384 registers of 6 bits.

The head is "HYLL", the encoding, 3 zeros and a cached count of 8 bytes, which is stale if its highest bit is set. In
the dense encoding all registers follow, lowest bits first. In the sparse one runs of equal registers follow, each with
its length less 1: `00llllll` and `01llllll llllllll` are zeros, and `1vvvvvll` has the value v + 1.
"""

from typing import Any

from ..outcomes import Outcome
from ..properties import *
from ..refusals import refusal
from ..rows import *

# `arg` of the first two: the longest sparse value, since replicas may differ in that setting.
_SKETCH: dict[str, Any] = {"handled": "hyperloglog", "cost": "hyperloglog"}
OP_PFADD = row(197, WRITES, WORDS, TAKES_LONG, NEEDS_MEMORY, LENGTHENS, level=2, length="hyperloglog", **_SKETCH)
OP_PFMERGE = row(
    198, WRITES, WORDS, SEVERAL_ITEMS, TAKES_LONG, NEEDS_MEMORY, LENGTHENS, level=2, length="hyperloglog", **_SKETCH)
OP_PFCOUNT = row(199, READS, WORDS, SEVERAL_ITEMS, TAKES_LONG, level=2, **_SKETCH)
OP_PFDEBUG = row(
    200, WRITES, WORDS, GIVES_VALUE, NEEDS_MEMORY, LENGTHENS, level=2, words=1, length="hyperloglog", handled="pfdebug")

HLL_INDEX_BITS = 14  # of an element's hash: they choose the register
HLL_RANK_MAX = 51  # of a register: one more than the other bits
HLL_REGISTERS = 1 << HLL_INDEX_BITS
HLL_HEAD_BYTES = 16
HLL_ENCODING_AT = 4
HLL_DENSE = 0
HLL_SPARSE = 1
HLL_DENSE_BYTES = HLL_HEAD_BYTES + HLL_REGISTERS * 6 // 8
HLL_BYTES_MAX = HLL_HEAD_BYTES + 2 * HLL_REGISTERS  # of a sparse value with only the shortest runs
HLL_SPARSE_RANK_MAX = 32
HLL_KEYS_MAX = 4096  # of one command
HLL_COST = 8000  # of a command (see COST_MAX)
HLL_COST_BYTE = 1  # more for each byte of its values
HLL_DEBUG_BYTES = 8 * HLL_REGISTERS  # of a reply of PFDEBUG, at most

ERR_HLL_TYPE = b"-WRONGTYPE Key is not a valid HyperLogLog string value.\r\n"
ERR_HLL_CORRUPT = b"-INVALIDOBJ Corrupted HLL object detected\r\n"
ERR_HLL_KEYS = refusal(
    "work", b"-ERR nothing was done: a command may merge at most %d HyperLogLogs\r\n", Outcome.UNDONE
) % HLL_KEYS_MAX
ERR_HLL_MISSING = b"-ERR The specified key does not exist\r\n"
ERR_HLL_DENSE = b"-ERR HLL encoding is not sparse\r\n"
ERR_HLL_SUBCOMMAND = b"-ERR Unknown PFDEBUG subcommand: use DECODE, ENCODING, GETREG or TODENSE\r\n"

COMMANDS = [
    Command(
        "pfadd", "key [element...]", WRITE, "2.8.9", "Adds elements to a HyperLogLog.", Core("hyperloglog", OP_PFADD),
        "O(A)", key_flags="RW insert"),
    Command(
        "pfcount", "key...", "readonly", "2.8.9", "Estimates the number of distinct elements in HyperLogLogs.",
        Core("words", OP_PFCOUNT), "O(A)", key_flags="RW access"),
    Command(
        "pfdebug", "subcommand key", "write denyoom admin", "2.8.9", "Shows the encoding of a HyperLogLog.",
        Core("words", OP_PFDEBUG), "O(1)", key_flags="RW access"),
    Command(
        "pfmerge", "destkey:key [sourcekey:key...]", "write denyoom", "2.8.9",
        "Merges HyperLogLogs into the first one.",
        Core("hyperloglog", OP_PFMERGE), "O(A)", key_flags="RW access insert|RO access"),
]
