"""Turns the dump of a master into steps."""

from collections.abc import Iterable, Iterator
from io import BufferedReader, RawIOBase
from typing import Any

from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import to_commands
from ..batch import Batch
from ..compound import Compound
from ..compound_requests import ADDS, Adds, requests_of
from ..entries import as_bulks, request_of
from ..read.dump import Dump
from ..read.tally import Tally
from ..write.target import Packed, packed
from .link import PART_BYTES, Spool
from .steps import SCRIPT_WORDS_MAX, Step, Words

STEP_COMMANDS = 1000
STEP_BYTES = 256 << 10
MEMBER_WORDS = 4000  # of one command; even, since some members are pairs


class _File(RawIOBase):
    """A spool that is complete, for a buffer of PART_BYTES."""

    def __init__(self, spool: Spool) -> None:
        self._spool, self._rest = spool, b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._rest or self._spool.read()
        size = min(len(data), len(buffer))
        buffer[:size], self._rest = data[:size], data[size:]
        return size


def batches_in(dump: Spool, label: str, tally: Tally) -> Iterator[Batch | Entry | Compound]:
    """Yield the selected keys that the cell takes, and count the others. Raises InputError, CommandFailed."""
    return tally.admitted(tally.selected(Dump(BufferedReader(_File(dump), PART_BYTES), label).batches()))


def steps_of(keys: Iterable[Batch | Entry | Compound], longest: int) -> Iterator[Step]:
    """Yield the steps that write keys to a cell that lacks them."""
    step = Step()
    for found in keys:
        for part in [found] if isinstance(found, Batch) else _commands(packed(found, longest)):
            if isinstance(part, list):
                commands, size = [(len(part), bulks := as_bulks(part))], len(bulks)
            else:  # it is no larger than about a step
                commands, size = to_commands(part) if isinstance(part, Batch) else part.commands, part.size
            is_full = len(step.commands) + len(commands) > STEP_COMMANDS or step.size + size > STEP_BYTES
            if is_full or step.database != found.database or step.is_wide or commands[0][0] > SCRIPT_WORDS_MAX:
                yield step
                step = Step(found.database)
            step.commands += commands
            step.size += size
    yield step


def _commands(found: Entry | Packed | Compound) -> Iterator[Words | Adds]:
    if isinstance(found, Entry):
        yield request_of(found)
    elif isinstance(found, Packed):
        yield [b"RESTORE", found.key, b"%d" % found.deadline, found.value, b"REPLACE", b"ABSTTL"]
    else:
        for words in requests_of(found.key, found.type, found.items):
            if isinstance(words, list) and words[0] in ADDS.values():
                yield from ([*words[:2], *words[at : at + MEMBER_WORDS]] for at in range(2, len(words), MEMBER_WORDS))
            else:
                yield words
        if found.deadline:
            yield [b"PEXPIREAT", found.key, b"%d" % found.deadline]
