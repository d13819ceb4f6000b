"""Where a replica listens, by what its machine's resolver says."""

import asyncio
import os
import socket
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from fastpaxos_live.config.environment import load_settings
from fastpaxos_live.server import listening
from fastpaxos_live.server.listening import binding
from fastpaxos_live.server.sockets import Binding, Endpoint, Listener, is_ip_address, local_endpoints
from fastpaxos_live.testing import HOST, free_ports, wait_until

ELSEWHERE = "192.0.2.1"  # reserved for documentation: no machine has it
HOSTS = {"debian": "127.0.1.1", "alias": "127.0.0.2", "far": ELSEWHERE, "localhost": "127.0.0.1"}
ALL = ["0.0.0.0"]


@pytest.fixture(autouse=True)
def resolver(monkeypatch: pytest.MonkeyPatch) -> None:
    real = socket.getaddrinfo

    def getaddrinfo(host: str, *arguments: Any, **options: Any) -> Any:
        if host not in HOSTS and not is_ip_address(host):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return real(HOSTS.get(host, host), *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def bound(replicas: str, role: str = "client", **values: str) -> list[Endpoint]:
    values = {"REPLICAS": replicas, "CELL_ID": "1", "DATA": "/data", "INSECURE": "true"} | values
    cell = load_settings(None, "me", {f"FASTPAXOS_{key}": value for key, value in values.items()})
    return binding(cell, cell.replica("me"), role).endpoints()


def ipv4(found: list[Endpoint]) -> list[str]:
    return [place[0] for family, place in found if family == socket.AF_INET]


@pytest.mark.parametrize(("replicas", "listen", "hosts", "warning"), [
    ("me=debian b=debian c=alias d=localhost", "auto", ["127.0.1.1"], "other machines can't connect"),
    ("me=debian", "auto", ["127.0.1.1"], "other machines can't connect"),
    ("me=localhost b=far", "auto", ["127.0.0.1"], None),
    ("me=127.0.1.1 b=far", "auto", ["127.0.1.1"], None),
    ("me=unknown b=far", "*", ALL, None),
    ("me=far b=unknown", "127.0.0.1, 0.0.0.0", ALL, None),
    ("me=debian b=far", "alias,localhost,127.0.0.1", ["127.0.0.2", "127.0.0.1"], None),
])  # fmt: skip
def test_the_addresses(replicas: str, listen: str, hosts: list[str], warning: str | None) -> None:
    with capture_logs() as lines:
        assert [ipv4(bound(replicas, role, LISTEN=listen)) for role in ("client", "peer", "admin")] == [hosts] * 3
    assert [warning in line["event"] for line in lines] == ([True] if warning else [])


def test_a_name_for_loopback_never_opens_all_interfaces() -> None:
    """tests/deploy has the machine whose peers can be reached."""
    with pytest.raises(OSError, match=r"can't listen on debian:7001: .* only as loopback.* unknown.*\[cell\] listen"):
        bound("me=debian b=unknown")


def test_a_client_port_stays_on_loopback_if_peers_use_another_host() -> None:
    """Such a cell works as it is, so an upgrade must not open it to other machines."""
    with capture_logs() as lines:
        assert ipv4(bound("me=debian b=far", PEER="alias:8001,unknown:8001")) == ["127.0.1.1"]
    assert ["other machines can't connect" in line["event"] for line in lines] == [True]


@pytest.mark.parametrize("host", ["far", "unknown", ELSEWHERE])
def test_the_address_of_another_machine_is_refused_with_advice(host: str) -> None:
    with pytest.raises(OSError, match=rf"can't listen on {host}:7001: .*machine of 'me'\?.*listen = \"\*\""):
        bound(f"me={host} b=debian")


def test_one_port_apart_from_the_others() -> None:
    found = [bound("me=far:17001", role, LISTEN="alias", LISTEN_CLIENT="localhost:7001") for role in ("client", "peer")]
    assert [place for each in found for _, place in each] == [("127.0.0.1", 7001), ("127.0.0.2", 18001)]


def test_insecure_is_about_what_is_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    assert ipv4(bound("me=far b=unknown", LISTEN="localhost", INSECURE="false")) == ["127.0.0.1"]
    monkeypatch.setitem(HOSTS, "localhost", "0.0.0.0")
    with pytest.raises(OSError, match="0.0.0.0:7001: it is open to other machines"):
        bound("me=localhost", INSECURE="false")


def test_all_interfaces_are_bound_for_each_family_and_logged() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    async def test() -> str:
        accepted: asyncio.Future[tuple] = asyncio.Future()
        found = Binding("client", lambda: local_endpoints(("*", port)))
        listener = Listener(asyncio.get_running_loop(), found, lambda *both: accepted.set_result(both))
        listener.start()
        with socket.create_connection(("127.0.0.1", port)):
            sock, address = await accepted
        sock.close()
        listener.close()
        return address[0]

    with capture_logs() as lines:
        assert asyncio.run(test()) == "127.0.0.1"
    assert [line["on"].split()[0] for line in lines] == [f"0.0.0.0:{port}"]


def test_a_start_waits_for_the_names_of_its_peers_and_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listening, "_RETRY_S", 0)
    steps = iter([lambda: None, lambda: monkeypatch.setitem(HOSTS, "late", "127.0.0.3")])
    with capture_logs() as lines:
        found = listening.when_routed(lambda: bound("me=debian b=late", "peer"), lambda: next(steps)())
    assert ipv4(found) == ["127.0.1.1"]
    (line,) = lines
    assert line["event"].startswith("waiting: ") and "no way to late" in line["event"]
    with pytest.raises(OSError, match="is this the machine of"):
        listening.when_routed(lambda: bound("me=far b=debian"), pytest.fail)


def test_the_wait_extends_the_start_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listening, "_RETRY_S", 0)
    monkeypatch.setenv("NOTIFY_SOCKET", path := str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
        manager.bind(path)
        listening.when_routed(
            lambda: bound("me=debian b=late", "peer"), lambda: monkeypatch.setitem(HOSTS, "late", "127.0.0.3"))
        assert manager.recv(1000).startswith(b"STATUS=waiting")
        assert manager.recv(1000).startswith(b"EXTEND_TIMEOUT_USEC=")


def test_a_connection_has_its_options_from_the_listening_socket():
    def on_socket(sock, address):
        with sock:
            options = socket.TCP_NODELAY, socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL
            found.extend(sock.getsockopt(socket.IPPROTO_TCP, option) for option in options)
            found.extend([sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE), os.get_blocking(sock.fileno())])

    found, loop, (port,) = [], asyncio.new_event_loop(), free_ports(1)
    with closing(loop), closing(Listener(loop, (HOST, port), on_socket)) as listener:
        with socket.create_connection((HOST, port)):
            wait_until(lambda: listener.accept_waiting() or found, "the connection")
    assert found == [1, 300, 100, 1, False]
