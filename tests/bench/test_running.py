"""A sweep of a running cell asks before it may do harm, and leaves the cell as it was."""

import json
import os
import select
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest
from bench.__main__ import app
from bench.load.errors import LoadError
from bench.load.workload import plain
from bench.report import results
from bench.report.kinds import advice_sentences
from bench.runs import rates
from bench.systems import swept
from bench.systems.guest import RunningCell, Visit
from tests.bench.killed import command_to_kill
from tests.kit import ROOT

from fastpaxos_live.client.login import Login
from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, request, wait_until

SHORT = "--quick", "--rounds", "2", "--seconds", "0.05", "--load", "4x4", "--rates", "2000"
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("running"), 1, lease=LONG_LEASE) as cell:
        yield cell


@pytest.fixture
def client(running):
    client = running.client(1)
    client.execute_command("FPL.CONFIG", "RESET", "maxmemory-policy", "maxmemory", "batch_bytes")
    client.flushall()
    client.set("key:000000000000", "theirs")
    return client


@pytest.fixture
def sweep(running, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("bench.cli.settings.draw_pictures", lambda *_: None)

    def run(*words):
        code = app(["sweep", running.addresses(), *words, "--json", "--out", str(tmp_path)], standalone_mode=False)
        said = capsys.readouterr()
        return said.err if code else json.loads(said.out)

    return run


def is_untouched(client):
    info = client.info()
    return client.keys() == [b"key:000000000000"] and info["fsync"] == "always" and not info["settings_of_trial"]


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ((), "--allow-settings"),
        (("--allow-settings", "--fsync", "always,never"), "--allow-relaxed-fsync"),
        (("--allow-settings", "--workload", "rate-limiter"), "--allow-unconfined"),
        (("--allow-settings", "--command", "FLUSHALL"), "--allow-unconfined"),
        (("--allow-settings", "--command", "SETRANGE s:__key__ 1000000 x"), "--allow-unconfined"),
        (("--allow-settings", "--command", "SORT l STORE d:__key__"), "--allow-unconfined"),
    ],
)
def test_a_cell_with_data_needs_an_option_for_each_risk(client, sweep, words, option):
    before = client.info()["instance_applied"]
    said = sweep(*SHORT, *words)
    assert option in said and said.count("--allow") == 1
    assert client.info()["instance_applied"] == before


def test_a_sweep_stays_below_its_prefix_and_with_the_policy(client, sweep):
    result = sweep(*SHORT, "--allow-settings", "--keys", "10")
    assert [row["fsync"] for row in result["rows"]] == ["always"]
    sizes = {row["batch_requests"]: row["batch_operations"] for row in result["batch_rows"]}
    assert sizes[1] <= 1 < result["rows"][0]["batch_operations"]
    assert result["advice"]["command"].startswith("fastpaxos-live config set 127.0.0.1:")
    assert is_untouched(client) and client.get("key:000000000000") == b"theirs"


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_a_sweep_stops_before_the_memory_is_full(client, sweep, policy):
    client.config_set("maxmemory", "8mb", "maxmemory-policy", policy)
    client.config_resetstat()
    growing = "--command", "RPUSH list __data__", "--value-bytes", "10K", "--batch-requests", "0", "--seconds", "5"
    assert "of its 8.0 MiB" in sweep(*SHORT, *growing)
    assert is_untouched(client) and client.info()["evicted_keys"] == 0 and "errorstat_OOM" not in client.info("all")


def test_a_sweep_yields_to_an_operator(running, client):
    with ExitStack() as stack:
        cell = RunningCell(stack, Visit(running.addresses(), Login()), lambda line: None)
        cell.try_settings({"batch_bytes": "4096", "batch_requests": "5"})
        cell.info()
        client.config_set("batch_bytes", "8192")
        with pytest.raises(LoadError, match="somebody else"):
            cell.info()
    assert is_untouched(client) and client.config_get("batch_*") == {"batch_bytes": "8192", "batch_requests": "0"}


