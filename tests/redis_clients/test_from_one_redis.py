"""Programs that come from a single Redis, or from one with Sentinels that have no password."""

import json
import os
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from tests.kit.programs import require_tool
from tests.queues.test_connect import running
from tests.queues.test_queues import installed
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, WAIT_S, Cell, connect, free_ports, listens, wait_until

PASSWORD = "a-long-enough-password"
HAS_LIBRARIES = "require 'Predis/autoload.php'; require 'Symfony/Component/Cache/autoload.php'; new Redis();"


@pytest.mark.parametrize("options", [[], ["--dry-run"], ["--follow", "--dry-run", "--replace"]])
def test_import_names_standalone_mode(options, cell, tmp_path, capsys):
    with redis_server(tmp_path) as port:
        run(["import", f"redis://{HOST}:{port}", cell.addresses(), *options])
    assert capsys.readouterr().err.count("up --standalone") == 1


@pytest.mark.long
@pytest.mark.parametrize("redirect", ["auto", "standalone"])
def test_predis_and_symfony_follow_sentinels_without_a_password(redirect, tmp_path):
    if subprocess.run([require_tool("php"), "-r", HAS_LIBRARIES], capture_output=True).returncode:
        pytest.skip("Predis, phpredis or Symfony's cache is not installed")
    env = {"FASTPAXOS_SENTINEL_PUBLIC": "true", "FASTPAXOS_REDIRECT": redirect}
    with Cell(tmp_path, password=PASSWORD, env=dict.fromkeys((1, 2, 3), env)) as cell:
        for count in ("1", "2"):
            master = cell.master()
            for library in ("predis", "symfony-predis", "symfony-phpredis"):
                command = ["php", Path(__file__).with_name("sentinels.php"), library, PASSWORD, cell.addresses()]
                done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)
                assert done.stdout == count, done
            cell.kill(master)


@pytest.mark.long
def test_redis_commander_shows_an_imported_database(tmp_path, capsys):
    def get(path):
        with closing(HTTPConnection(HOST, web, timeout=WAIT_S)) as connection:
            connection.request("GET", path)
            return json.load(connection.getresponse())

    program, [web] = installed("redis-commander") / "node_modules/.bin/redis-commander", free_ports(1)
    with Cell(tmp_path / "cell", 1, env={1: {"FASTPAXOS_REDIRECT": "standalone"}}) as cell:
        with redis_server(tmp_path) as port:
            connect(port, db=1).set("k", "in database 1")
            assert run(["import", f"redis://{HOST}:{port}", cell.addresses()]) == 0
            assert "standalone" not in capsys.readouterr().err
        options = f"--noload --nosave --address {HOST} --port {web} --redis-host {HOST} --redis-port {cell.ports[1]}"
        with running([program, *options.split(), "--redis-db", "1"], env=os.environ | {"HOME": str(tmp_path)}):
            wait_until(lambda: listens(web), "redis-commander")
            get("/apiv2/server/info")  # by its reply, it has looked for a cluster
            [server] = get("/connections")["connections"]
            assert get(f"/apiv2/key/{server['conId']}/k")["value"] == "in database 1"
