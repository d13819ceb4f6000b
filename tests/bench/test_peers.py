"""Run the commands peers, failover, churn, latency and load as a user does, for a short time.

The figures are not checked.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from bench.__main__ import Beside
from bench.load.redis_benchmark import Shape
from bench.runs import churn, duels, failover, latency, load, peers
from bench.runs.failover import Acknowledged
from bench.systems import etcd
from bench.systems.peer import Workload
from tests.compat.recorded import lost_keys
from tests.kit import ROOT
from tests.kit.programs import require_tool


def bench(*arguments: str, timeout: float = 300) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "bench", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=timeout, cwd=ROOT)


def result_of(out: Path, kind: str, *arguments: str) -> dict[str, Any]:
    done = bench(*arguments, "--json", "--out", str(out))
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert json.loads((out / f"{kind}.json").read_text()) == result
    assert result["kind"] == kind
    assert lost_keys(result) == []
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
    result = result_of(tmp_path, "peers", "peers", "--rounds", "1", "--seconds", "0.05")
    settings = result["settings"]
    known = peers.systems(peers.LOADGEN)
    assert settings["skipped"] == {name: why for name in known if (why := known[name].missing())}
    measured = set(settings["guarantees"])
    assert measured >= {"compiled", "redis alone", "redis WAIT 1", "redis WAIT 2"}
    assert measured >= known.keys() - settings["skipped"] - {"redis"}
    assert settings["guarantees"]["compiled"].startswith("SET: on the disks of 2 of 3;")
    assert len(result["rows"]) == len(peers.TARGETS)
    for row, (workload, targets) in zip(result["rows"], peers.TARGETS.items(), strict=True):
        shape = Shape(row["clients"], row["depth"])
        assert Workload(row["command"], shape, row["value_bytes"]) == workload
        rates = {name: figures["rps"] for name, figures in row["results"].items()}
        assert row["command"] != "SET" or rates.keys() == measured
        assert rates.keys() >= {"compiled", "redis alone"} and min(rates.values()) > 0
        for name, ratio in row["ratios"].items():
            assert ratio == rates["compiled"] / rates[name]
        assert row["targets"] == {name: target for name, target in targets.items() if name in rates}
        assert row["met"] == {name: row["ratios"][name] >= target for name, target in row["targets"].items()}


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_peers_of_a_choice(tmp_path: Path) -> None:
    """Five replicas and one other system, loaded by redis-benchmark."""
    choice = ("--client", "redis-benchmark", "--replicas", "5", "--beside", "redis alone")
    result = result_of(tmp_path, "peers", "peers", "--rounds", "1", "--seconds", "0.05", *choice)
    assert result["settings"]["replicas"] == 5
    assert result["settings"]["guarantees"].keys() == {"compiled", "redis alone"}
    assert all(row["targets"] == {} for row in result["rows"])
    assert "3 of 5" in result["settings"]["guarantees"]["compiled"]
    assert all(load.startswith("redis-benchmark") for load in result["settings"]["load"].values())
    count = sum(workload.command != "MULTI" for workload in peers.TARGETS)
    assert [row["results"].keys() for row in result["rows"]] == [{"compiled", "redis alone"}] * count


def test_the_option_names_all_other_systems() -> None:
    assert {one.value for one in Beside} == peers.systems(peers.LOADGEN).keys() - {peers.OURS}


def test_a_row_has_medians_and_verdicts() -> None:
    def rounds(*rates: float) -> list[dict[str, float]]:
        return [{"rps": rate, "p50_ms": 1.0, "p99_ms": 1000 / rate} for rate in rates]

    workload = Workload("SET", Shape(20, 1), 5)
    row = peers.row(workload, {"compiled": rounds(5, 60, 100), "redis alone": rounds(100, 900, 80), "etcd": rounds(21)})
    assert row["ratios"] == {"redis alone": 0.6, "etcd": 60 / 21}
    assert row["targets"] == {"redis alone": 0.55, "etcd": 3}
    assert row["met"] == {"redis alone": True, "etcd": False}
    assert row["results"]["compiled"]["p99_ms"] == 1000 / 60


@pytest.mark.parametrize("size", [5, 100, 200])
def test_what_etcd_is_sent(size: int) -> None:
    frame = etcd.frame(b"key", b"x" * size)
    assert (frame[0], int.from_bytes(frame[1:5], "big")) == (0, len(frame) - 5)
    length = bytes([size]) if size < 128 else bytes([size & 0x7F | 0x80, size >> 7])
    assert frame[5:] == b"\x0a\x03key" + b"\x12" + length + b"x" * size
    assert etcd.frame(b"key", b"")[5:] == b"\x0a\x03key"


# --- failover, duels, churn


OTHERS = [pytest.param(fault, marks=pytest.mark.long) for fault in ("stop", "cut", "hang")]


@pytest.mark.parametrize("fault", ["kill", *OTHERS])
def test_failover(tmp_path: Path, fault: str) -> None:
    result = result_of(tmp_path, "failover", "failover", "--times", "2", "--fault", fault)
    assert [row["fault"] for row in result["rows"]] == [1, 2]
    lease = result["settings"]["lease"]
    for row in result["rows"]:
        assert row["victim"] != row["master"]
        assert row["gap_ms"] > lease["replica_ms"] / 2  # no replica is elected while the former master's lease may hold
        assert row["gap_ms"] <= min(row["survivors_gap_ms"], row["victims_gap_ms"]) + 0.001
    gaps = [row["gap_ms"] for row in result["rows"]]
    summary = result["summary"]
    assert (summary["min_ms"], summary["max_ms"]) == (min(gaps), max(gaps))
    assert summary["acknowledged"] > 100 and summary["lost"] == []


@pytest.mark.long
def test_failover_under_load(tmp_path: Path) -> None:
    result = result_of(tmp_path, "failover", "failover", "--times", "1", "--replicas", "5", "--loaded")
    assert (result["settings"]["replicas"], result["settings"]["load"]) == (5, "full")
    assert result["summary"]["lost"] == []


@pytest.mark.long
@pytest.mark.parametrize("replicas", duels.SIZES)
def test_duels_end(replicas: int) -> None:
    """The time is simulated: each seed has the same elections on each machine."""
    gaps = sorted(gap for seed in range(3) for gap in duels.gaps_of(seed, replicas))
    assert len(gaps) > 150
    assert 1 < gaps[len(gaps) // 2] <= 1.5 and gaps[99 * len(gaps) // 100] <= 2.5 and gaps[-1] <= 5


@pytest.mark.long
def test_churn(tmp_path: Path) -> None:
    result = result_of(tmp_path, "churn", "churn", "--hours", "0.2", "--minutes", "0.1")
    simulated, real = result["rows"]
    assert (simulated["changes"], simulated["boosts"]) == (0, 2)
    assert simulated["full_share"] < churn.SHARE_MAX
    assert real["minutes"] == 0.1


def test_what_is_wrong_with_masterships() -> None:
    simulated = {"changes": 0, "full_share": 0.001}
    real = {"changes": 2, "excused": 2}
    assert churn.wrong([simulated, real]) == []
    assert "without a stall" in churn.wrong([simulated, real | {"excused": 1}])[0]
    assert "2 times" in churn.wrong([simulated | {"changes": 2}, real])[0]
    assert "2.00% of the instances" in churn.wrong([simulated | {"full_share": 0.02}, real])[0]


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
    result = result_of(tmp_path, "latency", "latency", "--rounds", "1", "--seconds", "0.1")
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


# --- load


@pytest.mark.long
@pytest.mark.usefixtures("redis_tools")
def test_load_beside_redis_benchmark(tmp_path: Path) -> None:
    arguments = ("load", "--compare", "--rounds", "1", "--seconds", "0.1")
    result = result_of(tmp_path, "load-compare", *arguments)
    assert [(row["command"], row["clients"], row["depth"]) for row in result["rows"]] == [
        (command, shape.clients, shape.depth) for command in ("SET", "GET") for shape in load.SHAPES
    ]
    for row in result["rows"]:
        rates = {name: figures["rps"] for name, figures in row["results"].items()}
        assert row["ratios"]["redis-benchmark"] == rates["loadgen"] / rates["redis-benchmark"] > 0


@pytest.mark.usefixtures("redis_tools")
def test_load_of_a_server(tmp_path: Path) -> None:
    with peers.contestants.redis_server(tmp_path / "redis") as port:
        arguments = ("--port", str(port), "--rate", "1000", "--seconds", "0.2", "--reads", "0.5", "--clients", "4")
        result = result_of(tmp_path, "load", "load", *arguments)
    (everything, writes, reads) = result["rows"]
    assert [row["requests"] for row in result["rows"]] == ["all", "SET", "GET"]
    counts = [sum(count for _, count in row["histogram"]) for row in result["rows"]]
    assert counts[0] == 200 == counts[1] + counts[2]
    assert min(counts) > 0 and result["misses"] > 0
    assert everything["errors"] == everything["late"] == result["lost_connections"] == 0
    assert everything["max_ms"] == max(writes["max_ms"], reads["max_ms"]) >= everything["p99_ms"] > 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (("load",), 2, "give either --port or --compare"),
        (("load", "--port", "1", "--compare"), 2, "give either --port or --compare"),
        (("load", "--port", "1"), 1, "127.0.0.1:1: Connection refused"),
        (("load", "--port", "1", "--host", "no.such.host.invalid"), 1, "no.such.host.invalid:1: "),
    ],
)
def test_mistakes_are_one_line(arguments: tuple[str, ...], code: int, said: str, tmp_path: Path) -> None:
    done = bench(*arguments, "--out", str(tmp_path), timeout=60)
    assert (done.returncode, done.stdout) == (code, "")
    assert done.stderr.startswith(f"bench: {said}") and done.stderr.count("\n") == 1
