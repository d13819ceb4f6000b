"""A newcomer follows tutorial.md, and runs the programs of client.md and testing.md, on other ports."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

import pytest
from tests.deploy.files import blocks, steps
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.testing import LONG_LEASE, WAIT_S, Cell, connect, free_ports, listens, wait_until

PAGE = "start/tutorial.md"


def replaced(text: str, numbers: dict[str, int]) -> str:
    return re.sub(rf"\b({'|'.join(numbers)})\b", lambda found: str(numbers[found[0]]), text)


class Newcomer:
    """Types the commands of a section, and expects their printed output. A line `...` stands for any lines."""

    def __init__(self, folder: Path, numbers: dict[str, int], stack: ExitStack) -> None:
        self.numbers = numbers  # what stands here for a number of the page
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self._folder, self._stack = folder, stack
        self._assignments = ""  # of the first terminal, which has a new shell for each command
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        self._shell = {"shell": True, "cwd": folder, "env": os.environ | {"PATH": path}}

    def follow(self, heading: str, before_each: Callable[[str], object] = lambda line: None) -> None:
        for step in (step for block in steps(PAGE, heading) for step in block):
            before_each(step.line)
            line = replaced(step.line, self.numbers)
            if step.where:
                self._start(step.where, line, step.output)
            elif re.match(r"\w+=", line):
                self._assignments += f"{line}\n"
            else:
                self._run(line, step.output)

    def shows(self, terminal: str) -> str:
        return (self._folder / f"{terminal}.out").read_text()

    def _pattern(self, output: str) -> str:
        return re.escape(replaced(output, self.numbers)).replace(re.escape("...\n"), r"(?:.*\n)*")

    def _run(self, line: str, output: str) -> None:
        if re.fullmatch(r"redis-cli [^|]*", line):  # it would print so on a terminal
            line = line.replace("redis-cli", "redis-cli --no-raw", 1)
        done = subprocess.run(self._assignments + line, capture_output=True, text=True, timeout=WAIT_S, **self._shell)
        assert done.returncode == 0 and re.fullmatch(self._pattern(output), done.stdout), done

    def _start(self, terminal: str, line: str, output: str) -> None:
        if terminal in self.running:
            assert self.running[terminal].wait(WAIT_S) == 0
        if line.startswith("fastpaxos-live up"):
            line += f" --port {self.numbers['7001']}"
        with (self._folder / f"{terminal}.out").open("w") as file:
            process = self._stack.enter_context(subprocess.Popen(f"exec {line}", stdout=file, **self._shell))
        self._stack.callback(process.kill)
        self.running[terminal] = process
        wait_until(lambda: re.match(self._pattern(output), self.shows(terminal)), f"the output of {line}")
        if line.startswith("redis-server"):
            wait_until(lambda: listens(self.numbers["6380"]), "Redis listens")


@pytest.mark.long
def test_the_tutorial(tmp_path: Path) -> None:
    require_tool("redis-server")
    require_tool("redis-cli")
    proxy, *ports = free_ports(4, (0, PEER_OFFSET, ADMIN_OFFSET))
    numbers = dict(zip(("7000", "7001", "7002", "7003", "6380"), (proxy, *ports, *free_ports(1)), strict=True))
    with ExitStack() as stack:
        newcomer = Newcomer(tmp_path, numbers, stack)

        def ask(*command: str) -> int:
            with connect(ports[0]) as client:
                return client.execute_command(*command)

        def await_an_order() -> None:
            before = ask("LLEN", "orders")
            wait_until(lambda: ask("LLEN", "orders") > before, "the shop takes an order")

        def read_the_last_order(line: str) -> None:
            if " llen " in line:
                assert newcomer.running["third"].wait(WAIT_S) == 0
                (printed,) = blocks(PAGE, "See that nothing was lost", "text")
                numbers[printed.split()[-1]] = int(newcomer.shows("third").split()[-1])
                assert newcomer.shows("third").endswith(replaced(printed, numbers))

        newcomer.follow("Start a cell")
        newcomer.follow("Import from Redis")
        (program,) = blocks(PAGE, "Run an application", "python")
        (tmp_path / "shop.py").write_text(replaced(program, numbers))
        newcomer.follow("Run an application")
        await_an_order()
        epoch = ask("FPL.EPOCH")
        newcomer.follow("Kill the master")
        await_an_order()
        assert ask("FPL.EPOCH") > epoch
        (told,) = blocks(PAGE, "Kill the master", "text")
        death, *_, verdict = re.sub(r"r\d", r"r\\d", told).splitlines()  # those between depend on timing
        wait_until(lambda: re.search(f"{death}\n.*{verdict}", newcomer.shows("second"), re.S), "`up` tells of it")
        newcomer.follow("See that nothing was lost", read_the_last_order)
        newcomer.running["second"].send_signal(signal.SIGINT)
        assert newcomer.running["second"].wait(WAIT_S) == 0


def test_the_public_names_exist() -> None:
    rows = re.findall(r"^\| `(fastpaxos_live[\w.]*)` \|(.*?)\|", (ROOT / "docs/reference/python.md").read_text(), re.M)
    assert rows
    for module, names in rows:
        imported = import_module(module)
        assert [name for name in re.findall(r"`(\w+)`", names) if not hasattr(imported, name)] == []


@pytest.mark.long
def test_the_program_of_the_client(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LONG_LEASE) as cell:
        numbers = {f"700{i}": port for i, port in cell.ports.items()}
        (program,) = blocks("develop/client.md", "Using the client", "python")
        exec(replaced(program, numbers), {})


@pytest.mark.long
def test_the_example_of_a_test(tmp_path: Path) -> None:
    (program,) = blocks("develop/testing.md", "A cell for your tests", "python")
    exec(program, names := {})
    names["test_a_counter_survives_the_master"](tmp_path)
