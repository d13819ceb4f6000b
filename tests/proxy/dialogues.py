"""Seeded random dialogues of a few clients with one Redis, as data. `playing.py` plays and compares them.

A dialogue has one outcome, whatever the timing: a client gets all its replies before another one acts, unless it waits
for that very act. So the generator must know how many replies each request has, but never what they say.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, lru_cache
from hashlib import sha1
from itertools import islice
from random import Random
from typing import NamedTuple

from tests.redis_server.connection_requests import AnyCommand
from tests.redis_server.resp_requests import Sensible
from tests.redis_server.types import geo, hashes, hyperloglog, keys, lists, sets, sort, sorted_sets, streams
from tests.redis_server.witness import MODEL

from fastpaxos_live.codec.users import command_of
from fastpaxos_live.testing import request

PASSWORD = "open-sesame"  # of the user `default` in a locked cell
SEEDS_PER_STOCK = 500  # these share the requests of the generator of `make compat`, which are expensive to make
FAR_MS = 4_000_000_000_000  # the present, as that generator is told


class Send(NamedTuple):
    """A client sends these bytes. It connects at its first step."""

    client: int
    data: bytes


class HalfClose(NamedTuple):
    client: int


class Expect(NamedTuple):
    """Wait until the client has had so many replies and pushes in all; with None, until its connection has ended."""

    client: int
    total: int | None


class Administer(NamedTuple):
    """The observer, whose connection is always direct, makes this request. It may be repeated."""

    data: bytes


class Await(NamedTuple):
    """Wait until this field of the master's INFO CLIENTS is at least `count`, or is 0 if `count` is."""

    field: bytes
    count: int


type Step = Send | HalfClose | Expect | Administer | Await


@dataclass
class Dialogue:
    seed: int
    is_locked: bool  # it needs a cell with PASSWORD, and any other a cell without one
    steps: list[Step] = field(default_factory=list)
    setup: list[bytes] = field(default_factory=list)  # the observer's requests before the steps, ...
    cleanup: list[bytes] = field(default_factory=list)  # ... and after them, if they get stuck
    causes: dict[int, list[bytes]] = field(default_factory=dict)  # by client: the request of each expected reply
    scenes: list[str] = field(default_factory=list)
    has_equal_stats: bool = True


def needs_password(seed: int) -> bool:
    return seed % 4 == 3


@cache
def encoded(line: str) -> bytes:
    """Return the request with these words; ␣ is a blank within a word."""
    return request(*(word.replace("␣", " ").encode() for word in line.split()))


def _each(text: str) -> list[bytes]:
    return [encoded(line) for line in text.split(";")]


def _script(source: str, rest: str = "0", name: str = "EVAL") -> bytes:
    return request(name.encode(), source.encode(), *rest.encode().split())


