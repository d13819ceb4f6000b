"""The steps of the Dockerfile, and the install of deploy.md, with this machine's Debian and Python as the base."""

import os
import shlex
import shutil
from pathlib import Path

import pytest
from tests.deploy.files import is_ignored, stages, steps
from tests.deploy.image import Container, add_python
from tests.deploy.machines import Machine, Network, stop
from tests.deploy.site import HOME, add_operator, type_line
from tests.kit import ROOT

from fastpaxos_live import __version__
from fastpaxos_live.testing import WAIT_S, wait_until

pytestmark = pytest.mark.long

BUILD_S = 1800.0
# What pip may need to reach its index.
FOR_PIP = {
    name: value for name, value in os.environ.items()
    if name.startswith("PIP_") or name.upper().endswith("_PROXY") or name in ("SSL_CERT_FILE", "HOME")
}  # fmt: skip


def copy_context(target: Path) -> None:
    """Copy the files of the checkout that .dockerignore lets in; one may be in a directory that it leaves out."""
    for parent, _, names in os.walk(ROOT):
        for path in (Path(parent, name).relative_to(ROOT) for name in names):
            if not is_ignored(str(path)):
                (target / path.parent).mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / path, target / path)


def build(machine: Machine, instructions: list[tuple[str, str]], earlier: Machine | None = None) -> str:
    """Run the instructions of a stage that change files; return its working directory."""
    add_python(machine)
    directory = "/"
    for word, rest in instructions:
        match [word, *shlex.split(rest)]:
            case ["WORKDIR", directory]:
                machine.run(["mkdir", "-p", directory])
            case ["COPY", ".", "."]:
                copy_context(machine.path(directory))
            case ["COPY", "--from=build", source, target] if earlier:
                machine.run(["mkdir", "-p", target])
                earlier.copy(".", machine, target, cwd=source)
            case ["RUN", *_]:
                # The optimised wheel is built in tests/compat/packaging.
                machine.run(rest, cwd=directory, env=FOR_PIP | {"FPL_QUICK": "1"}, timeout=BUILD_S)
            case _:
                assert word in ("FROM", "ENV", "USER", "EXPOSE", "ENTRYPOINT", "CMD")
    return directory


def test_the_image_serves_and_its_wheel_installs(network: Network) -> None:
    first, last = stages()
    builder, image = network.add("builder", is_outside=True), network.add("image")
    source = build(builder, first.instructions)
    build(image, last.instructions, builder)
    setup = Container(image, writable=["/etc/fastpaxos"])
    assert setup.start("init --out /etc/fastpaxos --data /var/lib/fastpaxos one=image".split()).wait(WAIT_S) == 0
    replica = Container(image, {"FASTPAXOS_NAME": "one"}, ["/var/lib/fastpaxos"]).start()
    wait_until(lambda: image.get(image, "/readyz") == 200, "a cell of one")
    assert image.ask(image, "SET", "key", "value")
    assert stop(replica) == 0

    add_operator(builder)
    builder.run(f"cp {source}/dist/*.whl {HOME}")
    for step in steps("operate/deploy.md", "On several machines")[0]:
        type_line(builder, step.line, env=FOR_PIP, timeout=BUILD_S)
    assert __version__ in type_line(builder, "fastpaxos-live --version")
