"""A cell from `init`, or from the environment alone: one command line for each replica, whatever happened before."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.kit.programs import command

from fastpaxos_live.testing import WAIT_S, connect, free_ports, wait_until

NAMES = ("a", "b", "c")


class Machines:
    """Three replicas, each with its own copy of what `init` wrote, or with the same as variables."""

    def __init__(self, root: Path, with_file: bool) -> None:
        self.root, self.with_file = root, with_file
        self.ports = dict(zip(NAMES, free_ports(3, (0, 1000, 2000)), strict=True))
        self.places = [f"{name}=127.0.0.1:{port}" for name, port in self.ports.items()]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        written = subprocess.check_output(command("init", "--out", "cell", "--json", *self.places), cwd=root)
        self.said = json.loads(written)
        self.password = (root / "cell/password").read_text().strip()
        for name in NAMES:
            self.install(name)

    def install(self, name: str) -> None:
        shutil.rmtree(self.root / name, ignore_errors=True)
        (self.root / name / "cell").mkdir(parents=True)
        if self.with_file:
            shutil.copytree(self.root / "cell", self.root / name / "cell", dirs_exist_ok=True)

    def environment(self, name: str) -> dict[str, str]:
        values = {
            "REPLICAS": ",".join(self.places), "CELL_ID": self.said["id"], "NAME": name, "DATA": f"cell/data-{name}",
            "SECRET": (self.root / "cell/secret").read_text(),
        }  # fmt: skip
        values = {"PASSWORD_FILE": "cell/password"} if self.with_file else values | {"REQUIREPASS": self.password}
        return {**os.environ, **{f"FASTPAXOS_{key}": value for key, value in values.items()}}

    def own(self, name: str) -> list[str]:
        return ["--config", "cell/cell.toml", "--name", name] if self.with_file else []

    def run(self, name: str, *arguments: object) -> str:
        return subprocess.check_output(
            command(*arguments), cwd=self.root / name, env=self.environment(name), text=True, timeout=WAIT_S)

    def start(self, *names: str) -> None:
        for name in names:
            self.processes[name] = subprocess.Popen(
                command("serve", *self.own(name), "--new"), cwd=self.root / name, env=self.environment(name))

    def stop(self) -> None:
        while self.processes:
            _, process = self.processes.popitem()
            process.terminate()
            process.wait(WAIT_S)

    def expect(self, value: bytes) -> None:
        """Wait until each replica votes, and check the first value that it reads."""
        for name, port in self.ports.items():
            with connect(port, password=self.password) as client:
                assert wait_until(lambda client=client: [client.get("key")], f"{name} to answer") == [value]
        self.run("a", "status", f"127.0.0.1:{self.ports['a']}", "--check", "--wait", WAIT_S / 2)

    def set(self, value: bytes) -> None:
        with connect(self.ports["a"], password=self.password) as client:
            wait_until(lambda: client.set("key", value), "a write")


@pytest.fixture(params=["file", "environment"])
def machines(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machines]:
    machines = Machines(tmp_path, request.param == "file")
    yield machines
    machines.stop()


@pytest.mark.long
def test_the_same_line_goes_on_after_a_restore_and_a_recovery(machines: Machines, tmp_path: Path) -> None:
    machines.start(*NAMES)
    machines.set(b"saved")
    machines.run("a", "backup", f"127.0.0.1:{machines.ports['a']}", tmp_path / "backup")
    machines.set(b"newer")
    machines.stop()

    machines.install("c")
    generation: list[object] = []
    for name in NAMES:
        said = machines.run(
            name, "restore", tmp_path / "backup", *machines.own(name), "--discard-newer", "--json", *generation)
        generation = ["--generation", json.loads(said)["generation"]]
    machines.start(*NAMES)
    machines.expect(b"saved")
    machines.set(b"last")
    machines.expect(b"last")
    machines.stop()

    machines.install("a")
    machines.install("c")
    (tmp_path / "b/cell/data-b/meta.json").unlink()
    machines.run("b", "recover", "cell/data-b", *(machines.own("b") or ["--name", "b"]), "--yes")
    machines.start(*NAMES)
    machines.expect(b"last")
