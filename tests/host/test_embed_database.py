"""The example's SQLite, slow callbacks, and what a member shares with the server: real files, sockets and threads."""

import os
import runpy
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from random import Random
from threading import Event, Thread, get_ident

import pytest
from tests.host.test_embed_service import master_of, start, stop  # noqa: F401
from tests.host.test_embed_snapshots import addresses, held
from tests.kit import ROOT

from fastpaxos_live import embed
from fastpaxos_live.cli.application import run
from fastpaxos_live.embed import delivery, loan, member, program
from fastpaxos_live.testing import HOST, WAIT_S, free_ports, wait_until

EXAMPLE = ROOT / "examples/database.py"
Database = runpy.run_path(str(EXAMPLE))["Database"]


@pytest.fixture
def open_(tmp_path, monkeypatch):
    monkeypatch.setattr(member, "SEGMENT_BYTES", 1 << 16)
    monkeypatch.setattr(member, "LIMITS", replace(member.LIMITS, snapshot_check_s=0.05, answer_s=0.5, pin_s=2))
    monkeypatch.setattr(delivery, "CUT_BYTES", 10_000)
    members, opened = addresses("a", "b", "c"), []

    def make(name, among="abc", runs=True, **options):
        opened.append(one := Database({each: members[each] for each in among}, name, tmp_path, **options))
        one.log.ended = threads.submit(one.run) if runs else None
        return one

    with ThreadPoolExecutor(8) as threads:
        yield make
        for one in opened:
            one.log.stop()


def fill(database, tmp_path, trimmed):
    rows = database.read("SELECT count(*) FROM notes")[0][0]

    def is_trimmed():
        nonlocal rows
        for result in [database.write("add", rows + number, "x" * 2000) for number in range(20)]:
            assert result.result(WAIT_S) == []
        rows += 20
        return not any((tmp_path / name / "log.00000000").exists() for name in trimmed)

    wait_until(is_trimmed, "a trim")
    return rows


def test_a_wiped_member_gets_a_copy_of_the_database(tmp_path, open_):
    a, _, c = (open_(name, new="auto") for name in "abc")
    a.log.barrier().result(WAIT_S)
    rows = fill(a, tmp_path, "abc")
    assert isinstance(c.write("add", 0, "again").result(WAIT_S), sqlite3.IntegrityError)
    stop(c.log)
    for file in tmp_path.glob("c.db*"):
        file.unlink()
    with pytest.raises(embed.WrongState, match="at instance 0, but the log is trimmed"):
        open_("c").log.ended.result(WAIT_S)
    shutil.rmtree(tmp_path / "c")
    c = open_("c", new="auto")
    assert c.log.status().is_catching_up
    assert a.write("delete", 1).result(WAIT_S) == [("x" * 2000,)]
    wait_until(lambda: not c.log.status().is_catching_up, "c to catch up")
    assert c.read("SELECT count(*) FROM notes") == [(rows - 1,)]
    assert c.log.status().epoch == a.log.status().epoch
    wait_until(lambda: a.log.status().peers == {"b": 0, "c": 0}, "the reports")
    assert not [*tmp_path.glob("*.saving*"), *tmp_path.glob("*.loading*")]


def test_a_trimmed_log_is_recovered_only_with_the_files_that_fit(tmp_path, open_, capsys):
    a = open_("a", "a", new=True)
    a.log.barrier().result(WAIT_S)
    rows = fill(a, tmp_path, "a")
    stop(a.log)
    assert run(["recover", str(tmp_path / "a"), "--yes"]) == 1 and "use `recover` of" in capsys.readouterr().err
    (tmp_path / "a.db").rename(tmp_path / "right")
    empty = open_("a", "a", runs=False)
    assert "files end at 0" in empty.log.recover()["obstacle"]
    with pytest.raises(embed.DataDirError, match="files end at 0"):
        empty.log.recover(yes=True)
    empty.db.close()
    (tmp_path / "right").rename(tmp_path / "a.db")
    assert open_("a", "a", runs=False).log.recover(yes=True)["recovered"]
    a = open_("a", "a")
    a.write("add", "after", "it").result(WAIT_S)
    assert a.read("SELECT count(*) FROM notes") == [(rows + 1,)]


