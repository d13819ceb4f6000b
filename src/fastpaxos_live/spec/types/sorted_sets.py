"""Sorted sets."""

from ..collections import TYPE_ZSET
from ..properties import BLOCKS, COPIES, NEEDS_MEMORY, NEEDS_SOURCE, READS, SEVERAL_ITEMS, WORDS, WRITES, row
from ..rows import DELETE, READ, WRITE, Command, Core
from .hashes import OP_MEMBERS_SCAN, OP_RANDOM_MEMBERS

OP_ZADD = row(133, WRITES, WORDS, NEEDS_MEMORY, level=2, words=2)
OP_ZREM = row(134, WRITES, WORDS, level=2, words=1)
OP_ZCARD = row(135, READS, WORDS, level=2)
OP_ZSCORE = row(136, READS, WORDS, level=2, words=1)
OP_ZMSCORE = row(137, READS, WORDS, level=2, words=1, visits="words")
OP_ZRANK = row(138, READS, WORDS, level=2, words=1)
OP_ZCOUNT = row(139, READS, WORDS, level=2, words=2)
OP_ZRANGE = row(140, READS, WORDS, level=2, words=2, visits="zrange")
OP_ZRANGESTORE = row(141, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, words=2, visits="zrange")
OP_ZREMRANGE = row(142, WRITES, WORDS, level=2, words=2, visits="zrange")
OP_ZPOP = row(143, WRITES, WORDS, NEEDS_SOURCE, level=2, visits="zpop")
OP_ZMPOP = row(144, WRITES, WORDS, SEVERAL_ITEMS, NEEDS_SOURCE, level=2, words=1, visits="zmpop")
OP_BZPOP = row(145, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, NEEDS_SOURCE, level=2, visits="one")
OP_BZMPOP = row(146, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, NEEDS_SOURCE, level=2, words=1, run="zmpop", visits="zmpop")
OP_ZCOMBINE = row(147, READS, WORDS, SEVERAL_ITEMS, level=2, visits="zcombine")
OP_ZCOMBINESTORE = row(148, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, run="zcombine", visits="zcombine")
OP_ZINTERCARD = row(149, READS, WORDS, SEVERAL_ITEMS, level=2, visits="zcombine")

# The options of ZADD. The flags of the operation may have some already.
ZADD_NX = 1
ZADD_XX = 2
ZADD_GT = 4
ZADD_LT = 8
ZADD_INCR = 16
ZADD_CH = 32

# The flags of ranks, ranges and pops. A range with none of the first four takes them from its options.
ZSET_REVERSE = 1  # from the highest score down
ZSET_BY_RANK = 2
ZSET_BY_SCORE = 4
ZSET_BY_LEX = 8
ZSET_COUNTED = 16  # ZMPOP: the last word is the count

# The flags of a combination. With neither it is a union.
ZSET_INTER = 1
ZSET_DIFF = 2

ZRANGE_SHORT = 1000  # members: if a request allows no more, admission takes its word and does not look

ERR_ZADD_NX_XX = b"-ERR XX and NX options at the same time are not compatible\r\n"
ERR_ZADD_GT_LT = b"-ERR GT, LT, and/or NX options at the same time are not compatible\r\n"
ERR_ZADD_INCR = b"-ERR INCR option supports a single increment-element pair\r\n"
ERR_ZADD_NAN = b"-ERR resulting score is not a number (NaN)\r\n"
ERR_ZRANGE_SCORE = b"-ERR min or max is not a float\r\n"
ERR_ZRANGE_LEX = b"-ERR min or max not valid string range item\r\n"
ERR_ZRANGE_LIMIT = b"-ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX\r\n"
ERR_ZRANGE_WITHSCORES = b"-ERR syntax error, WITHSCORES not supported in combination with BYLEX\r\n"
ERR_ZSET_WEIGHT = b"-ERR weight value is not a float\r\n"
ERR_ZSET_LIMIT = b"-ERR LIMIT can't be negative\r\n"

_LIMIT = "[LIMIT offset count:integer]"
_KEYS = "numkeys:integer key..."
_WEIGHED = f"{_KEYS} [WEIGHTS weight:integer...] [AGGREGATE <aggregate=SUM|MIN|MAX|COUNT>]"
_POPPED = f"{_KEYS} <where=MIN|MAX> [COUNT count:integer]"
_RANGE = "O(log N + R)"
_EACH = "O(R log N)"
_ALL = "O(N log N)"
_READS = "RO access"
_TAKES = "RW access delete"
_STORES = "OW update|RO access"

