"""Options that several commands have: durations, and those with a few fixed values."""

import math
from collections.abc import Callable
from enum import StrEnum
from typing import Any

import typer

from ..text import InputError, parse_duration

STANDALONE = typer.Option(
    "--standalone", help="Look like a single Redis, not like a cluster: for applications that come from one.")
NOT_BOTH = "a cluster can't look like a single Redis: choose one of --cells and --standalone"


def number_or(parse: Callable[[str], float], text: str | float) -> float:
    """Return a number in any form that Python reads, or else the result of `parse`."""
    try:
        return float(text)
    except ValueError:
        return parse(str(text))


def seconds_option(help: str, least: float, most: float = math.inf) -> Any:
    """Return an option for a float of seconds within these bounds, which may be typed with a unit."""
    def parse(text: str | float) -> float:
        try:
            seconds = number_or(parse_duration, text)
        except InputError as error:
            raise typer.BadParameter(str(error)) from None
        if not least <= seconds <= most:
            bounds = f"at least {least:g}" if math.isinf(most) else f"{least:g} to {most:g}"
            raise typer.BadParameter(f"{text} is not in the range: {bounds} seconds")
        return seconds

    return typer.Option(parser=parse, metavar="DURATION", help=f"{help} Seconds, or as in 500ms or 2m.")


class Core(StrEnum):
    """The implementation of the hot path that runs. Each of the two has two names."""

    CYTHON = "cython"
    PYTHON = "python"
    COMPILED = "compiled"
    REFERENCE = "reference"

    @property
    def language(self) -> str:
        """Its name in the configuration."""
        return "cython" if self in (Core.CYTHON, Core.COMPILED) else "python"

    @property
    def role(self) -> str:
        """Its name in the results of benchmarks."""
        return "compiled" if self.language == "cython" else "reference"


class LogFormat(StrEnum):
    """How log lines are written."""

    TEXT = "text"
    JSON = "json"


class LogLevel(StrEnum):
    """The lowest level of events that are logged."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
