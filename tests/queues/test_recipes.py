"""The manual's program for each language prints what its page shows, although the master is killed or hangs."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.deploy.files import blocks
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.kit.sickness import lead
from tests.queues.test_connect import running
from tests.queues.test_queues import installed

from fastpaxos_live.testing import WAIT_S, Cell

PAGE = "develop/recipes.md"
HEADINGS = {"python": "Python", "node": "Node.js", "ruby": "Ruby", "php": "PHP", "go": "Go"}
DEBIAN_GO = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
PROBES = {
    "ruby": ["-e", "require 'redis'"],
    "php": ["-r", "new Redis();"],
    "go": ["list", "github.com/gomodule/redigo/redis"],
}

pytestmark = pytest.mark.long


def environment(language: str) -> dict[str, str]:
    """Return the variables with which a language finds its client; skip the test if either is missing."""
    env = os.environ | DEBIAN_GO
    if language == "node":
        require_tool("node")
        env["NODE_PATH"] = str(installed("bullmq") / "node_modules")
    elif language in PROBES:
        probe = subprocess.run([require_tool(language), *PROBES[language]], env=env, capture_output=True)
        if probe.returncode:
            pytest.skip(f"the client for {language} is not installed")  # CONTRIBUTING.md names the packages
    return env


@pytest.mark.parametrize(("fault", "with_password"), [("kill", True), ("pause", True), ("kill", False)])
@pytest.mark.parametrize("language", HEADINGS)
def test_a_recipe_survives_the_master(language: str, fault: str, with_password: bool, tmp_path: Path) -> None:
    (commands,) = blocks(PAGE, HEADINGS[language], "sh")
    shown = blocks(PAGE, "Programs and settings without the proxy", "text")[0].splitlines()
    assignment, tool, *words, file = shlex.split(commands.splitlines()[-1])
    on_page = blocks(PAGE, HEADINGS[language], language)
    (program,) = on_page or [(ROOT / "examples/recipes" / file).read_text()]
    variable, password = assignment.split("=")
    env = environment(language) | {variable: password if with_password else ""}
    command = [sys.executable if tool == "python" else tool, *words, str(tmp_path / file)]

    with Cell(tmp_path / "cell", password=env[variable] or None) as cell:
        (tmp_path / file).write_text(re.sub(r"\b700([123])\b", lambda port: str(cell.ports[int(port[1])]), program))
        master = lead(cell, 1)  # the first of the list, which every program tries first
        with running(command, env=env, stdout=subprocess.PIPE) as process:
            first = process.stdout.readline()
            os.killpg(process.pid, signal.SIGSTOP)  # so that it can't finish before the fault
            getattr(cell, fault)(master)
            os.killpg(process.pid, signal.SIGCONT)
            assert process.wait(WAIT_S) == 0
            assert (first + process.stdout.read()).splitlines() == shown
        assert cell.client(2).delete("order:1", "order:2", "order:3") == 3

        with running(command, env=env, stdout=subprocess.PIPE) as process:  # a start while that replica is away
            assert process.communicate(timeout=WAIT_S)[0].splitlines() == shown
            assert process.returncode == 0