COMMANDS: list[Command] = [
    Command(
        "bzmpop", f"timeout:double {_POPPED}", "write blocking movablekeys", "7.0.0",
        "Like ZMPOP, but waits for a member.", Core("zmpop", OP_BZMPOP), _EACH, key_flags=_TAKES),
    Command(
        "bzpopmax", "key... timeout:double", "write blocking fast", "5.0.0",
        "Takes the highest member of the first key that has one, or waits.", Core("blocking", OP_BZPOP, ZSET_REVERSE),
        "O(log N)", key_flags=_TAKES),
    Command(
        "bzpopmin", "key... timeout:double", "write blocking fast", "5.0.0",
        "Takes the lowest member of the first key that has one, or waits.", Core("blocking", OP_BZPOP), "O(log N)",
        key_flags=_TAKES),
    Command(
        "zadd", "key [condition=NX|XX] [comparison=GT|LT] [change=CH] [increment=INCR] <score:double member>...", WRITE,
        "1.2.0", "Adds members, or sets their scores.", Core("words", OP_ZADD), "O(A log N)", key_flags="RW update"),
    Command(
        "zcard", "key", READ, "1.2.0", "Returns the number of members.", Core("words", OP_ZCARD), "O(1)",
        key_flags="RO"),
    Command(
        "zcount", "key min:double max:double", READ, "2.0.0", "Counts the members in a range of scores.",
        Core("words", OP_ZCOUNT, ZSET_BY_SCORE), "O(log N)", key_flags=_READS),
    Command(
        "zdiff", f"{_KEYS} [WITHSCORES]", "readonly movablekeys", "6.2.0",
        "Returns the members that only the first key has.", Core("zcombine", OP_ZCOMBINE, ZSET_DIFF), _ALL,
        key_flags=_READS),
    Command(
        "zdiffstore", f"destination:key {_KEYS}", "write denyoom movablekeys", "6.2.0", "Stores the result of ZDIFF.",
        Core("zcombine", OP_ZCOMBINESTORE, ZSET_DIFF), _ALL, key_flags=_STORES),
    Command(
        "zincrby", "key increment member", WRITE, "1.2.0", "Adds a number to a score; no member counts as 0.",
        Core("words", OP_ZADD, ZADD_INCR), "O(log N)", key_flags="RW access update"),
    Command(
        "zinter", f"{_WEIGHED} [WITHSCORES]", "readonly movablekeys", "6.2.0",
        "Returns the members that all keys have.", Core("zcombine", OP_ZCOMBINE, ZSET_INTER), _ALL, key_flags=_READS),
    Command(
        "zintercard", f"{_KEYS} [LIMIT limit:integer]", "readonly movablekeys", "7.0.0",
        "Counts the members that all keys have.", Core("zcombine", OP_ZINTERCARD, ZSET_INTER), _ALL, key_flags=_READS),
    Command(
        "zinterstore", f"destination:key {_WEIGHED}", "write denyoom movablekeys", "2.0.0",
        "Stores the result of ZINTER.", Core("zcombine", OP_ZCOMBINESTORE, ZSET_INTER), _ALL, key_flags=_STORES),
    Command(
        "zlexcount", "key min max", READ, "2.8.9", "Counts the members in a lexicographic range.",
        Core("words", OP_ZCOUNT, ZSET_BY_LEX), "O(log N)", key_flags=_READS),
    Command(
        "zmpop", _POPPED, "write movablekeys", "7.0.0",
        "Takes the lowest or highest members of the first key that has some.", Core("zmpop", OP_ZMPOP), _EACH,
        key_flags=_TAKES),
    Command(
        "zmscore", "key member...", READ, "6.2.0", "Returns the scores of several members.", Core("words", OP_ZMSCORE),
        "O(A log N)", key_flags=_READS),
    Command(
        "zpopmax", "key [count:integer]", DELETE, "5.0.0", "Takes the members with the highest scores.",
        Core("words", OP_ZPOP, ZSET_REVERSE), _EACH, key_flags=_TAKES),
    Command(
        "zpopmin", "key [count:integer]", DELETE, "5.0.0", "Takes the members with the lowest scores.",
        Core("words", OP_ZPOP), _EACH, key_flags=_TAKES),
    Command(
        "zrandmember", "key [options=count:integer [WITHSCORES]]", "readonly", "6.2.0", "Returns random members.",
        Core("words", OP_RANDOM_MEMBERS, TYPE_ZSET), _EACH, key_flags=_READS, tips="nondeterministic_output"),
    Command(
        "zrange", f"key start:string stop [sortby=BYSCORE|BYLEX] [REV] {_LIMIT} [WITHSCORES]", "readonly", "1.2.0",
        "Returns a range of ranks, scores or members.", Core("words", OP_ZRANGE), _RANGE, key_flags=_READS),
    Command(
        "zrangebylex", f"key min max {_LIMIT}", "readonly", "2.8.9", "Returns a lexicographic range.",
        Core("words", OP_ZRANGE, ZSET_BY_LEX), _RANGE, key_flags=_READS),
    Command(
        "zrangebyscore", f"key min:double max:double [WITHSCORES] {_LIMIT}", "readonly", "1.0.5",
        "Returns a range of scores.", Core("words", OP_ZRANGE, ZSET_BY_SCORE), _RANGE, key_flags=_READS),
    Command(
        "zrangestore", f"dst:key src:key min max [sortby=BYSCORE|BYLEX] [REV] {_LIMIT}", "write denyoom", "6.2.0",
        "Stores the result of ZRANGE.", Core("words", OP_ZRANGESTORE), _EACH, key_flags=_STORES),
    Command(
        "zrank", "key member [WITHSCORE]", READ, "2.0.0", "Returns the rank of a member, from the lowest score.",
        Core("words", OP_ZRANK), "O(log N)", key_flags=_READS),
    Command(
        "zrem", "key member...", DELETE, "1.2.0", "Removes members.", Core("words", OP_ZREM), "O(A log N)",
        key_flags="RW delete"),
    Command(
        "zremrangebylex", "key min max", "write", "2.8.9", "Removes a lexicographic range.",
        Core("words", OP_ZREMRANGE, ZSET_BY_LEX), _EACH, key_flags="RW delete"),
    Command(
        "zremrangebyrank", "key start stop:integer", "write", "2.0.0", "Removes a range of ranks.",
        Core("words", OP_ZREMRANGE, ZSET_BY_RANK), _EACH, key_flags="RW delete"),
    Command(
        "zremrangebyscore", "key min:double max:double", "write", "1.2.0", "Removes a range of scores.",
        Core("words", OP_ZREMRANGE, ZSET_BY_SCORE), _EACH, key_flags="RW delete"),
    Command(
        "zrevrange", "key start stop:integer [WITHSCORES]", "readonly", "1.2.0",
        "Returns a range of ranks, from the highest score.", Core("words", OP_ZRANGE, ZSET_BY_RANK | ZSET_REVERSE),
        _RANGE, key_flags=_READS),
    Command(
        "zrevrangebylex", f"key max min {_LIMIT}", "readonly", "2.8.9", "Returns a lexicographic range in reverse.",
        Core("words", OP_ZRANGE, ZSET_BY_LEX | ZSET_REVERSE), _RANGE, key_flags=_READS),
    Command(
        "zrevrangebyscore", f"key max:double min:double [WITHSCORES] {_LIMIT}", "readonly", "2.2.0",
        "Returns a range of scores in reverse.", Core("words", OP_ZRANGE, ZSET_BY_SCORE | ZSET_REVERSE), _RANGE,
        key_flags=_READS),
    Command(
        "zrevrank", "key member [WITHSCORE]", READ, "2.0.0", "Returns the rank of a member, from the highest score.",
        Core("words", OP_ZRANK, ZSET_REVERSE), "O(log N)", key_flags=_READS),
    Command(
        "zscan", "key cursor:integer [MATCH pattern] [COUNT count:integer] [NOSCORES]", "readonly", "2.8.0",
        "Iterates over the members and their scores.", Core("words", OP_MEMBERS_SCAN, TYPE_ZSET), _RANGE,
        key_flags=_READS, tips="nondeterministic_output"),
    Command(
        "zscore", "key member", READ, "1.2.0", "Returns the score of a member.", Core("words", OP_ZSCORE), "O(log N)",
        key_flags=_READS),
    Command(
        "zunion", f"{_WEIGHED} [WITHSCORES]", "readonly movablekeys", "6.2.0", "Returns the members that any key has.",
        Core("zcombine", OP_ZCOMBINE), _ALL, key_flags=_READS),
    Command(
        "zunionstore", f"destination:key {_WEIGHED}", "write denyoom movablekeys", "2.0.0",
        "Stores the result of ZUNION.", Core("zcombine", OP_ZCOMBINESTORE), _ALL, key_flags=_STORES),
]  # fmt: skip
