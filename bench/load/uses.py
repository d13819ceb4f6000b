"""What `bench commands` sends: each command at a usual size, and the shapes in which applications combine them.

A text has requests between semicolons, and WORDS has its long words. `{i}` counts its repetitions from 1 on, and `{r}`
is a scattered number within their range. The keys that it names are filled before, from FILLS.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha1

from fastpaxos_live.spec.commands import examples

VALUE = "v" * 100
FUTURE_S = 4_000_000_000
UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
SCRIPTS = {
    "unlock": UNLOCK,
    "limit": "redis.call('incr', KEYS[1]) return redis.call('pexpire', KEYS[1], 9000)",
    "next": "redis.call('zadd', KEYS[1], 5, ARGV[1]) redis.call('xadd', 'e', '*', 'a', 1) "
            "return redis.call('zpopmin', KEYS[1])",
    "json": "local t = {} for i = 1, 30 do t['k' .. i] = i / 3 end return #cjson.encode(cjson.decode(cjson.encode(t)))",
    "bloom": "for i = 1, 7 do redis.call('setbit', KEYS[1], (ARGV[1] * 7919 + i * 9586981) % 67108864, 1) end",
    "job": "local id = redis.call('incr', 'id') local options = cjson.encode(cmsgpack.unpack(cmsgpack.pack({a = 3}))) "
           "redis.call('hmset', 'job:' .. id, 'data', ARGV[1], 'opts', options) redis.call('hmget', 'meta', 'a', 'b') "
           "redis.call('lpush', 'wait', id) redis.call('zadd', 'marker', 0, '0') "
           "redis.call('xadd', 'events', 'MAXLEN', '~', 1000, '*', 'event', 'waiting', 'id', id) return id",
}  # fmt: skip
LIBRARY = (
    "#!lua name=bench\nredis.register_function{function_name = 'read', flags = {'no-writes'}, "
    "callback = function(keys) return redis.call('get', keys[1]) end}"
)
WORDS = {
    "$value": VALUE, "$task": VALUE * 10, "$long": VALUE * 1000, "$source": UNLOCK,
    "$bit": "return redis.call('setbit', KEYS[1], ARGV[1], 1 - redis.call('getbit', KEYS[1], ARGV[1]))",
    "$s": str(FUTURE_S), "$ms": str(1000 * FUTURE_S),
    **{f"${name}": sha1(source.encode(), usedforsecurity=False).hexdigest() for name, source in SCRIPTS.items()},
}  # fmt: skip


def _words(count: int, form: str) -> str:
    return " ".join(form.format(i) for i in range(1, count + 1))


# By a key: the requests that fill it, each with its repetitions; 0: as many as the use has.
FILLS: dict[str, dict[str, int]] = {
    "s{i}": {"SET s{i} $value": 0},
    "s1": {"SET s{i} $value": 1000},
    "s1*": {"SET s{i} $value": 1000},
    "e{i}": {"SET e{i} $value EX 1000": 0},
    "long": {"SET long $long": 1},
    "bits": {"SETBIT bits {i}0 1": 800},
    "bitmap": {"SETBIT bitmap 67108863 1": 1},
    "h": {"HSET h f{i} value{i}": 20},
    "h{i}": {"HSET h{i} " + _words(5, "f{0} {0}"): 0},
    "he{i}": {"HSET he{i} f1 1 f2 2; HEXPIRE he{i} 1000 FIELDS 1 f1": 0},
    "hs": {"HSET hs f{i} 1": 0},
    "l": {"RPUSH l {i}": 100},
    "l{i}": {"RPUSH l{i} a b c d e": 0},
    "ls": {"RPUSH ls job{i}": 0},
    "t": {"SADD t m{i}": 100},
    "t2": {"SADD t2 m{i}0": 100},
    "ts": {"SADD ts m{i}": 0},
    "tl": {"SADD tl m{i}; SADD tl2 m{i}0": 7000},
    "z": {"ZADD z {i}.5 m{i}": 100},
    "z2": {"ZADD z2 0 m{i}0": 100},
    "zs": {"ZADD zs {i} m{i}": 0},
    "zx": {"ZADD zx 0 m{i}": 0},
    "zl": {"ZADD zl {r}.25 m{i}": 20_000},
    "x": {"XADD x {i} event done id {i}": 0, "XGROUP CREATE x g 0": 1},
    "xp": {"XADD xp {i} event done": 0, "XGROUP CREATE xp g 0; XREADGROUP GROUP g c COUNT 100000 STREAMS xp >": 1},
    "geo": {"GEOADD geo 13.{i} 52.{r} m{i}": 100},
    "p": {"PFADD p u{i}": 10_000},
    "p2": {"PFADD p2 w{i}": 200},
}

_KEYS = dict.fromkeys(("string", "generic"), "s{i}") | {
    "bitmap": "bits", "hash": "h", "list": "l", "set": "t", "sorted-set": "z", "stream": "x", "geo": "geo",
    "hyperloglog": "p"}  # fmt: skip

# One use of each command whose row has no example, by how often it is repeated.
_COMMANDS = {
    4000: """
        APPEND s{i} more; BITCOUNT bits; BITFIELD bits INCRBY u8 {r} 1; BITFIELD_RO bits GET u8 {r}; BITPOS bits 1
        BITOP AND to bits bits; GETBIT bits {r}; SETBIT bits {r} 1; DECR n; DECRBY n 5; INCR n; INCRBY n 5
        INCRBYFLOAT n 0.37; INCREX n BYINT 1 EX 60; GET s{i}; GETDEL s{i}; GETEX s{i} EX 60; GETRANGE s{i} 5 20
        GETSET s{i} $value; SUBSTR s{i} 5 20; SET s{i} $value; SETEX s{i} 60 $value; PSETEX s{i} 60000 $value
        SETNX n{i} $value; SETRANGE s{i} 5 more; MGET s1 s2 s3 s4 s5; MSET a{i} $value b{i} $value
        MSETEX 2 a{i} $value b{i} $value EX 60; MSETNX a{i} $value b{i} $value; DELEX s{i} IFEQ $value
        DELIFEQ s{i} $value; DIGEST s{i}; COPY s{i} n{i}; DEL s{i}; UNLINK s{i}; DUMP s{i}; RESTORE n{i} 0 $dump
        EXISTS s{i}; EXPIRE s{i} 60; EXPIREAT s{i} $s; PEXPIRE s{i} 60000; PEXPIREAT s{i} $ms; EXPIRETIME e{i}
        PEXPIRETIME e{i}; PERSIST e{i}; TTL e{i}; PTTL e{i}; MOVE s{i} 1; RENAME s{i} n{i}; RENAMENX s{i} n{i}
        OBJECT ENCODING h{i}; MEMORY USAGE h{i}; TOUCH s{i}; TYPE s{i}; DBSIZE; SCAN 0 MATCH s1*; SWAPDB 1 2
        HDEL h{i} f2; HEXISTS h f9; HGET h f9; HGETALL h; HKEYS h; HVALS h; HMGET h f1 f9 f15; HSTRLEN h f9
        HINCRBY h{i} f2 1; HINCRBYFLOAT h{i} f2 0.37; HMSET h{i} f2 a f6 b; HSET h{i} f2 a; HSETNX h{i} f6 a
        HRANDFIELD h; HSCAN h 0; HGETDEL h{i} FIELDS 1 f2; HGETEX h{i} EX 60 FIELDS 1 f2
        HSETEX h{i} EX 60 FIELDS 1 f2 a; HEXPIRE h{i} 60 FIELDS 1 f2; HEXPIREAT h{i} $s FIELDS 1 f2
        HPEXPIRE h{i} 60000 FIELDS 1 f2; HPEXPIREAT h{i} $ms FIELDS 1 f2; HEXPIRETIME he{i} FIELDS 1 f1
        HPEXPIRETIME he{i} FIELDS 1 f1; HPERSIST he{i} FIELDS 1 f1; HTTL he{i} FIELDS 1 f1; HPTTL he{i} FIELDS 1 f1
        LINDEX l 50; LINSERT l{i} BEFORE c new; LLEN l; LMOVE ls to LEFT RIGHT; LMPOP 1 ls LEFT; LPOP ls; RPOP ls
        LPOS l 50; LPUSH ls $value; LPUSHX ls $value; RPUSH ls $value; RPUSHX ls $value; LRANGE l 0 9; LREM l{i} 1 c
        LSET l 50 {i}; LTRIM l{i} 0 2; RPOPLPUSH ls to; SADD ts n{i}; SCARD t; SISMEMBER ts m{r}; SMISMEMBER t m1 m9 no
        SMOVE ts to m{i}; SPOP ts; SRANDMEMBER t; SREM ts m{i}; SSCAN ts 0; ZADD zs {r} n{i}; ZCARD z; ZCOUNT z 10 60
        ZINCRBY zs 99 m{r}; ZLEXCOUNT z2 [m2 [m7; ZMPOP 1 zs MIN; ZMSCORE z m1 m9 no; ZPOPMAX zs; ZPOPMIN zs
        ZRANDMEMBER z; ZRANGE z 0 9; ZRANGEBYLEX z2 [m2 [m3; ZRANGEBYSCORE z 10 20; ZRANGESTORE to z 0 9; ZRANK zs m{r}
        ZREM zs m{i}; ZREMRANGEBYLEX zx [m{i} [m{i}; ZREMRANGEBYRANK zs 0 0; ZREMRANGEBYSCORE zs 0 {i}; ZREVRANGE z 0 9
        ZREVRANGEBYLEX z2 [m3 [m2; ZREVRANGEBYSCORE z 20 10; ZREVRANK zs m{r}; ZSCAN zs 0; ZSCORE zs m{r}
        XACK xp g {i}; XACKDEL xp g IDS 1 {i}; XADD x * event done; XAUTOCLAIM xp g d 0 {i} COUNT 1; XCLAIM xp g d 0 {i}
        XDEL x {i}; XDELEX x IDS 1 {i}; XGROUP CREATECONSUMER x g c{i}; XINFO GROUPS x; XNACK xp g FAIL IDS 1 {i}
        XPENDING xp g; XRANGE x {i} + COUNT 10; XREAD COUNT 10 STREAMS x {i}; XREADGROUP GROUP g c COUNT 1 STREAMS x >
        XREVRANGE x + - COUNT 10; XSETID x 1000000-{i}; XTRIM x MINID {i}; GEOADD to 13.{i} 52.{r} m{i}
        XLEN x; GEODIST geo m1 m9; GEOHASH geo m9; GEOPOS geo m9; PFADD p n{i}; PFCOUNT p; EVAL $source 1 a t
        EVAL_RO $source 1 a t; EVALSHA $unlock 1 a t; EVALSHA_RO $unlock 1 a t; FCALL read 1 s{i}; FCALL_RO read 1 s{i}
        PUBLISH c $value; SPUBLISH c $value; ECHO a; PING; SELECT 0; TIME; WAIT 0 0; WAITAOF 0 0 0; UNWATCH; HELLO 2
        CLIENT SETNAME a; FPL.EPOCH; FPL.VERSION s{i}; FPL.MULTIOP IF PRESENT s{i} THEN 2 DEL s{i}
    """,
    500: """
        LCS s1 s2; KEYS s1*; SORT l; SORT_RO l; SMEMBERS t; SDIFF t t2; SDIFFSTORE to t t2; SINTER t t2
        SINTERSTORE to t t2; SUNION t t2; SUNIONSTORE to t t2; ZDIFF 2 z z2; ZDIFFSTORE to 2 z z2; ZINTER 2 z z2
        ZINTERCARD 2 z z2; ZINTERSTORE to 2 z z2; ZUNION 2 z z2; ZUNIONSTORE to 2 z z2; PFMERGE to p p2
        GEORADIUS geo 13.5 52.5 15 km; GEORADIUS_RO geo 13.5 52.5 15 km; GEORADIUSBYMEMBER geo m50 15 km
        GEORADIUSBYMEMBER_RO geo m50 15 km; GEOSEARCH geo FROMMEMBER m50 BYRADIUS 15 km; FLUSHDB; FLUSHALL
        SINTERCARD 2 t t2; GEOSEARCHSTORE to geo FROMMEMBER m50 BYRADIUS 15 km
    """,
}
# Clients send these one at a time.
_ALONE = """
    BLMOVE ls to LEFT RIGHT 1; BLMPOP 1 1 ls LEFT; BLPOP ls 1; BRPOP ls 1; BRPOPLPUSH ls to 1; BZMPOP 1 1 zs MIN
    BZPOPMAX zs 1; BZPOPMIN zs 1; ACL WHOAMI; AUTH default any; COMMAND INFO get; CONFIG GET timeout; FUNCTION LIST
    INFO; LASTSAVE; LATENCY LATEST; MODULE LIST; PUBSUB NUMSUB c; RESET; ROLE; SCRIPT EXISTS $unlock; SLOWLOG LEN
"""
LEFT_OUT = {
    "they end or occupy the connection": "quit monitor sync replconf",
    "a lone Redis refuses them": "asking cluster readonly readwrite sentinel",
    "operators and tests send them, once": (
        "bgrewriteaof bgsave save debug failover shutdown lolwut pfdebug fpl.cluster fpl.follow fpl.member fpl.upgrade "
        "fpl.config fpl.proxy fpl.tunnel"
    ),
    "Redis has nothing like them, and each needs the reply before it": (
        "fpl.changes fpl.cursor fpl.session fpl.stopchanges"),
}  # fmt: skip


@dataclass(frozen=True)
class Use:
    """A text that one client repeats."""

    name: str
    text: str
    count: int = 4000
    depth: int = 200  # repetitions in a pipeline
    first: str = ""  # what that client sends before
    listeners: int = 0  # other connections
    listen: str = ""  # what each of them sends before
    wait: str = ""  # and before each pipeline, which makes its reply
    reconnects: bool = False  # each pipeline has a new connection


def _each(table: str) -> Iterator[tuple[str, str]]:
    for text in filter(None, map(str.strip, table.replace("\n", ";").split(";"))):
        yield text.split()[0], text


COMMANDS = [
    *(Use(name, text, count, count // 20) for count, table in _COMMANDS.items() for name, text in _each(table)),
    *(Use(text.split()[0], text) for text in examples(_KEYS)),
    *(Use(name, text, 200, 1) for name, text in _each(_ALONE)),
    Use("RANDOMKEY", "RANDOMKEY", first="EXISTS s1"),
    Use("MULTI, EXEC", "MULTI; INCR n{r}; EXPIRE n{r} 60; EXEC", depth=50),
    Use("MULTI, DISCARD", "MULTI; INCR n; DISCARD", depth=50),
    Use("WATCH, GET, MULTI", "WATCH a; GET a; MULTI; SET a {i}; EXEC", 500, 1),
    Use("SUBSCRIBE, UNSUBSCRIBE", "SUBSCRIBE r{i}; UNSUBSCRIBE r{i}", depth=100),
    Use("PSUBSCRIBE, PUNSUBSCRIBE", "PSUBSCRIBE r{i}*; PUNSUBSCRIBE r{i}*", 200, 1),
    Use("SSUBSCRIBE, SUNSUBSCRIBE", "SSUBSCRIBE r{i}; SUNSUBSCRIBE r{i}", 200, 1),
]
SHAPES = [
    Use("SET EX", "SET s{i} $value EX 1{r}"),
    Use("SELECT, GET", "SELECT 1; GET a; SELECT 0; GET a", depth=50),
    Use("MGET of 100", "MGET " + _words(100, "s{}"), 500, 20),
    Use("GET of 100 KB", "GET long", 500, 10),
    Use("SCAN of 1,000", "SCAN 0 COUNT 1000 MATCH s1*", 100, 10),
    Use("HSET of 10 fields", "HSET n{i} " + _words(10, "field{0} value{0}")),
    Use("HINCRBY in a large hash", "HINCRBY hs f{r} 1"),
    Use("HSET, HEXPIRE", "HSET n f{i} 1; HEXPIRE n 100 FIELDS 1 f{i}", depth=100),
    Use("SINTER of 7,000", "SINTER tl tl2", 20, 5),
    Use("SUNIONSTORE of 7,000", "SUNIONSTORE to tl tl2", 10, 5),
    Use("LPUSH, LTRIM", "LPUSH n $value; LTRIM n 0 999", depth=100),
    Use("LMOVE, LREM", "LMOVE ls to LEFT LEFT; LREM to 1 job{i}", depth=100),
    Use("LPOP before a long element", "LPOP ls", first="RPUSH ls $long"),
    Use("ZINCRBY, ZREVRANK", "ZINCRBY zl 99 m{i}; ZREVRANK zl m{i}", depth=100),
    Use("ZRANGE of 100 with scores", "ZRANGE zl 1000 1099 WITHSCORES", 500, 20),
    Use("XADD MAXLEN", "XADD n MAXLEN ~ 1000 * event done id {i}"),
    Use("XREADGROUP, XACK", "XREADGROUP GROUP g c COUNT 1 STREAMS x >; XACK x g {i}", depth=100),
    Use("PFADD to a sparse value", "PFADD p2 n{i}", 1000),
    Use("SETBIT in 8 MiB", "SETBIT bitmap {r}000 1"),
    Use("script: two writes", "EVALSHA $limit 1 n{r}"),
    Use("script: between SETs", "SET n{i} t NX PX 9000; EVALSHA $unlock 1 n{i} t", depth=100),
    Use("script: in MULTI", "MULTI; EVALSHA $unlock 1 a t; INCR b; EXEC", depth=50),
    Use("script: large sorted set, alone", "EVALSHA $next 1 zl n{i}", 500, 1),
    Use("script: cjson", "EVALSHA $json 0", 500),
    Use("script: 7 SETBIT in 8 MiB, alone", "EVALSHA $bloom 1 bitmap {i}", 200, 1),
    Use("PUBLISH to 1", "PUBLISH c $value", depth=50, listeners=1, listen="SUBSCRIBE c"),
    Use("PUBLISH to 100", "PUBLISH c $value", 500, 50, listeners=100, listen="SUBSCRIBE c"),
    Use("PUBLISH to a pattern", "PUBLISH room:{i} $value", depth=50, listeners=1, listen="PSUBSCRIBE room:*"),
    Use("SET with keyspace events", "SET n{i} $value", 4000, 50, "CONFIG SET notify-keyspace-events EA", 1,
        "PSUBSCRIBE __keyevent@0__:*"),
    Use("SET beside a cache", "SET n{i} $value", depth=50, listeners=1, listen="HELLO 3; CLIENT TRACKING ON; GET a"),
    Use("GET into a cache", "GET s{i}", depth=50, first="HELLO 3; CLIENT TRACKING ON"),
    Use("BRPOP of 50 workers", "LPUSH c job", 1000, 50, listeners=50, wait="BRPOP a b c 5"),
    Use("connect and greet", "HELLO 3; CLIENT SETINFO LIB-NAME x; CLIENT SETINFO LIB-VER 1; SELECT 1; GET a", 200, 1,
        reconnects=True),
    # As MONITOR shows them for a task or a page of these libraries, which wait for each step's replies.
    Use("Celery: reserve a task", "MULTI; ZADD index {i} t{i}; HSET unacked t{i} $task; EXEC", 500, 1),
    Use("Celery: store a result", "MULTI; SETEX r{i} 86400 $value; PUBLISH r $value; EXEC", 500, 1, listeners=1,
        listen="SUBSCRIBE r"),
    Use("Celery: await a result", "UNSUBSCRIBE r; SUBSCRIBE r", 500, 1, "SUBSCRIBE r"),
    Use("RQ: start a job", "MULTI; HSET h{i} a 1; EXPIRE h{i} 90; ZADD started {i} j{i}; SADD jobs j{i}; EXEC", 500, 1),
    Use("RQ: finish a job",
        "WATCH d{i}; SMEMBERS d{i}; MULTI; HINCRBY h n 1; HINCRBYFLOAT h s 0.01; HSET h{i} f1 done; "
        "XADD r{i} MAXLEN ~ 10 * a 1; EXPIRE r{i} 500; ZADD done {i} j{i}; ZREM zs m{i}; EXEC", 500, 1),
    Use("Sidekiq: push a job", "SADD queues default; LPUSH queue $value", 500, 1),
    Use("Django: get", "GET s{i}", 500, 1),
    Use("Django: set_many", "MULTI; MSET a{i} $task b{i} $task; EXPIRE a{i} 300; EXPIRE b{i} 300; EXEC", 500, 1),
    Use("BullMQ: a script that adds a job", "EVALSHA $job 0 $value", 2000, 20),
]  # fmt: skip
