"""Replicas that are known by name: slow name servers, dead ones, and names with several addresses."""

import asyncio
import socket
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.kit.names import Names
from tests.server.test_links import NAMES, Node, addresses, run, until

from fastpaxos_live.server.peers import links, resolver
from fastpaxos_live.server.sockets import Listener
from fastpaxos_live.testing import HOST

OTHER = "127.0.0.2"  # also of this machine
ELSEWHERE = "192.0.2.1"  # of no machine (RFC 5737); only ever bound


def pair(second_at: str = HOST) -> tuple[Node, Node]:
    """Return two replicas; the first one knows the second one as `two`."""
    first, (_, port) = addresses(2)
    return Node(1, [first, ("two", port)], NAMES[:2]), Node(2, [first, (second_at, port)], NAMES[:2])


async def close(*nodes: Node) -> None:
    for node in nodes:
        await node.close()


def test_a_slow_look_up_is_not_the_fault_of_the_peer(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch, two=[HOST])
    names.answers.clear()
    monkeypatch.setattr(links, "HANDSHAKE_S", 0.0)  # the look-up takes longer than any handshake may
    monkeypatch.setattr(resolver, "SLOW_S", 0.01)

    async def test(lines: list[Any]) -> None:
        first, second = pair()
        await until(lambda: lines)
        monkeypatch.setattr(links, "HANDSHAKE_S", 20.0)
        names.answers.set()
        await until(lambda: first.count(2, 0) and first.count(2, 1))
        await close(first, second)

    with capture_logs() as lines:
        asyncio.run(test(lines))
    assert [(line["event"].partition(":")[0], line["host"]) for line in lines] == [
        ("DNS look-up is slow", "two")
    ]
    assert names.asked == ["two"]  # for both channels


@pytest.mark.parametrize("trouble", ["hangs", "fails"])
def test_the_last_addresses_outlive_the_name_server(monkeypatch: pytest.MonkeyPatch, trouble: str) -> None:
    names = Names(monkeypatch, two=[HOST])
    monkeypatch.setattr(resolver, "REFRESH_S", 0.0)
    monkeypatch.setattr(resolver, "SLOW_S", 1000.0)

    async def test() -> None:
        first, second = pair()
        await until(lambda: first.count(2, 0) and first.count(2, 1))
        names.hosts["two"] = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        if trouble == "hangs":
            names.answers.clear()
        count = 1
        while count < 3 or trouble == "fails" and len(names.asked) < 4:
            count += 1
            first.links.lost(2, 0, refused=False)
            await until(lambda: first.count(2) == count)  # noqa: B023
        await close(first, second)

    reasons = [line["reason"] for line in run(test)]
    names.answers.set()
    assert reasons == ([] if trouble == "hangs" else ["Temporary failure in name resolution"])
    assert trouble == "fails" or len(names.asked) <= 2


def test_each_address_is_tried_and_a_new_one_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch, two=["127.0.0.3"])
    monkeypatch.setattr(resolver, "REFRESH_S", 0.0)

    async def test(lines: list[Any]) -> None:
        first, second = pair(OTHER)
        await until(lambda: lines)
        names.hosts["two"] = ["127.0.0.3", OTHER]
        await until(lambda: first.count(2, 0) and first.count(2, 1))
        found = await first.links._resolvers[first.links._addresses[2]].endpoints()
        assert [place[0] for _, place in found] == [OTHER, "127.0.0.3"]
        await close(first, second)

    with capture_logs() as lines:
        asyncio.run(test(lines))
    assert [line["reason"] for line in lines] == ["Connection refused"]


def test_a_peer_that_is_down_causes_no_flood_of_look_ups(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch, two=[HOST])
    monkeypatch.setattr(resolver, "REFRESH_S", 1000.0)

    async def test() -> None:
        known = resolver.Resolver(asyncio.get_running_loop(), ("two", 7))
        for _ in range(20):
            assert await known.endpoints() == [(socket.AF_INET, (HOST, 7))]

    run(test)
    assert names.asked == ["two"]


@pytest.mark.parametrize(
    ("error", "reason"),
    [(socket.gaierror(socket.EAI_NONAME, "Name or service not known"), "Name or service not known"),
     (MemoryError(), "MemoryError()")],
)  # fmt: skip
def test_a_name_that_appears_later(monkeypatch: pytest.MonkeyPatch, error: Exception, reason: str) -> None:
    names = Names(monkeypatch, two=error)
    monkeypatch.setattr(resolver, "REFRESH_S", 0.0)

    async def test(lines: list[Any]) -> None:
        first, second = pair()
        await until(lambda: lines)
        names.hosts["two"] = [HOST]
        await until(lambda: first.count(2))
        await close(first, second)

    with capture_logs() as lines:
        asyncio.run(test(lines))
    assert [line["reason"] for line in lines] == [f"can't resolve its host name: {reason}"]


def test_a_replica_listens_on_all_of_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    Names(monkeypatch, me=[ELSEWHERE, HOST, HOST, OTHER], other=[ELSEWHERE], both=["127.0.0.3", OTHER])

    async def test() -> None:
        loop, accepted, [(_, port)] = asyncio.get_running_loop(), [], addresses(1)
        listener = Listener(loop, ("me", port), lambda sock, _: accepted.append(sock))
        listener.start()
        with socket.create_connection((HOST, port)), socket.create_connection((OTHER, port)):
            await until(lambda: len(accepted) == 2)
        with pytest.raises(OSError, match="can't listen on both:.*: Address already in use"):
            Listener(loop, ("both", port), print)
        socket.create_server(("127.0.0.3", port)).close()  # it kept nothing
        with pytest.raises(OSError, match="can't listen on other:.*: Cannot assign requested address"):
            Listener(loop, ("other", port), print)
        for each in (listener, *accepted):
            each.close()

    run(test)
