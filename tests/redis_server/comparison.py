"""Compare the replies of a cell with those of a redis-server (`python -m tests.redis_server.comparison --help`).

Intended differences are in the table of allowed.md; any other difference is a failure. The redis-server is the
newest one among that on PATH and those that FPL_REDIS names, unless `--redis` names one.
"""

import argparse
import re
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, Protocol

from tests.redis_server.connection_requests import (
    CONNECTS,
    OTHER_TALKS,
    SAMPLES,
    AnyCommand,
    pieces,
    shared_with,
)
from tests.redis_server.resp_requests import Sensible
from tests.redis_server.served import Served
from tests.redis_server.witness import (
    AUTH_BUG,
    MODEL,
    Line,
    Map,
    Reader,
    Redis,
    Version,
    alike,
    newest,
    printable,
    redis_server,
    shown,
    split,
    version_at,
)

from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import HOST, WAIT_S, Cell, request

ALLOWED = Path(__file__).with_name("allowed.md")
HEAD = "| request | at | Redis | here | there | why |"
END = b"the end of these requests"
ONE_WORD = (b"HELLO", b"INFO", b"ROLE", b"TIME")  # the argument after these is no subcommand
MAY_LOG_IN = re.compile(rb"(?=\*\d+\r\n\$(?:4\r\nAUTH|5\r\nHELLO)\r\n)", re.IGNORECASE)
REQUESTS_EACH = 25  # in a conversation
NEAR = 300_000  # ms, or a little of it in s: how far two clocks may differ
MASKED = {"server", "version", "id", "mode", "role", "modules"}
LAST_OPTIONAL = (b"geohash", b"geopos", b"pfmerge")  # as their arity says; the docs of Redis 7.0 do not
# The commands whose entries in COMMAND INFO or DOCS have changed with Redis 7.2 or 7.4, ...
OTHERWISE_BEFORE = set("""
    acl|deluser acl|save acl|setuser bitop blmove blpop brpop brpoplpush bzpopmax bzpopmin client|kill client|list
    client|pause client|setname cluster|shards cluster|slots command|getkeys command|getkeysandflags config|get
    config|resetstat config|rewrite georadius georadiusbymember hscan latency|reset module|loadex msetnx psubscribe
    randomkey scan sinterstore wait zrank zrevrank
""".split())
# ... and after that: a cell has the flags of the model, ...
OTHERWISE_AFTER = set("""
    cluster|info cluster|keyslot cluster|myid cluster|myshardid cluster|nodes hexpire hexpireat hpexpire hpexpireat
    psubscribe ssubscribe subscribe
""".split())
# ... and most options of later versions, some of which only Valkey has.
MORE_OPTIONS = set("""
    bitop delex geosearch geosearchstore hsetex set xadd xreadgroup xtrim zinter zinterstore zscan zunion zunionstore
""".split())
CORRECTED_LATER = {"hpttl", "httl"}  # the model lacks the tip that their replies vary
UNDESCRIBED = {"replconf"}  # Redis lists no arguments for it
OURS = (b"# Cell", b"# Replica")  # sections of INFO, ...
LATER = (b"# Threads", b"# Hotkeys", b"# Keysizes")  # ... and those that the model lacks, too


class Rule(NamedTuple):
    """A row of the table: patterns in which * matches anything."""

    request: str
    at: str  # "any", "follower" or "cluster"
    versions: str  # "any", "before 7.4" or "from 8.0"
    here: str
    there: str

    def holds_for(self, version: Version) -> bool:
        side, _, bound = self.versions.partition(" ")
        return side == "any" or (version >= tuple(map(int, bound.split(".")))) == (side == "from")

    def fits(self, at: set[str], version: Version, texts: tuple[str, str, str]) -> bool:
        patterns = (self.request, self.here, self.there)
        return self.at in at and self.holds_for(version) and all(map(matches, patterns, texts))


def matches(pattern: str, text: str) -> bool:
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), text, re.IGNORECASE | re.DOTALL) is not None


