"""Moments of a cell's log as people type them."""

import re
from contextlib import suppress
from datetime import datetime, time, timedelta

import typer

from ..disk.compaction import TIME_MAX
from ..disk.tools.replay import Moment
from ..ops import feedback
from ..ops.words import time_text
from ..spec.limits import INSTANCE_MAX
from ..text import InputError, parse_duration, quoted

METAVAR = "INSTANCE|TIME"
FORMS = "an entry's number, a time such as 14:05 or '2026-03-01 14:05', or an age such as 90s, 5m, 2h"


def moment_of(text: str, now_ms: int, *, warns: bool = True) -> Moment:
    """Return the moment that a user means. Raises typer.BadParameter.

    A time without a zone is local. If the zone has it twice or never, this `warns`.
    """
    text = text.strip()
    try:
        if text.isdecimal():
            return Moment(instance=int(text))
        if text[-1:].isalpha():  # a number alone is not an age
            with suppress(InputError):
                return Moment(time_ms=int(now_ms - parse_duration(text.removesuffix(" ago").removeprefix("-"), "ms")))
        typed = _time_of(re.sub(r" ?UTC\Z", "Z", text), now_ms)
        time_ms, other_ms = (round(1000 * typed.replace(fold=fold).timestamp()) for fold in (0, 1))
        if warns and time_ms != other_ms:
            how = "twice" if time_ms < other_ms else "never"
            feedback.warn(
                f"warning: the local time {text} occurs {how}, since the clocks change. This takes "
                f"'{time_text(time_ms)}', not '{time_text(other_ms)}'")
        return Moment(time_ms=time_ms)
    except (ValueError, OverflowError):
        raise typer.BadParameter(f"{quoted(text[:40])} is not {FORMS}") from None


def _time_of(text: str, now_ms: int) -> datetime:
    if not re.match(r"[0-9]{1,2}:", text):
        return datetime.fromisoformat(text)
    of_day = time.fromisoformat(text if text[2:3] == ":" else f"0{text}")
    now = datetime.fromtimestamp(now_ms / 1000, of_day.tzinfo)
    today = datetime.combine(now, of_day)
    return today - timedelta(days=today - now > timedelta(hours=12))  # 23:55, typed after midnight


def period_of(text: str, now_ms: int, *, warns: bool = True) -> tuple[Moment, Moment]:
    """Return the moment before a range such as 17..20 or 14:05.., and its last one. Raises typer.BadParameter.

    An instance alone is that entry, and a time alone means all from then on.
    """
    first, dots, last = (word.strip() for word in text.partition(".."))
    if not first and not last:
        raise typer.BadParameter("expected a range such as 17..20, or 10m.. for the last ten minutes")
    if not dots and re.fullmatch(r"[0-9]+ ?[-,] ?[0-9]+", first):
        raise typer.BadParameter(f"expected two dots, as in {'..'.join(re.findall('[0-9]+', first))}")
    after = just_before(first or "0", now_ms, warns=warns)
    last = first if not dots and first.isdecimal() else last
    until = moment_of(last, now_ms, warns=warns) if last else Moment()
    if until.instance <= after.instance < INSTANCE_MAX or until.time_ms <= after.time_ms < TIME_MAX:
        raise typer.BadParameter(f"{quoted(text[:60])} ends before it begins")
    return after, Moment() if until.time_ms >= now_ms and until.instance >= INSTANCE_MAX else until


def just_before(text: str, now_ms: int, *, warns: bool = True) -> Moment:
    """Return the last moment before the one that a user means. Raises typer.BadParameter."""
    moment = moment_of(text, now_ms, warns=warns)
    if moment.time_ms == TIME_MAX:
        return Moment(instance=max(0, min(moment.instance, INSTANCE_MAX) - 1))
    if moment.time_ms > now_ms:
        raise typer.BadParameter(f"{time_text(moment.time_ms)} is in the future: the cell has {time_text(now_ms)}")
    return Moment(time_ms=max(0, moment.time_ms - 1))
