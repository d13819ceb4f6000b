"""`fastpaxos-live member` on cells of real processes; tests/deploy/test_members.py adds load and partitions."""

import json
import re
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from tests.kit import CORES
from tests.kit.programs import command
from tests.kit.terminal import Terminal

from fastpaxos_live.cli.application import run
from fastpaxos_live.cli.member import Action, next_steps, request_of
from fastpaxos_live.client import Client
from fastpaxos_live.config.layout import Place
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.host.member_changes import Request
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, free_ports, wait_until
from fastpaxos_live.text import InputError

Member = Callable[..., str]


@pytest.fixture
def member(capsys: pytest.CaptureFixture[str]) -> Member:
    """Return a function that runs the command in this process, checks its exit code, and returns its output."""
    def call(*words: object, code: int = 0) -> str:
        found, output = run(["member", *map(str, words)]), capsys.readouterr()
        assert found == code, output
        return output.err if code else output.out

    return call


def at(cell: Cell, i: int) -> str:
    return f"{HOST}:{cell.ports[i]}"


def standings(result: dict | str) -> str:
    members = (json.loads(result) if isinstance(result, str) else result)["members"]
    return " ".join(row["name"] + "?" * (row["standing"] != "voter") for row in members)


@pytest.mark.parametrize(("words", "message"), [
    ("add h:1", "expected `member add HOST:PORT NAME=HOST[:PORT] ...`"),
    ("replace h:1 r1", "OLD NEW=HOST[:PORT]"),
    ("remove h:1 r1=h", "member remove HOST:PORT NAME"),
    ("remove r1 r2", "'r1' is not an address"),
    ("add h:1 r\x1b[2J=h", r"'r\x1b[2J=h': a replica's name has"),
    ("remove h:1 r\udcff", "is not a name"),
    ("add h:1 r2 h:2", "give a new replica as NAME=HOST[:PORT]"),
    ("add h:1 r2=0.0.0.0", "wildcard"),
    ("add h:1 r2=h r3=h --peer h:2", "exactly one"),
    ("remove h:1 r1 --learner", "--learner is for"),
])  # fmt: skip
def test_wrong_usage_is_found_before_any_request(member: Member, words: str, message: str) -> None:
    assert message in member(*words.split(), code=2)


def view(voters: str, learners: str = "", **hosts: str) -> dict:
    """Return a reply to FPL.MEMBER LIST. Each letter is a member, and by default also its host."""
    rows = [
        Place(name, hosts.get(name, name), 7001).row()
        | {"standing": "voter" if name in voters else "learner", "connected": True}
        for name in voters + learners
    ]  # fmt: skip
    return {"members": rows, "master": "a", "has_secret": True, "has_password": True, "has_tls": False}


@pytest.mark.parametrize(("names", "may_be_empty"), [("a", False), ("ab", False), ("abc", True)])
def test_a_replica_may_move_without_its_data_only_if_a_majority_stays(names: str, may_be_empty: bool) -> None:
    assert ("an empty one" in next_steps(view(names), view(names, a="new"))[0]) == may_be_empty


def test_no_promotion_is_advised_that_would_be_refused() -> None:
    assert "even number" in next_steps(view("abc"), view("abc", "x"))[0]
    assert "member promote a:7001 x y" in next_steps(view("abc"), view("abc", "xy"))[0]


