"""Real replicas in their environment: readers of logs, signals, proxies, crowds of clients, small containers."""

import asyncio
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis
from tests.kit.names import Names

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.config.memory import SHARE
from fastpaxos_live.config.settings import BY_NAME
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile import sampling
from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, connect, free_ports, request, wait_until
from fastpaxos_live.text import Address

CLIENTS_MAX = 12
MIB = 1 << 20


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    lease = {"replica_ms": 1500, "master_ms": 1400}
    with Cell(tmp_path_factory.mktemp("trio"), limits={"clients_max": CLIENTS_MAX}, lease=lease) as cell:
        yield cell


def address(cell: Cell, i: int) -> str:
    return f"{HOST}:{cell.ports[i]}"


@contextmanager
def serving(cell: Cell, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run the replica of a cell of one, with a small pipe as its stderr."""
    command = [sys.executable, "-m", "fastpaxos_live", "serve", "--config", str(cell.config), "--name", "r1", "--new"]
    cell.data(1).mkdir()
    with subprocess.Popen([*command, *options], stderr=subprocess.PIPE) as process:
        try:
            fcntl.fcntl(process.stderr, fcntl.F_SETPIPE_SZ, 4096)
            wait_until(lambda: cell.info(1)["serving"], "a master")
            yield process
        finally:
            process.kill()


@pytest.mark.long
def test_a_replica_serves_and_ends_although_its_log_is_not_read(tmp_path: Path) -> None:
    cell = Cell(tmp_path, replicas=1, fsync="never")
    with serving(cell, "--log-level", "debug") as process, cell.client(1) as client:
        wait_until(lambda: all(client.incr("n") for _ in range(200)) and cell.info(1)["log_lines_dropped"], "a gap")
        process.terminate()
        assert process.wait(WAIT_S) == 0


def test_a_late_reader_gets_the_last_line(tmp_path: Path) -> None:
    cell = Cell(tmp_path, replicas=1, fsync="never")
    with serving(cell, "--log-level", "debug") as process, cell.client(1) as client:
        assert all(client.incr("n") for _ in range(200))
        process.terminate()
        assert "event='stopped'" in process.communicate(timeout=WAIT_S)[1].decode().splitlines()[-1]


@pytest.mark.long
def test_up_restarts_replicas_although_its_output_is_not_read(tmp_path: Path) -> None:
    [port] = free_ports(1, (0, 1000, 2000))
    reader, writer = os.pipe()
    size = fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    command = [sys.executable, "-m", "fastpaxos_live", "up", "--replicas=1", f"--port={port}", f"--data={tmp_path}"]
    with subprocess.Popen(command, stdout=writer) as up, open(reader, "rb") as output, connect(port) as client:
        try:
            while not output.readline().startswith(b"master: "):
                pass
            os.write(writer, bytes(size))
            for _ in range(3):  # each end is a change to print
                pid = client.info()["process_id"]
                os.kill(pid, signal.SIGKILL)
                wait_until(lambda: client.info()["process_id"] != pid, "a restart")  # noqa: B023
            up.terminate()
            assert up.wait(WAIT_S) == 0
        finally:
            up.kill()
            os.close(writer)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2], ids=lambda number: number.name)
def test_a_replica_survives_a_request_to_reload(trio: Cell, number: signal.Signals) -> None:
    master = trio.master()
    os.kill(trio.pid(master), number)
    wait_until(lambda: trio.check_alive() or f"signal='{number.name}'" in trio.log(master).read_text(), "a line")
    trio.wait_ready()


def test_status_of_a_master_at_its_client_limit(trio: Cell, capsys: pytest.CaptureFixture[str]) -> None:
    def is_healthy() -> bool:
        code = run(["status", trio.addresses(), "--json"])
        printed = capsys.readouterr().out
        return code == 0 and not json.loads(printed)["problems"]

    wait_until(is_healthy, "a cell without problems")  # the master hears of the end of a rebuild a moment later
    master = trio.wait_ready()
    other = next(i for i in trio.ids if i != master)
    with ExitStack() as stack:
        held: list[Connection] = []

        def is_full() -> bool:
            connection = stack.enter_context(Connection(trio.ports[master]))
            if connection.ask(b"PING") == b"+PONG":  # a refusal may also be a reset
                held.append(connection)
            return len(held) == CLIENTS_MAX

        wait_until(is_full, "the client limit")
        for where in (address(trio, other), f"http://{HOST}:{trio.admin_ports[master]}"):
            assert run(["status", where, "--json"]) == 0
            result = json.loads(capsys.readouterr().out)
            assert (result["master"], result["replicas"][master - 1]["pid"]) == (f"r{master}", trio.pid(master))
            assert result["problems"] == [f"r{master} has reached its client limit (`clients_max`)"]
        assert run(["status", address(trio, master)]) == 1
        assert "max number of clients reached; try its admin address" in capsys.readouterr().err
        client = Client(address(trio, master), retry_timeout=0)
        with client, pytest.raises(redis.ConnectionError, match="max num"):
            client.get("k")


def sessions(cell: Cell) -> int:
    return cell.info(cell.master())["sessions"]


def test_tasks_take_no_more_sessions_than_connections(trio: Cell) -> None:
    async def burst() -> None:
        async with AsyncClient(address(trio, trio.master()), max_connections=4) as client:
            assert sorted(await asyncio.gather(*(client.incr("tasks") for _ in range(200)))) == [*range(1, 201)]
            assert sessions(trio) <= 4

    asyncio.run(burst())


def test_threads_take_no_more_sessions_than_connections(trio: Cell) -> None:
    with Client(address(trio, trio.master()), max_connections=2) as client, ThreadPoolExecutor(30) as pool:
        assert sorted(pool.map(lambda _: client.incr("threads"), range(120))) == [*range(1, 121)]
        assert sessions(trio) <= 2


def test_a_wrong_user_fails_at_once(trio: Cell) -> None:
    master = trio.master()
    before = trio.info(master)["total_connections_received"]
    with pytest.raises(redis.AuthenticationError):
        Client(address(trio, master), username="wrong", password="x", retry_timeout=5).get("k")
    assert trio.info(master)["total_connections_received"] == before + 2


def test_an_async_client_waits_for_a_slow_name_server(trio: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    port = trio.ports[trio.master()]
    names = Names(monkeypatch, db=["127.0.0.2", HOST])
    names.answers.clear()

    async def ask() -> None:
        asyncio.get_running_loop().call_later(0.6, names.answers.set)
        client = AsyncClient(f"db:{port}", retry_timeout=0, socket_timeout=WAIT_S, socket_connect_timeout=0.5)
        async with client:
            assert await client.ping()

    asyncio.run(ask())


def test_profile_ignores_a_proxy(trio: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", f"http://{HOST}:{free_ports(1)[0]}")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    assert run(["profile", f"redis://{address(trio, 1)}", "--seconds", "0.1"]) == 0


def test_a_flame_graph_is_only_of_the_replica_itself(trio: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    admin = Address(HOST, trio.admin_ports[1])
    monkeypatch.setattr(sampling, "ACCEPT_S", WAIT_S)
    sampling.check_process(trio.pid(1), admin)
    monkeypatch.setattr(sampling, "ACCEPT_S", 0.1)
    for stranger in (trio.pid(2), os.getpid(), 1 << 23):  # what its id may be in another namespace
        with pytest.raises(CommandFailed, match=f"process {stranger} here is not the master"):
            sampling.check_process(stranger, admin)


def test_py_spy_is_found_next_to_the_program(
    trio: Cell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    spy = tmp_path / "py-spy"
    stack = "thread (1): MainThread;epoll_wait (libc.so.6) 1"
    spy.write_text(f'#!/bin/sh\necho "$@" > "$0.arguments"\necho "{stack}" > "${{2#--output=}}"\n')
    spy.chmod(0o755)
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(sampling, "sysconfig", SimpleNamespace(get_path={"scripts": str(tmp_path)}.get))
    assert run(["profile", address(trio, 1), "--flame", str(tmp_path / "flame.svg")]) == 0
    assert (tmp_path / "py-spy.arguments").read_text().endswith(f" --pid {trio.pid(trio.master())}\n")


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.skipif(not has_ipv6(), reason="no IPv6")
def test_a_cell_on_ipv6(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cell = Cell(tmp_path, replicas=1)
    cell.config.write_text(cell.config.read_text().replace(HOST, "[::1]"))
    where = f"[::1]:{cell.ports[1]}"
    cell.start()
    try:
        with Client(where, retry_timeout=WAIT_S) as client:
            assert client.incr("n") == 1
        assert run(["status", where]) == run(["profile", where, "--seconds", "0.1"]) == 0
        assert where in capsys.readouterr().out
    finally:
        cell.kill()


@pytest.mark.long
@pytest.mark.parametrize(
    ("memory", "size"),
    [(128 * MIB, 10_000), *(pytest.param(memory * MIB, size, marks=pytest.mark.long)
                            for memory in (128, 256) for size in (100, MIB))],
)  # fmt: skip
def test_writes_are_refused_before_a_container_is_full(tmp_path: Path, memory: int, size: int) -> None:
    limit = load_config(Cell(tmp_path, replicas=1).config).computed(BY_NAME["maxmemory"], "r1", memory)
    limits = {"memory_bytes_max": limit, "clients_bytes_max": memory // SHARE}
    with Cell(tmp_path, replicas=1, limits=limits) as cell, Connection(cell.ports[1]) as connection:
        count, batch, replies = 0, MIB // size, [b"+OK"]
        while replies[-1] == b"+OK":
            connection.send(b"".join(request(b"SET", b"%d" % (count + i), bytes(size)) for i in range(batch)))
            replies = [connection.reply() for _ in range(batch)]
            count += batch
        assert replies[-1].startswith(b"-OOM")
        wait_until(lambda: connection.ask(b"SAVE") == b"+OK", "a snapshot")  # one may be under way
        status = Path(f"/proc/{cell.pid(1)}/status").read_text()
        assert int(status.partition("VmHWM:")[2].split()[0]) << 10 < memory


@pytest.mark.long
def test_a_test_cell_leaves_the_machines_replica_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real = tmp_path / "real"
    monkeypatch.setenv("FASTPAXOS_DATA", str(real))
    with Cell(tmp_path / "cell", replicas=1) as cell:
        assert not real.exists() and (cell.data(1) / "meta.json").exists()
