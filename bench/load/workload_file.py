"""Reads a workload from a TOML file, or from a preset. Each error names the file, the line and the cause."""

import os
import re
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, TypeVar

from msgspec import Meta, Struct, structs

from fastpaxos_live.reference.commands.parse import Unbalanced, split
from fastpaxos_live.request_keys import full_name
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.text import InputError, did_you_mean, escape, quoted, read_text
from fastpaxos_live.text.toml import convert, explain, read_toml

from . import ycsb
from .generator import KINDS_MAX
from .presets import PRESETS
from .real import Counts
from .redis_benchmark import KEYS, VALUE_BYTES, Shape
from .sizes import parse_size
from .workload import DATA, FIELDS, RANGED, Keyspace, Request, Words, Workload, range_of

FILE_BYTES_MAX = 1 << 20
VALUE_BYTES_MAX = 32 << 20
KEYS_MAX = 10**12
ZIPF_KEYS_MAX = 10**8  # the table of a skewed distribution is computed from all keys
THREADS_MAX = 256
CLIENTS_MAX = 10_000
SUBSCRIBERS_MAX = 500
SCALED_CLIENTS_MAX = 1000  # further ones would mostly burden the machine that the load shares with the cell
WORDS_MAX = 1 << 20  # that the repetitions of a file may make
NTH = "__nth__"
_TIMES = re.compile(r"__times:(\d{1,9})__")
# Such as __key_, _key_, __key2__, ${key} or <key>. A hash tag such as {key} is meant as it is.
_NAMES = r"(?:(?:other|new|next|latest)[_-]?)?key|data|rand[_-]?int|int"
_LIKE_PLACEHOLDER = re.compile(
    rf"__(?:{_NAMES})(?![a-z])\w{{0,20}}|(?<![a-z0-9])_?(?:{_NAMES})__|(?<![a-z0-9])_(?:{_NAMES})_(?![a-z0-9])"
    rf"|(?:\$\{{|<|\{{\{{)(?:{_NAMES})[}}>]|__[a-z0-9][\w:-]{{0,40}}?__",
    re.IGNORECASE,
)

# After these, a connection no longer gets one reply in RESP2 for each command, or has another database or user.
_UNFIT = frozenset(
    "subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe monitor sync psync replconf quit reset "
    "hello auth select shutdown".split()
) | {"client reply", "client tracking"}
_BY_FULL_NAME = {one.name.replace("|", " "): one for each in COMMANDS.values() for one in (each, *each.subcommands)}

S = TypeVar("S", bound=Struct)


def _number(least: float, most: float) -> Meta:
    return Meta(ge=least, le=most, extra={"expected": f"a number from {least:g} to {most:g} without quotes"})


_Size = Annotated[int, Meta(ge=0, le=VALUE_BYTES_MAX)]
_Texts = Annotated[str | list[str], Meta(extra={"expected": 'text in quotes, or a list such as ["a", "b"]'})]
_Arguments = Annotated[str | list[str | int], Meta(extra={"expected": 'a list such as ["a", "100"]'})]


class _Top(Struct):
    clients: Annotated[int, Meta(ge=1, le=CLIENTS_MAX)] = 50
    pipeline: Annotated[int, Meta(ge=1, le=CLIENTS_MAX)] = 1
    rate: Annotated[float, _number(0, 1e9)] = 0.0
    threads: Annotated[int, Meta(ge=1, le=THREADS_MAX)] = 1
    keys: Annotated[int, Meta(ge=1, le=KEYS_MAX)] = KEYS
    zipf: Annotated[float, _number(0, 10)] = 0.0
    value_bytes: _Size = VALUE_BYTES
    setup: _Texts = []
    fill: _Texts = []
    overlap: bool = False
    scrambled: bool = False
    scale_clients: bool = False


_ONLY_ON_TOP = {*_Top.__struct_fields__, "depth", "load"} - {"value_bytes", "pipeline"}


class _Keyspace(Struct):
    keys: Annotated[int, Meta(ge=1, le=KEYS_MAX)] = KEYS
    zipf: Annotated[float, _number(0, 10)] = 0.0
    fill: _Texts = []


