"""The largest requests and values that the default settings allow."""

import os
import resource
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from tests.kit.clusters import client, cluster, key_in, slots_of, tool

from fastpaxos_live.cli.application import run
from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.config.memory import LARGE_VALUES_BYTES, SHARE, data_limit
from fastpaxos_live.config.settings import Limits
from fastpaxos_live.spec.limits import VALUE_BYTES_DEFAULT as SIZE
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX
from fastpaxos_live.spec.pushes import SUBSCRIPTIONS_MAX
from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, request, wait_until

pytestmark = [pytest.mark.long, pytest.mark.unforked]

MEMORY = LARGE_VALUES_BYTES  # the smallest container with the default for values
REQUESTS = 100
PATIENCE_S = 300
JOB = b"redis.call('HSET', 'job', 'result', ARGV[1]) redis.call('XADD', 'events', 'MAXLEN', 1, '*', 'result', ARGV[1])"


def largest(kind, cell, stack):
    """Prepare the cell; return the words of a request, and how its reply begins."""
    admin = stack.enter_context(cell.client(cell.master()))
    names = [b"room.%d.*" % number for number in range(SUBSCRIPTIONS_MAX)]
    match kind:
        case "set":
            return [b"SET", b"k", os.urandom(SIZE)], b"+OK"
        case "get":
            admin.setbit("k", 8 * SIZE - 1, 1)
            return [b"GET", b"k"], b"$%d" % SIZE
        case "job":
            return [b"EVAL", JOB, b"0", os.urandom(SIZE - 1024)], b"$-1"
        case "xread":
            for _ in range(70):
                admin.xadd("s", {"f": bytes(1 << 20)})
            return b"XREAD STREAMS s 0".split(), b"*1"
        case "subscribe" | "psubscribe":
            return [kind.encode(), *names], b"*3"
        case "numsub":
            return [b"PUBSUB", b"NUMSUB", *names], b"*%d" % (2 * len(names))
        case "setuser":
            return [*b"ACL SETUSER u reset on nopass".split(), *(b"&" + one for one in names[:12_000])], b"+OK"
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    master, count = cell.master(), Limits().clients_max - REQUESTS
    for _ in range(count):
        assert stack.enter_context(Connection(cell.ports[master])).ask(b"CLIENT", b"SETNAME", b"worker") == b"+OK"
    for i in cell.ids:
        assert stack.enter_context(Connection(cell.ports[i])).ask(b"CLIENT", b"LIST").count(b"=worker ") == count
    return [b"CLIENT", b"LIST"], b"$"


def outcome(port, data):
    """Return how the reply begins, or nothing if the replica has closed the connection to stay within its memory."""
    with Connection(port, PATIENCE_S) as connection, suppress(ConnectionError):
        connection.send(data)
        return connection.socket.recv(40)
    return b""


def peak_bytes(cell, i):
    return int(Path(f"/proc/{cell.pid(i)}/status").read_text().partition("VmHWM:")[2].split()[0]) << 10


@pytest.mark.timed
@pytest.mark.parametrize("kind", "set get job xread subscribe psubscribe numsub setuser clients".split())
def test_a_hundred_change_no_master_and_fit_into_the_container(tmp_path, kind):
    limits = {"memory_bytes_max": data_limit(MEMORY), "clients_bytes_max": MEMORY // SHARE, "segment_bytes": 64 << 20}
    with Cell(tmp_path, limits=limits) as cell, ExitStack() as stack, ThreadPoolExecutor(REQUESTS) as pool:
        master = cell.wait_ready()
        epoch, (words, reply) = cell.info(master)["epoch"], largest(kind, cell, stack)
        ports, requests = [cell.ports[number % 3 + 1] for number in range(REQUESTS)], [request(*words)] * REQUESTS
        at_once = Counter(reply if one.startswith(reply) else one for one in pool.map(outcome, ports, requests))
        wait_until(lambda: cell.info(master)["mem_clients_normal"] < MEMORY // SHARE // 4, "the end of those clients")
        in_turn = map(outcome, ports[at_once[reply] :], requests)  # as many as the replicas had no room for
        assert [one for one in in_turn if not one.startswith(reply)] == []
        cell.wait_equal()
        peaks = [peak_bytes(cell, i) for i in cell.ids]
        print(kind, "MiB:", [peak >> 20 for peak in peaks], "replies at once:", dict(at_once))
        assert max(peaks) < MEMORY
        assert (cell.master(), cell.info(master)["epoch"]) == (master, epoch)


def test_the_largest_values_are_forwarded_fetched_saved_and_dumped(tmp_path):
    value = os.urandom(SIZE)
    with Cell(tmp_path / "cell", lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        origin, late = (i for i in cell.ids if i != master)
        cell.wait_counting()
        cell.stop(late)
        with cell.client(origin) as one:
            assert one.setbit("b", 100_000_000, 1) == 0 and one.hset("h", "f", value) and one.set("k", value)
            assert one.restore("k", 0, one.dump("k"), replace=True)
        cell.start(late)
        cell.wait_equal()
        assert run(["backup", cell.addresses(), str(tmp_path / "backup")]) == 0
        cell.restart(*cell.ids)
        with cell.client(cell.wait_ready()) as one:
            assert one.delete("b", "h", "k") == 3
            assert run(["import", str(tmp_path / "backup"), cell.addresses()]) == 0
            assert one.get("k") == one.hget("h", "f") == value and one.bitpos("b", 1) == 100_000_000


def test_the_largest_values_move_with_their_slot(tmp_path):
    with cluster(tmp_path, 2, lease=LONG_LEASE) as (first, second):
        key, value = key_in(slots_of(first)), os.urandom(SIZE)
        with client(first) as one:
            assert one.set(key, value) and one.rpush(f"{{{key}}}", value, b"x")
            tool("move", second, key_slot(key.encode()))
        with second.client(1) as one:
            assert one.get(key) == one.lpop(f"{{{key}}}") == value


def test_a_master_with_the_lower_default_takes_a_long_transaction(tmp_path):
    with Cell(tmp_path, limits={"value_bytes_max": VALUE_BYTES_MAX}, lease=LONG_LEASE) as cell:
        origin = cell.wait_ready() % 3 + 1
        cell.config.write_text(cell.config.read_text().replace(f"max = {VALUE_BYTES_MAX}", f"max = {SIZE}"))
        cell.restart(origin)
        cell.wait_ready()
        with cell.client(origin) as one:
            assert one.config_get("proto-max-bulk-len") == {"proto-max-bulk-len": str(SIZE)}
            assert one.pipeline().set("a", bytes(5 << 20)).set("b", bytes(5 << 20)).execute() == [True, True]


def test_a_leak_of_scripts_leaves_the_locks_of_others_alone(tmp_path):
    with Cell(tmp_path, 1, fsync="never") as cell, cell.client(cell.wait_ready()) as one:
        names = [one.script_load(f"return {number} --".ljust((1 << 20) - 256)) for number in range(33)]
        with one.lock("lock", timeout=60) as lock:
            assert lock.extend(60)
        assert all(one.script_exists(*names))
