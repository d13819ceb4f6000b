"""`load` and the windows of a sweep report what a scripted server did, and a failure never improves a figure."""

import io
import json
import os
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from math import inf

import numpy as np
import pytest
from bench.__main__ import app
from bench.load import generator, pauses
from bench.load.driver import Driver, Server
from bench.load.measuring import Steps, medians
from bench.load.redis_benchmark import Shape
from bench.load.workload import Request, plain
from bench.report import aims, machine
from bench.runs import rates, turns
from bench.runs.grid import BASE, Load
from rich.console import Console
from tests.bench.scripted import OK, Script, Scripted
from tests.kit import ROOT

from fastpaxos_live.testing import wait_until

TOLERANCE = 0.1
ATTEMPTS = 4
LIMITS = tuple(BASE.limits().values())


@pytest.fixture
def load(tmp_path, capsys, monkeypatch):
    """Return a function that runs the command, and returns its exit code, its result and all that it said."""
    monkeypatch.setattr(machine, "lasting_busy_share", lambda: 0.0)
    monkeypatch.setattr(machine, "SYNC_SAMPLES", 2)

    def run(server, options, address=""):
        words = ["load", address or str(server.address), *options.split(), "--out", str(tmp_path)]
        code = app(words, standalone_mode=False)
        return code or 0, json.loads((tmp_path / "load.json").read_text()), "".join(capsys.readouterr())

    return run


def percentile(latencies_ms, percent):
    return np.percentile(latencies_ms, percent, method="inverted_cdf")


def agree(measure):
    """Assert that the figures and the truth that `measure` returns agree.

    The server can't know how long a busy machine has kept the generator from reading a reply, so a run in which that
    was long is repeated.
    """
    for _ in range(ATTEMPTS - 1):
        figures, truth = measure()
        if figures == pytest.approx(truth, rel=TOLERANCE):
            return
    figures, truth = measure()
    assert figures == pytest.approx(truth, rel=TOLERANCE)


@pytest.mark.long(but=2)
@pytest.mark.parametrize(
    ("script", "rate", "least_p99_ms"),
    [
        (Script(delay_s=0.2), 0, 200),
        (Script(delay_s=0.2), 100, 200),
        (Script(delay_s=0.15, stall_at=20, stall_s=0.4), 100, 500),
        (Script(rate=100), 0, 400),
        (Script(rate=50), 100, 900),
    ],
    ids=["a delay", "a delay at a rate", "a stall", "a limited rate", "an overload"],
)
def test_load_reports_what_the_server_did(load, script, rate, least_p99_ms):
    def measure():
        with Scripted(script) as server:
            code, result, _ = load(server, f"--rate {rate} --clients 50 --seconds 1")
        row, truth = result["rows"][0], server.latencies_ms(rate)
        assert (code, row["samples"], row["bounds"]) == (0, len(server.record), [])
        assert row["p99_ms"] >= least_p99_ms and row["rps"] <= 1.05 * min(script.rate, rate or inf)
        times = [event.answered_s for event in server.record]
        rps = min(rate, len(times) / (max(times) - min(times))) if rate else server.rps()
        return [row["rps"], row["p50_ms"], row["p99_ms"]], [rps, percentile(truth, 50), percentile(truth, 99)]

    agree(measure)


@pytest.mark.parametrize("rate", [pytest.param(0, marks=pytest.mark.long), 200])
def test_a_server_that_dies_fails_the_run_and_improves_nothing(load, monkeypatch, rate):
    monkeypatch.setattr(generator, "DRAIN_S", 0.3)
    with Scripted(Script(delay_s=0.002, death_at=20)) as server:
        code, result, said = load(server, f"--rate {rate} --clients 4 --reads 0.5 --seconds 2")
    whole, *kinds = result["rows"]
    good = sum(event.is_good for event in server.record)
    assert code == 1 and "did not come back" in said and ">: a lower bound" in said
    assert sum(row["rps"] for row in kinds) == pytest.approx(whole["rps"]) and whole["rps"] <= good / 2
    assert "p99_ms" in whole["bounds"] and whole["p99_ms"] > 1000
    if rate:
        assert whole["samples"] == 400 and "p50_ms" in whole["bounds"] and whole["p50_ms"] > 1000


