"""`python -m bench load`: the project's load generator on any server, or compared with redis-benchmark."""

import secrets
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from math import inf
from typing import Any, NamedTuple

import redis
from rich.console import Console

from fastpaxos_live.client.login import Login
from fastpaxos_live.client.routing import Shard, shards_of
from fastpaxos_live.testing import HOST
from fastpaxos_live.text import Address, parse_address
from fastpaxos_live.text import escape as escape_text

from ..load import generator, real, redis_benchmark
from ..load.driver import Driver, Server, check, failure
from ..load.generator import CONNECT_S, RELATIVE_ERROR, Load, Measured
from ..load.measuring import Steps, medians
from ..load.redis_benchmark import Shape
from ..load.workload import Workload
from ..report import likeness, results
from ..report import seconds as by_second
from ..report.latencies import FLAWS, latency_notes, latency_text
from ..report.tables import Parts, Printer, Table
from ..systems import contestants
from .beside import contest

SHAPES = (Shape(1, 1), Shape(50, 1), Shape(50, 16), Shape(50, 64))
COMMANDS = {"SET": 0.0, "GET": 1.0}
SEED_BITS = 32
BOTH = ("loadgen", "redis-benchmark")


def run_workload(
    addresses: Sequence[Address], login: Login, workload: Workload, seconds: float, wait_replicas: int,
    console: Console, *, seed: int | None = None, warm_up_s: float = 0.0,
) -> dict[str, Any]:
    """Load the first server that answers, or all cells of its cluster. Raises LoadError.

    The first row has all requests. If there are several kinds, a row for each follows.
    """
    check(workload)
    servers = servers_of(addresses, login)
    if seed is None:  # the server keeps its data, so with the keys of an earlier run all reads would hit
        seed = secrets.randbits(SEED_BITS)

    def measure(say: Callable[[str], None]) -> Measured:
        with closing(Driver(servers, login, seed)) as driver:
            driver.prepare(workload, lambda keys, _: say(f"writing the data: {keys:,} keys"))
            send = partial(driver.measure, workload, wait_replicas=wait_replicas, reconnects=True)
            if warm_up_s:
                say("warming up")
                send(warm_up_s)
            say(f"{workload.shape} for {seconds:g} s")
            before = driver.info() if workload.real else {}
            measured = send(seconds, step_s=by_second.step_s(seconds))
            if workload.real:
                replay = real.of_replay(before, driver.info(), measured, workload.round_trips())
                more["likeness"] = real.compared(workload.real, replay)
            return measured

    more: dict[str, Any] = {}
    warm_up_s = warm_up_s or real.WARM_UP_S * bool(workload.real)
    found = _run(servers[0].address, workload, seconds, wait_replicas, measure, console) | more
    found["settings"] |= {"cells": len(servers), "seed": seed, "warm_up_s": warm_up_s}
    if len(servers) > 1 and any(one.new_keys or one.misses for one in workload.requests):
        found["settings"]["without_effect"] = ["new_keys", "misses"]
    return found


def servers_of(addresses: Sequence[Address], login: Login) -> list[Server]:
    """Return the master among several addresses, or else the first that answers; in a cluster, all masters."""
    answers = _answers(addresses, login)
    if len(owners := [shard for shard in answers[0].shards if shard.slots]) > 1:
        return [Server(parse_address(shard.master), shard.slots) for shard in owners]
    return [Server(_master(answers), others=tuple(addresses))]


def master_among(addresses: Sequence[Address], login: Login) -> Address:
    """Return the first master among these addresses, also in a cluster, or else the first that answers."""
    return _master(_answers(addresses, login))


class _Answer(NamedTuple):
    address: Address
    shards: list[Shard]
    is_master: bool


def _master(answers: Sequence[_Answer]) -> Address:
    return next((one for one in answers if one.is_master), answers[0]).address


