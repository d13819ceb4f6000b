"""Clients that use hashes, lists, sets, sorted sets and streams, in a database of their own.

They send commands alone, in transactions, in scripts and in sessions. Collections grow beyond their packed form, in
some runs beyond a chunk of a snapshot, and are copied, renamed, replaced, deleted and left to expire.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from ...spec.commands import COMMANDS as ROWS
from ...spec.operations import PIECE_BYTES
from ..checks.requests import TYPED_DATABASE, Kind, Parts, Request, altered, typed
from .clients import Client
from .selection import Selection
from .sessions import Sessions
from .transactions import SCRIPT_BYTES_MAX

if TYPE_CHECKING:
    from ..cell.world import World

# `$h`, `$l`, `$s`, `$z`, `$x`, `$g`, `$p`, `$a` (strings) and `$b` (long ones) are keys, each mostly of one type.
# `CollectionClient` has the other words.
# No reply depends on a clock or on the replica, as those of SRANDMEMBER and of XINFO CONSUMERS do.
COMMANDS = {
    "h": """
        HSET $h $m $v; HSET $h $m $v $m $n; HMSET $h $m $v; HSETNX $h $m $v; HDEL $h $m $m; HINCRBY $h $m $i;
        HINCRBYFLOAT $h $m $f; HGET $h $m; HMGET $h $m $m; HLEN $h; HEXISTS $h $m; HSTRLEN $h $m; HKEYS $h; HVALS $h;
        HGETALL $h; HSCAN $h 0 COUNT 5; HPEXPIRE $h $w FIELDS 2 $m $m; HPEXPIRE $h $w GT FIELDS 1 $m;
        HSETEX $h PX $w FIELDS 1 $m $v; HSETEX $h FNX PX $w FIELDS 2 $m $v $m $v; HPERSIST $h FIELDS 1 $m;
        HGETEX $h PX $w FIELDS 1 $m; HGETDEL $h FIELDS 2 $m $m; HPEXPIRETIME $h FIELDS 2 $m $m""",
    "l": """
        LPUSH $l $v; RPUSH $l $m $v; RPUSH $l $m $m $m; LPUSHX $l $v; LPOP $l; RPOP $l $n; LSET $l $i $v;
        LTRIM $l $n -2; LINSERT $l AFTER $m $v; LREM $l $i $m; LMOVE $l $l LEFT RIGHT; RPOPLPUSH $l $l;
        LMPOP 2 $l $l RIGHT COUNT $n; BLPOP $l $l $t; BRPOPLPUSH $l $l $t; BLMPOP $t 2 $l $l LEFT COUNT $n; LLEN $l;
        LINDEX $l $i; LRANGE $l $i $i; LPOS $l $m COUNT 0; SORT $l ALPHA STORE $l; SORT_RO $l ALPHA LIMIT 0 $n""",
    "s": """
        SADD $s $m; SADD $s $n $n; SADD $s $m $v; SREM $s $m $n; SPOP $s; SPOP $s $n; SMOVE $s $s $m;
        SUNIONSTORE $s $s $s; SINTERSTORE $s $s $s; SDIFFSTORE $s $s $s; SCARD $s; SISMEMBER $s $m; SMISMEMBER $s $m $n;
        SMEMBERS $s; SINTER $s $s; SUNION $s $s; SDIFF $s $s; SINTERCARD 2 $s $s; SSCAN $s 0 COUNT 5""",
    "z": """
        ZADD $z $f $m; ZADD $z $f $v $f $m; ZADD $z GT CH $f $m; ZINCRBY $z $f $m; ZREM $z $m; ZPOPMIN $z;
        ZPOPMAX $z $n; ZMPOP 2 $z $z MIN; BZPOPMAX $z $z $t; BZMPOP $t 1 $z MIN COUNT $n; ZREMRANGEBYRANK $z $n $n;
        ZREMRANGEBYSCORE $z $f $f; ZUNIONSTORE $z 2 $z $s; ZINTERSTORE $z 2 $z $z AGGREGATE MAX; ZDIFFSTORE $z 2 $z $z;
        ZRANGESTORE $z $z $i $i; ZCARD $z; ZSCORE $z $m; ZMSCORE $z $m $m; ZRANK $z $m; ZCOUNT $z $f +inf;
        ZRANGE $z $i $i WITHSCORES; ZREVRANGEBYSCORE $z $f $f; ZUNION 2 $z $z; ZSCAN $z 0 COUNT 5;
        ZUNIONSTORE $z 2 $z $z AGGREGATE COUNT""",
    "x": """
        XADD $x * $m $v; XADD $x * $m $v; XADD $x MAXLEN 150 * $m $v; XDEL $x $e; XTRIM $x MINID $e;
        XGROUP CREATE $x $r 0 MKSTREAM; XGROUP CREATE $x $r $ MKSTREAM; XGROUP SETID $x $r $e; XGROUP DESTROY $x $r;
        XGROUP DELCONSUMER $x $r $c; XREADGROUP GROUP $r $c COUNT $n STREAMS $x >; XACK $x $r $e $e;
        XREADGROUP GROUP $r $c COUNT $n STREAMS $x $x > 0; XCLAIM $x $r $c $w $e; XAUTOCLAIM $x $r $c $w 0 COUNT $n;
        XLEN $x; XRANGE $x $e + COUNT $n; XREVRANGE $x + - COUNT $n; XREAD COUNT $n STREAMS $x $e; XPENDING $x $r;
        XINFO GROUPS $x; XSETID $x $e; XDELEX $x ACKED IDS 2 $e $e; XACKDEL $x $r DELREF IDS 2 $e $e;
        XNACK $x $r FAIL IDS 1 $e; XADD $x ACKED MAXLEN 150 * $m $v; XTRIM $x MINID $e DELREF;
        XREADGROUP GROUP $r $c COUNT $n CLAIM $w STREAMS $x $x > >""",
    "g": """
        GEOADD $g $f $f $m; GEOADD $g $f $f $m $f $f $v; GEOPOS $g $m; GEORADIUS $g $f $f 300 km STORE $g;
        GEORADIUSBYMEMBER $g $m 300 km ASC; GEOSEARCHSTORE $z $g FROMLONLAT 0 0 BYRADIUS 500 km STOREDIST;
        GEOSEARCHSTORE $z $g BYPOLYGON 3 -9 -9 9 -9 $f 9""",
    "p": "PFADD $p $m $v; PFMERGE $p $p; PFCOUNT $p $p",
    "a": """
        MSETEX 2 $a $n $a $n PX $w; MSETEX 1 $a $n KEEPTTL; SET $a $n IFEQ $n; SET $a $n IFNE $n PX $w;
        DELEX $a IFEQ $n; DIGEST $a; INCREX $a BYINT $i PX $w; INCREX $a BYFLOAT $f; BITOP DIFF $a $a $a""",
    # A field of 54 bits is the widest that a number of Lua holds exactly.
    "b": """
        SETBIT $b $y 1; SETBIT $b $y 1; SETBIT $b $y 0; BITFIELD $b INCRBY i54 $y $i GET u8 $y; BITCOUNT $b $i $y BIT;
        BITPOS $b 1 $y -1 BIT; GETBIT $b $y; BITOP XOR $b $b $b""",
}
ON_ANY = "COPY $k $o REPLACE; COPY $k $o; RENAME $k $o; TYPE $k"  # a key of the type that was drawn, and another one
ALONE = {  # these would not wait in a transaction
    "x": """
        XREAD COUNT $n BLOCK $w STREAMS $x $e; XREADGROUP GROUP $r $c COUNT $n BLOCK $w STREAMS $x >;
        XREADGROUP GROUP $r $c COUNT $n CLAIM $w BLOCK $w STREAMS $x >"""}
PLAIN = (Kind.DEL, Kind.PEXPIRE, Kind.PEXPIRE, Kind.PERSIST, Kind.PTTL, Kind.VERSION, Kind.VERSION, Kind.SET_PX)
FILLS = {"h": "HSET $h $m $v", "l": "RPUSH $l $v", "s": "SADD $s $v", "z": "ZADD $z $f $v", "x": "XADD $x * $m $v"}
WHOLE = {
    "h": "HGETALL", "l": "LRANGE 0 -1", "s": "SMEMBERS", "z": "ZRANGE 0 -1 WITHSCORES", "x": "XRANGE - +",
    "g": "ZRANGE 0 -1 WITHSCORES", "p": "PFCOUNT", "a": "GETRANGE 0 -1", "b": "BITCOUNT",
}  # fmt: skip

TYPES = "hhlllsszzzxxxgpab"  # as often as each one here
KEYS = 2  # of each type
MEMBERS = 12  # that commands name
FILLED = 140  # members that one request adds: more than a packed collection has
OTHER_TYPE = 0.02  # probability that a key is one of any type
FILL_SHARE = 0.02  # of the requests
TOGETHER_SHARE = 0.2
SESSION_SHARE = 0.2  # of the writes
SCRIPT_SHARE = 0.4  # of the transactions


def _forms(*texts: str) -> list[list[str]]:
    return [form.split() for text in texts for form in text.split(";") if form]


FORMS = {letter: _forms(text) for letter, text in COMMANDS.items()}
ALL_FORMS = {letter: _forms(text, ALONE.get(letter, "")) for letter, text in COMMANDS.items()}


def _may_be_in_script(request: Request) -> bool:
    return "noscript" not in ROWS[request.words()[0].decode().lower()].flags


class TypedClient(Client, ABC):
    """What all clients of that database share. Their own decisions come from a generator of their own."""

    def __init__(self, world: World, id: int, think_us: int) -> None:
        super().__init__(world, id)
        self.random = Random(f"{world.seed} typed {id}")
        self.think_us = think_us
        self.database, self.resp, self.slow = TYPED_DATABASE, world.plan.typed_resp, False
        self.transactions.share = 0
        self.sessions = Sessions(world.seed, id, self.random.choice((0, SESSION_SHARE)), self.resp)
        self.selection = Selection(world.seed, id, departs=False)

    def _think(self) -> int:
        return min(int(self.random.expovariate(1 / self.think_us)), max(0, self.world.load_until - self.world.now))

    def _requests(self) -> list[Request]:
        late = self.sessions.unanswered(self.connection, self.world.now)
        return late or [self.sessions.instead_of(request) for request in self._batch()]

    @abstractmethod
    def _batch(self) -> list[Request]:
        """Return the requests that it sends next, at once."""

    def _typed(self, *words: bytes) -> Request:
        return typed(self._request(Kind.TYPED, ()), words)

    def _together(self, then: list[Request], test: Request | None = None) -> Request:
        # Returns a transaction or a script.
        form = self.random.random()
        is_exec = test is None and form > (1 + SCRIPT_SHARE) / 2
        parts = Parts(() if test is None else (test,), tuple(then))
        request = altered(self._request(Kind.EXEC if is_exec else Kind.MULTIOP, ()), parts=parts)
        if form < SCRIPT_SHARE and self.world.plan.scripts and len(request.encoded()) <= SCRIPT_BYTES_MAX:
            request.script = b"EVAL" if all(map(_may_be_in_script, then)) else b""
        return request


class CollectionClient(TypedClient):
    """Sends any commands on a few keys, which all such clients share."""

    def __init__(self, world: World, id: int) -> None:
        super().__init__(world, id, world.plan.collections_us)
        random = self.random
        self._letter = "h"  # of the type that was drawn last
        self._last_key = b""
        piece_bytes = 8 if world.plan.memory_bytes_max else PIECE_BYTES  # such a store has no room for long values
        self._entries = deque([b"0-0"], maxlen=8)  # ids that XADD has returned
        self._words: dict[str, Callable[[], bytes]] = {
            "$k": lambda: self._key(self._letter),
            "$o": self._other_key,
            "$m": lambda: b"m%d" % random.randrange(MEMBERS),
            "$v": self._value,
            "$n": lambda: b"%d" % random.randint(1, 4),
            "$i": lambda: b"%d" % random.randint(-6, 6),
            "$y": lambda: b"%d" % (8 * piece_bytes * random.randint(1, 5) + random.randint(-9, 9)),  # a bit
            "$f": lambda: b"%.1f" % random.uniform(-4, 4),
            "$t": lambda: b"%.3f" % random.uniform(0.001, 0.1),  # seconds to wait
            "$w": lambda: b"%d" % random.randint(1, 100),  # milliseconds to wait
            "$e": lambda: random.choice(self._entries),
            "$r": lambda: random.choice((b"group0", b"group0", b"group1")),
            "$c": lambda: b"consumer%d" % random.randrange(3),
        }

    def _key(self, letter: str) -> bytes:
        if self.random.random() < OTHER_TYPE:
            letter = self.random.choice(TYPES)
        self._last_key = b"%b%d" % (letter.encode(), self.random.randrange(KEYS))
        return self._last_key

    def _other_key(self) -> bytes:
        last = self._last_key
        return next(key for key in iter(lambda: self._key(self._letter), None) if key != last)

    def _value(self) -> bytes:
        self.writes += 1
        return b"v%d.%d" % (self.id, self.writes)

    def _word(self, word: str) -> bytes:
        if word in self._words:
            return self._words[word]()
        return self._key(word[1]) if word[0] == "$" and word[1:] else word.encode()

    def _batch(self) -> list[Request]:
        return [self._draw() for _ in range(self.random.randint(1, min(self.world.plan.pipeline, 4)))]

    def _draw(self) -> Request:
        random = self.random
        if (form := random.random()) < FILL_SHARE:
            return self._fill(random.choice([*FILLS]))
        self._letter = random.choice(TYPES)
        if form > TOGETHER_SHARE:
            return self._command(ALL_FORMS)
        test = self._request(Kind.IF_PRESENT, (self._key(self._letter),)) if random.random() < 0.2 else None
        return self._together([self._command(FORMS) for _ in range(random.randint(1, 4))], test)

    def _command(self, forms: dict[str, list[list[str]]]) -> Request:
        random = self.random
        if (form := random.random()) < 0.1:
            return self._request(random.choice(PLAIN), (self._key(self._letter),))
        return self._typed(*map(self._word, random.choice(_forms(ON_ANY) if form < 0.16 else forms[self._letter])))

    def _fill(self, letter: str) -> Request:
        name, key, *rest = FILLS[letter].split()
        head, padding = (name.encode(), self._word(key)), b"x" * (self.world.plan.fill_bytes // FILLED)
        members = [
            [b"m%d" % number if word == "$m" else self._word(word) + padding * (word == "$v") for word in rest]
            for number in range(FILLED)]
        if letter != "x":
            return self._typed(*head, *(word for member in members for word in member))
        return self._together([self._typed(*head, *member) for member in members])

    def _all_keys(self) -> list[Request]:
        forms = {letter.encode(): form.encode().split() for letter, form in WHOLE.items()}
        return [
            self._typed(name, b"%b%d" % (letter, number), *rest)
            for letter, (name, *rest) in forms.items() for number in range(KEYS)]

    def _answered(self, request: Request, reply: object) -> None:
        super()._answered(request, reply)
        if request.values[:1] == (b"XADD",) and type(reply) is bytes:
            self._entries.append(reply)