@cache
def rules() -> list[Rule]:
    """Return the rows of the table in allowed.md."""
    lines = iter(ALLOWED.read_text().splitlines())
    assert HEAD in lines, f"{ALLOWED} has no table that begins with {HEAD}"
    next(lines)
    found = []
    for line in lines:
        if not line.startswith("|"):
            break
        cells = [cell.strip().strip("`") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        assert len(cells) == 6 and all(cells), line
        found.append(Rule(*(cell.replace("\\|", "|") for cell in cells[:5])))
    return found


class Witnesses(NamedTuple):
    """Ports of a standalone redis-server and of one that is a cluster of one node."""

    plain: int
    cluster: int


@contextmanager
def witnesses(program: str | None = None) -> Iterator[Witnesses]:
    with TemporaryDirectory() as folder:
        other = Path(folder) / "cluster"
        other.mkdir()
        with (
            redis_server(Path(folder), program=program) as plain,
            redis_server(other, "--cluster-enabled", "yes", program=program) as cluster,
        ):
            redis = Redis(cluster)
            assert redis.ask(b"CLUSTER", b"ADDSLOTSRANGE", b"0", b"16383") == b"+OK\r\n"
            while b"cluster_state:ok" not in redis.ask(b"CLUSTER", b"INFO"):
                time.sleep(0.02)
            redis.close()
            yield Witnesses(plain, cluster)


class Difference(NamedTuple):
    request: str
    here: str
    there: str

    def __str__(self) -> str:
        return f"  {self.request[:300]}\n    here   {self.here[:300]}\n    Redis  {self.there[:300]}"


def differ(args: list[bytes], here: bytes, there: bytes, version: Version) -> Difference | None:
    """Return None if both replies are equal, apart from values that always differ between two servers."""
    if here == there or alike(args, here, there):
        return None
    ours, theirs = (essence(args, Reader(reply).next(), version) for reply in (here, there))
    if ours == theirs and here[:1] == there[:1]:
        return None
    if Sensible.is_time(args) and is_near(ours, theirs):
        return None
    text = " ".join(map(printable, args))
    return Difference(text if is_ours(args) else f"(not in COMMAND) {text}", shown(ours), shown(theirs))


def is_documented(args: list[bytes], here: bytes, there: bytes, version: Version) -> bool:
    """Return whether the table has this difference of a master."""
    texts = " ".join(map(printable, args)), *(shown(Reader(reply).next()) for reply in (here, there))
    return any(rule.fits({"any"}, version, texts) for rule in rules())


def is_ours(args: list[bytes]) -> bool:
    """Return whether this is a command or subcommand of this product."""
    words = [printable(arg).lower() for arg in args[:2]]
    command = COMMANDS.get(words[0])
    if command is None or not command.subcommands or not words[1:]:
        return command is not None
    return f"{words[0]}|{words[1]}" in {sub.name for sub in command.subcommands}


def is_near(ours: object, theirs: object) -> bool:
    if not (isinstance(ours, Line) and isinstance(theirs, Line)):
        return False
    if ours.text[:1] != b":" or theirs.text[:1] != b":":
        return False
    x, y = int(ours.text[1:]), int(theirs.text[1:])
    return x == y if min(x, y) < 0 else abs(x - y) <= NEAR


def essence(args: list[bytes], reply: object, version: Version) -> object:
    """Return a reply without the parts that always differ between two servers."""
    if isinstance(reply, Line) and reply.text[:1] == b"-":
        return reply
    name = b"|".join(arg.lower() for arg in args[:2])
    if name in DESCRIPTIONS:
        return DESCRIPTIONS[name](reply, version)
    extract = ESSENCES.get(name) or ESSENCES.get(args[0].lower() if args[0].upper() in ONE_WORD else b"")
    return extract(reply) if extract else reply


def entries(reply: Any) -> list[tuple[Any, Any]]:
    """Return the pairs of a map, which is an array in RESP2."""
    items = reply.items if isinstance(reply, Map) else list(reply)
    return list(zip(items[::2], items[1::2], strict=True))


@cache
def comparable(version: Version) -> set[bytes]:
    """Return the commands that a cell describes as that Redis does."""
    others = OTHERWISE_BEFORE if version < MODEL else OTHERWISE_AFTER if version > MODEL else CORRECTED_LATER
    return {name.encode() for name in shared_with(version) - others}


def listed(reply: Any, version: Version) -> list[Any]:
    """Return the entries of COMMAND INFO in a fixed order, without commands that one of the two lacks."""
    return sorted((described(entry, version) for entry in reply if entry and entry[0] in comparable(version)), key=str)


def described(entry: Any, version: Version) -> object:
    """Return an entry of COMMAND INFO without the notes on its keys."""
    keys = [
        [(k, sorted(flag.text for flag in v) if k == b"flags" else v) for k, v in entries(spec) if k != b"notes"]
        for spec in entry[8]
    ]
    flags, categories = (sorted(item.text for item in entry[i]) for i in (2, 6))
    subcommands = listed(entry[9], version)
    return [*entry[:2], flags, *entry[3:6], categories, sorted(entry[7]), keys, subcommands, shape(entry)]


def documented(reply: Any, version: Version) -> list[Any]:
    """Return the entries of COMMAND DOCS in a fixed order, without their texts."""
    found = []
    for name, entry in entries(reply):
        if name in comparable(version):
            parts = dict(entries(entry))
            subcommands = documented(parts.get(b"subcommands", Map([])), version)
            taken = [] if name.decode() in MORE_OPTIONS | UNDESCRIBED else arguments(parts.get(b"arguments", []))
            if name in LAST_OPTIONAL:
                taken[-1].flags[:] = [flag for flag in taken[-1].flags if flag != b"+optional"]
            found.append((name, parts[b"since"], parts[b"group"], taken, subcommands))
    return sorted(found, key=str)


class Argument(NamedTuple):
    type: bytes
    token: bytes | None
    key_spec_index: object
    flags: list[bytes]
    parts: list[Argument]

    def hoisted(self) -> Argument:
        """Return a block with the token that it begins with: Redis gives that to the block, or to its first part."""
        if self.type != b"block" or self.token or not self.parts[0].token or self.parts[0].flags:
            return self
        first, *rest = self.parts
        kept = [] if first.type == b"pure-token" else [first._replace(token=None)]
        return self._replace(token=first.token, parts=kept + rest)


def arguments(found: Any) -> list[Argument]:
    """Return the arguments without their history, and without their names, which each version changes."""
    named = [dict(entries(one)) for one in found]
    return [
        Argument(
            one[b"type"], one.get(b"token"), one.get(b"key_spec_index"),
            sorted(flag.text for flag in one.get(b"flags", ())), arguments(one.get(b"arguments", [])),
        ).hoisted()
        for one in named
    ]  # fmt: skip


def fields(reply: Any, version: Version) -> list[bytes]:
    """Return the names in a line of CLIENT LIST that both that Redis and the model have."""
    names = [field.partition(b"=")[0] for field in reply.partition(b"\n")[0].split(b" ") if field]
    if version < MODEL:
        return [name for name in names if name not in (b"watch", b"lib-name", b"lib-ver")]
    return [name for name in names[: names.index(b"lib-ver") + 1] if not name.startswith(b"omem-")] if names else []


def shape(node: Any) -> object:
    """Return the types of the parts."""
    return [type(part).__name__ for part in node]


DESCRIPTIONS: dict[bytes, Callable[[Any, Version], object]] = {
    b"client|info": fields,
    b"client|list": fields,
    b"command": listed,
    b"command|info": listed,
    b"command|list": lambda reply, version: sorted(comparable(version).intersection(reply)),
    b"command|docs": documented,
}
ESSENCES: dict[bytes, Callable[[Any], object]] = {
    b"client|id": lambda reply: reply.text[:1],
    b"cluster|info": lambda reply: re.findall(rb"^(?!cluster_slot_migration)\w+", reply, re.MULTILINE),
    b"cluster|myid": len,
    b"cluster|myshardid": len,
    b"cluster|nodes": lambda reply: {len(line.split(b" ")) for line in reply.splitlines() if b"master" in line},
    b"cluster|shards": lambda reply: [[key for key, _ in entries(shard)] for shard in reply]
    + [key for key, _ in entries(entries(reply[0])[1][1][0])],
    b"cluster|slots": lambda reply: [reply[0][:2], shape(reply[0][2])],
    b"debug|digest": lambda reply: len(reply.text),
    b"debug|digest-value": lambda reply: [(len(one.text), int(one.text, 16) > 0, reply.index(one)) for one in reply],
    b"debug|object": lambda reply: re.sub(rb"at:\w+|refcount:[12]\b|lru:\w+|idle:\w+", b"", reply.text),
    b"debug|sdslen": lambda reply: re.sub(rb"(avail|zmalloc): ?\w+", b"", reply.text),
    b"config|get": lambda reply: sorted(key for key, _ in entries(reply)),
    b"hello": lambda reply: [(k, None if k.decode() in MASKED else v) for k, v in entries(reply)],
    b"lastsave": lambda reply: reply.text[:1],
    b"memory|stats": lambda reply: type(reply).__name__,
    b"role": lambda reply: reply[0],
    b"time": lambda reply: [text.isdigit() for text in reply],
    b"info": lambda reply: [line for line in reply.split(b"\r\n") if line[:1] == b"#" and line not in OURS + LATER],
}


class Target(Protocol):
    """A cell that gets requests."""

    def talk(self, follower: bool, data: list[bytes], random: Random) -> bytes:
        """Feed these pieces to a new connection; return its output up to the last request's reply, or to its end."""


class InProcess:
    """A cell in this process."""

    def __init__(self, core: str) -> None:
        self.served = Served(core, level_stored=LEVEL_MAX)

    def talk(self, follower: bool, data: list[bytes], random: Random) -> bytes:
        served = self.served
        id = served.serving if not follower else served.serving % len(served.ids) + 1
        conn = served.open(id)
        for piece in data:
            served.feed(id, conn, piece)
            if random.random() < 0.01:
                served.answer(id)
                served.step()
        replies = served.replies(id, conn, END + b"\r\n")
        served.close(id, conn)
        return replies


class OverSockets:
    """A cell of processes."""

    def __init__(self, cell: Cell) -> None:
        master = cell.master()
        self._ports = {False: cell.ports[master], True: next(port for i, port in cell.ports.items() if i != master)}

    def talk(self, follower: bool, data: list[bytes], random: Random) -> bytes:
        found = bytearray()
        with socket.create_connection((HOST, self._ports[follower]), WAIT_S) as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with suppress(ConnectionError):  # after QUIT the cell reads no more
                for piece in data:
                    sock.sendall(piece)
            with suppress(ConnectionError):  # a reset reports the end again, after the replies
                while not found.endswith(END + b"\r\n") and (more := sock.recv(1 << 16)):
                    found += more
        return bytes(found)


def ask_redis(port: int, data: bytes) -> list[bytes]:
    """Return the replies of a redis-server, up to the ECHO that marks the end."""
    redis, found = Redis(port), []
    *pipelines, last = MAY_LOG_IN.split(data) if redis.version >= AUTH_BUG else [data]
    for pipeline in pipelines:
        redis.send(pipeline)
        found += [redis.reply() for _ in split(pipeline)]
    redis.send(last)
    with suppress(ConnectionResetError):  # after QUIT, if it has not read the rest
        while (reply := redis.reply()) and END not in reply:
            found.append(reply)
    redis.close()
    return found


def ask_cell(target: Target, follower: bool, data: list[bytes], random: Random | None = None) -> list[bytes]:
    """Return the same for a cell, which gets the requests in these pieces."""
    found = split(target.talk(follower, data, random or Random(1)))
    return found[:-1] if found and END in found[-1] else found


class Comparison:
    """Conversations with a cell and a witness, until there were enough requests."""

    def __init__(self, target: Target, seed: int, ports: Witnesses) -> None:
        self.target = target
        self.random = Random(seed)
        self.ports = ports
        self.version = version_at(ports.plain)
        self.rules = [rule for rule in rules() if rule.holds_for(self.version)]
        self.used: Counter[Rule] = Counter()
        self.asked = 0
        self.undocumented: list[Difference] = []
        for port in ports:
            redis = Redis(port)
            assert redis.ask(b"FLUSHALL") == b"+OK\r\n"
            redis.close()

    def run_samples(self) -> None:
        """Send the requests that show each row of the table."""
        for cluster, follower, args in SAMPLES:
            self.converse([[b"HELLO", b"2"], args], cluster, follower)
        for talk in CONNECTS:
            for follower in (False, True):
                self.converse([line.split(b" ") for line in talk], True, follower)
        for talk in OTHER_TALKS:
            self.converse([line.split(b" ") for line in talk], False, False)

    def run(self, requests: int) -> None:
        while self.asked < requests:
            cluster = self.random.random() < 0.1
            follower = self.random.random() < 0.5
            source = AnyCommand(self.random, int(time.time() * 1000), cluster, self.version)
            resp = self.random.choice([2, 3])
            talk = [[b"HELLO", b"%d" % resp]] + [source.args() for _ in range(REQUESTS_EACH)]
            if self.random.random() < 0.1:
                talk = [*talk[:5], [b"quit"]]  # requests after it get no reply
            self.converse(talk, cluster, follower)

    def converse(self, talk: list[list[bytes]], cluster: bool, follower: bool) -> None:
        """Send these requests to both in one pipeline; an ECHO marks the end."""
        here, there = self.ask(talk, follower, cluster)
        at = {"any", "follower" if follower else "master"} | ({"cluster"} if cluster else set())
        for args, ours, theirs in zip(talk, here, there, strict=False):
            if (difference := differ(args, ours, theirs, self.version)) is not None:
                self._judge(at, difference)
        if len(here) != len(there):
            self._judge(at, Difference(f"{len(talk)} requests", f"{len(here)} replies", f"{len(there)} replies"))

    def ask(self, talk: list[list[bytes]], follower: bool, cluster: bool = False) -> tuple[list[bytes], list[bytes]]:
        """Return the replies of the cell and those of the witness."""
        data = b"".join(request(*args) for args in [*talk, [b"ECHO", END]])
        there = ask_redis(self.ports.cluster if cluster else self.ports.plain, data)
        self.asked += len(talk)
        return ask_cell(self.target, follower, pieces(self.random, data), self.random), there

    def _judge(self, at: set[str], difference: Difference) -> None:
        for rule in self.rules:
            if rule.fits(at, self.version, difference):
                self.used[rule] += 1
                return
        self.undocumented.append(difference)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=30_000)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--core", choices=["cython", "python"], default="cython")
    parser.add_argument("--shown", type=int, default=40, help="differences that are printed, each kind once")
    parser.add_argument("--redis", metavar="PROGRAM", default=newest(), help="the redis-server to compare with")
    options = parser.parse_args()
    with witnesses(options.redis) as ports:
        print(f"seed {options.seed}", file=sys.stderr)  # in case a server fails
        comparison = Comparison(InProcess(options.core), options.seed, ports)
        comparison.run_samples()
        comparison.run(options.requests)
    kinds: dict[str, Difference] = {}
    for difference in comparison.undocumented:
        kinds.setdefault(f"{' '.join(difference.request.split()[:2])} {difference.here[:20]}".lower(), difference)
    for difference in list(kinds.values())[: options.shown]:
        print(difference)
    print(
        f"Redis {'.'.join(map(str, comparison.version))}, seed {options.seed}: {comparison.asked} requests, "
        f"{sum(comparison.used.values())} documented differences, {len(comparison.undocumented)} others"
    )
    return 1 if comparison.undocumented else 0


if __name__ == "__main__":
    sys.exit(main())
