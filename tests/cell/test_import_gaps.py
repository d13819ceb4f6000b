"""Each way in from a running Redis names what its applications would miss in the cell."""

import json
from contextlib import ExitStack, suppress

import pytest
import redis
from tests.cell import test_moving_in
from tests.cell.test_moving_in import source

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate.follow import cutover
from fastpaxos_live.testing import HOST, Cell, free_ports, wait_until

running, here, imported = test_moving_in.running, test_moving_in.here, test_moving_in.imported  # fixtures

REQUIRE = "--require-compatible"
NAMED = "the source has run commands that the cell lacks: CLUSTER COUNTKEYSINSLOT (1x)\n"


def use_missing_command(ask):
    with suppress(redis.ResponseError):  # a server outside of a cluster refuses it, but counts the call
        ask("CLUSTER", "COUNTKEYSINSLOT", 1)


@pytest.fixture
def there(tmp_path):
    with source(tmp_path, "Redis 7", "--repl-diskless-sync-delay", "0") as (url, ask):
        ask("SET", "key", 1)
        yield url, ask


@pytest.mark.parametrize("way", ["", "--dry-run", "--follow", "--cutover", "--cutover --dry-run"])
def test_the_option_fails_before_any_change(imported, here, there, way):
    url, ask = there
    use_missing_command(ask)
    code, _, err = imported(url, REQUIRE, *way.split())
    assert code == 1 and err.count(NAMED) == 1
    assert here("DBSIZE") == 0 and here("SET", "a", 1) and ask("SET", "a", 1)


def test_import_and_compare_warn(running, imported, there, capsys):
    url, ask = there
    assert imported(url, REQUIRE)[::2] == (0, "")
    use_missing_command(ask)
    code, out, err = imported(url, "--json", "--strict")
    assert code == 0 and NAMED in err and json.loads(out)["missing_commands"] == {"cluster|countkeysinslot": 1}
    assert run(["import", url, "--dry-run"]) == 0 and NAMED in capsys.readouterr().err
    cell = f"{HOST}:{running.ports[1]}"
    for sides in (url, cell), (cell, url):
        assert run(["compare", *sides]) == 0 and NAMED in capsys.readouterr().err
    assert run(["compare", url, cell, REQUIRE]) == 1
    assert run(["compare", url, url, REQUIRE]) == imported("dump.rdb", REQUIRE)[0] == 2


@pytest.mark.long
def test_a_cutover_looks_again_before_it_closes_the_source(imported, there, monkeypatch):
    (url, ask), prepare = there, cutover._prepare
    with monkeypatch.context() as patch:
        patch.setattr(cutover, "_prepare", lambda *args: (prepare(*args), use_missing_command(ask)))
        code, _, err = imported(url, "--cutover", REQUIRE)
    assert code == 1 and NAMED in err and ask("SET", "a", 1)
    code, _, err = imported(url, "--cutover")
    assert code == 0 and err.count(NAMED) == 1


@pytest.mark.long
def test_a_higher_version(imported, here, tmp_path):
    with source(tmp_path, "Redis 8") as (url, _):
        code, out, err = imported(url, "--dry-run", "--json", REQUIRE)
        assert code == 1 and "and the cell reports 7.4.0" in err
        here("FPL.CONFIG", "SET", "redis-version", json.loads(out)["higher_version"]["source"])
        found = imported(url, REQUIRE)
        here("FPL.CONFIG", "RESET", "redis-version")
        assert found[::2] == (0, "")


@pytest.mark.long
def test_the_reads_of_a_replica_count(imported, there, tmp_path):
    url, ask = there
    with source(tmp_path, "Redis 7", "--replicaof", HOST, url.rpartition(":")[2]) as (_, replica):
        wait_until(lambda: b"state=online" in ask("INFO", "replication"), "the replica is online")
        assert imported(url, REQUIRE)[::2] == (0, "")
        use_missing_command(replica)
        assert NAMED in imported(url)[2]


@pytest.mark.long
def test_each_master_of_a_cluster_counts(imported, tmp_path):
    with ExitStack() as stack:
        buses, settings = free_ports(2), "--cluster-enabled yes --cluster-config-file {0} --cluster-port {0}"
        (url, first), (other, second) = (
            stack.enter_context(source(tmp_path, "Redis 7", *settings.format(bus).split())) for bus in buses
        )
        first("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        second("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        first("CLUSTER", "MEET", HOST, other.rpartition(":")[2], buses[1])
        wait_until(lambda: all(b"state:ok" in ask("CLUSTER", "INFO") for ask in (first, second)), "a whole cluster")
        use_missing_command(second)
        assert NAMED in imported(url)[2]
        assert imported(url, "--one-node", REQUIRE)[0] == 0


@pytest.mark.parametrize(
    "release", ["Redis 7", *(pytest.param(name, marks=pytest.mark.long) for name in ("Redis 8", "Valkey 9"))]
)
def test_commands_that_the_source_has_turned_off_are_named(imported, tmp_path, release):
    renamed = "--rename-command", "FLUSHALL", "", "--rename-command", "KEYS", "hidden"
    with source(tmp_path, release, *renamed) as (url, _):
        code, out, err = imported(url, "--json", "--strict", *[REQUIRE] * (release != "Redis 8"))
    assert code == 0 and json.loads(out)["disabled_commands"] == ["flushall", "keys"]
    assert "turned off or renamed FLUSHALL, KEYS" in err and "`ACL SETUSER NAME -flushall -keys`" in err


def test_other_protections_of_the_source_are_named(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "any")  # which a cell without a password takes
    with source(tmp_path, "Redis 7") as (url, ask), Cell(tmp_path / "cell", 1, fsync="never") as cell:
        cell.wait_ready()
        ask("CONFIG", "SET", "appendonly", "yes", "appendfsync", "always", "min-replicas-to-write", 1)
        ask("CONFIG", "SET", "requirepass", "pw")
        assert run(["import", url.replace("//", "//:pw@"), f"{HOST}:{cell.ports[1]}", "--json", REQUIRE]) == 0
    out, err = capsys.readouterr()
    assert json.loads(out)["missing_protections"] == ["appendfsync", "min-replicas-to-write", "password"]
    assert "warning: the source demands a password, and the cell none" in err
