"""Replies equal those of a real redis-server byte for byte, in RESP2 and RESP3."""

import time
from random import Random

import pytest
from tests.core.store.probes import PROBES
from tests.redis_server.comparison import is_documented
from tests.redis_server.resp_requests import Sensible
from tests.redis_server.witness import Reader, Redis, alike

from fastpaxos_live.codec.glob import Glob
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.errors import ERR_LCS, ERR_OPERATION
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 20
FOR_PYTHON = b"-CALL\r\n"  # a probe has no server that would answer


def is_close(a: bytes, b: bytes) -> bool:
    """Return whether two integers, in s or ms, are at most two seconds apart; negative ones must be equal."""
    x, y = int(a[1:]), int(b[1:])
    return x == y if min(x, y) < 0 else abs(x - y) <= 2000


@PROBES
@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 3))])
def test_random_requests(make, resp: int, seed: int, redis: Redis) -> None:
    if resp == 3:
        redis.ask(b"HELLO", b"3")
    probe = make(1, VALUE_BYTES_MAX, resp)
    requests = Sensible(Random(seed), int(time.time() * 1000))
    for _ in range(1500):
        args = requests.args()
        expected = redis.ask(*args)
        reply = probe.feed(request(*args), int(time.time() * 1000))
        if reply in (ERR_LCS, FOR_PYTHON):  # the first is a limit that Redis does not have
            continue
        if reply == ERR_OPERATION and COMMANDS[args[0].decode().lower()].group == "scripting":
            continue  # a probe has no master that would run it: test_comparison.py sends these to a cell
        if requests.is_time(args) and reply[:1] == expected[:1] == b":":
            assert is_close(reply, expected), args
        else:
            is_alike = reply == expected or alike(args, reply, expected)
            assert is_alike or is_documented(args, reply, expected, redis.version), (args, reply, expected)


def number(random: Random) -> bytes:
    """Return a floating-point number, most of them at the limits of the precision."""
    digits = b"%d" % random.getrandbits(random.choice([1, 10, 60, 64, 65, 70, 400]))
    zeros = b"0" * random.choice([0, 0, 0, 5, 18, 40])
    exponent = b"e%d" % random.randrange(-60, 60) if random.random() < 0.3 else b""
    text = random.choice([digits, digits, digits + b"." + zeros + digits[:30], b"." + zeros + digits, digits + b"5"])
    return random.choice([b"", b"", b"-", b"+"]) + text + exponent


@PROBES
@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.parametrize("sums", [500, pytest.param(1500, marks=pytest.mark.long)])
def test_sums_of_floating_point_numbers(make, seed: int, redis: Redis, sums: int) -> None:
    random = Random(seed)
    probe = make(1, VALUE_BYTES_MAX, 2)
    for _ in range(sums):
        for args in ([b"SET", b"k", number(random)], [b"INCRBYFLOAT", b"k", number(random)]):
            assert probe.feed(request(*args), 1) == redis.ask(*args), args


def test_patterns(redis: Redis) -> None:
    random = Random(5)
    names = sorted({bytes(random.choices(b"ab-^]\0\x80\xff", k=random.randrange(7))) for _ in range(150)})
    for name in names:
        redis.ask(b"SET", name, b"")
    for _ in range(1500):
        weights = (4, 4, 3, 1, 3, 1, 3, 2, 1, 1, 1, 1)
        pattern = bytes(random.choices(b"ab*?[^]-\\\0\x80\xff", weights, k=random.randrange(10)))
        found = Reader(redis.ask(b"KEYS", pattern)).next()
        matches = Glob(pattern).matches
        assert sorted(found) == [name for name in names if matches(name)], pattern


LINES = [
    b"PING", b"ping hello", b"  SET  a  b  ", b"GET a", b"SET \"a b\" 'c d'",
    b'GET "a b"',
    b'ECHO "\\x41\\n\\r\\t\\b\\a\\q\\"\\\\"',
    b"ECHO 'it\\'s \\n'",
    b'ECHO ""',
    b"ECHO a\vb\fc",
    b'ECHO "\\xZZ"',
    b'ECHO ab"cd"',
    b"nosuch one two",
    b"nosuch",
    b"",
    b"   ",
    b'"" x',
    b"ECHO \xff\xfe",
    b"ECHO a\rb",
]


@PROBES
@pytest.mark.parametrize("end", [b"\r\n", b"\n"])
def test_inline_requests(make, end: bytes, redis: Redis) -> None:
    data = end.join(LINES) + end
    probe = make(1, VALUE_BYTES_MAX, 2)
    redis.send(data + request(b"ECHO", b"the end"))
    expected = b""
    while not expected.endswith(b"the end\r\n"):
        expected += redis.reply()
    assert probe.feed(data + request(b"ECHO", b"the end"), 1) == expected


def test_all_commands_on_keys_and_strings_are_here(redis: Redis) -> None:
    names = set()
    for category in (b"keyspace", b"string"):
        names |= set(Reader(redis.ask(b"COMMAND", b"LIST", b"FILTERBY", b"ACLCAT", category)).next())
    ours = {one.name.encode() for command in COMMANDS.values() for one in (command, *command.subcommands)}
    assert names - ours == {b"migrate", b"restore-asking"}


BROKEN = [
    b"*1\r\n+PING\r\n", b"*x\r\n", b"*\r\n", b"*1\r\n$-1\r\n", b"*1\r\n$x\r\n", b"*1\r\n$536870913\r\n",
    b"*1\r\n\r\nx\r\n", b"*3000000000\r\n", b"*1\r\n$01\r\n",
    b'ECHO "a\r\n',
    b"ECHO 'a\n",
    b'ECHO "a"b\n',
    b"x" * 70_000,
    b"*" + b"1" * 70_000,
    b"*1\r\n$" + b"1" * 70_000,
    b"*99999999999999999999\r\n",
]


@PROBES
@pytest.mark.parametrize("data", BROKEN, ids=lambda data: repr(data[:20]))
def test_protocol_errors(make, data: bytes, redis: Redis) -> None:
    probe = make(1, VALUE_BYTES_MAX, 2)
    start = request(b"PING") + b"*0\r\n*-1\r\n\r\n"
    redis.send(start + data)
    assert probe.feed(start + data, 1) == redis.reply() + redis.reply()
    assert redis.reply() == b""


@PROBES
def test_half_sent_lines_wait_as_in_redis(make, redis: Redis) -> None:
    probe = make(1, VALUE_BYTES_MAX, 2)
    for part in (b"*2", b"\r", b"\n$4\r\nEC", b"HO\r\n$3\r", b"\nab", b"c\r"):
        assert probe.feed(part, 1) == b""
        redis.send(part)
    redis.send(b"\n")
    assert probe.feed(b"\n", 1) == redis.reply() == b"$3\r\nabc\r\n"
