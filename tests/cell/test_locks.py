"""The example of a custom state machine: three processes, some of which are killed."""

import json
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from subprocess import PIPE, Popen

import pytest
from tests.kit import ROOT

from fastpaxos_live.disk.segments import file_name
from fastpaxos_live.testing import free_ports, wait_until

LOCKS = ROOT / "examples/locks.py"


class Member:
    """One of the processes, and its output."""

    def __init__(self, name: str, folder: Path, port: int, *more: str) -> None:
        self.output = folder / f"{name}.out"
        self.data = folder / name
        with self.output.open("ab") as output:
            command = [sys.executable, LOCKS, name, *more, folder, str(port)]
            self.process = Popen(command, stdin=PIPE, stdout=output, text=True, bufsize=1)

    def say(self, line: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(line + "\n")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def shown(self) -> list[tuple[str, str, str]]:
        """Return each instance, lock and holder that it printed."""
        return re.findall(r"^(\d+) (\w+): (\w+)$", self.output.read_text(), re.M)

    def holders(self) -> dict[str, str]:
        """Return the last holder of each lock."""
        return {name: holder for _, name, holder in self.shown()}


class Members(dict[str, Member]):
    """The three processes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = free_ports(3)[0]
        super().__init__({name: Member(name, folder, self.port, "new") for name in "abc"})

    def restart(self, name: str) -> None:
        """Start a member that was killed, with an empty output."""
        self[name].output.unlink()
        self[name] = Member(name, self.folder, self.port)

    def agree(self, held: dict[str, str]) -> bool:
        return all(held.items() <= each.holders().items() for each in self.values())

    def all_vote(self) -> bool:
        """Return whether each one votes; one that comes late to a new cell has to wait for that."""
        notes = [json.loads((each.data / "peers.json").read_text()) for each in self.values()]
        return all(any(note.get(str(id), [0])[-1] for note in notes) for id in (1, 2, 3))


@contextmanager
def running(folder: Path) -> Iterator[Members]:
    members = Members(folder)
    try:
        wait_until(members.all_vote, "all to vote")
        yield members
        for each in members.values():
            assert each.process.stdin is not None
            each.process.stdin.close()
        assert [each.process.wait(20) for each in members.values()] == [0, 0, 0]
    finally:
        for each in members.values():
            each.kill()


@pytest.mark.long
def test_three_processes_agree(tmp_path: Path) -> None:
    with running(tmp_path) as members:
        members["a"].say("take x")
        wait_until(lambda: members.agree({"x": "a"}), "a to hold x")
        members["b"].say("take x")
        members["c"].say("take y")
        held = {"x": "a", "y": "c"}
        wait_until(lambda: members.agree(held), "c to hold y, and a still x")
        members["a"].kill()
        members["b"].say("take z")
        held["z"] = "b"
        wait_until(lambda: members["b"].holders() == members["c"].holders() == held, "b to hold z")
        members.restart("a")
        wait_until(lambda: members["a"].holders() == held, "a to know all of it again")


@pytest.mark.long
def test_a_member_behind_the_compacted_log_gets_a_snapshot(tmp_path: Path) -> None:
    long = "n" * 250_000
    with running(tmp_path) as members:
        members["c"].say("take x")
        wait_until(lambda: members.agree({"x": "c"}), "c to hold x")
        members["c"].kill()
        for _ in range(80):
            members["a"].say(f"take {long}")
            members["a"].say(f"free {long}")
        members["a"].say("take y")
        held = {"x": "c", "y": "a"}
        living = members["a"], members["b"]
        wait_until(lambda: all(each.holders().get("y") for each in living), "a to hold y")
        wait_until(lambda: not any((each.data / file_name(0)).exists() for each in living), "the first files to go")
        members.restart("c")
        wait_until(lambda: held.items() <= members["c"].holders().items(), "c to get a snapshot")
        members["b"].kill()
        members.restart("b")
        wait_until(lambda: held.items() <= members["b"].holders().items(), "b to begin with a snapshot")
        assert len(members["b"].shown()) < 80


@pytest.mark.long
def test_kills_lose_nothing(tmp_path: Path) -> None:
    """The members take snapshots all the time, and are killed at any moment."""
    random = Random(3)
    with running(tmp_path) as members:
        shown: dict[tuple[str, str], str] = {}

        def look(name: str) -> None:
            for instance, lock, holder in members[name].shown():
                assert shown.setdefault((instance, lock), holder) == holder

        for number in range(6):
            for at in range(20):
                members[random.choice("abc")].say(f"take {number}x{at}")
            killed = random.choice("abc")
            wait_until(members[killed].shown, "its first output")
            members[killed].kill()
            look(killed)
            members.restart(killed)
        members["a"].say("take last")
        wait_until(lambda: members.agree({"last": "a"}), "all to have the last value")
        held = members["a"].holders()
        for name in "abc":
            look(name)
            members[name].kill()
        assert {lock: holder for (_, lock), holder in shown.items()}.items() <= held.items()
        for name in "abc":
            members.restart(name)
        wait_until(lambda: all(each.holders() == held for each in members.values()), "all to have all of it again")
