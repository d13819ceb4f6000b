"""The parts of `up`: a local cell's directory, and a replica's process."""

import json
import math
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from xxhash import xxh64_hexdigest

import fastpaxos_live.cli  # noqa: F401 -- it has the lines of operations printed
from fastpaxos_live.config.cell import CellConfig, load_config
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.config.secret import read_secret
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.local.cell import CONFIG, DRAFT, lock_directory, open_cell
from fastpaxos_live.ops.local.child import STABLE_S, Child, message_of, signal_name
from fastpaxos_live.testing import free_ports, wait_until


def make_cell(directory: Path, *settings: object) -> CellConfig:
    """Make a cell as `up` does, with the directory locked."""
    os.close(lock_directory(directory))
    return open_cell(directory, *settings)


def test_a_cell_is_made_once(tmp_path: Path) -> None:
    directory = tmp_path / "new" / "cell"
    policy = FsyncPolicy("interval", 50)
    cell = make_cell(directory, 2, 20001, policy)
    assert [replica.client.port for replica in cell.replicas] == [20001, 20002]
    assert [replica.peer.port for replica in cell.replicas] == [21001, 21002]
    assert [replica.admin.port for replica in cell.replicas] == [22001, 22002]
    assert cell.fsync == policy
    assert all((directory / name / "meta.json").exists() for name in ("r1", "r2"))
    assert make_cell(directory, None, None, None) == cell
    assert make_cell(directory, 2, 20001, policy) == cell
    assert make_cell(tmp_path / "other", None, None, None).id != cell.id


def test_completing_a_first_start_formats_only_what_is_missing(tmp_path: Path) -> None:
    cell = make_cell(tmp_path, 2, 20001, None)
    first = (tmp_path / "r1/meta.json").read_bytes()
    (tmp_path / "r2/meta.json").unlink()
    (tmp_path / CONFIG).rename(tmp_path / DRAFT)
    assert make_cell(tmp_path, None, None, None) == cell
    assert (tmp_path / "r1/meta.json").read_bytes() == first
    assert (tmp_path / "r2/meta.json").exists()


def test_an_emptied_directory_is_not_formatted_again(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    make_cell(tmp_path, 3, 20001, None)
    (tmp_path / "r2/meta.json").unlink()
    shutil.rmtree(tmp_path / "r3")
    make_cell(tmp_path, None, None, None)
    said = capsys.readouterr().out
    assert f"lost state: {tmp_path}/r2, {tmp_path}/r3. If no master appears" in said
    assert f"`fastpaxos-live recover {tmp_path}/r1`" in said
    shutil.copy(tmp_path / "r1/meta.json", tmp_path / "r2/meta.json")
    make_cell(tmp_path, None, None, None)
    assert not any((tmp_path / "r3").iterdir())


def test_a_rebuilding_replica_does_not_count_as_having_data(tmp_path: Path) -> None:
    """An operator who empties one directory after the other would lose everything."""
    make_cell(tmp_path, 3, 20001, None)
    for name in ("r1", "r2", "r3"):
        path = tmp_path / name
        fields = json.loads((path / "meta.json").read_text()) | {"incarnation": 0}
        del fields["checksum"]
        checksum = xxh64_hexdigest(json.dumps(fields, sort_keys=True).encode())
        (path / "meta.json").write_text(json.dumps({**fields, "checksum": checksum}))
    with pytest.raises(CommandFailed, match="^lost state: .*/r1, .*/r2, .*/r3; no replica has its data$"):
        make_cell(tmp_path, None, None, None)


def test_a_new_cell_has_a_secret(tmp_path: Path) -> None:
    cell = make_cell(tmp_path, 2, 20001, None)
    assert cell.secret == tmp_path / "secret"
    secret = read_secret(cell.secret)
    assert make_cell(tmp_path, None, None, None).secret == cell.secret and read_secret(cell.secret) == secret


def test_a_cell_of_an_earlier_version_is_given_one(tmp_path: Path) -> None:
    cell = make_cell(tmp_path, 2, 20001, None)
    path = tmp_path / CONFIG
    path.write_text(path.read_text().replace('secret = "secret"\n', "").replace("[cell]", "[cell]  # of mine"))
    path.chmod(0o640)
    cell.secret.unlink()
    before = path.read_text()
    assert load_config(path).secret is None
    assert make_cell(tmp_path, None, None, None) == cell
    assert path.read_text().replace('secret = "secret"\n', "") == before
    assert path.stat().st_mode & 0o777 == 0o640
    assert read_secret(cell.secret)
    after = path.read_text()
    make_cell(tmp_path, None, None, None)
    assert path.read_text() == after


def test_a_file_that_names_the_cell_in_another_way_stays_as_it_is(tmp_path: Path) -> None:
    make_cell(tmp_path, 1, 20001, None)
    path = tmp_path / CONFIG
    text = path.read_text().replace('secret = "secret"\n', "").replace("[cell]", "[ cell ]")
    path.write_text(text)
    assert make_cell(tmp_path, None, None, None).secret is None
    assert path.read_text() == text


def test_a_lost_secret_is_not_replaced(tmp_path: Path) -> None:
    cell = make_cell(tmp_path, 1, 20001, None)
    cell.secret.unlink()
    make_cell(tmp_path, None, None, None)
    assert not cell.secret.exists()


def child_of(tmp_path: Path, program: str) -> Child:
    child = Child(tmp_path / CONFIG, "r1", tmp_path, None)
    child.command = [sys.executable, "-c", program]
    child.start()
    return child


def test_a_child_that_cannot_start(tmp_path: Path) -> None:
    program = "import sys; print('noise', flush=True); sys.exit('fastpaxos-live: it is full')"
    child = child_of(tmp_path, program)
    wait_until(child.has_ended, "its end")
    assert child.problem == "r1 exited with code 1: it is full"
    assert child.refused() and not child.should_restart() and not child.has_ended()
    assert child.restart_at < math.inf  # the reason may go away


def test_a_child_that_is_killed_is_restarted(tmp_path: Path) -> None:
    child = child_of(tmp_path, "import time; time.sleep(60)")
    assert child.pid and not child.has_ended()
    os.kill(child.pid, signal.SIGKILL)
    wait_until(child.has_ended, "its end")
    assert child.problem == "r1 was killed by SIGKILL"
    assert not child.refused()
    wait_until(child.should_restart, "its time")


def test_a_child_that_is_killed_again_and_again_is_restarted_after_longer_pauses(tmp_path: Path) -> None:
    child = child_of(tmp_path, "import os; os.kill(os.getpid(), 9)")
    pauses = []
    for _ in range(8):
        wait_until(child.has_ended, "its end")
        pauses.append(child._backoff)
        child.start()
    assert pauses == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0]
    child._started -= STABLE_S
    wait_until(child.has_ended, "its end")
    assert child.should_restart()


