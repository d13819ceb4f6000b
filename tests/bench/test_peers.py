"""The parts of `peers`: its loads, the choice of programs, the delay between replicas, and the tables of the docs."""

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pytest
from bench.load import generator
from bench.load.errors import LoadError
from bench.load.redis_benchmark import Shape
from bench.report import headlines, markdown, results
from bench.report.report import ReportError
from bench.runs import peers, workloads
from bench.systems import contestants, distance, programs
from bench.systems.contestants import Workload
from rich.console import Console
from tests.kit.programs import require_tool

from fastpaxos_live.testing import HOST, WAIT_S, connect, free_ports

SETS = Workload("SET", Shape(50, 1), 100)


def rounds(*rates: float) -> list[dict[str, float]]:
    return [{"rps": rate, "p50_ms": 1.0, "p99_ms": 2.0, "cpu_us": 3.0, "snapshots": 1} for rate in rates]


def sets_row() -> results.Row:
    found = {"compiled": (1300, 900, 1500), "redis alone": (800, 2000, 700), "valkey alone": (1000, 1000, 750)}
    found["compiled alone"] = (1500, 1500, 1500)
    return peers.row(SETS, {name: rounds(*rates) for name, rates in found.items()})


def test_the_readme_has_the_same_ratio_as_the_results():
    run = {"rows": [sets_row()], "settings": {"versions": {"redis alone": "Redis 8", "valkey alone": "Valkey 9"}}}
    ratios = [("SET 50 x 1, 100 B", 1.3, 0.9, 2.0)]
    assert [*headlines.of_peers(run)] == [("Redis 8 or Valkey 9, without replicas", ratios)]


def test_the_ratio_is_to_the_faster_of_redis_and_valkey() -> None:
    row = sets_row()
    assert row["faster"] == {"name": "valkey alone", "ratio": 1.3, "low": 0.9, "high": 2.0}
    assert row["alone"] == {"name": "valkey alone", "ratio": 1.5, "low": 1.5, "high": 2.0}
    assert (row["targets"], row["met"]) == ({workloads.FASTER: 1.2}, {workloads.FASTER: True})
    assert row["results"]["compiled"]["snapshots"] == 3


def test_loads_as_people_name_them() -> None:
    assert [str(one) for one in workloads.parse("set:4x1:1MiB, Get95:50 x 16,YCSB-A,GET:7x2:3k,SET:4x1:1m")] == [
        "95 % GET 50 x 16, 100 B", "YCSB A 50 x 1, 1000 B", "SET 4 x 1, 1 MiB", "GET 7 x 2, 3 KiB",
    ]  # fmt: skip
    assert len(workloads.parse("main")) == 11
    for wrong in ("", "PUT:1x1", "SET:0x1", "GET100:1x1", "SET:1x1:1G"):
        with pytest.raises(ValueError, match="expected main"):
            workloads.parse(wrong)


def test_rows_of_other_commands_can_be_named() -> None:
    for one in (*workloads.COMMANDS, *workloads.SCRIPTS):
        assert workloads.parse(f"{one.name.partition(',')[0]}:{one.shape}") == [one]


@pytest.mark.parametrize(("name", "delay_ms", "why"), [("floor", 1, "no --delay"), ("valkey", 0, "not installed")])
def test_nothing_starts_without_a_system_to_compare_with(name, delay_ms, why, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(peers.etcd, "find", lambda *_: None)
    monkeypatch.delattr(results, "workspace")
    with pytest.raises(LoadError, match=why):
        peers.run(1, 0.05, peers.LOADGEN, 3, [name], Console(quiet=True), [SETS], peers.Setup(delay_ms))


def test_the_sources_of_the_loads_are_named() -> None:
    peer = contestants.Peer("cell", lambda *_: {}, "", "", "loadgen")
    hset, anew = workloads.parse("HSET:50x1,connect:50x1")
    assert peers._sources(peer, {SETS: [peer], hset: [peer]}) == "loadgen"
    assert peers._sources(peer, {SETS: [peer], anew: [peer]}) == "loadgen; redis-benchmark for connect, GET, close"
    assert peers._sources(peer, {SETS: [], workloads.JOBS: [peer]}) == "BullMQ for BullMQ jobs"


def test_skewed_keys_follow_zipf() -> None:
    shares = np.bincount(np.frombuffer(generator.skewed(1000, 0.99), np.uint32)) / generator.SKEWED_SAMPLES
    assert len(shares) == 1000
    assert shares == pytest.approx(shares[0] * np.arange(1, 1001) ** -0.99, rel=0.01)


@pytest.mark.long
def test_the_generator_draws_skewed_keys(tmp_path: Path) -> None:
    require_tool("redis-server")
    with contestants.redis_server(tmp_path / "redis", "--appendonly", "no") as port, connect(port) as client:
        found = generator.measure(port, generator.Load(Shape(10, 100), zipf=2), 0.05)
        assert client.exists(generator.KEY % 0) and client.dbsize() < found.answered / 10


def test_the_newest_program_of_the_right_product_is_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    said = {"a": "Redis server v=8.8.0 sha=1", "b": "Valkey server v=9.1.0", "c": "Redis server v=8.10.1", "d": ""}
    for folder, text in said.items():
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "redis-server").write_text(f"#!/bin/sh\necho {text}\n")
        (tmp_path / folder / "redis-server").chmod(0o755)
    monkeypatch.setenv("PATH", os.pathsep.join(str(tmp_path / folder) for folder in said))
    assert str(programs.find("Redis", "redis-server")) == "Redis 8.10.1"
    assert str(programs.find("Redis", "redis-server", str(tmp_path / "a"))) == "Redis 8.8.0"
    assert programs.find("Valkey", "valkey-server") is None
    with pytest.raises(LoadError, match="is not Redis: `--version` gives Valkey"):
        programs.find("Redis", "redis-server", str(tmp_path / "b"))


