"""What a service needs of the embedded log, with real sockets, files and threads."""

import asyncio
import logging
import shutil
import sys
import time
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, as_completed, wait
from dataclasses import replace

import pytest
import structlog
from tests.host.test_embed_snapshots import addresses, held

from fastpaxos_live.embed import DataDirError, Fenced, Log
from fastpaxos_live.embed._values import Intake
from fastpaxos_live.testing import WAIT_S, wait_until


@pytest.fixture
def start(tmp_path):
    logs = []

    def make(members, name, on_value=lambda _, value: value.upper(), **options):
        logs.append(log := Log(members, name, tmp_path / name, on_value, cell=5, **{"new": "auto"} | options))
        log.ended = threads.submit(log.run)
        return log

    with ThreadPoolExecutor(8) as threads:
        yield make
        for log in logs:
            log.stop()


def stop(*logs):
    for log in logs:
        log.stop()
        log.ended.result(WAIT_S)


def master_of(logs):
    return wait_until(lambda: next((log for log in logs if log.status().is_master), None), "a master")


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_service_learns_of_masters_and_reads_what_others_have_written(start, core, caplog):
    caplog.set_level(logging.INFO, "fastpaxos_live")
    members, was_configured = addresses("a", "b", "c"), structlog.is_configured()
    states, heard = ({name: [] for name in members} for _ in range(2))
    logs = {
        name: start(
            members, name, lambda _, value, state=states[name]: state.append(value) or len(state), core=core,
            on_master=heard[name].append, election_timeout_ms=5000,
        )
        for name in members
    }  # fmt: skip
    for number in range(1, 31):
        writer, reader = "abc"[number % 3], "abc"[number % 2]
        assert logs[writer].execute(b"value").result(WAIT_S) == number
        logs[reader].barrier().result(WAIT_S)
        assert len(states[reader]) == number
    first = master_of(logs.values()).status()
    stop(logs.pop(first.master))
    *_, last = since = heard[first.master][heard[first.master].index(first) + 1 :]  # it may hear of its successor
    assert last.master is None and not any(status.is_master for status in since)
    second = master_of(logs.values()).status()
    for name, log in logs.items():
        assert isinstance(log.execute(b"late", epoch=first.epoch).exception(WAIT_S), Fenced)
        assert log.execute(b"in time", epoch=second.epoch).result(WAIT_S) > 30
        assert heard[name][-1] == log.status() == replace(second, is_master=name == second.master)
        assert f"{name}: master elected master='{second.master}' epoch={second.epoch}" in caplog.messages
    assert structlog.is_configured() == was_configured and "--new" not in caplog.text


def test_the_futures_work_with_the_standard_library(start):
    log = start(addresses("a"), "a", new=True)

    async def use():
        await log.barrier()
        return await asyncio.gather(log.execute(b"awaited"), asyncio.wrap_future(log.execute(b"wrapped")))

    def burst(_):
        results = [log.execute(b"x%d" % number) for number in range(500)]
        assert not wait(results[:100], WAIT_S, FIRST_EXCEPTION).not_done
        return sorted(result.result() for result in as_completed(results, WAIT_S))

    assert asyncio.run(use()) == [b"AWAITED", b"WRAPPED"] and isinstance(log.barrier(), Future)
    with ThreadPoolExecutor(8) as threads:
        assert [*threads.map(burst, range(16))] == [sorted(b"X%d" % number for number in range(500))] * 16
    for epoch, error in ("1", TypeError), (True, TypeError), (-1, ValueError), (1 << 64, ValueError):
        with pytest.raises(error, match="epoch"):
            log.execute(b"value", epoch=epoch)


@pytest.mark.long
def test_one_call_founds_only_with_all_members(tmp_path, start, caplog):
    members = addresses("a", "b", "c")
    logs = [start(members, name) for name in members]
    for log in logs:
        log.submit(b"value").result(WAIT_S)
    stop(*logs)
    logs = [start(members, name) for name in members]
    logs[0].submit(b"after a start").result(WAIT_S)
    stop(*logs)
    for name in "ab":
        shutil.rmtree(tmp_path / name)
    caplog.clear()
    a, _ = (start(members, name) for name in "ab")
    refused = a.submit(b"into an empty log")
    wait_until(lambda: "waits for c" in caplog.text, "the two to meet")
    assert not refused.done() and a.status().master is None


def test_one_call_never_founds_a_log_of_one(tmp_path, start):
    members = addresses("a")
    with pytest.raises(DataDirError, match="new=True"):
        start(members, "a").ended.result(WAIT_S)
    for new in True, "auto":
        log = start(members, "a", new=new)
        log.submit(b"value").result(WAIT_S)
        stop(log)
    with pytest.raises(DataDirError, match='new="auto" works at every start'):
        start(members, "a", new=True).ended.result(WAIT_S)


@pytest.mark.parametrize("core", ["cython", "python"])
@pytest.mark.parametrize("callback", ["on_value", "on_master"])
def test_an_exit_in_a_callback_ends_the_member(tmp_path, core, callback):
    callbacks = {"on_value": print, callback: lambda *_: sys.exit(3)}
    log = Log(addresses("a"), "a", tmp_path, cell=5, new=True, core=core, **callbacks)
    results = [log.submit(b"value"), log.submit(b"in the same entry")]
    with pytest.raises(SystemExit):
        log.run()
    assert all(result.exception(0) for result in results) and held(tmp_path) == []


@pytest.mark.timed
@pytest.mark.long
def test_a_burst_for_a_slow_program_deposes_no_master(start):
    members = addresses("a", "b", "c")
    logs = [start(members, name, lambda *_: time.sleep(0.002)) for name in members]
    for log in logs:
        log.submit(b"first").result(WAIT_S)
    before = master_of(logs).status()
    assert not wait([log.submit(b"value") for log in logs for _ in range(1500)], WAIT_S).not_done
    assert master_of(logs).status() == before


def test_a_callback_that_waits_for_the_log_gets_an_error_which_run_raises(start):
    logs = []

    def on_master(status):
        if status.master is None:
            raise KeyError("a second error")
        wait_until(lambda: logs, "the log")[0].barrier().result()

    logs.append(start(addresses("a"), "a", new=True, on_master=on_master))
    with pytest.raises(RuntimeError, match="a callback can't wait"):
        logs[0].ended.result(WAIT_S)


def test_a_value_after_an_interrupted_one_wakes_the_member():
    wakes = []

    def wake():
        wakes.append(None)
        if len(wakes) == 1:
            raise KeyboardInterrupt

    intake = Intake(wake)
    with pytest.raises(KeyboardInterrupt):
        intake.add(b"first")
    intake.add(b"second")
    assert len(wakes) == 2


def test_cancelled_values_leave_room_for_others():
    intake, value = Intake(lambda: None), bytes(8 << 20)
    assert all(intake.add(value).cancel() for _ in range(20))
    last = intake.add(b"last")
    assert intake.join() == (b"last", False, [last])