def _answers(addresses: Sequence[Address], login: Login) -> list[_Answer]:
    answers, failures = [], []
    for address in addresses:
        try:
            with closing(login.connect(address, socket_timeout=CONNECT_S, socket_connect_timeout=CONNECT_S)) as client:
                shards = shards_of(_text(client, "CLUSTER", "NODES"))
                # A cell that looks like one server has no CLUSTER, and each of its replicas has the `role` of a master.
                is_master = any(str(address) == shard.master for shard in shards if shard.slots) or (
                    len(addresses) > 1 and "replica_role:master" in _text(client, "INFO", "replica"))
                answers.append(_Answer(address, shards, is_master))
        except (redis.RedisError, OSError, UnicodeError) as error:
            failures.append(failure(address, error))
    if not answers:
        raise failures[0]
    return answers


def _text(client: Any, *command: str) -> str:
    client.set_response_callback(command[0], lambda reply, **_: reply.decode(errors="replace"))
    try:
        return str(client.execute_command(*command))
    except redis.ResponseError:  # a server without that command, or a user without that right
        return ""


def _run(
    address: Address,
    workload: Workload,
    seconds: float,
    wait_replicas: int,
    measure: Callable[[Callable[[str], None]], Measured],
    console: Console,
) -> dict[str, Any]:
    facts = results.facts(results.DATA)
    with Steps(1, console) as step:
        step.rename(f"{workload.shape} for {seconds:g} s")
        found = measure(step.rename)
    requests = workload.requests
    rows = [_row("all", found)]
    if len(requests) > 1:
        rows += [_row(str(request), found.of_kinds(slice(i, i + 1))) for i, request in enumerate(requests)]
    settings = {
        "host": address.host,
        "port": address.port,
        "clients": workload.shape.clients,
        "depth": workload.shape.depth,
        "other_depths": workload.other_depths,
        "rate": workload.rate,
        "read_share": sum(one.weight for one in requests if not one.may_write) / sum(one.weight for one in requests),
        "keys": workload.keys,
        "value_bytes": workload.value_bytes,
        "wait_replicas": wait_replicas,
        "seconds": seconds,
        "relative_error": RELATIVE_ERROR,
        "workload": workload.name,
        "zipf": workload.zipf,
        "threads": workload.threads,
        "overlap": workload.overlap,
    }
    more: dict[str, Any] = {"first_error": found.first_error, "misses": found.misses, "lost_connections": found.lost}
    more |= {"longest_silence_ms": found.silence_ns / 1e6, "timeline": by_second.rows_of(found, seconds)}
    return results.result("load", facts, settings, rows, **more, is_server_gone=found.is_gone)


def _row(name: str, found: Measured) -> dict[str, Any]:
    return {"requests": name, **found.figures(), "bounds": found.bounds(), "histogram": histogram(found, slice(None))}


def failures(result: dict[str, Any]) -> str:
    """Return how many requests of a run have failed or got no reply, as text; "" if none did."""
    row = result["rows"][0]
    total = row["samples"] + row["errors"]
    counts = {"failed": row["errors"], "got no reply": row["late"]}
    parts = [f"{count:,} of {total:,} requests {what}" for what, count in counts.items() if count]
    return ", and ".join(parts) + f"; the first error: {escape_text(result['first_error'])}" * bool(row["errors"])


def histogram(found: Measured, rows: slice) -> list[list[int]]:
    """Return the buckets that are not empty: lowest latency in nanoseconds, and count."""
    counts = found.counts[rows].sum(axis=0)
    return [[int(found.lowest_ns[i]), int(counts[i])] for i in counts.nonzero()[0]]


