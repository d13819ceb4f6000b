"""Starting and watching a cluster: `init --cells`, `up --cells`, `status`, `doctor` and /status."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack, closing

import pytest
import redis
from tests.cell.test_up import Up, ports_of_up
from tests.kit import clusters
from tests.kit.clusters import waiting_cells
from tests.kit.programs import assert_one_line, command
from tests.kit.programs import run as run_process

from fastpaxos_live.cli.application import run
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.ops.cluster.overview import _of_masters
from fastpaxos_live.ops.cluster.survey import Reading
from fastpaxos_live.ops.remote.query import Member, fetch
from fastpaxos_live.testing import HOST, WAIT_S, Cell, listens, wait_until
from fastpaxos_live.text import Address

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return %d end)"


@pytest.fixture
def ask(capsys):
    """Return a function that runs a command, and returns its JSON, or with `text` its output."""

    def ask(*words, code=0, text=False):
        capsys.readouterr()
        got = run([*map(str, words), *["--json"] * (not text)])
        out, err = capsys.readouterr()
        assert code in (got, None), out + err
        return out + err if text else json.loads(out)

    return ask


def kinds(result):
    return {(cause["kind"], *cause["cells"]) for cause in result["cluster"]["causes"]}


def results(result):
    return {check["name"]: check["result"] for check in result["checks"]}


# --- init
def test_init_writes_cells_that_share_machines(ask, tmp_path):
    out = tmp_path / "out"
    said = ask("init", "--cells", 4, "--out", out, "--data", "/data", "a=db1", "b=db2", "c=db3", text=True)
    assert said.count("fastpaxos-live serve") == 12
    assert f"cluster add db1:7001 db1:7002 db1:7003 db1:7004 --config {out}/cell-1.toml\n" in said
    assert sorted(os.listdir(out)) == [*(f"cell-{n}.toml" for n in range(1, 5)), "password", "secret"]
    cells = [load_config(out / f"cell-{n}.toml") for n in range(1, 5)]
    assert len({cell.id for cell in cells}) == 4
    assert [(cell.name, cell.cluster, cell.prefer, cell.cells_per_machine) for cell in cells] == [
        (f"fastpaxos-{n}", True, name, 4) for n, name in enumerate("abca", 1)]
    assert [str(cell.replicas[2].data) for cell in cells] == [f"/data/cell-{n}" for n in range(1, 5)]
    for again in (["--cells", 5], []):
        assert "never overwritten" in ask("init", *again, "--out", out, "a=db1", code=1, text=True)


@pytest.mark.parametrize(("replicas", "clients", "sharing"), [
    ("a=localhost b=127.0.0.1", ["localhost:7003", "127.0.0.1:7004"], 2),
    ("a=db{cell}a b=db{cell}b", ["db2a:7001", "db2b:7001"], 1),
    ("a=db:7000 b=db:8001", ["db:7002", "db:8003"], 2),
])  # fmt: skip
def test_init_gives_each_cell_free_ports(ask, tmp_path, replicas, clients, sharing):
    second = ask("init", "--cells", 2, "--out", tmp_path, *replicas.split())["cells"][1]
    assert [replica["client"] for replica in second["replicas"]] == clients
    assert load_config(tmp_path / "cell-2.toml").cells_per_machine == sharing


@pytest.mark.parametrize(("words", "message"), [
    (["--id", "5", "a=db"], "--id is for one cell"), (["a=db:63535"], "cell 2 would need the port 63536"),
    (["--data", "", "a=db"], "--data"), (["a=db{n}"], "db{n}"), (["--cell", "n" * 64, "a=db"], "--cell"),
])  # fmt: skip
def test_init_refuses_bad_input_and_writes_nothing(ask, tmp_path, words, message):
    assert message in ask("init", "--cells", 2, "--out", tmp_path / "out", *words, code=2, text=True)
    assert os.listdir(tmp_path) == []


def test_init_gives_each_machine_only_its_own_key(ask, tmp_path):
    said = ask("init", "--cells", 2, "--tls", "--out", tmp_path, "a=db1", "b=db2", "c=db3", text=True)
    assert said.count("scp") == 3 and "--config b/cell-2.toml --name b" in said
    own = tmp_path / "machines/b"
    assert sorted(str(path.relative_to(own)) for path in own.rglob("*.*")) == [
        "cell-1.toml", "cell-2.toml", "tls/ca.crt", "tls/replica-b.crt", "tls/replica-b.key"]


def test_the_directory_of_a_cluster_stands_for_no_cell(ask, tmp_path):
    ask("init", "--cells", 2, "--out", tmp_path, f"a={HOST}:{ports_of_up(2)}")
    assert f"such as {tmp_path / 'cell-1.toml'}" in ask("status", "--config", tmp_path, code=2, text=True)


@pytest.mark.long
def test_the_commands_of_init_make_a_cluster_with_tls(ask, tmp_path):
    out = tmp_path / "my cluster"
    said = ask("init", "--cells", 2, "--tls", "--out", out, f"a={HOST}:{ports_of_up(2)}", text=True)
    *serves, join, status = map(shlex.split, re.findall(r"fastpaxos-live ([^#`\n]+)", said))
    with ExitStack() as stack:
        for serve in serves:
            stack.callback(stack.enter_context(subprocess.Popen(command(*serve))).terminate)
        for number in 1, 2:
            waiting = ask("status", "--wait", WAIT_S, "--config", out / f"cell-{number}.toml")
            assert kinds(waiting) == {("no_map", f"fastpaxos-{number}")}
        ask(*join)
        cluster = ask(*status)["cluster"]
        assert (cluster["slots_served"], cluster["causes"], cluster["compared"]) == (16384, [], ["functions", "users"])


# --- status and doctor
def test_status_and_doctor_follow_a_cluster(ask, tmp_path):
    with waiting_cells(tmp_path, 2, prefer="r1") as (first, second):
        address, admin = first.addresses(), Address(HOST, first.admin_ports[1])
        assert kinds(ask("status", "--check", address)) == {("no_map", "c1")}
        assert fetch(admin, "/status")["cluster"] is None
        first.client(1).execute_command("ACL", "SETUSER", "app", "on", ">one", ">two", "~k*", "+@read", "-keys")
        clusters.tool("add", first, second)
        second.client(1).set(clusters.key_in(clusters.slots_of(second)), "v")
        wait_until(lambda: ask("status", address)["cluster"]["cells"][0]["phase"] == "idle", "the sweep")

        result = ask("status", address)
        assert (result["cluster"]["health"], kinds(result)) == ("healthy", set())
        assert [(cell["name"], cell["slots"], cell["keys"], cell["master"]) for cell in result["cluster"]["cells"]] == [
            ("c1", [[0, 8191]], 0, "r1"), ("c2", [[8192, 16383]], 1, "r1")]
        assert re.search(r"^c2 +healthy +8192 +8192-16383 +1 +\S+ KiB +r1 ", ask("status", address, text=True), re.M)
        known = fetch(admin, "/status")["cluster"]
        assert known["id"] == result["cluster"]["id"] and "key" not in json.dumps(known)
        assert [cell["members"][0]["admin"] for cell in known["cells"]] == [
            f"{HOST}:{cell.admin_ports[1]}" for cell in (first, second)]

        for number, cell in enumerate((first, second)):
            cell.client(1).function_load(LIBRARY % number)
        second.client(1).execute_command("ACL", "DELUSER", "app")
        said = ask("doctor", address, code=1, text=True)
        assert "the library lib differs between c1 and c2" in said and "the user app is missing in c2" in said

        second.pause(1)
        began, result = time.monotonic(), ask("status", address)
        assert time.monotonic() < began + WAIT_S / 3
        assert (result["health"], result["cluster"]["health"]) == ("healthy", "unavailable")
        assert kinds(result) == {("cell_silent", "c2")} and result["cluster"]["cells"][1]["slot_count"] == 8192
        second.resume(1)


@pytest.mark.long
def test_findings_tell_cells_of_one_name_apart_and_name_a_full_one(ask, tmp_path):
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(Cell(tmp_path / f"c{n}", 1, settings={"id": n, "cluster": True})) for n in (1, 2))
        clusters.tool("add", first, second)
        second.client(1).set(clusters.key_in(clusters.slots_of(second)), bytes(3 << 20))
        second.client(1).config_set("maxmemory", 2 << 20)
        first.client(1).function_load(LIBRARY % 1)
        said = ask("doctor", first.addresses(), code=1, text=True)
        assert f"the library lib is missing in test ({second.addresses()})" in said
        assert f"cell test ({second.addresses()}): the data takes over 90 %" in said
        assert ask("doctor", second.addresses(), code=1, text=True).count("the data takes over 90 %") == 1


@pytest.mark.long
def test_settings_and_a_user_who_may_only_ask_for_info(ask, tmp_path, monkeypatch):
    with clusters.cells(tmp_path, 2, settings={"prefer": "007"}) as made:
        assert "cluster" not in ask("status", made[0].addresses()) | fetch(
            Address(HOST, made[0].admin_ports[1]), "/status")
        made[0].client(1).execute_command("ACL", "SETUSER", "viewer", "on", ">Passw0rd", "+info")
        clusters.tool("add", *made)
        monkeypatch.setenv("FASTPAXOS_USER", "viewer")
        monkeypatch.setenv("FASTPAXOS_PASSWORD", "Passw0rd")
        result = ask("doctor", made[0].addresses(), code=1)
        assert kinds(result) == {(kind, name) for kind in ("prefer", "unguarded") for name in ("c1", "c2")}
        assert results(result).items() >= {"slots": "ok", "users": "unknown", "settings": "failed"}.items()


@pytest.mark.long
def test_another_cell_loses_its_tolerance_and_then_its_master(ask, tmp_path):
    with waiting_cells(tmp_path, 2, replicas=3) as (first, second):
        clusters.tool("add", first, second)
        for kind in ("cell_degraded", "cell_no_master"):
            second.kill(second.running()[0])
            wait_until(lambda kind=kind: kinds(ask("status", first.addresses())) == {(kind, "c2")}, kind)
        assert "cell c2 has no master, so 8192 slots are not served" in ask("status", first.addresses(), text=True)
        assert ("cell_no_master", "c2") in kinds(ask("status", second.addresses()))


@pytest.mark.long
def test_a_move_shows_its_progress(ask, tmp_path):
    with clusters.cells(tmp_path, 2) as (first, second):
        fill = "for n = 1, 10000 do redis.call('SET', ARGV[1] + n, string.rep('v', 100)) end"
        for begin in range(0, 200_000, 10_000):  # on a slow machine, one script would exceed its time
            first.client(1).eval(fill, 0, begin)
        with subprocess.Popen(command("cluster", "add", "--yes", first.addresses(), second.addresses())) as tool:
            lines = ""
            while tool.poll() is None:
                lines += ask("status", second.addresses(), text=True)
        assert re.search(r"c2 copies 8192 slots \(8192-16383\) from c1: [\d,]+ keys", lines)
        assert "c1 sends keys" in lines and "no cell has" not in lines


@pytest.mark.parametrize(("masters", "crowded"), [("aab", ["a has 2 of 3 masters, and c has 0"]), ("abca", [])])
def test_crowded_masters(masters, crowded):
    def reading(master):
        info = {"cell_id": "1", "replica_role": "master", "serving": 1, "sequence_number": 1}
        members = [Member(host, Address(host, 7001), "", "") for host in "abc"]
        return Reading("1", "c", members, [info if host == master else None for host in "abc"])

    assert [cause["text"] for cause in _of_masters([*map(reading, masters)])] == crowded


# --- up
def slot_counts(ask, port):
    return {cell["name"]: cell["slot_count"] for cell in ask("status", f"{HOST}:{port}")["cluster"]["cells"]}


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.long)])
def test_up_joins_its_cells_once(ask, tmp_path, restarts):
    port = ports_of_up(2)
    with closing(Up("--cells", 2, "--replicas", 1, "--port", port, "--data", tmp_path)) as up:
        assert up.wait_ready() == f"ready: {HOST}:{port},{HOST}:{port + 1}"
        with redis.RedisCluster(HOST, port) as client:
            client.mset_nonatomic({"a": 1, "b": 2})
        clusters.tool("move", f"{HOST}:{port + 1}", "0-191")
        assert up.finish(signal.SIGINT) == 0
    assert not listens(port) and not listens(port + 1)
    if not restarts:
        return
    with closing(Up("--data", tmp_path)) as up:
        up.wait_ready()
        assert slot_counts(ask, port) == {"local-1": 8000, "local-2": 8384}
        with redis.RedisCluster(HOST, port) as client:
            assert client.mget_nonatomic("a", "b") == [b"1", b"2"]


@pytest.mark.long
@pytest.mark.parametrize("sign", ["cluster.toml.new", "cell-1/r1.log", "cluster.log"])
def test_up_completes_an_interrupted_first_start(ask, tmp_path, sign):
    port = ports_of_up(2)
    with closing(Up("--cells", 2, "--replicas", 1, "--port", port, "--data", tmp_path)) as up:
        wait_until((tmp_path / sign).exists, sign)
        up.finish(signal.SIGINT)
    with closing(Up("--data", tmp_path)) as up:
        up.wait_ready()
        assert slot_counts(ask, port) == {"local-1": 8192, "local-2": 8192}


@pytest.mark.long
def test_up_refuses_what_does_not_fit(tmp_path):
    port, data = ports_of_up(2), tmp_path / "data"
    with closing(Up("--cells", 2, "--replicas", 1, "--port", port, "--data", data)) as up:
        up.wait_ready()
        assert_one_line(run_process("up", "--data", data / "cell-1"), 1, "another `up`")
        taken = run_process("up", "--cells", 2, "--replicas", 1, "--port", port, "--data", tmp_path / "other")
        assert_one_line(taken, 1, str(port), "in use")
    assert_one_line(run_process("up", "--cells", 3, "--data", data), 2, "--cells 2, not 3")
    assert_one_line(run_process("up", "--cells", 2, "--data", data / "cell-1"), 1, "has a single cell")
    assert_one_line(run_process("up", "--cells", 2, "--data", tmp_path), 1, "neither empty")
    (data / "cluster.toml").write_text("ids = 5")
    assert_one_line(run_process("up", "--data", data), 2, "cluster.toml", "ids")


@pytest.mark.long
def test_a_wiped_cell_and_a_restored_one(ask, tmp_path):
    port, data = ports_of_up(2), tmp_path / "data"
    first, second = f"{HOST}:{port}", f"{HOST}:{port + 1}"
    with closing(Up("--cells", 2, "--replicas", 1, "--port", port, "--data", data)) as up:
        up.wait_ready()
    shutil.rmtree(data / "cell-2")
    with closing(Up("--data", data)) as up:
        up.wait_ready()
        assert kinds(ask("status", first)) == {("wiped", "local-2")}
        wait_until(lambda: "cell local-2 has lost its data" in "".join(up.lines), "the line of `up`")
        clusters.tool("repair", first, second, "--accept-loss")
        wait_until(lambda: not kinds(ask("status", first)), "the repair")
        shutil.copytree(data / "cell-2/r1", tmp_path / "old")  # it is idle
        clusters.tool("move", second, "0-99")
    shutil.rmtree(data / "cell-2/r1")
    (tmp_path / "old").rename(data / "cell-2/r1")
    assert run_process("recover", data / "cell-2/r1", "--yes").returncode == 0
    with closing(Up("--data", data)) as up:
        up.wait_ready()
        for address in first, second:
            result = ask("doctor", address, code=1)
            assert kinds(result) == {("suspended", "local-2"), ("unowned",)} and results(result)["slots"] == "failed"
        assert fetch(Address(HOST, port + 2001), "/status")["ready"]
