"""What `status` and `doctor` say of a cell that is as its operator has chosen, without failing for it."""

import json

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, Cell


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, fsync="always") as cell:
        cell.wait_ready()
        yield cell


@pytest.fixture
def tool(cell, capsys):
    def call(*words):
        code = run([*words, f"{HOST}:{cell.ports[1]}"])
        return code, capsys.readouterr().out

    return call


def test_status_shows_a_trial_that_weakens_durability(cell, tool):
    ask = cell.client(1).execute_command
    assert "fsync" not in tool("status")[1]
    ask("FPL.CONFIG", "TRY", 600, "fsync", "never")
    try:
        code, out = tool("status", "--check")
        result = json.loads(tool("status", "--json")[1])
    finally:
        ask("FPL.CONFIG", "TRY", 0)
    assert code == 0 and "note: fsync is 'never' for the time of a trial, so a crash" in out
    assert (result["health"], result["problems"], result["hints"]) == ("healthy", [], [])
    assert [one["kind"] for one in result["notes"]] == ["durability"]


def test_doctor_names_a_user_that_lacks_only_sync_for_a_backup(cell, tool):
    ask, code = cell.client(1).execute_command, tool("doctor")[0]
    ask("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all", "-@dangerous")
    ask("ACL", "SETUSER", "007,é", "on", ">pw", "~*", "&*", "+@all", "-sync", "-psync")
    found, out = tool("doctor")
    assert found == code and "the user 007,é may read all data" in out and "user app" not in out
    assert "007" not in tool("status")[1]
    ask(*out.partition("if it needs them, run `")[2].partition("`")[0].split())
    assert "007" not in tool("doctor")[1]
