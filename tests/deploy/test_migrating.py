"""An operator follows migrating.md, command by command. Only the ports are other ones."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from tests.deploy.files import steps
from tests.kit.servers import RELEASES, cli_of, server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import LONG_LEASE, WAIT_S, Cell, connect, free_ports, listens, wait_until

pytestmark = pytest.mark.long

WAYS = [("Follow", "Cut over"), ("Copy at rest",)]
LIBRARY = "#!lua name=shop\nredis.register_function('order', function(keys) return redis.call('INCR', keys[1]) end)"


class Operator:
    """Types the commands of a section, and expects their printed output."""

    def __init__(self, folder: Path, release: str, ports: dict[str, int], stack: ExitStack) -> None:
        self._ports, self._stack = ports, stack
        (folder / "bin").mkdir()
        (folder / "bin/redis-server").symlink_to(server_of(release))
        (folder / "bin/redis-cli").symlink_to(cli_of(release))
        path = os.pathsep.join([str(folder / "bin"), str(Path(sys.executable).parent), os.environ["PATH"]])
        self._shell = {"shell": True, "cwd": folder, "env": os.environ | {"PATH": path}}

    def follow(self, page: str, *headings: str) -> None:
        for step in (step for heading in headings for block in steps(page, heading) for step in block):
            line = re.sub("|".join(self._ports), lambda port: str(self._ports[port[0]]), step.line)
            if step.where:
                self._start(line, step.output)
                continue
            done = subprocess.run(line, capture_output=True, text=True, timeout=WAIT_S, **self._shell)
            assert (done.returncode, done.stdout) == (0, step.output), done

    def _start(self, line: str, output: str) -> None:
        stdout = subprocess.PIPE if output else subprocess.DEVNULL
        process = self._stack.enter_context(subprocess.Popen(f"exec {line}", stdout=stdout, text=True, **self._shell))
        self._stack.callback(process.kill)
        if output:
            assert process.stdout.read(len(output)) == output
            return
        port = self._ports["6380"]
        wait_until(lambda: listens(port) and not connect(port).info()["loading"], "the server is ready")


def order(port: int) -> int:
    return connect(port, username="app", password="secret").fcall("order", 1, "shop:orders")


@pytest.mark.parametrize("way", WAYS, ids=lambda way: way[0])
@pytest.mark.parametrize("release", RELEASES)
def test_in_and_back(tmp_path: Path, release: str, way: tuple[str, ...]) -> None:
    with ExitStack() as stack:
        old = stack.enter_context(redis_server(tmp_path, program=server_of(release)))
        cell = stack.enter_context(Cell(tmp_path / "cell", 1, lease=LONG_LEASE))
        client = connect(old)
        client.mset({f"shop:{number}": number for number in range(997)})
        client.hset("shop:cart", "tea", 2)
        client.set("shop:session", "x", ex=9000)
        client.function_load(LIBRARY)
        client.execute_command("ACL SETUSER app on >secret ~shop:* +@all -@dangerous")
        here, [new] = cell.ports[cell.wait_ready()], free_ports(1)
        operator = Operator(tmp_path, release, {"6379": old, "7001": here, "6380": new}, stack)
        assert order(old) == 1
        operator.follow("operate/migrating.md", "Rehearse")
        assert order(old) == 2
        operator.follow("operate/migrating.md", *way)
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            order(old)
        assert order(here) == 3
        operator.follow("operate/migrating.md", "Stop the writes and export", "Start Redis", "Check the copy")
        with pytest.raises(redis.AuthenticationError):
            order(here)
        assert order(new) == 4