# A lost, repeated or misplaced write changes what these reply.
WRITES = _each("""
    INCR n; INCR n; INCRBY m 10; APPEND s x; RPUSH l a b; LPUSH l c; LPOP l; RPOP l 2; LTRIM l 1 -1; DEL l; DEL n s;
    GETDEL s; GETSET m 5; SET lock 1 NX; SET s v GET; SADD set a; SREM set a; HINCRBY h f 1; ZINCRBY z 1.5 a; ZPOPMIN z;
    LMOVE l k LEFT RIGHT; XADD x 1-* f v; EXPIRE n 100000; PERSIST n; MOVE n 1; LPOP none; DEL none; RENAME m n;
    PUBLISH nobody m; SPUBLISH nobody m; FPL.MULTIOP IF ABSENT lock THEN 2 INCR n ELSE 2 INCR m
""")
READS = _each("""
    GET n; GET s; MGET n m s; LRANGE l 0 -1; LLEN l; EXISTS lock n; SMEMBERS set; HGETALL h; ZRANGE z 0 -1 WITHSCORES;
    ZSCORE z a; XRANGE x - +; DBSIZE; TYPE l; TTL lock; GET none; PING; PING text; ECHO -MOVED␣1␣a:1
""")
REFUSALS = _each("""
    SET n; GET; NOTHING a b; INCR l; LPUSH n x; INCRBY n x; SET n 1 EX 0; SELECT 99; CLIENT NOTHING; BLPOP l -1;
    EVAL ( 0; EVAL return 1; EVALSHA ffffffffffffffffffffffffffffffffffffffff 0; FCALL nothing 0; XADD x 0-0 f v
""")
SELECTS = _each("SELECT 0; SELECT 0; SELECT 1; SELECT 15")
STRAYS = _each("EXEC; DISCARD; UNWATCH; EXEC x; MULTI x")  # outside a transaction
CONNECTION = _each("""
    HELLO 2; HELLO 3; HELLO; HELLO 4; HELLO 3 SETNAME hi; CLIENT SETNAME me; CLIENT SETNAME a␣b; CLIENT GETNAME;
    CLIENT GETNAME; ACL WHOAMI; CLIENT SETINFO LIB-NAME x; CLIENT NO-EVICT on; CLIENT REPLY ON; CLIENT REPLY x; TIME
""")
OF_DRIVER = _each("""
    CONFIG GET maxmemory; CONFIG SET maxmemory-samples 5; COMMAND COUNT; WAIT 0 0; PUBSUB NUMSUB nobody; HELLO FPL;
    CLIENT TRACKINGINFO; SLOWLOG RESET; DEBUG PROTOCOL attrib; DEBUG PROTOCOL verbatim; DEBUG PROTOCOL bignum
""")
COUNTER = "return redis.call('INCR', KEYS[1])"
SCRIPTS = [
    _script(COUNTER, "1 n"),
    _script("return redis.call('GET', KEYS[1])", "1 n"),
    _script("return redis.call('LRANGE', 'l', 0, -1)", name="EVAL_RO"),
    _script("return redis.call('DEL', 'n')", name="EVAL_RO"),
    _script("redis.call('RPUSH', 'l', ARGV[1]) return {redis.call('LRANGE', 'l', 0, -1), {1, false}}", "0 e"),
    _script("if redis.call('EXISTS', 'lock') == 1 then return redis.call('DEL', 'lock') end return 0"),
    _script("redis.call('INCR', 'n') return redis.call('PUBLISH', 'nobody', 'm')"),
    _script("redis.call('INCR', 'n') return redis.call('NOTHING')"),
    _script("redis.call('SELECT', 1) return redis.call('INCR', 'n')"),
    _script("redis.setresp(3) redis.call('HINCRBY', 'h', 'f', 1) return {redis.call('HGETALL', 'h'), {double = 1.5}}"),
    _script("return string.rep('r', 200 + redis.call('INCR', 'scripted'))"),
    _script("#!lua flags=allow-oom\nreturn redis.call('INCR', 'm')"),
    *(
        _script(f"redis.call('INCR', 'scripted') return redis.error_reply('{text}')")
        for text in ("MOVED 1 127.0.0.1:1", "TRYAGAIN mine", "UNKNOWN mine", "CLUSTERDOWN The cell has no master")
    ),
]
USUAL = WRITES * 3 + READS * 4 + REFUSALS + SELECTS * 2 + SCRIPTS
STAMP = _script("local now = redis.call('TIME') return redis.call('SADD', 'stamps', now[1] .. '.' .. now[2])")
LIBRARY = b"#!lua name=lib\nredis.register_function('count', function() return redis.call('INCR', 'n') end)"
# A waiting request, and the one that serves it.
WAITS = [
    _each(pair)
    for pair in (
        "BLPOP q 0; RPUSH q job", "BRPOP none q 100; LPUSH q job next", "BLMOVE q taken LEFT RIGHT 0; RPUSH q job",
        "BLMPOP 0 1 q LEFT COUNT 2; RPUSH q a b c", "BZPOPMIN q 0; ZADD q 1.5 job", "BZMPOP 50.5 1 q MAX; ZADD q 1 job",
        "XREAD BLOCK 0 STREAMS q 0; XADD q 1-1 f v",
    )
]  # fmt: skip
BRIEF_WAITS = _each("BLPOP none 0.001; BLMOVE none k LEFT LEFT 0.001; BZPOPMAX none 0.001; XREAD BLOCK 1 STREAMS x $")
MALFORMED = [
    b"*1\r\n$x\r\n", b"*2\r\n:1\r\n", b"*x\r\n", b'GET "open\r\n', b"*1\r\n$999999999999\r\n", b"*1\r\n$-1\r\n",
    b"*99999999999\r\n", b"POST / HTTP/1.1\r\nHost: here\r\n\r\n", b"SET 'a'b c\r\n",
]  # fmt: skip
EMPTY = [b"\r\n", b"\n", b"*0\r\n", b"*-1\r\n", b"  \r\n"]  # these have no reply
DATA_RULES = (
    "-incr; -get; -@write; -@read; -@scripting; -publish; -flushall; -xrevrange; resetkeys ~n ~l; resetchannels"
)
STATE_RULES = "-multi; -exec; -discard; -watch; -unwatch; -@transaction; -select; -fpl.session; -fpl.multiop; -ping"
ALL_RIGHTS = "~* &* +@all"
USERS = _each(f"ACL SETUSER ann on >hers {ALL_RIGHTS}; ACL SETUSER bob on >his {ALL_RIGHTS} -incr -lrange")
DATABASES = 0, 1, 15  # no request names another one that exists

