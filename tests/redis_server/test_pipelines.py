"""Generated pipelines at a follower have Redis's replies, while masters are killed."""

from contextlib import closing
from random import Random

import pytest
from tests.kit import pipelines
from tests.redis_server.witness import Redis

from fastpaxos_live.testing import Cell

STATE = [line for number in range(3) for line in (f"SELECT {number}", "MGET n0 n1 n2 l0 l1 l2", "LRANGE q 0 -1")]


@pytest.mark.parametrize("kills", [1, pytest.param(20, marks=pytest.mark.long)])
def test_through_killed_masters(tmp_path, redis, fresh_seed, kills):
    random = Random(fresh_seed)
    with Cell(tmp_path) as cell:
        for _ in range(kills):
            master = cell.wait_ready()
            cell.wait_counting()
            lines = ["SELECT 0", *pipelines.generated(random.random(), 4000), *STATE]
            redis.send(data := pipelines.encoded(lines))
            expected = [redis.reply() for _ in lines]
            with closing(Redis(cell.ports[random.choice([id for id in cell.ids if id != master])])) as ours:
                ours.send(data)
                replies = [ours.reply() for _ in range(random.randrange(2, 1000))]
                cell.kill(master)
                replies += [ours.reply() for _ in lines[len(replies) :]]
            for line, reply, right in zip(lines, replies, expected, strict=True):
                has_only_read = pipelines.UNLOCK in line and right == b":0\r\n"  # see docs/start/guarantees.md
                assert reply == right or has_only_read and reply.startswith(b"-TRYAGAIN"), line
            cell.start(master)
