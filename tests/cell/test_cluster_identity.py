"""Restored, copied and lost cells in a cluster, on real processes. The simulator's plan `repairs` combines them."""

import json
from contextlib import ExitStack, closing

import pytest
import redis
from tests.cell.test_cluster import ask as call
from tests.cell.test_cluster_data import HIGH, KEYS, LOW, ask, backed_up, exported, restore, said, wipe  # noqa: F401
from tests.kit.clusters import cells, cluster, key_in, slots_of, tool
from tests.kit.programs import run

from fastpaxos_live.client.login import Login
from fastpaxos_live.host.cluster import calls
from fastpaxos_live.host.cluster.slots import ALL_SLOTS
from fastpaxos_live.ops.cluster.cells import Remote
from fastpaxos_live.ops.cluster.overview import _of_rivals
from fastpaxos_live.ops.cluster.survey import Reading, survey
from fastpaxos_live.ops.remote.query import Asker, members_of
from fastpaxos_live.testing import HOST, Cell, Connection, wait_until
from fastpaxos_live.text import Address

# ruff: noqa: F811
pytestmark = pytest.mark.long


@pytest.fixture
def elsewhere(tmp_path, said):
    """Return a function that starts cell `n` at other ports: from its backup, or empty."""
    with ExitStack() as stack:

        def start(n, *, is_empty=False):
            cell = Cell(tmp_path / f"copy{n}", 1, settings={"name": f"c{n}", "id": 4710 + n, "cluster": True})
            stack.callback(cell.kill)
            if not is_empty:
                said("restore", tmp_path / "all" / f"c{n}.fpl", "--config", cell.config, "--name", "r1")
            cell.start()
            cell.wait_ready()
            return cell

        yield start


def causes(said, cell):
    found = json.loads(said("doctor", cell, "--json", code=1, both=False))
    return {cause["kind"]: cause["text"] for cause in found["cluster"]["causes"]}


def restart(cell):
    cell.kill()
    cell.start()
    cell.master()


def redirects(cell, key, to):
    with Connection(cell.ports[1]) as raw:
        return raw.ask(b"GET", key.encode()).endswith(b":%d" % to.ports[1])


@pytest.fixture
def grown(tmp_path, said):
    """Three cells, of which the backup has two, and a key of the third."""
    with cells(tmp_path, 3) as (one, two, three):
        tool("add", one, two)
        said("backup", one, tmp_path / "all")
        tool("add", one, three)
        ask(three, "SET", key := key_in(slots_of(three)), "new")
        yield one, two, three, key


def restore_both(said, folder, one, two):
    two.kill()
    restore(said, one, folder / "all" / "c1.fpl")
    restore(said, two, folder / "all" / "c2.fpl")


def test_a_repair_finds_the_cell_that_joined_after_the_backup(grown, tmp_path, said):
    one, two, three, key = grown
    restore_both(said, tmp_path, one, two)
    wait_until(lambda: "cluster_caller1" in one.info(1), "a poll")
    assert three.addresses() in said("status", one)
    tool("repair", one, two)
    assert sum(len(slots_of(cell)) for cell in (one, two, three)) == 16384
    assert exported(said, one) == {key: "new"}


def test_a_cell_that_has_missed_a_repair_gives_way_and_keeps_its_keys(grown, tmp_path, said):
    one, two, three, key = grown
    three.kill()
    restore_both(said, tmp_path, one, two)
    tool("repair", one, two)
    restart(three)
    wait_until(lambda: three.info(1).get("cluster_suspended"), "it gives way")
    assert "rival claim" in causes(said, three)["rival"]
    assert "has given way" in said("cluster", "remove", three, code=1)
    assert "--accept-loss" in said("cluster", "repair", one, two, three, code=1)
    assert ask(three, "DBSIZE") == 1
    tool("repair", three, "--accept-loss")
    assert not slots_of(three)
    tool("add", one, three)


def test_the_keys_of_a_cell_that_gave_way_can_be_imported(grown, tmp_path, said):
    one, two, three, key = grown
    three.kill()
    restore_both(said, tmp_path, one, two)
    tool("repair", one, two)
    restart(three)
    wait_until(lambda: three.info(1).get("cluster_suspended"), "it gives way")
    tool("repair", three, "--alone")
    said("backup", three, tmp_path / "three.fpl")
    said("import", tmp_path / "three.fpl", one)
    assert exported(said, one) == {key: "new"}


def test_rivals_that_do_not_hear_each_other_are_named_and_repaired(tmp_path, said, elsewhere):
    with backed_up(tmp_path, said) as (one, two):
        two.kill()
        copy = elsewhere(2)
        wait_until(lambda: copy.info(1).get("cluster_phase") == "idle", "its sweep")
        view = call(copy, calls.Look(0))
        call(copy, calls.Repair(0, view.stamp, ALL_SLOTS, 99, (), 0, 0))  # as if it had found no other cell
        with closing(Asker()) as asker:
            infos = [asker.ask_any(cell.addresses()) for cell in (one, copy)]
        given = [Reading(info["cell_id"], info["cell"], members_of(info), [info]) for info in infos]
        found = survey(given, Login(), has_details=False)
        assert [cause["text"] for cause in _of_rivals(found, "")] == ["cells c1 and c2 both serve 8192 slots (0-8191)"]
        assert "would give way" in said("cluster", "repair", one, copy, "--dry-run")
        assert "would delete its keys" in said("cluster", "repair", one, copy, code=1)
        tool("repair", one, copy, "--accept-loss")
        wait_until(lambda: redirects(one, key_in(LOW), copy), "one owner")


