"""Run `fastpaxos-live profile` on real cells."""

import json
import threading
from pathlib import Path
from xml.etree import ElementTree

import pytest
from tests.kit.programs import assert_one_line, run

from fastpaxos_live.ops.profile.measure import measure
from fastpaxos_live.testing import HOST, Cell, connect, free_ports

pytestmark = pytest.mark.unforked


@pytest.mark.long
def test_stages_of_a_cell_under_load_add_up(cell: Cell) -> None:
    master = cell.wait_ready()
    if cell.core == "python":
        assert_one_line(run("profile", f"{HOST}:{cell.ports[master]}"), 1, "no profile counters")
        return
    stop = threading.Event()

    def load() -> None:
        with connect(cell.ports[master]) as client:
            while not stop.is_set():
                client.set("key", "value")

    thread = threading.Thread(target=load)
    thread.start()
    try:
        done = run("profile", f"{HOST}:{cell.ports[master]}", "--seconds", 0.5, "--json")
    finally:
        stop.set()
        thread.join()
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert [replica["replica"] for replica in result["replicas"]][0] == result["master"] == f"r{master}"
    assert len(result["replicas"]) == 3
    for replica in result["replicas"]:
        shares = {row["stage"]: row["share"] for row in replica["stages"]}
        # A section that runs during a reading is missing at one end: the sum is not exactly the whole time.
        assert 0.8 < sum(shares.values()) < 1.2
        assert 0 < replica["busy_share"] < 1
        assert replica["rounds"] > 0 and replica["writer"]["groups"] > 0
        assert all(count > 0 for count in (*replica["calls"].values(), *replica["bytes"].values()))
        assert replica["distributions"]["durable_us"]["p50"] > 0
        assert_parts(replica["stages"], followed=replica["replica"] != result["master"])
    master_first, *others = result["replicas"]
    assert master_first["operations"] > 0
    assert_batches(master_first["distributions"], master_first["operations"])
    # Batches count where they were sealed.
    assert all(replica["distributions"]["replied_us"]["count"] == 0 for replica in others)


def assert_parts(stages: list[dict], followed: bool) -> None:
    found = {row["stage"]: {part["part"]: part for part in row["parts"]} for row in stages}
    # A follower learns from the master which entries are chosen; the master learns it from a follower or its own disk.
    assert {"recv", "apply"} <= found["peers"].keys() if followed else "recv" in found["clients"]
    assert any("apply" in parts for parts in found.values())
    for row in stages:
        assert 0 <= sum(part["share"] for part in row["parts"]) <= row["share"]


def assert_batches(found: dict, operations: int) -> None:
    waits = [found[name] for name in ("chosen_us", "replied_us")]
    sizes = [found[name] for name in ("batch_operations", "batch_bytes")]
    assert len({row["count"] for row in (*waits, *sizes)}) == 1
    # One client, which waits for each reply: every batch is one SET.
    assert sizes[0]["mean"] == sizes[0]["p99"] == 1
    assert sizes[0]["count"] == operations
    assert sizes[1]["p50"] > len("key" "value")
    assert 0 < waits[0]["mean"] <= waits[1]["mean"]


@pytest.mark.long
def test_started_cell_and_plot(tmp_path: Path) -> None:
    load = "--start", "--clients", 2, "--depth", 2
    done = run("profile", *load, "--seconds", 0.2, "--out", tmp_path / "stages.png")
    assert done.returncode == 0, done.stderr
    assert "(master)" in done.stdout and "(follower)" in done.stdout and "log writer" in done.stdout
    assert {"recv", "apply"} <= {line.split()[0] for line in done.stdout.splitlines() if line.startswith("  ")}
    assert "commit wait" in done.stdout and "operations per batch" in done.stdout
    assert (tmp_path / "stages.png").read_bytes().startswith(b"\x89PNG")


def test_a_replica_that_waits_is_idle(tmp_path):
    with Cell(tmp_path, replicas=1) as cell:
        [replica] = measure(f"{HOST}:{cell.ports[1]}", 0.3, None)["replicas"]
    shares = {row["stage"]: row["share"] for row in replica["stages"]}
    assert 0 < shares["outside"] < shares["idle"]


@pytest.mark.long
def test_the_flame_graph_of_a_real_master(tmp_path):
    done = run("profile", "--start", "--seconds", 3, "--flame", tmp_path / "master.svg")
    assert done.returncode == 0, done.stderr
    bars = ElementTree.parse(tmp_path / "master.svg").findall("{*}svg")
    names = {bar.findtext("{*}text") for bar in bars}
    wide = {bar.findtext("{*}text") for bar in bars if float(bar.get("width").rstrip("%")) > 10}
    assert {"compiled loop", "send"} <= names and not {"main", "serve", "uv_run", "_worker"} & wide
    assert any(name.startswith("writes and syncs") for name in names)


@pytest.mark.long
def test_a_running_cell_is_sampled_for_speedscope(tmp_path):
    with Cell(tmp_path, replicas=1) as cell:
        file = tmp_path / "master.json"
        done = run("profile", cell.addresses(), "--seconds", 0.1, "--sample-seconds", 1, "--flame", file, "--json")
    assert done.returncode == 0, done.stderr
    assert "samples of" in json.loads(done.stdout)["sampling"]["notes"][0]
    assert json.loads(file.read_text())["name"] == "r1, the master of cell test"


@pytest.mark.long
def test_errors_are_one_line(tmp_path: Path) -> None:
    assert_one_line(run("profile", "no/sense"), 2, "host:port")
    assert_one_line(run("profile", f"{HOST}:{free_ports(1)[0]}"), 1, "no replica answers")
    assert_one_line(run("profile", "--out", tmp_path / "stages.gif"), 2, ".png")
