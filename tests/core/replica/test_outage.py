"""The driver words the error for requests that find no master."""

import pytest
from tests.kit.cells import Cell

from fastpaxos_live.spec.limits import OUTAGE_BYTES_MAX


def test_a_request_without_a_master_gets_the_drivers_error(core: str) -> None:
    cell = Cell(core, wait_master_us=5000)
    cell.down = {2, 3}
    cell[1].open_client(0)
    longest = b"-CLUSTERDOWN %s".ljust(OUTAGE_BYTES_MAX - 3, b".") + b"\r\n"
    for error in (longest, b"-CLUSTERDOWN short\r\n", b""):
        cell[1].explain_outage(error)
        cell[1].feed_client(0, b"GET k\r\n")
        assert cell.reply(1, 0) == (error or b"-CLUSTERDOWN The cell has no master\r\n")
    with pytest.raises(ValueError, match="too long"):
        cell[1].explain_outage(b"-" + longest)
