"""An operator finds what limits have refused, although the application hides the errors."""

import json

import pytest
from tests.cell.test_doctor import ask, fetched

from fastpaxos_live.testing import Cell, Connection, wait_until

VALUE_MAX = 1 << 16


@pytest.mark.long
def test_doctor_the_log_and_the_metrics_name_the_limits(tmp_path, capsys):
    with Cell(tmp_path, 1, limits={"value_bytes_max": VALUE_MAX, "clients_max": 20}) as cell:
        code, said = ask(capsys, "doctor", cell, 1)
        assert "ok       no limit has refused" in said
        with Connection(cell.ports[1]) as client:
            assert client.ask(b"HSET", b"h", b"f", bytes(VALUE_MAX + 1)).startswith(b"-ERR request too large")
            crowd = [Connection(cell.ports[1]) for _ in range(21)]
            assert crowd[-1].reply() == b"-ERR max number of clients reached"
            for one in crowd:
                one.close()
        wait_until(lambda: all(name in cell.log(1).read_text() for name in ("value_bytes_max", "clients_max")), "lines")
        wait_until(lambda: cell.info(1)["connected_clients"] < 10, "the end of the crowd")
        assert 'fastpaxos_refusals_total{limit="request_size"} 1' in fetched(cell, 1, "/metrics")
        again, said = ask(capsys, "doctor", cell, 1)
        assert again == code and "value_bytes_max" in said and "clients_max" in said
        checks = json.loads(ask(capsys, "doctor", cell, 1, "--json")[1])["checks"]
        assert [check["result"] for check in checks if check["name"] == "limits"] == ["note"]