def test_a_server_that_hangs_fails_the_run(load, monkeypatch):
    monkeypatch.setattr(generator, "DRAIN_S", 0.2)
    with Scripted(Script(reply=lambda number, _: OK * (number < 2))) as server:
        code, result, _ = load(server, "--clients 2 --seconds 1")
    assert (code, result["rows"][0]["late"]) == (1, 2) and result["rows"][0]["rps"] <= 2


def test_the_load_outlasts_a_restart_and_loads_its_scripts_again(load):
    with Scripted(Script(death_at=10, dead_s=0.3)) as server:
        code, result, said = load(server, "--workload rate-limiter --rate 100 --clients 4 --seconds 1")
    row = result["rows"][0]
    assert (code, row["samples"], result["lost_connections"]) == (0, 100, 4) and server.scripts_loaded >= 2
    assert 1 <= row["late"] <= 8 and "got no reply" in said and row["max_ms"] >= 300


def test_the_load_goes_on_at_another_address(load):
    with Scripted(Script(death_at=10)) as first, Scripted() as second:
        code, result, _ = load(first, "--rate 100 --clients 2 --seconds 0.5", f"{first.address},{second.address}")
    assert code == 0 and len(second.record) >= 36 and result["rows"][0]["samples"] == 50


def test_errors_and_misses_are_shown_by_kind_and_an_option_makes_errors_fail(load):
    script = Script(reply=lambda _, words: b"-OOM no room\r\n" if words[0] == b"SET" else b"$-1\r\n")
    with Scripted(script) as server:
        code, result, said = load(server, "--rate 400 --clients 2 --reads 0.3 --seconds 0.25")
        sets = sum(event.words[0] == b"SET" for event in server.record)
        assert [(row["errors"], row["misses"]) for row in result["rows"]] == [
            (sets, 100 - sets),
            (sets, 0),
            (0, 100 - sets),
        ]
        assert code == 0 and f"{sets} of 100 requests failed" in said and "OOM" in said and "--fill" in said
        assert "p50_ms" in result["rows"][0]["bounds"], "the GETs alone must not stand for all requests"
        assert load(server, "--rate 400 --clients 2 --reads 0.3 --seconds 0.1 --strict")[0] == 1


def test_plain_reads_are_filled_on_request_and_unused_keys_are_named(load):
    with Scripted() as server:
        load(server, "--reads 1 --keys 7 --fill --rate 100 --clients 1 --seconds 0.05")
        assert [event.words[0] for event in server.record] == [b"SET"] * 7 + [b"GET"] * 5
        assert "no request has __key__" in load(server, "--command PING --keys 7 --rate 100 --seconds 0.05")[2]
    assert Load(100, Shape(1, 1), plain(0.5)).as_workload().fill == plain().requests[0].commands
    assert not Load(100, Shape(1, 1), replace(plain(0.5), keys=10**9)).as_workload().fill


def test_a_rate_whose_period_is_beyond_any_clock_sends_one_request(load):
    with Scripted() as server:
        code, result, _ = load(server, "--rate 1e-12 --clients 1 --seconds 0.05")
    assert (code, result["rows"][0]["samples"]) == (0, 1)


def test_a_load_has_more_clients_than_the_soft_limit_of_files(load):
    limits, used = resource.getrlimit(resource.RLIMIT_NOFILE), len(os.listdir("/proc/self/fd"))
    resource.setrlimit(resource.RLIMIT_NOFILE, (used + 30, limits[1]))
    try:
        with Scripted() as server:
            assert load(server, "--rate 100 --clients 40 --seconds 0.05")[0] == 0
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def test_progress_goes_on_beyond_the_steps_that_were_planned(monkeypatch):
    monkeypatch.setattr("bench.load.measuring.LINE_EVERY_S", -1)
    with Steps(1, Console(file=(said := io.StringIO()))) as step:
        step("planned")
        step("one more")
    assert "step 2: one more" in said.getvalue()


@pytest.mark.long
def test_threads_may_load_the_generator_together():
    program = (
        "import sys; from concurrent.futures import ThreadPoolExecutor; from bench.load import build\n"
        "sys.setswitchinterval(1e-6)\n"
        "list(ThreadPoolExecutor(32).map(lambda _: build.module('loadgen').run, range(32)))"
    )
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)


