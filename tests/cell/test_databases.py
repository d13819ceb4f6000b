"""Keys of several databases on their way between a redis-server, a cell, and its files."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.cell.test_tools import Capture, asked
from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import LONG_LEASE, Cell, connect

DATABASES = (0, 3, 15)


@pytest.fixture(scope="module")
def cell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp("cell"), lease=LONG_LEASE) as cell:
        yield cell


def state_of(port: int) -> dict[int, dict[bytes, bytes | None]]:
    clients = {database: connect(port, db=database) for database in DATABASES}
    return {database: {key: client.get(key) for key in (b"a", b"b")} for database, client in clients.items()}


@pytest.mark.long
def test_import_and_export(cell: Cell, tmp_path: Path, capsys: Capture) -> None:
    address = f"127.0.0.1:{cell.ports[cell.master()]}"
    with redis_server(tmp_path, "--databases", "20") as port:
        for database in DATABASES:
            connect(port, db=database).mset({"a": database, "b": "x" * database})
        connect(port, db=17).set("far", 1)
        told = asked(capsys, "import", f"redis://127.0.0.1:{port}", address, "--allow-partial")
        assert told.splitlines()[:2] == ["6 keys were written", "left out, in db17: 1"]
        state = state_of(port)
        assert state_of(cell.ports[1]) == state
        keyspace = connect(cell.ports[cell.master()]).info("keyspace")
        assert {name: found["keys"] for name, found in keyspace.items()} == {"db0": 2, "db3": 2, "db15": 2}

        lines = asked(capsys, "export", address)
        assert [json.loads(line).get("database", 0) for line in lines.splitlines()] == [0, 0, 3, 3, 15, 15]
        (tmp_path / "lines").write_text(lines)
        connect(cell.ports[1]).flushall()
        assert "6 keys" in asked(capsys, "import", tmp_path / "lines", address)
        assert state_of(cell.ports[2]) == state
        connect(cell.ports[1], db=3).flushdb()
        asked(capsys, "import", f"redis://127.0.0.1:{port}/3", address)
        assert state_of(cell.ports[3]) == state


@pytest.mark.long
def test_replay_of_each_database(cell: Cell, capsys: Capture) -> None:
    connect(cell.ports[1], db=9).set("past", "nine")
    connect(cell.ports[1], db=8).set("end", 1)
    cell.wait_equal()
    assert cell.stop(1) == 0
    assert asked(capsys, "replay", cell.data(1), "--get", "past", "-n", 9) == "nine\n"
    assert "no key" in asked(capsys, "replay", cell.data(1), "--get", "past", code=1)