# The generator of `make compat` has requests whose replies depend on the time, on chance or on the table's history, ...
_VARYING = {*"""
    ttl pttl expiretime pexpiretime randomkey scan keys spop srandmember hrandfield zrandmember object memory debug
    xpending xinfo xclaim xautoclaim
""".split()}  # fmt: skip
# ... and such that reach beyond the dialogue, or change the number of replies. Of the driver's, only these are taken.
_BEYOND = {"reset", "script", "function"}
_HARMLESS = {*"""
    hello wait lolwut client|getname client|setname client|setinfo client|no-evict client|no-touch client|getredir
    client|unblock client|help command|count command|getkeys command|getkeysandflags config|get pubsub|numsub
""".split()}  # fmt: skip
_PLAIN_WORD = re.compile(rb"[\w.:+-]{1,99}")


def _is_steady(words: list[bytes], *, of_driver: bool = False, is_interrupted: bool = False) -> bool:
    if (command := command_of(words)) is None:
        return of_driver
    name = command.name.partition("|")[0]
    if name in _VARYING | _BEYOND or name == "xadd" and b"*" in words:
        return False
    if is_interrupted and "admin" in command.flags:  # such as PFDEBUG, which gets -UNKNOWN then
        return False
    if "blocking" in command.flags and (name[0] == "b" or b"BLOCK" in map(bytes.upper, words)):
        return False
    return command.core is not None or of_driver and command.name in _HARMLESS


class Stock(NamedTuple):
    """Requests of the generator of `make compat`."""

    of_types: list[list[bytes]]  # each begins by filling its keys
    any: list[bytes]


@lru_cache(maxsize=2)
def _stock(number: int, is_interrupted: bool) -> Stock:
    def taken(source: Iterable[list[bytes]], count: int, **options: bool) -> list[bytes]:
        steady = (one for one in islice(source, count) if _is_steady(one, is_interrupted=is_interrupted, **options))
        return [request(*words) for words in steady]

    random = Random(f"stock {number}")
    modules = geo, hashes, hyperloglog, keys, lists, sets, sort, sorted_sets, streams
    of_types = [taken(module.requests(random, False), 120) for module in modules]
    of_types += [taken(iter(Sensible(random, FAR_MS).args, None), 300) for _ in range(2)]
    return Stock(of_types, taken(iter(AnyCommand(random, FAR_MS, False, MODEL).args, None), 800, of_driver=True))


@cache
def _votes() -> list[bytes]:
    """Return requests that make a sorted set larger than a transaction or a MultiOp may read."""
    pairs = [word for number in range(210_000) for word in (b"1", b"%06d" % number)]
    return [request(b"ZADD", b"votes", *pairs[at : at + 20_000]) for at in range(0, len(pairs), 20_000)]


