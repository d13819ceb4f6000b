"""A stand-in for a container engine: it runs a command in a machine as the last stage of the Dockerfile says."""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.deploy.files import stages
from tests.deploy.machines import PATH, PROGRAM, Machine, Network, Sandbox

IMAGE = stages()[-1]
PYTHON = os.path.realpath(sys.executable)


def add_python(machine: Machine) -> None:
    """Give a machine what the base images have."""
    for name in ("python", "python3", "python3.15"):  # the manual names the last one
        path = f"/usr/local/sbin/{name}"  # not a link: `venv` would look for the library beside it
        machine.run(f"""rm -f {path}; printf '#!/bin/sh\\nexec %s "$@"' {PYTHON} > {path}; chmod +x {path}""")


def unpack(network: Network, name: str, readable: Sequence[Path] = ()) -> Machine:
    """Return a machine with the files of the image. This checkout stands in for what the first stage builds."""
    machine = network.add(name, readable)
    add_python(machine)
    (copy,) = IMAGE.all("COPY")
    programs = f"{copy.split()[-1]}/bin"
    machine.run(f"mkdir -p {programs}; ln -s {PROGRAM} {programs}")
    for line in IMAGE.all("RUN"):
        machine.run(line)
    return machine


@dataclass
class Container:
    """A container with a read-only root."""

    machine: Machine
    env: Mapping[str, str] = field(default_factory=dict)
    writable: Sequence[str] = ()
    user: str = IMAGE.all("USER")[-1]

    def _how(self, is_first: bool) -> dict[str, Any]:
        return {"user": self.user, "env": {**IMAGE.env(PATH), **self.env}, "sandbox": Sandbox(self.writable, is_first)}

    def start(self, arguments: Sequence[str] | None = None) -> subprocess.Popen:
        return self.machine.start([*IMAGE.words("ENTRYPOINT"), *(arguments or IMAGE.words("CMD"))], **self._how(True))

    def execute(self, words: Sequence[str]) -> subprocess.CompletedProcess[bytes]:
        command = self.machine.command(words, **self._how(False))
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=180)

    def type(self, words: Sequence[str], caller: Machine, directory: str) -> None:
        """Run what follows `exec` in a line of the manual; `> FILE` is a file of the caller. It must succeed."""
        words, target = (words[:-2], words[-1]) if words[-2] == ">" else (words, None)
        done = self.execute(words)
        assert done.returncode == 0, (words, done.stdout[:2000], done.stderr)
        if target:
            caller.path(f"{directory}/{target}").write_bytes(done.stdout)
