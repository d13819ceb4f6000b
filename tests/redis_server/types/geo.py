"""Requests on positions."""

import math
import re
from collections.abc import Iterator
from random import Random

from tests.redis_server.types.sorted_sets import encoded, leaves, mistaken

KEYS = ["g1", "g2"]
RESULT = "g-result"
LATITUDE_MAX = 85.05112878
UNITS_M = {"m": 1, "KM": 1000, "ft": 0.3048, "MI": 1609.34}
JUNK = [
    "", "x", "nan", "inf", "-1", "0", "181", "86", "1e20", "km", "NX", "xx", "CH", "ANY", "asc", "COUNT", "WITHDIST",
    "STORE", "STOREDIST", "FROMMEMBER", "FROMLONLAT", "BYRADIUS", "BYBOX",
]  # fmt: skip


class Maker:
    """Requests around one place, which may be at an edge of the map."""

    def __init__(self, random: Random, large: bool) -> None:
        self.random = random
        self.names = 200 if large else 15
        self.longitude = self.one(0, 179.99, -180, *[random.uniform(-180, 180)] * 3)
        self.latitude = self.one(0, 70, -84, *[random.uniform(-LATITUDE_MAX, LATITUDE_MAX)] * 3)
        self.degrees = 10 ** random.uniform(-1.5, 2.5)

    def one(self, *choices):
        return self.random.choice(choices)

    def maybe(self, *words, chance: float = 0.4) -> list:
        return list(words) if self.random.random() < chance else []

    def key(self) -> str:
        return self.random.choice(KEYS * 8 + ["g-none", "g-text"])

    def member(self) -> str:
        return f"p{self.random.randrange(self.names)}"

    def position(self) -> list[float]:
        longitude = (self.longitude + self.random.uniform(-1, 1) * self.degrees + 180) % 360 - 180
        low, high = max(self.latitude - self.degrees, -LATITUDE_MAX), min(self.latitude + self.degrees, LATITUDE_MAX)
        return [longitude, self.random.uniform(low, high)]

    def lengths(self, count: int) -> list:
        unit = self.one(*UNITS_M)
        return [*(self.random.uniform(0, 2e5) * self.degrees / UNITS_M[unit] for _ in range(count)), unit]

    def add(self, key: str, count: int, options: list) -> list:
        return ["GEOADD", key, *options, *(word for _ in range(count) for word in (*self.position(), self.member()))]

    def single(self) -> list:
        options = [option for option in ("NX", "xx", "CH") if self.random.random() < 0.3]
        return self.one(
            self.add(self.key(), self.random.randint(1, 3), options),
            ["GEODIST", self.key(), self.member(), self.member(), *self.maybe(self.one(*UNITS_M))],
            [self.one("GEOPOS", "GEOHASH"), self.key(), *(self.member() for _ in range(self.random.randrange(4)))],
        )

    def search(self) -> list:
        stores = self.random.random() < 0.3
        words = self.maybe(self.one("ASC", "desc")) + self.maybe("COUNT", self.one(1, 3, 50), *self.maybe("ANY"))
        if not stores:
            words += self.maybe("WITHCOORD") + self.maybe("WITHDIST") + self.maybe("withhash")
        if self.random.random() < 0.5:
            words += self.one(["FROMMEMBER", self.member()], ["FROMLONLAT", *self.position()])
            words += self.one(["BYRADIUS", *self.lengths(1)], ["BYBOX", *self.lengths(2)])
            if stores:
                return ["GEOSEARCHSTORE", RESULT, self.key(), *words, *self.maybe("STOREDIST")]
            return ["GEOSEARCH", self.key(), *words]
        name, *center = self.one(["GEORADIUS", *self.position()], ["GEORADIUSBYMEMBER", self.member()])
        if stores:
            words = [*self.maybe("STOREDIST", "g-none", chance=0.1), self.one("STORE", "storedist"), RESULT, *words]
        return [name + ("" if stores else self.one("", "_RO")), self.key(), *center, *self.lengths(1), *words]

    def edge(self) -> Iterator[list]:
        """Try the corners of the map, and scores that are no geohashes."""
        corner = [self.one(-180, 180), self.one(-LATITUDE_MAX, LATITUDE_MAX)]
        yield ["GEOADD", "g-edge", *corner, "corner"]
        yield ["ZADD", "g-edge", self.one(0, 1.5, -7, 2**52, 2**60), "other"]
        yield [self.one("GEOPOS", "GEOHASH", "GEODIST"), "g-edge", "corner", "other"]
        yield ["GEORADIUS", "g-edge", *corner, self.one(0, 10, 1e7, "inf"), "m", "WITHHASH"]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    while True:
        make = Maker(random, large)
        yield encoded(["DEL", *KEYS, "g-none"])
        yield encoded(["SET", "g-text", "1"])
        for key in KEYS:
            yield encoded(make.add(key, 2 * make.names, []))
        yield from map(encoded, make.edge())
        for _ in range(30):
            args = random.choice([make.single, make.search, make.search])()
            yield encoded(mistaken(random, args, JUNK) if random.random() < 0.2 else args)
            if RESULT in args:
                yield encoded(["ZRANGE", RESULT, 0, -1, "WITHSCORES"])


def _is_same_position(ours, theirs) -> bool:
    if ours == theirs or not re.fullmatch(rb",?-?\d+\.\d{5,}", ours or b""):
        return ours == theirs
    return ours.lstrip(b",") == (b"%.17f" % float(theirs.lstrip(b","))).rstrip(b"0")


def alike(args: list[bytes], ours, theirs) -> bool:
    """Accept other last digits of stored distances; near the antipodes the formula magnifies the difference.

    Redis 8 writes a position as a score, and not with 17 decimals.
    """
    ours, theirs = leaves(ours), leaves(theirs)
    if args[0] != b"ZRANGE":
        return len(ours) == len(theirs) and all(map(_is_same_position, ours, theirs))
    return ours[::2] == theirs[::2] and all(
        math.isclose(float(one.lstrip(b",")), float(other.lstrip(b",")), rel_tol=1e-12)
        for one, other in zip(ours[1::2], theirs[1::2], strict=True)
    )  # fmt: skip
