"""The tools and the Python clients, when a cell has a witness and they are given its address."""

import asyncio
import json
import re
import signal
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
import redis
import yaml
from tests.kit import clusters
from tests.kit.programs import assert_one_line, command
from tests.kit.programs import run as run_apart

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.testing import HOST, WAIT_S, Cell, connect, free_ports, listens, wait_until

W = 3


def at(cell: Cell, *ids: int) -> str:
    return ",".join(f"{HOST}:{cell.ports[i]}" for i in ids)


def await_health(cell: Cell) -> None:
    assert run(["status", "--wait", str(WAIT_S), at(cell, W)]) == 0


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp("witness"), 3, witnesses=[W]) as cell:
        await_health(cell)
        yield cell


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Cell]:
    with Cell(tmp_path / "cell", 3, witnesses=[W]) as cell:
        await_health(cell)
        yield cell


class Tool:
    """Runs a command that must succeed, and returns its output."""

    def __init__(self, capture: pytest.CaptureFixture[str]) -> None:
        self._capture = capture

    def __call__(self, *words: object) -> str:
        self._capture.readouterr()
        code, said = run([*map(str, words)]), self._capture.readouterr()
        assert code == 0, said
        return said.out

    def json(self, *words: object) -> Any:
        return json.loads(self(*words, "--json"))


@pytest.fixture
def tool(capfd: pytest.CaptureFixture[str]) -> Tool:
    return Tool(capfd)


@contextmanager
def running(*words: object) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command(*words), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)


def test_init_marks_the_witness_and_keeps_it_from_clients(tmp_path: Path, tool: Tool) -> None:
    said = tool("init", "--out", tmp_path / "a", "--deploy", "--witness", "w", "a=db1", "w=small", "b=db2")
    assert "only db1:7001,db2:7001" in said
    assert [each.witness for each in load_config(tmp_path / "a/cell.toml").replicas] == [False, True, False]
    assert "small" not in (tmp_path / "a/deploy/haproxy.cfg").read_text()
    assert "small" in (tmp_path / "a/deploy/prometheus.yaml").read_text()

    tool("init", "--out", tmp_path / "b", "--kubernetes", "shop", "--cells", 3, "--witness", "witness-0")
    values, last = yaml.safe_load((tmp_path / "b/kubernetes/values.yaml").read_text()), tmp_path / "b/cell-3.toml"
    assert (values["replicas"], values["witness"], load_config(last).prefer) == (2, {"replicas": 1}, "cell-3-0")
    assert [each.client.host for each in load_config(last).replicas if each.witness] == [
        "cell-3-witness-0.witnesses.shop.svc"
    ]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("init a=db1 b=db2 c=db3 --witness b,c --out", "fewer than a majority"),
        ("init a=db1 b=db2 c=db3 --witness d --out", "no replica is called 'd'"),
        ("init --kubernetes shop --witness witness-0 --witness witness-1 --out", "fewer than a majority"),
        ("init --kubernetes shop --witness w --out", "are called witness-0"),
        ("up --witness --replicas 1 --data", "fewer than a majority"),
    ],
)
def test_a_wrong_witness_is_refused_before_any_file_is_written(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], line: str, message: str
) -> None:
    assert run([*line.split(), str(tmp_path / "new")]) == 2
    (said,) = capsys.readouterr().err.splitlines()
    assert message in said and not (tmp_path / "new").exists()


@pytest.mark.long
def test_reports_show_the_witness_and_blame_it_for_nothing(shared: Cell, tool: Tool) -> None:
    witness, name = at(shared, W), shared.name_of(W)
    with Client(witness) as client:
        client.set("counted", 1)
    assert tool.json("snapshot", witness)["replica"] == name
    report = tool.json("status", "--wait", WAIT_S, witness)
    assert (report["problems"], report["hints"], report["failures_tolerated"]) == ([], [], 1)
    assert [(row["witness"], row["keys"] is None, row["copy_age_s"] is None) for row in report["replicas"]] == [
        (False, False, True),
        (False, False, True),
        (True, True, False),
    ]
    assert re.search(rf"^{name} .* witness .* ago$", tool("status", witness), re.M)
    doctor = json.loads(run_apart("doctor", "--json", witness).stdout)
    assert {check["name"] for check in doctor["checks"] if check["result"] == "failed"} <= {"hosts", "disks"}
    assert re.search(rf"^{name} .*, witness", tool("member", "list", witness), re.M)
    assert [row.get("witness") for row in tomllib.loads(tool("member", "list", witness, "--toml"))["replica"]] == [
        None,
        None,
        True,
    ]
    assert_one_line(run_apart("member", "transfer", witness, name, "--dry-run"), 1, "witness")
    with urlopen(f"http://{report['replicas'][2]['admin']}/status") as reply:
        assert json.load(reply)["copied_at"]


