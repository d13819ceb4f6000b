"""The three machines of the manual, and an operator who types its commands there."""

import shlex
import subprocess
import sys
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import count, groupby
from pathlib import Path

import redis
from tests.deploy.files import Step, steps
from tests.deploy.machines import Machine, Network, client
from tests.deploy.systemd import Service
from tests.kit import ROOT

from fastpaxos_live import __version__
from fastpaxos_live.testing import wait_until

USER = "alice"
HOME = f"/home/{USER}"


def add_operator(machine: Machine) -> None:
    machine.run(f"useradd --create-home --user-group {USER}; chmod 700 {HOME}")


def type_line(machine: Machine, line: str, **how: object) -> str:
    """Run a line as the operator, or as the user that its `sudo` names; return its output."""
    user = USER
    if line.startswith("sudo -u "):
        _, _, user, line = line.split(" ", 3)
        if " < " in line:  # the operator's shell opens the file
            line, _, source = line.partition(" < ")
            return machine.run(f"setpriv --reuid={user} --regid={user} --clear-groups {line} < {source}", cwd=HOME)
    elif line.startswith("sudo "):
        user, line = "root", line.removeprefix("sudo ")
    elif line.startswith("export "):
        machine.exports += f"{line}\n"
    else:
        line = machine.exports + line
    return machine.run(line, user=user, cwd=HOME, **how)


class Site:
    """db1, db2 and db3 with this version installed, and a machine for clients."""

    def __init__(self, network: Network, readable: Iterable[Path] = ()) -> None:
        self.machines = {name: network.add(name, readable) for name in ("db1", "db2", "db3")}
        self.outsider = network.add("outsider")
        self.services = {name: Service(machine) for name, machine in self.machines.items()}
        self._ending = network.ending
        self.foreground: dict[str, subprocess.Popen] = {}
        self.written: list[str] = []  # keys whose writes were acknowledged
        addresses = {name: machine.address for name, machine in self.machines.items()}
        for name, machine in self.machines.items():
            network.ending.callback(self.services[name].close)
            machine.know(addresses | {name: "127.0.1.1"})  # as Debian's installer leaves it
            add_operator(machine)
        # The steps before the link take minutes: test_image.py runs them.
        self.install(__version__, ROOT / "src")
        self.follow(steps("operate/deploy.md", "On several machines")[0][-1:])

    def install(self, version: str, source: Path) -> None:
        """Make a built source tree the program of that version."""
        for machine in self.machines.values():
            machine.run(f"""
                mkdir -p /opt/fastpaxos-{version}/bin; cd /opt/fastpaxos-{version}/bin
                echo '#!/bin/sh' > fastpaxos-live
                echo 'PYTHONPATH={source} exec {sys.executable} -P -m fastpaxos_live "$@"' >> fastpaxos-live
                chmod +x fastpaxos-live""")

    def follow(self, block: Sequence[Step]) -> str:
        """Run the commands of a block where their prompts say; return all their output."""
        output = ""
        for where, group in groupby(block, lambda step: step.where):
            lines = list(group)
            if where == "each":
                order = [(name, step) for name in self.machines for step in lines]
            else:
                order = [(name, step) for step in lines for name in (self.machines if where == "all" else [where])]
            output += "".join(self.type(name, step) for name, step in order)
        return output

    def type(self, name: str, step: Step) -> str:
        machine, output = self.machines[name], ""
        match shlex.split(step.line, comments=True):
            case ["sudo", "systemctl", "enable", "--now", *units] if "@" in units[0]:
                for unit in units:
                    service = self.services[f"{name} {unit}"] = Service(machine, unit.partition("@")[2])
                    self._ending.callback(service.close)
                    service.start()
            case ["sudo", "systemctl", *words]:
                self.services[name].systemctl(*words)
            case ["scp", source, target] | ["scp", "-rp", source, target]:
                machine.copy(source, self.machines[target.removesuffix(":")], HOME, USER, HOME)
            case ["fastpaxos-live", "serve", *_]:
                self.foreground[name] = machine.start(["sh", "-c", f"exec {step.line}"], user=USER, cwd=HOME)
            case _:
                output = type_line(machine, step.line)
        assert not step.output or output == step.output
        return output

    def ask(self, name: str, *words: object) -> object:
        return self.outsider.ask(self.machines[name], *words)

    def write(self, key: str) -> None:
        wait_until(lambda: self.ask("db1", "SET", key, key), "a write")
        self.written.append(key)

    def check_written(self) -> None:
        """Check that every replica answers with all that was acknowledged."""
        for name in self.machines:
            values = wait_until(lambda name=name: self.ask(name, "MGET", *self.written), f"a read at {name}")
            assert values == [key.encode() for key in self.written]

    @contextmanager
    def load(self) -> Iterator[None]:
        """Write to all machines in turn meanwhile, and check afterwards that no acknowledged write is lost."""
        ending, before = threading.Event(), len(self.written)
        targets = list(self.machines.values())

        def write() -> None:
            for number in count():
                key = f"load {before} {number}"
                with suppress(redis.RedisError), client(targets[number % len(targets)]) as connection:
                    connection.set(key, key)
                    self.written.append(key)
                if ending.wait(0.02):
                    return

        with self.outsider.thread() as thread:
            writing = thread.submit(write)
            try:
                yield
            finally:
                ending.set()
            writing.result()
        assert len(self.written) > before
        self.check_written()
