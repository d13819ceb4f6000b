"""Where a request has its key, by which a client finds its cell in a cluster. The cell names any mistake."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from .spec.commands import COMMANDS
from .spec.syntax import keys_of

_FIRST_KEYS = {  # by name, as `full_name` returns it: the position, or 0
    one.name.replace("|", " "): keys_of(one.syntax)[0] if "movablekeys" in one.flags else one.keys[0]
    for command in COMMANDS.values() for one in (command, *command.subcommands)}
_CONTAINERS = {name for name, command in COMMANDS.items() if command.subcommands}
_SCRIPTS = {name for name, command in COMMANDS.items() if "no_mandatory_keys" in command.flags.split()}
_TEST_WORDS = {"absent": 3, "present": 3, "value": 5, "version": 5, "epoch": 4}  # in a MultiOp, with IF
READ_OPTIONS = {b"GROUP": 2, b"COUNT": 1, b"BLOCK": 1, b"CLAIM": 1, b"NOACK": 0}  # of XREAD and XREADGROUP: arguments


def text_of(word: Any) -> str:
    """Return an argument as text."""
    if type(word) is str:
        return word
    return bytes(word).decode(errors="replace") if isinstance(word, bytes | bytearray | memoryview) else str(word)


def full_name(words: Sequence[Any]) -> str:
    """Return the name of a request's command in lower case, with its subcommand."""
    name = text_of(words[0]).lower()
    return f"{name} {text_of(words[1]).lower()}" if name in _CONTAINERS and len(words) > 1 else name


def parts(words: Sequence[Any]) -> Iterator[Sequence[Any]]:
    """Yield the commands of a MultiOp, with EXISTS for each test of a key; or any other request itself."""
    if full_name(words) != "fpl.multiop":
        yield words
        return
    at, end = 1, len(words)
    with suppress(LookupError, ValueError):
        while at < end:
            if text_of(words[at]).lower() == "if":
                subject = text_of(words[at + 1]).lower()
                if subject != "epoch":
                    yield "EXISTS", words[at + 2]
                at += _TEST_WORDS[subject]
            elif 0 < (count := _number(words[at + 1])) <= end - at - 2:
                yield words[at + 2 : at + 2 + count]
                at += 2 + count
            else:
                return


def _number(word: Any) -> int:
    return word if type(word) is int else int(text_of(word))


def first_key(words: Sequence[Any]) -> Any:
    """Return the first key or shard channel of a request, or None."""
    for part in parts(words):
        with suppress(IndexError, ValueError):
            if at := _position(part):
                return part[at]
    return None


def read_options(words: Sequence[Any]) -> dict[bytes, int]:
    """Return the position after each option of XREAD or XREADGROUP, up to STREAMS. Raises IndexError without that."""
    found: dict[bytes, int] = {}
    at = 1
    while b"STREAMS" not in found:
        option = text_of(words[at]).encode(errors="replace").upper()
        found[option] = at + 1
        at += 1 + READ_OPTIONS.get(option, 0)  # a group or consumer may have the name of an option
    return found


def _position(words: Sequence[Any]) -> int:
    name = full_name(words)
    if name in ("xread", "xreadgroup"):
        return read_options(words)[b"STREAMS"]
    return 0 if name in _SCRIPTS and int(text_of(words[2])) < 1 else _FIRST_KEYS.get(name, 0)
