"""Run `fastpaxos-live up`, `serve` and `status` as a user does."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.kit import CORES
from tests.kit.programs import assert_one_line, command, run
from tests.kit.terminal import Terminal
from tests.releases.interface import called

from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.ops.local.supervisor import REFRESH_S
from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, connect, free_ports, listens, wait_until

REPLICA_KEYS = {
    "name", "client", "peer", "admin", "pid", "role", "voting", "sequence_number", "epoch", "instance_committed",
    "instance_applied", "lease_ms_left",
}  # fmt: skip


class Up:
    """A running `up`, with its output lines as they come."""

    def __init__(self, *arguments: object, hangup: str = "default") -> None:
        self.lines: list[str] = []
        self.process = subprocess.Popen(
            ["env", f"--{hangup}-signal=HUP", *command("up", *arguments)],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            stdin=subprocess.DEVNULL,
            text=True,
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self.lines.append(line)

    def wait_ready(self) -> str:
        """Return its `ready:` line."""

        def ready() -> str:
            assert self.process.poll() is None, "".join(self.lines)
            return next((line.strip() for line in list(self.lines) if "ready:" in line), "")

        return wait_until(ready, "up to be ready")

    def finish(self, how: signal.Signals) -> int:
        """Send the signal; return the exit code."""
        self.process.send_signal(how)
        return self.process.wait(WAIT_S)

    def close(self) -> None:
        """End the process if it still runs."""
        if self.process.poll() is None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.finish(signal.SIGTERM)
            self.process.kill()
            self.process.wait()
        self._reader.join()
        print("".join(self.lines))


def ports_of_up(replicas: int = 3) -> int:
    """Return the client port of the first replica, with space for all ports that `up` takes."""
    return free_ports(replicas, (0, PEER_OFFSET, ADMIN_OFFSET))[0]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Any]:
    """Yield a function that starts `up` with a data directory of the test; all processes end with the test."""
    with contextlib.ExitStack() as stack:

        def start(port: int, *arguments: object) -> Up:
            up = Up("--port", port, "--data", tmp_path / "data", "--plain", *arguments)
            stack.callback(up.close)
            return up

        yield start


def status(port: int) -> dict[str, Any]:
    return json.loads(called("status", f"{HOST}:{port}", "--json"))


@pytest.mark.parametrize(
    ("core", "how"),
    [
        ("cython", signal.SIGINT),
        pytest.param("cython", signal.SIGTERM, marks=pytest.mark.long),
        pytest.param("python", signal.SIGTERM, marks=pytest.mark.long),
    ],
)
def test_up_serves_stops_and_continues(start: Any, core: str, how: signal.Signals) -> None:
    port = ports_of_up()
    up = start(port, "--core", core)
    assert up.wait_ready() == f"ready: {HOST}:{port},{HOST}:{port + 1},{HOST}:{port + 2}"
    assert {f"page: http://{HOST}:{port + 2000 + offset}/\n" for offset in range(3)} & {*up.lines}
    for offset in range(3):
        with connect(port + offset) as client:
            assert client.set(f"key{offset}", offset)
    assert up.finish(how) == 0, up.lines
    assert not listens(port), "a replica outlived up"

    again = start(port, "--core", core)
    again.wait_ready()
    with connect(port) as client:
        assert client.mget("key0", "key1", "key2") == [b"0", b"1", b"2"]
    assert again.finish(how) == 0, again.lines


@pytest.mark.long
def test_the_other_core_continues_with_the_data(start: Any) -> None:
    port = ports_of_up()
    for core, other in (("cython", "python"), ("python", "cython")):
        up = start(port, "--core", core)
        up.wait_ready()
        with connect(port) as client:
            assert client.set(f"written by {core}", 1)
            if core == "python":
                assert client.get(f"written by {other}") == b"1"
        assert up.finish(signal.SIGTERM) == 0


@pytest.mark.long
@pytest.mark.parametrize("replicas", [1, 5])
def test_other_sizes(start: Any, replicas: int) -> None:
    port = ports_of_up(replicas)
    up = start(port, "--replicas", replicas)
    assert up.wait_ready().count(HOST) == replicas
    for i in range(replicas):
        with connect(port + i) as client:
            assert client.set(f"key{i}", 1)  # also through the replica that was the last to start
    assert len(status(port)["replicas"]) == replicas


@pytest.mark.long
def test_up_is_ready_when_each_replica_answers(start: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also the one whose process needs two seconds to begin; the others have a master by then."""
    late = 'if b"serve" in (own := open("/proc/self/cmdline", "rb").read()) and b"\\0r3\\0" in own: time.sleep(2)'
    (tmp_path / "sitecustomize.py").write_text(f"import time\n{late}\n")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(tmp_path), *sys.path]))
    port = ports_of_up()
    start(port).wait_ready()
    with connect(port + 2) as client:
        assert client.ping()


