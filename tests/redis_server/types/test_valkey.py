"""What only Valkey has is compared with a valkey-server."""

from contextlib import closing
from itertools import product
from random import Random

from tests.core.store.probes import KINDS, T
from tests.redis_server.witness import Reader, Redis, redis_at_least

from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_VALKEY
from fastpaxos_live.testing import request

MISTAKES = [
    "BYPOLYGON 2 0 0 4 0", "BYPOLYGON x 0 0 4 0 4 4", "BYPOLYGON 4 0 0 4 0 4 4", "BYPOLYGON 3 0 0 4 0 4 x",
    "BYPOLYGON 3 0 0 4 0 4 99", "FROMLONLAT 0 0 BYPOLYGON 3 0 0 4 0 4 4", "BYPOLYGON 3 0 0 4 0 4 4 FROMMEMBER 1",
    "BYPOLYGON 3 0 0 4 0 4 4 BYRADIUS 1 m", "BYBOX 1 1 m BYPOLYGON 3 0 0 4 0 4 4", "ASC ASC ASC ASC BYPOLYGON 3",
]  # fmt: skip


def test_searches_in_polygons(tmp_path) -> None:
    random, probes, found = Random(1), [make(1, 1 << 20, 2) for make in KINDS.values()], 0

    def same(line: str) -> object:
        args = line.encode().split()
        [reply] = {probe.feed(request(*args), T) for probe in probes}
        assert reply == valkey.ask(*args), line
        return Reader(reply).next()

    def near(longitude: float, latitude: float, span: float) -> str:
        return f"{longitude + random.uniform(-span, span)} {latitude + random.uniform(-span, span)}"

    for probe in probes:
        probe.set_level(LEVEL_MAX)
    with redis_at_least((9, 0), tmp_path, product="Valkey") as port, closing(Redis(port)) as valkey:
        for _ in range(40):
            area = random.uniform(-160, 160), random.uniform(-50, 50), random.choice([0.001, 0.1, 3, 15])
            same("DEL g")
            same("GEOADD g " + " ".join(f"{near(*area)} {number}" for number in range(40)))
            for count in 3, 4, 9:
                polygon = f"BYPOLYGON {count} " + " ".join(near(*area) for _ in range(count))
                found += len(same(f"GEOSEARCH g {polygon} {random.choice(['ASC', 'DESC COUNT 5'])} WITHDIST"))
                same(f"GEOSEARCHSTORE d g {polygon}")
        for line in MISTAKES:
            same(f"GEOSEARCH g {line}")
    assert found > 200


def test_the_conditions_of_hsetex(tmp_path) -> None:
    probes = [make(1, 1 << 20, 2) for make in KINDS.values()]
    states = "DEL h", "HSET h a 0", "HSET h a 0 b 0", "SET h text"
    conditions = "NX", "xx", "NX NX", "NX XX", "NX FNX", "FXX NX", "XX FNX", "FXX XX", "PX 90000 XX", "NX KEEPTTL"
    for probe in probes:
        probe.set_level(LEVEL_MAX)
    with redis_at_least((9, 1), tmp_path, product="Valkey") as port, closing(Redis(port)) as valkey:
        for state, condition in product(states, conditions):
            if state == "SET h text" and {"NX", "XX"} <= set(condition.split()):  # two mistakes: either error is right
                continue
            for line in "DEL h", state, f"HSETEX h {condition} FIELDS 2 a 1 b 2", "HMGET h a b", "TYPE h":
                args = line.encode().split()
                assert {probe.feed(request(*args), T) for probe in probes} == {valkey.ask(*args)}, (state, condition)


def test_hsetex_takes_a_hash_whose_fields_have_expired_for_missing_and_needs_its_level() -> None:
    for make in KINDS.values():
        probe = make(1, 1 << 20, 2)
        probe.set_level(LEVEL_VALKEY - 1)
        assert probe.feed(b"HSETEX h NX FIELDS 1 a 1\r\n", T) == b"-ERR unknown argument: NX\r\n"
        probe.set_level(LEVEL_VALKEY)
        assert probe.feed(b"HSETEX h NX PX 5 FIELDS 1 a 1\r\n" * 2, T) == b":1\r\n:0\r\n"
        assert probe.feed(b"HSETEX h XX FIELDS 1 b 1\r\nHSETEX h NX FIELDS 1 b 1\r\n", T + 9) == b":0\r\n:1\r\n"
