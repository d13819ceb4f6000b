"""A member of a cell of one, on real files and in this process."""

import json
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from fastpaxos_live.disk.datadir import DataDirError, format_of
from fastpaxos_live.disk.files import LostState
from fastpaxos_live.disk.startup import REFUSALS
from fastpaxos_live.embed import Busy, Ended, Log
from fastpaxos_live.embed._values import VALUE_COST, WAITING_BYTES_MAX
from fastpaxos_live.host.host import Host
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX
from fastpaxos_live.testing import HOST, free_ports

WAIT_S = 30


def make(folder: Path, on_value: Callable[[int, bytes], None], core: str = "cython", new: bool = True) -> Log:
    return Log({"only": f"{HOST}:{free_ports(1)[0]}"}, "only", folder, on_value, cell=5, new=new, core=core)


@contextmanager
def running(log: Log) -> Iterator[None]:
    thread = Thread(target=log.run)
    thread.start()
    try:
        yield
    finally:
        log.stop()
        thread.join(WAIT_S)
        assert not thread.is_alive()


@pytest.mark.parametrize("core", ["cython", "python"])
def test_what_was_submitted_is_told_now_and_at_the_next_start(tmp_path: Path, core: str) -> None:
    seen: list[tuple[int, bytes]] = []
    log = make(tmp_path / "data", lambda *value: seen.append(value), core)
    early = log.submit(b"before it runs")
    with running(log):
        later = log.submit(b"while it runs")
        expected = [(early.result(WAIT_S), b"before it runs"), (later.result(WAIT_S), b"while it runs")]
        assert isinstance(log.submit(bytes(VALUE_BYTES_MAX + 1)).exception(WAIT_S), ValueError)
    assert seen == expected
    seen.clear()
    again = make(tmp_path / "data", lambda *value: seen.append(value), core, new=False)
    with running(again):
        last = again.submit(b"last").result(WAIT_S)
    assert seen == [*expected, (last, b"last")]


def assert_ended_by(cause, *results):
    """Check the cause, since a program that awaits a future may not see the exception of `run`."""
    for result in results:
        error = result.exception(WAIT_S)
        assert isinstance(error, Ended) and error.__cause__ is cause
        assert str(error) == f"the member has {'stopped' if cause is None else 'failed'}"


def test_what_the_program_raises_ends_it(tmp_path: Path) -> None:
    def refuse(_instance: int, value: bytes) -> None:
        raise RuntimeError(value.decode())

    log = make(tmp_path / "data", refuse)
    results = [log.submit(b"no good"), log.execute(b"behind it")]
    with pytest.raises(RuntimeError, match="no good") as raised:
        log.run()
    assert_ended_by(raised.value, *results, log.submit(b"late"), log.barrier(), log.hand_over())


@pytest.mark.parametrize("error", [KeyboardInterrupt, RuntimeError])
def test_no_crash_of_the_machine_is_suspected_afterwards(tmp_path: Path, error: type[BaseException]) -> None:
    """Else a reboot would cost all members their logs, if the policy is not `always`."""
    def end(*_: object) -> None:
        if error is RuntimeError:
            raise RuntimeError
        os.kill(os.getpid(), signal.SIGINT)

    members = {"only": f"{HOST}:{free_ports(1)[0]}"}
    log = Log(members, "only", tmp_path / "data", end, cell=5, new=True, fsync="never")
    log.submit(b"last")
    with pytest.raises(error):
        log.run()
    assert json.loads((tmp_path / "data" / "meta.json").read_text())["clean"]


def test_whoever_submits_too_late_is_told(tmp_path: Path) -> None:
    log = make(tmp_path / "data", lambda *_: None)
    early = log.submit(b"early")
    log.stop()
    log.run()
    assert_ended_by(None, early, log.submit(b"late"))
    with pytest.raises(RuntimeError, match="has ended"):
        log.run()


def test_what_is_no_bytes_harms_nobody(tmp_path: Path) -> None:
    log = make(tmp_path / "data", lambda *_: None)
    with running(log):
        with pytest.raises(TypeError, match="a value is bytes, not str"):
            log.submit("text")  # type: ignore[arg-type]
        changing = bytearray(b"some")
        assert log.submit(changing).result(WAIT_S) > 0  # type: ignore[arg-type]


