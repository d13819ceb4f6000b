"""`python -m bench commands`: the processor time of each command in a cell of one, beside Redis's.

Both write a log and never sync it, so the figure is the server's own work. What a server takes while idle is left out.
"""

import re
import socket
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import HOST, WAIT_S, connect, request

from ..load import uses
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.process_counts import processor_ns
from ..load.uses import Use
from ..report import results
from ..report.figures import Axis, Dots, Lines, Series, to_png
from ..report.tables import Parts, Printer, Table
from ..systems import distance, programs
from ..systems.contestants import SHIPPED, master_port, redis_server

IDLE_S = 2.0
FILL_DEPTH = 1000
DRAWN = 40  # rows with their names
END = b"the-end"
_ERROR = re.compile(rb"^-[A-Z]+ [^\r]*", re.MULTILINE)


class Refused(LoadError):
    """A server has answered with an error."""


def receive(link: socket.socket) -> None:
    """Read up to the reply of the PING that ends each pipeline; pushes may follow it. Raises LoadError."""
    data = bytearray()
    while True:
        if not (part := link.recv(1 << 20)):
            raise LoadError("the server has closed a connection")
        data += part
        if END in data[-len(part) - len(END) :]:
            break
    if (data[:1] == b"-" or b"\n-" in data) and (error := _ERROR.search(data)):
        raise Refused(error[0][1:].decode(errors="replace"))


class Server:
    """A server that is measured."""

    def __init__(self, port: int) -> None:
        self.port, self.idle = port, 0.0  # its share of a processor
        with connect(port) as client:
            self.pid = client.info("server")["process_id"]
            for source in uses.SCRIPTS.values():
                client.script_load(source)
            client.function_load(uses.LIBRARY)
            client.set("dumped", uses.VALUE)
            self._words = {word: text.encode() for word, text in uses.WORDS.items()} | {"$dump": client.dump("dumped")}
        self._made: dict[tuple[str, int, int], list[bytes]] = {}

    def pipelines(self, text: str, count: int = 1, depth: int = FILL_DEPTH) -> list[bytes]:
        """Return so many repetitions of a text in pipelines, each of which ends with a PING."""

        def encoded(i: int) -> Iterable[bytes]:
            for line in filter(None, text.format(i=i, r=i * 7919 % count + 1).split(";")):
                yield request(*(self._words.get(word) or word.encode() for word in line.split()))

        if (text, count, depth) not in self._made:
            each = [b"".join(encoded(i)) for i in range(1, count + 1)]
            self._made[text, count, depth] = [
                b"".join([*each[at : at + depth], request(b"PING", END)]) for at in range(0, count, depth)]
        return self._made[text, count, depth]

    def send(self, link: socket.socket, text: str, count: int = 1) -> socket.socket:
        """Send them, read the replies, and return the connection. Raises LoadError."""
        for pipeline in self.pipelines(text, count):
            link.sendall(pipeline)
            receive(link)
        return link

    def link(self) -> socket.socket:
        """Return a new connection."""
        link = socket.create_connection((HOST, self.port), WAIT_S)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return link

    def _fill(self, link: socket.socket, use: Use) -> None:
        link.sendall(request(b"CONFIG", b"SET", b"notify-keyspace-events", b""))
        self.send(link, "FLUSHALL SYNC")
        for word in dict.fromkeys(f"{use.text} {use.first}".replace(";", " ").split()):
            for text, count in uses.FILLS.get(word, {}).items():
                self.send(link, text, count or use.count)
        self.send(link, use.first)

    def cost_us(self, use: Use) -> float:
        """Return the processor time of one repetition. Raises LoadError."""
        pipelines, [wait] = self.pipelines(use.text, use.count, use.depth), self.pipelines(use.wait)
        with ExitStack() as stack:
            link = stack.enter_context(self.link())
            self._fill(link, use)
            others = [self.send(stack.enter_context(self.link()), use.listen) for _ in range(use.listeners)]
            used_ns, begun_ns = processor_ns(self.pid), time.monotonic_ns()
            for pipeline in pipelines:
                if use.reconnects:
                    link.close()
                    link = stack.enter_context(self.link())
                sends = [*((other, wait) for other in others if use.wait), (link, pipeline)]
                for one, data in sends:
                    one.sendall(data)
                for one, _ in sends:
                    receive(one)
            for other in others:
                self.send(other, "")
            spent_ns = processor_ns(self.pid) - used_ns - self.idle * (time.monotonic_ns() - begun_ns)
        return max(spent_ns, 1) / 1000 / use.count


def chosen(words: Sequence[str]) -> list[Use]:
    """Return the uses whose names have one of these words; all of them without a word. Raises ValueError."""
    every = [*uses.COMMANDS, *uses.SHAPES]
    found = {
        word: [use for use in every if re.search(rf"(?<!\w){re.escape(word)}(?!\w)", use.name, re.IGNORECASE)]
        for word in words}
    for word, some in found.items():
        if not some:
            why = next((why for why, names in uses.LEFT_OUT.items() if word.lower() in names.split()), "")
            raise ValueError(f"{word!r} and its like are left out: {why}" if why else f"no row has the word {word!r}")
    return [use for use in every if not words or any(use in some for some in found.values())]


