"""Every case of tests/data/commands gets the replies of a redis-server."""

import re
from collections.abc import Callable
from functools import cache

import pytest
from tests.redis_server.cases import MODES, Case, Mode, Requests, Talk, cases, failures, talks
from tests.redis_server.comparison import InProcess, ask_cell, ask_redis
from tests.redis_server.witness import version_at

LEAST = 3000  # cases
# The reference core takes ten times as long, and more at a follower. There it gets each fourth connection, unless this
# is a long test.
PLACES = [
    ("cython", 2, False, 1), ("cython", 3, False, 1), ("cython", 2, True, 1), ("cython", 3, True, 1),
    ("python", 2, False, 1), ("python", 3, True, 4), pytest.param("python", 3, True, 1, marks=pytest.mark.long),
]  # fmt: skip

Expected = Callable[[int, Mode], list[tuple[Talk, list[bytes]]]]


@pytest.fixture(scope="module")
def expected(port: int) -> Expected:
    """Return a function that gives all cases with the replies of a redis-server, for a version of RESP and a mode."""
    version, kept = version_at(port), cache(talks)  # not the replies: the deadlines in them would age
    return lambda resp, mode: [(talk, ask_redis(port, talk.data())) for talk in kept(resp, mode, version)]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("core", "resp", "follower", "each"), PLACES)
def test_each_case(core: str, resp: int, follower: bool, each: int, mode: Mode, expected: Expected, port: int) -> None:
    target, version = InProcess(core), version_at(port)
    found = [
        failure
        for talk, there in expected(resp, mode)[::each]
        for failure in failures(talk, ask_cell(target, follower, [talk.data()]), there, follower, version)
    ]
    assert not found, f"{len(found)} differences\n" + "\n".join(map(str, found[:20]))


def test_there_are_many() -> None:
    assert len(list(cases())) >= LEAST


INFO = [b"INFO", b"stats", b"persistence"]
COUNTERS = [b"total_error_replies", b"rdb_changes_since_last_save", b"keyspace_hits", b"keyspace_misses"]
AT_ANY_REPLICA = slice(1, 2)  # the others count where the reply is made
# Redis reads the type of each key for SCAN with TYPE. It counts no read for a SETRANGE without a value, no change for a
# RESTORE of a value that is expired, and no error for DEBUG ERROR.
COUNTED_OTHERWISE = re.compile(
    'SCAN .*TYPE|SETRANGE .* ""|RESTORE .* ABSTTL|FUNCTION|CONFIG|DEBUG (RELOAD|POPULATE|ERROR)')


def counted(case: Case) -> Requests:
    """Ask for the counters after the case."""
    return [*case.asked, INFO]


def counts(replies: list[bytes]) -> list[int]:
    """Return the counters after a case."""
    found = [re.search(b"%b:(\\d+)" % name, replies[-1]) for name in COUNTERS]
    return [int(one[1]) if one else 0 for one in found]


def added(before: list[int], after: list[int]) -> list[int]:
    """Return how much was added to each counter, without reads if a request was wrong; nothing after a reset."""
    found = [y - x for x, y in zip(before, after, strict=True)]
    if found[0] < 0:
        return []
    return found[:2] if found[0] else found


@pytest.mark.long
@pytest.mark.parametrize(
    ("core", "follower", "each"), [("cython", False, 1), ("cython", True, 4), ("python", False, 8)])
def test_the_same_is_counted(core: str, follower: bool, each: int, expected: Expected) -> None:
    target = InProcess(core)
    compared = AT_ANY_REPLICA if follower else slice(None)
    found = []
    for talk, there in expected(2, counted)[::each]:
        here_before, there_before = [], []
        for (case, ours), (_, theirs) in zip(
            talk.replies(ask_cell(target, follower, [talk.data()])), talk.replies(there), strict=True
        ):
            here_after, there_after = counts(ours), counts(theirs)
            # Older versions of Redis accept some wrong requests. `test_each_case` judges such differences.
            fail_alike = [reply[:1] == b"-" for reply in ours] == [reply[:1] == b"-" for reply in theirs]
            if here_before and fail_alike and not COUNTED_OTHERWISE.search(case.text.upper()):
                here, at_redis = added(here_before, here_after), added(there_before, there_after)
                if here[compared] != at_redis[compared]:
                    found.append(f"{case.place}: {case.text[:200]}\n  {here} here, {at_redis} at Redis")
            here_before, there_before = here_after, there_after
    assert not found, f"{len(found)} differences\n" + "\n".join(found[:20])
