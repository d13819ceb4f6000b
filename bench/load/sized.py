"""What `bench commands --growth` sends: a small request of each command on data, for a small and for a huge value.

The texts are as in uses.py. In a key, `@` stands for the size. Each text leaves its values about as large as they were.
"""

import re
from collections.abc import Iterator

from fastpaxos_live.spec.commands import COMMANDS, examples

SIZES = ".small", ".huge"
SMALL = 200  # members of a small collection, and the highest `{r}`
HUGE = 100_000  # members
HUGE_BYTES = 15 << 20

_EACH = 100  # members in a request that fills a huge collection
_MEMBERS = {"HSET h@": "{0} 1", "SADD t@": "{0}", "RPUSH l@": "{0}", "ZADD z@": "{1} {0}", "ZADD lex@": "0 {0}"}


def fills() -> Iterator[tuple[str, int]]:
    """Yield the texts that make the values, with their repetitions. Each collection has the members m1 to m200."""
    for size, length, entries in zip(SIZES, (1024, HUGE_BYTES), (SMALL, HUGE), strict=True):
        for text in "SETRANGE s@ 0 $value", f"SETRANGE s@ {length - 1000} x", "XGROUP CREATE x@ g 0 MKSTREAM":
            yield text.replace("@", size), 1
        for start, member in _MEMBERS.items():
            yield f"{start} {member.format('m{i}', '{i}')}".replace("@", size), SMALL
            if entries > SMALL:
                more = (member.format(f"n{{i}}.{n}", f"{{i}}{n:03}") for n in range(_EACH))
                yield " ".join([start.replace("@", size), *more]), entries // _EACH
        yield f"XADD x{size} {{i}} event done; GEOADD geo{size} 13.{{r}} 5.{{i}} m{{i}}", entries
        yield f"XREADGROUP GROUP g c COUNT {entries // 2} STREAMS x{size} >; PFADD p{size} u0", 1
        yield f"PFADD p{size} u{{i}}", entries // 10
    yield "SADD few m1 m2; ZADD zfew 1 m1 2 m2", 1


