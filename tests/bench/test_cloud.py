"""The loads of `peers` reach each system as their names say: by which program, from which zone, and through what."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from bench.load import bullmq, callers, redis_benchmark
from bench.load.errors import LoadError
from bench.report import results
from bench.runs import peers, workloads
from bench.systems import contestants, distance, routes
from rich.console import Console
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.queues.test_queues import installed

from fastpaxos_live.testing import connect

MASTER, NEAR, OTHER = 1, 2, 3
FAR = 100  # is added to a port that is reached with the delay
WINDOW_S = 0.05


def test_the_cloud_has_each_load_directly_and_through_the_proxy() -> None:
    direct = "GET50:1x2000:5,GET:1x1:zone,limiter:8x1,limiter:50x1,bullmq:8x1"
    assert workloads.parse(f"{direct},{direct.replace(',', ':proxy,')}:proxy") == workloads.parse("cloud")
    assert workloads.parse("cloud:proxy") == workloads.CLOUD[1::2]
    assert str(workloads.CLOUD[3]) == "GET 1 x 1, 100 B, other zone, proxy"
    assert len({*map(str, workloads.ALL)}) == len(workloads.ALL)
    for wrong in (":proxy", "GET:1x1:proxy:proxy", "GET:1x1:far"):
        with pytest.raises(ValueError, match="expected main"):
            workloads.parse(wrong)


@pytest.mark.parametrize(
    ("way", "members", "has_proxy", "reached"),
    [
        ("", [NEAR, MASTER, OTHER], True, MASTER),
        (":zone", [MASTER, NEAR, OTHER], True, NEAR),
        (":proxy", [NEAR, MASTER, OTHER], True, {MASTER, NEAR, OTHER}),
        (":zone:proxy", [MASTER, NEAR, OTHER], True, {FAR + MASTER, NEAR, FAR + OTHER}),
        (":zone:proxy", [MASTER, NEAR, OTHER], False, NEAR),
        (":zone:proxy", [MASTER], True, {FAR + MASTER}),
        (":zone:proxy", [], False, FAR + MASTER),
        (":proxy", [], False, MASTER),
    ],
)
def test_a_client_has_the_distance_to_all_servers_outside_of_its_zone(
    way: str, members: list[int], has_proxy: bool, reached: int | set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    @contextmanager
    def far_ports(ports: list[int], delay_ms: float) -> Iterator[list[int]]:
        yield [FAR + port for port in ports]

    @contextmanager
    def proxy(ports: Sequence[int]) -> Iterator[Any]:
        yield {*ports}

    monkeypatch.setattr(distance, "far_ports", far_ports)
    (load,) = workloads.parse(f"GET:1x1{way}")
    with ExitStack() as stack:
        route = routes.route(stack, 1, members, proxy if has_proxy else None)
        assert route(MASTER, load) == reached
        assert route(MASTER, load) is route(MASTER, load), "the next window meets the same proxy"


@pytest.mark.parametrize(("load", "why"), [("GET:1x1:zone", "need --delay"), ("bullmq:8x1", "needs Node.js")])
def test_a_load_that_can_not_run_says_why(load: str, why: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(bullmq, "missing", bullmq.missing.__wrapped__)  # without its cache
    monkeypatch.setattr(peers.etcd, "find", lambda *_: None)
    monkeypatch.delattr(results, "workspace")
    with pytest.raises(LoadError, match=why):
        peers.run(1, WINDOW_S, peers.LOADGEN, 3, [], Console(quiet=True), workloads.parse(load))


def test_systems_that_wait_for_replicas_take_the_loads_that_can_wait() -> None:
    system = contestants.Contestant("", lambda: 0)
    cell, waiting = (
        peers.resp_peer(system, lambda port, _: port, "", "", reads, peers.LOADGEN, wait)
        for reads, wait in (("linearizable", 0), ("", 1))
    )
    planned = peers.plan([cell, waiting], [])
    assert {one.command for one in workloads.CLOUD if waiting in planned[one]} == {"MIXED", "LIMITER"}


def test_one_generator_sends_all_commands_and_scripts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_tool("redis-server")
    monkeypatch.delattr(redis_benchmark, "measure")
    monkeypatch.setattr(contestants, "KEYS", 100)
    with contestants.redis_server(tmp_path / "redis", "--appendfsync", "no") as port, connect(port) as client:
        system = contestants.Contestant("redis", lambda: port)
        peer = peers.resp_peer(system, lambda port, _: port, "redis", "", "", peers.LOADGEN)
        for load in workloads.parse("commands,scripts,limiter:8x1"):
            if load.reconnects:
                continue
            peer.prepare(load)
            client.config_resetstat()
            sent = peer.measure(load, WINDOW_S)["requests"]
            name = "client|setname" if load.request[0] == "CLIENT" else load.request[0].lower()
            assert client.info("commandstats")[f"cmdstat_{name}"]["calls"] == sent, load
            assert name != "hset" or 50 < client.hlen("hash") <= 100
        client.config_resetstat()
        sent = peer.measure(*workloads.parse("GET:8x1:proxy"), WINDOW_S)["requests"]
        assert client.info("commandstats")["cmdstat_get"]["calls"] == sent + 8, "the first of each is not timed"


def test_a_read_from_another_zone_runs_through_a_real_proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(contestants, "KEYS", 100)
    with peers.our_cell(tmp_path / "cell", peers.LOADGEN, 1, delay_ms=1) as (peer,):
        for load in workloads.parse("GET:1x1:zone:proxy,limiter:8x1:proxy"):
            peer.prepare(load)
            found = peer.measure(load, WINDOW_S)
            assert found["requests"] and not found["misses"]
        assert len([*(tmp_path / "cell").glob("proxy-*.log")]) == 2


@pytest.mark.long
def test_all_rows_of_the_cloud_beside_another_version(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NODE_PATH", str(installed("bullmq") / "node_modules"))
    monkeypatch.setattr(bullmq, "missing", bullmq.missing.__wrapped__)
    require_tool("redis-server")
    setup = peers.Setup(delay_ms=1, against=str(ROOT))
    result = peers.run(1, WINDOW_S, peers.LOADGEN, 3, ["redis alone"], Console(quiet=True), workloads.CLOUD, setup)
    assert [row["load"] for row in result["rows"]] == [*map(str, workloads.CLOUD)]
    for row in result["rows"]:
        assert row["results"].keys() == {peers.OURS, peers.THAT, "redis alone"}
        assert all(figures["requests"] for figures in row["results"].values())
    assert f"other version: {ROOT.resolve()}" in [*peers.tables(result)]


@pytest.mark.parametrize("failure", [None, "Busy"])
def test_each_caller_of_a_library_has_one_value_under_way(failure: str | None) -> None:
    values: list[bytes] = []
    waiting: list[Callable[..., None]] = []

    def put(value: bytes, done: Callable[..., None]) -> None:
        values.append(value)
        waiting.append(done)
        assert len(waiting) <= 3 and len({*waiting}) == len(waiting)
        if len(values) == 3:  # all callers have begun
            while waiting:
                waiting.pop(0)("result", failure)

    found = callers.load(put, lambda _, failure: failure, 3, 16, 0.01)
    assert {*map(len, values)} == {callers.KEY_BYTES + 16}
    assert len({*values}) == min(len(values), redis_benchmark.KEYS)
    assert found.keys() == ({"error"} if failure else {"rps", "p50_ms", "p99_ms"})
