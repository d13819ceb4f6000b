"""Slips of an operator, on real processes. The simulator's plan `slips` has many more of their combinations."""

import json
import shutil
import socket
from contextlib import ExitStack, closing

import pytest
from tests.cell.test_join import free_port
from tests.cell.test_tools import asked
from tests.kit.programs import assert_one_line, run

from fastpaxos_live.disk.datadir import read_fields, write_fields
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, listens, wait_until

pytestmark = pytest.mark.long


def changed(cell):
    """Let the log decide the members, which stay the same."""
    cell.member("add", f"gone={HOST}:{free_port()}", "--learner")
    cell.member("remove", "gone")
    for i in cell.ids:
        wait_until(lambda i=i: "gone" in read(cell.data(i) / "members.json"), "the record of the members")


def read(path):
    return path.read_text() if path.exists() else ""


def move_in_file(cell):
    """Give all replicas new ports in the file, and return the old ones."""
    text, old = cell.config.read_text(), dict(cell.ports)
    for i in cell.ids:
        cell.ports[i] = free_port()
        for role, offset in ("client", 0), ("peer", 1000), ("admin", 2000):
            lines = [line for line in text.splitlines() if line.startswith(f"{role} = ")]
            text = text.replace(lines[i - 1], f'{role} = "{HOST}:{cell.ports[i] + offset}"')
    cell.config.write_text(text)
    return old


def test_a_restore_names_the_voters_that_an_old_file_lacks(tmp_path, capsys):
    with Cell(tmp_path / "cell", 1) as cell:
        cell.member("promote", *(f"r{i}" for i in cell.join(2)))
        asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", tmp_path / "backup")
        cell.kill()
    words = "restore", tmp_path / "backup", "--config", cell.config, "--name", "r1", "--discard-newer"
    assert_one_line(run(*words), 1, "r2, r3", "--other-members")
    assert not list(cell.data(1).glob("lost.*"))
    shutil.rmtree(cell.data(1))
    assert_one_line(run(*words), 1, "the backup has the voters r2, r3")
    done = run(*words, "--other-members")
    assert done.returncode == 0 and "the configuration lacks r2, r3" in done.stderr


def test_a_changed_cell_serves_at_the_new_addresses_of_its_file(tmp_path):
    with Cell(tmp_path) as cell, ExitStack() as taken:
        cell.client(1).set("k", "kept")
        changed(cell)
        cell.kill()
        for port in move_in_file(cell).values():
            taken.enter_context(socket.create_server((HOST, port)))
        cell.start()
        assert cell.client(cell.master()).get("k") == b"kept"


def test_a_recovered_copy_keeps_off_the_addresses_of_a_member_that_is_down(tmp_path, capsys):
    with Cell(tmp_path / "live") as live:
        live.client(1).set("k", "old")
        changed(live)
        live.wait_equal()
        live.stop(1)
        live.client(live.master()).set("k", "new")
        shutil.copytree(live.data(1), tmp_path / "original")
        asked(capsys, "recover", live.data(1), "--yes")
        old = move_in_file(live)
        live.start(1)
        wait_until(lambda: "serving" in live.log(1).read_text().rpartition("new address")[2], "the copy")
        drill, live.ports = live.ports[1], old | {1: live.ports[1]}
        wait_until(lambda: live.info(1)["serving"], "the copy to serve")
        assert live.client(1).get("k") == b"old" and live.client(2).get("k") == b"new"
        members = json.loads((live.data(1) / "members.json").read_text())["members"]
        assert f":{drill} " in members["member1"] and f":{old[2]} " not in members["member2"]
        assert not list(tmp_path.glob("live/r[23]/lost.*"))


def test_a_copy_does_not_start_beside_its_original(tmp_path):
    with Cell(tmp_path / "live") as live:
        changed(live)
        live.pause(1)
        shutil.copytree(tmp_path / "live", tmp_path / "copy", ignore=shutil.ignore_patterns("r2", "r3"))  # these run
        live.resume(1)
        old = move_in_file(live)
        live.ports = old
        text = live.config.read_text().replace(str(tmp_path / "live"), str(tmp_path / "copy"))
        (tmp_path / "copy/cell.toml").write_text(text)
        done = run("serve", "--config", tmp_path / "copy/cell.toml", "--name", "r1")
        assert_one_line(done, 1, f"r1 runs already at {HOST}:{old[1]}", "is a copy")
        path = tmp_path / "copy/r1/members.json"  # as 0.2.0 writes it
        with closing(OsDirectory(path.parent)) as directory:
            write_fields(directory, path.name, read_fields(directory, path.name) | {"configured": ""})
        assert run("recover", path.parent, "--yes").returncode == 0
        done = run("serve", "--config", tmp_path / "copy/cell.toml", "--name", "r1")
        assert_one_line(done, 1, "was recovered, but keeps", "this release has run")


def test_a_member_that_is_added_again_rebuilds_on_its_old_volume(tmp_path):
    with Cell(tmp_path) as cell:
        cell.client(1).set("k", "kept")
        (learner,) = cell.join()
        record = wait_until(lambda: json.loads(read(cell.data(learner) / "members.json") or "{}"), "its record")
        _, _, _, client, peer, admin = record["members"][f"member{learner}"].split()
        cell.member("remove", f"r{learner}")
        assert cell.wait_end(learner) == STAY_DOWN
        cell.client(cell.master()).execute_command("FPL.MEMBER", "CHANGE", "ADD", f"r{learner}", client, peer, admin)
        cell.start(learner)
        wait_until(lambda: list(cell.data(learner).glob("lost.*")), "its files to be set aside")
        wait_until(lambda: listens(cell.ports[learner]) and cell.info(learner)["master"], "the learner")
        assert cell.client(learner).get("k") == b"kept"


def test_the_tools_of_a_drill_do_not_reach_the_live_cell(tmp_path):
    drill = Cell(tmp_path / "drill")
    drill.config.write_text(drill.config.read_text().replace('name = "r3"', 'name = "other"'))  # r3 keeps its address
    with Cell(tmp_path / "live", lease=LONG_LEASE) as live, ExitStack() as stack:
        changed(live)
        live.member("transfer", "r3")
        live.pause(1)
        shutil.copytree(live.data(1), drill.data(1), dirs_exist_ok=True)
        live.resume(1)
        shutil.copy(live.directory / "secret", drill.directory)
        assert run("recover", drill.data(1), "--yes").returncode == 0
        stack.callback(drill.kill)
        drill.start(1, 2)
        wait_until(lambda: listens(drill.ports[2]) and drill.info(2)["quorum"] == 2 == drill.info(1)["quorum"], "r2")
        drill.kill(1)
        address = f"{HOST}:{drill.ports[2]}"
        assert run("member", "remove", address, "r1", "--force", "--wait", "0").returncode == 1
        assert_one_line(run("backup", address, tmp_path / "backup"), 1, "no replica serves as master")
        assert json.loads(run("status", address, "--json").stdout)["master"] is None
        assert len(live.member("list")["members"]) == 3


def test_a_second_start_of_a_moved_replica_is_not_taken_for_a_copy(tmp_path):
    with Cell(tmp_path, 1, restarts=True) as cell:
        cell.member("move", f"r1={HOST}:{(port := free_port())}")
        wait_until(lambda: listens(port), "the new address")
        assert_one_line(run("serve", "--config", cell.config, "--name", "r1"), 1, "data directory in use")
