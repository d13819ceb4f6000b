"""`python -m bench collections`: a cell beside the newest Redis alone, in speed and memory of collections."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import islice
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import Cell, connect, request, wait_until

from ..load import redis_benchmark, writes
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.redis_benchmark import VALUE_BYTES, Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems import programs
from ..systems.contestants import SHIPPED, master_port, redis_server
from ..systems.snapshots import ONLY_ASKED
from .beside import RATIO, SHARED, cell_and_redis, contest, counted_turns

CELL, REDIS = SYSTEMS = "compiled", "redis alone"
SHAPE = Shape(50, 16)
KEY, VALUE = "collection", "x" * VALUE_BYTES
NUMBER = "__rand_int__"  # redis-benchmark puts 12 random digits there
MEMBER = f"m:{NUMBER}"
LOADS = {
    "HSET": (MEMBER, VALUE), "HGET": (MEMBER,), "LPUSH": (VALUE,), "LPOP": (), "SADD": (MEMBER,),
    "ZADD": (NUMBER, MEMBER), "ZRANGE": ("100", "109"), "XADD": ("*", "field", VALUE),
}  # fmt: skip
FILLED_BY = {"HGET": "HSET", "LPOP": "LPUSH", "ZRANGE": "ZADD"}  # the other loads begin without the key
COUNTED_BY = {"H": "HLEN", "L": "LLEN", "S": "SCARD", "Z": "ZCARD", "X": "XLEN"}
FIELDS = 10
UNDER_WAY = 500  # requests, while memory is filled


def run(rounds: int, seconds: float, members: int, count: int, redis: str, console: Console) -> dict[str, Any]:
    """Measure loads on `members` different members, and the memory for `count` hashes or members. Raises LoadError."""
    program = programs.find("Redis", "redis-server", redis)
    if program is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")
    total = ((rounds + 1) * len(LOADS) + len(DATA)) * len(SYSTEMS)
    with results.workspace() as (directory, facts), Steps(total, console) as step:
        with cell_and_redis(directory, program.path) as ports:
            rows = [_speed(ports, load, rounds, seconds, members, step) for load in LOADS]
        memory = [_memory(directory / data, data, count, program.path, step) for data in DATA]
    settings = {"rounds": rounds, "seconds": seconds, "members": members, "count": count, "redis": str(program)}
    return results.result("collections", facts, settings, rows, memory=memory)


def _speed(
    ports: dict[str, Callable[[], int]], load: str, rounds: int, seconds: float, members: int,
    step: Callable[[str], None],
) -> Row:  # fmt: skip
    def send(port: int, requests: int) -> dict[str, float]:
        return _measure(port, load, requests, seconds, members)

    of = counted_turns(ports, load, send, SHAPE, rounds, seconds, step, None)  # the same requests give the same sizes
    return {"load": load, "results": of, "ratio": of[CELL]["rps"] / of[REDIS]["rps"]}


def _measure(port: int, load: str, requests: int, seconds: float, members: int) -> dict[str, float]:
    def send(command: str, count: int) -> dict[str, float]:  # it takes the place of the test that is named
        options = (command, KEY, *LOADS[command])
        return redis_benchmark.measure(port, "set", SHAPE, count, seconds, keys=members, options=options)

    with connect(port) as client:
        if load in FILLED_BY:  # redis-benchmark may send a few more than it is asked for, and no pop may find nothing
            send(FILLED_BY[load], requests + 2 * SHAPE.clients * SHAPE.depth if load == "LPOP" else 2 * members)
        found = send(load, requests)
        if not client.execute_command(COUNTED_BY[load[0]], KEY):
            raise LoadError(f"the collection is empty after {requests} requests of {load}")
        client.delete(KEY)
    return found


def _hashes(count: int) -> Iterator[bytes]:
    for i in range(count):
        fields = (word for field in range(FIELDS) for word in (b"field:%d" % field, b"value:%010d" % i))
        yield request(b"HSET", b"key:%012d" % i, *fields)


def _sorted_set(count: int) -> Iterator[bytes]:
    for i in range(count):
        yield request(b"ZADD", KEY.encode(), b"%d" % (i * 0x9E3779B1 % (1 << 32)), b"m:%012d" % i)


DATA = {"hashes": _hashes, "sorted set": _sorted_set}


def _fill(port: int, requests: Iterator[bytes]) -> None:
    batches = iter(lambda: list(islice(requests, UNDER_WAY)), [])
    writes.send_all(port, ((b"".join(batch), len(batch)) for batch in batches))


def _memory(directory: Path, data: str, count: int, redis: str, step: Callable[[str], None]) -> Row:
    """Return by how much the resident memory of fresh processes grows: of a follower, and of Redis without a log."""
    directory.mkdir()
    with ExitStack() as stack:
        step(f"{data} {CELL}")
        cell = stack.enter_context(Cell(directory / CELL, 3, limits=SHIPPED | ONLY_ASKED, with_parent=True))
        follower = next(i for i in cell.ids if i != cell.master())
        watched = stack.enter_context(connect(cell.ports[follower]))
        empty = cell.memory(follower)
        _fill(master_port(cell), DATA[data](count))
        applied = stack.enter_context(connect(master_port(cell))).info()["instance_applied"]
        wait_until(lambda: watched.info()["instance_applied"] >= applied, "the follower to apply all writes")
        found = {CELL: cell.memory(follower) - empty}
    step(f"{data} {REDIS}")
    with redis_server(directory / "redis", "--appendonly", "no", program=redis) as port, connect(port) as client:
        status = Path(f"/proc/{client.info()['process_id']}/status")
        empty = _resident(status)
        _fill(port, DATA[data](count))
        found[REDIS] = _resident(status) - empty
    return {"data": data, "bytes": found, "ratio": found[CELL] / max(found[REDIS], 1)}


def _resident(status: Path) -> int:
    return next(int(line.split()[1]) << 10 for line in status.read_text().splitlines() if line.startswith("VmRSS"))


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures of a run, and its conditions."""
    settings = result["settings"]
    yield contest(result, f"requests/s at {SHAPE}", RATIO)
    title = f"resident bytes for each of {settings['count']:,} hashes or members"
    table = Table.headed(title, "data", "cell of 3", REDIS, "redis / cell")
    for row in result["memory"]:
        cells = (f"{row['bytes'][name] / settings['count']:,.1f}" for name in SYSTEMS)
        table.add_row(row["data"], *cells, f"{1 / row['ratio']:.2f}" if row["ratio"] else "")
    yield table
    yield f"Loads: one key, {settings['members']:,} different members of 14 bytes, values of {VALUE_BYTES}"
    yield f"ZRANGE returns ten members. {SHARED}"
    yield f"Memory: hashes have keys of 16 bytes, and {FIELDS} fields of 7 with values of 16. {settings['redis']}"


show = Printer(tables)
