"""No limit stops BullMQ or ioredis, with the default settings and through a follower."""

import pytest
from tests.queues.test_backlogs import live_through

from fastpaxos_live.testing import LONG_LEASE, Cell

RESULTS = {"result": "1 10000000", "events": "701", "workers": "3 3 3", "channels": "hello"}


@pytest.mark.long
@pytest.mark.parametrize("case", RESULTS)
def test_an_application_works_at_its_real_size(case, tmp_path):
    with Cell(tmp_path, lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        ports = ",".join(str(cell.ports[i]) for i in sorted(cell.ids, key=lambda i: i == master))
        assert live_through("bullmq", ports, case, "large") == [RESULTS[case]]
        cell.wait_equal()