@pytest.mark.parametrize(("settings", "said"), [
    ({"members": {"a": "nowhere"}}, "is not an address"),
    ({"name": "b"}, "no replica is called 'b'"),
    ({"members": {}}, "1 to 9 members"),
    ({"members": {f"m{n}": f"{HOST}:{n}" for n in range(1, 11)}, "name": "m1"}, "1 to 9 members"),
    ({"members": {"a\n": f"{HOST}:1"}, "name": "a\n"}, "is no name"),
    ({"members": {"a": f"{HOST}:1", "b": f"{HOST}:1"}}, "the same address"),
    ({"cell": -1}, "not within"),
    ({"cell": 0}, "not within"),
    ({"cell": 1 << 64}, "not within"),
    ({"secret": b"x"}, "32 bytes"),
    ({"secret": "x" * 32}, "32 bytes"),
    ({"members": {"a": f"{HOST}:1", "b": f"{HOST}:01"}}, "the same address"),
    ({"members": {"a": "0.0.0.0:1"}}, "can't connect to 0.0.0.0"),
    ({"core": "rust"}, "there is no core 'rust'"),
    ({"data": "a\0b"}, "no name of a directory"),
    ({"new": "always"}, 'new is True, False or "auto"'),
    ({"new": "auto", "bootstrap": "majority"}, 'needs bootstrap="all"'),
    ({"election_timeout_ms": 0.6}, "election_timeout_ms is a whole number from 20"),
    ({"election_timeout_ms": 60}, "heartbeat_ms is a whole number from 1 to 20"),
])  # fmt: skip
def test_settings_that_can_not_be_are_told(tmp_path: Path, settings: dict[str, Any], said: str) -> None:
    usual = {"members": {"a": f"{HOST}:1"}, "name": "a", "data": tmp_path, "on_value": print, "cell": 1}
    with pytest.raises(ValueError, match=said):
        Log(**usual | settings)


def test_a_member_without_its_directory_does_not_run(tmp_path: Path) -> None:
    log = make(tmp_path / "missing", lambda *_: None, new=False)
    results = log.submit(b"early"), log.barrier(), log.hand_over()
    with pytest.raises(DataDirError) as raised:
        log.run()
    assert_ended_by(raised.value, *results)


def test_a_second_run_does_not_disturb_the_first(tmp_path: Path) -> None:
    log = make(tmp_path / "data", lambda *_: None)
    with running(log):
        results = [log.submit(b"%d" % number) for number in range(100)]
        assert results[0].result(WAIT_S) > 0
        with pytest.raises(RuntimeError, match="runs already"):
            log.run()
        assert len({result.result(WAIT_S) for result in results}) == 100


def test_a_signal_handler_may_stop_it_at_any_time(tmp_path: Path) -> None:
    """A handler runs between two steps of `submit`, in the same thread."""
    log = make(tmp_path / "data", lambda *_: None)
    with running(log):
        assert log.submit(b"first").result(WAIT_S) > 0
        with log._member._lock:
            log.stop()


@pytest.mark.parametrize("size", [7 * VALUE_COST, pytest.param(0, marks=pytest.mark.long)])
def test_many_small_values_are_refused_in_time(tmp_path: Path, size: int) -> None:
    log = make(tmp_path / "data", lambda *_: None)
    results = [log.submit(bytes(size)) for _ in range(WAITING_BYTES_MAX // (size + VALUE_COST) + 10)]
    assert not results[0].done()
    assert isinstance(results[-1].exception(0), Busy)
    with running(log):
        assert results[0].result(WAIT_S) > 0


def test_a_log_keeps_its_level_until_the_program_finishes_the_upgrade(tmp_path: Path, monkeypatch) -> None:
    def format_after(**how: Any) -> int:
        log = Log({"only": f"{HOST}:{free_ports(1)[0]}"}, "only", tmp_path, lambda *_: None, cell=5, **how)
        with running(log):
            for _ in range(2):
                log.submit(b"value").result(WAIT_S)
        return json.loads((tmp_path / "meta.json").read_text())["format"]

    with monkeypatch.context() as older:
        older.setattr("fastpaxos_live.embed.member.Host", partial(Host, level_max=LEVEL_MIN))
        assert format_after(new=True) == format_of(LEVEL_MIN)
    newest = format_of(LEVEL_MAX)
    assert [format_after(), format_after(finish_upgrade=True), format_after()] == [format_of(LEVEL_MIN), newest, newest]


def test_a_log_that_was_cut_at_a_write_after_a_clean_stop_is_refused(tmp_path: Path) -> None:
    """What is left is a valid older log, and a cell of one has no peer that would notice."""
    log = make(tmp_path, lambda *_: None)
    with running(log):
        log.submit(b"first").result(WAIT_S)
        log.submit(b"second").result(WAIT_S)
    file = tmp_path / "log.00000000"
    data = file.read_bytes()
    group = data.rindex(b"FPLG", 0, data.index(b"second")) - 8
    file.write_bytes(data[:group].ljust(len(data), b"\0"))
    with pytest.raises(LostState, match=r"reached position \d+ at a clean stop"):
        make(tmp_path, lambda *_: None, new=False).run()


def test_a_missing_directory_advises_an_argument(tmp_path):
    log = Log({"only": f"{HOST}:{free_ports(1)[0]}"}, "only", tmp_path / "none", lambda *_: None, cell=5)
    with pytest.raises(REFUSALS, match="is missing; new=True makes one"):
        log.run()
