"""The commands that check a change of the source."""

from typing import Annotated

import typer

from ..report.results import OUT
from ..runs import against as against_run
from .options import AsJson, Out, Seconds
from .running import fail, need_checkout, run


def against(
    commit: Annotated[str, typer.Argument(help="A commit of this repository; it is built next to the checkout.")],
    as_json: AsJson = False,
    out: Out = OUT,
    pairs: Annotated[int, typer.Option(min=1, help="Pairs of fresh cells.")] = 15,
    shapes: Annotated[
        str, typer.Option(help="Loads, separated by commas, such as SET:50x16 or GET:50x1:follower.")
    ] = ",".join(against_run.SHAPES),
    seconds: Seconds = None,
    require: Annotated[
        float | None, typer.Option(min=0, help="Fail if an interval lies wholly below this ratio.")
    ] = None,
) -> None:
    """Compare this checkout, as built now, with another commit: the ratio of rates and its 95 % interval."""
    need_checkout("`against`")
    try:
        loads = [against_run.asked(word) for word in dict.fromkeys(shapes.split(","))]
    except ValueError as error:
        fail(str(error), 2)
    result = run(
        lambda console: against_run.run(commit, pairs, seconds or 0.7, loads, console),
        against_run.show, as_json, out, (),
    )  # fmt: skip
    if require is not None and (slow := against_run.slower(result, require)):
        fail(f"below {require:g} of {commit}: {', '.join(slow)}", 1)


def stalls(
    as_json: AsJson = False,
    out: Out = OUT,
    keys: Annotated[int, typer.Option(min=1000, help="Keys of the largest store; about 100 bytes each.")] = 10_000_000,
) -> None:
    """Measure the longest time to apply one batch while the store grows, expires and is cleared."""
    need_checkout("`stalls`")
    from ..runs import stalls as stalls_run  # imports the probe

    run(lambda console: stalls_run.run(keys, console), stalls_run.show, as_json, out, ())


def large(
    as_json: AsJson = False,
    out: Out = OUT,
    members: Annotated[int, typer.Option(min=1000, help="Of each collection; up to 60 bytes each.")] = 10_000_000,
) -> None:
    """Measure the longest step of a change, COPY, a snapshot and DEL of a huge collection, and how its cost grows."""
    need_checkout("`large`")
    from ..runs import large as large_run  # imports the probe

    run(lambda console: large_run.run(members, console), large_run.show, as_json, out, ())
