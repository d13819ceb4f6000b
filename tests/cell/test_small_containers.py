"""Huge writes to a nearly full cell, whose replicas see the limit of a container that nothing enforces."""

import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, request, wait_until

MIB = 1 << 20
FILL = "local v = string.rep('x', 2^20) for i = 1, 31 do redis.call('set', 'old' .. i, v) end"
LIMITED = 'mount -t tmpfs none /sys/fs/cgroup && echo $0 > /sys/fs/cgroup/memory.max && exec "$@"'


def peak_of(pid):
    fields = dict(line.split()[:2] for line in Path(f"/proc/{pid}/status").read_text().splitlines() if " kB" in line)
    return int(fields["VmHWM:"]) - int(fields["RssFile:"]) << 10


@pytest.mark.long
@pytest.mark.parametrize("size", [128 * MIB, 256 * MIB])
def test_no_replica_outgrows_its_container(tmp_path, size):
    prefix = ["unshare", "--map-root-user", "--mount", "sh", "-c", LIMITED, str(size)]
    if subprocess.run([*prefix, "true"]).returncode:
        pytest.skip("it needs user namespaces")
    limit = (size - 72 * MIB) // 2
    limits = {"memory_bytes_max": limit, "clients_bytes_max": size // 4, "value_bytes_max": size // 16}
    cell = Cell(tmp_path, lease=LONG_LEASE, limits=limits | {"snapshot_log_bytes": 0})
    cell.launch = lambda command, **options: subprocess.Popen([*prefix, *command], **options)
    with cell:
        client, refused, value = cell.client(cell.master()), 0, bytes(size // 16)
        client.set("huge", value)
        for n in range((limit - len(value)) // MIB - 1):
            client.set(f"old{n}", bytes(MIB - 100))
        for i in cell.ids:
            for words in (
                ("SET", "huge", value),
                ("EVAL", FILL, 0),
                ("EVAL", "redis.call('set', 'huge', ARGV[1])", 0, value),
            ):
                try:
                    cell.client(i).execute_command(*words)
                except redis.exceptions.OutOfMemoryError:
                    refused += 1
        cell.wait_equal()
        assert max(peak_of(cell.pid(i)) for i in cell.ids) < size
        assert refused and client.set("old0", "small")


@pytest.mark.long
def test_slow_readers_get_only_what_a_full_store_has_left(tmp_path):
    size = 1024 * MIB
    prefix = ["unshare", "--map-root-user", "--mount", "sh", "-c", LIMITED, str(size)]
    if subprocess.run([*prefix, "true"]).returncode:
        pytest.skip("it needs user namespaces")
    cell = Cell(tmp_path, 1, fsync="never", lease=LONG_LEASE, limits={"snapshot_log_bytes": 0, "undo_s": 0})
    cell.launch = lambda command, **options: subprocess.Popen([*prefix, *command], **options)
    with cell:
        client = cell.client(1)
        client.mset({"huge": bytes(15 * MIB), "large": bytes(270_000)})
        with pytest.raises(redis.exceptions.OutOfMemoryError):
            for n in range(size // MIB):
                client.mset({f"{n}:{m}": bytes(2000) for m in range(500)})
        for count, key in (100, b"huge"), (600, b"large"):
            hits = client.info()["keyspace_hits"]
            with ExitStack() as stack:
                for _ in range(count):
                    reader = stack.enter_context(socket.create_connection((HOST, cell.ports[1])))
                    reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                    reader.sendall(2 * request(b"GET", key))
                wait_until(lambda least=hits + count: client.info()["keyspace_hits"] >= least, "the reads")
        assert peak_of(cell.pid(1)) < size
        with ExitStack() as stack:  # one message grows all their buffers at once
            for _ in range(900):
                reader = stack.enter_context(socket.create_connection((HOST, cell.ports[1])))
                reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                reader.sendall(request(b"SUBSCRIBE", b"news"))
            wait_until(lambda: client.pubsub_numsub("news")[0][1] == 900, "the subscribers")
            for _ in range(300):
                client.publish("news", bytes(20_000))
        assert peak_of(cell.pid(1)) < size
        assert len(client.get("huge")) == 15 * MIB
