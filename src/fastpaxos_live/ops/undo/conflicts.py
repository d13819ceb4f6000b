"""The deleted values that can't return, because their keys have other ones now. They are listed, and handed over."""

import os
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from io import BytesIO
from pathlib import Path

from ...codec.rdb import version_of
from ...codec.slots import key_slot
from ...config.durable import sync, write_through
from ...disk.snapshots import Entry
from ...text import InputError
from ..errors import CommandFailed
from ..files import refuse_existing
from ..migrate.batch import singly
from ..migrate.compare.digests import digest_of_collection
from ..migrate.compound import Compound
from ..migrate.entries import Format, found_of, lines_of
from ..migrate.read.dump import Dump
from .keys import Part, Show, Writer, names_in, sorted_out

DUMPED_KEYS = 100  # in one pipeline: their present values may be large


def differing(writer: Writer, parts: Iterable[Part], now_ms: int) -> tuple[list[Part], list[Part]]:
    """Return the keys whose values the cell lacks, and those that it has, as after an earlier run."""
    others: list[Part] = []
    same: list[Part] = []
    singles = [found_of(one, now_ms) for one in singly(parts)]
    for at in range(0, len(singles), DUMPED_KEYS):
        for found, [payload] in writer.ask(b"DUMP", singles[at : at + DUMPED_KEYS], may_fail=True):
            (same if payload and _has_value(payload, found) else others).append(found)
    return others, same


def _has_value(payload: bytes, found: Entry | Compound) -> bool:
    with suppress(InputError):
        present = Dump(BytesIO(payload), "a DUMP").payload(version_of(payload), found.key, 0, found.database)
        if isinstance(found, Entry):
            return isinstance(present, Entry) and present.value == found.value
        return isinstance(present, Compound) and _digest(present) == _digest(found)
    return False


def _digest(found: Compound) -> object:
    timed = set()
    return found.type, digest_of_collection(found, lambda *field: timed.add(field), False), timed


class Conflicts:
    """Takes the values that can't return. Its methods raise CommandFailed, RedisError."""

    def __init__(self, file: Path | None = None, prefix: bytes | None = None) -> None:
        """They go to a new file of JSON lines, and to keys with that prefix."""
        self.keys: list[tuple[int, bytes]] = []  # a key that was deleted several times may come again
        self.file, self.prefix = file, prefix
        self.prefixed = 0  # values that the cell has under the prefix
        self.slots: set[int] | None = None  # those to which it can write; None: all
        self._counts = Counter[tuple[int, bytes]]()
        self._has_file = False
        if file is not None:
            refuse_existing(file)
            if not os.access(file.parent, os.W_OK | os.X_OK):
                raise CommandFailed(f"can't write {file}: {file.parent} is no directory in which this user may write")

    @property
    def unsaved(self) -> int:
        """The number of values that are neither in the file, nor under the prefix."""
        return 0 if self.file else len(self.keys) - self.prefixed

    def add(self, writer: Writer, parts: list[Part], now_ms: int, show: Show) -> None:
        self.keys += [(part.database, key) for part in parts for key in names_in(part)]
        if self.file is not None and parts and not writer.is_dry:
            self._save(self.file, lines_of(parts, Format.JSON))
        if self.prefix is not None and parts:
            renamed = [*self._renamed(self.prefix, parts)]
            if writer.is_dry:
                free, taken = missing_among(writer, renamed)
            else:
                written = writer.put(renamed, now_ms, show)
                free, taken = written.done, written.refused
            self.prefixed += len(free) + len(differing(writer, taken, now_ms)[1])

    def _renamed(self, prefix: bytes, parts: list[Part]) -> Iterator[Part]:
        for found in singly(parts):
            self._counts[found.database, found.key] += 1
            number = self._counts[found.database, found.key]
            key = prefix + b"%d:" % number * (number > 1) + found.key
            if self.slots is None or key_slot(key) in self.slots:
                yield found._replace(key=key)

    def _save(self, file: Path, lines: Iterable[bytes]) -> None:
        flags = os.O_WRONLY | os.O_APPEND | (0 if self._has_file else os.O_CREAT | os.O_EXCL)
        try:
            with open(os.open(file, flags, 0o600), "ab") as out:
                self._has_file = True
                write_through(out.fileno(), lines)
            sync(file.parent)
        except OSError as error:
            raise CommandFailed(f"{file}: {error.strerror}") from None


def missing_among(writer: Writer, parts: list[Part]) -> tuple[list[Part], list[Part]]:
    """Return the keys that the cell lacks, and those that it has."""
    missing: list[Part] = []
    present: list[Part] = []
    for part, versions in writer.ask(b"FPL.VERSION", parts):
        there, gone = sorted_out(part, versions)
        missing += gone
        present += there
    return missing, present
