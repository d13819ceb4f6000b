"""Results that the compiled core builds in bulk, or finds by a shorter way, are those of the reference."""

from random import Random

import pytest
from tests.core.store.probes import MIB, T, pair

from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request


class Both:
    """A probe of each core."""

    def __init__(self) -> None:
        self.probes = pair(1, MIB)
        for probe in self.probes:
            probe.set_level(LEVEL_MAX)

    def ask(self, *words: object) -> bytes:
        sent = request(*(str(word).encode() for word in words))
        one, other = [(probe.feed(sent, T), probe.state(), probe.weighed()) for probe in self.probes]
        assert one == other and not one[0].startswith(b"-"), words[:9]
        return one[0]

    def verify(self) -> None:
        """Let the scrubber compare all that the inner nodes have with the leaves."""
        compiled = self.probes[1]
        sweeps = compiled.scrub()[1]
        while compiled.scrub()[1] < sweeps + 2:
            pass
        compiled.check()
        assert compiled.fault() is None


# Around the limits of packs, with blobs, and with three levels of nodes.
SHAPES = [(1, 0), (128, 0), (129, 0), (20, 300), (150, 300), (512, -1), (513, -1), (200, 250)]
SHAPES += [pytest.param(*shape, marks=pytest.mark.long) for shape in ((6000, 250), (20_000, 0))]


@pytest.mark.parametrize(("count", "padding"), SHAPES)
def test_unions_and_copies(count: int, padding: int) -> None:
    random, both = Random(count), Both()
    members = [n - 99 if padding < 0 else f"m{n}" + "x" * (padding if n % 9 else 0) for n in range(count)]
    for key in "ab":
        some = members if key == "a" else random.sample(members, count // 3 + 1)
        for at in range(0, len(some), 1000):
            both.ask("SADD", f"s{key}", *some[at : at + 1000])
            scores = random.choices(("0", "-0", "inf", "-inf", 0.1, 7, random.random()), k=1000)
            both.ask("ZADD", key, *(word for each in zip(scores, some[at : at + 1000], strict=False) for word in each))
    both.ask("ZUNION", 3, "b", "a", "sb", "WEIGHTS", -1, 0.3, 0, "WITHSCORES")
    both.ask("ZINTER", 2, "a", "sa", "AGGREGATE", "MIN", "WITHSCORES")
    for text in "ZDIFF 2 a b WITHSCORES", "ZDIFF 1 a", "SUNION sb sa sb":
        both.ask(*text.split())
    stores = (
        "ZUNIONSTORE z1 3 a b sb", "ZINTERSTORE z2 2 a sa WEIGHTS 0 -1", "ZDIFFSTORE z3 2 a b", "ZRANGESTORE z4 a 0 -1",
        "SUNIONSTORE s1 sb sa", "SINTERSTORE s2 sa sa", "SDIFFSTORE s3 sa none", "SORT sa ALPHA STORE l",
    )  # fmt: skip
    for text in stores:
        both.ask(*text.split())
    both.verify()
    for member in random.sample(members, min(count, 5)):
        for text in "ZINCRBY z1 1 {}", "ZADD z4 1 {}+", "ZREM z2 {}", "SREM s1 {}", "SADD s2 {}1", "LREM l 1 {}":
            both.ask(*text.format(member).split())
    for text in "ZREMRANGEBYRANK z4 1 -3", "LTRIM l 9 -9", "ZSCAN z1 0", "SMEMBERS s1", "LRANGE l 0 -1":
        both.ask(*text.split())
    both.verify()


def test_integers_of_any_sign_and_length_are_in_order() -> None:
    numbers = [sign * number for sign in (1, -1) for number in (0, 1, 9, 10, 19, 91, 100, 2**63 - 1)] + [-(2**63)]
    both = Both()
    assert both.ask("SADD", "s", *Random(1).sample(numbers, len(numbers)), *numbers) == b":16\r\n"
    assert [int(word) for word in both.ask("SMEMBERS", "s").split()[2::2]] == sorted({*numbers})


@pytest.mark.parametrize("meters", [0, 3, 900, 2e5, 5e6, 12.7e6, 19e6])
def test_places_near_the_edge_of_a_search(meters: float, fresh_seed: int) -> None:
    random, both = Random(fresh_seed), Both()
    longitude, latitude = random.choice((7, 179.9, -180)), random.choice((0, 55, -85))
    for member in range(60):
        east, north = (random.uniform(-1, 1) * (meters + 1) / 80_000 for _ in range(2))
        both.ask("GEOADD", "g", (longitude + east + 180) % 360 - 180, max(-85, min(85, latitude + north)), member)
    both.ask("GEOSEARCHSTORE", "d", "g", "FROMLONLAT", longitude, latitude, "BYRADIUS", 1e8, "m", "STOREDIST")
    edge = float(both.ask("ZSCORE", "d", 0).split()[1])
    for reach in meters, edge, edge * (1 - 1e-15), edge * (1 - 1e-7), edge * (1 + 1e-7):
        for shape in ("BYRADIUS", reach), ("BYBOX", 2 * reach, 2 * meters):
            both.ask("GEOSEARCH", "g", "FROMLONLAT", longitude, latitude, *shape, "m")