def test_no_command_goes_from_a_copy_to_the_live_cluster(tmp_path, said, elsewhere):
    with backed_up(tmp_path, said) as (one, two):
        copy, before = elsewhere(2), [call(cell, calls.Look(0)).stamp for cell in (one, two)]
        for words in (
            ["cluster", "repair", copy], ["cluster", "repair", one, copy, "--accept-loss"],
            ["cluster", "add", one, copy], ["cluster", "move", copy, "0"], ["cluster", "remove", copy],
            ["cluster", "call", copy, "FLUSHALL"], ["backup", copy, tmp_path / "x"], ["export", copy],
            ["import", tmp_path / "all", copy], ["import", "--abandon", copy],
            ["deletions", copy], ["undo", copy, "--before", "1s"],
        ):
            assert f"is a copy of the cell that runs at {two.addresses()}" in said(*words, code=1), words
        assert "shows no keys" in said("compare", copy, tmp_path / "all", code=1)
        assert "another cell" in said("cluster", "repair", f"{two.addresses()},{copy.addresses()}", code=1)
        assert two.addresses() in causes(said, copy)["copy"]
        with pytest.raises(redis.ResponseError, match="is a copy"):  # without the checks of the tool
            call(one, calls.Look(0, cells=(call(copy, calls.Look(0)).cell,)))
        with closing(Remote.at(copy.addresses())) as remote:  # a recovered copy may list its original's members
            remote.note_members([Address(HOST, two.ports[1]), *remote.addresses])
            remote.given.clear()
            assert remote.look().is_suspended
        assert [call(cell, calls.Look(0)).stamp for cell in (one, two)] == before
        restart(one)
        assert redirects(one, key_in(HIGH), two)


def test_an_empty_cell_with_the_id_of_a_live_one_is_refused(tmp_path, said, elsewhere):
    with cluster(tmp_path, 2) as (one, _):
        new = elsewhere(2, is_empty=True)
        for action, *flags in ["add"], ["repair", "--accept-loss"]:
            assert "has the id of the cell" in said("cluster", action, one, new, *flags, code=1)


def test_copies_of_all_cells_make_a_cluster_of_their_own(tmp_path, said, elsewhere):
    with backed_up(tmp_path, said) as (one, _):
        copies = elsewhere(1), elsewhere(2)
        tool("repair", *copies)
        assert exported(said, copies[0]) == KEYS
        tool("call", copies[0], "FLUSHALL")
        assert "is a copy" in said("cluster", "repair", one, copies[1], code=1)
        assert exported(said, one) == KEYS


def test_a_lost_cell_begins_on_new_machines_and_the_old_ones_give_way(tmp_path, said, elsewhere):
    with cluster(tmp_path, 2) as (one, two):
        restart(two)
        epoch = call(two, calls.Look(0)).cell.epoch
        wait_until(lambda: call(one, calls.Look(0)).map.cells[0].epoch == epoch, "a higher epoch than a new cell's")
        two.kill()
        new = elsewhere(2, is_empty=True)
        tool("repair", one, new, "--accept-loss")
        assert redirects(one, key_in(HIGH), new)
        restart(two)
        wait_until(lambda: two.info(1).get("cluster_suspended"), "it gives way")
        assert redirects(one, key_in(HIGH), new)
        assert "is a copy" in said("cluster", "repair", two, code=1)
        new.kill()
        assert "was replaced" in said("cluster", "repair", two, code=1)
        tool("repair", two, "--accept-loss")
        assert redirects(one, key_in(HIGH), two)


@pytest.mark.parametrize("was_restored", [False, True])
def test_the_versions_of_a_lost_cell_do_not_go_back(tmp_path, said, was_restored):
    key = key_in(HIGH)
    with backed_up(tmp_path, said) as (one, two):
        if was_restored:
            restore(said, two, tmp_path / "all" / "c2.fpl")
            tool("repair", two)
        with two.client(1) as client, client.pipeline(transaction=False) as pipeline:
            for n in range(2000):
                pipeline.set(key, n)
            *_, before = pipeline.execute_command("FPL.VERSION", key).execute()
        wipe(two)
        tool("repair", one, two, "--accept-loss")
        ask(two, "SET", key, "next")
        assert ask(two, "FPL.VERSION", key) > before


def test_the_other_cells_get_ahead_of_the_versions_of_a_lost_one(tmp_path):
    """They may get its slots later."""
    lost, kept = key_in(HIGH), key_in(LOW)
    with cluster(tmp_path, 2) as (one, two):
        for n in range(100):
            ask(two, "SET", lost, n)
        before = ask(two, "FPL.VERSION", lost)
        wipe(two)
        run("cluster", "repair", one.addresses(), two.addresses(), "--accept-loss").check_returncode()
        ask(one, "SET", kept, "next")
        assert ask(one, "FPL.VERSION", kept) > before
