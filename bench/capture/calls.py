"""The requests of a sample as calls with the meaning of each word, and why the other commands can't be replayed."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.syntax import Argument

from ..load.arguments import TOKEN, command_of, meanings
from .traffic import EVALS, OTHER, REQUEST_WORDS_MAX, TOO_LONG, TOO_MANY, Line, Traffic, Word, words_of
from .trips import Sort

SERVER = "about the connection or the server"
BEYOND = "reach beyond their keys"
UNFIT = "can't be modelled"
SCRIPTS = "scripts that call nothing that can be replayed"

BRACKETS = frozenset(("multi", "exec", "discard", "unwatch"))
# In a cell, a script that makes one of these calls waits for the log even if it writes nothing. So its replay has them.
_ROUTING = {"time": "TIME", "publish": "PUBLISH CAPTURE X", "spublish": "PUBLISH CAPTURE X"}
_BEYOND = frozenset("keys scan randomkey flushall flushdb swapdb move migrate".split())
# These fail unless the data is in a state that MONITOR does not show.
_UNFIT = frozenset("rename renamenx copy lset restore sort sort_ro xsetid xgroup xinfo pfdebug function".split())
_TYPES = {
    "string": "string",
    "bitmap": "string",
    "hash": "hash",
    "list": "list",
    "set": "set",
    "sorted-set": "zset",
    "stream": "stream",
    "geo": "geo",
    "hyperloglog": "hll",
}
_PUBLISHING = ("publish", "spublish")
_OF_MESSAGE = [TOKEN, Argument("channel", "key"), Argument("value", "string")]  # a channel is modelled like a key
_COUNTING = frozenset("incr incrby incrbyfloat increx decr decrby".split())


@dataclass(frozen=True)
class Call:
    """A command that can be replayed."""

    name: str
    words: list[Word]
    meanings: list[Argument]
    script: int = 0  # the number of the script that has made it, within its request

    def keys(self) -> list[str]:
        """Return its keys."""
        return [word.text for word, one in zip(self.words, self.meanings, strict=True) if one.type == "key"]

    def tokens(self) -> set[str]:
        """Return its name and its options, in capitals."""
        return {word.text.upper() for word, one in zip(self.words, self.meanings, strict=True) if one is TOKEN}

    @property
    def type(self) -> str:
        """What its keys must hold; "": anything."""
        if self.name in _PUBLISHING:
            return "channel"
        return "counter" if self.name in _COUNTING else _TYPES.get(COMMANDS[self.name].group, "")


@dataclass(frozen=True)
class Seen:
    """A request of the sample, which stands for `weight` of the server's."""

    calls: list[Call]
    weight: float
    script: str = ""  # "source": it is a script; "calls": it is a transaction with scripts
    is_repeat: bool = False  # as in `Sampled`
    at: int = 0  # its place in the traffic
    database: int = 0
    script_bytes: int = 0  # of the EVAL or the like, if it is a script
    sort: Sort = ()


def seen_in(traffic: Traffic, left_out: Counter[tuple[str, str]]) -> Iterator[Seen]:
    """Yield the requests that can be replayed, and count the other commands by name and reason."""
    for sort, stratum in traffic.strata.items():
        if not stratum.sample:
            left_out.update({(name.strip(), TOO_MANY): stratum.count * sort.count(name) for name in sort})
        weight = stratum.count / max(1, len(stratum.sample))
        for (lines, is_repeat), place in zip(stratum.sample, stratum.places, strict=True):
            calls, script, reasons = _request(sort, lines)
            for name, why in reasons:
                left_out[name, why] += weight  # type: ignore[assignment]
            if calls:
                sizes = [word.size for word in words_of(lines[0]) or ()] if script == "source" else []
                script_bytes = sum(size + len(str(size)) + 5 for size in sizes)
                yield Seen(calls, weight, script, is_repeat, *place, script_bytes, sort)


def _request(sort: Sort, lines: list[Line]) -> tuple[list[Call], str, list[tuple[str, str]]]:
    names, every = [name.strip() for name in sort], [*map(words_of, lines)]
    if None in every or sum(len(words or ()) for words in every) > REQUEST_WORDS_MAX:
        return [], "", [(name, _by_name(name) or TOO_LONG) for name in names]
    calls, scripts, reasons = [], [], []
    for written, name, words in zip(sort, names, filter(None, every), strict=True):
        if name in EVALS:
            scripts.append(name)
        elif written != name and name in _ROUTING:
            own = [Word(text, len(text)) for text in _ROUTING[name].split()]
            calls.append(Call(own[0].text.lower(), own, [TOKEN] * len(own), len(scripts)))
        elif isinstance(found := _by_name(name) or _call(name, words), Call):
            calls.append(replace(found, script=len(scripts)) if written != name else found)
        else:
            reasons.append((name, found))
    calling = {call.script for call in calls} - {0}
    reasons += [(name, SCRIPTS) for number, name in enumerate(scripts, 1) if number not in calling]
    return calls, "source" if sort[0] in EVALS else "calls" if calling else "", reasons


def _by_name(name: str) -> str:
    # Returns why a command is left out whatever its arguments, or "".
    if name == OTHER or name not in COMMANDS or name in _UNFIT:
        return UNFIT
    if name.startswith("fpl."):  # a cell shows the commands of sessions, and of MultiOps without tests, by themselves
        return UNFIT if name in ("fpl.multiop", "fpl.version", "fpl.changes") else SERVER
    if name in _BEYOND:
        return BEYOND
    group = COMMANDS[name].group
    is_on_data = group in _TYPES or group in ("generic", "transactions") or name in EVALS or name in _PUBLISHING
    return "" if is_on_data and not name.startswith("wait") else SERVER


def _call(name: str, words: list[Word]) -> Call | str:
    if name in _PUBLISHING:
        return Call(name, [Word("publish", 7), *words[1:]], _OF_MESSAGE) if len(words) == 3 else UNFIT
    texts = [word.text for word in words]
    command, found = command_of(texts), meanings(texts)
    if command is None or found is None or not (name in BRACKETS or any(one.type == "key" for one in found)):
        return UNFIT
    return Call(name, words, found)
