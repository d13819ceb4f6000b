"""A workload: which requests clients send, on which keys, and how many at a time (docs/measure/workloads.md)."""

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha1
from itertools import islice
from random import Random

from fastpaxos_live.request_keys import full_name
from fastpaxos_live.service.commands.introspection import has_key_patterns, keys_and_uses
from fastpaxos_live.service.reply import CommandError
from fastpaxos_live.spec.commands import COMMANDS

from . import generator
from .arguments import command_of, meanings
from .real import Counts
from .redis_benchmark import KEYS, VALUE_BYTES, Shape
from .sizes import parse_size

Words = tuple[str, ...]

KEY = "__key__"
DATA = "__data__"
NUMBER = "__rand_int__"
FIELDS = {
    KEY: generator.FIELD_KEY,
    "__other_key__": generator.FIELD_OTHER_KEY,
    NUMBER: generator.FIELD_NUMBER,
    "__new_key__": generator.FIELD_NEW_KEY,
    "__next_key__": generator.FIELD_NEXT_KEY,
    "__latest_key__": generator.FIELD_LATEST_KEY,
}
RANGED = re.compile(r"__(int|data):(\d{1,18}[A-Za-z]{0,3})(?:-(\d{1,18}[A-Za-z]{0,3}))?__")  # such as __int:1-60__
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
_HEAD_OF_INTEGER = generator.FIELD_HEAD_OF_INTEGER
_PLACEHOLDER = re.compile("|".join([RANGED.pattern, DATA, *FIELDS]))


@dataclass(frozen=True)
class Keyspace:
    """The keys that some requests share."""

    name: str  # "": those of the workload itself
    keys: int = KEYS
    zipf: float = 0.0
    fill: tuple[Words, ...] = ()
    scrambled: bool = False  # its keys are drawn as by YCSB's `zipfian`, in place of `zipf`


