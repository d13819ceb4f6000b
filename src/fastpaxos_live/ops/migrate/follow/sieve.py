"""Takes the commands out of a step that the cell must not or cannot repeat.

A key is *stale* if the cell has missed a write to it. It gets no further ones until it has been copied again. A command
that needs a stale key, or one that is left out, makes the keys that it writes stale, too.

The result of STOREDIST is stale, too, since its last digits depend on the source's mathematical library. A stale key
that the cell can't take is deleted there. A position without room for all stale keys is not resumed.
"""

from collections.abc import Iterator
from dataclasses import replace

from ....disk.tools.dumps._dumps import words_in
from ....service.commands.introspection import keys_and_uses
from ....service.reply import CommandError
from ..entries import as_bulks
from ..selection import Selection
from .routing import DIVISIBLE, ONE_KEY, head_of
from .steps import MEASURING, Anew, Step, Words

Key = tuple[int, bytes]  # with its database at the source
Command = tuple[int, bytes]  # as in a step

REACH_FURTHER = {b"move", b"copy", b"sort"}  # to another database, or to keys that they don't name


def keys_of(words: Words, database: int) -> list[tuple[Key, bool]]:
    """Return the keys of a command, each with whether it is written; none if the cell lacks the command."""
    name, options = words[0].lower(), [word.lower() for word in words[3:7]]
    if name == b"move":
        return [((database, words[1]), True), ((int(words[2]), words[1]), True)]
    if name == b"copy" and b"db" in options:
        return [((database, words[1]), False), ((int(options[options.index(b"db") + 1]), words[2]), True)]
    try:
        return [((database, key), "RO" not in use.split()) for key, use in keys_and_uses(words)]
    except CommandError:
        return []


class Sieve:
    """The selection and the stale keys of one copy."""

    def __init__(self, selection: Selection) -> None:
        self.selection = selection
        self.stale: set[Key] = set()

    def give_up(self, words: Words, database: int) -> bool:
        """Let no command pass like this one, which has failed in a database of the cell. False: that can't be done."""
        origin = next((old for old, new in self.selection.databases.items() if new == database), database)
        before = len(self.stale)
        self._spoil(keys_of(words, origin))
        return len(self.stale) > before

    def sifted(self, step: Step) -> Step:
        """Return the step for the cell. Raises Anew."""
        if self._is_idle() and not step.notes & MEASURING:
            return step
        database = step.database
        kept = replace(step, database=self.selection.database_for(database) or 0, commands=[], ends=[])
        for command, end in zip(step.commands, step.ends, strict=True):
            name, first = head_of(command[1])
            database = int(first) if name == b"select" else database
            for each in self._in_place_of(command, name, (database, first)):
                kept.commands.append(each)
                kept.ends.append(end)
        return kept

    def _is_idle(self) -> bool:
        return self.selection.is_all and not self.stale

    def _is_current(self, key: Key) -> bool:
        return key not in self.stale and self.selection.has(*key)

    def _spoil(self, keys: list[tuple[Key, bool]]) -> None:
        self.stale.update(key for key, is_written in keys if is_written and self.selection.has(*key))

    def _in_place_of(self, command: Command, name: bytes, first: Key) -> Iterator[Command]:
        there = self.selection.database_for(first[0])
        if name == b"swapdb" and (self.stale or self.selection.databases):
            raise Anew("the source has swapped two databases")
        if name in (b"flushall", b"swapdb") or name == b"flushdb" and there is not None:
            yield command
        elif name == b"select" and there is not None:
            yield 2, as_bulks([b"SELECT", b"%d" % there])
        elif name in ONE_KEY and name not in REACH_FURTHER:
            yield from [command] * self._is_current(first)
        elif name not in (b"select", b"flushdb") and (words := self._of_several_keys(words_in(command[1]), first)):
            yield len(words), as_bulks(words)

    def _of_several_keys(self, words: Words, first: Key) -> Words:
        name, database = words[0].lower(), first[0]
        if size := DIVISIBLE.get(name):
            places = [at for at in range(1, len(words), size) if self._is_current((database, words[at]))]
            return [words[0], *(word for at in places for word in words[at : at + size])] if places else []
        if not (keys := keys_of(words, database)):  # such as a module's command, whose key usually comes first
            return words if self.selection.has(*first) else []
        is_exact = self._is_idle() or name not in REACH_FURTHER and all(self._is_current(key) for key, _ in keys)
        # The last digits of a distance depend on the source's library for trigonometry.
        if not is_exact or name in MEASURING and b"storedist" in map(bytes.lower, words):
            self._spoil(keys)
        return words if is_exact else []