@pytest.mark.long
def test_a_program_is_measured_by_the_counters_and_ended(client, sweep, tmp_path):
    program = tmp_path / "app.py"
    program.write_text(
        "import os, sys, redis\nclient = redis.Redis(sys.argv[1], int(os.environ['BENCH_PORT']))\n"
        "client.set('pid', os.getpid())\nwhile True: client.incr('count')"
    )
    allowed = "--allow-settings", "--allow-relaxed-fsync", "--allow-unconfined"
    result = sweep(*SHORT[:5], *allowed, "--fsync", "always,never", "--run", f"{sys.executable} {program} {{host}}")
    assert [(row["fsync"], row["rps"] > 0) for row in result["rows"]] == [("always", True), ("never", True)]
    assert subprocess.run(["kill", "-0", client.get("pid")], capture_output=True).returncode
    assert "exit code 1" in sweep(*SHORT[:5], *allowed, "--rates", "0", "--run", "false")


@pytest.mark.long
def test_the_settings_return_after_the_sweep_is_killed(tmp_path):
    (tmp_path / "password").write_text("secret")
    with Cell(tmp_path / "cell", password="secret", tls=True, lease=LONG_LEASE) as cell:
        login = "--password-file", tmp_path / "password", "--tls-dir", cell.tls_dir
        line = (
            "sweep",
            cell.addresses(),
            *login,
            "--fsync",
            "never",
            "--rounds",
            "1000",
            "--load",
            "2x1",
            "--rate",
            "50",
        )
        with subprocess.Popen([*command_to_kill(tmp_path), *line, "--out", tmp_path], cwd=ROOT) as process:
            try:
                wait_until(lambda: cell.info(1)["fsync"] == "never", "the trial")
            finally:
                process.kill()
        cell.restart(cell.master())
        wait_until(lambda: all(cell.info(i)["fsync"] == "always" for i in cell.ids), "its end", swept.TRIAL_S + 20)


