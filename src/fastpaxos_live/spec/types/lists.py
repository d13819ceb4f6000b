"""Lists."""

from ..properties import *
from ..rows import *

OP_LIST_PUSH = row(113, WRITES, WORDS, NEEDS_MEMORY, level=2, words=1)
OP_LIST_POP = row(114, WRITES, WORDS, NEEDS_SOURCE, level=2, visits="list_pop")
OP_LLEN = row(115, READS, WORDS, level=2)
OP_LINDEX = row(116, READS, WORDS, level=2, words=1, visits="one")
OP_LSET = row(117, WRITES, WORDS, NEEDS_MEMORY, level=2, words=2)
OP_LRANGE = row(118, READS, WORDS, level=2, words=2, visits="lrange")
OP_LTRIM = row(119, WRITES, WORDS, level=2, words=2)
OP_LINSERT = row(120, WRITES, WORDS, NEEDS_MEMORY, level=2, words=3, visits="all")
OP_LREM = row(121, WRITES, WORDS, level=2, words=2, visits="all")
OP_LPOS = row(122, READS, WORDS, level=2, words=1, visits="lpos")
OP_LMOVE = row(123, WRITES, WORDS, NEEDS_MEMORY, MOVES, NEEDS_SOURCE, level=2, keys=2, visits="one")
OP_LMPOP = row(124, WRITES, WORDS, SEVERAL_ITEMS, NEEDS_SOURCE, level=2, visits="lmpop")
OP_LIST_BPOP = row(125, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, NEEDS_SOURCE, level=2, visits="one")
OP_BLMOVE = row(
    126, WRITES, WORDS, NEEDS_MEMORY, MOVES, BLOCKS, NEEDS_SOURCE, level=2, keys=2, run="lmove", visits="one"
)
OP_BLMPOP = row(127, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, NEEDS_SOURCE, level=2, run="lmpop", visits="lmpop")

# Their flags.
LIST_RIGHT = 1  # at the right end. LMOVE: from there to the left end, and no words name the ends
LIST_EXISTING = 2  # LIST_PUSH: only if the list exists
LIST_TIMED = 4  # LMPOP: the first word is a time-out

LIST_COMPARED_SHARE = 16  # bytes that a search compares, and that count as one byte of a reply

ERR_LIST_INDEX = b"-ERR index out of range\r\n"
ERR_LPOS_RANK = (
    b"-ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
    b"or use negative to start from the end of the list\r\n"
)
ERR_LPOS_RANGE = b"-ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807\r\n"
ERR_LPOS_COUNT = b"-ERR COUNT can't be negative\r\n"
ERR_LPOS_MAXLEN = b"-ERR MAXLEN can't be negative\r\n"

_TAKES = "RW access delete"
_MOVES = f"{_TAKES}|RW insert"
MOVE = "source:key destination:key <wherefrom=LEFT|RIGHT> <whereto=LEFT|RIGHT>"
_POP = "numkeys:integer key... <where=LEFT|RIGHT> [COUNT count:integer]"

