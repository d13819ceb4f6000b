"""`serve` without a supervisor: it restarts in its own process, tells systemd, and logs each change once."""

import errno
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import redis
from bench.systems.disks import NEW_LOGS, Call, Disks, Fault
from tests.cell.test_memory import KEY, VALUE, flip
from tests.kit.programs import children_of, waiting_watcher

from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.spec.limits import SLOTS
from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until

pytestmark = pytest.mark.unforked

JSON = {i: {"FASTPAXOS_LOG_FORMAT": "json"} for i in (1, 2, 3)}
SERVE = [sys.executable, "-m", "fastpaxos_live", "serve"]


def lines(log: Path, *events: str) -> list[dict[str, Any]]:
    """Return the complete lines of a log, all of which must be JSON, that have one of these events."""
    return [line for line in map(json.loads, log.read_text().split("\n")[:-1]) if line["event"] in events]


def files_of(pid: int) -> list[str]:
    return [os.readlink(link) for link in Path(f"/proc/{pid}/fd").iterdir()]


@pytest.mark.long
def test_it_goes_on_after_a_rebuild_and_a_snapshot(tmp_path: Path) -> None:
    limits = {"segment_bytes": 1 << 20, "snapshot_log_bytes": 1 << 20}
    with Cell(tmp_path, limits=limits, env=JSON, restarts=True, with_parent=True) as cell:
        lost = cell.master() % 3 + 1
        others = set(cell.ids) - {lost}
        cell.kill(lost)
        shutil.copytree(cell.data(lost), tmp_path / "old")
        cell.start(lost)
        cell.wait_ready()
        cell.wait_equal()
        cell.kill(lost)
        client = cell.client(cell.master())

        def is_compacted() -> bool:
            for _ in range(20):
                client.set("k", b"v" * 20_000)
            return all(cell.info(i)["instance_compacted"] > SLOTS for i in others)

        wait_until(is_compacted, "compacted logs")
        shutil.rmtree(cell.data(lost))
        (tmp_path / "old").rename(cell.data(lost))
        cell.start(lost)
        wait_until(lambda: lines(cell.log(lost), "this replica votes again"), "the end of the rebuild")
        cell.wait_equal()
        first, second = lines(cell.log(lost), "restarting")
        assert "the others know more of this disk" in first["reason"] and "got a snapshot" in second["reason"]
        assert [line["pid"] for line in lines(cell.log(lost), "serving")[-3:]] == 3 * [cell.pid(lost)]
        [installed] = lines(cell.log(lost), "snapshot installed")
        sent = lines(tmp_path / f"{installed['source']}.log", "snapshot sent")
        assert [(line["peer"], line["instance"]) for line in sent] == [(f"r{lost}", installed["instance"])]
        files = files_of(cell.pid(lost))
        shared = ["/memfd:watcher (deleted)"] * 2  # mmap has a descriptor of its own
        assert [file for file in files if "lost." in file or "deleted" in file] == shared
        assert files.count("anon_inode:[timerfd]") == 1
        assert cell.stop(lost) == 0


