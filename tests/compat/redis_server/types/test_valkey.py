"""What only Valkey has is compared with a valkey-server."""

from contextlib import closing
from random import Random

from tests.compat.redis_server.witness import Reader, Redis, redis_at_least
from tests.core.store.probes import KINDS, T

from fastpaxos_live.spec.levels import LEVEL_MAX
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