@dataclass(frozen=True)
class Request:
    """Commands that are sent together, and count as one request. All have the same KEY."""

    commands: tuple[Words, ...]
    weight: float = 1.0
    value_bytes: int | None = None  # None: that of the workload
    name: str = ""
    script: str = ""  # the source that its EVALSHA needs
    keyspace: str = ""
    new_keys: float = 0.0  # the share of its drawn keys that are new
    misses: float = 0.0  # ... and that nothing has written
    pipeline: int = 0  # requests in each pipeline that has it; 0: as many as the workload's shape has
    subscribers: int = 0  # connections that get each message of its PUBLISH

    @classmethod
    def of_script(cls, source: str, keys: Sequence[str], arguments: Sequence[str]) -> Request:
        """Return the request that runs a Lua script."""
        digest = sha1(os.fsencode(source)).hexdigest()
        return cls((("EVALSHA", digest, str(len(keys)), *keys, *arguments),), name="script", script=source)

    def __str__(self) -> str:
        return self.name or " + ".join(dict.fromkeys(full_name(words).upper() for words in self.commands))

    def channels(self) -> list[str]:
        """Return the channels to which it publishes."""
        return [words[1] for words in self.commands if words[0].lower() == "publish"]

    @property
    def may_block(self) -> bool:
        """Whether any of its commands may wait for data."""
        return any("blocking" in COMMANDS[words[0].lower()].flags.split() for words in self.commands)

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
    keyspaces: tuple[Keyspace, ...] = ()  # besides its own
    overlap: bool = False  # a client does not wait for its replies before it sends more
    scrambled: bool = False  # as in `Keyspace`
    real: Counts | None = None  # what the server counted while this was captured

    @property
    def may_write(self) -> bool:
        """Whether any request may enter the log."""
        return any(request.may_write for request in self.requests)

    @property
    def draws_keys(self) -> bool:
        """Whether `keys` and `zipf` make a difference to any request."""
        words = (word for one in self.requests if not one.keyspace for words in one.commands for word in words)
        return any(name in word for word in words for name in FIELDS)

    def depth_of(self, request: Request) -> int:
        """Return how many requests each pipeline with that one has."""
        return request.pipeline or self.shape.depth

    @property
    def depth_max(self) -> int:
        """The requests of its longest pipeline."""
        return max(map(self.depth_of, self.requests))

    @property
    def mean_depth(self) -> float:
        """The requests of a round trip, on average."""
        return 1 / self.round_trips()[0]

    @property
    def other_depths(self) -> str:
        """What follows its shape in a title, if some requests have their own depth: " (some x1, x50)"."""
        others = sorted(self.pipelines().keys() - {self.shape.depth})
        return f" (some {', '.join(f'x{depth}' for depth in others)})" * bool(others)

    def pipelines(self) -> dict[int, list[Request]]:
        """Return the requests that are drawn for the same pipelines, by the depth of those."""
        found: dict[int, list[Request]] = {}
        for request in self.requests:
            found.setdefault(self.depth_of(request), []).append(request)
        return found

    def round_trips(self) -> tuple[float, float]:
        """Return the round trips for each request: all of them, and those that may write."""
        total, every, writing = sum(one.weight for one in self.requests), 0.0, 0.0
        for depth, requests in self.pipelines().items():
            if weight := sum(one.weight for one in requests):
                read_share = sum(one.weight for one in requests if not one.may_write) / weight
                every += weight / total / depth
                writing += weight / total / depth * (1 - read_share**depth)
        return every, writing

    def all_keyspaces(self) -> dict[str, Keyspace]:
        """Return its own keys and the other keyspaces, by name."""
        own = Keyspace("", self.keys, self.zipf, self.fill, self.scrambled)
        return {one.name: one for one in (own, *self.keyspaces)}

    def without_data(self) -> Workload:
        """Return the same requests, without the commands that run before them."""
        return replace(self, setup=(), fill=(), keyspaces=tuple(replace(one, fill=()) for one in self.keyspaces))

    def size_of(self, request: Request) -> int:
        """Return the size of each DATA in a request."""
        return self.value_bytes if request.value_bytes is None else request.value_bytes

    def longest_bytes(self) -> int:
        """Return about the size of the longest request."""
        return max(_length(request.commands, self.size_of(request)) for request in self.requests)

    def pipeline_bytes(self) -> int:
        """Return about the size of the longest pipeline."""
        return max(self.depth_of(one) * _length(one.commands, self.size_of(one)) for one in self.requests)

    def written_bytes(self) -> int:
        """Return about the size of all its commands, each taken once."""
        first = [self.setup, *(one.fill for one in self.all_keyspaces().values())]
        requests = sum(_length(request.commands, self.size_of(request)) for request in self.requests)
        return requests + sum(_length(commands, self.value_bytes) for commands in first)

    def unconfined(self) -> list[str]:
        """Return the commands that may change more than the keys that they name, in upper case."""
        return self._names(lambda words: not _is_confined(words))

    def inflating(self) -> list[str]:
        """Return the commands that may store far more than they send, in upper case."""
        return self._names(_is_inflating)

    def _names(self, is_meant: Callable[[Words], bool]) -> list[str]:
        fills = (words for one in self.all_keyspaces().values() for words in one.fill)
        commands = [*self.setup, *fills, *(words for request in self.requests for words in request.commands)]
        return list(dict.fromkeys(full_name(words).upper() for words in commands if is_meant(words)))

    def below(self, prefix: str) -> Workload:
        """Return the same workload with that prefix before each key that it names."""

        def moved(commands: Sequence[Words]) -> tuple[Words, ...]:
            return tuple(_with_prefix(words, prefix) for words in commands)

        requests = tuple(replace(request, commands=moved(request.commands)) for request in self.requests)
        keyspaces = tuple(replace(one, fill=moved(one.fill)) for one in self.keyspaces)
        return replace(self, requests=requests, setup=moved(self.setup), fill=moved(self.fill), keyspaces=keyspaces)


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


def encode(commands: Sequence[Words], value_bytes: int, keys: int = 0) -> tuple[bytes, list[tuple[int, ...]]]:
    """Return commands in RESP with zeros for their FIELDS, and the fields as `generator.fields_of` takes them.

    An argument with a range lacks its head, since its length varies. With `keys`, a NUMBER that a command would refuse
    for its zeros becomes such a range.
    """
    text, fields = bytearray(), []
    for words in commands:
        text += b"*%d\r\n" % len(words)
        for word in _with_integers(words, keys) if keys else words:
            body, own = _argument(word, value_bytes)
            if varying := next((field for field in own if len(field) > 2), None):
                head = generator.FIELD_HEAD_OF_DATA if varying[1] == generator.FIELD_DATA else _HEAD_OF_INTEGER
                fields.append((len(text), head, *varying[2:], len(body)))
            else:
                text += b"$%d\r\n" % len(body)
            fields += [(len(text) + at, *rest) for at, *rest in own]
            text += body + b"\r\n"
    return bytes(text), fields