_TEXTS = """
    APPEND s@ x | BITCOUNT s@ 0 9 | BITFIELD s@ INCRBY u8 800 1 | BITFIELD_RO s@ GET u8 {r} | BITPOS s@ 1
    BITPOS s@ 0 0 9 | GETBIT s@ {r} | SETBIT s@ 9{r} 1; SETBIT s@ 9{r} 0 | GETRANGE s@ 5 20 | SUBSTR s@ 5 20
    SETRANGE s@ 50 {i} | SETNX s@ v | SET s@ v NX | MSETNX s@ v | MSETEX 1 s@ v NX | DELIFEQ s@ v
    DELEX s@ IFEQ v | SET s@ v IFEQ w | EXISTS s@ | TOUCH s@ | TYPE s@ | TTL s@ | PTTL s@ | EXPIRETIME s@
    PEXPIRETIME s@ | EXPIRE s@ 9999; PERSIST s@ | EXPIREAT s@ $s; PERSIST s@ | PEXPIRE h@ 9999999; PERSIST h@
    PEXPIREAT z@ $ms; PERSIST z@ | RENAME s@ S@; RENAME S@ s@ | RENAME s@ longer@; RENAME longer@ s@
    RENAMENX h@ other@; RENAMENX other@ h@ | MOVE s@ 1; SELECT 1; MOVE s@ 0; SELECT 0
    OBJECT ENCODING s@ | OBJECT ENCODING t@ | MEMORY USAGE s@ | MEMORY USAGE z@ | FPL.VERSION s@
    FPL.MULTIOP IF PRESENT s@ THEN 2 INCR n | WATCH s@; MULTI; INCR n; EXEC
    MULTI; BITFIELD s@ INCRBY u8 800 1; EXPIRE s@ 9999; EXEC | MULTI; BITCOUNT s@ 0 9; GETBIT s@ 1; EXEC
    SETRANGE s@ 50 {i}; BITCOUNT s@ 0 9 | EVAL $bit 1 s@ 9{r} | EVALSHA $next 1 z@ n{i}
    HDEL h@ m{r}; HSET h@ m{r} 1 | HEXISTS h@ m{r} | HGET h@ m{r} | HMGET h@ m{r} no | HSTRLEN h@ m{r}
    HINCRBY h@ m{r} 1 | HINCRBYFLOAT h@ real 0.5 | HMSET h@ m{r} 1 | HSETNX h@ m{r} 1 | HRANDFIELD h@ 2 | HSCAN h@ 0
    HGETDEL h@ FIELDS 1 m{r}; HSETEX h@ EX 9999 FIELDS 1 m{r} 1 | HGETEX h@ EX 9999 FIELDS 1 m{r}
    HEXPIRE h@ 9999 FIELDS 1 m{r}; HPERSIST h@ FIELDS 1 m{r} | HEXPIREAT h@ $s FIELDS 1 m{r}
    HPEXPIRE h@ 9999999 FIELDS 1 m{r} | HPEXPIREAT h@ $ms FIELDS 1 m{r} | HEXPIRETIME h@ FIELDS 1 m{r}
    HPEXPIRETIME h@ FIELDS 1 m{r} | HTTL h@ FIELDS 1 m{r} | HPTTL h@ FIELDS 1 m{r}
    LINDEX l@ 5 | LLEN l@ | LPOS l@ m5 | LRANGE l@ 0 9 | LSET l@ 9 m{i} | LINSERT l@ BEFORE m5 new; LREM l@ 1 new
    LPUSH l@ a; LPOP l@ | RPUSH l@ a; RPOP l@ | LPUSHX l@ a; LTRIM l@ 1 -1 | RPUSHX l@ a; LMPOP 1 l@ RIGHT
    LMOVE l@ l@ LEFT LEFT | RPOPLPUSH l@ to; LMOVE to l@ LEFT RIGHT | BLMOVE l@ l@ LEFT LEFT 1 | LPUSH l@ a; BLPOP l@ 1
    RPUSH l@ a; BRPOP l@ 1 | RPUSH l@ a; BRPOPLPUSH l@ to 1 | LPUSH l@ a; BLMPOP 1 1 l@ LEFT
    SREM t@ m{r}; SADD t@ m{r} | SCARD t@ | SISMEMBER t@ m{r} | SMISMEMBER t@ m{r} no | SRANDMEMBER t@ 2 | SSCAN t@ 0
    SMOVE t@ few m5; SMOVE few t@ m5 | SINTER few t@ | SINTERSTORE into few t@ | SINTERCARD 2 few t@ | SDIFF few t@
    SINTERCARD 2 t@ t@ LIMIT 2 | SDIFFSTORE into few t@ | SADD t@ new{i}; SPOP t@
    ZREM z@ m{r}; ZADD z@ {r} m{r} | ZCARD z@ | ZCOUNT z@ 10 +inf | ZINCRBY z@ 0 m{r} | ZLEXCOUNT lex@ [m2 +
    ZMSCORE z@ m{r} no | ZSCORE z@ m{r} | ZRANK z@ m{r} | ZREVRANK z@ m{r} | ZRANDMEMBER z@ 2 | ZRANGE z@ 0 9
    ZREVRANGE z@ 0 9 | ZRANGEBYSCORE z@ 10 +inf LIMIT 0 9 | ZREVRANGEBYSCORE z@ 20 10 | ZRANGESTORE into z@ 0 9
    ZRANGEBYLEX lex@ [m2 + LIMIT 0 9 | ZREVRANGEBYLEX lex@ [m20 [m2 | ZADD z@ 0 a; ZPOPMIN z@
    ZADD z@ 0 a; ZMPOP 1 z@ MIN | ZADD z@ 0 a; BZPOPMIN z@ 1 | ZADD z@ inf a; BZPOPMAX z@ 1
    ZADD z@ 0 a; BZMPOP 1 1 z@ MIN | ZADD z@ 0 a; ZREMRANGEBYRANK z@ 0 0 | ZADD z@ 0 a; ZREMRANGEBYSCORE z@ 0 0
    ZADD lex@ 0 a; ZREMRANGEBYLEX lex@ - [a | ZINTER 2 zfew z@ | ZINTERSTORE into 2 zfew z@ | ZINTERCARD 2 zfew z@
    ZSCAN z@ 0 | ZADD z@ inf a; ZPOPMAX z@ | ZDIFF 2 zfew z@ | ZDIFFSTORE into 2 zfew z@
    XLEN x@ | XRANGE x@ {r} + COUNT 2 | XREVRANGE x@ + - COUNT 2 | XREAD COUNT 2 STREAMS x@ {r} | XINFO STREAM x@
    XINFO GROUPS x@ | XINFO CONSUMERS x@ g | XPENDING x@ g | XPENDING x@ g - + 2 | XCLAIM x@ g c 0 5
    XAUTOCLAIM x@ g c 0 0 COUNT 1 | XREADGROUP GROUP g c COUNT 1 STREAMS x@ 0 | XNACK x@ g FAIL IDS 1 9
    XACK x@ g 7; XCLAIM x@ g c 0 7 FORCE | XGROUP CREATE x@ h 0; XGROUP SETID x@ h $; XGROUP DESTROY x@ h
    XGROUP CREATECONSUMER x@ g d; XGROUP DELCONSUMER x@ g d | XADD x@ * event done; XTRIM x@ MINID 1
    XADD x@ MAXLEN ~ 999999 * event done; XREADGROUP GROUP g c COUNT 1 STREAMS x@ > | XDEL x@ {r}
    XDELEX x@ ACKED IDS 1 {r} | XACKDEL x@ g IDS 1 {r} | XSETID x@ $ms
    GEOADD geo@ 14 5.{i} m{r} | GEODIST geo@ m1 m9 | GEOHASH geo@ m9 | GEOPOS geo@ m9 | GEORADIUS geo@ 14 5.5 1 km
    GEORADIUS_RO geo@ 14 5.5 1 km | GEORADIUSBYMEMBER geo@ m5 1 km | GEORADIUSBYMEMBER_RO geo@ m5 1 km
    GEOSEARCH geo@ FROMMEMBER m5 BYRADIUS 1 km | GEOSEARCHSTORE into geo@ FROMMEMBER m5 BYRADIUS 1 km
    PFADD p@ u{i} | PFCOUNT p@
"""
TEXTS = [text.strip() for text in _TEXTS.strip().replace("\n", "|").split("|")]

