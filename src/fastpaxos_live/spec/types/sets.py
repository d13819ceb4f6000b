"""Sets."""

from ..collections import TYPE_SET
from ..properties import *
from ..rows import *
from .hashes import (
    OP_MEMBERS_ALL,
    OP_MEMBERS_COUNT,
    OP_MEMBERS_DELETE,
    OP_MEMBERS_EXIST,
    OP_MEMBERS_SCAN,
    OP_RANDOM_MEMBERS,
    SHOWS_MEMBERS,
)

OP_SADD = row(95, WRITES, WORDS, NEEDS_MEMORY, level=2, words=1)
OP_SMISMEMBER = row(96, READS, WORDS, level=2, words=1)
OP_SMOVE = row(97, WRITES, WORDS, MOVES, level=2, keys=2, words=1)
OP_SPOP = row(98, WRITES, WORDS, NEEDS_SOURCE, level=2, visits="spop")
OP_SCOMBINE = row(99, READS, WORDS, SEVERAL_ITEMS, level=2, visits="scombine")
OP_SCOMBINESTORE = row(100, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, visits="scombinestore")
OP_SINTERCARD = row(101, READS, WORDS, SEVERAL_ITEMS, level=2, visits="scombine")  # `arg`: its LIMIT

# The flags of the last three.
SETS_INTER = 0
SETS_UNION = 1
SETS_DIFF = 2

ERR_SETS_NUMKEYS = b"-ERR Number of keys can't be greater than number of args\r\n"
ERR_SETS_LIMIT = b"-ERR LIMIT can't be negative\r\n"

_STORES = "OW update|RO access"

COMMANDS = [
    Command(
        "sadd", "key member...", WRITE, "1.0.0", "Adds members to a set, and counts the new ones.",
        Core("words", OP_SADD), "O(A log M)", key_flags="RW insert"),
    Command(
        "scard", "key", READ, "1.0.0", "Counts the members of a set.", Core("words", OP_MEMBERS_COUNT, TYPE_SET),
        "O(1)", key_flags="RO"),
    Command(
        "sdiff", "key...", "readonly", "1.0.0", "Returns the members of the first set that no other one has.",
        Core("words", OP_SCOMBINE, SETS_DIFF), "O(M log M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "sdiffstore", "destination:key key...", "write denyoom", "1.0.0", "Stores what SDIFF returns.",
        Core("words", OP_SCOMBINESTORE, SETS_DIFF), "O(M log M)", key_flags=_STORES),
    Command(
        "sinter", "key...", "readonly", "1.0.0", "Returns the members that all sets have.",
        Core("words", OP_SCOMBINE, SETS_INTER), "O(M log M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "sintercard", "numkeys:integer key... [LIMIT limit:integer]", "readonly movablekeys", "7.0.0",
        "Counts the members that all sets have.", Core("sintercard", OP_SINTERCARD, SETS_INTER), "O(M log M)",
        key_flags="RO access"),
    Command(
        "sinterstore", "destination:key key...", "write denyoom", "1.0.0", "Stores what SINTER returns.",
        Core("words", OP_SCOMBINESTORE, SETS_INTER), "O(M log M)", key_flags="OW update|RO access"),
    Command(
        "sismember", "key member", READ, "1.0.0", "Returns whether a set has a member.",
        Core("words", OP_MEMBERS_EXIST, TYPE_SET), "O(log M)", key_flags="RO"),
    Command(
        "smembers", "key", "readonly", "1.0.0", "Returns all members of a set.",
        Core("words", OP_MEMBERS_ALL, TYPE_SET, SHOWS_MEMBERS), "O(M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "smismember", "key member...", READ, "6.2.0", "Returns for each member whether a set has it.",
        Core("words", OP_SMISMEMBER), "O(A log M)", key_flags="RO access"),
    Command(
        "smove", "source:key destination:key member", DELETE, "1.0.0", "Moves a member to another set.",
        Core("words", OP_SMOVE), "O(log M)", key_flags="RW access delete|RW insert"),
    Command(
        "spop", "key [count:integer]", DELETE, "1.0.0", "Removes random members of a set, and returns them.",
        Core("words", OP_SPOP), "O(R log M)", key_flags="RW access delete", tips=RANDOM),
    Command(
        "srandmember", "key [count:integer]", "readonly", "1.0.0", "Returns random members of a set.",
        Core("words", OP_RANDOM_MEMBERS, TYPE_SET), "O(R log M)", key_flags="RO access", tips=RANDOM),
    Command(
        "srem", "key member...", DELETE, "1.0.0", "Removes members from a set.",
        Core("words", OP_MEMBERS_DELETE, TYPE_SET), "O(A log M)", key_flags="RW delete"),
    Command(
        "sscan", "key cursor:integer [MATCH pattern] [COUNT count:integer]", "readonly", "2.8.0",
        "Lists the members of a set, some at a time.", Core("words", OP_MEMBERS_SCAN, TYPE_SET), "O(log M + R)",
        key_flags="RO access", tips=RANDOM),
    Command(
        "sunion", "key...", "readonly", "1.0.0", "Returns the members that any of the sets has.",
        Core("words", OP_SCOMBINE, SETS_UNION), "O(M log M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "sunionstore", "destination:key key...", "write denyoom", "1.0.0", "Stores what SUNION returns.",
        Core("words", OP_SCOMBINESTORE, SETS_UNION), "O(M log M)", key_flags=_STORES),
]
