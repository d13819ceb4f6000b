"""The options that several commands share, and their parsers."""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from inspect import Parameter, signature
from math import inf
from pathlib import Path
from typing import Annotated, Any

import typer

from fastpaxos_live.cli.choices import seconds_option
from fastpaxos_live.text.messages import InputError
from fastpaxos_live.text.units import parse_duration

from ..load import sizes
from ..load.redis_benchmark import Shape
from ..report import results
from .running import check_writable, fail

DELAY_MAX_MS = 100  # the default lease is too short for much more


def _milliseconds(text: str) -> float:
    try:
        number = float(str(text).lower().removesuffix("ms"))
    except ValueError:
        number = inf
        with suppress(InputError):
            number = parse_duration(str(text), "ms")
    if not 0 <= number <= DELAY_MAX_MS:
        raise typer.BadParameter(f"{text!r}: expected milliseconds from 0 to {DELAY_MAX_MS}, such as 1 or 10")
    return number


def parse_latency(text: str) -> float:
    """Return the milliseconds of a latency such as 5, 500us or 1s."""
    try:
        number = parse_duration(str(text), "ms")
    except InputError as error:
        raise typer.BadParameter(str(error)) from None
    if not number > 0:
        raise typer.BadParameter("expected a time above 0, such as 5ms")
    return number


AsJson = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
Out = Annotated[Path, typer.Option(help="Directory for the result, COMMAND.json.")]
Rounds = Annotated[int | None, typer.Option(min=1, help="Number of rounds; the median is reported.")]
Seconds = Annotated[float | None, seconds_option("Length of one measurement.", 0.05)]
Clients = Annotated[int | None, typer.Option(min=1, max=10_000, help="Connections, as the first part of --load.")]
Depth = Annotated[
    int | None, typer.Option("--pipeline", "--depth", min=1, max=10_000, help="Requests that each sends at once.")
]
OneLoad = Annotated[str, typer.Option("--load", help="Clients x pipeline, such as 50x16.")]
Delay = Annotated[
    float, typer.Option(parser=_milliseconds, metavar="MS", help="Emulate this round trip between replicas, in ms.")
]
Sync = Annotated[
    float,
    typer.Option(parser=_milliseconds, metavar="MS", help="Emulate a disk for each process, with syncs of so many ms."),
]
Proxy = Annotated[bool, typer.Option("--proxy", help="Send the load through a proxy.")]
Witness = Annotated[bool, typer.Option("--witness", help="Make one of the three replicas a witness.")]
DataDir = Annotated[Path | None, typer.Option(metavar="DIR", help="Put the cells' data here, to measure this disk.")]


def with_data_dir(command: Callable[..., None]) -> Callable[..., None]:
    """Return the command with the option --data-dir."""

    @wraps(command)
    def run(data_dir: Path | None, **given: Any) -> None:
        if data_dir:
            check_writable(data_dir := data_dir.expanduser(), "--data-dir")
        with results.data_in(data_dir):
            command(**given)

    own, added = signature(command), Parameter("data_dir", Parameter.KEYWORD_ONLY, default=None, annotation=DataDir)
    run.__signature__ = own.replace(parameters=[*own.parameters.values(), added])  # type: ignore[attr-defined]
    run.__annotations__ = {**command.__annotations__, "data_dir": DataDir}
    return run


def parse_size(text: str) -> int:
    try:
        return sizes.parse_size(str(text))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


def parse_sizes(text: str) -> list[int]:
    try:
        return [parse_size(word) for word in text.split(",")]
    except typer.BadParameter as error:
        fail(error.message, 2)


def parse_integers(text: str) -> list[int]:
    try:
        numbers = [int(word) for word in text.split(",")]
    except ValueError:
        numbers = []
    if not numbers or min(numbers) < 0:
        fail(f"{text!r}: expected integers separated by commas", 2)
    return numbers


def parse_shapes(text: str) -> list[Shape]:
    found = [re.fullmatch(r" *(?:set[: ])?([1-9]\d*) ?x ?([1-9]\d*) *", word) for word in text.lower().split(",")]
    shapes = [Shape(int(match[1]), int(match[2])) for match in found if match]
    if len(shapes) < len(found):
        fail(f"{text!r}: expected loads such as 50x16 (clients x pipeline), separated by commas", 2)
    return shapes


def load_of(load: str | None, clients: int | None, depth: int | None, usual: Shape) -> str:
    """Return the text of --load, which --clients and --pipeline may give in parts; "" if none of them is given."""
    if load and (clients or depth):
        fail("--load is --clients x --pipeline: give either that or these", 2)
    return str(Shape(clients or usual.clients, depth or usual.depth)) if clients or depth else load or ""


def shape_of(load: str, clients: int | None, depth: int | None, usual: Shape) -> Shape:
    """Return the one load that these options give."""
    if len(shapes := parse_shapes(load_of(load, clients, depth, usual) or str(usual))) > 1:
        fail(f"{load!r}: give one load", 2)
    return shapes[0]