def test_no_log_is_founded_beside_files_with_a_position(tmp_path, open_, caplog):
    three = [open_(name, new="auto") for name in "abc"]
    three[0].write("add", "key", "value").result(WAIT_S)
    stop(*(one.log for one in three))
    for path in [*(tmp_path / name for name in "abc"), *tmp_path.glob("[bc].db*")]:
        (shutil.rmtree if path.is_dir() else os.unlink)(path)
    caplog.set_level("INFO", "fastpaxos_live")
    caplog.clear()
    three = [open_(name, new="auto") for name in "abc"]
    refused = three[1].write("add", "into", "an empty log")
    wait_until(lambda: "has no data, and waits for a" in caplog.text, "the others to wait")
    assert "no log is founded" in caplog.text
    assert not wait([refused], 2).done and not three[0].log.ended.done()


def test_ctrl_c_waits_for_the_end_of_a_callback(tmp_path):
    steps = []

    def apply(*_):
        os.kill(os.getpid(), signal.SIGINT)
        steps.extend(range(2))

    log = embed.Log(addresses("a"), "a", tmp_path, apply, cell=5, new=True)
    log.submit(b"value")
    with pytest.raises(KeyboardInterrupt):
        log.run()
    assert steps == [0, 1] and signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_a_stop_before_the_start_lets_the_replay_end(tmp_path, start, monkeypatch):  # noqa: F811
    members, seen = addresses("a"), []
    log = start(members, "a", new=True)
    for _ in range(5):
        log.submit(b"value").result(WAIT_S)
    stop(log)
    monkeypatch.setattr(program, "LAST_NS", 0)

    def apply(*value):
        wait_until(lambda: log._member._has_ended, "the member's end")
        seen.append(value)

    log = embed.Log(members, "a", tmp_path / "a", apply, cell=5)
    log.stop()
    log.run()
    assert len(seen) >= 4  # the log may not know that the last one is chosen


@pytest.mark.parametrize(
    ("stored", "error", "said"),
    [(b"", RuntimeError, "must store"), (None, TypeError, "not NoneType"), (bytes(40), embed.WrongState, "damaged")],
)
def test_a_program_that_keeps_no_position_ends_at_once(start, stored, error, said):  # noqa: F811
    callbacks = {"on_batch": lambda _: None, "on_sync": lambda: stored, "on_save": print, "on_snapshot": print}
    log = start(addresses("a"), "a", None, new=True, **callbacks)
    assert isinstance(log.submit(b"value").exception(WAIT_S), embed.Ended)
    with pytest.raises(error, match=said):
        log.ended.result(WAIT_S)


def test_callbacks_that_do_not_go_together_are_refused(tmp_path):
    for callbacks in {}, {"on_value": print, "on_batch": print}, {"on_batch": print, "on_sync": bytes}:
        with pytest.raises(ValueError, match="needs"):
            embed.Log(addresses("a"), "a", tmp_path, cell=5, **callbacks)


def test_values_that_wait_share_a_batch_across_barriers(start):  # noqa: F811
    batches, may_return = [], Event()

    def apply(values):
        batches.append([value for _, value in values])
        may_return.wait(WAIT_S)
        return [value.upper() for _, value in values]

    log = start(addresses("a"), "a", None, on_batch=apply, new=True)
    results = [log.execute(b"first")]
    wait_until(lambda: batches, "the first batch")
    for lag, (value, epoch) in enumerate([(b"one", None), (b"fenced", 99), (b"two", None)], 1):
        results += [log.execute(value, epoch=epoch), log.barrier()]
        wait_until(lambda lag=lag: len(log._program._backlog) == 1 + 2 * lag, "the entry and the barrier")
    assert log.status().lag >= 4
    may_return.set()
    assert not wait(results, WAIT_S).not_done and batches == [[b"first"], [b"one", b"two"]]
    assert results[5].result() == b"TWO" and isinstance(results[3].exception(), embed.Fenced)


