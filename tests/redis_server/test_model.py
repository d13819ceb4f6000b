"""What Redis 7.4 does and 7.0 does not. The replies are written down, so these tests need no redis-server."""

import re
import struct
from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest
from tests.access.guarded import Guarded
from tests.core.store.probes import KINDS, T
from tests.kit import CORES
from tests.redis_server.witness import MODEL, Reader, Redis, redis_at_least, shown

from fastpaxos_live.spec.absent import is_absent
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request

SCORES = {
    "1.1": "1.1", "0.1": "0.1", "-1e-6": "-0.000001", "1.5e-7": "1.5e-7", "0.00123456789": "0.00123456789",
    "0.000123456789": "1.23456789e-4", "1e17": "100000000000000000", "4611686018427389000": "4611686018427389000",
    "1e19": "1e+19", "1e23": "99999999999999990000000", "5e-324": "5e-324", "-inf": "-inf",
    "1.7976931348623157e308": "1.7976931348623157e+308",
}  # fmt: skip
CALL = "EVAL return␣redis.pcall(unpack(ARGV)) 0"


def scores(kind: str, level: int, texts: list[bytes]) -> bytes:
    probe, names = KINDS[kind](1, 1 << 20, 2), [b"%d" % at for at in range(len(texts))]
    probe.set_level(level)
    probe.feed(request(b"ZADD", b"z", *(word for pair in zip(texts, names, strict=True) for word in pair)), T)
    return probe.feed(request(b"ZMSCORE", b"z", *names), T)


def doubles(count: int) -> list[bytes]:
    random = Random(1)
    found = [struct.unpack("d", random.randbytes(8))[0] for _ in range(count)]
    found += [round(random.uniform(-1, 1) * 10 ** random.randrange(-8, 25), random.randrange(12)) for _ in range(count)]
    return [b"%r" % one for one in (*found, *(2.0**power for power in range(-1074, 1024, 3))) if one == one and one]


@pytest.mark.parametrize("kind", KINDS)
def test_scores_are_short_from_level_3_on(kind: str) -> None:
    assert Reader(scores(kind, 3, [*map(str.encode, SCORES)])).next() == [*map(str.encode, SCORES.values())]
    assert Reader(scores(kind, 2, [b"1.1"])).next() == [b"1.1000000000000001"]


def test_each_score_reads_back() -> None:
    texts = doubles(500)
    [reply] = {scores(kind, LEVEL_MAX, texts) for kind in KINDS}
    assert [*map(float, Reader(reply).next())] == [*map(float, texts)]


def test_each_score_has_the_digits_of_redis(tmp_path) -> None:
    texts = doubles(20_000)
    with redis_at_least(MODEL, tmp_path) as port, closing(Redis(port)) as redis:
        redis.ask(b"ZADD", b"z", *(word for at, text in enumerate(texts) for word in (text, b"%d" % at)))
        expected = redis.ask(b"ZMSCORE", b"z", *(b"%d" % at for at in range(len(texts))))
    assert Reader(scores("compiled", LEVEL_MAX, texts)).next() == Reader(expected).next()


@pytest.fixture(scope="module", params=CORES)
def cell(request: pytest.FixtureRequest) -> Guarded:
    return Guarded(request.param)


@pytest.fixture(params=["master", "follower"])
def ask(cell: Guarded, request: pytest.FixtureRequest) -> Iterator:
    client = cell.connect(cell.place(request.param), "FLUSHALL")
    yield lambda lines: [shown(Reader(client.ask(line)).next()) for line in lines.split("; ")]
    client.close()


def test_the_newest_entry_of_a_stream(ask) -> None:
    ask("XADD x 1 a b; XADD x 2 c d; XADD x 3 e f; XDEL x 3; XGROUP CREATE y g $ MKSTREAM")
    newest, empty, of_group = ask("XREAD COUNT 9 STREAMS x y + +; XREAD STREAMS y +; XREADGROUP GROUP g c STREAMS y +")
    assert (newest, empty) == ('[["x", [["2-0", ["c", "d"]]]]]', "nil")
    assert of_group.startswith("-ERR The + ID is meaningless")


@pytest.mark.parametrize("place", ["master", "follower"])
@pytest.mark.parametrize(("waiting", "change", "reply"), [
    ("XREAD BLOCK 0 STREAMS x +", "XADD x 7 a b", '[["x", [["7-0", ["a", "b"]]]]]'),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS x >", "DEL x", "-NOGROUP No such key 'x' or consumer group 'g' in"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS x >", "XGROUP DESTROY x g", "-NOGROUP No such key 'x' or consumer group"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS x >", "SET x 1", "-WRONGTYPE"),
])  # fmt: skip
def test_the_end_of_a_wait_for_a_stream(cell: Guarded, place: str, waiting: str, change: str, reply: str) -> None:
    other = cell.connect(cell.serving, "FLUSHALL", "XGROUP CREATE x g $ MKSTREAM")
    waiter, heard = cell.connect(cell.place(place)), bytearray()
    replica = cell[waiter.id]
    replica.feed_client(waiter.conn, request(*waiting.encode().split()))
    cell.until(lambda: waiter.conn in replica.blocked())
    other.ask(change)
    cell.until(lambda: heard.extend(replica.drain_client(waiter.conn)) or heard)
    assert shown(Reader(bytes(heard)).next()).startswith(reply)


