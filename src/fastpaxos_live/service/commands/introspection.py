"""COMMAND: the list of commands, and their descriptions for client libraries."""

import re
from collections.abc import Iterable, Sequence
from functools import cache

from ...codec.integer import parse_integer
from ...codec.ops import op_decode
from ...codec.users import demand_of
from ...cores import load_core
from ...spec.commands import COMMANDS, Command
from ...spec.rights import KEY_READ, KEY_WRITE
from ...spec.syntax import Argument, parse
from ..arguments import SYNTAX, Args, matcher, option, text
from ..lookup import lookup
from ..reply import CommandError, Encoded, Members, Simple, encode
from ..request import Request

WITHOUT_ARGUMENTS = ("debug", "quit")  # Redis documents no arguments for these, although they take some
_VARIED = {  # the flags of a key, by the rights that the options ask for
    "set": {KEY_WRITE: "OW update", KEY_READ | KEY_WRITE: "RW access update"},
    "delex": {KEY_WRITE: "RM delete", KEY_READ | KEY_WRITE: "RW access delete"},
    "bitfield": {KEY_READ: "RO access", KEY_READ | KEY_WRITE: "RW access update"},
}


def command(request: Request) -> object:
    return array(described(command, request.client.resp) for command in COMMANDS.values())


def command_count(request: Request) -> object:
    return len(COMMANDS)


def command_list(request: Request) -> object:
    options = request.args[2:]
    commands = [sub for command in COMMANDS.values() for sub in (command, *command.subcommands)]
    if not options:
        return [command.name for command in commands]
    if len(options) != 3 or option(options[0]) != b"FILTERBY":
        raise CommandError(SYNTAX)
    match option(options[1]):
        case b"MODULE":
            return []
        case b"ACLCAT":
            category = "@" + text(options[2].lower())
            return [command.name for command in commands if category in command.categories()]
        case b"PATTERN":
            matches = matcher(options[2])
            return [command.name for command in commands if matches(command.name.encode())]
    raise CommandError(SYNTAX)


def command_info(request: Request) -> object:
    if len(request.args) == 2:
        return command(request)
    found = map(lookup, request.args[2:])
    return array(
        described(command, request.client.resp) if command else encode(None, request.client.resp) for command in found
    )


def command_docs(request: Request) -> object:
    if len(request.args) == 2:
        found = list(COMMANDS.values())
    else:
        found = [command for command in map(lookup, request.args[2:]) if command]
    head = b"%%%d\r\n" % len(found) if request.client.resp == 3 else b"*%d\r\n" % (2 * len(found))
    return Encoded(head + b"".join(documented(command, request.client.resp) for command in found))


def command_getkeys(request: Request) -> object:
    return [key for key, _ in keys_and_uses(request.args[2:])]


def command_getkeysandflags(request: Request) -> object:
    return [[key, frozenset(map(Simple, use.split()))] for key, use in keys_and_uses(request.args[2:])]


def keys_and_uses(request: Args) -> list[tuple[bytes, str]]:
    """Return the keys of a request, each with the flags of its use. Raises CommandError."""
    command = lookup(request[0]) if b"|" not in request[0] else None
    if command is not None and command.subcommands and len(request) > 1:
        command = lookup(b"%b|%b" % (command.name.encode(), request[1]))
    if command is None:
        raise CommandError("ERR Invalid command specified")
    if command.key_flags in ("", "not_key"):
        raise CommandError("ERR The command has no key arguments")
    if not command.fits(len(request)):
        raise CommandError("ERR Invalid number of arguments specified for command")
    uses = command.key_flags.split("|")
    if command.has_movable_keys():
        if not (operation := operation_of(request)):
            raise CommandError("ERR Invalid arguments specified for command")
        return [(key, uses[min(i, len(uses) - 1)]) for i, (key, _) in enumerate(op_decode(operation, 0).items)]
    if not command.keys[0]:  # a script
        count = parse_integer(request[2])
        return [(key, uses[0]) for key in request[3 : 3 + count]] if count and 0 < count <= len(request) - 3 else []
    if "variable_flags" in command.key_flags:
        uses = [_VARIED[command.name][demand_of(command, request).keys[0][1]]]
    return [(request[at], uses[min(i, len(uses) - 1)]) for i, at in enumerate(command.key_positions(len(request)))]


def operation_of(request: Sequence[bytes]) -> bytes:
    """Return the logged operation for a request, or b"" if it has none."""
    operation: bytes = load_core("cython").operation_of(request)
    return operation


def array(entries: Iterable[bytes]) -> Encoded:
    """Return an array of replies that are encoded already."""
    found = list(entries)
    return Encoded(b"*%d\r\n" % len(found) + b"".join(found))


@cache
def described(command: Command, resp: int) -> bytes:
    """Return the encoded entry of COMMAND INFO."""
    return encode(describe(command), resp)


@cache
def documented(command: Command, resp: int) -> bytes:
    """Return the encoded name and entry of COMMAND DOCS."""
    return encode(command.name, resp) + encode(document(command), resp)


def fill_caches() -> None:
    """Encode the entries of all commands, so that no client waits for that."""
    for command in COMMANDS.values():
        for resp in (2, 3):
            described(command, resp)
            documented(command, resp)


