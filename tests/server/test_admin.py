"""The admin port: its answers, and that idle connections there cost other clients nothing."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, closing
from dataclasses import replace
from http.client import HTTPConnection
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.kit.solo import cell_of
from tests.server.test_commands import STATUS, status_of

from fastpaxos_live.config.cell import Address
from fastpaxos_live.disk.snapshots import snapshot_name
from fastpaxos_live.interfaces import Levels
from fastpaxos_live.server.admin import http as admin_module
from fastpaxos_live.server.admin.http import CONNECTIONS_MAX, HEAD_BYTES_MAX, Admin
from fastpaxos_live.server.admin.starting import answering_probes
from fastpaxos_live.server.edge.interface import EdgeFailed
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.testing import HOST, free_ports, listens, wait_until

WAIT_S = 20.0


class Replica:
    """A fake replica that has only a status."""

    def __init__(self) -> None:
        self.now = STATUS

    def status(self) -> Any:
        if isinstance(self.now, Exception):
            raise self.now
        return self.now

    def counts(self) -> Any:
        return {"calls": {}}

    def users_revision(self) -> int:
        return 0

    def lacks(self) -> list[int]:
        return []

    def levels(self) -> Levels:
        return Levels(7, 7, 8, [])


class Served:
    """An admin port and a client for it."""

    def __init__(self) -> None:
        self.replica = Replica()
        self.port = free_ports(1)[0]
        cell = cell_of(3)
        me = replace(cell.replicas[0], admin=Address(HOST, self.port), client=Address("Bücher.example", 1))
        self.cell = replace(cell, replicas=(me, *cell.replicas[1:]))
        self.disk = Disk("r1")
        self.admin = Admin(self.replica, self.cell, "r1", lambda: {"rounds": 7}, self.disk)  # type: ignore[arg-type]

    async def send(self, data: bytes) -> bytes:
        """Return the whole response to these bytes."""
        reader, writer = await asyncio.open_connection(HOST, self.port)
        writer.write(data)
        reply = await reader.read()
        writer.close()
        return reply

    async def get(self, path: str) -> tuple[int, str]:
        reply = await self.send(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        head, _, body = reply.partition(b"\r\n\r\n")
        assert b"Content-Length: %d" % len(body) in head
        return int(head.split(b" ")[1]), body.decode()


def run(test: Callable[[Served], Awaitable[None]]) -> list[dict[str, Any]]:
    """Run a test with an open admin port; return the log lines."""

    async def main() -> None:
        served = Served()
        served.admin.start()
        try:
            async with asyncio.timeout(WAIT_S):
                await test(served)
        finally:
            await served.admin.stop()

    with capture_logs() as logs:
        asyncio.run(main())
    return [dict(line) for line in logs]


def test_what_is_answered() -> None:
    async def test(served: Served) -> None:
        status, body = await served.get("/status")
        assert (status, json.loads(body)["replica"], json.loads(body)["master"]) == (200, "r1", None)
        assert json.loads(body)["instance_compacted"] == 12
        assert [json.loads(body)[key] for key in ("level", "level_needed", "level_supported")] == [7, 7, 8]
        status, body = await served.get("/profile?x=1")
        assert (status, json.loads(body)["rounds"], json.loads(body)["operations"]) == (200, 7, 11)
        assert await served.get("/healthz") == (503, "no master\n")
        served.replica.now = status_of(master=2)
        assert await served.get("/healthz") == (200, "ok\n")
        served.replica.now = status_of(voting=False)
        assert await served.get("/healthz") == (503, "does not vote\n")
        assert (await served.get("/nothing"))[0] == 404

    run(test)


@pytest.mark.parametrize("head, status", [(b"POST /status HTTP/1.1\r\n\r\n", b"405"), (b"GET /", b"431")])
def test_a_refusal_reaches_a_client_that_sends_much_more(head: bytes, status: bytes) -> None:
    async def test(served: Served) -> None:
        reader, writer = await asyncio.open_connection(HOST, served.port)
        with closing(writer):
            writer.write(head + b"x" * (16 << 20))
            await writer.drain()
            assert (await reader.read()).split()[1] == status

    run(test)


def test_liveness_and_readiness() -> None:
    async def test(served: Served) -> None:
        async def answers() -> tuple[int, str]:
            code, reason = await served.get("/readyz")
            status = json.loads((await served.get("/status"))[1])
            assert (status["ready"], f"{status['not_ready_reason'] or 'ok'}\n") == (code == 200, reason)
            assert await served.get("/livez") == (200, "ok\n")
            return code, reason

        assert await answers() == (503, "no master\n")
        served.admin.readiness.awaited = lambda: [2, 3]
        assert await answers() == (503, "a new cell waits for r2 and r3\n")
        served.replica.now = status_of(master=2, instances_behind=70)
        assert await answers() == (503, "catching up: 70 instances behind the master\n")
        served.replica.now = status_of(master=2, caught_up=True)
        assert await answers() == (200, "ok\n")
        served.admin.readiness.is_stopping = True
        assert await answers() == (503, "stopping\n")

    run(test)


def test_probes_are_answered_while_the_main_thread_loads_the_data() -> None:
    port = free_ports(1)[0]

    def get(path: str) -> tuple[int, bytes]:
        with closing(HTTPConnection(HOST, port, timeout=WAIT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()

    with answering_probes((HOST, port)):
        assert wait_until(lambda: get("/livez"), "an answer") == (200, b"ok\n")
        assert {get(path) for path in ("/readyz", "/healthz", "/status", "/snapshot")} == {(503, b"starting\n")}
        with answering_probes((HOST, port)):  # the address is taken
            pass
    assert not listens(port)


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"POST /status HTTP/1.1\r\n\r\n", 405),
        (b"GET /status HTTP/2\r\n\r\n", 400),
        (b"GET\r\n\r\n", 400),
        (b"*1\r\n$4\r\nPING\r\n\r\n", 400),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", 400),
        (b"GET /\xff HTTP/1.1\r\n\r\n", 400),
        (b"GET /%ff HTTP/1.1\r\n\r\n", 404),
        (b"GET http://[/status HTTP/1.1\r\n\r\n", 400),
        (b"PRI * HTTP/2.0\r\n\r\n", 400),
        (b"GET /snapshot HTTP/1.1\r\nHost: localhost\r\nHost: other\r\n\r\n", 400),
        (b"OPTIONS /snapshot HTTP/1.1\r\n\r\n", 405),
        (b"GET /status HTTP/1.1\r\n" + b"x: y\r\n" * (HEAD_BYTES_MAX // 6), 431),
    ],
)
def test_what_is_refused(data: bytes, status: int) -> None:
    async def test(served: Served) -> None:
        assert (await served.send(data)).startswith(b"HTTP/1.1 %d " % status)

    run(test)


@pytest.mark.parametrize(
    "data",
    [
        b"OPTIONS / HTTP/1.0\r\n\r\n",  # HAProxy's default
        b"OPTIONS /healthz HTTP/1.0\r\ncontent-length: 0\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: any.example\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\n\r\n",
        b"GET http://any.example:9001/healthz?x=1 HTTP/1.1\r\nHost: any.example\r\n\r\n",
        b"GET http://any.example HTTP/1.1\r\n\r\n",
        b"\r\n\r\nGET /healthz HTTP/1.1\r\n\r\n",
        b"GET /health%7A HTTP/1.0\n\n",
    ],
)
def test_health_checks_as_they_are_sent(data: bytes) -> None:
    async def test(served: Served) -> None:
        assert (await served.send(data)).startswith(b"HTTP/1.1 503 ")
        served.replica.now = status_of(master=2)
        assert (await served.send(data)).startswith(b"HTTP/1.1 200 ")

    run(test)


@pytest.mark.parametrize(
    ("target", "host", "status"),
    [
        *(("/snapshot", host, 200) for host in ("127.0.0.1:1", "[::1]:1", "[::1]", "LocalHost.")),
        ("/snapshot", "xn--bcher-kva.example:9001", 200),
        *(("/snapshot", host, 403) for host in ("other.example", "localhost.other.example:1", "127.0.0.1.example")),
        ("/snapshot?x=1", "localhost", 200),
        ("http://localhost/snapshot", "localhost", 200),
        ("http://other.example/snapshot", "localhost", 403),
        ("/%73napshot", "other.example", 403),
    ],
)
def test_the_data_is_only_sent_under_a_name_of_the_replica(target: str, host: str, status: int) -> None:
    async def test(served: Served) -> None:
        served.disk.create(snapshot_name(4)).pwrite(b"all keys", 0)
        reply = await served.send(f"GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        assert (int(reply.split()[1]), b"all keys" in reply) == (status, status == 200)

    run(test)


def test_idle_connections_end_no_download() -> None:
    async def test(served: Served) -> None:
        size = 16 << 20  # more than the kernel buffers
        served.disk.create(snapshot_name(4)).pwrite(bytes(size), 0)
        async with AsyncExitStack() as stack:
            reader, writer = await asyncio.open_connection(HOST, served.port)
            stack.callback(writer.close)
            writer.write(b"GET /snapshot HTTP/1.0\r\n\r\n")
            await reader.readuntil(b"\r\n\r\n")
            for _ in range(2 * CONNECTIONS_MAX):
                stack.callback((await asyncio.open_connection(HOST, served.port))[1].close)
            assert len(await reader.read()) == size

    run(test)


def test_head_has_no_body() -> None:
    async def test(served: Served) -> None:
        head, _, body = (await served.send(b"HEAD /status HTTP/1.0\r\n\r\n")).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200 OK") and body == b""

    run(test)


def test_idle_connections_keep_nobody_out() -> None:
    async def test(served: Served) -> None:
        async with AsyncExitStack() as stack:
            for i in range(5 * CONNECTIONS_MAX):
                _, writer = await asyncio.open_connection(HOST, served.port)
                stack.callback(writer.close)
                writer.write(b"GET /status HTTP/1.1\r\n" if i % 2 else b"")
            assert (await served.get("/status"))[0] == 200
            assert len(served.admin._tasks) <= CONNECTIONS_MAX

    run(test)


def test_a_silent_connection_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admin_module, "REQUEST_S", 0.1)

    async def test(served: Served) -> None:
        assert await served.send(b"") == b""
        assert await served.send(b"GET /status HTTP/1.1\r\n") == b""

    run(test)


def test_an_exception_fails_only_its_request() -> None:
    async def test(served: Served) -> None:
        served.replica.now = OSError(24, "Too many open files")  # type: ignore[assignment]
        assert await served.get("/status") == (500, "internal error\n")
        served.replica.now = STATUS
        assert (await served.get("/status"))[0] == 200

    logs = run(test)
    assert [line["event"] for line in logs if line["log_level"] != "info"] == ["an admin request failed"]


def test_an_address_in_use() -> None:
    async def test(served: Served) -> None:
        other = Admin(served.replica, served.cell, "r1", dict, served.disk)  # type: ignore[arg-type]
        with pytest.raises(EdgeFailed, match=rf"can't listen on .*:{served.port}: Address already in use"):
            other.start()

    run(test)


def test_a_snapshot_is_sent_as_it_is() -> None:
    async def test(served: Served) -> None:
        assert (await served.send(b"GET /snapshot HTTP/1.1\r\n\r\n")).startswith(b"HTTP/1.1 404 ")
        content = bytes(range(256)) * 3000
        for instance in (2, 4):
            served.disk.create(snapshot_name(instance)).pwrite(content[instance:], 0)
        reply = await served.send(b"GET /snapshot HTTP/1.1\r\n\r\n")
        head, _, body = reply.partition(b"\r\n\r\n")
        assert b"Content-Length: %d" % len(body) in head
        assert body == content[4:]

    run(test)
