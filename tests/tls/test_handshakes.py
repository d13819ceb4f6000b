"""Handshakes at the peer and client ports, on real sockets in one process."""

import asyncio
import socket
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.server.test_links import CELL, KEY, addresses, until
from tests.tls.files import EXPIRED, config_with, directory_of

from fastpaxos_live.client.login import Trust
from fastpaxos_live.ops.setup.authority import Issued, for_client, for_replica, new_authority
from fastpaxos_live.peers.handshake import Greeter, Terms
from fastpaxos_live.server.peers.links import Links
from fastpaxos_live.server.sockets import Listener
from fastpaxos_live.server.tls import clients, native
from fastpaxos_live.server.tls.certificates import Certificates, _meet

SETTINGS = {"required": 'tls_dir = "."', "optional": 'tls_dir = "."\ntls_optional = true'}


def certificates(path: Path, name: str, mode: str = "required") -> Certificates | None:
    return None if mode == "off" else Certificates(config_with(path, SETTINGS[mode]), name)


def meet(first: Certificates | None, second: Certificates | None, *causes: str) -> list[bool]:
    """Run two replicas that know the secret until they are connected, or else have logged the causes.

    Return for each connection that reached an edge whether it has TLS.
    """
    adopted: list[bool] = []

    def adopt(sock: socket.socket, peer: int, channel: int, session: object = None) -> None:
        adopted.append(session is not None)
        stack.enter_context(sock)

    def is_over() -> bool:
        reasons = "\n".join(line.get("reason", "") for line in logs)
        return all(cause in reasons for cause in causes) if causes else len(adopted) == 4

    async def test() -> None:
        loop, places, terms = asyncio.get_running_loop(), addresses(2), Terms(CELL, ("r1", "r2"), KEY, {})
        both = [
            Links(loop, Greeter(terms, id, 1), id, dict(enumerate(places, 1)), 0, lambda *_: None, adopt, print,
                  certificates=own)
            for id, own in enumerate((first, second), 1)]
        try:
            for links in both:
                links.start()
            await until(is_over)
        finally:
            print(logs)
            for links in both:
                await links.close()

    with capture_logs() as logs, ExitStack() as stack:
        asyncio.run(test())
    return adopted


@pytest.mark.parametrize(("first", "second", "has_tls"), [
    ("off", "optional", False), ("optional", "off", False), ("optional", "optional", True),
    ("optional", "required", True), ("required", "optional", True), ("required", "required", True)])  # fmt: skip
def test_neighbouring_steps_connect(tmp_path: Path, first: str, second: str, has_tls: bool) -> None:
    directory_of(tmp_path)
    assert meet(certificates(tmp_path, "r1", first), certificates(tmp_path, "r2", second)) == [has_tls] * 4


def test_required_and_off_do_not_and_both_say_why(tmp_path: Path) -> None:
    directory_of(tmp_path)
    assert not meet(None, certificates(tmp_path, "r2"), "it demands TLS", "it does not use TLS")
    assert not meet(certificates(tmp_path, "r1"), None, "it does not answer TLS", "it uses TLS")


WRONG: dict[str, Callable[[Issued], Issued]] = {
    "not that of a replica": lambda ca: for_client(ca, "r1"),
    "it says that it is r1, but its certificate is for 'r3'": lambda ca: for_replica(ca, "r3", []),
    "certificate has expired": lambda ca: for_replica(ca, "r1", [], EXPIRED),
    "not signed by a trusted CA": lambda ca: for_replica(new_authority(), "r1", []),
}


@pytest.mark.parametrize("cause", WRONG)
def test_the_secret_with_a_wrong_certificate_does_not_open_the_peer_port(tmp_path: Path, cause: str) -> None:
    ca = directory_of(tmp_path)
    caller: Any = certificates(tmp_path, "r1")
    key, certificate = WRONG[cause](ca).save(tmp_path, "wrong")
    caller.contexts.calling.load_cert_chain(certificate, key)
    assert sum(meet(caller, certificates(tmp_path, "r2"), cause)) <= 2 * ("r3" in cause)  # then only the caller's side


def test_a_caller_checks_the_name_too(tmp_path: Path) -> None:
    ca = directory_of(tmp_path)
    called: Any = certificates(tmp_path, "r2")
    called.contexts.called.load_cert_chain(*reversed(for_replica(ca, "r3", []).save(tmp_path, "wrong")))
    adopted = meet(certificates(tmp_path, "r1"), called, "it says that it is r2, but its certificate is for 'r3'")
    assert len(adopted) <= 2  # only the side that was called


def test_silent_connections_are_bounded_and_keep_nobody_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory_of(tmp_path)
    for name, value in {"HANDSHAKES_MAX": 3, "PATIENCE_S": 0.3, "HANDSHAKE_S": 0.6}.items():
        monkeypatch.setattr(clients, name, value)

    async def test() -> None:
        loop, (place,), served, counts = asyncio.get_running_loop(), addresses(1), [], []
        own: Any = certificates(tmp_path, "r1")
        handshakes = clients.ClientHandshakes(loop, own, lambda sock, *_: served.append(sock))

        def add(sock: socket.socket, address: tuple) -> None:
            handshakes.add(sock, address)
            counts.append(len(handshakes._tasks))

        listener = Listener(loop, place, add, has_room=handshakes.has_room)
        listener.start()
        silent = [await asyncio.open_connection(*place) for _ in range(7)]
        _, writer = await asyncio.open_connection(*place, ssl=Trust(tmp_path / "ca.crt").context)
        assert [await reader.read() for reader, _ in silent] == [b""] * 7
        assert len(served) == 1 and max(counts) == 3
        writer.transport.abort()
        for each in (listener, *served, *(each for _, each in silent)):
            each.close()

    asyncio.run(test())


def test_the_compiled_edge_gets_the_session_itself(tmp_path: Path) -> None:
    if not native.functions():  # the edge then uses the fallback that holds the GIL, and has no pointer to test
        pytest.skip("this Python does not show its OpenSSL")
    directory_of(tmp_path)
    own: Any = certificates(tmp_path, "r1")
    assert native.pointer_of(_meet(own.contexts.calling, own.contexts.called))
