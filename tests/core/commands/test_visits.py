"""The bound of an operation on collections holds after the writes that come before it, and its work counts once."""

import pytest
from tests.core.replica.test_transactions import talk
from tests.core.store.probes import KINDS, SEED, T
from tests.kit.hand import Cell

from fastpaxos_live.spec.errors import ADVICE_PAGES, ERR_REPLY
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import HANDLED_CHANGE, HANDLED_VISIT
from fastpaxos_live.spec.types.hashes import ERR_HASH_INTEGER, ERR_HASH_REAL
from fastpaxos_live.testing import request

SIZE = 1500
GIVEN = [
    "SET string x",
    "SADD set " + " ".join(map(str, range(SIZE))),
    "ZADD z " + " ".join(f"{n} m{n}" for n in range(SIZE)),
    "GEOADD g -100 -40 center " + " ".join(f"10.{n} 50 m{n}" for n in range(SIZE)),
]
FEW = " ".join(map(str, range(50)))


@pytest.fixture(scope="module", params=KINDS)
def probe(request):
    made = KINDS[request.param](SEED, 1 << 20, 2)
    made.set_level(LEVEL_MAX)
    for line in GIVEN:
        made.run(encoded(made, line), T)
    return made


def encoded(probe, line: str) -> bytes:
    return probe.encode(request(*line.encode().split()))[1]


@pytest.mark.parametrize(
    ("before", "line", "visits"),
    [
        ("DEL string", "SUNION set string", SIZE),
        (f"SADD new {FEW}", "SINTER new" + " set" * 20, 50 * 20),
        (f"RPUSH new {FEW}", "SORT new LIMIT 0 50 ALPHA", 50 * 4),
        ("ZREMRANGEBYRANK z 0 749", "ZRANGE z -750 749", 750),
        ("GEOADD g 10.5 50 center", "GEOSEARCH g FROMMEMBER center BYRADIUS 99 km", SIZE),
        ("GEOADD g 10.5 50 new", "GEORADIUSBYMEMBER g new 99 km", SIZE),
        ("ZREM z m750", "ZRANGEBYLEX z [n [o", SIZE),  # with different scores any range may follow
    ],
    ids=lambda value: str(value)[:20],
)
def test_an_earlier_write_is_allowed_for(probe, before: str, line: str, visits: int) -> None:
    assert probe.bound(encoded(probe, line), encoded(probe, before)) >= visits * HANDLED_VISIT


def test_a_small_search_around_a_member_is_cheap(probe) -> None:
    assert probe.bound(encoded(probe, "GEOSEARCH g FROMMEMBER center BYRADIUS 99 km")) < 20 * HANDLED_VISIT


@pytest.mark.parametrize("kind", KINDS)
def test_the_options_of_a_search_do_not_count_before_there_are_polygons(kind: str) -> None:
    probe = KINDS[kind](SEED, 1 << 20, 2)
    probe.set_level(2)  # whose bound is frozen
    probe.run(encoded(probe, GIVEN[-1]), T)
    search = "GEOSEARCH g FROMLONLAT 10 50 BYRADIUS 99 km ASC"
    assert probe.bound(encoded(probe, search + " ASC" * 200)) == probe.bound(encoded(probe, search))


@pytest.mark.parametrize(
    "line",
    [
        "ZINTERSTORE d 2 z z", "ZUNIONSTORE d 2 z z", "ZDIFFSTORE d 2 z none", "ZRANGESTORE d z 0 -1", "ZPOPMIN z 50",
        "GEOSEARCHSTORE d z FROMLONLAT 0 0 BYRADIUS 30000 km",
    ],
)  # fmt: skip
def test_the_work_of_a_write_grows_with_its_members_and_is_the_same_in_both_cores(line: str) -> None:
    works = set()
    for core in "cython", "python":
        cell = Cell(core, 1).start()
        talk(cell, cell.master(), "ZADD z " + " ".join(f"{n} m{n}" for n in range(50)), line)
        works.add(cell.replicas[1].status()["apply_work"])
    assert len(works) == 1 and 50 * HANDLED_CHANGE < works.pop() < 50 * 5 * HANDLED_CHANGE


def test_a_long_member_is_looked_up_only_as_often_as_the_limit_allows() -> None:
    probe = KINDS["compiled"](SEED, 8 << 20, 2)
    probe.set_level(LEVEL_MAX)
    probe.feed(request(b"SADD", b"s", bytes(4 << 20)) + request(b"HSET", b"h", b"f", b"1" * (4 << 20)), T)
    assert probe.feed(request(b"SINTERCARD", b"30000", *[b"s"] * 30_000), T) == (
        ERR_REPLY[:-2] + ADVICE_PAGES)  # or it would hash 120 GB
    replies = probe.feed(b"HSTRLEN h f\r\nHINCRBY h f 1\r\nHINCRBYFLOAT h f 1\r\n" * 10_000, T)
    assert replies == (b":4194304\r\n" + ERR_HASH_INTEGER + ERR_HASH_REAL) * 10_000