def test_scripts_ask_about_the_server(ask) -> None:
    assert "redis_version:7.4." in ask(f"{CALL} INFO server")[0]
    assert ask(f"{CALL} PUBSUB NUMSUB c; {CALL} WAIT 1 0; {CALL} CLUSTER KEYSLOT a") == ['["c", :0]', ":1", ":15495"]
    assert ask(f"{CALL} PUBSUB NOSUCH; {CALL} WAIT; {CALL} CONFIG GET hz; {CALL} READONLY") == [
        "-ERR Unknown Redis command called from script", "-ERR Wrong number of args calling Redis command from script",
        *["-ERR This Redis command is not allowed from script"] * 2]
    assert ask("EVAL return{redis.REDIS_VERSION,type(os.clock()),redis.call('ECHO',0.1)} 0") == [
        '["7.4.0", "number", "0.1"]']


def test_refusals_name_the_user(ask) -> None:
    assert ask("ACL SETUSER ann reset on nopass +@all -@pubsub -set ~a; AUTH ann x") == ["+OK"] * 2
    assert ask(f"SET a 1; GET b; PUBSUB NUMPAT; {CALL} SET a 1; {CALL} PUBSUB NUMPAT") == [
        "-NOPERM User ann has no permissions to run the 'set' command", "-NOPERM No permissions to access a key",
        "-NOPERM User ann has no permissions to run the 'pubsub|numpat' command",
        "-ERR ACL failure in script: User ann has no permissions to run the 'set' command",
        "-ERR ACL failure in script: User ann has no permissions to run the 'pubsub|numpat' command"]
    assert ask("EVAL return{redis.acl_check_cmd('SET','a',1),redis.acl_check_cmd('GET','a')} 0") == ["[nil, :1]"]


def test_a_guess_of_a_value_needs_the_right_to_read(ask) -> None:
    ask("ACL SETUSER bob reset on nopass +@all %W~*; AUTH bob x")
    assert ask("DEL k; DELIFEQ k guess") == [":0", "-NOPERM No permissions to access a key"]


def test_rules_may_name_what_only_redis_or_valkey_has(ask) -> None:
    rules = "+@all -asking +slaveof -module -cluster|meet -@array +json.get -vadd"
    assert ask(f"ACL SETUSER eve reset on nopass ~* alldbs {rules}; AUTH eve x; SET k v") == ["+OK"] * 3
    assert rules in ask("ACL GETUSER eve")[0]
    assert all(reply.startswith("-ERR Error in ACL") for reply in ask("ACL SETUSER eve db=1; ACL SETUSER eve +nosuch"))


@pytest.mark.parametrize(("product", "version"), [("Redis", (8, 8)), ("Valkey", (9, 1))])
def test_each_of_their_commands_is_known(tmp_path, product: str, version: tuple[int, int]) -> None:
    with redis_at_least(version, tmp_path, product=product) as port, closing(Redis(port)) as redis:
        theirs = {name.decode().lower() for name in Reader(redis.ask(b"COMMAND", b"LIST")).next()}
        of_hashes = {name.decode() for name in Reader(redis.ask(*b"COMMAND LIST FILTERBY ACLCAT hash".split())).next()}
    ours = {one.name for command in COMMANDS.values() for one in (command, *command.subcommands)}
    assert not any(map(is_absent, ours))
    assert [name for name in theirs - ours - of_hashes if not is_absent(name)] == []


def test_what_stays_out_is_refused_by_name(ask) -> None:
    assert ask("VADD k VALUES 1 1 e; arget k 0; JSON.GET k; MODULE LOAD x; MODULE LIST; NO.SUCH") == [
        "-ERR unknown command 'VADD': a cell has no vector sets", "-ERR unknown command 'arget': a cell has no arrays",
        "-ERR unknown command 'JSON.GET': a cell has no modules", "-ERR a cell has no modules", "[]",
        "-ERR unknown command 'NO.SUCH', with args beginning with: "]


def test_small_lists_and_sets_are_listpacks(ask) -> None:
    ask(f"RPUSH short a; RPUSH long {'x' * 9000}; SADD few a 1; SADD wide {'x' * 65}; SADD numbers 1")
    encodings = ask("; ".join(f"OBJECT ENCODING {key}" for key in "short long few wide numbers".split()))
    assert encodings == ['"listpack"', '"quicklist"', '"listpack"', '"hashtable"', '"intset"']


def test_only_what_needs_memory_is_not_queued(cell: Guarded) -> None:
    client = cell.connect(cell.serving, "SET k v")
    cell[cell.serving].limit_memory(1)
    try:
        replies = [client.ask(line) for line in "MULTI; GET k; DEL k; EXEC; MULTI; SET k v; EXEC".split("; ")]
    finally:
        cell[cell.serving].limit_memory(0)
    assert replies[3] == b"*2\r\n$1\r\nv\r\n:1\r\n"
    assert [reply.split()[0] for reply in replies[5:]] == [b"-OOM", b"-EXECABORT"]


def test_what_the_server_says_of_itself(cell: Guarded) -> None:
    client = cell.connect(cell.serving, "FLUSHALL", "MSET a 1 b 2", "WATCH a b", "CONFIG RESETSTAT")
    client.ask(f"EVALSHA {'0' * 40} 0")
    client.ask("AUTH nobody x")
    assert b" watch=2 " in client.ask("CLIENT INFO")
    assert b"keys.count\r\n:2\r\n" in client.ask("MEMORY STATS")
    found = re.findall(rb"errorstat_NOSCRIPT:count=1|acl_access_denied_auth:1", client.ask("INFO stats errorstats"))
    assert len(found) == 2