def test_the_log_goes_on_while_the_callback_of_its_master_waits(start):  # noqa: F811
    members, waiting, may_return = addresses("a", "b", "c"), [], Event()

    def apply(name, *_):
        if name in waiting:
            may_return.wait(WAIT_S)

    logs = {name: start(members, name, partial(apply, name), election_timeout_ms=5000) for name in members}
    before = master_of(logs.values()).status()
    waiting.append(before.master)
    other = next(log for name, log in logs.items() if name != before.master)
    try:
        for _ in range(20):
            other.submit(b"value").result(WAIT_S)
        other.barrier().result(WAIT_S)
        assert other.status().epoch == before.epoch
        wait_until(lambda: (other.status().peers[before.master] or 0) >= 20, "the master's lag")
        wait_until(lambda: logs[before.master].status().is_catching_up, "its own view")
    finally:
        may_return.set()


@pytest.mark.long
@pytest.mark.timed
def test_a_callback_that_sleeps_for_five_seconds_causes_no_election(start):  # noqa: F811
    members = addresses("a", "b", "c")
    logs = [start(members, name, lambda _, value: time.sleep(int(value))) for name in members]
    for log in logs:
        log.submit(b"0").result(WAIT_S)
    before = master_of(logs).status()
    assert not wait([logs[0].submit(b"5"), *(log.submit(b"0") for log in logs for _ in range(1000))], WAIT_S).not_done
    for log in logs:
        log.barrier().result(WAIT_S)
    assert master_of(logs).status() == before


def test_callbacks_stay_in_their_thread_while_the_loop_changes_hands(tmp_path):
    """They last about as long as the member's thread waits before it takes over."""
    seen, random = [], Random(1)

    def apply(_, value):
        time.sleep(random.choice((0, 0, 1, 2, 3)) * loan.AWAY_S)
        seen.append((int(value), get_ident()))

    def submit():
        try:
            for number in range(0, 150, 3):
                wait([log.submit(b"%d" % (number + more)) for more in range(3)] + [log.barrier()], WAIT_S)
        finally:
            log.stop()

    log = embed.Log(addresses("a"), "a", tmp_path, apply, cell=5, new=True)
    Thread(target=submit).start()
    log.run()
    assert seen == [(number, get_ident()) for number in range(150)] and held(tmp_path) == []


def test_a_replay_waits_for_a_slow_program_and_ends_with_its_error(tmp_path, start, monkeypatch):  # noqa: F811
    members = addresses("a")
    log = start(members, "a", new=True)
    for _ in range(12):
        log.submit(bytes(1 << 20)).result(WAIT_S)
    stop(log)
    monkeypatch.setattr(program, "BACKLOG_BYTES_MAX", 1)
    seen = []
    log = start(members, "a", lambda *value: seen.append(value[0]))
    log.barrier().result(WAIT_S)
    stop(log)
    assert len(seen) == 12
    assert isinstance(start(members, "a", lambda *_: 1 / 0).ended.exception(WAIT_S), ZeroDivisionError)


