"""Hashes, and the operations that they share with sets and sorted sets."""

from ..collections import TYPE_HASH
from ..properties import *
from ..refusals import refusal
from ..rows import *

# The flags of these are the type of the key.
OP_MEMBERS_COUNT = row(80, READS, WORDS, level=2)
OP_MEMBERS_EXIST = row(81, READS, WORDS, level=2, words=1)
OP_MEMBERS_DELETE = row(82, WRITES, WORDS, level=2, words=1)
OP_MEMBERS_ALL = row(83, READS, WORDS, level=2, visits="all")  # `arg`: SHOWS_MEMBERS and so on
OP_MEMBERS_SCAN = row(84, READS, WORDS, level=2, words=1, visits="members_scan")
OP_RANDOM_MEMBERS = row(85, READS, WORDS, VARYING, level=2, visits="random_members")

OP_HGET = row(86, READS, WORDS, level=2, words=1, visits="one")
OP_HMGET = row(87, READS, WORDS, level=2, words=1, visits="words")
OP_HSTRLEN = row(88, READS, WORDS, level=2, words=1)
OP_HSET = row(89, WRITES, WORDS, NEEDS_MEMORY, level=2, words=2)
OP_HSETNX = row(90, WRITES, WORDS, NEEDS_MEMORY, level=2, words=2)
OP_HINCRBY = row(91, WRITES, WORDS, NEEDS_MEMORY, level=2, words=2)
OP_HINCRBYFLOAT = row(
    92, WRITES, WORDS, GIVES_VALUE, NEEDS_MEMORY, level=2, words=2, handled="incrbyfloat", cost="hincrbyfloat")

# Deadlines of fields. The flags of the first two say how their times are given.
OP_HTTL = row(102, READS, WORDS, level=3, words=3)
OP_HEXPIRE = row(103, WRITES, WORDS, NEEDS_MEMORY, level=3, words=4)
OP_HPERSIST = row(104, WRITES, WORDS, level=3, words=3)
OP_HGETDEL = row(105, WRITES, WORDS, level=3, words=3, visits="words")
OP_HGETEX = row(106, WRITES, WORDS, level=3, words=3, visits="words")
OP_HSETEX = row(107, WRITES, WORDS, NEEDS_MEMORY, level=3, words=4)
FIELDS_SECONDS = 1
FIELDS_ABSOLUTE = 2
FIELDS_MAX = (1 << 31) - 1

# The reply for a field.
FIELD_MISSING = -2
FIELD_LASTS = -1  # it has no deadline
FIELD_KEPT = 0  # the condition does not hold
FIELD_CHANGED = 1
FIELD_DELETED = 2

SHOWS_MEMBERS = 1
SHOWS_VALUES = 2  # or scores
SHOWS_BOTH = 3
HSET_OK = 1  # flag of HSET: it is HMSET
RANDOM_MEMBERS_MAX = 300_000  # that one command chooses: each takes a look-up

ERR_HSET_ARITY = b"-ERR wrong number of arguments for 'hset' command\r\n"
ERR_HMSET_ARITY = b"-ERR wrong number of arguments for 'hmset' command\r\n"
ERR_HASH_INTEGER = b"-ERR hash value is not an integer\r\n"
ERR_HASH_REAL = b"-ERR hash value is not a float\r\n"
ERR_HASH_INFINITE = b"-ERR value is NaN or Infinity\r\n"
ERR_MEMBERS_CURSOR = b"-ERR invalid cursor\r\n"
ERR_RANDOM_COUNT = b"-ERR value is out of range, value must between %d and %d\r\n" % (1 - (1 << 63), (1 << 63) - 1)
ERR_RANDOM_MANY = refusal(
    "work", b"-ERR value is out of range: a command may choose at most %d random members\r\n"
) % RANDOM_MEMBERS_MAX
ERR_RANDOM_PAIRS = b"-ERR value is out of range\r\n"
ERR_NOVALUES = b"-ERR NOVALUES option can only be used in HSCAN\r\n"
ERR_FIELDS_MISSING = b"-ERR Mandatory argument FIELDS is missing or not at the right position\r\n"
ERR_FIELDS_POSITIVE = b"-ERR Number of fields must be a positive integer\r\n"
ERR_HEXPIRE_POSITIVE = b"-ERR Parameter `numFields` should be greater than 0\r\n"
ERR_FIELDS_COUNT = b"-ERR The `numfields` parameter must match the number of arguments\r\n"
ERR_FIELDS_NEGATIVE = b"-ERR invalid expire time, must be >= 0\r\n"
ERR_HEXPIRE_TIME, ERR_HPEXPIRE_TIME, ERR_HEXPIREAT_TIME, ERR_HPEXPIREAT_TIME, ERR_HGETEX_TIME, ERR_HSETEX_TIME = (
    b"-ERR invalid expire time in '%b' command\r\n" % name
    for name in b"hexpire hpexpire hexpireat hpexpireat hgetex hsetex".split())