# These read, copy, replace or remove all of a value, or take only a short one.
WHOLE = """
    BITOP COPY DECR DECRBY DEL DIGEST DUMP GET GETDEL GETEX GETSET HGETALL HKEYS HVALS INCRBY INCRBYFLOAT INCREX LCS
    MGET MSET PFMERGE PSETEX RESTORE SETEX SMEMBERS SORT SORT_RO SUNION SUNIONSTORE UNLINK ZUNION ZUNIONSTORE
""".split()

_KEYS = dict.fromkeys(("string", "bitmap", "generic"), "s@") | {
    "hash": "h@", "list": "l@", "set": "t@", "sorted-set": "z@", "stream": "x@", "geo": "geo@", "hyperloglog": "p@",
}  # fmt: skip
for _text in examples(_KEYS):
    _name = _text.split()[0]
    if re.search(r"(?<!log )[VM]", COMMANDS[_name.lower()].complexity):  # it grows with the bytes or the members
        WHOLE.append(_name)
    else:
        TEXTS.append(_text)

MOVES_VALUE = "RENAME s@ longer@; RENAME longer@ s@"
_MAY_COPY = "it counts by the string's length, since a snapshot needs a copy of that; so few share a log entry"
EXPLAINED = {
    MOVES_VALUE: "a string follows its key in memory, so a key of another length moves it, or a snapshot copies it",
    "RENAME s@ S@; RENAME S@ s@": _MAY_COPY,
    "MOVE s@ 1; SELECT 1; MOVE s@ 0; SELECT 0": _MAY_COPY,
    "LINSERT l@ BEFORE m5 new; LREM l@ 1 new": "its bound counts all members of the list, so few share a log entry",
}
