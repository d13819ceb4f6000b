"""A workload: which requests clients send, on which keys, and how many at a time (docs/measure/workloads.md)."""

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha1

from fastpaxos_live._keys import full_name
from fastpaxos_live.service.commands.introspection import has_key_patterns, keys_and_uses
from fastpaxos_live.service.reply import CommandError
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.testing import request as encoded

from .generator import FIELD_KEY, FIELD_NUMBER, FIELD_OTHER_KEY
from .redis_benchmark import KEYS, VALUE_BYTES, Shape

Words = tuple[str, ...]

KEY = "__key__"
DATA = "__data__"
FIELDS = {KEY: FIELD_KEY, "__other_key__": FIELD_OTHER_KEY, "__rand_int__": FIELD_NUMBER}
DIGITS = 12  # that take the place of each of FIELDS
FILLED_BYTES_MAX = 1 << 30
KEY_BYTES = 64  # that a store needs for a key besides its value

SCRIPTS = frozenset(name for name, command in COMMANDS.items() if "no_mandatory_keys" in command.flags.split())
# These have no keys, and change nothing but their connection's transaction.
_HARMLESS = frozenset("ping echo time multi exec discard unwatch wait waitaof dbsize scan info role".split())
# These write at an offset, or copy what is there, as do those that end in "store".
_INFLATING = frozenset("setrange setbit bitfield bitop copy pfmerge".split())
_MAY_STORE = frozenset(("sort", "georadius", "georadiusbymember"))
_MARK = "mark:"


@dataclass(frozen=True)
class Request:
    """Commands that are sent together, and count as one request. All have the same KEY."""

    commands: tuple[Words, ...]
    weight: float = 1.0
    value_bytes: int | None = None  # None: that of the workload
    name: str = ""
    script: str = ""  # the source that its EVALSHA needs

    @classmethod
    def of_script(cls, source: str, keys: Sequence[str], arguments: Sequence[str]) -> "Request":
        """Return the request that runs a Lua script."""
        digest = sha1(os.fsencode(source)).hexdigest()
        return cls((("EVALSHA", digest, str(len(keys)), *keys, *arguments),), name="script", script=source)

    def __str__(self) -> str:
        return self.name or " + ".join(dict.fromkeys(full_name(words).upper() for words in self.commands))

    @property
    def may_write(self) -> bool:
        """Whether any of its commands may enter the log."""
        return any(_is_write(words) or _is_writing_script(words[0].lower()) for words in self.commands)


@dataclass(frozen=True)
class Workload:
    """The requests of clients, and the data that must exist before them."""

    requests: tuple[Request, ...]
    name: str = ""  # "": it has the plain SETs and GETs of `plain`
    shape: Shape = Shape(50, 1)
    rate: float = 0.0  # requests a second that are offered; 0: as many as the server answers
    threads: int = 1
    keys: int = KEYS
    zipf: float = 0.0  # the nth key has a probability in proportion to n ** -zipf
    value_bytes: int = VALUE_BYTES
    setup: tuple[Words, ...] = ()  # commands that run once
    fill: tuple[Words, ...] = ()  # commands that run once for each key, after those

    @property
    def may_write(self) -> bool:
        """Whether any request may enter the log."""
        return any(request.may_write for request in self.requests)

    @property
    def draws_keys(self) -> bool:
        """Whether `keys` and `zipf` make a difference to any request."""
        return any(name in word for one in self.requests for words in one.commands for word in words for name in FIELDS)

    def size_of(self, request: Request) -> int:
        """Return the size of each DATA in a request."""
        return self.value_bytes if request.value_bytes is None else request.value_bytes

    def longest_bytes(self) -> int:
        """Return about the size of the longest request."""
        return max(_length(request.commands, self.size_of(request)) for request in self.requests)

    def unconfined(self) -> list[str]:
        """Return the commands that may change more than the keys that they name, in upper case."""
        return self._names(lambda words: not _is_confined(words))

    def inflating(self) -> list[str]:
        """Return the commands that may store far more than they send, in upper case."""
        return self._names(_is_inflating)

    def _names(self, is_meant: Callable[[Words], bool]) -> list[str]:
        commands = [*self.setup, *self.fill, *(words for request in self.requests for words in request.commands)]
        return list(dict.fromkeys(full_name(words).upper() for words in commands if is_meant(words)))

    def below(self, prefix: str) -> "Workload":
        """Return the same workload with that prefix before each key that it names."""

        def moved(commands: Sequence[Words]) -> tuple[Words, ...]:
            return tuple(_with_prefix(words, prefix) for words in commands)

        requests = tuple(replace(request, commands=moved(request.commands)) for request in self.requests)
        return replace(self, requests=requests, setup=moved(self.setup), fill=moved(self.fill))


