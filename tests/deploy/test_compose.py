"""The Compose file, as Compose reads it, runs a cell by the commands of docs/operate/containers.md."""

import json
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from tests.deploy.files import steps
from tests.deploy.image import Container, unpack
from tests.deploy.machines import PROGRAM, Network, stop

from fastpaxos_live.testing import WAIT_S, wait_until

pytestmark = pytest.mark.long


def parsed(*files: Path) -> dict[str, Any]:
    """Return the services of Compose files, as Compose itself understands them. It needs no engine for that."""
    for words in (["docker-compose"], ["docker", "compose"]):
        if shutil.which(words[0]) and not subprocess.run([*words, "version"], capture_output=True).returncode:
            named = [word for file in files for word in ("-f", file)]
            done = subprocess.run([*words, *named, "--profile", "*", "config", "--format", "json"],
                                  capture_output=True, text=True)
            assert (done.returncode, done.stderr) == (0, "")
            return json.loads(done.stdout)["services"]
    pytest.skip("docker-compose is not installed")


class Project:
    """A stand-in for what `docker compose` has an engine do."""

    def __init__(self, network: Network, services: dict[str, Any]) -> None:
        self.services = services
        self.host = network.add("host")
        self.containers = {}
        self.running: dict[str, subprocess.Popen] = {}
        for name, service in services.items():
            assert service["read_only"] and "user" not in service and not service["entrypoint"]
            writable = [volume["target"] for volume in service["volumes"] if not volume.get("read_only")]
            self.containers[name] = Container(unpack(network, name), service.get("environment", {}), writable)

    def type(self, words: list[str]) -> None:
        match words:
            case ["run", "--rm", name]:
                assert self.containers[name].start(self.services[name]["command"]).wait(WAIT_S) == 0
                self._share_volumes(name)
            case ["up", "--wait", *names]:
                self._up(names or [name for name, service in self.services.items() if "profiles" not in service])
            case ["exec", "-T", name, *command] | ["exec", name, *command]:
                self.containers[name].type(command, self.host, "/run")
            case _:
                raise AssertionError(f"there is no stand-in for {words}")

    def _share_volumes(self, writer: str) -> None:
        for written in self.services[writer]["volumes"]:
            for name, service in self.services.items():
                for volume in service["volumes"]:
                    if name != writer and volume.get("source") == written["source"]:
                        self.containers[writer].machine.copy(
                            ".", self.containers[name].machine, volume["target"], cwd=written["target"])

    def _up(self, names: list[str]) -> None:
        for name in names:
            self.running[name] = self.containers[name].start(self.services[name]["command"])
            for container in self.containers.values():  # a name exists only once its container runs
                container.machine.know({other: self.containers[other].machine.address for other in self.running})
        for name in names:
            wait_until(lambda name=name: self.is_healthy(name), f"the health of {name}")

    def is_healthy(self, name: str) -> bool:
        kind, *words = self.services[name]["healthcheck"]["test"]
        code = self.containers[name].execute(words).returncode
        assert kind == "CMD" and code in (0, 1)
        return code == 0


def test_the_commands_of_the_page(network: Network, tmp_path: Path) -> None:
    _, *write_files = shlex.split(steps("operate/containers.md", "The image")[0][0].line)
    subprocess.run([PROGRAM, *write_files], cwd=tmp_path, check=True)
    (block,) = steps("operate/containers.md", "Compose")
    lines = [shlex.split(step.line) for step in block if step.line != "umask 077"]
    ((*_, file),) = {tuple(words[:4]) for words in lines}  # docker compose -f FILE
    project = Project(network, parsed(tmp_path / file))
    for words in lines:
        project.type(words[4:])
    project.host.run([PROGRAM, "verify", "/run/backup.fpl"])
    r1, r2, r3 = (project.containers[name].machine for name in ("r1", "r2", "r3"))
    assert project.host.ask(r1, "SET", "key", "value")

    init = project.containers["init"]
    secret = init.machine.path("/etc/fastpaxos/secret").read_text()
    assert init.start(project.services["init"]["command"]).wait(WAIT_S) != 0
    assert init.machine.path("/etc/fastpaxos/secret").read_text() == secret

    assert stop(project.running["r2"]) == 0
    r2.run("find /var/lib/fastpaxos -mindepth 1 -delete")
    project.type(["up", "--wait", "r2"])
    assert [stop(project.running[name]) for name in ("r1", "r2")] == [0, 0]
    wait_until(lambda: not project.is_healthy("r3"), "r3 to be unhealthy without its peers")
    project.type(["up", "--wait", "r2"])
    assert wait_until(lambda: project.host.ask(r3, "GET", "key"), "a read") == b"value"