COMMANDS = [
    Command(
        "blmove", f"{MOVE} timeout:double", "write denyoom blocking", "6.2.0", "LMOVE, which waits for an element.",
        Core("blocking", OP_BLMOVE), "O(log M)", key_flags=_MOVES),
    Command(
        "blmpop", f"timeout:double {_POP}", "write blocking movablekeys", "7.0.0", "LMPOP, which waits for an element.",
        Core("lmpop", OP_BLMPOP, LIST_TIMED), "O(A + R + log M)", key_flags=_TAKES),
    Command(
        "blpop", "key... timeout:double", "write blocking", "2.0.0",
        "Removes the first element of the first list that has one, or waits for it.", Core("blocking", OP_LIST_BPOP),
        "O(A + log M)", key_flags=_TAKES),
    Command(
        "brpop", "key... timeout:double", "write blocking", "2.0.0",
        "Removes the last element of the first list that has one, or waits for it.",
        Core("blocking", OP_LIST_BPOP, LIST_RIGHT), "O(A + log M)", key_flags=_TAKES),
    Command(
        "brpoplpush", "source:key destination:key timeout:double", "write denyoom blocking", "2.2.0",
        "RPOPLPUSH, which waits for an element.", Core("blocking", OP_BLMOVE, LIST_RIGHT), "O(log M)",
        key_flags=_MOVES),
    Command(
        "lindex", "key index", "readonly", "1.0.0", "Returns the element at an index.", Core("words", OP_LINDEX),
        "O(log M)", key_flags="RO access"),
    Command(
        "linsert", "key <where=BEFORE|AFTER> pivot element", "write denyoom", "2.2.0",
        "Inserts an element next to the first one that equals the pivot.", Core("words", OP_LINSERT), "O(M)",
        key_flags="RW insert"),
    Command("llen", "key", READ, "1.0.0", "Returns the length.", Core("words", OP_LLEN), "O(1)", key_flags="RO"),
    Command(
        "lmove", MOVE, "write denyoom", "6.2.0", "Moves an element from an end of one list to an end of another.",
        Core("words", OP_LMOVE), "O(log M)", key_flags=_MOVES),
    Command(
        "lmpop", _POP, "write movablekeys", "7.0.0", "Removes elements from an end of the first list that has any.",
        Core("lmpop", OP_LMPOP), "O(A + R + log M)", key_flags=_TAKES),
    Command(
        "lpop", "key [count:integer]", DELETE, "1.0.0", "Removes the first elements, and returns them.",
        Core("list_pop", OP_LIST_POP), "O(R + log M)", key_flags=_TAKES),
    Command(
        "lpos", "key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len:integer]", "readonly", "6.0.6",
        "Returns the indexes of equal elements.", Core("words", OP_LPOS), "O(M)", key_flags="RO access"),
    Command(
        "lpush", "key element...", WRITE, "1.0.0", "Adds elements at the left end.", Core("words", OP_LIST_PUSH),
        "O(A log M)", key_flags="RW insert"),
    Command(
        "lpushx", "key element...", WRITE, "2.2.0", "LPUSH, only if the list exists.",
        Core("words", OP_LIST_PUSH, LIST_EXISTING), "O(A log M)", key_flags="RW insert"),
    Command(
        "lrange", "key start stop:integer", "readonly", "1.0.0", "Returns a range of elements.",
        Core("words", OP_LRANGE), "O(R + log M)", key_flags="RO access"),
    Command(
        "lrem", "key count:integer element", "write", "1.0.0", "Removes equal elements.", Core("words", OP_LREM),
        "O(M + R log M)", key_flags="RW delete"),
    Command(
        "lset", "key index element", "write denyoom", "1.0.0", "Replaces the element at an index.",
        Core("words", OP_LSET), "O(log M)", key_flags="RW update"),
    Command(
        "ltrim", "key start stop:integer", "write", "1.0.0", "Removes all elements outside a range.",
        Core("words", OP_LTRIM), "O(log M)", key_flags="RW delete"),
    Command(
        "rpop", "key [count:integer]", DELETE, "1.0.0", "Removes the last elements, and returns them.",
        Core("list_pop", OP_LIST_POP, LIST_RIGHT), "O(R + log M)", key_flags=_TAKES),
    Command(
        "rpoplpush", "source:key destination:key", "write denyoom", "1.2.0", "LMOVE from the right end to the left.",
        Core("words", OP_LMOVE, LIST_RIGHT), "O(log M)", key_flags=_MOVES),
    Command(
        "rpush", "key element...", WRITE, "1.0.0", "Adds elements at the right end.",
        Core("words", OP_LIST_PUSH, LIST_RIGHT), "O(A log M)", key_flags="RW insert"),
    Command(
        "rpushx", "key element...", WRITE, "2.2.0", "RPUSH, only if the list exists.",
        Core("words", OP_LIST_PUSH, LIST_RIGHT | LIST_EXISTING), "O(A log M)", key_flags="RW insert"),
]
