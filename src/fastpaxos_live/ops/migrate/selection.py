"""Which keys of a source are wanted, and in which databases."""

import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from ...disk.tools.dumps._dumps import Patterns
from ...spec.limits import PATTERN_BYTES_MAX
from ...text import InputError, quoted


@dataclass(frozen=True)
class Selection:
    """The options --match, --exclude and --db. Without any, all keys stay in their databases."""

    match: tuple[bytes, ...] = ()  # patterns as for SCAN; a key needs one of them, if there are any
    exclude: tuple[bytes, ...] = ()
    databases: Mapping[int, int] = field(default_factory=dict)  # the new number of each wanted one; no two are equal

    @classmethod
    def of(cls, match: Iterable[str] | None, exclude: Iterable[str] | None, db: Iterable[str] | None) -> Selection:
        """Read the options. Their order does not count, not even for `repr`. Raises InputError."""
        return cls(_patterns("--match", match or ()), _patterns("--exclude", exclude or ()), _databases(db or ()))

    @property
    def has_patterns(self) -> bool:
        return bool(self.match or self.exclude)

    @property
    def is_all(self) -> bool:
        return not self.has_patterns and not self.databases

    @cached_property
    def patterns(self) -> Patterns:
        return Patterns(self.match, self.exclude)

    def database_for(self, database: int) -> int | None:
        """Return where the keys of a source's database go; None: they are left out."""
        return self.databases.get(database) if self.databases else database

    def has(self, database: int, key: bytes) -> bool:
        """Return whether a key of the source is wanted."""
        return self.database_for(database) is not None and self.patterns.has(key)

    def at_target(self) -> Selection:
        """Return the selection that finds the same keys after they were copied."""
        return replace(self, databases={number: number for number in sorted(self.databases.values())})


ALL = Selection()


def _patterns(option: str, texts: Iterable[str]) -> tuple[bytes, ...]:
    patterns = sorted({*map(os.fsencode, texts)})
    if not all(0 < len(pattern) <= PATTERN_BYTES_MAX for pattern in patterns):  # as from a variable that is not set
        raise InputError(f"{option} needs a pattern such as 'cache:*', of at most {PATTERN_BYTES_MAX} bytes")
    return tuple(patterns)


def _databases(texts: Iterable[str]) -> dict[int, int]:
    databases: dict[int, int] = {}
    for word in (word.strip() for text in texts for word in text.rstrip(", ").split(",")):
        found = re.fullmatch(r"(?:db)?([0-9]{1,9})(?: *[:=] *(?:db)?([0-9]{1,9}))?", word.lower())
        if found is None:
            raise InputError(f"--db takes numbers such as 0,3, or 20:1 to put db20 into db1; not {quoted(word)}")
        old, new = int(found[1]), int(found[2] or found[1])
        if databases.setdefault(old, new) != new:
            raise InputError(f"--db names two places for db{old}")
        if [*databases.values()].count(new) > 1:
            raise InputError(f"--db puts two databases into db{new}, where their keys could overwrite each other")
    return dict(sorted(databases.items()))