def rendered(text: bytes, fields: Sequence[tuple[int, ...]], key: int, keys: int, random: Random) -> bytes:
    """Return the result of `encode` with that key, and with random values in the fields that vary."""
    parts, copied, drawn = [], 0, b""
    for at, meaning, *more in fields:
        parts.append(text[copied:at])
        copied = at
        if meaning in (generator.FIELD_INTEGER, generator.FIELD_DATA):
            parts.append(drawn)
        elif more:
            number = random.randint(more[0], more[1])
            drawn = b"%d" % number if meaning == _HEAD_OF_INTEGER else b"x" * number
            parts.append(b"$%d\r\n" % (more[2] + len(drawn)))
        else:
            is_drawn = meaning in (generator.FIELD_OTHER_KEY, generator.FIELD_NUMBER)
            parts.append(b"%012d" % (random.randrange(keys) if is_drawn else key))
            copied += DIGITS
    return b"".join([*parts, text[copied:]])


def range_of(placeholder: re.Match[str]) -> tuple[int, int]:
    """Return the ends of a match of RANGED. Raises ValueError."""
    parse = int if placeholder[1] == "int" else parse_size
    return parse(placeholder[2]), parse(placeholder[3] or placeholder[2])


def first_key(commands: Sequence[Words]) -> str:
    """Return the first key that these commands name, with its FIELDS; "" if they name none."""
    return next((words[at] for words in commands for at in _key_positions(words)), "")


def channel_pattern(channel: str) -> str:
    """Return the pattern for PSUBSCRIBE of a channel with placeholders; "" for any other."""
    literal = re.sub(r"[][*?\\]", r"\\\g<0>", channel) if _PLACEHOLDER.search(channel) else ""
    return _PLACEHOLDER.sub(lambda found: "[0-9]" * DIGITS if found[0] in FIELDS else "*", literal)


def _argument(word: str, value_bytes: int) -> tuple[bytes, list[tuple[int, ...]]]:
    body, fields, copied = b"", [], 0
    for found in _PLACEHOLDER.finditer(word):
        body, copied = body + os.fsencode(word[copied : found.start()]), found.end()
        low, high = range_of(found) if found[1] else (value_bytes, value_bytes)
        if found[0] in FIELDS:
            fields.append((len(body), FIELDS[found[0]]))
            body += b"0" * DIGITS
        elif low == high:
            body += b"%d" % low if found[1] == "int" else b"x" * low
        else:
            meaning = generator.FIELD_INTEGER if found[1] == "int" else generator.FIELD_DATA
            fields.append((len(body), meaning, low, high))
    return body + os.fsencode(word[copied:]), fields


def _with_integers(words: Words, keys: int) -> Words:
    if NUMBER not in words or (found := meanings(words)) is None:
        return words
    integer = f"__int:1-{max(1, keys - 1)}__"  # 0 is no time to live
    return tuple(
        integer if word == NUMBER and one.type == "integer" else word for word, one in zip(words, found, strict=True)
    )


def _length(commands: Sequence[Words], value_bytes: int) -> int:
    every = [word for words in commands for word in words]
    ranged = sum(range_of(found)[1] for word in every for found in RANGED.finditer(word) if found[1] == "data")
    return ranged + sum(len(word) + 16 + word.count(DATA) * value_bytes for word in every)


def _is_write(words: Words) -> bool:
    command, name = COMMANDS[words[0].lower()], full_name(words).replace(" ", "|")
    return any("write" in one.flags.split() for one in (command, *command.subcommands) if one.name == name)


def _is_writing_script(name: str) -> bool:
    return name in SCRIPTS and not name.endswith("_ro")


def _key_positions(words: Words) -> list[int]:
    command = command_of(words)
    if command and command.keys[0] and not command.has_movable_keys() and command.key_flags != "not_key":
        return [*command.key_positions(len(words))] if command.fits(len(words)) else []
    sample = [os.fsencode(_PLACEHOLDER.sub("1", word)) for word in words]
    keys = _keys_of(sample)
    # An argument is a key if COMMAND GETKEYS would show a change of it. All are tried at once, unless that fails since
    # a count or an option looks like a key.
    marks = {at: b"%b%d" % (_MARK.encode(), at) for at in range(1, len(words)) if sample[at] in keys}
    if shown := _keys_of([marks.get(at, word) for at, word in enumerate(sample)]):
        return [at for at, mark in marks.items() if mark in shown]
    if found := meanings([*map(os.fsdecode, sample)]):
        return [at for at in marks if found[at].type == "key"]
    return [at for at, mark in islice(marks.items(), 64) if mark in _keys_of([*sample[:at], mark, *sample[at + 1 :]])]


def _keys_of(request: list[bytes]) -> set[bytes]:
    try:
        return {key for key, _ in keys_and_uses(request)}
    except CommandError:
        return set()


def _with_prefix(words: Words, prefix: str) -> Words:
    keys = set(_key_positions(words))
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
