"""Settings that are tried end by themselves, whatever becomes of the client and of the master."""

import json
import shutil

import pytest
import redis
from tests.cell.test_settings import instances_for_a_megabyte, recorded

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until


def try_for(client, seconds, *words):
    return wait_until(lambda: client.execute_command("FPL.CONFIG", "TRY", seconds, *words), "a trial")


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("trials"), 1, password="secret", lease=LONG_LEASE) as cell:
        yield cell


@pytest.fixture
def client(alone):
    client = alone.client(1)
    try_for(client, 0)
    client.execute_command("FPL.CONFIG", "RESET", "batch_requests", "window")
    return client


def test_the_master_ends_a_trial_whose_user_is_gone(alone, client):
    client.config_set("batch_requests", 50)
    client.execute_command("ACL", "SETUSER", "tuner", "on", ">word", "+@all")
    tuner, tried = alone.client(1, username="tuner", password="word"), ("fsync", "never", "batch_requests", 1)
    try_for(tuner, 600, *tried)
    wait_until(lambda: recorded(alone) == ["never"], "the policy")
    assert instances_for_a_megabyte(client) >= 128
    try_for(tuner, 1, *tried)
    client.acl_deluser("tuner")
    wait_until(lambda: recorded(alone) == ["always"], "the end of the trial")
    assert client.config_get("batch_requests") == {"batch_requests": "50"} and not client.info()["settings_of_trial"]


def test_a_later_change_wins_and_the_rest_of_the_trial_goes_on(client):
    try_for(client, 600, "batch_requests", 1, "window", 3, "io-threads", 2)
    client.config_set("batch_requests", 7, "io-threads", 3)
    client.config_set("timeout", 0)  # any later table has the trial's I/O threads still
    wanted = {"batch_requests": "7", "window": "3", "io-threads": "3"}
    assert client.config_get(*wanted) == wanted
    try_for(client, 0)
    assert client.config_get(*wanted) == wanted | {"window": "0"}


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ((10, "maxmemory", 1), "a trial can't change 'maxmemory'"),
        ((-1, "window", 1), "whole seconds"),
        ((10**30, "window", 1), "whole seconds"),
        ((10, "window"), "syntax|wrong number"),
        ((10, "batch_requests", "few"), "batch_requests"),
    ],
)
def test_a_wrong_trial_is_refused(client, words, why):
    with pytest.raises(redis.ResponseError, match=why):
        client.execute_command("FPL.CONFIG", "TRY", *words)


def test_the_command_line_begins_shows_and_ends_a_trial(alone, client, capsys, monkeypatch):
    def config(*words):
        capsys.readouterr()
        assert run(["config", words[0], alone.addresses(), *words[1:], "--json"]) == 0
        return json.loads(capsys.readouterr().out)["cells"][0]["settings"]["window"]

    monkeypatch.setenv("FASTPAXOS_PASSWORD", "secret")
    assert config("set", "--trial", "10m", "window=2") == {"value": "2", "source": "trial", "after_reset": "0"}
    assert run(["config", "set", alone.addresses(), "--trial", "10m", "window=3"]) == 0
    assert "The trial ends in 600 s" in capsys.readouterr().out
    assert config("set", "--trial", "0") == {"value": "0", "source": "file", "after_reset": "0"}


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_trial_holds_at_all_replicas_and_ends_after_they_restart(tmp_path, core):
    with Cell(tmp_path, core=core) as cell:
        try_for(cell.client(1), 8, "fsync", "interval:100", "io-threads", 2)
        wait_until(lambda: recorded(cell) == ["interval:100"] * 3, "the policy")
        cell.client(1).save()
        for id in cell.ids:
            cell.kill(id)
        cell.start()
        wait_until(lambda: recorded(cell) == ["always"] * 3, "the end of the trial")
        wait_until(lambda: all(cell.client(id).config_get("io-threads")["io-threads"] == "1" for id in cell.ids), "one")


@pytest.mark.long
def test_a_restore_drops_a_trial(tmp_path):
    with Cell(tmp_path / "cell", 1) as cell:
        try_for(cell.client(1), 600, "fsync", "never", "batch_requests", 1)
        assert run(["backup", cell.addresses(), backup := str(tmp_path / "backup.fpl")]) == 0
        cell.kill()
        shutil.rmtree(cell.data(1))
        assert run(["restore", backup, "--config", str(cell.config), "--name", "r1"]) == 0
        cell.start(1)
        client = cell.client(cell.wait_ready())
        assert recorded(cell) == ["always"] and client.config_get("batch_requests") == {"batch_requests": "0"}
        assert not client.info()["settings_of_trial"]
