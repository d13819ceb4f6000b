"""What operators do with redis-cli and redis-py, at real processes: monitor, pause, look at times, shut down."""

import subprocess
from pathlib import Path

import pytest
import redis
from tests.kit.programs import require_tool
from tests.redis_clients.test_redis_tools import cli

from fastpaxos_live.multiop import MultiOp
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, Connection, wait_until


def test_monitor_under_rights(cell: Cell) -> None:
    require_tool("redis-cli")
    id = cell.master() % 3 + 1
    client = cell.client(id)
    client.execute_command("ACL", "SETUSER", "app", "on", ">hush", "~app:*", "+@all", "-@admin")
    with subprocess.Popen(
        ["redis-cli", "-h", HOST, "-p", str(cell.ports[id]), "monitor"], stdout=subprocess.PIPE
    ) as monitor, Connection(cell.ports[id]) as app:
        try:
            assert monitor.stdout is not None and monitor.stdout.readline() == b"OK\n"
            assert app.ask(b"AUTH", b"app", b"hush") == b"+OK"
            for line in (b"MONITOR", b"SLOWLOG GET", b"LATENCY LATEST", b"CLIENT PAUSE 1", b"SHUTDOWN", b"GET other"):
                assert app.ask(*line.split()).startswith(b"-NOPERM")
            app.ask(b"GET", b"app:k")
            lines = [monitor.stdout.readline().partition(b"] ")[2] for _ in range(2)]
        finally:
            monitor.terminate()
    client.execute_command("ACL", "DELUSER", "app")
    assert lines == [b'"AUTH" "(redacted)" "(redacted)"\n', b'"GET" "app:k"\n']


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_shutdown_hands_over(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, core=core, lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        cluster = redis.RedisCluster(HOST, cell.ports[master])
        assert MultiOp().then("INCR", "n").execute(cluster).replies == [1]
        assert cli(cell.ports[master], "failover") == "OK"
        wait_until(lambda: cell.master() != master, "the hand-over")
        assert MultiOp().then("INCR", "n").execute(cluster).replies == [2], "it follows MOVED"
        master = cell.wait_ready()
        assert cli(cell.ports[master], "shutdown") == "" and cell.wait_end(master) == 0
        assert "handed" in cell.log(master).read_text()
        for id, options in zip(cell.running(), (["save"], ["nosave", "now"]), strict=True):
            assert cli(cell.ports[id], "shutdown", *options) == "" and cell.wait_end(id) == 0
        cell.start(*cell.ids)
        assert cell.client(cell.wait_ready()).get("n") == b"2"
