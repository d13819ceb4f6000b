"""`fastpaxos_live.multiop` with a cell: its examples, and each kind of client."""

import asyncio
import re
from collections.abc import Callable, Iterator
from doctest import DocTestParser, DocTestRunner
from typing import Any

import pytest
import redis
import redis.asyncio
from tests.kit import ROOT

from fastpaxos_live import multiop
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.multiop import MultiOp, Outcome, absent, epoch, present, value, version
from fastpaxos_live.testing import HOST, Cell

DOCS = (ROOT / "docs/develop/transactions.md").read_text()
EXAMPLES = {
    "module": multiop.__doc__ or "",
    "docs": "".join(re.findall(r"^```python\n(>>>.*?)^```", DOCS, re.M | re.S)),
}


@pytest.fixture
def ours(cell: Cell) -> Iterator[Client]:
    with Client(*(f"{HOST}:{port}" for port in cell.ports.values())) as client:
        client.flushdb()
        yield client


@pytest.mark.parametrize("where", EXAMPLES)
def test_examples(ours: Client, where: str) -> None:
    example = DocTestParser().get_doctest(EXAMPLES[where], {"cell": ours}, where, None, 0)
    told: list[str] = []
    found = DocTestRunner().run(example, out=told.append)
    assert found.attempted > 4 and not found.failed, "".join(told)


def run_sync(kind: Callable[..., Any], cell: Cell, port: int, asked: MultiOp) -> Outcome:
    with kind(port) as client:
        outcome: Outcome = asked.execute(client, raise_on_error=False)
        return outcome


def run_asyncio(kind: Callable[..., Any], cell: Cell, port: int, asked: MultiOp) -> Outcome:
    async def main() -> Outcome:
        async with kind(port) as client:
            outcome: Outcome = await asked.execute(client, raise_on_error=False)
            return outcome

    return asyncio.run(main())


CLIENTS: dict[str, Callable[[Cell, int, MultiOp], Outcome]] = {
    "redis": lambda *all: run_sync(lambda port: redis.Redis(HOST, port), *all),
    "text": lambda *all: run_sync(lambda port: redis.Redis(HOST, port, decode_responses=True, protocol=3), *all),
    "asyncio": lambda *all: run_asyncio(lambda port: redis.asyncio.Redis(host=HOST, port=port), *all),
    "ours": lambda *all: run_sync(lambda port: Client(f"{HOST}:{port}"), *all),
    "ours, asyncio": lambda *all: run_asyncio(lambda port: AsyncClient(f"{HOST}:{port}"), *all),
}
CASES = [  # each finds `k` with the value v, and `n` with 9
    (MultiOp(), Outcome(True, [], [])),
    (MultiOp().then("GET k").then("GET", "none").then("EXISTS", "k", "n"), Outcome(True, [], [b"v", None, 2])),
    (MultiOp(absent("k")).then("DEL", "k").otherwise("GET", b"k"), Outcome(False, [False], [b"v"])),
    (
        MultiOp(present("k"), value("k") == "v", value("k") != "w", value("n") == 9, value("k") > "u", epoch > 0)
        .then("SET", "k", 1.5).then("GET", "k").then("INCR", "n"),
        Outcome(True, [True] * 6, [b"OK", b"1.5", 10]),
    ),
    (
        MultiOp(version("none") == 0, 0 < version("k"), value("k") <= b"a", value("none") >= "", epoch == 0),
        Outcome(False, [True, True, False, False, False], []),
    ),
]  # fmt: skip


@pytest.mark.parametrize("at", ["master", "follower"])
@pytest.mark.parametrize("client", CLIENTS)
def test_each_client(ours: Client, cell: Cell, client: str, at: str) -> None:
    master = cell.master()
    port = next(port for i, port in cell.ports.items() if (i == master) == (at == "master"))
    for asked, wanted in CASES:
        ours.mset({"k": "v", "n": 9})
        found = CLIENTS[client](cell, port, asked)
        replies = [reply.encode() if isinstance(reply, str) else reply for reply in found.replies]
        assert Outcome(found.passed, found.tests, replies) == wanted


@pytest.mark.parametrize(("run", "kind"), [(run_sync, redis.RedisCluster), (run_asyncio, redis.asyncio.RedisCluster)])
def test_a_client_of_clusters(ours: Client, cell: Cell, run: Callable[..., Outcome], kind: type) -> None:
    ours.delete("n", "m")
    asked = MultiOp().then("INCR", "n").then("INCR", "m")  # of two slots
    assert run(lambda port: kind(HOST, port), cell, cell.ports[1], asked).replies == [1, 1]


def test_an_error_among_the_replies_names_its_command(ours: Client) -> None:
    asked = MultiOp().then("SET", "k", "v").then("INCR", "k").then("SET", "l", "w")
    with pytest.raises(redis.ResponseError, match="not an integer") as error:
        asked.execute(ours)
    assert error.value.__notes__ == ["the reply to INCR k, command 2 of 3; the others were executed"]
    assert ours.get("l") == b"w"
    replies = asked.execute(ours, raise_on_error=False).replies
    assert [type(reply) for reply in replies] == [bytes, redis.ResponseError, bytes]
    with pytest.raises(redis.ResponseError, match="unknown command 'DANCE'"):
        MultiOp().then("DEL", "l").then("DANCE").execute(ours)
    assert ours.get("l") == b"w"