@pytest.mark.parametrize(("words", "message"), [
    ("c c=new", "`member move`"), ("c z=c:7001", "start it as c"), ("b c x y", "c is a voter already"),
])  # fmt: skip
def test_a_replacement_that_cannot_be_meant_says_what_to_do(words: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        request_of(Action.REPLACE, words.split(), view("abc", "xy"), {})


@pytest.mark.parametrize("voters", ["ax", "x"])
def test_a_replacement_can_be_repeated_at_each_stage(voters: str) -> None:
    assert request_of(Action.REPLACE, ["a", "x"], view(voters), {}) == Request(promote=("x",), remove=("a",))


@pytest.mark.long
def test_the_only_replica_is_replaced_and_a_client_follows(tmp_path: Path, member: Member) -> None:
    with Cell(tmp_path, replicas=1) as cell, Client(at(cell, 1)) as client:
        first = at(cell, 1)
        assert client.incr("n") == 1
        assert "did you mean 'r1'?" in member("remove", first, "R1", code=1)
        assert "--force allows" in member("add", first, f"r2={HOST}", code=1)
        planned = member("add", first, f"r2={HOST},r3={HOST}", "--dry-run")
        assert "3 voters" in planned and "nothing was changed" in planned and f"{HOST}:7002" in planned
        assert standings(member("list", first, "--json")) == "r1"
        cell.join()
        assert standings(member("list", at(cell, 2), "--json")) == "r1 r2?"
        wait_until(lambda: client.get("n") and len(client._seed.addresses) == 2, "the client to list the learner")
        assert standings(member("replace", first, "r1", "r2", "--json")) == "r2"
        assert "(unchanged)" in member("replace", at(cell, 2), "r1", f"r2={at(cell, 2)}")
        assert cell.wait_end(1) == STAY_DOWN
        assert client.incr("n") == 2


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_an_operator_grows_repairs_and_shrinks_a_cell(tmp_path: Path, member: Member, core: str) -> None:
    with Cell(tmp_path, replicas=1, core=core, restarts=True) as cell:
        cell.client(1).set("key", "value")
        places = [f"r{i}={at(cell, i)}" for i in (cell.reserve(), cell.reserve())]
        with Terminal(command("member", "add", at(cell, 1), *places)) as terminal:
            terminal.wait_for(f"serve --join {at(cell, 1)} --name r3")
            terminal.wait_for("waiting: r2 is not connected")
            assert terminal.finish(signal.SIGINT) == 1 and "the same command continues" in terminal.screen
        assert "Repeat the command" in member("promote", at(cell, 1), "r2", "r3", "--wait=0", code=1)
        cell.start(2, 3)
        grown = cell.member("add", *places)
        assert standings(grown) == "r1 r2 r3"
        cell.wait_counting()

        assert json.loads(member("transfer", at(cell, 2), "r3", "--json"))["master"] == "r3" == f"r{cell.master()}"
        assert "(unchanged)" in member("transfer", at(cell, 2), "r3")
        assert json.loads(member("transfer", at(cell, 2), "--dry-run", "--json"))["master"] is None
        cell.pause(1)  # connected, and heard a moment ago
        assert "would lose the majority" in member("remove", at(cell, 3), "r2", "--force", code=1)
        wait_until(lambda: re.search("^r1 .* silent", member("list", at(cell, 3)), re.M), "r1 to be listed as silent")
        cell.kill(1)
        cell.join()
        assert standings(cell.member("replace", "r1", "r4")) == "r2 r3 r4"

        (port,) = free_ports(1, (0, 1000, 2000))
        assert f"{HOST}:{port + 1000}" in member("move", at(cell, 2), f"r4={HOST}:{port}")
        cell.ports[4] = port
        wait_until(lambda: cell.client(4).get("key"), "r4 at its new address")

        leaving = sorted({cell.master(), 2, 3})[-2:]
        assert len(cell.member("remove", *(f"r{i}" for i in leaving))["members"]) == 1
        assert [cell.wait_end(i) for i in leaving] == [STAY_DOWN] * 2
        cell.restart()
        assert cell.client(cell.wait_ready()).get("key") == b"value"


@pytest.mark.long
def test_wrong_requests_change_nothing(tmp_path: Path, member: Member) -> None:
    with Cell(tmp_path, lease=LONG_LEASE) as cell:
        cell.wait_counting()
        master = cell.master()
        three = [f"{HOST}:{port}" for port in free_ports(3)]
        for words, message in [
            (["ADD", "r4", *three[:2]], "syntax error"),
            (["DEMOTE", "r1"], "syntax error"),
            (["ADD", b"r\xff\n", *three], "a replica's name has"),
            (["ADD", "r4", HOST, *three[1:]], "expected host:port"),
            (["ADD", "r4", *three[:1] * 3], "three different addresses"),
            (["ADD", "r4", at(cell, 1), *three[1:]], "client address of r1"),
            (["REMOVE", "r1"] * 10, "at most 9"),
        ]:
            with pytest.raises(redis.ResponseError, match=message):
                cell.client(master).execute_command("FPL.MEMBER", "CHANGE", *words)
        with pytest.raises(redis.ResponseError, match=f"only the master .* at {at(cell, master)}"):
            cell.client(master % 3 + 1).execute_command("FPL.MEMBER", "CHANGE", "ADD", "r4", *three)
        with cell.client(master).pipeline() as transaction, pytest.raises(redis.ResponseError, match="transaction"):
            transaction.execute_command("FPL.MEMBER", "CHANGE", "ADD", "r4", *three).execute()
        assert standings(cell.member("list")) == "r1 r2 r3"
        assert standings(cell.member("remove", "r1", "r2")) == "r3"