# Of HGETEX and HSETEX.
ERR_HGETEX_ARITY = b"-ERR wrong number of arguments for 'hgetex' command\r\n"
ERR_HSETEX_ARITY = b"-ERR wrong number of arguments for 'hsetex' command\r\n"
ERR_FIELDS_ABSENT = b"-ERR missing FIELDS argument\r\n"
ERR_FIELDS_TWICE = b"-ERR FIELDS keyword specified multiple times\r\n"
ERR_FIELDS_NUMBER = b"-ERR invalid number of fields\r\n"
ERR_FIELDS_FEW = b"-ERR wrong number of arguments\r\n"
ERR_FIELDS_NO_TIME = b"-ERR missing expire time\r\n"
ERR_HGETEX_TIMES = b"-ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified\r\n"
ERR_HSETEX_TIMES = b"-ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified\r\n"
ERR_HSETEX_CONDITIONS = b"-ERR Only one of FXX or FNX arguments can be specified\r\n"

_FIELDS = "<fields=FIELDS numfields:integer field...>"


def _expiring(name: str, time: str, summary: str, flags: int) -> Command:
    return Command(
        name, f"key {time} [condition=NX|XX|GT|LT] {_FIELDS}", WRITE, "7.4.0", summary,
        Core("words", OP_HEXPIRE, flags), "O(A log M)", key_flags="RW update")


def _timing(name: str, summary: str, flags: int) -> Command:
    return Command(
        name, f"key {_FIELDS}", READ, "7.4.0", summary, Core("words", OP_HTTL, flags), "O(A log M)",
        key_flags="RO access", tips="" if flags & FIELDS_ABSOLUTE else RANDOM)


