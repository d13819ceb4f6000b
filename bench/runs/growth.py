"""`python -m bench commands --growth`: which small requests cost more on a huge value, although in Redis they don't.

Each runs on a small and on a huge value, in a pipeline and as a trickle. Only the trickle shows work that a heartbeat
or another timer does for a changed value. Both values are there all the time, so an idle server's work cancels out.
"""

import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Any, NamedTuple

from rich.console import Console

from fastpaxos_live.testing import connect, wait_until

from ..load import sized
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.process_counts import processor_ns
from ..report import results
from ..report.tables import Parts, Printer, Table
from .commands import Refused, Server, receive, servers

REDIS_TIMES = 3  # a cell may grow by this multiple of what Redis does
ENOUGH_NS = 20_000_000  # of processor time, after which a measurement ends


class Pace(NamedTuple):
    """How a text is repeated."""

    name: str
    count: int
    depth: int
    pause_s: float
    noise_us: float  # of one repetition: a smaller difference means nothing


PACES = Pace("pipeline", sized.SMALL, 25, 0, 2), Pace("trickle", 10, 1, 0.01, 100)


class Cost(NamedTuple):
    """The processor time of one repetition."""

    small_us: float
    huge_us: float


def grows(cell: Cost, redis: Cost | None, noise_us: float) -> bool:
    """Return whether the huge value more than doubles a cell's time, beyond noise and beyond what Redis's explains."""
    explained_us = REDIS_TIMES * max(redis.huge_us - redis.small_us, 0) if redis else 0
    return cell.huge_us > 2 * cell.small_us + explained_us + noise_us


def chosen(words: Sequence[str]) -> list[str]:
    """Return the texts that have one of these commands; all of them without any. Raises ValueError."""
    names = {text: {line.split()[0] for line in text.split(";")} for text in sized.TEXTS}
    found = {word: [text for text in sized.TEXTS if word.upper() in names[text]] for word in words}
    for word, some in found.items():
        if not some:
            is_whole = word.upper() in sized.WHOLE
            raise ValueError(f"{word!r} takes all of a value" if is_whole else f"no row has the command {word!r}")
    return [text for text in sized.TEXTS if not words or any(text in some for some in found.values())]


def run(texts: Sequence[str], rounds: int, redis: str, console: Console) -> dict[str, Any]:
    """Measure both servers, with progress on `console`. Raises LoadError."""
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(1 + len(texts), console) as step:
        step("filling")
        ours, theirs, program = servers(stack, directory, redis)
        links = {server: stack.enter_context(server.link()) for server in (ours, theirs)}
        for server, link in links.items():
            for text, count in sized.fills():
                server.send(link, text, count)
        rows, client = [], stack.enter_context(connect(ours.port))
        for text in texts:
            step(text.partition(" ")[0])
            # A snapshot's work would hide that of a trickle.
            wait_until(lambda: not client.info("persistence")["rdb_bgsave_in_progress"], "the end of a snapshot")
            rows += [_row(text, pace, rounds, links) for pace in PACES]
    return results.result("growth", facts, {"rounds": rounds, "redis": program}, rows)


def _row(text: str, pace: Pace, rounds: int, links: dict[Server, socket.socket]) -> dict[str, Any]:
    # Noise only adds time. So a row that seems to grow is measured again, and the least figures count.
    (ours, link), (theirs, other) = links.items()
    own, redis = _cost(ours, link, text, pace), None
    for _ in range(rounds):
        if not grows(own, redis, pace.noise_us):
            break
        own = Cost(*map(min, own, _cost(ours, link, text, pace)))
        try:
            again = _cost(theirs, other, text, pace)
            redis = Cost(*map(min, redis or again, again))
        except Refused as error:
            if "unknown" not in str(error) and "syntax" not in str(error):  # else it lacks the command, or an option
                raise LoadError(f"Redis refuses {text}: {error}") from None
    return {
        "requests": text, "pace": pace.name, "cell_us": own._asdict(), "redis_us": redis and redis._asdict(),
        "grows": grows(own, redis, pace.noise_us), "why": sized.EXPLAINED.get(text, "")}  # fmt: skip


def _cost(server: Server, link: socket.socket, text: str, pace: Pace) -> Cost:
    def each() -> Iterator[float]:
        for size in sized.SIZES:
            pipelines = server.pipelines(text.replace("@", size), pace.count, pace.depth)
            before_ns, used_ns, done = processor_ns(server.pid), 0, 0
            while done < len(pipelines) and used_ns < ENOUGH_NS:
                link.sendall(pipelines[done])
                receive(link)
                time.sleep(pace.pause_s)
                used_ns, done = processor_ns(server.pid) - before_ns, done + 1
            yield used_ns / 1000 / (done * pace.depth)

    return Cost(*each())


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table of the rows that grow, and the reasons that are known."""
    rows, redis = [row for row in result["rows"] if row["grows"]], result["settings"]["redis"]
    table = Table.headed("processor time (us)", "requests", "pace", "small", "huge", f"{redis}: small", "huge")
    for row in rows:
        costs = [*row["cell_us"].values(), *(row["redis_us"] or {}).values()]
        table.add_row(row["requests"].replace("@", ""), row["pace"], *(f"{us:.1f}" for us in costs))
    if rows:
        yield table
    for text, why in {row["requests"]: row["why"] for row in rows if row["why"]}.items():
        yield f"{text.replace('@', '')}: {why}"
    unexplained = sum(not row["why"] for row in rows)
    yield f"{len(rows)} of {len(result['rows'])} rows grow where Redis's do not, {unexplained} without a known reason"


show = Printer(tables)
