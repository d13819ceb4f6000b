"""The settings may allow strings and values of hashes of up to 128 MiB."""

import pytest
from tests.kit.solo import WALL_MS, Solo

from fastpaxos_live.spec.errors import ADVICE_PAGES, ERR_NOT_LARGE, ERR_REPLY, ERR_SCRIPT_WRITES, ERR_VALUE
from fastpaxos_live.spec.limits import LARGE_VALUE_BYTES_MAX, LARGE_WORDS_MAX, REQUEST_SLACK
from fastpaxos_live.testing import request

MIB = 1 << 20
OK, ONE = b"+OK\r\n", b":1\r\n"
TOO_LONG = ERR_REPLY[:-2] + ADVICE_PAGES
CORES = pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])


def solo_with(core: str, most: int = LARGE_VALUE_BYTES_MAX) -> Solo:
    """Return a replica as the configuration makes it for large values."""
    sizes = {"value_bytes_max": most, "request_bytes_max": most + REQUEST_SLACK}
    return Solo(core, step_cost_max=2 * 10**9 // 6, **sizes)


def bulk(value: bytes) -> bytes:
    return b"$%d\r\n%b\r\n" % (len(value), value)


def is_reply(solo: Solo, words: list[bytes], expected: bytes) -> bool:
    """Compare without showing the bytes, which would take pytest minutes."""
    reply = solo.send(request(*words))
    assert reply[:200] == expected[:200]
    return reply == expected


@CORES
def test_only_strings_and_the_values_of_hashes_may_be_large(core: str) -> None:
    solo, large = solo_with(core), b"v" * (34 * MIB)
    many = [b"%d" % number for number in range(LARGE_WORDS_MAX)]
    for words in (
        [b"RPUSH", b"k", large],
        [b"XADD", b"k", b"*", b"f", large],
        [b"PUBLISH", b"k", large],
        [b"ECHO", large],
        [b"EVAL", b"return 1", b"0", large],
        [b"SET", large, b"v"],
        [b"HSET", b"k", large, b"v"],
        [b"WATCH", large],
        [b"HSET", b"k", *many, b"f", large],
        [b"FPL.MULTIOP", b"THEN", b"3", b"SADD", b"k", large],
    ):
        assert is_reply(solo, words, ERR_NOT_LARGE)
    assert solo.send(request(b"MULTI") + request(b"RPUSH", b"k", large)) == OK + ERR_NOT_LARGE
    assert solo.ask("EXEC").startswith(b"-EXECABORT") and solo.ask("DBSIZE") == b":0\r\n"
    assert is_reply(solo, [b"SET", b"s", large, b"EX", b"100"], OK) and is_reply(
        solo, [b"HSET", b"h", b"f", large], ONE
    )
    assert solo.ask("EVAL redis.call('rpush','k',redis.call('get','s')) 0") == ERR_SCRIPT_WRITES


@CORES
def test_a_member_keeps_its_limit_also_in_a_request_of_the_usual_size(core: str) -> None:
    """`import` and `undo` would leave out its key."""
    solo, large = solo_with(core), b"v" * (32 * MIB + 1)
    for words in [b"RPUSH", b"k", large], [b"HSET", b"k", large, b"v"], [b"SET", large, b"v"]:
        assert is_reply(solo, words, ERR_NOT_LARGE)
    assert is_reply(solo, [b"RPUSH", b"k", large[1:], b"more"], b":2\r\n")
    assert is_reply(solo, [b"SET", b"s", large], OK) and is_reply(solo, [b"HSET", b"h", b"f", large], ONE)
    assert solo.ask("EVAL redis.call('rpush','k',redis.call('get','s')) 0") == ERR_SCRIPT_WRITES


@pytest.mark.long
@CORES
def test_each_way_to_store_a_large_value(core: str) -> None:
    solo, large = solo_with(core), b"v" * (40 * MIB)
    session = solo.ask("FPL.SESSION OPEN").split()[1]
    for words, reply in (
        ([b"SETNX", b"a", large], ONE),
        ([b"MSET", b"b", b"1", b"a", large], OK),
        ([b"APPEND", b"a", large], b":%d\r\n" % (80 * MIB)),
        ([b"SETRANGE", b"a", b"1", large], b":%d\r\n" % (80 * MIB)),
        ([b"HSETNX", b"h", b"f", large], ONE),
        ([b"HSETEX", b"t", b"EX", b"100", b"FIELDS", b"1", b"f", large], ONE),
        (
            [b"FPL.SESSION", session, b"1", b"FPL.MULTIOP", b"THEN", b"3", b"SET", b"c", large],
            b"*2\r\n*0\r\n*1\r\n" + OK,
        ),
    ):
        assert is_reply(solo, words, reply)
    solo.send(request(b"MULTI") + request(b"SET", b"d", large) + request(b"INCR", b"b"))
    assert solo.ask("EXEC") == b"*2\r\n+OK\r\n:2\r\n"
    for key in (b"t", b"h", b"a") if core == "cython" else (b"t",):  # the checksum takes Python long
        payload = solo.send(request(b"DUMP", key)).split(b"\r\n", 1)[1][:-2]
        assert is_reply(solo, [b"RESTORE", b"copy", b"0", payload, b"REPLACE"], OK)
        assert is_reply(solo, [b"DUMP", b"copy"], bulk(payload))
    for _ in range(2):
        assert solo.send(request(b"RPUSH", b"list", large[: 20 * MIB]))[:1] == b":"
    payload = solo.send(request(b"DUMP", b"list")).split(b"\r\n", 1)[1][:-2]
    assert is_reply(solo, [b"RESTORE", b"copy", b"0", payload, b"REPLACE"], ERR_NOT_LARGE)


@pytest.mark.long
@CORES
def test_a_read_by_itself_may_return_twice_the_largest_value(core: str) -> None:
    solo, large = solo_with(core, 70 * MIB), b"v" * (70 * MIB)
    assert is_reply(solo, [b"HSET", b"h", b"f", large], ONE) and is_reply(solo, [b"SET", b"s", large], OK)
    pair = b"*2\r\n$1\r\nf\r\n" + bulk(large)
    assert is_reply(solo, [b"HGETALL", b"h"], pair) and is_reply(
        solo, [b"HSCAN", b"h", b"0"], b"*2\r\n$1\r\n0\r\n" + pair
    )
    assert is_reply(solo, [b"HRANDFIELD", b"h", b"1", b"WITHVALUES"], pair)
    assert is_reply(solo, [b"HMGET", b"h", b"f", b"f"], b"*2\r\n" + 2 * bulk(large))
    assert is_reply(solo, [b"MGET", b"s", b"s"], b"*2\r\n" + 2 * bulk(large))
    for line in "HMGET h f f f", "MGET s s s", "HRANDFIELD h -3 WITHVALUES":
        assert solo.ask(line)[:200].startswith(b"-ERR reply too large: at most %d bytes of values" % (140 * MIB))
    for line in "HGETDEL h FIELDS 1 f", "HGETEX h FIELDS 1 f":
        assert solo.ask(line)[:200].startswith(ERR_REPLY[:-2])
    assert solo.ask("BITOP NOT other s").startswith(b"-ERR values too long for BITOP")
    assert solo.ask("EVAL return#redis.call('hmget','h','f') 0").startswith(TOO_LONG[:-2]), "others keep the limit"
    assert solo.ask("HSTRLEN h f") == b":%d\r\n" % len(large)


@CORES
def test_the_names_of_large_values_can_be_listed(core: str) -> None:
    solo, large = solo_with(core, 34 * MIB), b"v" * (34 * MIB)
    for name in b"a", b"b", b"c":
        assert is_reply(solo, [b"HSET", b"h", name, large], ONE)
    for line in "HKEYS h", "HRANDFIELD h 3":
        assert sorted(solo.ask(line).split()) == [b"$1", b"$1", b"$1", b"*3", b"a", b"b", b"c"]
    for line in "HVALS h", "HGETALL h", "HRANDFIELD h 3 WITHVALUES":
        assert solo.ask(line)[:200] == TOO_LONG.replace(b"%d" % (64 * MIB), b"%d" % (68 * MIB))
    assert solo.ask("EVAL return#redis.call('hkeys','h') 0").startswith(TOO_LONG[:-2]), "replicas must agree on that"


@CORES
def test_a_lower_setting_is_a_limit_also_for_short_requests(core: str) -> None:
    solo = solo_with(core, 32 * MIB)
    reply = solo.send(request(b"SET", b"k", b"v" * (32 * MIB + 1)))
    assert reply.startswith(b"-ERR request too large: at most 33554432 bytes")
    assert solo.ask(f"SETRANGE k {32 * MIB - 1} x") == b":%d\r\n" % (32 * MIB)
    assert solo.ask("APPEND k x") == solo.ask(f"SETRANGE k {32 * MIB} x") == ERR_VALUE
    assert solo.ask(f"SETBIT k {8 * 32 * MIB} 1")[:1] == b"-"
    assert solo.ask("EVAL redis.call('append','k','x') 0").startswith(ERR_VALUE[:-2])


@CORES
def test_a_value_above_the_limit_is_skipped_as_it_arrives(core: str) -> None:
    solo, part = solo_with(core), bytes(MIB)
    solo.replica.feed_client(1, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n" % (129 * MIB))
    for _ in range(129):
        solo.replica.feed_client(1, part)
        solo.turn()
        assert max(solo.replica.client_buffers(1)) <= 2 * MIB
    assert solo.send(b"\r\n").startswith(b"-ERR request too large: at most 134217728 bytes an argument")


def test_small_changes_of_the_largest_bitmap_are_cheap() -> None:
    solo, bits = solo_with("cython"), 8 * LARGE_VALUE_BYTES_MAX
    assert solo.ask(f"SETBIT k {bits - 1} 1") == b":0\r\n"
    before = solo.replica.status()["instance_applied"]
    changes = b"".join(request(b"SETBIT", b"k", b"%d" % (at * (bits // 1000)), b"1") for at in range(1000))
    assert solo.send(changes) == b":0\r\n" * 1000
    assert solo.replica.status()["instance_applied"] - before < 10
    script = b"for n = 1, 7 do redis.call('SETBIT', 'k', n * 150000001 + ARGV[1], 1) end return 1"
    before = solo.replica.status()["instance_applied"]
    assert solo.send(b"".join(request(b"EVAL", script, b"0", b"%d" % at) for at in range(100))) == ONE * 100
    assert solo.replica.status()["instance_applied"] - before < 10
    assert b"long_steps:0\r\n" in solo.ask("INFO everything")
    assert solo.ask("BITCOUNT k") == b":1701\r\n"


@CORES
def test_large_requests_take_turns_and_short_ones_pass(core: str) -> None:
    solo, data = solo_with(core), request(b"SET", b"k", bytes(34 * MIB))
    replica, conns = solo.replica, (2, 3, 4)
    for conn in conns:
        solo.open(conn)
        replica.feed_client(conn, data[:100])
    for conn in conns:
        replica.feed_client(conn, data[100:])
    replica.turn(solo.now, WALL_MS + solo.now // 1000)  # the disk has not written the first one yet
    assert replica.memory()["clients"] < 2.1 * len(data), "the other two have no second copy"
    assert solo.ask("PING") == b"+PONG\r\n"
    for _ in range(10):
        solo.turn()
    assert [replica.drain_client(conn) for conn in conns] == [OK] * 3