@contextmanager
def serving(cell: Cell, command: list[str], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run replica 1 of a cell of one with this program, until the block ends."""
    with cell.log(1).open("ab") as log:
        variables = {"FASTPAXOS_CONFIG": "cell.toml", "FASTPAXOS_NAME": "r1", "FASTPAXOS_NEW": "yes", **JSON[1]}
        process = subprocess.Popen(
            command, cwd=cell.directory, stderr=log, env=os.environ | variables | options.pop("env", {}), **options)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        cell.show_logs()


def corrupt(cell: Cell, pid: int) -> None:
    """Change a bit in the memory of replica 1, and wait until it has noticed."""
    faults = cell.log(1).read_text().count("memory fault after")
    wait_until(lambda: cell.client(1).set(KEY, VALUE), "a replica that serves")
    cell.client(1).mset({f"k{number}": number for number in range(2000)})
    flip(pid, "cython", False)
    with suppress(redis.ConnectionError):  # the scrub may come first
        cell.client(1).get(KEY)
    wait_until(lambda: cell.log(1).read_text().count("memory fault after") > faults, "the fault")


@pytest.mark.long
def test_repeated_faults_pause_and_a_broken_file_is_waited_for(tmp_path: Path) -> None:
    cell = Cell(tmp_path, replicas=1)
    with serving(cell, [str(Path(sys.executable).with_name("fastpaxos-live")), "serve"]) as process:
        for _ in range(2):
            corrupt(cell, process.pid)
        wait_until(lambda: cell.client(1).get(KEY) == VALUE, "the data")
        text = cell.config.read_text()
        cell.config.write_text("[cell")
        corrupt(cell, process.pid)
        wait_until(lambda: "waiting for valid settings" in cell.log(1).read_text(), "the error")
        cell.config.write_text(text)
        wait_until(lambda: cell.client(1).get(KEY) == VALUE, "the data")
        assert [line["pause_s"] for line in lines(cell.log(1), "restarting")] == [0, 0, 1]
        assert Path(f"/proc/{process.pid}/comm").read_text() == "fastpaxos-live\n"
        process.terminate()
        assert process.wait() == 0


@pytest.mark.long
def test_a_first_start_on_a_full_disk_is_repeated_until_there_is_space(tmp_path: Path) -> None:
    disks = Disks(tmp_path)
    cell = Cell(tmp_path / "cell", replicas=1)
    disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC), 1)
    with serving(cell, SERVE, env=dict(disks.env[1])):
        wait_until(lambda: len(lines(cell.log(1), "restarting")) > 2, "three attempts")
        assert "No space left" in lines(cell.log(1), "restarting")[0]["reason"]
        disks.release()
        wait_until(lambda: cell.client(1).set("k", "v"), "a new cell")


def test_a_start_that_has_no_space_to_be_recorded_is_repeated(tmp_path: Path) -> None:
    disks = Disks(tmp_path)
    cell = Cell(tmp_path / "cell", replicas=1)
    with serving(cell, SERVE) as process:
        wait_until(lambda: cell.client(1).set("k", "v"), "a new cell")
        process.terminate()
        assert process.wait() == 0
    [reserve] = tmp_path.rglob("reserve")
    reserve.unlink()
    disks.strike(Fault("meta.json.new", Call.WRITE, errno.ENOSPC), 1)
    with serving(cell, [word for word in SERVE if word != "--new"], env=dict(disks.env[1])) as process:
        wait_until(lambda: process.poll() is not None or len(lines(cell.log(1), "restarting")) > 1, "two attempts")
        assert process.poll() is None and "No space left" in lines(cell.log(1), "restarting")[0]["reason"]
        disks.release()
        wait_until(lambda: cell.client(1).get("k"), "the data")


# Sends the signal at a given moment of a restart. Python imports `sitecustomize` before anything of the program.
AT_THE_MOMENT = """
import os, signal, sys
def send(): os.kill(os.getpid(), signal.SIGTERM)
moment, is_restarted = os.environ["MOMENT"], "_FASTPAXOS_RESTARTED" in os.environ
if is_restarted and moment == "interpreter":
    send()
def on_event(event, args):
    if event == moment == "os.exec" or is_restarted and event == "import" and args[0] == moment:
        send()
sys.addaudithook(on_event)
"""
AS_INIT = ["unshare", "--user", "--map-root-user", "--pid", "--kill-child"]


@pytest.mark.long
@pytest.mark.parametrize("wrapper", [[], AS_INIT], ids=["plain", "pid 1"])
@pytest.mark.parametrize("moment", ["os.exec", "interpreter", "uvloop"])
def test_a_signal_during_a_restart_ends_it_cleanly(tmp_path: Path, moment: str, wrapper: list[str]) -> None:
    if wrapper and (not shutil.which(wrapper[0]) or subprocess.run([*wrapper, "true"]).returncode):
        pytest.skip("no namespace of processes can be made")
    cell = Cell(tmp_path, replicas=1)
    (tmp_path / "sitecustomize.py").write_text(AT_THE_MOMENT)
    with serving(cell, [*wrapper, *SERVE], env={"MOMENT": moment, "PYTHONPATH": str(tmp_path)}) as process:
        [started] = wait_until(lambda: lines(cell.log(1), "serving"), "the start")
        assert started["pid"] == (1 if wrapper else process.pid)
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        corrupt(cell, int(children.read_text()) if wrapper else process.pid)
        assert process.wait(60) == 0
        assert len(lines(cell.log(1), "serving")) == len(lines(cell.log(1), "restarting")) == 1


@pytest.mark.long
def test_the_watcher_of_process_1_of_a_container_reports_its_death(tmp_path: Path) -> None:
    # Only a new PID namespace makes a replica process 1, and many containers and kernels forbid user namespaces.
    if not shutil.which(AS_INIT[0]) or subprocess.run([*AS_INIT, "true"]).returncode:
        pytest.skip("no namespace of processes can be made")
    cell = Cell(tmp_path, env=JSON)
    cell.start(2, 3)
    try:
        with serving(cell, [*AS_INIT, *SERVE]) as process:
            [replica] = wait_until(lambda: children_of(process.pid), "the replica")
            wait_until(lambda: waiting_watcher(replica) and cell.client(2).set("k", 1), "a watcher")
            os.kill(replica, signal.SIGKILL)
            wait_until(lambda: lines(cell.log(2), "peer has died") or lines(cell.log(3), "peer has died"), "the token")
    finally:
        cell.kill(2, 3)


@pytest.mark.long
def test_a_program_that_runs_a_replica_is_not_run_twice(tmp_path: Path) -> None:
    cell = Cell(tmp_path, replicas=1)
    program = (
        "from pathlib import Path; from fastpaxos_live.server import main\n"
        "from fastpaxos_live.config import cell as config\n"
        "main.run(config.load_config(Path('cell.toml')), 'r1', new=True, core='cython')")
    with serving(cell, [sys.executable, "-c", program]) as process:
        corrupt(cell, process.pid)
        assert process.wait(60) == AGAIN


@pytest.mark.long
def test_systemd_hears_of_a_replica_whose_peers_are_down(tmp_path: Path) -> None:
    cell = Cell(tmp_path)
    name = f"fastpaxos-notify-{cell.ports[1]}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{name}")
        manager.settimeout(60)
        heard: list[str] = []

        def wait_for(line: str) -> None:
            while line not in (said := manager.recv(4096).decode().splitlines()):
                heard.extend(said)
                assert len(heard) < 1000, {*heard}  # the watchdog's pings never end

        with serving(cell, SERVE, env={"NOTIFY_SOCKET": f"@{name}", "WATCHDOG_USEC": "400000"}) as process:
            wait_for("READY=1")
            assert heard[0] == "STATUS=loading its data"
            assert cell.client(1).ping()
            wait_for("STATUS=a new cell waits for r2 and r3; 1 of 3 replicas connected")
            wait_for("WATCHDOG=1")
            wait_for("WATCHDOG=1")
            process.send_signal(signal.SIGINT)
            wait_for("STOPPING=1")
            assert process.wait(60) == 0
    assert [line["replica"] for line in lines(cell.log(1), "serving", "stopping", "stopped")] == 3 * ["r1"]


@pytest.mark.long
@pytest.mark.parametrize("end", ["master stepped down", "master lost"])
def test_each_change_has_one_line_at_each_replica(tmp_path: Path, end: str) -> None:
    def changes(i: int) -> list[tuple[str, str]]:
        masters = "master elected", "master lost", "master stepped down", "master back"
        found = lines(cell.log(i), *masters, "peer lost", "peer back")
        return [(line["event"], line.get("peer") or line["master"]) for line in found]

    with Cell(tmp_path, env=JSON, lease=LONG_LEASE) as cell:
        old = cell.master()
        wait_until(lambda: all(changes(i) and lines(cell.log(i), "level raised") for i in cell.ids), "the first lines")
        if end == "master lost":
            cell.kill(old)
        else:
            assert cell.stop(old) == 0
        new = cell.master()
        wait_until(lambda: all(len(changes(i)) == 4 for i in cell.running()), "the new master's lines")
        cell.start(old)
        wait_until(lambda: [len(changes(i)) for i in cell.ids] == [2 if i == old else 5 for i in cell.ids], "the rest")
        assert changes(old) == [("master elected", f"r{old}"), ("master elected", f"r{new}")]
        for i in set(cell.ids) - {old}:
            said, (first, elected) = changes(i), changes(old)
            said.pop(said.index(("peer lost", f"r{old}"), 1, 4))  # a hand-over or a token may be quicker
            assert said == [first, (end, f"r{old}"), elected, ("peer back", f"r{old}")]
        assert [len(lines(cell.log(i), "level raised")) for i in cell.ids] == [1, 1, 1]


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("arguments", "said"), [
    (["--log-format=json", "--nonsense"], "No such option"),
    (["--name", "r1", "--config", "no\nfile", "--log-format", "JSON"], "no"),
])
def test_an_error_before_the_start_is_json(arguments: list[str], said: str) -> None:
    done = subprocess.run([*SERVE, *arguments], capture_output=True, text=True, timeout=60)
    line = json.loads(done.stderr)
    assert (done.returncode, line["level"]) == (2, "error") and said in line["event"]


def test_tracebacks_and_the_lines_of_libraries_are_json() -> None:
    program = (
        "import logging, threading, warnings, structlog\n"
        "from fastpaxos_live.server.json_lines import stderr_as_json\n"
        "from fastpaxos_live.server.logging import configure_logging, queue_stderr\n"
        "stderr_as_json(); queue_stderr('r1'); configure_logging('info', 'json', ['r1', 'r2'])\n"
        "structlog.get_logger().info('own', peer=2, text='a\\nb')\n"
        "logging.getLogger('asyncio').error('two\\nlines %d', 2); warnings.warn('old')\n"
        "thread = threading.Thread(target=lambda: [][0]); thread.start(); thread.join(); 1 / 0")
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)
    own, library, warning, of_thread, last = map(json.loads, done.stderr.splitlines())
    assert (own["peer"], own["text"], library["event"], warning["level"]) == ("r2", "a\nb", "two\nlines 2", "warning")
    assert "IndexError" in of_thread["exception"] and "ZeroDivisionError" in last["exception"]


def test_the_wait_for_voters_outlasts_the_silence_after_a_start(tmp_path):
    with Cell(tmp_path) as cell:
        follower = cell.master() % 3 + 1
        cell.kill(follower)
        cell.start(follower)
        cell.wait_counting()
        assert cell.info(follower)["voting"]