def test_a_snapshot_comes_from_a_generator(start):  # noqa: F811
    members, state, taken, loaded = addresses("a"), [b"old"], [], []

    def parts():
        yield b"".join(state)
        yield from (b"", b"x" * 300_000, bytearray(b"end"))

    def apply(instance, value):
        taken.extend([log.snapshot().taken(text for text in ["text"]), log.snapshot().taken(parts())])
        state[:], own = [b"new"], get_ident()
        taken[1].add_done_callback(lambda _: state.append(own == get_ident()))

    log = start(members, "a", apply, on_snapshot=print, new=True)
    log.submit(b"value").result(WAIT_S)
    assert isinstance(taken[0].exception(WAIT_S), TypeError) and taken[1].result(WAIT_S) is None
    stop(log)
    assert state == [b"new", True]
    start(members, "a", on_snapshot=lambda _, data: loaded.append(data.read())).barrier().result(WAIT_S)
    assert loaded == [b"old" + b"x" * 300_000 + b"end"]


@pytest.mark.parametrize("core", ["cython", "python"])
def test_members_use_tls_listen_elsewhere_and_hand_over(tmp_path, start, core, caplog):  # noqa: F811
    members = addresses("a", "b", "c")
    assert run(["cert", str(tmp_path / "tls"), "--new-ca", *(f"{name}={HOST}" for name in members)]) == 0
    options = {"tls_dir": tmp_path / "tls", "secret": bytes(32), "core": core, "election_timeout_ms": 5000}
    logs = {name: start(members, name, **options) for name in "ab"}
    plain = start(members, "c", **options | {"tls_dir": None})
    wait_until(lambda: "TLS" in caplog.text, "a refusal")
    stop(plain)
    port = int(members["c"].rpartition(":")[2])
    logs["c"] = start(members, "c", listen=f"localhost:{port}", **options)
    old = master_of(logs.values())
    to = next(name for name, log in logs.items() if log is not old)
    assert logs[to].execute(b"x" * 300_000).result(WAIT_S) == b"X" * 300_000
    for log, name, said in (logs[to], None, "not the master"), (old, "d", "no member is called"):
        with pytest.raises(embed.Refused, match=said):
            log.hand_over(name).result(WAIT_S)
    wait_until(lambda: old.hand_over(to).exception(WAIT_S) is None or not old.status().is_master, "a hand-over")
    wait_until(lambda: not old.status().is_master and old.status().master, "its successor")


def test_a_member_listens_only_where_it_is_told_and_may(tmp_path, start):  # noqa: F811
    members, [port] = {"a": "127.0.0.1:1"}, free_ports(1)
    start(members, "a", new=True, listen=f"{HOST}:{port}").barrier().result(WAIT_S)
    socket.create_connection((HOST, port)).close()
    with pytest.raises(ValueError, match="open to other machines"):
        embed.Log(members, "a", tmp_path, print, cell=5, listen=f"0.0.0.0:{port}")
    with pytest.raises(ValueError, match="a.crt is missing"):
        (tmp_path / "tls").mkdir()
        embed.Log(members, "a", tmp_path, print, cell=5, tls_dir=tmp_path / "tls")


@pytest.mark.long
def test_the_example_keeps_its_rows_through_kills(tmp_path):
    port, processes = free_ports(3)[0], {}

    def begin(name):
        command = [sys.executable, EXAMPLE, name, "--data", tmp_path, "--port", str(port)]
        processes[name] = stack.enter_context(subprocess.Popen(command, stdin=-1, stdout=-1, text=True))
        stack.callback(processes[name].kill)

    def ask(name, line):
        def once():
            print(line, file=processes[name].stdin, flush=True)
            return "unknown" not in (reply := processes[name].stdout.readline().strip()) and reply

        return wait_until(once, line)

    with ExitStack() as stack:
        for name in "abc":
            begin(name)
        for number, name in enumerate("abcab"):
            assert ask(name, f"put {number} two words") == "ok"
            processes[name].kill()
            processes[name].wait()
            begin(name)
            assert ask(name, "count") == f"[({number + 1},)]"
        assert ask("c", "get 4") == "[('two words',)]" and "UNIQUE" in ask("c", "add 4 x")
        assert ask("c", "put 5").startswith("error: there is no write") and "lag=" in ask("c", "status")
        processes["c"].terminate()
        assert processes["c"].wait(WAIT_S) == 0
