"""What each word of a command is, by the syntax in the table of commands."""

from collections.abc import Sequence
from functools import cache
from itertools import takewhile

from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.rows import Command
from fastpaxos_live.spec.syntax import Argument, parse

TOKEN = Argument("", "pure-token")  # for the name of a command, and the names of its options
_COUNTS = ("numkeys", "numfields", "numids")


class _Mismatch(Exception):
    """The words don't fit the syntax."""


def command_of(words: Sequence[str]) -> Command | None:
    """Return the command or subcommand that these words begin with; None if a cell has none."""
    command = COMMANDS.get(words[0].lower())
    if command is None or not command.subcommands or len(words) < 2:
        return command
    return next((one for one in command.subcommands if one.name == f"{command.name}|{words[1].lower()}"), None)


def meanings(words: Sequence[str]) -> list[Argument] | None:
    """Return an argument of the syntax for each word; None if they don't fit. Options may have any order."""
    if (command := command_of(words)) is None or not command.fits(len(words)):
        return None
    reader = _Reader(words, 1 + command.name.count("|"))
    try:
        reader.sequence(_syntax(command.syntax), 0, frozenset())
    except _Mismatch:
        return None
    return reader.found if len(reader.found) == len(words) else None


_syntax = cache(parse)


@cache
def _openers(argument: Argument) -> frozenset[str]:
    # Returns the tokens with which an argument may begin.
    if argument.token:
        return frozenset([argument.token])
    leading = len(list(takewhile(lambda part: part.optional, argument.parts))) + 1
    return frozenset().union(*map(_openers, argument.parts[: None if argument.type == "oneof" else leading]))


@cache
def _needs_token(argument: Argument) -> bool:
    if argument.token or not argument.parts:
        return bool(argument.token)
    required = [part for part in argument.parts if not part.optional][: None if argument.type == "oneof" else 1]
    return all(map(_needs_token, required))


class _Reader:
    """Reads the words from left to right. `kept` of them stay for later arguments, which begin with `later`."""

    def __init__(self, words: Sequence[str], named: int) -> None:
        self.found = [TOKEN] * named
        self._words = words
        self._count: int | None = None  # of the next list, if a number has announced it

    def _next(self) -> str:
        return self._words[len(self.found)].upper() if self._left() else ""

    def _left(self) -> int:
        return len(self._words) - len(self.found)

    def sequence(self, arguments: Sequence[Argument], kept: int, later: frozenset[str]) -> None:
        at = 0
        while at < len(arguments):
            options = list(takewhile(lambda one: one.optional and _needs_token(one), arguments[at:]))
            rest = arguments[at + max(1, len(options)) :]
            after, tokens = kept + sum(one.least() for one in rest), later.union(*map(_openers, rest))
            if options:
                tokens = tokens.union(*map(_openers, options))
                while self._left() > after and (found := [one for one in options if self._next() in _openers(one)]):
                    self._repeated(found[0]._replace(optional=False), after, tokens)
            else:
                if arguments[at].multiple and rest and rest[0].multiple and self._count is None:
                    self._count = (self._left() - kept) // 2  # the keys and the ids of streams
                self._repeated(arguments[at], after, tokens)
            at += max(1, len(options))

    def _repeated(self, argument: Argument, kept: int, later: frozenset[str]) -> None:
        if argument.multiple and self._count is not None:
            count, self._count = self._count, None
            for _ in range(count):
                self._one(argument, kept, later)
            return
        if not argument.optional or (self._left() > kept and self._next() not in later):
            self._one(argument, kept, later)
        while argument.multiple and self._left() > kept and self._next() not in later:
            self._one(argument._replace(token="") if not argument.parts else argument, kept, later)

    def _one(self, argument: Argument, kept: int, later: frozenset[str]) -> None:
        if not self._left() or argument.token and self._next() != argument.token:
            raise _Mismatch
        self.found += [TOKEN] * bool(argument.token)
        if argument.type == "oneof":
            named = (part for part in argument.parts if self._next() in _openers(part))
            plain = (part for part in argument.parts if not _needs_token(part))
            if (part := next(named, None) or next(plain, None)) is None:
                raise _Mismatch
            self._one(part, kept, later)
        elif argument.parts:
            self.sequence(argument.parts, kept, later)
        elif argument.type != "pure-token":
            if not self._left() or argument.name in _COUNTS and not self._next().isdecimal():
                raise _Mismatch
            self._count = int(self._next()[:10]) if argument.name in _COUNTS else self._count
            self.found.append(argument)