class _Request(Struct):
    command: _Texts = []
    script: str = ""
    script_keys: _Arguments = []
    script_args: _Arguments = []
    weight: Annotated[float, _number(0, 1e9)] = 1.0
    value_bytes: _Size | None = None
    name: str = ""
    keyspace: str = ""
    new_keys: Annotated[float, _number(0, 1)] = 0.0
    misses: Annotated[float, _number(0, 1)] = 0.0
    pipeline: Annotated[int, Meta(ge=1, le=CLIENTS_MAX)] = 0
    subscribers: Annotated[int, Meta(ge=0, le=SUBSCRIBERS_MAX)] = 0


_Count = Annotated[int, Meta(ge=0, le=10**18)] | None
_Growth = Annotated[int, Meta(ge=-(10**18), le=10**18)] | None


class _Real(Struct):
    seconds: Annotated[float, _number(0.001, 1e9)] = 1.0
    requests: Annotated[int, Meta(ge=1, le=10**18)] = 1
    commands: _Count = None
    bytes_in: _Count = None
    bytes_out: _Count = None
    hits: _Count = None
    misses: _Count = None
    added_keys: _Growth = None
    added_bytes: _Growth = None
    round_trips: _Count = None
    writing_trips: _Count = None
    expired_keys: _Count = None


def read(
    name: str, say: Callable[[str], None] = lambda text: None, options: Mapping[str, float] | None = None
) -> Workload:
    """Return the workload in a file, or else the preset of that name. Raises InputError.

    The file may also be one of YCSB. `say` gets a line about properties without an effect, and about words that only
    look like placeholders. `options` replace the keys that they name before anything is checked.
    """
    path = Path(os.path.expanduser(name))
    preset = name.strip().lower().replace("_", "-")
    if preset in PRESETS and not os.path.isfile(path):
        return _File(PRESETS[preset], preset, Path()).workload(preset, options)
    if not os.path.lexists(path) and re.fullmatch(r"[\w -]{2,}", name):
        known = did_you_mean(preset, list(PRESETS)) or f"; the presets are {', '.join(PRESETS)}"
        raise InputError(f"{quoted(name)} is neither a file nor a preset{known}")
    text = read_text(path, FILE_BYTES_MAX)
    text = ycsb.translated(text, escape(name), say, options) if ycsb.is_ycsb(text) else text
    found = _File(text, escape(name), path.parent).workload(escape(path.stem), options)
    name_constants(found, say)
    return found


def name_constants(workload: Workload, say: Callable[[str], None]) -> None:
    """Say which words look like placeholders, but are sent as they are."""
    lists = [workload.setup, *(one.fill for one in workload.all_keyspaces().values())]
    lists += [one.commands for one in workload.requests]
    known = re.compile("|".join([RANGED.pattern, DATA, *FIELDS]))
    words = dict.fromkeys(word for commands in lists for words in commands for word in words)
    if found := [*dict.fromkeys(one for word in words for one in _LIKE_PLACEHOLDER.findall(known.sub(" ", word)))]:
        say(f"sent as constants: {', '.join(map(quoted, found[:5]))}; the placeholders are such as __key__ and {DATA}")
    for request in workload.requests:
        if inside := known.search(request.script):
            say(f"{inside[0]} is a constant within a script: put it into `script_keys` or `script_args`")


def parse(text: str, name: str) -> Workload:
    """Return the workload in the text of a file. Raises InputError."""
    return _File(text, name, Path()).workload(name)


def parse_command(text: str) -> Words:
    """Return the words of a command as it is typed into redis-cli. Raises InputError."""
    if re.search("[\u2018\u2019\u201c-\u201e\xa0]", re.sub("\"[^\"]*\"|'[^']*'", "", text)):
        raise InputError(f"{quoted(text)} has a curly quote or a no-break space: use straight quotes and plain spaces")
    if "\0" in text:
        raise InputError(f'{quoted(text)} has a NUL: write it as "\\x00", with these quotes')
    try:
        words = tuple(map(os.fsdecode, split(_utf8(text))))
    except Unbalanced:
        raise InputError(
            f"{quoted(text)} has a quote that is not closed at the end of a word; put JSON in single quotes"
        ) from None
    if not words:
        raise InputError("a command is empty")
    words = _repeated(words)
    name = full_name(words)
    if name not in _BY_FULL_NAME:
        raise InputError(f"unknown command {quoted(name.upper())}{did_you_mean(name, list(_BY_FULL_NAME))}")
    if name in _UNFIT:
        raise InputError(f"{name.upper()} changes how its connection works, so it can't be a part of a load")
    if not (command := _BY_FULL_NAME[name]).fits(len(words)):
        raise InputError(f"{quoted(text)} has the wrong number of arguments for {name.upper()} {command.syntax}")
    _check_placeholders(words)
    return words