def plain(read_share: float = 0.0) -> Workload:
    """Return SETs and GETs on the keys of redis-benchmark."""
    key = f"key:{KEY}"
    requests = Request((("SET", key, DATA),), 1 - read_share), Request((("GET", key),), read_share)
    return Workload(tuple(request for request in requests if request.weight))


def filled(workload: Workload) -> Workload:
    """Return the workload of `plain` with a fill for the keys that it reads, unless they would take too much memory."""
    get = plain(1).requests[0].commands
    reads_plainly = any(one.commands == get for one in workload.requests) and not (workload.setup or workload.fill)
    fits = workload.keys * (workload.value_bytes + KEY_BYTES) <= FILLED_BYTES_MAX
    return replace(workload, fill=plain().requests[0].commands) if reads_plainly and fits else workload


def encode(commands: Sequence[Words], value_bytes: int) -> tuple[bytes, list[tuple[int, int]]]:
    """Return commands in RESP with zeros for their FIELDS, and the offset and the meaning of each field."""
    # Marks that have the length of the digits, and that no text of a file has.
    marks = {name: b"\xff\0field %d\0\xff\0" % meaning for name, meaning in FIELDS.items()}
    text = b"".join(encoded(*(_filled(word, marks, value_bytes) for word in words)) for words in commands)
    fields = [(at, FIELDS[name]) for name, mark in marks.items() for at in _places(text, mark)]
    for mark in marks.values():
        text = text.replace(mark, b"0" * DIGITS)
    return text, sorted(fields)


def first_key(commands: Sequence[Words]) -> str:
    """Return the first key that these commands name, with its FIELDS; "" if they name none."""
    return next((words[at] for words in commands for at in _key_positions(words)), "")


def _filled(word: str, marks: dict[str, bytes], value_bytes: int) -> bytes:
    data = os.fsencode(word)
    for name, mark in marks.items():
        data = data.replace(name.encode(), mark)
    return data.replace(DATA.encode(), b"x" * value_bytes) if DATA in word else data


def _places(text: bytes, mark: bytes) -> Iterator[int]:
    at = text.find(mark)
    while at >= 0:
        yield at
        at = text.find(mark, at + len(mark))


def _length(commands: Sequence[Words], value_bytes: int) -> int:
    return sum(len(word) + 16 + word.count(DATA) * value_bytes for words in commands for word in words)


def _is_write(words: Words) -> bool:
    command, name = COMMANDS[words[0].lower()], full_name(words).replace(" ", "|")
    return any("write" in one.flags.split() for one in (command, *command.subcommands) if one.name == name)


def _is_writing_script(name: str) -> bool:
    return name in SCRIPTS and not name.endswith("_ro")


def _key_positions(words: Words) -> list[int]:
    # An argument is a key if COMMAND GETKEYS would show a change of it.
    marks = dict.fromkeys(FIELDS, b"1" * DIGITS)
    sample = [_filled(word, marks, 1) for word in words]
    found = []
    for at in range(1, len(words)):
        marked = _MARK.encode() + sample[at]
        try:
            keys = keys_and_uses([*sample[:at], marked, *sample[at + 1 :]])
        except CommandError:
            continue
        if any(key == marked for key, _ in keys):
            found.append(at)
    return found


def _with_prefix(words: Words, prefix: str) -> Words:
    keys = _key_positions(words)
    return tuple(prefix + word if at in keys else word for at, word in enumerate(words))


def _is_inflating(words: Words) -> bool:
    name = words[0].lower()
    has_destination = name in _MAY_STORE and any(word.upper() in ("STORE", "STOREDIST") for word in words[2:])
    return name in _INFLATING or name.endswith("store") or has_destination


def _is_confined(words: Words) -> bool:
    name = words[0].lower()
    if name in _HARMLESS:
        return True
    options = {word.upper() for word in words[2:]}
    leaves_database = name == "move" or (name == "copy" and "DB" in options)
    has_patterns = has_key_patterns(COMMANDS[name]) and not options.isdisjoint(("BY", "GET"))
    is_opaque = name in SCRIPTS or name.startswith("fpl.") or name == "migrate"
    return bool(_key_positions(words)) and not (leaves_database or has_patterns or is_opaque)
