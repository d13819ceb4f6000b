"""An argument that names a file, a directory or the URL of an archive."""

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, NamedTuple

import typer

from ..disk.tools.replay import Moment
from ..ops import feedback
from ..ops.archive.reading import is_archive, names_one_cell
from ..ops.errors import CommandFailed
from ..ops.files import file_name, unwinding
from ..text import STANDARD
from .moments import FORMS, METAVAR, moment_of

Until = Annotated[
    str | None, typer.Option(metavar=METAVAR, help=f"For an archive, the last moment: {FORMS}. By default its end.")
]


class Part(NamedTuple):
    """The option with which a command accepts an archive that lacks a part of its cluster."""

    option: str
    is_accepted: bool

    def judge(self, url: str, flaws: Sequence[str]) -> None:
        """Raise CommandFailed for these flaws. Only warn if they are accepted, or if the URL names one cell."""
        if flaws and not self.is_accepted and not names_one_cell(url):
            raise CommandFailed(flaws[0], "\n".join([*flaws[1:], f"To read what the archive has, add {self.option}."]))
        for flaw in flaws:
            feedback.warn(f"warning: {flaw}")


class _Url(type(Path())):  # type: ignore[misc]
    """A URL in the place of a path, which would lose one of its two slashes."""

    text = ""


def file_or_url(text: str) -> Path:
    """Return the value of the argument."""
    if not re.match(r"\s*[A-Za-z][A-Za-z0-9+.-]*://", text):
        return file_name(text)
    url = _Url(text)
    url.text = text
    return url


def archive_in(argument: Path) -> str | None:
    """Return the URL or the path of an archive, if the argument names one."""
    if isinstance(argument, _Url):
        return argument.text
    return str(argument) if str(argument) != STANDARD and is_archive(str(argument)) else None


def moment_in(source: str, until: str | None, is_of_archive: bool) -> Moment:
    """Return the moment of --until. Raises typer.BadParameter."""
    if until is not None and not is_of_archive:
        raise typer.BadParameter(f"--until is for an archive, and there is none at {source.rpartition('@')[2]}")
    return Moment() if until is None else moment_of(until, time.time_ns() // 1_000_000)


@contextmanager
def as_backup(source: str, until: str | None, part: Part) -> Iterator[str]:
    """Yield the argument of a command that reads backups, and for an archive the name of a temporary backup of it.

    Raises CommandFailed if the archive lacks a part of its cluster, unless that is accepted.
    """
    moment = moment_in(source, until, is_of_archive := source != STANDARD and is_archive(source))
    if not is_of_archive:
        yield source
        return
    from ..ops.archive.restoring import backups_at  # late: only an archive needs its imports

    flaws: list[str] = []
    with unwinding(), backups_at(source, moment, flaws.append) as path:
        part.judge(source, flaws)
        yield str(path)


@contextmanager
def backup_in(argument: Path) -> Iterator[Path]:
    """Yield the argument of a command that reads one backup, and for the archive of one cell a temporary backup."""
    if (url := archive_in(argument)) is None:
        yield argument
        return
    from ..ops.archive.restoring import backup_at  # late: only an archive needs its imports

    with unwinding(), backup_at(url, None, Moment()) as (path, _):
        yield path