@pytest.mark.long
@pytest.mark.long
def test_status_shows_how_far_the_master_and_the_witness_have_run_ahead(own: Cell) -> None:
    master = own.master()
    follower = 3 - master
    own.pause(follower)
    client = own.client(master)
    for _ in range(50):
        client.incr("counter")
    report = json.loads(run_apart("status", "--json", at(own, master)).stdout)
    own.resume(follower)
    assert report["replicas"][follower - 1]["lag"] >= 50


def test_tools_go_on_to_a_full_replica(shared: Cell, tool: Tool, tmp_path: Path) -> None:
    witness, file = at(shared, W), tmp_path / "backup.fpl"
    with Client(witness) as client:
        client.flushall()
        client.mset({"a": "first", "b": "second"})
        assert tool.json("backup", witness, file)["keys"] == 2
        assert "second" in tool("export", at(shared, W, 1))
        tool("compare", file, witness)
        tool("compare", f"redis://{witness}", file)
        client.flushall()
        assert "FLUSHALL" in tool("deletions", witness).upper()
        tool("import", file, witness)
        assert client.get("b") == b"second"
        instance = tool.json("status", witness)["replicas"][shared.master() - 1]["instance_committed"]
        client.delete("a")
        tool("undo", witness, "--before", instance + 1)
        assert client.get("a") == b"first"
    tool("config", "set", witness, "fsync=always")
    tool("upgrade", "status", witness)
    tool("profile", witness, "--seconds", "0.2")
    with running("archive", witness, tmp_path / "archive"):
        wait_until(lambda: "second" in run_apart("export", tmp_path / "archive").stdout, "an archive")
    (port,) = free_ports(1)
    with running("proxy", witness, "--bind", HOST, "--port", port):
        wait_until(lambda: listens(port), "the proxy")
        with connect(port) as client:
            assert client.get("a") == b"first"


def transaction(client: Any) -> Any:
    with client.pipeline() as pipeline:
        pipeline.watch("n")
        pipeline.multi()
        return pipeline.incr("n").execute()[0]


def selecting(client: Any, is_atomic: bool) -> Any:
    return client.pipeline(is_atomic).ping().select(0).incr("n").execute()[2]  # no MultiOp can have these


def watched(client: Any) -> Any:
    changes = client.watch("n")
    count = client.incr("n")
    assert next(changes).key == b"n"
    return count


@pytest.mark.long
@pytest.mark.parametrize(
    "add",
    [
        lambda client: client.incr("n"),
        lambda client: client.eval("return redis.call('incr', KEYS[1])", 1, "n"),
        lambda client: client.pipeline().incr("n").execute()[0],
        transaction,
        watched,
        lambda client: selecting(client, True),
        lambda client: selecting(client, False),
    ],
)
def test_a_client_leaves_a_witness_and_executes_once(shared: Cell, add: Any) -> None:
    with Client(at(shared, W)) as client:
        client.delete("n")
    with Client(at(shared, W)) as client:
        assert add(client) == 1
        client._seed.address, client._seed._master = at(shared, W), ""  # as when it looks for a new master
        assert add(client) == 2


@pytest.mark.long
def test_clients_that_know_only_the_witness_follow_a_failover(own: Cell) -> None:
    async def heard(subscriber: Any, client: Any) -> bool:
        while not await subscriber.get_message(timeout=WAIT_S):
            pass
        await client.publish("news", "async")
        return bool((await subscriber.get_message(timeout=WAIT_S))["data"] == b"async")

    async def use() -> None:
        async with AsyncClient(at(own, W), db=1) as client, client.pubsub() as subscriber:
            await subscriber.subscribe("news")
            assert await heard(subscriber, client)
            assert await client.pipeline().incr("n").execute() == [1]
            own.kill(own.master())
            assert await heard(subscriber, client)
            assert await client.incr("n") == 2

    with Client(at(own, W)) as client, closing(client.pubsub()) as subscriber:
        subscriber.subscribe("own")
        assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
        asyncio.run(use())
        assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
        client.publish("own", "sync")
        assert subscriber.get_message(timeout=WAIT_S)["data"] == b"sync"
    own.kill(own.master())
    assert_one_line(run_apart("export", at(own, W)), 1, "is a witness", "no full replica answers")