@pytest.mark.long
def test_status_and_a_killed_replica_comes_back(start: Any) -> None:
    port = ports_of_up()
    up = start(port)
    wait_until(lambda: up.lines and up.lines[-1].startswith("healthy: "), "a healthy cell")
    before, told = status(port), len(up.lines)
    assert before.keys() >= {"cell", "master", "failures_tolerated", "failures_configured", "problems", "replicas"}
    assert before["failures_configured"] == 1
    assert all(replica.keys() >= REPLICA_KEYS for replica in before["replicas"])
    masters = [replica for replica in before["replicas"] if replica["role"] == "master"]
    assert [replica["name"] for replica in masters] == [before["master"]]
    wait_until(lambda: status(port)["failures_tolerated"] == 1, "a cell without problems")
    assert run("status", f"{HOST}:{port}").returncode == 0

    os.kill(masters[0]["pid"], signal.SIGKILL)
    survivor = next(replica for replica in before["replicas"] if replica["role"] == "replica")
    survivor_port = int(survivor["client"].rpartition(":")[2])

    def is_back() -> bool:
        now = status(survivor_port)
        pids = {replica["name"]: replica["pid"] for replica in now["replicas"]}
        roles = {replica["role"] for replica in now["replicas"]}
        came_back = pids[masters[0]["name"]] not in (None, 0, masters[0]["pid"])
        return came_back and roles == {"master", "replica"} and now["failures_tolerated"] == 1

    wait_until(is_back, "the killed replica to be back")
    wait_until(lambda: up.lines[told:] and up.lines[-1].startswith("healthy: all 3 replicas are up"), "up to say so")
    assert f"problem: {before['master']} was killed by SIGKILL\n" in up.lines[told:]
    with connect(port) as client:
        assert client.set("key", 1)


@pytest.mark.long
def test_the_live_table_on_a_terminal(tmp_path: Path) -> None:
    port = ports_of_up()
    with Terminal(command("up", "--port", port, "--data", tmp_path / "data")) as terminal:
        terminal.wait_for(f"ready: {HOST}:{port},{HOST}:{port + 1},{HOST}:{port + 2}")
        with connect(port) as client:
            client.set("key", 1)
        terminal.wait_for("tolerates 1 of 1")
        for heading in ("role", "state", "keys", "memory", "lag", "op/s", "follower", "all 3 replicas are up"):
            terminal.wait_for(heading)
        os.kill(status(port)["replicas"][2]["pid"], signal.SIGKILL)
        for said in ("r3 was killed by SIGKILL", "degraded:", "healthy:"):
            terminal.wait_for(said)
        assert terminal.finish(signal.SIGINT) == 0
        assert "Traceback" not in terminal.screen


@pytest.mark.long
def test_no_restart(start: Any) -> None:
    port = ports_of_up()
    start(port, "--no-restart").wait_ready()
    victim = status(port)["replicas"][2]
    os.kill(victim["pid"], signal.SIGKILL)
    wait_until(lambda: status(port)["replicas"][2]["role"] == "down", "the replica to be down")
    wait_until(lambda: status(port)["failures_tolerated"] == 0, "the others to miss it")
    assert status(port)["problems"]


def test_status_without_a_replica() -> None:
    port = free_ports(1)[0]
    assert_one_line(run("status", f"{HOST}:{port}"), 1, str(port))


def test_an_empty_directory_is_not_taken_for_a_new_replica(tmp_path: Path) -> None:
    cell = Cell(tmp_path)
    done = run("serve", "--config", cell.config, "--name", "r1")
    assert done.returncode != 0
    assert_one_line(done, done.returncode, "--new")


@pytest.mark.long
def test_a_port_in_use(tmp_path: Path, start: Any) -> None:
    port = ports_of_up()
    with socket.create_server((HOST, port + 1)):
        up = start(port)
        assert up.process.wait(WAIT_S) not in (0, -signal.SIGKILL)
        up.close()
    output = "".join(up.lines)
    assert "Traceback" not in output
    assert str(port + 1) in output and not (tmp_path / "data").exists()


@pytest.mark.long
def test_under_nohup_it_outlives_its_terminal(tmp_path: Path) -> None:
    port = ports_of_up(1)
    with contextlib.closing(Up("--port", port, "--data", tmp_path, "--replicas", 1, hangup="ignore")) as up:
        up.wait_ready()
        first = status(port)["replicas"][0]["pid"]
        up.process.send_signal(signal.SIGHUP)
        os.kill(first, signal.SIGKILL)
        wait_until(lambda: any("was killed" in line for line in up.lines), "up to notice")
        assert up.process.poll() is None


def test_two_processes_on_one_directory(tmp_path: Path) -> None:
    with Cell(tmp_path, replicas=1) as cell:
        second = run("serve", "--config", cell.config, "--name", "r1")
        assert_one_line(second, second.returncode)
        assert second.returncode != 0
        cell.wait_ready()


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("fsync", ["interval:50", pytest.param("never", marks=pytest.mark.long)])
def test_relaxed_policies_survive_kill_of_all(tmp_path: Path, core: str, fsync: str) -> None:
    with Cell(tmp_path, core=core, fsync=fsync) as cell:
        with Connection(cell.ports[cell.master()]) as connection:
            for n in range(500):
                assert connection.ask(b"SET", b"key%d" % n, b"%d" % n) == b"+OK"
        cell.kill()
        cell.start()
        with cell.client(cell.wait_ready()) as client:
            assert client.mget(f"key{n}" for n in range(500)) == [b"%d" % n for n in range(500)]


def test_a_replica_that_is_paused_again_and_again_is_polled_no_more_often(start):
    port = ports_of_up(1)
    start(port, "--replicas", 1).wait_ready()
    with connect(port) as client:
        pid, began = client.info()["process_id"], time.monotonic()
        client.config_resetstat()
        for _ in range(200):
            os.kill(pid, signal.SIGSTOP)
            while Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "T":
                pass
            os.kill(pid, signal.SIGCONT)
            client.info("server")
        polls = client.info("commandstats")["cmdstat_info"]["calls"] - 200
    assert polls <= 3 + 2 * (time.monotonic() - began) / REFRESH_S
