"""The check of complete iterations with SCAN, on logs and histories with known verdicts."""

import pytest
from tests.sim.test_history import EXACT, MS, batch, request

from fastpaxos_live.sim.checks.history import Log, check_answers, check_scans
from fastpaxos_live.sim.checks.requests import OK, Kind, Request

PUT = request(Kind.MSET, b"r1 r2 r3", 10, 20, OK, b"1 2 3")
ELSEWHERE = request(Kind.SET, b"r4", 10, 20, OK, b"4", database=7)
AWAY = request(Kind.DEL, b"r3 ~x", 40, 50, 1)


def scan(cursor: int, following: int, keys: bytes, asked: int, client: int = 1, database: int = 0) -> Request:
    """Return a SCAN whose reply has these keys, separated by blanks."""
    reply = [b"%d" % following, keys.split()]
    return request(Kind.SCAN, b"", asked, asked + 1, reply, number=cursor, client=client, database=database)


@pytest.mark.parametrize(
    ("scans", "missed"),
    [
        ([scan(0, 0, b"r1 r2 r3", 30)], None),
        ([scan(0, 0, b"r1 r3", 30)], "missed b'r2'"),
        ([scan(0, 5, b"r1", 30), scan(5, 0, b"r2 r3", 33)], None),
        ([scan(0, 5, b"r1", 30), scan(5, 0, b"r2", 33)], "missed b'r3'"),
        ([scan(0, 5, b"r1", 30), scan(5, 0, b"r2", 60)], None),  # r3 was deleted meanwhile
        ([scan(0, 5, b"r1", 5)], "never so"),
        ([scan(0, 5, b"r1", 30), scan(0, 0, b"r1 r2 r3", 31, client=2), scan(5, 0, b"r2", 33)], "missed b'r3'"),
        ([scan(0, 5, b"", 5), scan(5, 0, b"r2", 33)], None),  # the keys came later
        ([scan(0, 5, b"r1", 30), scan(0, 5, b"r1", 31), scan(5, 7, b"r2", 33), scan(7, 0, b"r3", 35)], None),
        ([scan(0, 0, b"r3", 60)], "never so"),
        ([scan(0, 0, b"r4", 30, database=7)], None),
        ([scan(0, 0, b"", 30, database=7)], "missed b'7/r4'"),
        ([scan(0, 0, b"r1 r4", 30, database=7)], "never so"),
        ([scan(0, 5, b"r1 r2", 30), scan(0, 5, b"r4", 31, database=7), scan(5, 0, b"r3", 33)], None),
    ],
)
def test_verdicts(scans: list[Request], missed: str | None) -> None:
    log = Log([batch(12, PUT, ELSEWHERE)[1], batch(42, AWAY)[1]], [12 * MS, 42 * MS])
    history = [PUT, ELSEWHERE, AWAY, *scans]
    found = check_answers(history, log, EXACT) or check_scans(history, log)
    assert found is None if missed is None else found is not None and missed in found
