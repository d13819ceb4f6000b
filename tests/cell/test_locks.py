"""The example of a service on the embedded log: three processes, some of which are killed or paused."""

import re
import signal
import socket
import sys
from pathlib import Path
from random import Random
from subprocess import Popen

import pytest
from tests.kit import ROOT

from fastpaxos_live.testing import HOST, WAIT_S, free_ports, wait_until

NAMES = "abc"


class Members:
    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, free_ports(13)[0]
        self.processes: dict[str, Popen] = {}

    def start(self, name):
        command = [sys.executable, ROOT / "examples/locks.py", name, "--data", self.folder, "--port", str(self.port)]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = Popen(command, stderr=log)

    def kill(self, name):
        self.processes[name].kill()
        self.processes.pop(name).wait()

    def logged(self, name):
        return (self.folder / f"{name}.log").read_text()

    def master(self):
        elections = (re.findall(r"master elected master='(\w)' epoch=(\d+)", self.logged(name)) for name in NAMES)
        return max((one for each in elections for one in each), key=lambda one: int(one[1]))[0]

    def connect(self, name):
        return wait_until(lambda: socket.create_connection((HOST, self.port + 10 + NAMES.index(name)), WAIT_S), name)

    def ask(self, name, *lines):
        """Return the last reply."""
        with self.connect(name) as sock, sock.makefile() as replies:
            sock.sendall("".join(f"{line}\n" for line in lines).encode())
            return [replies.readline().strip() for _ in lines][-1]

    def insist(self, name, line):
        return wait_until(lambda: "unknown" not in (reply := self.ask(name, line)) and reply, line)


@pytest.fixture
def members(tmp_path):
    members = Members(tmp_path)
    try:
        for name in NAMES:
            members.start(name)
        for name in NAMES:
            members.insist(name, "free nothing nobody")
        yield members
        for process in members.processes.values():
            process.terminate()
        assert {process.wait(WAIT_S) for process in members.processes.values()} == {0}
        assert not any("Traceback" in members.logged(name) for name in NAMES)
    finally:
        for name in list(members.processes):
            members.kill(name)


@pytest.mark.long
def test_three_processes_agree(members):
    token = members.insist("a", "take x ann 600")
    assert re.fullmatch(r"token \d+", token) and members.insist("c", "take x ann 600") == token
    assert members.insist("b", "take x bob 600") == "held by ann"
    assert members.insist("c", "who x") == f"held by ann, {token}"
    for line in "take x", "take x ann soon", "", "who \N{SNOWMAN} x":
        assert members.ask("a", line).startswith("error: expected")
    first = members.insist("a", "take z ann 600").split()[1]
    assert members.ask("a", f"free z {first}") == "ok" and members.ask("a", "take z ann 600").startswith("token")
    assert members.ask("b", f"free z {first}") == "not held with this token"
    members.ask("b", *["free y nobody"] * 1100)
    wait_until(lambda: all("snapshot taken" in members.logged(name) for name in NAMES), "snapshots")
    for name in NAMES:
        members.kill(name)
    for name in NAMES:
        members.start(name)
    assert {members.insist(name, "who x") for name in NAMES} == {f"held by ann, {token}"}


@pytest.mark.long
def test_reads_are_fresh_and_locks_expire_through_kills(members):
    random, tokens = Random(3), []
    for number in range(6):
        gone = members.master() if number % 2 else random.choice(NAMES)
        members.kill(gone)
        writer = random.choice(list(members.processes))
        token = members.insist(writer, f"take long{number} ann 600")
        members.start(gone)
        assert members.insist(gone, f"who long{number}") == f"held by ann, {token}"
        tokens.append(int(members.insist(gone, f"take short bob{number} 0").split()[1]))
        wait_until(lambda writer=writer: members.insist(writer, "who short") == "free", "the lock to expire")
    assert tokens == sorted(set(tokens))


@pytest.mark.long
def test_a_master_that_was_paused_gives_no_stale_reply(members):
    paused = members.master()
    with members.connect(paused) as sock, sock.makefile() as replies:
        members.processes[paused].send_signal(signal.SIGSTOP)
        token = members.insist(NAMES.replace(paused, "")[0], "take x ann 600")
        sock.sendall(b"who x\n")
        members.processes[paused].send_signal(signal.SIGCONT)
        assert replies.readline() == f"held by ann, {token}\n"