COMMANDS = [
    Command(
        "hdel", "key field...", DELETE, "2.0.0", "Deletes fields of a hash.",
        Core("words", OP_MEMBERS_DELETE, TYPE_HASH), "O(A log M)", key_flags="RW delete"),
    Command(
        "hexists", "key field", READ, "2.0.0", "Returns whether a hash has a field.",
        Core("words", OP_MEMBERS_EXIST, TYPE_HASH), "O(log M)", key_flags="RO"),
    _expiring("hexpire", "seconds", "Lets fields expire after some seconds.", FIELDS_SECONDS),
    _expiring("hexpireat", "unix-time-seconds", "Lets fields expire at a time.", FIELDS_SECONDS | FIELDS_ABSOLUTE),
    _timing("hexpiretime", "Returns when fields expire, in seconds.", FIELDS_SECONDS | FIELDS_ABSOLUTE),
    Command(
        "hget", "key field", READ, "2.0.0", "Returns the value of a field.", Core("words", OP_HGET), "O(log M)",
        key_flags="RO access"),
    Command(
        "hgetall", "key", "readonly", "2.0.0", "Returns all fields of a hash with their values.",
        Core("words", OP_MEMBERS_ALL, TYPE_HASH, SHOWS_BOTH), "O(M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "hgetdel", f"key {_FIELDS}", DELETE, "8.0.0", "Returns the values of fields, and deletes these.",
        Core("words", OP_HGETDEL), "O(A log M)", key_flags="RW access delete"),
    Command(
        "hgetex", f"key [expiration={TIMES}|PERSIST] {_FIELDS}", DELETE, "8.0.0",
        "Returns the values of fields, and changes their deadlines.", Core("words", OP_HGETEX), "O(A log M)",
        key_flags="RW access update"),
    Command(
        "hincrby", "key field increment", WRITE, "2.0.0", "Adds a number to the integer in a field.",
        Core("words", OP_HINCRBY), "O(log M)", key_flags="RW access update"),
    Command(
        "hincrbyfloat", "key field increment:double", WRITE, "2.6.0", "Adds a floating-point number to a field.",
        Core("words", OP_HINCRBYFLOAT), "O(log M)", key_flags="RW access update"),
    Command(
        "hkeys", "key", "readonly", "2.0.0", "Returns all fields of a hash.",
        Core("words", OP_MEMBERS_ALL, TYPE_HASH, SHOWS_MEMBERS), "O(M)", key_flags="RO access", tips=UNORDERED),
    Command(
        "hlen", "key", READ, "2.0.0", "Counts the fields of a hash.", Core("words", OP_MEMBERS_COUNT, TYPE_HASH),
        "O(1)", key_flags="RO", example="HLEN {k}"),
    Command(
        "hmget", "key field...", READ, "2.0.0", "Returns the values of several fields.", Core("words", OP_HMGET),
        "O(A log M)", key_flags="RO access"),
    Command(
        "hmset", "key <field value>...", WRITE, "2.0.0", "Sets fields, as HSET does, and replies OK.",
        Core("words", OP_HSET, HSET_OK), "O(A log M)", key_flags="RW update"),
    Command(
        "hpersist", f"key {_FIELDS}", DELETE, "7.4.0", "Removes the deadlines of fields.", Core("words", OP_HPERSIST),
        "O(A log M)", key_flags="RW update"),
    _expiring("hpexpire", "milliseconds", "Lets fields expire after some milliseconds.", 0),
    _expiring("hpexpireat", "unix-time-milliseconds", "Lets fields expire at a time in ms.", FIELDS_ABSOLUTE),
    _timing("hpexpiretime", "Returns when fields expire, in milliseconds.", FIELDS_ABSOLUTE),
    _timing("hpttl", "Returns the milliseconds until fields expire.", 0),
    Command(
        "hrandfield", "key [options=count:integer [WITHVALUES]]", "readonly", "6.2.0", "Returns random fields.",
        Core("words", OP_RANDOM_MEMBERS, TYPE_HASH), "O(R log M)", key_flags="RO access", tips=RANDOM),
    Command(
        "hscan", "key cursor:integer [MATCH pattern] [COUNT count:integer] [NOVALUES]", "readonly", "2.8.0",
        "Lists the fields of a hash with their values, some at a time.", Core("words", OP_MEMBERS_SCAN, TYPE_HASH),
        "O(log M + R)", key_flags="RO access", tips=RANDOM),
    Command(
        "hset", "key <field value>...", WRITE, "2.0.0", "Sets fields of a hash, and counts the new ones.",
        Core("words", OP_HSET), "O(A log M)", key_flags="RW update"),
    Command(
        "hsetex",
        f"key [key-condition=NX|XX] [condition=FNX|FXX] [expiration={TIMES}|KEEPTTL] "
        "<fields=FIELDS numfields:integer <data=field value>...>",
        WRITE, "8.0.0", "Sets fields with a deadline: all of them, or none.", Core("words", OP_HSETEX), "O(A log M)",
        key_flags="RW update"),
    Command(
        "hsetnx", "key field value", WRITE, "2.0.0", "Sets a field if it does not exist.", Core("words", OP_HSETNX),
        "O(log M)", key_flags="RW insert"),
    Command(
        "hstrlen", "key field", READ, "3.2.0", "Returns the length of a field's value.", Core("words", OP_HSTRLEN),
        "O(log M)", key_flags="RO"),
    _timing("httl", "Returns the seconds until fields expire.", FIELDS_SECONDS),
    Command(
        "hvals", "key", "readonly", "2.0.0", "Returns all values of a hash.",
        Core("words", OP_MEMBERS_ALL, TYPE_HASH, SHOWS_VALUES), "O(M)", key_flags="RO access", tips=UNORDERED),
]
