"""A replica that can't serve says so, and blames nothing else."""

from fastpaxos_live.testing import Cell, Connection, wait_until


def test_an_empty_replica_does_not_ask_for_an_upgrade(tmp_path):
    cell = Cell(tmp_path, limits={"wait_master_ms": 100})
    try:
        cell.start(1)
        wait_until(lambda: cell.info(1), "an answer")
        with Connection(cell.ports[1]) as client:
            for line in b"SUBSCRIBE c", b"CLIENT TRACKING ON", b"CONFIG SET maxmemory-policy allkeys-lru":
                assert client.ask(*line.split()).startswith(b"-CLUSTERDOWN "), line
    finally:
        cell.kill()