class Client:
    """Adds the requests of one connection to a dialogue."""

    def __init__(self, writer: Writer, number: int) -> None:
        self._writer, self._random, self.number = writer, writer.random, number
        self._causes = writer.dialogue.causes[number] = []
        self._unsent, self._awaited = b"", 0
        self.is_off = self.skips = False  # by CLIENT REPLY
        self.patience = self._random.choice([0] * 7 + [0.1, 0.3, 1])  # how often it stops for its replies
        self._is_casual = self._random.random() < 0.15  # it sends inline and empty requests

    def say(self, *requests: bytes | str, replies: int = 1) -> None:
        """Add requests, each of which has so many replies, unless CLIENT REPLY drops them."""
        random = self._random
        self._writer.turn_to(self)
        for one in requests:
            data = encoded(one) if isinstance(one, str) else one
            rest = self._casual(data) if self._is_casual else data
            if self.patience and random.random() < self.patience:
                at = random.randrange(len(rest)) if rest is data and random.random() < 0.2 else 0
                self._unsent, rest = self._unsent + rest[:at], rest[at:]
                self.settle()
            self._unsent += rest
            if not (self.is_off or self.skips):
                self._causes += [data] * replies
            self.skips = False

    def _casual(self, data: bytes) -> bytes:
        random = self._random
        words = data.split(b"\r\n", 40)[2::2]
        if random.random() < 0.7 and all(map(_PLAIN_WORD.fullmatch, words)) and request(*words) == data:
            quote = random.choice([b"%b", b"%b", b'"%b"', b"'%b'"])
            data = b" ".join(quote % word for word in words) + random.choice([b"\r\n", b"\n", b" \r\n"])
        return random.choice(EMPTY) + data if random.random() < 0.1 else data

    def set_reply(self, mode: str) -> None:
        if mode == "ON":
            self.is_off = self.skips = False
        self.say(f"CLIENT REPLY {mode}", replies=mode == "ON")
        self.is_off |= mode == "OFF"
        self.skips = mode == "SKIP"

    @contextmanager
    def at_once(self) -> Iterator[None]:
        """Await no reply between the requests of this block."""
        patience, self.patience = self.patience, 0
        yield
        self.patience = patience

    def flush(self) -> None:
        data, self._unsent = self._unsent, b""
        at = self._random.randrange(len(data)) if data and self._random.random() < 0.1 else 0
        self._writer.dialogue.steps += [Send(self.number, piece) for piece in (data[:at], data[at:]) if piece]

    def settle(self) -> None:
        """Send all, and await the replies."""
        self.flush()
        if self._awaited < len(self._causes):
            self._awaited = len(self._causes)
            self._writer.dialogue.steps.append(Expect(self.number, self._awaited))

    def hear(self, count: int = 1, causes: Iterable[bytes] = ()) -> None:
        """Await what another client has caused: so many pushes, and the replies to these requests."""
        self._writer.turn_to(self)
        self._causes += [b"(a push)"] * count + [*causes]
        self.settle()

    def end(self, last: bytes = b"", *, half_closes: bool = False) -> None:
        """Send these bytes, and await the end of the connection."""
        self._writer.turn_to(self)
        self._unsent += last
        self.flush()
        self._writer.dialogue.steps += [HalfClose(self.number)] * half_closes + [Expect(self.number, None)]
        self._awaited = len(self._causes)


type Scene = Callable[[Writer, Client], None]