def test_a_child_that_cannot_be_restarted_is_tried_again(tmp_path: Path) -> None:
    """The others go on meanwhile."""
    child = child_of(tmp_path, "import time; time.sleep(60)")
    os.kill(child.pid or 0, signal.SIGKILL)
    wait_until(child.has_ended, "its end")
    child.log.rename(tmp_path / "moved")
    child.log.mkdir()  # in place of the file
    child.restart()
    assert child.problem == f"r1 can't be started: {child.log} Is a directory"
    assert not child.is_running()
    child.log.rmdir()
    wait_until(child.should_restart, "its time")
    child.restart()
    assert child.is_running()
    child.wait(0)


@pytest.mark.long
def test_a_replica_ends_if_up_was_killed_just_after_its_start(tmp_path: Path) -> None:
    """By the time that it asks the system for a signal, it has another parent."""
    make_cell(tmp_path, 1, free_ports(1, (0, PEER_OFFSET, ADMIN_OFFSET))[0], None)
    program = f"""if True:
        import os
        from pathlib import Path
        from fastpaxos_live.ops.local.child import Child
        Child(Path({str(tmp_path / CONFIG)!r}), "r1", Path({str(tmp_path)!r}), None).start()
        os.kill(os.getpid(), 9)
    """
    subprocess.run([sys.executable, "-c", program], check=False)
    said = wait_until((tmp_path / "r1.log").read_text, "what it says")
    assert said == "fastpaxos-live: the parent process has exited\n"


def test_a_child_whose_output_was_moved(tmp_path: Path) -> None:
    child = child_of(tmp_path, "raise SystemExit(3)")
    child.log.unlink()
    wait_until(child.has_ended, "its end")
    assert child.problem == f"r1 exited with code 3: {child.log} can't be read: No such file or directory"


def test_a_child_that_served_may_come_back(tmp_path: Path) -> None:
    child = child_of(tmp_path, "raise SystemExit(1)")
    child.answered = True
    wait_until(child.has_ended, "its end")
    assert child.problem == "r1 exited with code 1: no output"
    assert not child.refused()


def test_a_child_that_waits_for_a_decision_stays_down(tmp_path: Path) -> None:
    """Before it has answered this is no reason to end the others, either."""
    for answered in (False, True):
        child = child_of(tmp_path, f"print('log divergence'); raise SystemExit({STAY_DOWN})")
        child.answered = answered
        wait_until(child.has_ended, "its end")
        assert child.problem == "r1 exited with code 65: log divergence"
        assert not child.refused() and child.restart_at == math.inf


def test_a_child_that_does_not_stop_is_killed(tmp_path: Path) -> None:
    program = "import signal, time; signal.signal(15, signal.SIG_IGN); print(1, flush=True)"
    child = child_of(tmp_path, program + "; time.sleep(60)")
    wait_until(lambda: child.log.read_bytes(), "it to ignore the signal")
    child.terminate()
    child.wait(deadline=0.0)
    assert child.has_ended()
    assert child.problem == "r1 was killed by SIGKILL"


@pytest.mark.parametrize("line, message", [
    ("fastpaxos-live: port 7001 is in use", "port 7001 is in use"),
    ("timestamp='2026-01-01' level='critical' replica='r1' event='FATAL lost state: r1'", "lost state: r1"),
    ("""level='critical' replica='r1' event="FATAL can't sync 'r1'\"""", "can't sync 'r1'"),
    ("level='info' replica='r1' event='this replica has new addresses'", "this replica has new addresses"),
    ("level='info' event='serving' peer='a'", "level='info' event='serving' peer='a'"),
    ("MemoryError", "MemoryError"),
])  # fmt: skip
def test_how_a_replica_ended_is_said_in_plain_words(line: str, message: str) -> None:
    assert message_of(line) == message


def test_any_signal_may_end_a_replica() -> None:
    assert (signal_name(9), signal_name(40)) == ("SIGKILL", "signal 40")
