"""Run the commands of `python -m bench` as a user does, for a short time; the figures are not checked."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import typer
from bench.cli.running import run
from bench.cli.systems import Beside
from bench.load.errors import LoadError
from bench.load.redis_benchmark import Shape
from bench.report import markdown, results
from bench.report.tables import Table, parts_of
from bench.runs import failover, hotpath, latency, load, many_cores, peers, scale, workloads
from bench.runs.failover import Acknowledged
from bench.systems import etcd, libraries
from bench.systems.contestants import Workload
from rich.console import Console
from tests.bench.killed import command_to_kill
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.queues.test_queues import installed
from tests.releases.recorded import lost_keys

from fastpaxos_live.testing import Cell, wait_until

CONTESTANTS = {"compiled", "reference", "redis alone"}

SETTINGS = {(65536, 1, "always"), (65536, 1, "never"), (1048576, 1, "always"), (1048576, 1, "never")}


def bench(*arguments: str, timeout: float = 900) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "bench", *arguments]
    # As a user runs it: pytest-xdist disables benchmarks.
    env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_XDIST")}
    return subprocess.run(command, capture_output=True, text=True, timeout=timeout, cwd=ROOT, env=env)


def result_of(out: Path, *arguments: str, kind: str = "") -> dict[str, Any]:
    kind = kind or arguments[0]
    done = bench(*arguments, "--json", "--out", str(out))
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert json.loads((out / f"{kind}.json").read_text()) == result
    assert result["kind"] == kind
    assert lost_keys(result) == []
    assert any(isinstance(part, Table) and part.rows for part in parts_of(result))
    return result


@pytest.fixture
def redis_tools() -> None:
    require_tool("redis-server")
    require_tool("redis-benchmark")


# --- peers


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_peers(tmp_path: Path) -> None:
    """All installed systems are measured."""
    result = result_of(tmp_path, "peers", "--rounds", "1", "--seconds", "0.05")
    settings = result["settings"]
    known = peers.systems(peers.LOADGEN)
    assert settings["skipped"] == {name: why for name in known if (why := known[name].missing())}
    measured = set(settings["guarantees"])
    assert measured >= {"compiled", "compiled alone", "redis alone", "redis WAIT 1", "redis WAIT 2"}
    assert measured >= known.keys() - settings["skipped"] - {"redis", "valkey"}
    assert ("valkey WAITAOF" in measured) == ("valkey" not in settings["skipped"])
    assert settings["guarantees"]["compiled"].startswith("SET: on the disks of 2 of 3;")
    may_lack = {str(one) for one in workloads.ALL if one.is_far or one.command == "JOBS"}
    assert settings["skipped_loads"].keys() <= may_lack
    loads = [one for one in workloads.ALL if str(one) not in settings["skipped_loads"]]
    for row, workload in zip(result["rows"], loads, strict=True):
        targets = peers.TARGETS.get(workload, {})
        shape = Shape(row["clients"], row["depth"])
        assert (row["command"], shape, row["value_bytes"]) == (workload.command, workload.shape, workload.value_bytes)
        rates = {name: figures["rps"] for name, figures in row["results"].items()}
        assert row["command"] != "SET" or workload not in workloads.COMMON or {*rates, peers.LEASED} == measured
        assert rates.keys() >= {"compiled", "compiled alone", "redis alone"} and min(rates.values()) > 0
        assert row["results"]["compiled"]["cpu_us"] >= 0
        rates[workloads.FASTER] = max(rates.get(name, 0) for name in peers.ALONE)
        assert row["alone"]["ratio"] == rates["compiled alone"] / rates[workloads.FASTER]
        for name, ratio in row["ratios"].items():
            assert ratio == rates["compiled"] / rates[name]
        assert row["targets"] == {name: target for name, target in targets.items() if name in rates}
        assert row["met"] == {name: row["ratios"][name] >= target for name, target in row["targets"].items()}


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_peers_of_a_choice(tmp_path: Path) -> None:
    """Five replicas and one other system, loaded by redis-benchmark."""
    choice = ("--client", "redis-benchmark", "--replicas", "5", "--beside", "redis alone")
    result = result_of(tmp_path, "peers", "--rounds", "1", "--seconds", "0.05", *choice)
    assert result["settings"]["replicas"] == 5
    assert result["settings"]["guarantees"].keys() == {"compiled", "redis alone"}
    assert all(row["targets"] == {} for row in result["rows"])
    assert "3 of 5" in result["settings"]["guarantees"]["compiled"]
    assert all(load.startswith("redis-benchmark") for load in result["settings"]["load"].values())
    count = sum(workload.command not in ("MULTI", "MIXED") for workload in workloads.ALL)
    count -= len(result["settings"]["skipped_loads"])
    assert [row["results"].keys() for row in result["rows"]] == [{"compiled", "redis alone"}] * count


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_peers_with_bullmq(tmp_path, monkeypatch):
    monkeypatch.setenv("NODE_PATH", str(installed("bullmq") / "node_modules"))
    done = bench("peers", "--alone", "--load", "bullmq", "--rounds", "1", "--seconds", "0.1", "--out", str(tmp_path))
    assert done.returncode == 0, done.stderr
    assert "BullMQ jobs 50 x 1" in done.stdout and "cell of 1" in done.stdout and "target" not in done.stdout
    (row,) = json.loads((tmp_path / "peers.json").read_text())["rows"]
    assert all(of["requests"] >= 50 for of in row["results"].values())


@pytest.mark.long
@pytest.mark.timed
def test_pysyncobj_answers_a_thousand_callers(tmp_path):
    with libraries.pysyncobj(tmp_path / "nodes") as (peer,):
        for _ in range(2):  # the first measurement of a load tries both of its modes
            for shape in Shape(50, 1), Shape(50, 20):
                assert peer.measure(Workload("SET", shape, 16), 2)["rps"] > 0
        assert peer.measure(Workload("SET", Shape(50, 21), 16), 2)["rps"] > 0


@pytest.mark.long
def test_docs_measures_and_writes_the_marked_tables(tmp_path):
    (tmp_path / "docs").mkdir()
    page = tmp_path / "docs" / "page.md"
    page.write_text("<!-- bench: hotpath -->\nold\n<!-- end -->\n<!-- bench: scale -->\nkept\n<!-- end -->\n")
    done = bench("docs", "--only", "hotpath", "--allow-busy", "--pages", str(tmp_path), "--out", str(tmp_path / "out"))
    assert done.returncode == 0, done.stderr
    assert "\nold\n" not in page.read_text() and "\nkept\n" in page.read_text()
    assert "| part | compiled |" in page.read_text() and "| store put |" in page.read_text()
    done = bench("docs", "--only", "nothing")
    assert done.returncode == 2 and "expected one of peers" in done.stderr


@pytest.mark.long
def test_docs_resumes_with_what_has_not_passed(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "")  # `stages` then lacks its tools
    (page := tmp_path / "README.md").write_text(old := "<!-- bench: hotpath -->\nold\n<!-- end -->\n")
    out = tmp_path / "out"
    command = ("docs", "--only", "hotpath,stages", "--allow-busy", "--pages", str(tmp_path), "--out", str(out))
    out.mkdir()
    (out / "passed.txt").write_text("stages")  # of an earlier run
    assert "--resume" in bench(*command).stderr
    page.write_text(old)
    done = bench(*command, "--resume")
    assert done.returncode == 1 and "1 of 1: stages" in done.stderr and "| store put |" in page.read_text()
    assert "can't write to" in bench(*command, "--out", str(page)).stderr


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_stages(tmp_path):
    shares = {row["stage"]: row["share"] for row in result_of(tmp_path, "stages", "--seconds", "0.3")["rows"]}
    assert sum(shares.values()) == pytest.approx(1, abs=0.02) and shares["clients"] > 0


def test_the_option_names_all_other_systems() -> None:
    assert {one.value for one in Beside} == peers.systems(peers.LOADGEN).keys() - {peers.OURS}


def test_a_row_has_medians_and_verdicts() -> None:
    def rounds(*rates: float) -> list[dict[str, float]]:
        return [{"rps": rate, "p50_ms": 1.0, "p99_ms": 1000 / rate} for rate in rates]

    workload = Workload("SET", Shape(20, 1), 5)
    row = peers.row(workload, {"compiled": rounds(5, 60, 100), "redis alone": rounds(100, 900, 80), "etcd": rounds(21)})
    assert row["ratios"] == {"redis alone": 0.6, "etcd": 60 / 21, workloads.FASTER: 0.6}
    assert row["targets"] == {"redis alone": 0.55, "etcd": 3}
    assert row["met"] == {"redis alone": True, "etcd": False}
    assert row["results"]["compiled"]["p99_ms"] == 1000 / 60
    assert peers._with_spread("p99_ms", row["results"]["compiled"]) == "16.7 \N{PLUS-MINUS SIGN}143%"


@pytest.mark.parametrize("size", [5, 100, 200])
def test_what_etcd_is_sent(size: int) -> None:
    frame = etcd.frame(b"key", b"x" * size)
    assert (frame[0], int.from_bytes(frame[1:5], "big")) == (0, len(frame) - 5)
    length = bytes([size]) if size < 128 else bytes([size & 0x7F | 0x80, size >> 7])
    assert frame[5:] == b"\x0a\x03key" + b"\x12" + length + b"x" * size
    assert etcd.frame(b"key", b"")[5:] == b"\x0a\x03key"


# --- failover


@pytest.mark.long
@pytest.mark.parametrize(("fault", "times"), [("kill", 1), ("kill", 2), ("stop", 2), ("cut", 2), ("hang", 2)])
def test_failover(tmp_path: Path, fault: str, times: int) -> None:
    result = result_of(tmp_path, "failover", "--times", str(times), "--fault", fault)
    assert [row["fault"] for row in result["rows"]] == [1, 2][:times]
    lease = result["settings"]["lease"]
    for row in result["rows"]:
        assert row["victim"] != row["master"]
        assert fault == "kill" or row["gap_ms"] > lease["replica_ms"] / 2  # the lease of a live master is waited for
        assert row["gap_ms"] <= min(row["survivors_gap_ms"], row["victims_gap_ms"]) + 0.001
    gaps = [row["gap_ms"] for row in result["rows"]]
    summary = result["summary"]
    assert (summary["min_ms"], summary["max_ms"]) == (min(gaps), max(gaps))
    assert summary["acknowledged"] > 100 and summary["lost"] == []


@pytest.mark.long
def test_failover_beside_valkey(tmp_path: Path) -> None:
    require_tool("valkey-server")
    result = result_of(tmp_path, "failover", "--times", "2", "--beside", "valkey")
    ours, theirs = result["beside"].values()
    assert [len(of["gaps_ms"]) for of in (ours, theirs)] == [2, 2] and ours["acknowledged"] > 100 and not ours["lost"]
    assert theirs["min_ms"] > 500 and "down-after-milliseconds 600" in theirs["settings"]
    assert "Sentinel mode" in markdown.make([tmp_path], tmp_path)["sentinels"] and (tmp_path / "failover.png").exists()


@pytest.mark.long
def test_failover_under_load(tmp_path: Path) -> None:
    result = result_of(tmp_path, "failover", "--times", "1", "--replicas", "5", "--loaded")
    assert (result["settings"]["replicas"], result["settings"]["load"]) == (5, "full")
    assert result["summary"]["lost"] == []


def test_the_gap_is_the_pause_that_ends_after_the_kill() -> None:
    times = (1.0, 5.0, 5.5, 5.6, 7.6, 7.7, 7.9)
    acknowledged = [Acknowledged(f"k{at}", "v", at) for at in times]
    assert failover.gap(acknowledged, 5.55) == pytest.approx(2.0)  # 5.6 was on its way when the master died
    assert failover.gap(acknowledged, 7.65) == pytest.approx(0.2)


def test_lost_writes_are_found() -> None:
    acknowledged = [Acknowledged(f"k{n}", str(n), float(n)) for n in range(2 * failover.MGET_KEYS + 10)]
    there: dict[str, str | None] = {one.key: one.value for one in acknowledged}
    assert failover.lost(acknowledged, lambda keys: [there.get(key) for key in keys]) == []
    there["k7"], there[f"k{2 * failover.MGET_KEYS}"] = None, "other"
    assert failover.lost(acknowledged, lambda keys: [there.get(key) for key in keys]) == ["k7", "k2000"]


# --- latency


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_latency(tmp_path: Path) -> None:
    result = result_of(tmp_path, "latency", "--rounds", "1", "--seconds", "0.1")
    rows = {row["name"]: row for row in result["rows"]}
    value = {name: row["value"] for name, row in rows.items()}
    assert 0 <= value.pop("stalls of at least 100 us, % of the time") < 100
    assert min(value.values()) > 0
    floor = value["sync with two others, p50 us"] + 2 * value["loopback round trip, p50 us"]
    name = f"SET 1 x 1, p50 / ({latency.FLOOR})"
    assert value[name] == pytest.approx(value["SET 1 x 1, p50 us"] / floor)
    assert (rows[name]["target"], rows[name]["met"]) == (1.6, value[name] <= 1.6)
    for one in ("SET 50 x 1", "SET 50 x 16", "GET 50 x 1", "GET 50 x 16"):
        where = f"{one} at half of the peak"
        row = rows[f"{where}, p99 / p50"]
        assert row["value"] == pytest.approx(value[f"{where}, p99 us"] / value[f"{where}, p50 us"])
        assert (row["target"], row["met"]) == (5, row["value"] <= 5)
    # Frame and value headers, key and value of a single SET, in its own write group.
    assert 128 <= result["settings"]["log_bytes_of_a_set"] <= 512


@pytest.mark.long
def test_latency_at_a_distance(tmp_path: Path) -> None:
    done = bench("latency", "--delay", "10ms", "--rounds", "1", "--seconds", "0.2", "--out", str(tmp_path))
    assert done.returncode == 0 and "times (round trip + sync)" in done.stdout, done.stderr
    result = json.loads((tmp_path / "latency.json").read_text())
    assert min(result["distance"]["round_trip_ms"], result["distance"]["p50_ms"]["compiled"]) >= 10


# --- load


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_load_beside_redis_benchmark(tmp_path: Path) -> None:
    arguments = ("load", "--compare", "--rounds", "1", "--seconds", "0.1")
    result = result_of(tmp_path, *arguments, kind="load-compare")
    assert [(row["command"], row["clients"], row["depth"]) for row in result["rows"]] == [
        (command, shape.clients, shape.depth) for command in ("SET", "GET") for shape in load.SHAPES
    ]
    for row in result["rows"]:
        rates = {name: figures["rps"] for name, figures in row["results"].items()}
        assert row["ratios"]["redis-benchmark"] == rates["loadgen"] / rates["redis-benchmark"] > 0


@pytest.mark.usefixtures("redis_tools")
@pytest.mark.long
def test_load_of_a_server(tmp_path: Path) -> None:
    with peers.contestants.redis_server(tmp_path / "redis") as port:
        arguments = ("--port", str(port), "--rate", "1000", "--seconds", "0.2", "--reads", "0.5", "--clients", "4")
        result = result_of(tmp_path, "load", *arguments)
    (everything, writes, reads) = result["rows"]
    assert [row["requests"] for row in result["rows"]] == ["all", "SET", "GET"]
    counts = [sum(count for _, count in row["histogram"]) for row in result["rows"]]
    assert counts[0] == 200 == counts[1] + counts[2]
    assert min(counts) > 0 and result["misses"] > 0
    assert everything["errors"] == everything["late"] == result["lost_connections"] == 0
    assert everything["max_ms"] == max(writes["max_ms"], reads["max_ms"]) >= everything["p99_ms"] > 0


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (("load",), 2, "give either --port or --compare"),
        (("load", "--port", "1", "--compare"), 2, "give either --port or --compare"),
        (("load", "--port", "1"), 1, "127.0.0.1:1: Connection refused"),
        (("load", "--port", "1", "--host", "no.such.host.invalid"), 1, "no.such.host.invalid:1: "),
        (("against", "nosuch"), 1, "'nosuch' is not a commit of"),
        (("against", "HEAD", "--shapes", "SET:1x1,PUT:1x1"), 2, "'PUT:1x1': expected a load such as"),
        (("sweep", "--window", "9999"), 2, "[limits] window"),
        (("peers", "--load", "PUT:1x1"), 2, "'PUT:1x1': expected main"),
        (("peers", "--valkey", "/no/such"), 1, "/no/such is not Valkey"),
        (("sweep", "--batch-bytes", "1"), 2, "[limits] batch_bytes"),
        (("sweep", "--value-bytes", "-1"), 2, "'-1'"),
        (("sweep", "--load", "50"), 2, "'50'"),
        (("sweep", "--fsync", "sometimes"), 2, "fsync 'sometimes': expected always, interval:MS or never"),
    ],
)
def test_mistakes_are_one_line(arguments: tuple[str, ...], code: int, said: str, tmp_path: Path) -> None:
    done = bench(*arguments, "--out", str(tmp_path), timeout=60)
    assert (done.returncode, done.stdout) == (code, "")
    assert done.stderr.startswith(f"bench: {said}") and done.stderr.count("\n") == 1


@pytest.fixture
def busy_machine():
    """Confine this process to one processor, and keep that busy."""
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(allowed)])
    spinner = subprocess.Popen(["sh", "-c", "while :; do :; done"])
    yield
    spinner.kill()
    spinner.wait()
    os.sched_setaffinity(0, allowed)


@pytest.mark.usefixtures("busy_machine")
def test_a_result_says_that_the_machine_was_busy(tmp_path, capsys):
    run(lambda _: results.result("none", results.facts(tmp_path), {}, []), lambda *_: None, False, tmp_path, ())
    assert capsys.readouterr().out.startswith("the machine was busy")


def test_the_logs_of_a_failed_run_go_to_a_file(tmp_path, capsys):
    def measure(console):
        with Cell(tmp_path / "cell", 1):
            raise LoadError("the reason")

    with pytest.raises(typer.Exit):
        run(measure, print, False, tmp_path / "out", ())
    printed = capsys.readouterr()
    assert not printed.out and re.fullmatch(r"bench: the reason; .*/out/failure\.log\n", printed.err)
    assert "--- r1" in (tmp_path / "out/failure.log").read_text()


@pytest.mark.long
def test_beside_clients(tmp_path: Path) -> None:
    result = result_of(tmp_path, "beside", "clients", "--rounds", "1", "--seconds", "0.1", kind="clients")
    assert len(result["rows"]) == 11
    for row in result["rows"]:
        assert row["results"]["Client"]["cpu_us"] > 0 and row["results"]["redis-py with hiredis"]["cpu_us"] > 0


@pytest.mark.long
@pytest.mark.timed  # the reference core has a minute to write all keys
@pytest.mark.usefixtures("redis_tools")
def test_quick(tmp_path: Path) -> None:
    result = result_of(tmp_path, "quick", "--rounds", "1", "--seconds", "0.1")
    assert result.keys() >= {"machine", "commit", "settings", "rows"}
    assert result["settings"]["fsync"] == "always"
    shapes = [(row["command"], row["clients"], row["depth"]) for row in result["rows"]]
    assert shapes == [
        (command, clients, depth) for command in ("SET", "GET") for clients, depth in ((1, 1), (20, 1), (50, 16))
    ]
    for row in result["rows"]:
        rates = {name: figures["rps"] for name, figures in row["results"].items()}
        assert rates.keys() == CONTESTANTS | ({"compiled with leases"} if row["command"] == "GET" else set())
        assert min(rates.values()) > 0
        assert row["compiled_to_redis"] == rates["compiled"] / rates["redis alone"]
        assert row["compiled_to_reference"] == rates["compiled"] / rates["reference"]


@pytest.mark.long
def test_parts_on_both_cores(tmp_path: Path) -> None:
    result = result_of(tmp_path, "hotpath", "--seconds", "0.001", "-k", "test_resp_parse or test_store_get")
    parts = {"RESP parse to operation, SET", "RESP parse to operation, GET", "store get"}
    assert {(row["part"], row["core"]) for row in result["rows"]} == {
        (part, core) for part in parts for core in ("compiled", "reference")
    }
    ns = {(row["part"], row["core"]): row["ns_per_operation"] for row in result["rows"]}
    for row in result["rows"]:
        assert row["bytes_per_second"] > 0
        assert row["spread"] >= 0
        assert row["compiled_to_reference"] == ns[row["part"], "reference"] / ns[row["part"], "compiled"]


@pytest.mark.long
@pytest.mark.parametrize("select", ["nosuchbenchmark", "a and"])
def test_a_bad_choice_is_one_line(tmp_path: Path, select: str) -> None:
    done = bench("hotpath", "-k", select, "--out", str(tmp_path))
    assert done.returncode == 1
    assert re.fullmatch(r"bench: .+\n", done.stderr), done.stderr


def test_a_row_divides_a_call() -> None:
    row = hotpath.row("part", {"core": "compiled", "operations": 1000, "bytes": 5000}, 0.002, 7)
    assert row["ns_per_operation"] == pytest.approx(2000)
    assert row["bytes_per_second"] == pytest.approx(2.5e6)
    assert hotpath.with_ratios([row]) == [row]


@pytest.mark.long
def test_snapshot(tmp_path: Path) -> None:
    result = result_of(tmp_path, "snapshot", "--megabytes", "1", "--pairs", "2", "--seconds", "0.2", "--load", "4x2")
    (row,) = result["rows"]
    assert (row["clients"], row["depth"], row["megabytes"], row["keys"]) == (4, 2, 1, 9039)
    assert len(row["ratio_of_pairs"]) == 2
    assert row["low"] <= row["ratio"] <= row["high"]
    assert row["snapshots"] >= 2 and row["snapshots_given_up"] == 0
    assert row["snapshot_bytes"] > 9039 * 116
    assert row["snapshot_seconds"] > 0 and row["longest_step_ms"] > 0


@pytest.mark.long
def test_catchup(tmp_path: Path) -> None:
    result = result_of(tmp_path, "catchup", "--writes", "3000", "--rounds", "1", "--seconds", "0.5")
    assert [row["source"] for row in result["rows"]] == ["log", "snapshot"]
    for row in result["rows"]:
        assert row["by_snapshot"] <= (row["source"] == "snapshot")  # if the load has filled a file of the log
        assert row["seconds"] > 0
        assert row["ratio"] == row["p99_ms"] / row["p99_ms_before"]


@pytest.mark.long
def test_scale() -> None:
    centre = scale.Point(2000, 100, 2, 3)
    result = scale.run({"replicas": (1, 3)}, centre, 1, 0.1, Console(quiet=True))
    assert [(row["axis"], row["keys"], row["replicas"]) for row in result["rows"]] == [
        ("centre", 2000, 3), ("replicas", 2000, 1),
    ]  # fmt: skip
    for row in result["rows"]:
        assert min(row["results"][name]["rps"] for name in ("SET", "GET")) > 0
        assert min(row[key] for key in ("start_seconds", "snapshot_seconds", "longest_step_ms")) > 0
    scale.show(result, Console(quiet=True))


@pytest.mark.long
def test_table1(tmp_path: Path) -> None:
    result = result_of(
        tmp_path, "table1", "--quick", "--replicas", "3", "--rounds", "1", "--seconds", "0.05", "--database-mb", "1"
    )
    rows = result["rows"]
    lines = [(1, 5), (10, 5), (20, 5), (1, 8192), (4, 8192), (1, 32768)]
    assert [(row["workers"], row["value_bytes"], row["core"]) for row in rows] == [
        (*line, core) for line in lines for core in ("compiled", "reference")
    ]
    for row in rows:
        assert row["replicas"] == 3
        assert 0 < row["p50_ms"] <= row["p99_ms"] <= row["p999_ms"]
        assert row["to_paper"] == pytest.approx(row["rps"] / row["paper_rps"])
        assert row["to_paper"] * row["of_paper"] == pytest.approx(1)
        kilobytes = row["value_bytes"] / 1024
        assert row["figure"] == pytest.approx(row["rps"] * (kilobytes if row["unit"] == "KB/s" else 1))
        assert ("snapshots" in row) == (row["core"] == "compiled" and row["paper_snapshot_ratio"] is not None)
    for row in (row["snapshots"] for row in rows if "snapshots" in row):
        assert 0 < row["low"] <= row["ratio"] <= row["high"]
        assert (len(row["rps_with"]), len(row["rps_without"])) == (2, 2)
        assert row["whole"]["ratio"] is None
    assert (tmp_path / "figures/table1.png").exists()
    assert "prints no latencies" in result["settings"]["latency_of_the_paper"]


@pytest.mark.long
def test_table1_with_whole_snapshots(tmp_path: Path) -> None:
    short = "--quick", "--replicas", "3", "--rounds", "1", "--seconds", "0.05", "--database-mb", "1"
    for row in result_of(tmp_path, "table1", *short, "--only-snapshots")["rows"][::2]:
        whole = row["snapshots"]["whole"]
        assert 0 < whole["slowest"] <= whole["ratio"] and whole["bytes"] > 1 << 20


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_sweep(tmp_path: Path) -> None:
    result = result_of(
        tmp_path, "sweep", "--rounds", "2", "--seconds", "0.05", "--batch-bytes", "65536,1048576",
        "--window", "1", "--fsync", "always,never", "--value-bytes", "10", "--load", "1x1,5x2",
        "--core", "compiled", "--rates", "500",
    )  # fmt: skip
    rows = result["rows"]
    assert [(row["fsync"], row["rate"]) for row in result["rate_rows"]] == [("always", 500), ("never", 500)]
    assert {(row["batch_bytes"], row["window"], row["fsync"]) for row in rows} == SETTINGS
    assert {(row["value_bytes"], row["clients"], row["depth"]) for row in rows} == {(10, 1, 1), (10, 5, 2)}
    assert len(rows) == len(SETTINGS) * 2
    for row in rows:
        assert len(row["rps_of_rounds"]) == 2
        assert min(row["rps_of_rounds"]) <= row["rps"] <= max(row["rps_of_rounds"])
        assert 0 < row["rps_low"] <= row["rps"] <= row["rps_high"]
    assert (tmp_path / "figures/sweep-curves-1.png").exists()
    assert [chosen["fsync"] for chosen in result["choice"]] == ["always", "never"]
    for chosen in result["choice"]:
        assert (chosen["batch_bytes"], chosen["window"], chosen["fsync"]) in SETTINGS
        assert f"batch_bytes = {chosen['batch_bytes']}" in chosen["why"]


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_recovery(tmp_path: Path) -> None:
    result = result_of(tmp_path, "recovery", "--keys", "20000", "--rounds", "1")
    rows = {row["what"]: row for row in result["rows"]}
    alone = rows["compiled: a replica, from its log"]
    assert alone["keys"] == 20000
    assert all(row["seconds_of_rounds"] == [row["seconds"]] for row in result["rows"])
    assert rows["reference: a replica, from its log"]["keys"] == 2000
    for row in (alone, rows["redis alone: from its AOF"]):
        assert row["log_bytes"] > 20000 * 116
        assert row["replay_seconds"] < row["seconds"]
        assert row["rss_bytes"] > row["rss_empty_bytes"]
    assert rows["compiled: the cell, from its logs"]["seconds"] > 0
    saved = rows["compiled: a replica, from a snapshot"]
    assert saved["keys"] == 20000
    assert alone["snapshot"] == 0 < saved["snapshot"]
    target = 0.95 * result["rows"][-1]["rss_per_key"]  # of redis-server; the other target is for a million keys
    assert saved["targets"] == {"rss_per_key": pytest.approx(target)}
    assert rows["reference: the cell, from snapshots"]["seconds"] > 0


def children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.mark.long
@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.usefixtures("redis_tools")
def test_a_signal_ends_all_children(tmp_path: Path, how: signal.Signals) -> None:
    process = subprocess.Popen(
        [*command_to_kill(tmp_path), "recovery", "--out", str(tmp_path)], cwd=ROOT, stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL, start_new_session=True,
    )  # fmt: skip
    try:
        started = wait_until(lambda: found if len(found := children(process.pid)) == 3 else [], "three replicas")
        process.send_signal(how)
        assert process.wait(60) != 0
        wait_until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in started), "the end of its replicas")
    finally:
        process.kill()
        process.wait()


@pytest.mark.long
def test_the_waits_in_commits(tmp_path):
    result = result_of(tmp_path, "latency", "--commits", "--rounds", "2", "--sync", "5", kind="commits")
    assert all(row["quiet"] >= 1 for row in result["rows"][2:]), "no write can beat its sync"
    waits = result["waits"]["SET"]["quiet"]
    assert len(waits) == result["settings"]["samples"] and min(waits) <= result["rows"][2]["quiet"] <= max(waits)


@pytest.mark.long
def test_the_time_of_the_executing_thread(tmp_path):
    require_tool("redis-server")
    options = "--saturated", "--keys", "5000", "--rounds", "1", "--cores", "16"
    result = result_of(tmp_path, "commands", *options, kind="saturation")
    assert len(result["ways"]) == 10 and all(0 < row["loop_us"] for row in result["ways"])
    assert all(0 < row["loop_us"] and 0 < row["redis_us"] for row in result["rows"])


def test_a_ceiling_is_that_of_the_executing_thread_or_of_all_cores():
    rows = [
        {"way": many_cores.ALONE, "name": "GET", "loop_us": 4.0, "process_us": 5.0},
        {"way": many_cores.THREADS, "name": "GET", "loop_us": 1.0, "process_us": 8.0},
    ]
    for cores, rates in (16, [250_000, 1_000_000, 3_200_000]), (4, [250_000, 500_000, 800_000]):
        assert [found["GET"] for found in many_cores.ceilings(rows, cores).values()] == rates


@pytest.mark.long
def test_the_archiver_and_undo(tmp_path):
    require_tool("redis-server")
    result = result_of(tmp_path, "recovery", "--past", "--keys", "5000", kind="past")
    assert all(20 < row["value"] < 200 for row in result["rows"] if row["unit"] == "MiB") and len(result["rows"]) == 17
