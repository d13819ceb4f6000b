"""A cell replies as a redis-server does, or allowed.md lists the difference."""

from collections.abc import Iterator

import pytest
from tests.redis_server.comparison import Comparison, InProcess, Witnesses, witnesses
from tests.redis_server.witness import each_version

SEED = 7  # `make compat` uses new ones each time
CORES = pytest.mark.parametrize("core", ["cython", "python"])


@pytest.fixture(scope="module", params=each_version())
def ports(request: pytest.FixtureRequest) -> Iterator[Witnesses]:
    with witnesses(request.param) as found:
        yield found


@pytest.mark.long(but=1)
@pytest.mark.parametrize(
    ("core", "requests"), [("cython", 1500), pytest.param("cython", 10_000, marks=pytest.mark.long), ("python", 3000)]
)
def test_no_difference_but_those_that_are_documented(core: str, requests: int, ports: Witnesses) -> None:
    comparison = Comparison(InProcess(core), SEED, ports)
    comparison.run(requests)
    found = "\n".join(map(str, comparison.undocumented[:20]))
    assert not found, found


TRANSACTIONS = [b"EXEC", b"EXEC x", b"DISCARD", b"DISCARD x", b"RESET", b"RESET x", b"MULTI x", b"QUIT x", b"GET"]


@CORES
def test_what_ends_a_transaction(core: str, ports: Witnesses) -> None:
    comparison = Comparison(InProcess(core), SEED, ports)
    for line in TRANSACTIONS:
        for follower in (False, True):
            args = line.split(b" ")
            comparison.converse([[b"DEL", b"a"], args, [b"EXEC"], [b"DISCARD"]], False, follower)
            for end in ([b"EXEC"], [b"EXEC", b"x"]):
                talk = [[b"DEL", b"a"], [b"MULTI"], args, [b"SET", b"a", b"1"], end, [b"EXISTS", b"a"]]
                comparison.converse(talk, False, follower)
    assert comparison.undocumented == []


@pytest.mark.long(but=1)
@CORES
def test_every_documented_difference_is_there(core: str, ports: Witnesses) -> None:
    comparison = Comparison(InProcess(core), 1, ports)
    comparison.run_samples()
    assert comparison.undocumented == []
    unused = [rule.request for rule in comparison.rules if rule not in comparison.used]
    assert unused in ([], ["COMMAND COUNT"])  # both may have the same number of commands