class Writer:
    """Writes a dialogue as scenes. Between two of them, no client is muted, subscribed, waiting or in a transaction."""

    def __init__(self, seed: int, is_interrupted: bool, left_out: Iterable[str]) -> None:
        self.random = Random(seed)
        self.dialogue = Dialogue(seed, needs_password(seed))
        self._is_interrupted = is_interrupted
        self._left_out = {*left_out, *(NOT_INTERRUPTED if is_interrupted else ())}
        self._stock = _stock(seed // SEEDS_PER_STOCK, is_interrupted)
        self._clients: list[Client] = []
        self._speaker: Client | None = None
        self._is_hindered = False  # by rights or memory, so any request on data may be refused

    def write(self) -> Dialogue:
        first = self._connect()
        for scene, period in RARE.items():
            if self.dialogue.seed % period == 0:
                self._run({scene: 1}, first)
        for _ in range(self.random.choice([1, 1, 2, 2, 3])):
            self._run(SCENES, first if self._chance(0.93) else self._other(first))
        for client in self._clients:
            self._run(ENDINGS, client)
        return self.dialogue

    def turn_to(self, client: Client | None) -> None:
        if self._speaker not in (None, client):
            self._speaker.settle()
        self._speaker = client

    def _run(self, weights: dict[Scene, float], client: Client) -> None:
        if possible := [scene for scene in weights if scene.__name__ not in self._left_out]:
            [scene] = self.random.choices(possible, [weights[scene] for scene in possible])
            self.dialogue.scenes.append(scene.__name__)
            scene(self, client)

    def _chance(self, share: float) -> bool:
        return self.random.random() < share

    def _some(self, requests: list[bytes], most: int, least: int = 0) -> list[bytes]:
        return self.random.choices(requests, k=self.random.randint(least, most))

    def _connect(self) -> Client:
        self._clients.append(client := Client(self, len(self._clients)))
        self._enter(client)
        return client

    def _enter(self, client: Client) -> None:
        resp = self.random.choice([2, 3])
        if self.dialogue.is_locked:
            if self._chance(0.3):
                client.say(*self._some(_each("INCR n; GET n; MULTI; EXEC; HELLO 3; AUTH wrong; SUBSCRIBE c"), 3))
            client.say(f"HELLO 3 AUTH default {PASSWORD}" if resp == 3 else f"AUTH {PASSWORD}")
        elif resp == 3:
            client.say("HELLO 3")

    def _other(self, client: Client) -> Client:
        return next((one for one in self._clients if one is not client), None) or self._connect()

    def _observe(self, step: Administer | Await) -> None:
        self.turn_to(None)
        self.dialogue.steps.append(step)

    def _prepare(self, line: str) -> None:
        if encoded(line) not in self.dialogue.setup:
            self.dialogue.setup.append(encoded(line))

    def _meet(self, client: Client, key: str) -> Client:
        """Return another client. Both are in one database, which lacks this key."""
        other, select = self._other(client), self.random.choice(SELECTS)
        other.say(select, f"DEL {key}")
        client.say(select)
        return other

    # --- scenes

    def pipeline(self, client: Client) -> None:
        client.say(*self._some(USUAL, self.random.choice([1, 4, 12]), 1))
        if self._chance(0.1):
            client.say(self.random.choice(STRAYS + BRIEF_WAITS), *self._some(USUAL, 2))
            client.settle()  # a half-close would race with the end of a wait

    def typed(self, client: Client) -> None:
        requests = self.random.choice(self._stock.of_types)
        at = self.random.randrange(len(requests))
        client.say(*requests[: self.random.choice([0, 4, 7])], *requests[at : at + self.random.randint(1, 10)])

    def any_command(self, client: Client) -> None:
        client.say(*self._some(self._stock.any, 6, 1), *self._some(OF_DRIVER, 1), *self._some(USUAL, 2))

    def connection(self, client: Client) -> None:
        for _ in range(self.random.randint(1, 3)):
            client.say(self.random.choice(CONNECTION), *self._some(USUAL, 2))
        if self._chance(0.2):
            client.say("RESET")
            self._enter(client)
            client.say("CLIENT GETNAME", "INCR n")

    def login(self, client: Client) -> None:
        logins = "AUTH ann hers; AUTH bob his; HELLO 3 AUTH bob his; AUTH ann wrong; HELLO 2 AUTH ann wrong; AUTH a b c"
        for login in self._some(_each(logins), 2, 1):
            client.say(*self._some(USUAL, 2), login, *self._some(USUAL, 3), "INCR n", "ACL WHOAMI")
        client.say("AUTH ann hers")

    def transaction(self, client: Client, meanwhile: Callable[[], None] = lambda: None) -> None:
        random = self.random
        queue = self._some(WRITES * 2 + READS * 2 + SELECTS * 2 + SCRIPTS, 5)
        if self._chance(0.2):
            queue += self._some(random.choice(self._stock.of_types), 3)
        if self._chance(0.25):
            queue.append(random.choice(REFUSALS + _each("MULTI; DISCARD x")))
        if self._chance(0.15) and not self._is_hindered:  # or MULTI may have been refused
            queue.append(random.choice(_each("BLPOP none 0; BLPOP l 0; SUBSCRIBE c d; CLIENT REPLY OFF; WATCH n")))
        if self._chance(0.25) and not self._is_interrupted:
            queue += self._some(CONNECTION + OF_DRIVER + _each("UNWATCH"), 2, 1)
        random.shuffle(queue)
        at = random.randint(0, len(queue))
        client.say("MULTI", *queue[:at])
        meanwhile()
        last = random.choices(["EXEC", "DISCARD", "EXEC x", "RESET"], [16, 2, 1, not client.is_off])[0]
        client.say(*queue[at:], last)
        if last == "RESET":
            self._enter(client)
        elif last != "EXEC" and self._is_hindered:
            client.say("GET n", "EXEC")
        client.say(*self._some(USUAL, 2))

    def watched(self, client: Client) -> None:
        def meddle() -> None:
            if self._chance(0.2):
                self._other(client).say(self.random.choice(["INCR n", "GET n", "RPUSH l x", "DEL none"]))

        client.say(self.random.choice(["WATCH n", "WATCH n l", "WATCH none"]), *self._some(READS, 2))
        meddle()
        if self._chance(0.3):
            client.say(self.random.choice([*WRITES, "INCR n", "UNWATCH", "EXEC", "DISCARD", "SELECT 1"]))
        self.transaction(client, meddle)

    def scripts(self, client: Client) -> None:
        client.say(*self._some(SCRIPTS * 2 + READS, 6, 1))
        if self._chance(0.2):  # each has its own time
            client.say(*[STAMP] * 4, "DEL stamps")

    def stored_scripts(self, client: Client) -> None:
        self._prepare("SCRIPT FLUSH")
        self._prepare("FUNCTION FLUSH")
        digest = sha1(COUNTER.encode()).hexdigest()
        requests = _each(f"EVALSHA {digest} 1 n; FCALL count 0") * 3 + _each(f"SCRIPT EXISTS {digest}; GET n")
        requests += [request(b"SCRIPT", b"LOAD", COUNTER.encode()), request(b"FUNCTION", b"LOAD", LIBRARY)] * 2
        client.say(*self._some([*requests, SCRIPTS[0], *_each("SCRIPT FLUSH; FUNCTION DELETE lib")], 8, 3))

    def muted(self, client: Client) -> None:
        for _ in range(self.random.randint(1, 3)):
            client.set_reply(self.random.choice(["OFF", "SKIP", "SKIP", "ON"]))
            if client.is_off and self._chance(0.3):
                client.say("MULTI", *self._some(WRITES, 2), "EXEC")
            client.say(*self._some(USUAL, 3))
        if client.is_off or client.skips:
            client.set_reply("ON")
        client.say(self.random.choice(READS))  # its reply shows that the others are done

    def large(self, client: Client) -> None:
        """Read a large value between writes that change it."""
        random = self.random
        size = random.choice([5000, 20_000, 65_500, 65_536, 70_000, 70_000, 200_000])
        size = 1_100_000 if self._chance(0.03) else size
        grown = f"SETRANGE big {size} x" if self._chance(0.6) else request(b"SET", b"big", b"\r\n$1" * (size // 4))
        reads = _each("GET big; GET big; MGET big n big; GETRANGE big 1 -2; GETSET big v; GETDEL big")
        if not self._is_interrupted:
            reads.append(_script("redis.call('INCR', 'scripted') return redis.call('GET', 'big')"))
        middle = [one for read in self._some(reads, 2, 1) for one in (read, "APPEND big y")]
        client.say(grown, "INCR n", *(["MULTI", *middle, "EXEC"] if self._chance(0.2) else middle), "DEL big")

    def long_pipeline(self, client: Client) -> None:
        """Send more requests than a step of the proxy may have."""
        mixes = [WRITES[:1], WRITES[:1] + READS[:1], READS, [SCRIPTS[10]], WRITES[:3] + READS[:3] + REFUSALS[:3]]
        requests = self._some(self.random.choice(mixes), 1300, 1000)
        is_lost = self._is_interrupted and requests[0] in SCRIPTS  # together, their replies are too long to be kept
        with client.at_once():
            client.say(*(["MULTI", *requests, "EXEC"] if self._chance(0.25) and not is_lost else requests))

    def many_refusals(self, client: Client) -> None:
        """Put more bytes of refusals between two writes than the log takes."""
        with client.at_once():
            client.say("INCR n", *[request(b"N" * 120, b"a" * 120)] * 300, "INCR n", "GET n")

    def huge_read(self, client: Client) -> None:
        client.say(*_votes())
        client.settle()
        with client.at_once():
            client.say("INCR n", "ZRANGE votes 0 -1 WITHSCORES", "DEL votes")

    def waiting(self, client: Client) -> None:
        other, (wait, serve) = self._meet(client, "q"), self.random.choice(WAITS)
        if self._chance(0.15):
            client.say("XGROUP CREATE q g 0 MKSTREAM")
            wait, serve = _each("XREADGROUP GROUP g me BLOCK 0 STREAMS q >; XADD q 1-1 f v")
        elif self._chance(0.15) and not self._is_interrupted:  # a break may lose the moment for which $ stands
            wait, serve = _each("XREAD BLOCK 0 STREAMS q $; XADD q 1-1 f v")
        behind = self._some(WRITES + READS, 3)
        if self._chance(0.25):  # it need not wait
            return client.say(serve, wait if b"$\r\n" not in wait else "XLEN q", *behind)
        client.say(*self._some(WRITES[:8], 2))
        with client.at_once():
            client.say(wait, *behind, replies=0)
        self._observe(Await(b"blocked_clients", 1))
        other.say(*(["MULTI", serve, "EXEC"] if self._chance(0.2) else [serve]))
        client.hear(0, [wait, *behind])

    def subscribed(self, client: Client) -> None:
        random, other = self.random, self._other(client)
        kind, names = random.choice([("", "c"), ("", "c d"), ("P", "c*"), ("P", "[c] d?"), ("S", "c")])
        publish, count = "SPUBLISH" if kind == "S" else "PUBLISH", len(names.split())
        if hears_itself := self._chance(0.3):
            client.say("HELLO 3")
        client.say(*self._some(WRITES, 1))
        client.say(f"{kind}SUBSCRIBE {names}", replies=count)
        for number in range(random.randint(1, 3)):
            client.say(*self._some(_each("PING; PING text; GET n; INCR n; SUBSCRIBE"), 2))
            speaker = client if hears_itself and self._chance(0.5) else other
            if self._is_interrupted or self._chance(0.3):  # a subscriber that is moving is not counted
                quiet = _script(
                    f"redis.call('{publish}', 'c', ARGV[1]) return redis.call('INCR', 'sent')", f"0 {number}"
                )
                if speaker is client or self._chance(0.5):
                    speaker.say(quiet)
                else:
                    speaker.set_reply("SKIP")
                    speaker.say(f"{publish} c {number}", "INCR n")
            else:
                line = f"{publish} c {number}"
                speaker.say(*(["MULTI", "INCR n", line, "EXEC"] if self._chance(0.3) else [line]))
            client.hear()
        if self._chance(0.15):
            client.say("RESET")
            self._enter(client)
        else:
            client.say(f"{kind}UNSUBSCRIBE {names if count > 1 or self._chance(0.5) else ''}", replies=count)
        client.say(random.choice(["GET n", "UNSUBSCRIBE", "PUNSUBSCRIBE x", "PING"]))

    def tracked(self, client: Client) -> None:
        other, mode = self._meet(client, "cached"), self.random.choice(["", "OPTIN", "BCAST PREFIX cached"])
        client.say("HELLO 3", f"CLIENT TRACKING ON {mode}", *["CLIENT CACHING YES"] * (mode == "OPTIN"))
        client.say(*(["MULTI", "GET cached", "EXEC"] if self._chance(0.3) else ["GET cached"]), "INCR n")
        other.say("SET cached 1")
        client.hear()
        client.say("CLIENT TRACKING OFF")

    def _hinder(self, client: Client, begin: str, end: str) -> None:
        def hinder() -> None:
            self._observe(Administer(encoded(begin)))
            self._is_hindered = True

        self.dialogue.cleanup.append(encoded(end))
        client.say(*self._some(WRITES, 3))
        if self._chance(0.3) and not self._is_interrupted:  # the queue could not be made again
            self.transaction(client, hinder)
        else:
            hinder()
        for _ in range(self.random.randint(1, 3)):
            self._run(HINDERED, client)
        self._observe(Administer(encoded(end)))
        self._is_hindered = False
        client.say(*self._some(USUAL, 2, 1))

    def full_memory(self, client: Client) -> None:
        self._hinder(client, "CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0")

    def changed_rights(self, client: Client) -> None:
        user = self.random.choice(["ann", "ann", "default"])
        client.say("AUTH ann hers" if user == "ann" else f"AUTH default {PASSWORD}")
        rules = (DATA_RULES if self._is_interrupted else f"{DATA_RULES}; {STATE_RULES}").split(";")
        chosen = " ".join(self.random.sample(rules, self.random.randint(1, 2)))
        self._hinder(client, f"ACL SETUSER {user} {chosen}", f"ACL SETUSER {user} {ALL_RIGHTS}")

    # --- endings

    def quit(self, client: Client) -> None:
        client.say(*["MULTI", "INCR n"] * self._chance(0.1), "QUIT")
        client.end(b"".join(self._some(WRITES, 1)))

    def malformed(self, client: Client) -> None:
        client.say(*["MULTI"] * self._chance(0.1), *self._some(USUAL, 3))
        client.end(self.random.choice(MALFORMED) + encoded("INCR n"))

    def half_close(self, client: Client) -> None:
        if self._chance(0.1):
            client.set_reply("OFF")
        client.say(*self._some(USUAL, 4))
        if self._chance(0.2):
            client.say("DEL q", "RPUSH q job", "BLPOP q 1", "INCR n")
        last = self.random.choice([b"", b"", b"", b"INCR n", encoded("INCR n")[:-3], encoded("MULTI") + WRITES[0]])
        client.end(last, half_closes=True)

    def garbled(self, client: Client) -> None:
        data = bytearray(b"".join(self._some(WRITES[:20] + READS, 4, 1)))
        for _ in range(self.random.randint(1, 2)):
            at = self.random.randrange(len(data))
            data[at : at + self.random.randrange(3)] = self.random.choice(
                [b"", b"\r\n", b"*", b"$", b"-1", b"9", b"\0"]
            )
        client.end(bytes(data), half_closes=True)

    def leave_waiting(self, client: Client) -> None:
        """Leave during a wait: nothing is taken for a client that has gone."""
        wait, serve = self.random.choice(WAITS)
        client.say("SELECT 0", "DEL q")
        with client.at_once():
            client.say(wait, "INCR n", replies=0)
        if self._chance(0.5):
            self._observe(Await(b"blocked_clients", 1))
        client.end(half_closes=True)
        self._observe(Await(b"blocked_clients", 0))
        self._observe(Administer(serve))

    def leave_subscribed(self, client: Client) -> None:
        client.say("SUBSCRIBE c")
        client.settle()
        client.end(*self._some(_each("QUIT"), 1), half_closes=True)
        self._observe(Await(b"pubsub_clients", 0))

    def revoked(self, client: Client) -> None:
        self._prepare(f"ACL SETUSER eve reset on >gone {ALL_RIGHTS}")
        if encoded("ACL DELUSER eve") in self.dialogue.cleanup:
            return self.quit(client)
        self.dialogue.cleanup.append(encoded("ACL DELUSER eve"))
        self.dialogue.has_equal_stats = False
        client.say("AUTH eve gone", "INCR n")
        self._observe(Administer(encoded("ACL DELUSER eve")))
        client.end(encoded("INCR n"))


HINDERED: dict[Scene, float] = {
    Writer.pipeline: 4, Writer.transaction: 4, Writer.watched: 2, Writer.typed: 1, Writer.scripts: 1, Writer.muted: 0.5,
}  # fmt: skip
SCENES: dict[Scene, float] = {
    Writer.pipeline: 22, Writer.transaction: 16, Writer.typed: 14, Writer.watched: 7, Writer.scripts: 5,
    Writer.any_command: 5, Writer.connection: 5, Writer.muted: 4, Writer.login: 3, Writer.waiting: 3,
    Writer.subscribed: 3, Writer.changed_rights: 2, Writer.full_memory: 1.5, Writer.large: 2, Writer.tracked: 1,
    Writer.stored_scripts: 0.5,
}  # fmt: skip
ENDINGS: dict[Scene, float] = {
    Writer.quit: 8, Writer.half_close: 8, Writer.malformed: 2, Writer.garbled: 2, Writer.leave_waiting: 0.3,
    Writer.leave_subscribed: 0.15, Writer.revoked: 0.1,
}  # fmt: skip
# The expensive scenes begin the dialogues whose seed is a multiple of this.
RARE: dict[Scene, int] = {Writer.many_refusals: 499, Writer.long_pipeline: 251, Writer.huge_read: 19_997}
# After a break, these may have another outcome, as docs/develop/proxy.md says.
NOT_INTERRUPTED = """
    watched tracked any_command stored_scripts half_close garbled leave_waiting leave_subscribed revoked
""".split()


def dialogue(seed: int, *, is_interrupted: bool = False, left_out: Iterable[str] = ()) -> Dialogue:
    """Return the dialogue of this seed, without the scenes of these names.

    With `is_interrupted`, it has only what a broken connection or a failover must not change.
    """
    return Writer(seed, is_interrupted, left_out).write()
