"""A model as a file to read and edit, and as a summary."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from textwrap import wrap
from typing import Any

from ..load.workload import Words
from .calls import NOT_ON_DATA
from .model import BACKLOG, BLOCK_MS, ELEMENTS, FILL_BYTES_MAX, Kind, Model
from .traffic import OTHER, Traffic

CLIENTS_MAX = 200  # more are mostly connections that did not last
SOCKET_CLIENTS = 50  # of a Unix socket, where all have the same name
COLUMNS = 118

_BLOCKING = frozenset("blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop xread xreadgroup".split())
_ABOUT = (
    "It has no values or ids. Keys keep only common words, and others become name1, name2 and so on, unless "
    "`--keep` allows them. Fields and members are m1, m2 or numbers. Times and counts are rounded."
)
_SCRIPTS = {
    "source": "A script. Its source may have secrets, so this one only makes the same calls.",
    "calls": "A script whose source was not seen, or in a transaction, replayed as the commands that it called.",
}


def summary(model: Model, traffic: Traffic, seconds: float) -> dict[str, Any]:
    """Return the figures of a capture. Shares are of all commands, also those in transactions and scripts."""
    modelled: Counter[str] = Counter()
    for kind in model.kinds:
        for name in kind.names():
            modelled[name] += kind.weight  # type: ignore[assignment]
    on_data = modelled.total() + sum(count for (_, why), count in model.left_out.items() if why not in NOT_ON_DATA)
    left_out: dict[str, dict[str, float]] = {}
    for (name, why), count in model.left_out.most_common():
        left_out.setdefault(why, {})["other commands" if name == OTHER else name.upper()] = count / traffic.commands
    sockets = sum(client.startswith(b"unix:") for client in traffic.clients)
    return {
        "commands": traffic.commands,
        "seconds": seconds,
        "rate": float(f"{sum(kind.weight for kind in model.kinds) / seconds:.3g}") if seconds > 0 else 0.0,
        "clients": max(1, min(len(traffic.clients) + sockets * (SOCKET_CLIENTS - 1), CLIENTS_MAX)),
        "modelled_share": modelled.total() / on_data if on_data else 0.0,
        "modelled": {name.upper(): count / traffic.commands for name, count in modelled.most_common()},
        "left_out": left_out,
        "guessed": [*_guesses(model, bool(sockets))],
    }


def _guesses(model: Model, has_socket: bool) -> Iterator[str]:
    names = {name for kind in model.kinds for name in kind.names()}
    types = {family.type for kind in model.kinds for family in kind.families()}
    yield "no pipelines, and a client for each connection that was seen"
    if has_socket:
        yield f"{SOCKET_CLIENTS} clients for a Unix socket, since MONITOR does not tell its connections apart"
    yield "the number of keys and their skew, from how often keys were seen again"
    yield "each key that is read exists, with the size of the values that were written to such keys, or else 100 bytes"
    if types - {"string", "counter"}:
        yield f"as many members as were seen; {ELEMENTS} elements in a list, or {BACKLOG:,} if it is the only one"
    if types & {"zset", "stream", "geo"}:
        yield "scores and places are random, a range of scores has a thousandth of them, and no id of a stream exists"
    if names & _BLOCKING:
        yield f"a blocking command waits for at most {BLOCK_MS} ms, which count as latency"
    if model.is_shrunk:
        yield f"fewer keys than there are, so that their data fits into {FILL_BYTES_MAX >> 20} MiB"


def report(found: dict[str, Any]) -> Iterator[str]:
    """Yield the lines that describe a summary."""
    yield from wrap(
        f"{found['commands']:,} commands in {found['seconds']:.3g} s. {_percent(found['modelled_share'])} of those on "
        f"data are modelled: {_shares(found['modelled'])}.",
        COLUMNS,
    )
    sections = {
        "Only listed, with their share of all commands:": [
            f"{why}: {_shares(of)}" for why, of in found["left_out"].items()
        ],
        "Guessed, since MONITOR shows no pipelines, replies or stored data:": found["guessed"],
    }
    for title, items in sections.items():
        yield from ["", title] * bool(items)
        for item in items:
            yield from wrap(item, COLUMNS, initial_indent="* ", subsequent_indent="  ")


def _percent(share: float) -> str:
    return f"{100 * share:.3g}%" if share >= 0.0001 else "<0.01%"


def _shares(shares: dict[str, float]) -> str:
    return ", ".join(f"{name} {_percent(share)}" for name, share in shares.items())


def file_text(model: Model, found: dict[str, Any]) -> str:
    """Return the file of a workload; `found` is its summary."""
    comments = ["A workload from `fastpaxos-live bench capture`.", *wrap(_ABOUT, COLUMNS), "", *report(found)]
    lines = [f"# {line}".rstrip() for line in comments]
    lines += ["", f"clients = {found['clients']}", "pipeline = 1"]
    lines.append(f"rate = {found['rate']:.12g}  # requests a second, as seen; with 0, as many as the server answers")
    lines += [f"setup = {_commands(model.setup)}"] * bool(model.setup)
    for name, space in model.keyspaces.items():
        seen = f"  # {model.keys_seen[name]:,} in the sample" if model.keys_seen[name] else ""
        lines += ["", f"[keyspace.{name}]", f"keys = {space.keys}{seen}", *[f"zipf = {space.zipf}"] * bool(space.zipf)]
        lines += [f"fill = {_commands(space.fill)}"] * bool(space.fill)
    total = sum(kind.weight for kind in model.kinds)
    for kind in model.kinds:
        lines += ["", "[[request]]", *_request(kind), f"weight = {float(f'{100 * kind.weight / total:.4g}')!r}"]
    return "\n".join([*lines, ""])


def _request(kind: Kind) -> Iterator[str]:
    names = [name.upper() for name in dict.fromkeys(kind.names()) if name not in ("exec", "evalsha")]
    name = " + ".join(names[:4]) + " ..." * (len(names) > 4)
    if kind.script:
        yield f"# {_SCRIPTS[kind.script]}"
    key = kind.families()[0].key("*").removeprefix("capture:")
    yield f"name = {json.dumps('script: ' * bool(kind.script) + f'{name} {key}'[:60])}"
    yield from _script(kind) if kind.script == "source" else [f"command = {_commands(kind.commands)}"]
    yield from [f'keyspace = "{kind.keyspace}"'] * bool(kind.keyspace)


def _script(kind: Kind) -> Iterator[str]:
    keys: dict[str, int] = {}
    arguments: list[str] = []

    def in_lua(word: str) -> str:
        if word.startswith("capture:"):
            return f"KEYS[{keys.setdefault(word, len(keys) + 1)}]"
        if "__" not in word:
            return f'"{word}"'
        arguments.append(word)
        return f"ARGV[{len(arguments)}]"

    calls = [f"redis.call({', '.join(map(in_lua, words))})" for words in kind.commands]
    yield "\n".join(["script = '''", *calls, "return 1", "'''"])
    yield f"script_keys = {_listed(keys)}"
    yield from [f"script_args = {_listed(arguments)}"] * bool(arguments)


def _commands(commands: Sequence[Words]) -> str:
    lines = [" ".join(words) for words in commands]
    return json.dumps(lines[0]) if len(lines) == 1 else _listed(lines)


def _listed(texts: Iterable[str]) -> str:
    quoted = [json.dumps(text) for text in texts]
    if sum(map(len, quoted)) < COLUMNS - 30:
        return f"[{', '.join(quoted)}]"
    return "\n".join(["[", *(f"  {text}," for text in quoted), "]"])