def servers(stack: ExitStack, directory: Path, redis: str) -> tuple[Server, Server, str]:
    """Start a cell of one and a Redis, which end with the stack; also return the name of that. Raises LoadError."""
    if (program := programs.find("Redis", "redis-server", redis)) is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")
    cell = distance.new_cell(stack, directory / "cell", 0, replicas=1, fsync="never", limits=SHIPPED)
    cell.start()
    distance.wait_started(cell)
    options = "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0"
    port = stack.enter_context(redis_server(directory / "redis", *options, program=program.path))
    return Server(master_port(cell)), Server(port), str(program)


def run(wanted: Sequence[Use], rounds: int, redis: str, out: Path, console: Console) -> dict[str, Any]:
    """Measure both servers in turns, with progress on `console`, and draw into `out`. Raises LoadError."""
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(1 + len(wanted), console) as step:
        step("idle")
        ours, theirs, program = servers(stack, directory, redis)
        _measure_idle([ours, theirs])
        rows = []
        for use in wanted:
            step(use.name)
            rows.append(_row(use, rounds, ours, theirs))
    rows.sort(key=lambda row: row["ratio"] or 0)
    compared = [row for row in rows if row["ratio"]]
    return results.result(
        "commands", facts, {"rounds": rounds, "redis": program, "is_all": [*wanted] == chosen(())}, rows,
        mean=geometric_mean(row["ratio"] for row in compared) if compared else None,
        idle={"cell": ours.idle, "redis": theirs.idle}, pictures=_draw(compared, program, out))


def _measure_idle(servers: Sequence[Server]) -> None:
    # The quieter of two periods: a new cell still prepares its files.
    shares = []
    for _ in range(2):
        before = [processor_ns(server.pid) for server in servers]
        time.sleep(IDLE_S)
        shares.append([(processor_ns(one.pid) - ns) / 1e9 / IDLE_S for one, ns in zip(servers, before, strict=True)])
    for server, *own in zip(servers, *shares, strict=True):
        server.idle = min(own)


def _row(use: Use, rounds: int, ours: Server, theirs: Server) -> dict[str, Any]:
    own, other = [], []
    for _ in range(rounds):  # alternating, so that a slow second hits both alike
        own.append(ours.cost_us(use))
        try:
            other.append(theirs.cost_us(use))
        except Refused as error:
            if not any(f"unknown {what}" in str(error) for what in ("command", "subcommand")):
                raise LoadError(f"Redis refuses {use.name}: {error}") from None
    cell_us, redis_us = median(own), median(other) if other else None
    return {
        "name": use.name, "requests": use.text, "depth": use.depth, "cell_us": cell_us, "redis_us": redis_us,
        "ratio": redis_us and cell_us / redis_us}


def _draw(rows: Sequence[dict[str, Any]], redis: str, out: Path) -> list[str]:
    if not rows or not find_spec("matplotlib"):
        return []
    out.mkdir(parents=True, exist_ok=True)
    axis, worst = Axis(f"speed-up: the processor time of {redis} / that of the cell", log=True), rows[::-1][:DRAWN]
    curves = [
        Series("cell of one", range(len(rows)), [1 / row["ratio"] for row in rows]),
        Series("Redis", [0, len(rows) - 1], [1, 1]),
    ]
    figures = (
        Lines("commands", "The measured commands and shapes; higher is better", curves,
              Axis("rows, the cheapest first"), axis),
        Dots("commands-costliest", "The costliest commands and shapes", [row["name"] for row in worst],
             {"cell of one": [1 / row["ratio"] for row in worst], "Redis": [1] * len(worst)}, axis),
    )  # fmt: skip
    return [str(to_png(figure, out)) for figure in figures]


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table of a run, the costliest row last, and the conditions of the run."""
    settings, idle = result["settings"], result["idle"]
    columns = "requests", "in a pipeline", "cell of one", settings["redis"], "speed-up"
    table = Table.headed("processor time (us)", *columns)
    for row in result["rows"]:
        beside = (f"{row['redis_us']:.1f}", f"{1 / row['ratio']:.2f}") if row["ratio"] else ("lacks it", "")
        table.add_row(row["name"], str(row["depth"]), f"{row['cell_us']:.1f}", *beside)
    yield table
    if result["mean"]:
        yield f"geometric mean of the speed-ups: {1 / result['mean']:.2f}"
    yield "speed-up: Redis's time / the cell's, each without the time that it takes while idle"
    yield f"idle: {idle['cell']:.1%} of a processor, Redis {idle['redis']:.1%}"
    yield f"rounds: {settings['rounds']}, of which the median counts. Both write a log without syncs"
    yield "pictures: " + (", ".join(result["pictures"]) or "none, they need matplotlib and a ratio")


show = Printer(tables)