# --- the windows of a sweep
def windows_of(server):
    def measure(point, seconds):
        driver = Driver([Server(server.address)])
        try:
            found = driver.measure(point.load.as_workload(), seconds)
        finally:
            driver.close()
        return found.figures() | {"mean_ms": found.mean_ms}, found

    return measure


def swept(server, offered, rounds, seconds):
    points = [turns.Point(BASE, Load(100, Shape(50, 1), rate=rate)) for rate in offered]
    table = turns.Table(points, LIMITS, has_control=False)
    with Steps(1, Console(file=io.StringIO())) as step:
        turns.take_turns(windows_of(server), [table], rounds, seconds, inf, step)
    return table.finished()


def test_a_stall_in_one_round_is_in_the_percentile_of_all():
    def measure():
        with Scripted(Script(delay_s=0.1, stall_at=5, stall_s=0.6)) as server:
            [point] = swept(server, [100], 3, 0.3)
        truth = np.concatenate([server.latencies_ms(100, first, first + 30) for first in (0, 30, 60)])
        row = point.row()
        assert row["p99_ms"] >= 690 and medians(point.runs)["p99_ms"] == row["p99_ms"]
        return [row["p50_ms"], row["p99_ms"]], [percentile(truth, 50), percentile(truth, 99)]

    agree(measure)


def highest_rate(script, offered, p99_ms):
    with Scripted(script) as server:
        points, confirmations = swept(server, offered, 1, 0.1), rates.Confirmations(p99_ms)
        confirmations.take(windows_of(server), points, 0.1, inf, lambda text: None)
    rows = [confirmations.judged(point) for point in points]
    return rates.highest(rows)["always"], rows


def test_a_rate_is_kept_however_short_a_window_is_beside_its_latency():
    assert highest_rate(Script(delay_s=0.1), [320], 5000)[0] == 320


@pytest.mark.long
def test_a_long_window_rejects_a_rate_at_which_a_queue_grows():
    highest, (_, overloaded) = highest_rate(Script(rate=500), [320, 1200], 60_000)
    assert highest == 320 and overloaded["p99_ms"] < 60_000 and overloaded["long_window"]["is_kept"] is False


@pytest.mark.long
def test_a_long_window_finds_the_stall_that_the_short_ones_have_missed():
    highest, [row] = highest_rate(Script(stall_at=100, stall_s=1.5), [320], 1000)
    assert highest == 0 and row["is_kept"] is False


def test_a_request_of_several_commands_fails_once():
    both = replace(plain(), requests=(Request((("PING",), ("PING",))),), shape=Shape(1, 1), rate=100)
    with Scripted(Script(reply=lambda number, _: OK if number < 2 else b"-ERR\r\n")) as server:
        driver = Driver([Server(server.address)])
        found = driver.measure(both, 0.1)
        driver.close()
    assert (found.answered, found.errors, found.late) == (1, 9, 0)


# --- overlap, and the generator's own queue
def test_requests_that_overlap_on_one_connection_do_not_wait_for_each_other(load):
    script = Script(delay_s=0.1, reply=lambda _, words: b"-ERR\r\n" if words[0] == b"SET" else b"$1\r\nv\r\n")
    with Scripted(script) as server:
        row = load(server, "--rate 400 --clients 1 --reads 0.7 --overlap --seconds 0.25")[1]["rows"]
    sets = sum(event.words[0] == b"SET" for event in server.record)
    assert [(one["samples"], one["errors"]) for one in row] == [(100 - sets, sets), (0, sets), (100 - sets, 0)]
    assert 100 <= row[2]["p50_ms"] < 1000, "one after the other, they would take 10 s"


@pytest.mark.long
@pytest.mark.parametrize("rate", [0, 200])
def test_overlapping_requests_that_a_death_takes_are_all_counted(load, rate):
    with Scripted(Script(delay_s=0.2, death_at=30, dead_s=0.2)) as server:
        code, result, _ = load(server, f"--rate {rate} --clients 1 --overlap --value-bytes 64K --seconds 1")
    row, good = result["rows"][0], sum(event.is_good for event in server.record)
    assert (
        (code, row["samples"] - row["late"]) == (0, good) and row["late"] >= 31 and (not rate or row["samples"] == 200)
    )