def test_a_delayed_link_carries_all_bytes_and_their_end() -> None:
    data = np.random.default_rng(1).bytes(8 << 20)  # more than the sockets hold
    with (
        socket.create_server((HOST, 0)) as listener,
        distance.far_ports([listener.getsockname()[1], *free_ports(1)], 20) as (port, nowhere),
        socket.create_connection((HOST, port), WAIT_S) as here,
        listener.accept()[0] as there,
        ThreadPoolExecutor(1) as pool,
    ):
        began = time.monotonic()
        here.sendall(b"?")
        there.sendall(there.recv(1))
        assert here.recv(1) == b"?" and time.monotonic() - began >= 0.02
        pool.submit(lambda: (here.sendall(data), here.shutdown(socket.SHUT_WR))).result(WAIT_S)
        with there.makefile("rb") as received:
            assert received.read() == data
        with socket.create_connection((HOST, nowhere), WAIT_S) as refused:
            assert refused.recv(1) == b""


def test_only_marked_tables_of_a_page_change(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    text = "a\n<!-- bench: one -->\n{}<!-- end -->\nb\n<!-- bench: two -->\nold\n<!-- end -->\n"
    page.write_text(text.format(""))
    for table in ("first", r"second \1"):
        assert markdown.put(page, {"one": table}) == ["two"]
        assert page.read_text() == text.format(f"{table}\n")
    page.write_text("a\n")
    with pytest.raises(ReportError, match="no place is marked"):
        markdown.put(page, {})


@pytest.mark.parametrize(("others", "shown"), [(1, 2), (30, 1)])
def test_the_picture_of_ratios_leaves_out_loads_only_if_there_are_many(others: int, shown: int) -> None:
    loads = ["HSET 50 x 1", *(f"script {number}" for number in range(others))]
    settings = {
        "replicas": 3, "rounds": 3, "guarantees": dict.fromkeys(sets_row()["results"]),
        "versions": {"redis alone": "Redis 8.8.0", "valkey alone": "Valkey 9.1.0"},
    }  # fmt: skip
    picture = markdown._ratios_picture({"settings": settings, "rows": [sets_row() | {"load": one} for one in loads]})
    assert {label.partition(":")[0] for label in picture.labels} == set(loads[:shown])


@pytest.mark.long
def test_the_table_and_the_picture_of_the_readme(tmp_path: Path) -> None:
    machine = {"processors": 2, "processor": "a fast one", "file_system": "ext4", "fdatasync_us_p50": 130}
    settings = {
        "replicas": 3, "rounds": 3, "seconds": 2, "guarantees": dict.fromkeys(sets_row()["results"]),
        "versions": {"redis alone": "Redis 8.8.0", "valkey alone": "Valkey 9.1.0"}, "skipped": {}, "skipped_loads": {},
        "load": dict.fromkeys(sets_row()["results"]),
    }  # fmt: skip
    facts = results.Facts(machine, "", "2026-01-01T10:00:00+00:00")
    results.save(results.result("peers", facts, settings, [sets_row()]), tmp_path)
    made = markdown.make([tmp_path], tmp_path)
    assert "| Valkey 9.1 | cell of 1 | cell of 1 / the faster (range) |" in made["throughput"]
    assert "| 1.50 (" in made["throughput"] and "| 1.30 (" in made["throughput"]
    assert (tmp_path / "throughput.png").read_bytes().startswith(b"\x89PNG")