def describe(command: Command) -> list[object]:
    """Return the entry of COMMAND INFO."""
    first, last, step = command.keys
    return [
        command.name,
        command.arity,
        frozenset(Simple(flag) for flag in command.flags.split()),
        first,
        last,
        step,
        frozenset(Simple(category) for category in command.categories()),
        Members(command.tips.split()),
        Members(key_specifications(command) if command.key_flags else []),
        [describe(sub) for sub in command.subcommands] or Members(),  # as in Redis
    ]


def key_specifications(command: Command) -> list[dict[str, object]]:
    """Return an entry for each use of the command's keys: all keys from one on have the last use."""
    first, last, step = command.keys
    *single, others = command.key_flags.split("|")
    if has_key_patterns(command):
        unknown = {"type": "unknown", "spec": {}}
        named = key_specification("RO access", 1, 1, 1)
        hidden = [key_specification(use, 0, 0, 1) for use in (*single, others)]
        return [named, *(entry | {"begin_search": unknown, "find_keys": unknown} for entry in hidden)]
    if "movablekeys" in command.flags:
        return [key_specification(use, 1, 1, 1) for use in single] + _movable(command, others)
    found = [key_specification(use, at, at, step) for at, use in enumerate(single, first)]
    return [*found, key_specification(others, first + len(single), last, step)]


def has_key_patterns(command: Command) -> bool:
    """Return whether the patterns of a command name keys, as those of SORT do. Then later keys have no known place."""
    return "[BY pattern]" in command.syntax


def _movable(command: Command, use: str) -> list[dict[str, object]]:
    """Return the entries for keys that an argument counts, or that follow a keyword."""
    names = [argument.name for argument in parse(command.syntax)]
    if "numkeys" in names:
        at = names.index("numkeys") + 1
        step = 2 if "<key value>" in command.syntax else 1
        counted = {"type": "keynum", "spec": {"keynumidx": 0, "firstkey": 1, "keystep": step}}
        return [key_specification(use, at, at, 1) | {"find_keys": counted}]
    found = []
    for keyword in re.findall(r"\b(?:STREAMS|STORE|STOREDIST)\b", command.syntax):
        is_half = keyword == "STREAMS"  # as many ids follow the keys
        start = -command.arity - 3 * is_half  # after the arguments that must come first: they may equal the keyword
        found.append(
            key_specification(use, 0, 0, 1)
            | {
                "begin_search": {"type": "keyword", "spec": {"keyword": keyword, "startfrom": start}},
                "find_keys": {"type": "range", "spec": {"lastkey": -is_half, "keystep": 1, "limit": 2 * is_half}},
            }
        )
    return found or [key_specification(use, 1, 1, 1)]


def key_specification(use: str, first: int, last: int, step: int) -> dict[str, object]:
    """Return the entry of COMMAND INFO for the keys at these positions, which all have one use."""
    return {
        "flags": frozenset(Simple(flag) for flag in use.split()),
        "begin_search": {"type": "index", "spec": {"index": first}},
        "find_keys": {
            "type": "range",
            "spec": {"lastkey": last if last < 0 else last - first, "keystep": step, "limit": 0},
        },
    }


def document(command: Command) -> dict[str, object]:
    """Return the entry of COMMAND DOCS."""
    entry: dict[str, object] = {
        "summary": command.summary,
        "since": command.since,
        "group": command.group,
    }
    if command.subcommands:
        entry["subcommands"] = {sub.name: document(sub) for sub in command.subcommands}
    elif command.syntax and command.name not in WITHOUT_ARGUMENTS:
        parts = parse(command.syntax)
        entry["arguments"] = [argument(one, _use_of(command, parts, at)) for at, one in enumerate(parts)]
    return entry


def _use_of(command: Command, parts: Sequence[Argument], at: int) -> int | None:
    """Return the index of the key specification for the keys in that argument; None if it names no keys."""
    is_pattern = parts[at].type == "pattern"
    if command.key_flags in ("", "not_key") or is_pattern and not has_key_patterns(command):
        return None
    before = sum(one.type == "key" for one in parts[:at])
    patterns = has_key_patterns(command) and before > 0 and not is_pattern  # they share one
    return min(before + patterns, len(key_specifications(command)) - 1)


def argument(one: Argument, use: int | None) -> dict[str, object]:
    """Return an argument's entry in COMMAND DOCS; `use` is the index of its key specification, or None."""
    type = "string" if one.type == "key" and use is None else one.type
    entry: dict[str, object] = {"name": one.name, "type": type}
    if type in ("key", "pattern") and use is not None:
        entry["key_spec_index"] = use
    if one.token:
        entry["token"] = one.token
    flags = [Simple(flag) for flag in ("optional", "multiple") if getattr(one, flag)]
    if one.multiple and one.token and (one.type == "block" or one.token in ("GET", "PREFIX", "PROMOTE", "REMOVE")):
        flags.append(Simple("multiple_token"))
    if flags:
        entry["flags"] = frozenset(flags)
    if one.parts:  # STORE and STOREDIST of GEORADIUS have a key specification each
        step = int(one.name == "store")
        entry["arguments"] = [argument(part, use and use + step * at) for at, part in enumerate(one.parts)]
    return entry


def help_lines(command: Command) -> list[Simple]:
    """Return the reply to a container's HELP."""
    lines = [f"{command.name.upper()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for sub in command.subcommands:
        lines += [sub.name.partition("|")[2].upper(), f"    {sub.summary}"]
    return [Simple(line) for line in lines]
