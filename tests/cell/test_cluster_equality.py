"""Slots move only between cells with equal rights and functions, and only where they fit."""

import pytest
from tests.kit.clusters import cells, cluster, key_in, slots_of, tool

LIBRARY = "#!lua name=%s\nredis.register_function('rate', function() return %d end)"


@pytest.mark.long(but=1)
@pytest.mark.parametrize("way", ["move", "add"])
def test_a_cell_that_returns_gets_the_present_users_and_functions(tmp_path, capsys, way):
    with cluster(tmp_path, 2) as (one, two):
        tool("call", one, "ACL", "SETUSER", "former", "on", ">pw", "~*", "+@all")
        tool("call", one, "FUNCTION", "LOAD", LIBRARY % ("old", 1))
        tool("remove", two)
        client, words = one.client(1), (two, "0-99") if way == "move" else (one, two)
        client.acl_deluser("former")
        client.execute_command("ACL", "SETUSER", "app", "on", ">pw", "~a(b)", "+get", "(~c) +set)")
        client.execute_command("ACL", "SETUSER", "default", "-flushall")
        client.function_flush()
        client.function_load(LIBRARY % ("new", 2))
        tool(way, *words, "--dry-run")
        assert "would lose what the cluster does not have: the user former, the library old" in capsys.readouterr().out
        assert two.client(1).acl_getuser("former")
        tool(way, *words)
        assert two.client(1).acl_list() == client.acl_list()
        assert two.client(1).fcall("rate", 0) == 2


@pytest.mark.long
def test_no_slot_moves_between_serving_cells_that_differ(tmp_path, capsys):
    with cluster(tmp_path, 2) as (one, two):
        two.client(1).execute_command("ACL", "SETUSER", "app", "on", ">pw", "~a*", "~b*", "+@all")
        tool("move", two, 0, code=1)
        assert "differ in the user app" in capsys.readouterr().err and 0 in slots_of(one)
        one.client(1).execute_command("ACL", "SETUSER", "app", "on", ">pw", "~b*", "~a*", "+@all")
        tool("move", two, 0)


def test_slots_move_to_a_cell_with_a_laxer_fsync_policy_only_by_force(tmp_path, capsys):
    with cells(tmp_path, 2) as (one, two):
        two.client(1).execute_command("FPL.CONFIG", "SET", "fsync", "never")
        tool("add", one, two, code=1)
        assert f"config set 127.0.0.1:{two.ports[1]} fsync=always --one-cell" in capsys.readouterr().err
        assert not slots_of(two)
        tool("add", one, two, "--force")
        assert "has fsync = never" in capsys.readouterr().out
        tool("move", one, max(slots_of(two)))
        assert "fsync" not in capsys.readouterr().out


def test_a_new_cell_loses_its_own_users_and_functions_only_by_force(tmp_path, capsys):
    with cells(tmp_path, 2) as (one, two):
        one.client(1).function_load(LIBRARY % ("shop", 1))
        two.client(1).function_load(LIBRARY % ("shop", 2))
        two.client(1).execute_command("ACL", "SETUSER", "app", "on", ">pw")
        tool("add", one, two, code=1)
        assert "would lose the user app, the library shop" in capsys.readouterr().err
        assert two.client(1).fcall("rate", 0) == 2 and "cluster_id" not in one.info(1)
        tool("add", one, two, "--force")
        assert two.client(1).fcall("rate", 0) == 1


@pytest.mark.long
def test_a_cluster_with_a_guest_grows(tmp_path, monkeypatch):
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "secret")
    with cells(tmp_path, 2, password="secret") as (one, two):
        one.client(1).execute_command("ACL", "SETUSER", "probe", "on", "nopass", "+ping")
        tool("add", one, two)
        assert two.client(1).acl_list() == one.client(1).acl_list()


@pytest.mark.long
def test_slots_that_do_not_fit_stay(tmp_path, capsys):
    with cluster(tmp_path, 2) as (one, two):
        for cell, slots in (one, range(8192)), (two, range(16000, 16384)):
            cell.client(1).set(key_in(slots), bytes(5 << 20))
            cell.client(1).config_set("maxmemory", "8mb")
        for flags in ["--dry-run"], []:
            tool("remove", two, *flags, code=1)
            assert "the slots don't fit" in capsys.readouterr().err and len(slots_of(two)) == 8192
        tool("move", one, "8192-15999", "--force")
        tool("call", one, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        tool("remove", two, "--dry-run")
        assert "it will evict keys" in capsys.readouterr().out


@pytest.mark.long
def test_a_call_reaches_the_cells_that_run_and_names_the_others(tmp_path, capsys):
    with cluster(tmp_path, 3) as (one, two, three):
        two.kill(1)
        tool("call", "--wait", 0.2, one, "ACL", "SETUSER", "app", code=1)
        assert f"c2 ({two.addresses()}): (error) not sent: no master answers" in capsys.readouterr().out
        assert all(cell.client(1).acl_getuser("app") for cell in (one, three))
