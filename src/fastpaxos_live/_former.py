"""Functions and constants of releases that the program does not use; `_aliases.py` gives them their old paths."""

from collections import Counter
from collections.abc import Iterator

from .cli.sources import files, server
from .cli.sources.tally import Tally
from .disk.snapshots import Entry
from .spec.limits import VALUE_BYTES_MAX
from .text import parse_url

DIGITS_MAX = 20


def from_lines(source: str) -> Iterator[Entry]:
    """Yield the keys of a file, or of standard input."""
    return files.entries(source, Tally(VALUE_BYTES_MAX))


def from_redis(url: str, longest: int, left: Counter[str]) -> Iterator[Entry]:
    """Yield the strings of a redis-server up to that length, and count the other keys."""
    return server.entries(parse_url(url), Tally(longest, left))


def names(value: object) -> list[str]:
    """Return the parts of a comma-separated field of INFO, which redis-py has taken apart."""
    return [str(name) for name in (value if isinstance(value, list) else [value])]
