"""Idle times of streams follow the master's clock, also if nothing is written."""

import pytest
from tests.core.commands.test_streams import fields, plain
from tests.core.replica.test_reads import elected
from tests.redis_server.witness import Reader

from fastpaxos_live.spec.limits import SHOWN_AHEAD_MS


@pytest.mark.parametrize("me", [1, 2])
def test_time_passes_in_an_idle_cell(core: str, me: int) -> None:
    cell = elected(core, sub_leases=True)
    for line in b"XADD s 1 f v", b"XGROUP CREATE s g 0", b"XREADGROUP GROUP g c STREAMS s >":
        assert not cell.ask(me, line).startswith(b"-")
    since_us = cell.now_us
    for pause_ms in SHOWN_AHEAD_MS // 2, 2 * SHOWN_AHEAD_MS:
        cell.run(1000 * pause_ms)
        least_ms = (cell.now_us - since_us) // 1000 - 1
        [[_, _, idle_ms, _]] = plain(Reader(cell.ask(me, b"XPENDING s g IDLE %d - + 1" % least_ms)).next())
        assert idle_ms >= least_ms
        cell.run(1000 * pause_ms)
        [consumer] = plain(Reader(cell.ask(me, b"XINFO CONSUMERS s g")).next())
        assert fields(consumer)["idle"] >= idle_ms + pause_ms - 1
    assert cell.ask(me, b"XCLAIM s g other %d 1 JUSTID" % idle_ms) == b"*1\r\n$3\r\n1-0\r\n"