@pytest.mark.long
@pytest.mark.parametrize(
    ("script", "is_kept", "limited_by"), [(Script(delay_s=0.05), None, "connections"), (Script(rate=100), False, None)]
)
@pytest.mark.parametrize("drain_s", [10, 1.5], ids=["all are sent", "some are never sent"])
def test_a_miss_in_the_generators_queue_is_no_no(script, is_kept, limited_by, drain_s, monkeypatch):
    monkeypatch.setattr(generator, "DRAIN_S", drain_s)
    point, confirmations = turns.Point(BASE, Load(100, Shape(2, 1), rate=200)), rates.Confirmations(300)
    with Scripted(script) as server:
        figures, measured = windows_of(server)(point, 1)
        point.runs, point.histograms = [figures], [measured]
        confirmations.take(windows_of(server), [point], 0.1, inf, lambda text: None)
    row = confirmations.judged(point)
    assert (row["is_kept"], row.get("limited_by")) == (is_kept, limited_by) and row["served_p99_ms"] < 300 < row[
        "p99_ms"
    ]


@pytest.mark.long
@pytest.mark.parametrize(
    "script",
    [Script(stall_at=100, stall_s=1.0), Script(reply=lambda number, _: b"" if number in range(3, 6) else OK)],
    ids=["a stall", "replies that never come"],
)
def test_a_server_that_holds_up_a_few_clients_is_not_excused_by_their_queue(script, monkeypatch):
    """So few requests are under way that the p99 of those that were sent may be fine."""
    monkeypatch.setattr(generator, "DRAIN_S", 1)
    point = turns.Point(BASE, Load(100, Shape(3, 1), rate=500))
    with Scripted(script) as server:
        figures, measured = windows_of(server)(point, 1.5)
    point.runs, point.histograms = [figures], [measured]
    assert rates.Confirmations(300).judged(point)["is_kept"] is False


def test_the_generators_queue_does_not_lengthen_the_windows():
    assert turns.least_s({"p50_ms": 400, "served_p99_ms": 10}) == turns.least_s({"p50_ms": 10}) == 0.1


@pytest.mark.long
def test_a_pause_is_in_the_longest_silence_and_in_its_second(load, tmp_path):
    with Scripted(Script(death_at=250, dead_s=0.6)) as server:
        _, result, said = load(server, "--rate 200 --clients 4 --seconds 5")
    assert 600 <= result["longest_silence_ms"] < 1500 and "the longest time without a good reply" in said
    seconds = result["timeline"]
    assert [bool(one["failed"]) for one in seconds] == [False, True, False, False, False]
    assert max(one["max_ms"] for one in seconds[1:3]) > 500 and (tmp_path / "figures/load.png").exists()


@pytest.mark.long
@pytest.mark.parametrize(("failing", "is_silent"), [(-1, False), (1, True)])
def test_the_time_in_which_nothing_was_asked_is_no_silence(load, failing, is_silent):
    with Scripted(Script(reply=lambda number, _: b"-ERR\r\n" if number == failing else OK)) as server:
        assert (load(server, "--rate 2 --seconds 1.5")[1]["longest_silence_ms"] > 400) == is_silent


def test_a_short_rest_of_a_load_is_no_second_with_a_rate_of_its_own(load):
    with Scripted() as server:
        [second] = load(server, "--rate 100 --seconds 1.001")[1]["timeline"]
    assert second["samples"] <= 101 and second["rps"] == pytest.approx(second["samples"] / 1.001)


def test_threads_do_not_raise_a_low_rate(load):
    with Scripted() as server:
        assert load(server, "--rate 10 --threads 8 --seconds 0.15")[1]["rows"][0]["samples"] == 2


