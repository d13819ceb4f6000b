"""Several cells of real processes, and `fastpaxos-live cluster`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import redis
from redis.crc import key_slot

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, Cell


@contextmanager
def cells(folder, count, replicas=1, settings=None, **options):
    """Yield that many running cells, c1 and so on, which are no cluster yet. The options are those of `Cell`."""
    with ExitStack() as stack:
        made = [
            Cell(folder / f"c{n}", replicas, settings={"name": f"c{n}", "id": 4710 + n, **(settings or {})}, **options)
            for n in range(1, count + 1)]
        with ThreadPoolExecutor(count) as pool:
            list(pool.map(stack.enter_context, made))
        yield made


def waiting_cells(folder, count, replicas=1, **settings):
    """Do the same with `cluster = true`: they serve no keys until they are in a cluster."""
    return cells(folder, count, replicas, {"cluster": True, **settings})


def tool(action, *words, code=0):
    """Run `fastpaxos-live cluster`; a cell among the words stands for its addresses."""
    words = [word.addresses() if isinstance(word, Cell) else str(word) for word in words]
    assert run(["cluster", action, *words]) == code


@contextmanager
def cluster(folder, count, replicas=1, **options):
    """Do the same for cells that share the slots equally, in the order of the cells."""
    with cells(folder, count, replicas, **options) as made:
        tool("add", *made)
        yield made


def client(cell, **options):
    """Return a client of the cell's cluster."""
    nodes = [redis.cluster.ClusterNode(HOST, port) for port in cell.ports.values()]
    return redis.RedisCluster(startup_nodes=nodes, **options)


def slots_of(cell):
    """Return the slots that a cell's master serves."""
    with cell.client(cell.master()) as master:
        shard = master.execute_command("CLUSTER", "SHARDS")[0]
    bounds = shard[b"slots"] if isinstance(shard, dict) else shard[1]
    return {slot for first, last in zip(bounds[::2], bounds[1::2], strict=True) for slot in range(first, last + 1)}


def key_in(slots, prefix="k"):
    """Return a key of one of these slots."""
    return next(key for n in range(1 << 20) if key_slot((key := f"{prefix}{n}").encode()) in slots)
