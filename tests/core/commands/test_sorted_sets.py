"""What the comparison with redis-server 7.0 can't show of sorted sets and positions."""

import math
from fractions import Fraction
from itertools import islice
from random import Random

import pytest
from tests.core.store.probes import KINDS, MIB, PROBES, SEED, T
from tests.kit.sampling import MORE
from tests.redis_server.types import geo, sorted_sets

from fastpaxos_live.codec.ops import op_decode, op_encode
from fastpaxos_live.reference.commands.geo_sphere import arcsine, cosine, sine
from fastpaxos_live.reference.commands.request import READ, WRITE
from fastpaxos_live.spec.errors import ADVICE_PAGES, ERR_CHANGED, ERR_REPLY, ERR_VISITED, ERR_WRONGTYPE
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import CHANGED_MAX, VISITED_MAX, WORDS
from fastpaxos_live.spec.types.blocking import TRY_FIRST, TRY_WOKEN
from fastpaxos_live.testing import request


class Asked:
    """A probe that takes requests as lines."""

    def __init__(self, make, resp: int = 2) -> None:
        self.probe = make(SEED, MIB, resp)
        self.probe.set_level(LEVEL_MAX)

    def __call__(self, line: str, *more: bytes) -> bytes:
        return self.probe.feed(request(*line.encode().split(), *more), T)

    def fill(self, key: str, count: int) -> None:
        """Add members 0, 1 and so on, each with itself as its score."""
        for first in range(0, count, 10_000):
            self(f"ZADD {key}", *(b"%d" % (n // 2) for n in range(2 * first, 2 * min(first + 10_000, count))))


@PROBES
@pytest.mark.parametrize(("resp", "score", "null"), [(2, b"$3\r\n1.5\r\n", b"*-1\r\n"), (3, b",1.5\r\n", b"_\r\n")])
def test_a_rank_comes_with_its_score(make, resp, score, null):
    ask = Asked(make, resp)
    ask("ZADD z 1.5 a 2 b")
    assert ask("ZRANK z a withscore") == b"*2\r\n:0\r\n" + score
    assert ask("ZREVRANK z a WITHSCORE") == b"*2\r\n:1\r\n" + score
    assert ask("ZRANK z c WITHSCORE") == ask("ZRANK none a WITHSCORE") == null


@PROBES
def test_no_key_gets_a_negative_zero(make):
    ask = Asked(make)
    ask("ZADD z -0 a")
    ask("ZUNIONSTORE u 1 z WEIGHTS -1")
    assert ask("ZSCORE z a") == ask("ZSCORE u a") == b"$1\r\n0\r\n"


@PROBES
@pytest.mark.parametrize("line", ["BZPOPMIN text z 0", "BZMPOP 0 2 text z MIN"])
def test_a_woken_pop_skips_keys_of_other_types(make, line):
    ask = Asked(make)
    opcode, flags, _, items = op_decode(ask.probe.encode(request(*line.encode().split()))[1], 0)
    first, woken = (op_encode(opcode, flags, -1 - attempt, items) for attempt in (TRY_FIRST, TRY_WOKEN))
    assert ask(line) == b"*-1\r\n" and ask.probe.run(first, T) == b"?\r\n"
    ask("SET text 1")
    assert ask.probe.run(woken, T) == b"?\r\n"
    ask("ZADD z 1 a")
    assert ask.probe.run(first, T) == ERR_WRONGTYPE
    assert b"$1\r\na\r\n" in ask.probe.run(woken, T) and ask("EXISTS z") == b":0\r\n"


@pytest.mark.parametrize("module", [sorted_sets, geo], ids=["sorted_sets", "geo"])
def test_both_cores_agree_on_any_flags_and_arg_from_a_peer(module):
    random = Random(1)
    probes = [Asked(make).probe for make in KINDS.values()]
    for args in islice(module.requests(random, False), 400):
        kind, operation = probes[0].encode(request(*args))
        if kind not in (READ, WRITE):
            continue
        opcode, _, _, items = op_decode(operation, 0)
        if opcode in WORDS and args[0][:1] in b"BGZ" and args[0] not in (b"ZSCAN", b"ZRANDMEMBER"):
            operation += op_encode(opcode, random.getrandbits(random.choice([2, 8])), random.randint(-4, 8), items)
        assert len({(probe.run(operation, T), probe.state()) for probe in probes}) == 1, args


@PROBES
def test_a_combination_counts_the_bytes_that_it_looks_up(make):
    ask = Asked(make)
    ask("ZADD z 1", b"m" * MIB)
    assert ask("ZINTERCARD 60" + " z" * 60) == b":1\r\n"
    for name in "ZINTERCARD", "ZINTERSTORE z", "ZUNIONSTORE z":
        assert ask(f"{name} 70" + " z" * 70) == ERR_REPLY[:-2] + ADVICE_PAGES
    assert ask("ZCARD z") == b":1\r\n"


@pytest.mark.long
def test_a_command_beyond_a_limit_changes_nothing():
    ask = Asked(KINDS["compiled"])
    ask.fill("z", VISITED_MAX + 1)
    ask.fill("few", 10)
    before = ask.probe.state()
    everywhere = "FROMLONLAT 0 0 BYRADIUS 30000 km"
    for line in "ZRANGE z 0 -1", "ZINTERCARD 2 z z", "ZDIFFSTORE few 2 z z", f"GEOSEARCH z {everywhere} COUNT 1":
        assert ask(line) == ERR_VISITED, line
    assert ask("ZREMRANGEBYSCORE z -inf +inf") == ERR_VISITED
    for line in (
        f"ZPOPMIN z {CHANGED_MAX + 1}", "ZMPOP 1 z MAX COUNT 9223372036854775807",
        "ZRANGESTORE few z 0 -1", "ZUNIONSTORE few 1 z", "ZINTERSTORE few 1 z", "ZDIFFSTORE few 2 z few",
        f"GEOSEARCHSTORE few z {everywhere} COUNT {CHANGED_MAX + 1} ANY",
    ):  # fmt: skip
        assert ask(line) == ERR_CHANGED, line
    assert ask.probe.state() == before
    assert ask("ZCOUNT z -inf +inf") == b":%d\r\n" % (VISITED_MAX + 1)
    assert ask("ZINTERCARD 2 z z LIMIT 10") == ask("ZINTERSTORE both 2 z few") == b":10\r\n"
    assert ask("ZRANGE z 1000000 0 BYSCORE REV LIMIT 999999 1") == b"*1\r\n$1\r\n1\r\n"
    assert ask(f"GEOSEARCH z {everywhere} COUNT 1 ANY") == b"*1\r\n$1\r\n0\r\n"
    assert ask(f"ZREMRANGEBYRANK z 1 {CHANGED_MAX}") == b":%d\r\n" % CHANGED_MAX


def test_both_cores_print_the_same_digits_of_a_position():
    random, asks = Random(1), [Asked(make) for make in KINDS.values()]
    middles = [quarter << 50 | rest for quarter in range(4) for rest in (0, 2**50 // 3, 2**50 // 3 * 2, 2**50 - 1)]
    scores = [middle ^ random.getrandbits(bits) for middle in middles for bits in range(63) for _ in range(3 * MORE)]
    for ask in asks:
        ask("ZADD z", *(b"%d" % score for score in scores for _ in range(2)))
    one, other = (ask("GEOPOS z", *(b"%d" % score for score in scores)).split() for ask in asks)
    assert one == other and {b"180", b"0.00000268220901489", b"-0.00000268220901489"} <= {*one}


ONE = 1 << 200


def exact_sine(angle: float, quarters: int) -> Fraction:
    """Return the sine, or with one quarter turn the cosine, to about 190 bits."""
    x = int(Fraction(angle) * ONE)
    total, term = 0, ONE if quarters else x
    for n in range(2 - quarters, 80, 2):
        total += term
        term = -term * x * x // (n * (n + 1) * ONE * ONE)
    return Fraction(total, ONE)


def test_the_trigonometric_functions_err_by_less_than_a_unit_in_the_last_place():
    random = Random(2)
    for angle in math.pi, math.pi / 2, math.pi / 4, 1e-9, *(random.uniform(-3.9, 3.9) for _ in range(300)):
        for quarters, function in enumerate((sine, cosine)):
            assert abs(Fraction(function(angle)) - exact_sine(angle, quarters)) < math.ulp(function(angle)), angle
    for x in 1e-9, 0.5, 1 - 2**-53, *(random.random() for _ in range(300)):
        below, above = (exact_sine(math.nextafter(arcsine(x), end), 0) for end in (0, 2))
        assert below < x < above, x
