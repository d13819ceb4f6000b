"""A model as a file to read and edit, and as a summary."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from itertools import groupby
from statistics import median_low
from textwrap import wrap
from typing import Any

from fastpaxos_live.spec.commands import COMMANDS

from ..load.generator import FIELD_DATA
from ..load.workload import Words, encode
from ..load.workload_file import VALUE_BYTES_MAX
from .calls import SERVER
from .model import BACKLOG, BLOCK_MS, ELEMENTS, FILL_BYTES_MAX, KEPT, LIFETIME_S, Model
from .parts import Kind
from .traffic import INCOMPLETE, OTHER, Traffic
from .trips import SOCKET

CLIENTS_MAX = 200  # more are mostly connections that did not last
SOCKET_CLIENTS = 50  # of a Unix socket, where all have the same name
SHARED_MAX = 4  # if so few connections carry nearly all commands of those that never block, they count as shared
COLUMNS = 118
LACKING_SHARE_MAX = 0.05  # of the commands on data

_BLOCKING = frozenset("blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop xread xreadgroup".split())
_EXPIRING = frozenset("set setex psetex getex expire pexpire".split())
_ABOUT = (
    "It has no values or ids. Keys keep only common words, and others become name1, name2 and so on, unless "
    "`--keep` allows them. Fields and members are m1, m2 or numbers. Times and counts are rounded."
)
_SCRIPTS = {
    "source": "A script. Its source may have secrets, so this one only makes the same calls.",
    "calls": "A transaction with scripts, which only make the same calls.",
}


def summary(model: Model, traffic: Traffic, seconds: float) -> dict[str, Any]:
    """Return the figures of a capture. Shares are of all commands, also those in transactions and scripts."""
    modelled: Counter[str] = Counter()
    for kind in model.kinds:
        for name in kind.names():
            modelled[name] += kind.weight  # type: ignore[assignment]
    on_data = modelled.total() + sum(count for (_, why), count in model.left_out.items() if why != SERVER)
    writes = (name for name, why in model.left_out if why not in (SERVER, INCOMPLETE) and _may_write(name))
    left_out: dict[str, dict[str, float]] = {}
    for (name, why), count in model.left_out.most_common():
        left_out.setdefault(why, {})["other commands" if name == OTHER else name.upper()] = count / traffic.commands
    sockets = sum(client.startswith(SOCKET) for client in traffic.clients)
    lines = sorted((count for client, count in traffic.lines_of.items() if client not in traffic.waiting), reverse=True)
    overlap = not sockets and sum(lines[:SHARED_MAX]) >= max(0.9 * sum(lines), traffic.lines_of.total() / 2)
    about_clients = _about_clients(model, overlap, bool(sockets))
    return {
        "commands": traffic.commands,
        "seconds": seconds,
        "rate": float(f"{sum(kind.weight for kind in model.kinds) / seconds:.3g}") if seconds > 0 else 0.0,
        "clients": max(1, min(len(traffic.clients) + sockets * (SOCKET_CLIENTS - 1), CLIENTS_MAX)),
        "modelled_share": modelled.total() / on_data if on_data else 0.0,
        "modelled": {name.upper(): count / traffic.commands for name, count in modelled.most_common()},
        "left_out": left_out,
        "lacking_writes": sorted({name.upper() for name in writes}),
        "guessed": [*about_clients, *_about_data(model), *_about_requests(model, traffic)],
        "overlap": overlap,
        "pipeline": model.pipeline,
        "real": model.real and asdict(model.real),
    }


def _may_write(name: str) -> bool:
    rows = (COMMANDS[name], *COMMANDS[name].subcommands) if name in COMMANDS else ()
    return name == "fpl.multiop" or any("write" in row.flags.split() for row in rows)


def lack(found: dict[str, Any]) -> str:
    """Return a warning if the workload of a summary lacks much of its traffic, or any write; else ""."""
    share, writes = 1 - found["modelled_share"], found["lacking_writes"]
    parts = [f"{_percent(share)} of the commands on data"] * (share > LACKING_SHARE_MAX)
    parts += [f"the writes of {', '.join(writes)}"] * bool(writes)
    return f"Incomplete: the workload lacks {', and '.join(parts)}." if parts else ""


def _about_clients(model: Model, overlap: bool, has_socket: bool) -> Iterator[str]:
    yield "the pipelines, from the gaps between the commands of a client; and a client for each connection"
    if not model.has_counted_reads and any(kind.pipeline > 1 for kind in model.kinds):
        yield "a fast client on the server's machine can look like a pipeline. If yours send none, set `pipeline = 1`"
    if not model.has_counted_reads and has_socket:
        yield "no pipelines at a Unix socket. If its clients send some, set `pipeline`"
    if has_socket:
        yield f"{SOCKET_CLIENTS} clients for a Unix socket, since MONITOR does not tell its connections apart"
    if overlap:
        yield (
            "requests overlap on a connection, since so few carry the traffic, as with Node, Lettuce or .NET. If your "
            "clients wait for each reply, as in Python, PHP or Ruby, set `overlap = false`"
        )
    else:
        yield "each client waits for its reply. If requests share connections, as in Node, set `overlap = true`"


def _about_data(model: Model) -> Iterator[str]:
    real, families = model.real, [family for family in model.families if family.type != "channel"]
    unasked = [family for family in families if family.present is None]
    stored = f"; the server has {model.stored_keys:,} keys in all" * bool(model.stored_keys)
    yield f"the number of keys and their skew, from how often keys were seen again{stored}"
    if real is None or real.hit_rate is None:
        yield "each key that is read exists" if unasked else "each key that is read exists, if some of its pattern do"
    else:
        yield "which reads miss and which writes add keys; the server has counted how many do"
    if real is None:
        yield "which writes add keys, from how many keys were first seen in one"
    if len(unasked) < len(families):
        yield "the sizes of stored data, from the lengths or the memory of a few keys of each pattern"
    if unasked:
        yield "a value that is only read has the size of those that were written to such keys, or else 100 bytes"
    if {family.type for family in unasked} - {"string", "counter"}:
        yield f"as many members as were seen; {ELEMENTS} elements in a list, or {BACKLOG:,} if it is the only one"
    if any(family.outlives and family.commands & _EXPIRING for family in model.families):
        yield f"keys that are read live for at least {LIFETIME_S} s, so that only `misses` decides the hit rate"


def _about_requests(model: Model, traffic: Traffic) -> Iterator[str]:
    names = {name for kind in model.kinds for name in kind.names()}
    if "evalsha" in names:
        yield "a script makes its calls but computes nothing, so the real one costs more"
        if any(words[:2] == ("PUBLISH", "CAPTURE") for kind in model.kinds for words in kind.commands):
            yield "a script publishes one byte to the channel CAPTURE, in place of its message"
        if any("fcall" in sort for sort in traffic.strata):
            yield "a script stands for FCALL. If the function only reads, a cell needs FCALL_RO to be as fast"
    if channels := [family for family in model.families if family.type == "channel"]:
        is_told = all(family.subscribers is not None for family in channels)
        yield "the subscribers, from those of a few channels at this server" if is_told else "one subscriber a channel"
    if {family.type for family in model.families} & {"zset", "geo"}:
        yield "scores and places are random, and a range of scores has a thousandth of them"
    if any(family.type == "stream" for family in model.families):
        yield "no id of a stream is known, so XGROUP DELCONSUMER stands for XACK, and XTRIM for XDEL"
    if any(family.is_trimmed for family in model.families):
        yield "lists that grow only until others take their place are kept at their mean length by an added LTRIM"
    if any(word.endswith(KEPT) for kind in model.kinds for words in kind.commands for word in words):
        yield f"keys that are soon deleted are read from copies that end in {KEPT}"
    if names & _BLOCKING:
        yield f"a blocking command waits for at most {BLOCK_MS} ms, which count as latency"
    if model.is_shrunk:
        yield f"fewer keys than there are, so that their data fits into {FILL_BYTES_MAX >> 20} MiB"


def report(found: dict[str, Any]) -> Iterator[str]:
    """Yield the lines that describe a summary."""
    yield from wrap(lack(found), COLUMNS)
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
    lines += [
        "",
        f"clients = {found['clients']}",
        f"pipeline = {model.pipeline}",
        f"overlap = {json.dumps(overlap := found.get('overlap', False))}",
    ]
    lines.append(f"rate = {found['rate']:.12g}  # requests a second, as seen; with 0, as many as the server answers")
    lines += ["scale_clients = true  # at a higher --rate, there are as many times the clients"] * (not overlap)
    lines += [f"setup = {_commands(model.setup)}"] * bool(model.setup)
    if real := found.get("real"):
        lines += ["", "[real]  # what the server counted meanwhile; `load` and `sweep` compare the replay with it"]
        lines += [f"{name} = {round(count, 3)}" for name, count in real.items() if count is not None]
    for name, space in model.keyspaces.items():
        seen = f"  # {model.keys_seen[name]:,} in the sample" if model.keys_seen[name] else ""
        lines += ["", f"[keyspace.{name}]", f"keys = {space.keys}{seen}", *[f"zipf = {space.zipf}"] * bool(space.zipf)]
        lines += [f"fill = {_commands(space.fill)}"] * bool(space.fill)
    total = sum(kind.weight for kind in model.kinds)
    for kind in model.kinds:
        lines += ["", "[[request]]", *_request(kind)]
        lines += [f"pipeline = {kind.pipeline}"] * (kind.pipeline != model.pipeline)
        lines += [f"weight = {float(f'{100 * kind.weight / total:.4g}')!r}"]
    return "\n".join([*lines, ""])


def _request(kind: Kind) -> Iterator[str]:
    names = [name.upper() for name in dict.fromkeys(kind.names()) if name not in ("exec", "evalsha")]
    name = " + ".join(names[:4]) + " ..." * (len(names) > 4)
    if kind.script:
        yield f"# {_SCRIPTS[kind.script]}"
    key = kind.families()[0].key("*").removeprefix("capture:")
    yield f"name = {json.dumps('script: ' * bool(kind.script) + f'{name} {key}'[:60])}"
    yield from _script(kind) if kind.script == "source" else [f"command = {_commands([*_with_evals(kind)])}"]
    yield from [f'keyspace = "{kind.keyspace}"'] * bool(kind.keyspace)
    yield from [f"subscribers = {kind.subscribers}"] * bool(kind.subscribers)
    for key, share in ("new_keys", kind.new_keys), ("misses", kind.misses):
        yield from [f"{key} = {share:.3g}"] * (share >= 0.001)


def _in_lua(commands: Iterable[Words], quote: str) -> tuple[list[str], list[str], list[str]]:
    # Returns the calls, the keys and the arguments of a script. What is always the same stays in its source.
    keys: dict[str, int] = {}
    arguments: dict[str, int] = {}

    def term(word: str) -> str:
        if word.startswith("capture:"):
            return f"KEYS[{keys.setdefault(word, len(keys) + 1)}]"
        if not (fixed := re.fullmatch(r"((?:(?!__).)*)(?:__data:(\d+)__)?", word)):
            return f"ARGV[{arguments.setdefault(word, len(arguments) + 1)}]"
        if (size := int(fixed[2] or 0)) > COLUMNS // 4:
            return f"{quote}{fixed[1]}{quote} .. " * bool(fixed[1]) + f"string.rep({quote}x{quote}, {size})"
        return f"{quote}{fixed[1]}{'x' * size}{quote}"

    return [f"redis.call({', '.join(map(term, words))})" for words in commands], [*keys], [*arguments]


def _script(kind: Kind) -> Iterator[str]:
    calls, keys, arguments = _in_lua(kind.commands, '"')
    text, fields = encode([("EVALSHA", "0" * 40, "1", *keys, *arguments)], 0)
    varying = sum(sum(field[2:4]) // 2 for field in fields if field[1] == FIELD_DATA)
    if (missing := median_low(kind.script_bytes) - len(text) - varying - 8) > 0:  # the arguments that no call shows
        arguments.append(f"__data:{min(missing, VALUE_BYTES_MAX)}__")
    reply = f'string.rep("x", {kind.reply_bytes - 6})' if kind.reply_bytes > 6 else "1"
    yield "\n".join(["script = '''", *calls, f"return {reply}", "'''"])
    yield f"script_keys = {_listed(keys)}"
    yield from [f"script_args = {_listed(arguments)}"] * bool(arguments)


def _with_evals(kind: Kind) -> Iterator[Words]:
    for script, pairs in groupby(zip(kind.scripts, kind.commands, strict=True), lambda pair: pair[0]):
        commands = [words for _, words in pairs]
        if script:
            calls, keys, arguments = _in_lua(commands, "'")
            commands = [("EVAL", f'"{" ".join(calls)}"', str(len(keys)), *keys, *arguments)]
        yield from commands


def _commands(commands: Sequence[Words]) -> str:
    lines = [" ".join(words) for words in commands]
    return json.dumps(lines[0]) if len(lines) == 1 else _listed(lines)


def _listed(texts: Iterable[str]) -> str:
    quoted = [json.dumps(text) for text in texts]
    if sum(map(len, quoted)) < COLUMNS - 30:
        return f"[{', '.join(quoted)}]"
    return "\n".join(["[", *(f"  {text}," for text in quoted), "]"])