@pytest.mark.long
def test_a_cell_is_recovered_from_its_witness(own: Cell, tool: Tool) -> None:
    with Client(at(own, W)) as client:
        client.set("in the copy", 1)
        tool("snapshot", at(own, W))
        client.set("in the log", 2)
    own.wait_equal()
    own.kill(1, 2, W)
    assert tool.json("recover", own.data(W), "--witness") == tool.json("recover", own.data(W))
    tool("verify", own.data(W))
    assert "must start as a full replica" in tool("recover", own.data(W), "--witness", "--yes")
    own.witnesses.clear()
    own.start(W)
    with Client(at(own, W)) as client:
        assert client.mget("in the copy", "in the log") == [b"1", b"2"]


@pytest.mark.long
def test_up_runs_a_witness_that_follows_a_restore_of_the_others(tmp_path: Path, tool: Tool) -> None:
    data, file = tmp_path / "cell", tmp_path / "backup.fpl"
    port = free_ports(3, (0, 1000, 2000))[0]

    @contextmanager
    def up() -> Iterator[redis.Redis]:
        with running("up", "--witness", "--data", data, "--port", port) as process:
            assert process.stdout is not None
            ready = next(line for line in process.stdout if line.startswith("ready: "))
            assert ready == f"ready: {HOST}:{port},{HOST}:{port + 1}\n"
            assert tool.json("status", "--wait", WAIT_S, f"{HOST}:{port}")["replicas"][2]["witness"]
            with Client(f"{HOST}:{port + 2}") as client:
                yield client

    with up() as client:
        client.set("k", "old")
        tool("backup", f"{HOST}:{port + 2}", file)
        client.set("k", "new")
    for names in ("r1", "r2"), ("r1", "r2", "r3"):  # the chart restores no witness
        generation = 10**13 + len(names)
        for name in names:
            tool(
                "restore",
                file,
                "--config",
                data / "cell.toml",
                "--name",
                name,
                "--discard-newer",
                "--generation",
                generation,
            )
        with up() as client:
            assert client.getset("k", "new") == b"old"


@pytest.mark.long
def test_a_witness_joins_in_the_place_of_a_follower(tmp_path: Path, tool: Tool) -> None:
    with Cell(tmp_path, 3) as cell:
        cell.witnesses.add(4)
        (new,) = cell.join()
        cell.member("replace", cell.name_of(1 + cell.master() % 3), cell.name_of(new))
        rows = tool.json("status", "--wait", WAIT_S, at(cell, new))["replicas"]
        assert [row["name"] for row in rows if row["witness"] and row["voting"]] == [cell.name_of(new)]


@pytest.mark.long
def test_a_cluster_is_made_and_used_through_witnesses(tmp_path: Path, tool: Tool) -> None:
    with clusters.cells(tmp_path, 2, 3, {"cluster": True}, witnesses=[W]) as (one, other):
        tool("cluster", "add", at(one, W), at(other, W))
        with Client(at(one, W)) as client:
            for n in range(20):
                client.set(f"k{n}", n)
            before = clusters.slots_of(one)
            tool("cluster", "move", at(one, W), min(clusters.slots_of(other)))
            assert len(clusters.slots_of(one) - before) == 1
            assert client.dbsize() == 20
        cluster = tool.json("status", "--wait", WAIT_S, at(other, W))["cluster"]
        assert (len(cluster["cells"]), cluster["problems"]) == (2, [])
        assert {cause["kind"] for cause in cluster["causes"]} <= {"crowded"}
        assert tool.json("backup", at(one, W), tmp_path / "backup")["keys"] == 20
        tool("compare", tmp_path / "backup", at(other, W))
        assert len(tool.json("config", "get", at(one, W))["cells"]) == 2
