"""Divides a step among the cells of a cluster.

Each cell gets each step: the commands of its slots, which may be none, with every SELECT and flush. MSET, DEL and
UNLINK become one command for each slot. Any other command without exactly one slot stops the copy before a cell has got
its step.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence

from ....codec.slots import key_slot
from ....disk.tools.dumps._dumps import words_in
from ....service.commands.introspection import keys_and_uses
from ....service.lookup import lookup
from ....service.reply import CommandError
from ....spec.commands import COMMANDS
from ..entries import as_bulks
from .load import MEMBER_WORDS
from .steps import Step, Stopped, Words

TO_ALL = {b"select", b"flushall", b"flushdb"}
DIVISIBLE = {b"mset": 2, b"del": 1, b"unlink": 1}  # the words for each key. No key's result depends on another
ONE_KEY = {
    name.encode() for name, command in COMMANDS.items() if command.keys == (1, 1, 1) and not command.has_movable_keys()}


def divided(step: Step, owners: Sequence[int], applied: Sequence[int]) -> list[Step]:
    """Return each cell's part. Raises CommandFailed for a command that a cluster can't execute.

    `owners` has the index of a cell for each slot, and `applied` for each cell the bytes of the step that it has had.
    """
    parts = [Step(step.database, size=step.size, notes=step.notes) for _ in applied]
    firsts = [bisect_right(step.ends, size) for size in applied]
    for number, command in enumerate(step.commands):
        name, key = head_of(command[1])
        if name in TO_ALL:
            for part, first in zip(parts, firsts, strict=True):
                if number >= first or name == b"select":
                    part.commands.append(command)
            continue
        is_simple = name in ONE_KEY or command[0] - 1 == DIVISIBLE.get(name)
        for slot, piece in [(key_slot(key), command)] if is_simple else _by_slot(name, command):
            if number >= firsts[owners[slot]]:
                parts[owners[slot]].commands.append(piece)
    return parts


def head_of(bulks: bytes) -> tuple[bytes, bytes]:
    """Return the name and the first argument of a command, without a copy of its values."""
    start = bulks.index(b"\n") + 1
    end = start + int(bulks[1:start])
    if not (second := bulks.find(b"\n", end + 2) + 1):
        return bulks[start:end].lower(), b""
    return bulks[start:end].lower(), bulks[second : second + int(bulks[end + 3 : second])]


def _by_slot(name: bytes, command: tuple[int, bytes]) -> Iterator[tuple[int, tuple[int, bytes]]]:
    words = words_in(command[1])
    if name not in DIVISIBLE:
        yield _slot_of(words), command
        return
    groups: dict[int, Words] = {}
    for at in range(1, len(words), DIVISIBLE[name]):
        groups.setdefault(key_slot(words[at]), []).extend(words[at : at + DIVISIBLE[name]])
    for slot, group in groups.items():
        for at in range(0, len(group), MEMBER_WORDS):  # so that each fits into a script
            piece = [words[0], *group[at : at + MEMBER_WORDS]]
            yield slot, (len(piece), as_bulks(piece))


def _slot_of(words: Words) -> int:
    try:
        slots = {key_slot(key) for key, _ in keys_and_uses(words)}
    except CommandError:
        slots = set()
    if len(slots) == 1:
        return slots.pop()
    if lookup(words[0]) is None:
        raise Stopped(words, "the cell lacks this command")
    cause = "its keys are in several slots" if slots else "it belongs to no slot"
    raise Stopped(words, f"{cause}, so a cluster can't execute it")