@pytest.mark.long
def test_a_wait_for_a_busy_processor_is_told_from_a_stop():
    with closing(pauses.Witness()) as witness:
        pid, one = witness._process.pid, {min(os.sched_getaffinity(0))}

        def sees_a_stop():  # it sees only one that comes while it sleeps
            os.kill(pid, signal.SIGSTOP), time.sleep(0.3), os.kill(pid, signal.SIGCONT)
            stops, taken = witness.take()
            return sum(end - begin for begin, end in stops) - taken["crowded_ms"] > 200

        wait_until(sees_a_stop, "a pause without a wait for the processor")
        os.sched_setaffinity(pid, one), os.sched_setscheduler(pid, os.SCHED_IDLE, os.sched_param(0))
        with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as hog:
            try:
                os.sched_setaffinity(hog.pid, one)
                wait_until(lambda: witness.take()[1]["crowded_ms"] > pauses.PAUSE_MS, "a wait for the processor")
            finally:
                hog.kill()


@pytest.mark.parametrize(("stops", "share"), [([], 0), ([(100, 115), (200, 215)], 1), ([(140, 155)], 0)])
def test_only_slow_requests_near_the_machines_pauses_are_theirs(stops, share):
    at_ms = np.array([101.0, 102, 103, 201, 202, 203])
    measured = generator.Measured(np.array([0, 1]), np.array([[600, 0]]), [1], 0.3, 0, 0, "", 0, 0, 0)
    found = pauses.figures(replace(measured, slow_at_ms=at_ms, slow_counts=np.full(6, 2)), stops, 0, 300, 10)
    assert (found["slow_requests"], found["paused_requests"]) == (12, 12 * share)
    always = replace(measured, slow_at_ms=np.arange(301.0), slow_counts=np.full(301, 2))
    assert pauses.figures(always, stops, 0, 300, 10)["paused_requests"] == 0, "an overload is the cell's"


def window_with_stalls(begins_ms: Sequence[float], stolen_ms: float) -> dict[str, float]:
    """Return the figures of 10 s with stalls of 30 ms, none of which the sleeper has seen."""
    at_ms = np.concatenate([begin + np.arange(20) for begin in begins_ms])
    measured = generator.Measured(np.array([0, 1]), np.array([[10_000, 0]]), [1], 10, 0, 0, "", 0, 0, 0)
    measured = replace(measured, slow_at_ms=at_ms, slow_counts=np.ones(len(at_ms), int))
    return pauses.figures(measured, [], 0, 10_000, 10, stolen_ms) | {"stolen_ms": stolen_ms}


@pytest.mark.parametrize("stolen_ms", [0, 30, 240])
def test_stalls_on_a_grid_are_the_machines_if_their_time_was_stolen(stolen_ms: float) -> None:
    on_grid, elsewhere = [298.5, 501, 600, 1899, 4302, 4400, 7100, 9701], [2240, 5567]
    window = window_with_stalls(on_grid + elsewhere, stolen_ms)
    row = {"fsync": "always", "is_kept": False, "rate": 1000, "samples": 10_000, "crowded_ms": 5}
    result = {"advice": {"fsync": "always", "aim": [row | pauses.together([window])]}, "settings": {"p99_ms": 10}}
    [said] = aims.about_tail(result)
    if stolen_ms < 240:
        assert "the cell is to blame" in said
    else:
        assert "to blame for 80% of the slow requests: 8 stalls began on a grid of 100 ms; the hypervisor took" in said
        assert "the machine has paused" in aims.answer(result)


@pytest.mark.parametrize("count", [1, 3, 10, 100])
def test_stalls_at_random_times_are_the_cells_however_much_was_stolen(count: int) -> None:
    random = np.random.default_rng(count)
    windows = [window_with_stalls(random.uniform(0, 9900, count), 10_000) for _ in range(100)]
    assert sum(window["paused_requests"] > 0 for window in windows) <= 100 * pauses.CHANCE


@pytest.mark.long
def test_loads_side_by_side_write_nothing_in_common_and_name_their_disk(tmp_path):
    with Scripted() as server:
        words = f"load {server.address} --rate 50 --clients 1 --seconds 0.2 --data-dir {tmp_path}/data --out {tmp_path}"
        command = [sys.executable, "-m", "bench", *words.split()]
        loads = [subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL) for _ in range(3)]
        assert [one.wait() for one in loads] == [0] * 3
    results = [json.loads(path.read_text()) for path in tmp_path.glob("runs/*.json")]
    assert [one["machine"]["directory"] for one in results] == [str(tmp_path / "data")] * 3
    assert f"in {tmp_path}/data on " in " ".join(machine.lines(results[0])) and not [*(tmp_path / "data").iterdir()]