def _repeated(words: Words) -> Words:
    # The words after __times:3__ come three times, with 1, 2 and 3 for NTH.
    at, found = next(((at, found) for at, word in enumerate(words) if (found := _TIMES.fullmatch(word))), (0, None))
    if not at or not found:
        return words
    rest, times = words[at + 1 :], int(found[1])
    if times * max(len(rest), sum(map(len, rest)) // 32) > WORDS_MAX or not rest:
        raise InputError(f"{found[0]} repeats the words after it, up to {WORDS_MAX:,} short ones in all")
    return (*words[:at], *(word.replace(NTH, str(nth + 1)) for nth in range(times) for word in rest))


def check_transactions(commands: tuple[Words, ...]) -> None:
    """Raise InputError unless each MULTI among the commands of a request has its end."""
    marks = "".join({"multi": "(", "exec": ")", "discard": ")"}.get(words[0].lower(), "") for words in commands)
    if marks.replace("()", ""):
        raise InputError('a transaction must be whole within one request, as in ["MULTI", "INCR a", "EXEC"]')


def _check_placeholders(words: Words) -> None:
    known = [*FIELDS, DATA]
    for word in dict.fromkeys(word for word in words if "__" in word):
        rest = re.sub("|".join([RANGED.pattern, *known]), " ", word)
        for name in re.findall(r"__[A-Za-z]+(?:_[A-Za-z]+)*__|__(?:int|data):.*?(?:__|$)", rest):
            examples = ", ".join([*known, "__int:1-60__", "__data:100-4K__"])
            raise InputError(f"unknown placeholder {quoted(name)}: there are {examples}")
        if sum(_is_varying(found) for found in RANGED.finditer(word)) > 1:
            raise InputError(f"{quoted(word)} has two ranges, and an argument takes one")


def _is_varying(placeholder: re.Match[str]) -> bool:
    try:
        low, high = range_of(placeholder)
    except ValueError:
        raise InputError(f"{placeholder[0]}: an integer has no unit, and a size has K or M") from None
    if low > high or placeholder[1] == "data" and high > VALUE_BYTES_MAX:
        raise InputError(f"{placeholder[0]}: a range begins with its lower end, and a size is at most 32M")
    return low < high


def _utf8(text: str) -> bytes:
    # The server gets the same bytes in each locale.
    return text.encode(errors="surrogateescape")


def _listed(value: str | list[Any]) -> list[str]:
    return [os.fsdecode(_utf8(str(one))) for one in ([value] if isinstance(value, str) else value)]


class _File:
    """The text of one file."""

    def __init__(self, text: str, label: str, directory: Path) -> None:
        self._text = text
        self._label = label
        self._directory = directory  # where the files of scripts are
        self._repeated = 0  # about the words that the commands so far have beyond their text

    def workload(self, name: str, options: Mapping[str, float] | None = None) -> Workload:
        """Return the workload, under that name. Raises InputError."""
        try:
            tables = read_toml(self._text)
        except tomllib.TOMLDecodeError as error:
            raise InputError(f"{self._label}: {explain(error, self._text)}") from None
        sections = tables.pop("request", [])
        if not isinstance(sections, list) or not all(isinstance(section, dict) for section in sections):
            raise InputError(f"{self._where(0, 'request')}: each request is a table under [[request]]")
        keyspaces = self._keyspaces(tables.pop("keyspace", {}))
        real = self._real(tables.pop("real", None))
        self._respell(tables)
        given = dict(options or {}) | ({"scrambled": False} if "zipf" in (options or {}) else {})
        own_rate = tables.get("rate")
        tables = {key: value for key, value in tables.items() if key not in given}
        if len(sections) > KINDS_MAX:
            raise InputError(f"{self._where(KINDS_MAX + 1)}: a workload has at most {KINDS_MAX} requests")
        top = self._converted(tables, _Top, 0, dict.fromkeys(_Request.__struct_fields__, "[[request]]"))
        top = structs.replace(top, **given)
        if top.scale_clients and "clients" not in given and isinstance(own_rate, int | float) and own_rate > 0:
            top.clients = max(top.clients, round(min(top.clients * top.rate / own_rate, SCALED_CLIENTS_MAX)))
        requests = tuple(self._request(section, number) for number, section in enumerate(sections, 1))
        names = [one.name for one in keyspaces]
        for number, request in enumerate(requests, 1):
            if request.keyspace not in ("", *names):
                known = did_you_mean(request.keyspace, names) if names else ""
                raise InputError(f"{self._where(number, 'keyspace')}: no [keyspace.{request.keyspace}]{known}")
        if not any(request.weight for request in requests):
            raise InputError(f"{self._label}: expected a [[request]] with a `command`, and a weight above 0")
        if (top.zipf or top.scrambled) and top.keys > ZIPF_KEYS_MAX:
            where = f"{self._label}: --keys is too high" if "keys" in given else self._where(0, "keys")
            raise InputError(f"{where}: with `zipf`, there are at most {ZIPF_KEYS_MAX:,} keys")
        return Workload(
            tuple(request for request in requests if request.weight),
            name=name,
            shape=Shape(top.clients, top.pipeline),
            rate=top.rate,
            threads=top.threads,
            keys=top.keys,
            zipf=top.zipf,
            value_bytes=top.value_bytes,
            setup=self._commands(top.setup, 0, "setup"),
            fill=self._commands(top.fill, 0, "fill"),
            keyspaces=keyspaces,
            overlap=top.overlap,
            scrambled=top.scrambled,
            real=real,
        )

    def _real(self, section: Any) -> Counts | None:
        if section is None:
            return None
        if not isinstance(section, dict) or not {"seconds", "requests"} <= section.keys():
            raise InputError(f"{self._where(0, 'real')}: [real] is a table with `seconds`, `requests` and other counts")
        try:
            return Counts(**structs.asdict(convert(section, _Real, "[real]")))
        except InputError as error:
            raise InputError(f"{self._where(0, 'real')}: {error}") from None

    def _keyspaces(self, sections: Any) -> tuple[Keyspace, ...]:
        if not isinstance(sections, dict) or not all(name and isinstance(sections[name], dict) for name in sections):
            raise InputError(f"{self._where(0, 'keyspace')}: each keyspace is a table under [keyspace.NAME]")
        keyspaces = []
        for name, section in sections.items():
            found = self._converted(section, _Keyspace, name, {})
            if found.zipf and found.keys > ZIPF_KEYS_MAX:
                raise InputError(f"{self._where(name, 'keys')}: with `zipf`, there are at most {ZIPF_KEYS_MAX:,} keys")
            keyspaces.append(Keyspace(name, found.keys, found.zipf, self._commands(found.fill, name, "fill")))
        return tuple(keyspaces)

    def _respell(self, top: dict[str, Any]) -> None:
        # The spellings of the command line work here, too.
        for key, parts in ("depth", ["pipeline"]), ("load", ["clients", "pipeline"]):
            if key not in top:
                continue
            if other := next((part for part in parts if part in top), None):
                raise InputError(f"{self._where(0, key)}: `{key}` and `{other}` say the same: keep one of them")
            value = top.pop(key)
            found = re.fullmatch(r" *(\d{1,9}) ?x ?(\d{1,9}) *" if key == "load" else r"(\d{1,9})", str(value).lower())
            if not found or not all(1 <= int(part) <= CLIENTS_MAX for part in found.groups()):
                example = '"50x16"' if key == "load" else "16"
                raise InputError(f"{self._where(0, key)}: expected {key} = {example}, or up to {CLIENTS_MAX}")
            top |= dict(zip(parts, map(int, found.groups()), strict=True))

    def _request(self, section: dict[str, Any], number: int) -> Request:
        if late := next((key for key in section if key in _ONLY_ON_TOP), None):
            hint = "; those of a script are `script_keys`" if late == "keys" else ""
            raise InputError(f"{self._where(number, late)}: `{late}` belongs above the first [[request]]{hint}")
        found = self._converted(section, _Request, number, {})
        if bool(found.command) == bool(found.script):
            raise InputError(f"{self._where(number)}: a request has either `command` or `script`")
        if found.command and (found.script_keys or found.script_args):
            raise InputError(f"{self._where(number)}: `script_keys` and `script_args` need `script`")
        if found.command:
            request = Request(self._commands(found.command, number, "command"))
        else:
            request = self._script(found, number)
        name = escape(found.name) or request.name
        if found.new_keys + found.misses > 1:
            raise InputError(f"{self._where(number, 'misses')}: `new_keys` and `misses` are shares of at most 1 in all")
        if found.subscribers and not request.channels():
            raise InputError(f"{self._where(number, 'subscribers')}: `subscribers` needs a `command` with PUBLISH")
        same = "weight", "value_bytes", "keyspace", "new_keys", "misses", "pipeline", "subscribers"
        return replace(request, name=name, **{key: getattr(found, key) for key in same})

    def _script(self, found: _Request, number: int) -> Request:
        for key in "script_keys", "script_args":
            if isinstance(text := getattr(found, key), str) and len(text.split()) > 1:
                raise InputError(f'{self._where(number, key)}: `{key}` has a space: write a list, such as ["a", "b"]')
        try:
            is_file = re.fullmatch(r"[^\n()=]+\.lua", found.script.strip(), re.IGNORECASE)
            source = read_text(self._directory / found.script.strip(), FILE_BYTES_MAX) if is_file else found.script
            source = os.fsdecode(_utf8(source))
            request = Request.of_script(source, _listed(found.script_keys), _listed(found.script_args))
            _check_placeholders(request.commands[0])
        except InputError as error:
            raise InputError(f"{self._where(number, 'script')}: {error}") from None
        return request

    def _commands(self, texts: str | list[str], number: int | str, key: str) -> tuple[Words, ...]:
        # In a text of several lines, each line is a command.
        lines = texts.strip().splitlines() if isinstance(texts, str) else texts
        try:
            commands = tuple(self._command(line) for line in lines if line.strip() or len(lines) == 1)
            check_transactions(commands)
        except InputError as error:
            raise InputError(f"{self._where(number, key)}: {error}") from None
        if key == "command" and not commands:
            raise InputError(f"{self._where(number, key)}: a command is empty")
        return commands

    def _command(self, line: str) -> Words:
        words = parse_command(line)
        self._repeated += max(len(words), sum(map(len, words)) // 32) if _TIMES.search(line) else 0
        if self._repeated > WORDS_MAX + len(self._text):
            raise InputError(f"the repetitions of a file make at most {WORDS_MAX:,} short words")
        return words

    def _converted(self, table: dict[str, Any], kind: type[S], number: int | str, homes: Mapping[str, str]) -> S:
        # Converts key by key, since each has its own line.
        values = {}
        for key, value in table.items():
            where = partial(self._where, number, key)  # it reads the whole text, so only an error may call it
            if key == "value_bytes" and isinstance(value, str):
                try:
                    value = parse_size(value)
                except ValueError as error:
                    raise InputError(f"{where()}: value_bytes {escape(str(error))}") from None
            if key in ("request", "requests") and isinstance(value, dict | list):
                raise InputError(f"{where()}: each request is a table under [[request]]")
            try:
                values[key] = structs.asdict(convert({key: value}, kind, "", homes))[key]
            except InputError as error:
                raise InputError(f"{where()}: {str(error).lstrip(': ')}") from None
        return kind(**values)

    def _where(self, number: int | str, key: str = "") -> str:
        # Returns the file and the line of a key in the request with that number, in the keyspace with that name, or
        # with 0 above the first of them.
        lines = self._text.split("\n")
        head = r"\s*\[\[\s*[\"']?request[\"']?\s*\]\]"
        if isinstance(number, str):
            head, number = rf"\s*\[\s*keyspace\s*\.\s*[\"']?{re.escape(number)}[\"']?\s*\]", 1
        heads = [at for at, line in enumerate(lines) if re.match(head, line)]
        if number > len(heads):  # they are written in one array or table
            return self._where(0, "keyspace" if "keyspace" in head else "request")
        first = heads[number - 1] if number else 0
        begins = re.compile(rf"\s*+\[*+\s*+[\"']?{re.escape(key)}[\"']?\s*[=.\]]")
        found = next((at for at in range(first, len(lines)) if key and begins.match(lines[at])), first)
        return f"{self._label}, line {found + 1}"