def tables(result: dict[str, Any]) -> Parts:
    """Yield rates and latencies; after `compare`, those that each generator gets from the same server."""
    settings, rows = result["settings"], result["rows"]
    if result["kind"] == "load-compare":
        ratios = {
            "ratio": lambda row: row["ratios"]["redis-benchmark"],
            "processors\nof loadgen": lambda row: row["results"]["loadgen"]["generator_cpu"],
        }
        yield contest(result, f"{settings['server']}, requests/s", ratios)
        return
    rate = f"{settings['rate']:,.12g} requests/s offered" if settings["rate"] else "closed loop"
    name, cells = settings.get("workload", ""), settings.get("cells", 1)
    shape = f"{settings['clients']} x {settings['depth']}{settings.get('other_depths', '')}"
    shape += ", overlapping" * settings.get("overlap", False)
    title = f"{name} {shape}, {rate}".strip() + f", {cells} cells" * (cells > 1)
    times = {"p50_ms": "p50 ms", "p99_ms": "p99 ms", "p999_ms": "p99.9 ms", "max_ms": "max ms"}
    table = Table.headed(title, "", "requests/s", *times.values(), *FLAWS.values())
    for row in rows:
        figures = (*(latency_text(row, key, ".3f") for key in times), *(f"{row.get(key, 0):,}" for key in FLAWS))
        table.add_row(row["requests"], f"{row['rps']:,.0f}", *figures)
    yield from (*by_second.tables(result), table, *likeness.tables(result))
    since, busy = "when a request was due" if settings["rate"] else "when it was sent", rows[0]["generator_cpu"]
    yield (
        f"latency counts from {since}, and is at most {settings['relative_error']:.1%} off; "
        f"{result['lost_connections']} connections lost; the generator took {busy:.0%} of a processor"
        + (", so it may be the limit: try --threads" if busy > 0.9 and not settings["rate"] else "")
    )
    yield from latency_notes([*rows, *result.get("timeline", ())], times)
    if settings.get("seed") is not None:
        yield f"--seed {settings['seed']} draws the same keys again"
    if "longest_silence_ms" in result:
        yield f"the longest time without a good reply: {result['longest_silence_ms']:,.1f} ms"
    if max(rows[0].get("served_p99_ms", inf), result.get("longest_silence_ms", 0)) < rows[0]["p99_ms"] / 2:
        cure = "if your clients would not, use --overlap or more --clients"
        cure = "give it an idle processor, or more --threads" if settings["overlap"] else cure
        yield (
            f"from their sending on, requests had a p99 of {rows[0]['served_p99_ms']:,.3f} ms. For the rest they "
            f"waited in the generator{' for a free connection' * (not settings['overlap'])}: {cure}"
        )
    if "without_effect" in settings:
        yield "`new_keys` and `misses` have no effect in a cluster, so each request got one of the workload's `keys`"
    yield from likeness.sentences(result)


show = show_compared = Printer(tables, names_machine=False)


def compare(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Run both generators in turns against a redis-server without persistence. Raises LoadError."""
    rows = []
    total = len(COMMANDS) * len(SHAPES) * 2 * rounds
    with results.workspace() as (directory, facts), Steps(total, console) as step:
        with contestants.redis_server(directory / "redis", "--appendonly", "no") as port:
            redis_benchmark.fill(port)
            for command, read in COMMANDS.items():
                for shape in SHAPES:
                    theirs = partial(redis_benchmark.measure, port, command.lower(), shape, seconds=seconds)
                    requests = redis_benchmark.requests_for(theirs, shape, seconds)
                    found: dict[str, list[dict[str, float]]] = {name: [] for name in BOTH}
                    for _ in range(rounds):
                        step(f"{command} {shape} loadgen")
                        found["loadgen"].append(generator.measure(port, Load(shape, read), seconds).figures())
                        step(f"{command} {shape} redis-benchmark")
                        found["redis-benchmark"].append(theirs(requests))
                    rows.append(_compared(command, shape, found))
    settings = {"host": HOST, "server": "redis-server without persistence", "rounds": rounds, "seconds": seconds}
    return results.result("load-compare", facts, settings, rows)


def _compared(command: str, shape: Shape, found: dict[str, list[dict[str, float]]]) -> dict[str, Any]:
    of = {name: medians(rounds) for name, rounds in found.items()}
    ratio = of["loadgen"]["rps"] / of["redis-benchmark"]["rps"]
    shapes = {"clients": shape.clients, "depth": shape.depth}
    return {"command": command, **shapes, "results": of, "ratios": {"redis-benchmark": ratio}}
