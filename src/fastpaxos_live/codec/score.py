"""Scores: doubles in decimal notation, as Redis reads and writes them."""

import math
import re

from ..spec.levels import LEVEL_REDIS_7_4
from .reply import bulk
from .shortest import format_shortest

_DECIMAL = re.compile(rb"[+-]?(?:(?P<digits>[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]+)?|inf|infinity)", re.I)
_HEXADECIMAL = re.compile(rb"[+-]?0x(?P<digits>[0-9a-f]+(?:\.[0-9a-f]*)?|\.[0-9a-f]+)(?:p[+-]?[0-9]+)?", re.I)


def _read(text: bytes) -> tuple[float | None, bool]:
    """Return the number that strtod makes of all of the text, and whether it overflows or underflows."""
    if match := _DECIMAL.fullmatch(text):
        number = float(text)
    elif match := _HEXADECIMAL.fullmatch(text):
        try:
            number = float.fromhex(text.decode())
        except OverflowError:
            number = -math.inf if text.startswith(b"-") else math.inf
    else:
        return None, False
    return number, bool((match["digits"] or b"").strip(b"0.")) and (math.isinf(number) or number == 0)


def parse_score(text: bytes) -> float | None:
    """Return the score in `text`, or None. No score is NaN."""
    number, overflows = _read(text)
    return None if overflows else number


def parse_bound(text: bytes) -> float | None:
    """Return the same for the end of a range: it may be empty, begin with blanks, or overflow, and ends at a NUL."""
    text = text.partition(b"\0")[0]
    return _read(text.lstrip())[0] if text else 0.0


def format_score(number: float, level: int = 1) -> bytes:
    """Return a score as a text that gives the same double again. Below LEVEL_REDIS_7_4 it has 17 significant digits."""
    return format_shortest(number) if level >= LEVEL_REDIS_7_4 else b"%.17g" % number


def score(number: float, resp: int, level: int = 1) -> bytes:
    """Return a score as a reply."""
    text = format_score(number, level)
    return b",%b\r\n" % text if resp == 3 else bulk(text)
