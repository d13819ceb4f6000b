"""The arguments of a command, parsed from a line as manuals print it: `key value [NX|XX] [EX seconds|PX milliseconds]`.

Words in capitals are literal. `[...]` is optional, `<...>` only groups, `|` separates alternatives, and `...` after an
argument or a group allows more of it. A group may begin with its name: `[condition=NX|XX]`. An argument may end with
its type, if the name does not say it: `source:key`. The signs `= ~ * $` are literal, too.
"""

import re
from itertools import takewhile
from typing import NamedTuple

_PIECES = re.compile(r"\.\.\.|[\[\]<>|]|[^\s\[\]<>|.=]+=?|=")
_CLOSED = {"[": "]", "<": ">"}
_SIGNS = {"=": "equal", "~": "approximately", "*": "auto_id", "$": "new_id"}  # with their names

INTEGERS = set(
    "bit clientid decrement end increment index milliseconds numreplicas offset protover seconds start timeout".split()
)


class Argument(NamedTuple):
    """One argument.

    `type` is Redis's word: key, string, integer, unix-time, pattern, pure-token, oneof or block. The last two have
    `parts`.
    """

    name: str
    type: str
    token: str = ""  # the word before it
    optional: bool = False
    multiple: bool = False
    parts: tuple[Argument, ...] = ()

    def least(self) -> int:
        """Return the smallest number of words that it takes."""
        if self.optional:
            return 0
        words = [part.least() for part in self.parts]
        if self.type == "oneof":
            inner = max(min(words), 1)  # also if the alternatives may be left out one by one
        else:
            inner = sum(words) if words else self.type != "pure-token"
        return inner + (self.token != "")


def parse(line: str) -> tuple[Argument, ...]:
    """Return the arguments that the line names. Raise ValueError if its brackets do not match."""
    pieces = _PIECES.findall(line)
    found = _sequence(pieces)
    if pieces:
        raise ValueError(f"{line!r}: {pieces[0]!r} closes nothing")
    return found


def arity_of(line: str, words: int) -> int:
    """Return the arity as Redis counts it: the `words` of the name and all arguments; negative: at least that many."""
    found = parse(line)
    least = words + sum(argument.least() for argument in found)
    return -least if any(_varies(argument) for argument in found) else least


def keys_of(line: str, words: int = 1) -> tuple[int, int, int]:
    """Return the positions of keys: first, last (-1: the last argument) and step; (0, 0, 0) if there are no keys.

    They are counted from the name, which has that many `words`.
    """
    found = parse(line)
    for at, argument in enumerate(found, words):
        if argument.type == "key":
            more = list(takewhile(_is_listed_key, found[at - words + 1 :]))
            after = sum(one.least() for one in found[at - words + 1 + len(more) :])
            return at, -1 - after if (argument, *more)[-1].multiple else at + len(more), 1
        if argument.parts and argument.parts[0].type == "key":
            return at, -1, len(argument.parts)
    return 0, 0, 0


def _is_listed_key(argument: Argument) -> bool:
    return argument.type == "key" and not argument.token


def _varies(argument: Argument) -> bool:
    return argument.optional or argument.multiple or any(map(_varies, argument.parts))


def _sequence(pieces: list[str]) -> tuple[Argument, ...]:
    found: list[Argument] = []
    token = ""
    while pieces and pieces[0] not in ("]", ">", "|"):
        piece = pieces.pop(0)
        if piece == "...":
            found[-1] = found[-1]._replace(multiple=True)
            continue
        if piece.isupper():
            if token:
                found.append(Argument(token.lower(), "pure-token", token))
            token = piece
            continue
        made = _group(pieces, piece) if piece in _CLOSED else _argument(piece)
        if token and made.optional:
            found.append(Argument(token.lower(), "pure-token", token))
            token = ""
        found.append(made._replace(token=token) if token else made)
        token = ""
    if token:
        found.append(Argument(token.lower(), "pure-token", token))
    return tuple(found)


def _group(pieces: list[str], opening: str) -> Argument:
    name = pieces.pop(0).removesuffix("=") if pieces and pieces[0].endswith("=") else ""
    choices = [_sequence(pieces)]
    while pieces and pieces[0] == "|":
        del pieces[0]
        choices.append(_sequence(pieces))
    if not pieces or pieces.pop(0) != _CLOSED[opening]:
        raise ValueError(f"a {opening!r} is not closed")
    if len(choices) > 1:
        parts = tuple(_one(choice) for choice in choices)
        made = Argument(name or _joined(parts), "oneof", parts=parts)
    elif name and len(choices[0]) == 1 and choices[0][0].type == "pure-token":
        made = choices[0][0]._replace(name=name)
    else:
        made = _block(name, choices[0]) if name else _one(choices[0])
    return made._replace(optional=True) if opening == "[" else made


def _argument(piece: str) -> Argument:
    if piece in _SIGNS:
        return Argument(_SIGNS[piece], "pure-token", piece)
    name, _, type = piece.rpartition(":")
    return Argument(name, type) if name else Argument(piece, _type(piece))


def _one(found: tuple[Argument, ...]) -> Argument:
    return found[0] if len(found) == 1 else _block(_joined(found), found)


def _block(name: str, found: tuple[Argument, ...]) -> Argument:
    first = found[0]
    if first.token and first.type != "pure-token" and not first.optional:  # it comes before all of them
        return Argument(name, "block", first.token, parts=(first._replace(token=""), *found[1:]))
    return Argument(name, "block", parts=found)


def _joined(found: tuple[Argument, ...]) -> str:
    return "_".join(one.name for one in found)


def _type(name: str) -> str:
    if name in ("key", "pattern"):
        return name
    if name.startswith("unix-time"):
        return "unix-time"
    return "integer" if name.replace("-", "") in INTEGERS else "string"