def test_a_program_ends_when_its_sweep_is_killed(tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    line = f"sh -c 'exec sleep 30 > {pipe}'"
    code = f"from bench.load.program import *; kept = Program({line!r}); kept.keep_running(Address('', 1)); "
    with subprocess.Popen([sys.executable, "-c", code + "print(flush=True); input()"], cwd=ROOT, **PIPES) as process:
        process.stdout.readline()
        with pipe.open() as output:
            process.kill()
            assert select.select([output], [], [], 20)[0] and not output.read()


@pytest.mark.long
def test_the_comparison_with_real_traffic_keeps_to_the_rate(client, sweep, tmp_path):
    (file := tmp_path / "w.toml").write_text('[real]\nseconds = 1\nrequests = 4000\n[[request]]\ncommand = "GET k"')
    options = "--workload", str(file), *"--rate 100 --quick --rounds 2 --seconds 0.05 --batch-requests 0".split()
    assert sweep(*options)["likeness"][0]["replay"] < 110


def test_a_long_window_is_measured_to_its_end(running, client, monkeypatch):
    monkeypatch.setattr(swept, "PART_S", 0.1)
    with ExitStack() as stack:
        cell, began = RunningCell(stack, Visit(running.addresses(), Login()), lambda line: None), time.monotonic()
        cell.load(plain(1), 1.0, "reads")
        assert time.monotonic() - began > 0.9


def test_a_renewal_does_not_undo_what_an_operator_has_set(running, client, monkeypatch):
    with ExitStack() as stack:
        cell = RunningCell(stack, Visit(running.addresses(), Login()), lambda line: None)
        cell.try_settings({"batch_bytes": "4096"})
        measure = cell._driver.measure

        def briefly(workload, seconds, **options):
            client.config_set("batch_bytes", "8192")
            return measure(workload, 0.05, **options)

        monkeypatch.setattr(cell._driver, "measure", briefly)
        monkeypatch.setattr(swept, "RENEW_S", 0)
        with pytest.raises(LoadError, match="somebody else"):
            cell.load(plain(1), 20, "reads")
        assert client.config_get("batch_bytes") == {"batch_bytes": "8192"}


@pytest.mark.long
def test_a_profile_measures_under_the_operators_trial(running, client, sweep, tmp_path, capsys):
    client.execute_command("FPL.CONFIG", "TRY", 600, "batch_requests", 5)
    try:
        assert "has a trial" in sweep(*SHORT, "--allow-settings")
        words = "--workload", "sessions", "--keys", "10", "--seconds", "0.1", "--json", "--out", str(tmp_path)
        assert not app(["profile", running.addresses(), *words], standalone_mode=False)
        assert "requests=5" in json.loads(capsys.readouterr().out)["settings"]["row"]
        assert client.config_get("batch_requests") == {"batch_requests": "5"}
    finally:
        client.execute_command("FPL.CONFIG", "TRY", 0)
    assert is_untouched(client)


def test_reads_alone_are_measured_under_the_cells_own_policy(client, sweep):
    client.flushall()
    assert [row["fsync"] for row in sweep(*SHORT, "--command", "GET k")["rows"]] == ["always"]


def test_a_sweep_fills_what_it_reads_and_answers_its_aim(client, sweep):
    result = sweep(*SHORT, "--reads", "1", "--keys", "50", "--rate", "1000", "--p99", "60s")
    [row], [aim] = result["rows"], result["advice"]["aim"]
    assert row["samples"] and row["misses"] == 0 and aim["long_window"]["samples"] >= 800
    assert advice_sentences(result)[0].startswith("Yes: " if aim["is_kept"] else "No: ") and is_untouched(client)


def test_each_size_of_values_has_its_own_data(client, sweep, tmp_path):
    (file := tmp_path / "w.toml").write_text('setup = "XGROUP CREATE s g $ MKSTREAM"\n[[request]]\ncommand = "XLEN s"')
    result = sweep(*SHORT, "--rates", "0", "--workload", str(file), "--value-bytes", "1,2")
    assert [row["value_bytes"] for row in result["rows"]] == [1, 2] and is_untouched(client)


def test_a_run_names_the_directory_of_one_that_was_killed(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(results, "DATA", tmp_path)
    monkeypatch.setattr(results, "facts", lambda directory: None)
    with results.workspace() as (directory, _):
        shutil.copytree(directory, tmp_path / "bench-01234567")
        with results.workspace():
            [line] = capsys.readouterr().err.splitlines()
    assert "bench-01234567 has the data of a run that was killed" in line


def test_a_drained_queue_is_in_use_and_leftovers_are_named(running, client, sweep):
    client.flushall()
    with Connection(running.ports[1]) as worker:
        worker.send(request(b"BLPOP", b"jobs", b"0"))
        wait_until(lambda: client.info()["blocked_clients"], "the worker")
        assert "has clients that wait for keys, so this needs --allow-settings" in sweep(*SHORT)
    client.set("fastpaxos-bench:1:k", "v")
    assert "fastpaxos-bench:1: are another sweep's" in sweep(*SHORT)


@pytest.mark.long
def test_threads_are_swept_and_the_highest_rate_keeps_its_p99(client, sweep):
    words = *SHORT, "--allow-settings", "--io-threads", "1,2", "--seconds", "0.5", "--rates", "10,1000"
    result = sweep(*words, "--p99", "60s")
    assert [row["io_threads"] for row in result["rows"]] == [1, 2]
    assert [row["rate"] for row in result["rate_rows"]] == [10, 1000]
    assert result["advice"]["highest_rates"] == rates.highest(result["rate_rows"])
    assert is_untouched(client) and client.config_get("io-threads") == {"io-threads": "1"}


@pytest.mark.long
def test_the_synced_mark_is_swept_like_a_policy(client, sweep):
    result = sweep(*SHORT, "--allow-settings", "--fsync", "always,always+mark", "--rates", "0")
    assert [row["fsync"] for row in result["rows"]] == ["always", "always+mark"]
    assert result["advice"]["fsync"] == "always"
    assert is_untouched(client) and client.config_get("sync-mark") == {"sync-mark": "no"}


def test_the_advice_names_a_lower_rate_that_missed_the_p99():
    figures = ("always", 50, 30, 99), ("always", 100, 22, 900), ("always", 200, 4, 900), ("never", 200, 4, 900)
    rows = [dict(zip(("fsync", "rate", "p99_ms", "samples"), row, strict=True), rps=row[1]) for row in figures]
    advice = {"sentences": [], "highest_rates": {"always": 200, "never": 200}}
    [sentence] = advice_sentences({"advice": advice, "rate_rows": rows, "settings": {"p99_ms": 5}})
    assert sentence.endswith(': 200/s under "always" (but 100/s missed it), 200/s under "never".')
