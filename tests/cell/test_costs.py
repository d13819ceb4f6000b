"""The estimates of db_cost against the clock: no request, accepted or refused, costs the mastership.

With `-s` and FPL_ALL_CASES=1 this prints the largest request of each kind that is accepted, and its time.
"""

from pathlib import Path
from time import thread_time

import pytest
from tests.core.replica import test_large_reads as large
from tests.kit.costs import Alone, Case, cases

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.spec.limits import REQUEST_KEYS_MAX
from fastpaxos_live.spec.operations import COST_MAX
from fastpaxos_live.testing import Cell, Connection, request

ELECTION_TIMEOUT_S = Lease().election_timeout_ms / 1000  # of silence, after which another replica runs for election


def longest_turn(case: Case) -> float:
    """Shorten the request until it is accepted. Return the seconds of that one, or of a slower refusal."""
    cell, repetitions, refusal = Alone(), list(case.repetitions()), 0.0
    cell.fill(case.store)
    while True:
        reply, seconds = cell.timed(case, repetitions)
        if not reply.startswith(b"-"):
            break
        assert len(repetitions) > 1, reply
        refusal = max(refusal, seconds)
        del repetitions[len(repetitions) * 7 // 8 :]
    print(f"\n{seconds:.3f} s, refused in {refusal:.3f} s: {len(repetitions):6} of {case.name()}")
    return max(seconds, refusal)


@pytest.mark.long(only=60)
@pytest.mark.timed
@pytest.mark.parametrize("case", list(cases()), ids=Case.name)
def test_the_largest_accepted_request_is_shorter_than_the_election_timeout(case: Case) -> None:
    # A wrong estimate is slow each time, and a busy machine only now and then.
    assert longest_turn(case) < ELECTION_TIMEOUT_S or longest_turn(case) < ELECTION_TIMEOUT_S


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.parametrize(("command", "before", "reads"), [
    (b"RPUSH", (), ["LRANGE k 0 -1"]),
    (b"SADD", (), ["SMEMBERS k", "SRANDMEMBER k 9999999"]),
    (b"HSET", None, ["HGETALL k", "HRANDFIELD k 9999999 WITHVALUES"]),
    (b"ZADD", (b"0.1",), ["ZRANGE k 0 -1 REV", "ZRANGE k 0 500000 WITHSCORES", "ZRANDMEMBER k 300000 WITHSCORES"]),
])
def test_the_largest_read_takes_about_its_budget(command, before, reads) -> None:
    def seconds(read):
        began = thread_time()
        solo.replica.feed_client(1, request(*read.encode().split()))
        took = thread_time() - began
        assert not solo.send(b"").startswith(b"-"), read
        return took

    count = COST_MAX // large.cost(1, large.NAME_BYTES + 1) // large.STEP * large.STEP
    solo = large.filled("cython", command, lambda name: (name, b"v") if before is None else (*before, name), count)
    for read in *reads, "DUMP k":
        assert min(seconds(read), seconds(read)) < 1.5 * COST_MAX / 1e9, read


@pytest.mark.long
@pytest.mark.timed
def test_the_master_stays(tmp_path: Path) -> None:
    keys = [b"%d" % number for number in range(REQUEST_KEYS_MAX)]
    with Cell(tmp_path, 3) as cell:
        master = cell.wait_ready()
        with Connection(cell.ports[next(i for i in cell.ids if i != master)]) as connection:
            epoch = connection.ask(b"FPL.EPOCH")
            assert connection.ask(b"MSET", *(word for key in keys[:300_000] for word in (key, b"v"))) == b"+OK"
            assert connection.ask(b"EXISTS", *keys) == b":300000"
            connection.send(request(b"DEL", *keys[:300_000]))
            assert connection.reply() == b":300000"
            assert connection.ask(b"FPL.EPOCH") == epoch


@pytest.mark.long
@pytest.mark.timed
def test_a_backlog_is_acknowledged_at_once(tmp_path):
    ids = [b"1-%d" % number for number in range(1, 120_001)]
    with Cell(tmp_path, 3) as cell:
        client = cell.client(master := cell.wait_ready())
        with client.pipeline(transaction=False) as pipeline:
            for id in ids:
                pipeline.xadd("s", {"f": "v"}, id)
            pipeline.xgroup_create("s", "g", 0).execute()
        while client.xreadgroup("g", "c", {"s": ">"}, 10_000):
            pass
        epoch = cell.info(master)["epoch"]
        assert client.xack("s", "g", *sorted(ids, key=lambda id: id[::-1])) == len(ids)
        assert cell.info(master)["epoch"] == epoch
