"""Real replicas whose memory for data is full: writes are refused, and no acknowledged write is lost."""

import contextlib
import os
from pathlib import Path

import pytest
import redis
from tests.kit import CORES, PATIENT

from fastpaxos_live.client import Client
from fastpaxos_live.spec.limits import GROWN_SHARE
from fastpaxos_live.testing import Cell, Connection, wait_until

LIMIT = 2_000_000
VALUE_BYTES = 5000
WRITES_MAX = 2 * LIMIT // VALUE_BYTES

pytestmark = pytest.mark.parametrize("core", CORES)


def fill(client: redis.Redis, said: dict[str, bytes]) -> None:
    """Write until a write is refused."""
    for _ in range(WRITES_MAX):
        key, value = f"k{len(said)}", os.urandom(VALUE_BYTES)
        try:
            client.set(key, value)
        except redis.ResponseError as error:
            assert "command not allowed when used memory > 'maxmemory'" in str(error)
            assert client.get(key) is None
            return
        said[key] = value
    raise AssertionError("nothing is refused")


def test_a_full_memory(tmp_path: Path, core: str) -> None:
    said: dict[str, bytes] = {}
    with Cell(tmp_path, core=core, limits={"memory_bytes_max": LIMIT}, lease=PATIENT) as cell:
        master = cell.wait_ready()
        other = next(i for i in cell.ids if i != master)
        with cell.client(master) as client, cell.client(other) as forwarded:
            fill(client, said)
            assert LIMIT // VALUE_BYTES - 50 < len(said) <= LIMIT // VALUE_BYTES
            memory = client.info("memory")
            assert memory["maxmemory"] == LIMIT and memory["maxmemory_refused"] == 1
            assert LIMIT < memory["used_memory"] - memory["mem_not_counted_for_evict"] < LIMIT + 2 * VALUE_BYTES
            wait_until(lambda: "the memory for data is full" in cell.log(master).read_text(), "a line in the log")

            assert forwarded.delete("k0", "k1") == 2
            del said["k0"], said["k1"]
            assert forwarded.set("new", "1")
            with pytest.raises(redis.ResponseError), forwarded.pipeline() as pipeline:
                pipeline.set("k0", b"x" * 3 * VALUE_BYTES).set("k1", "1").execute()
                pipeline.set("k2", "1").execute()
            for i in cell.ids:
                with cell.client(i) as one:
                    one.config_set("maxmemory", f"{2 * LIMIT // 1000}k")
                    assert one.config_get("maxmemory") == {"maxmemory": str(2 * LIMIT)}
            said |= {"k0": client.get("k0") or b"", "k1": client.get("k1") or b"", "new": b"1"}
            fill(forwarded, said)
        cell.wait_equal()
        cell.kill(*cell.ids)
        cell.start()
        with cell.client(cell.master()) as client:  # with the limit of the file: everything is there all the same
            assert {key: client.get(key) or b"" for key in said} == said
            with pytest.raises(redis.ResponseError):
                client.set("more", "1")
            assert client.flushall()
            assert client.set("more", "1")


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_clients_with_sessions_can_free_memory(tmp_path: Path, core: str, replicas: int) -> None:
    with Cell(tmp_path, replicas, core=core, limits={"memory_bytes_max": LIMIT}) as cell:
        cell.wait_ready()
        addresses = [f"127.0.0.1:{port}" for port in cell.ports.values()]
        said: dict[str, bytes] = {}
        with cell.client(cell.wait_ready()) as plain:
            fill(plain, said)
        with contextlib.closing(Client(*addresses)) as client:
            with pytest.raises(redis.ResponseError, match="maxmemory"):
                client.set("more", "1")
            assert client.delete(*list(said)[:5]) == 5
            assert client.set("more", "1")


@pytest.mark.long
def test_many_writers_at_once_stay_near_the_limit(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, replicas=1, core=core, limits={"memory_bytes_max": LIMIT}) as cell:
        port = cell.ports[cell.wait_ready()]
        with contextlib.ExitStack() as stack:
            writers = [stack.enter_context(Connection(port)) for _ in range(10)]
            for number, writer in enumerate(writers):
                writer.send(b"".join(b"SET k%d-%d %b\r\n" % (number, i, b"x" * VALUE_BYTES) for i in range(100)))
            replies = [writer.reply() for writer in writers for _ in range(100)]
        assert {reply[:4] for reply in replies} == {b"+OK", b"-OOM"}
        info = cell.info(1)
        store = info["used_memory"] - info["mem_not_counted_for_evict"]
        assert LIMIT // 2 < store < LIMIT + LIMIT // GROWN_SHARE + 3 * VALUE_BYTES
        assert info["db0"]["keys"] == replies.count(b"+OK")
