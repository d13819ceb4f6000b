"""Write the parts of the manual that come from the code: `make docs`.

Each stands between a line `<!-- generated: NAME ARGUMENT... -->` and a line `<!-- end -->`.
"""

import json
import re
import textwrap
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from enum import EnumType
from pathlib import Path
from typing import Any

import typer
from bench.__main__ import app as bench
from tests.kit import ROOT

from fastpaxos_live.cli.application import application
from fastpaxos_live.config.rows import Scope, Setting
from fastpaxos_live.config.settings import BY_NAME, SETTINGS, TABLES
from fastpaxos_live.config.values import INT_MAX
from fastpaxos_live.server.admin.metrics import HISTOGRAMS, STAGES, UP
from fastpaxos_live.service.info.sections import SECTIONS
from fastpaxos_live.smc.compile import compile_files
from fastpaxos_live.smc.emit_docs import diagram
from fastpaxos_live.smc.tables import Table
from fastpaxos_live.spec import CONNECTION, MOVE, formats
from fastpaxos_live.spec.commands import COMMANDS, Command
from fastpaxos_live.spec.drops import DROPS

PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*.md")])
SPEC = ROOT / "src/fastpaxos_live/spec"
GENERATED = re.compile(r"^(<!-- generated: (.+) -->\n)(?:.*\n)*?(?=<!-- end -->$)", re.M)
WIDTH = 120
CHOICES_MAX = 4  # an option with more shows its name instead
MAIN_BENCHMARKS = ("sweep", "profile")
GUIDES = {  # these pages say all that --help says below a command's summary, so the reference links to them instead
    "serve": "operate/deploy.md", "proxy": "develop/proxy.md", "status": "operate/health.md",
    "doctor": "operate/health.md#doctor", "profile": "measure/profile.md#profiling-a-running-cell",
    "config": "operate/configure.md#settings-of-the-cell", "member": "operate/members.md",
    "cluster": "operate/cluster.md#growing-and-shrinking", "upgrade": "operate/upgrade.md",
    "cert": "operate/tls.md#more-certificates", "secret": "operate/security.md#changing-the-secret",
    "import": "operate/export.md#import", "compare": "operate/export.md#compare", "backup": "operate/backup.md",
    "archive": "operate/archive.md", "restore": "operate/restore.md", "undo": "operate/undo.md",
    "deletions": "operate/undo.md#finding-the-mistake", "recover": "operate/recover.md#a-majority-lost-its-data",
    "bench": "measure/compare.md", "bench sweep": "measure/tune.md", "bench profile": "measure/profile.md",
}
SIBLINGS = {"compare": "import"}  # the first refers to the second for the options that only they share
FOR_DEVELOPERS = ("sim", "check")  # the page leaves their options to `help`
SAID_ONCE = {  # phrases of --help that the page explains under "Reaching a cell" and "Input formats"
    r" Seconds, or as in 500ms or 2m\.": "",
    r" Default: FASTPAXOS_CELL, or the local cell at port 7001\.": "",
    r"A replica's client address, (or )?(a comma-separated list|several with commas)"
    r"(; the first that answers is used)?": "[The cell](#reaching-a-cell)",
    r": an entry's number, a time such as 14:05 or '2026-03-01 14:05', or an age such as 90s, 5m, 2h": "",
}
KINDS = {"write": "Writes", "read": "Reads", "message": "Messages", "local": "Local"}
GROUPS = {
    "generic": "Keys", "string": "Strings", "bitmap": "Bitmaps", "hash": "Hashes", "list": "Lists", "set": "Sets",
    "sorted-set": "Sorted sets", "stream": "Streams", "geo": "Geo", "hyperloglog": "HyperLogLog",
    "transactions": "Transactions", "scripting": "Scripts", "pubsub": "Pub/sub",
    "connection": "Connections", "server": "Server", "cluster": "Cluster", "sentinel": "Sentinel",
}


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a Markdown table."""
    lines = [" | ".join(str(cell).replace("|", "\\|") for cell in row) for row in (head, *rows)]
    return f"| {lines[0]} |\n|{'---|' * len(head)}\n" + "".join(f"| {line} |\n" for line in lines[1:])


def paragraph(text: str, bullet: str = "") -> str:
    """Return a wrapped paragraph, or with a bullet an item of a list. No line ends within code."""
    glued = re.sub(r"`[^`]+`", lambda code: code[0].replace(" ", "\0"), " ".join(text.split()))
    lines = textwrap.fill(
        bullet + glued, WIDTH, subsequent_indent=" " * len(bullet), break_on_hyphens=False, break_long_words=False)
    return lines.replace("\0", " ") + "\n"


WRITES_WITHOUT_FLAG = {"exec", "eval", "evalsha", "fcall", "script|load", "script|flush", "fpl.stopchanges"}
UNLIKE_REDIS = (  # their summaries say what differences.md and tools.md do not
    "asking", "bgrewriteaof", "bgsave", "config|rewrite", "memory|malloc-stats", "memory|purge", "module|load",
    "replconf", "save", "sync")


def requests() -> dict[str, tuple[Command, Command]]:
    """Return each command or subcommand by its name, with the command that it belongs to."""
    return {
        one.name: (one, command)
        for command in COMMANDS.values()
        for one in command.subcommands or (command,)
        if not one.name.endswith("|help")
    }


def kind_and_cost(one: Command, parent: Command) -> tuple[str, str]:
    """Return whether a command is a write, a read, a message or local, and the complexity of one on data."""
    flags, cost = one.flags.split(), one.complexity or parent.complexity
    is_on_data = one.core and {"readonly", "write"} & {*flags}
    assert cost or not is_on_data, f"the row of {parent.name} in spec/commands.py has no complexity"
    is_write = "write" in flags or one.name in WRITES_WITHOUT_FLAG
    return "local" if not cost else "write" if is_write else "message" if "publish" in one.name else "read", cost


def spoken(names: Iterable[str]) -> str:
    """Return a list of commands, in which the subcommands of each stand together."""
    containers: dict[str, list[str]] = {}
    for name in names:
        container, _, subcommand = name.upper().partition("|")
        containers.setdefault(container, []).append(subcommand)
    return ", ".join(f"{name} ({', '.join(subs)})" if subs[1:] else f"{name} {subs[0]}".strip()
                     for name, subs in containers.items())


def commands() -> str:
    """Return the names of Redis's commands, by group, kind and complexity."""
    groups: dict[str, dict[str, dict[str, list[str]]]] = {group: {kind: {} for kind in KINDS} for group in GROUPS}
    for name, (one, parent) in requests().items():
        if not name.startswith("fpl."):
            kind, cost = kind_and_cost(one, parent)
            groups[parent.group][kind].setdefault(cost if cost.startswith("O(") else "", []).append(name)

    def item(kind: str, costs: dict[str, list[str]]) -> str:
        runs = [(cost and f"`{cost}` for ") + spoken(names) for cost, names in sorted(costs.items())]
        return paragraph(f"**{KINDS[kind]}:** {'; '.join(runs)}.", "* ")

    return "\n".join(
        f"### {GROUPS[group]}\n\n" + "".join(item(kind, costs) for kind, costs in kinds.items() if costs)
        for group, kinds in groups.items())


def own_commands() -> str:
    """Return a table of the commands that Redis lacks."""
    def row(one: Command, parent: Command) -> tuple[str, str, str]:
        syntax = re.sub(r"([\[<])[a-z_-]+=|:[a-z]+(?![a-z:])", r"\1", one.syntax)
        usage = f"{one.name.upper().replace('|', ' ')} {syntax}".strip()
        kind, cost = kind_and_cost(one, parent)
        return f"`{usage}`", f"{kind}, {cost}" if cost.startswith("O(") else kind, one.summary

    rows = [row(*pair) for name, pair in requests().items() if name.startswith("fpl.")]
    return table(("command", "kind", "summary"), rows)


def unlike_redis() -> str:
    """Return the summaries of Redis's commands that do something else in a cell."""
    return "".join(paragraph(f"{spoken([name])}: {requests()[name][0].summary}", "* ") for name in UNLIKE_REDIS)


def command_line() -> dict[str, Any]:
    """Return the commands of `fastpaxos-live` by name."""
    return typer.main.get_command(application([])).commands


def shown_default(default: object) -> str:
    """Return a default as code, unless it is empty, a factory such as `list`, or a path on this machine."""
    is_local = isinstance(default, Path) and default.is_absolute()
    return "" if default in (None, "") or default is False or callable(default) or is_local else f"`{default}`"


def parameter_row(parameter: Any) -> tuple[str, str, str]:
    is_option = parameter.param_type_name == "option"
    kind = parameter.type_descriptor.annotation
    choices = "|".join(kind) if isinstance(kind, EnumType) and len(kind) <= CHOICES_MAX else ""
    value = "" if is_option and parameter.is_flag else parameter.metavar or choices or parameter.name.upper()
    usage = f"{', '.join(parameter.opts)} {value}".strip() if is_option else value
    if is_option and parameter.secondary_opts:  # a flag and its opposite
        chosen = parameter.opts if parameter.default else parameter.secondary_opts
        return f"`{usage}`, `{', '.join(parameter.secondary_opts)}`", f"`{chosen[0]}`", parameter.help
    text = parameter.help
    for phrase, short in SAID_ONCE.items():
        text = re.sub(phrase, short, text)
    return f"`{usage}`", shown_default(parameter.default), text


def parameters(rows: Iterable[tuple[str, str, str]]) -> str:
    """Return a list of arguments and options."""
    return "".join(
        paragraph(f"{usage}{f' (default {default})' if default else ''}: {text}", "* ") for usage, default, text in rows
    )


def short_name(row: tuple[str, str, str]) -> str:
    """Return the name of an option, without its value and its aliases."""
    return row[0].split()[0].strip("`,")


def described(commands: dict[str, Any], prefix: str, common_title: str, common_min: int) -> str:
    """Return a section for the options that `common_min` of these commands share, and one for each command."""
    rows = {name: [parameter_row(one) for one in each.params if not one.hidden] for name, each in commands.items()}
    rows |= {name: [] for name in FOR_DEVELOPERS if name in rows}
    uses = Counter(row for own in rows.values() for row in own)
    most_used: dict[str, tuple[str, str, str]] = {}  # one meaning for each name, since commands refer to it by name
    for row, count in uses.most_common():
        if count >= common_min:
            most_used.setdefault(short_name(row), row)
    common = {row: name for name, row in most_used.items()}
    anchor = common_title.lower().replace(" ", "-")
    is_universal = common_min == len(commands)
    sections = [f"## {common_title}\n\n{parameters(common)}"]
    for name, command in commands.items():
        summary, *details = map(paragraph, command.help.split("\n\n"))
        example = next((line for line in (command.epilog or "").splitlines() if " " in line), "")
        if guide := GUIDES.get(prefix + name):
            summary, details = paragraph(f"{summary} [Details](../{guide})."), []
        shared = "" if is_universal else ", ".join(f"`{common[row]}`" for row in rows[name] if row in common)
        own, sibling = [row for row in rows[name] if row not in common], SIBLINGS.get(name, "")
        same = [row for row in own if row in rows.get(sibling, ())]
        sections += [
            f"## {prefix}{name}\n", summary, example and f"    fastpaxos-live {prefix}{example}\n", *details,
            name in FOR_DEVELOPERS and f"`fastpaxos-live help {name}` shows the options.\n",
            parameters(row for row in own if row not in same),
            same and paragraph(f"As for [{sibling}](#{sibling}): {', '.join(f'`{short_name(row)}`' for row in same)}."),
            shared and paragraph(f"[Common](#{anchor}): {shared}."),
        ]
    return "\n".join(filter(None, sections))


def cli() -> str:
    """Return the reference of the commands of `fastpaxos-live`."""
    return described(command_line(), "", "Common options", 3)


def benchmarks() -> str:
    """Return the reference of the commands of `fastpaxos-live bench` that are for tuning."""
    commands = typer.main.get_command(bench).commands
    return described({name: commands[name] for name in MAIN_BENCHMARKS}, "bench ", "Options of sweep and profile", 2)


def amount(key: str, number: int) -> str:
    """Return a number of a setting; a size gets the largest unit that divides it."""
    for power, unit in ((40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")):
        if "bytes" in key and number and number % (1 << power) == 0:
            return f"{number >> power:,} {unit}"
    return f"{number:,}"


def setting(row: Setting) -> str:
    """Return the heading and the paragraph of a setting."""
    key, meta, field = row.key, row.meta, row.field
    if field.required:
        values = "This setting is required."
    elif field.default is None:
        values = ""
    elif meta.ge is None:
        values = f"The default is `{json.dumps(field.default)}`."
    else:
        default, least, most = (amount(key, number) for number in (field.default, meta.ge, meta.le))
        values = f"The default is {default} (range: {least} to {most})."
        if meta.le >= INT_MAX and row.table == "redis":  # these bounds are only those of a type
            values = f"The default is {default}."
    tool = "`config set`" if row.use.is_for_operators else "CONFIG"
    in_config = f"{tool} calls it `{row.name}`." if row.name not in ("", key) else ""
    return f"#### `{key}`\n\n" + paragraph(f"{meta.description} {values} {in_config}")


def settings() -> str:
    """Return a section for each table of `cell.toml`."""
    parts = []
    for title in TABLES:
        parts += [f"### `{title}`\n", *(setting(row) for row in SETTINGS if row.table == title.strip("[]"))]
    return "\n".join(parts)


def changeable(scope: str) -> str:
    """Return the settings with this scope that CONFIG SET or FPL.CONFIG SET changes, each with a link to its key."""
    rows = [row for _, row in sorted(BY_NAME.items()) if row.use.scope is Scope(scope) and not row.use.is_fixed]
    return paragraph(", ".join(f"[`{row.name}`](../reference/configuration.md#{row.key})" for row in rows) + ".")


def info() -> str:
    """Return a list of fields for each section of INFO; those with the same description share an item."""
    parts = []
    for section in SECTIONS.values():
        found: dict[str, tuple[list[str], list[str]]] = {}
        for field in section.fields:
            names, metrics = found.setdefault(field.description, ([], []))
            names.append(f"`{field.name}`")
            exported = [field.metric, *(f"{each.name}{{{','.join(each.labels)}}}" for each in field.series)]
            metrics += [f"`{name}`" for name in exported if name]
        items = ""
        for text, (names, metrics) in found.items():
            also = f" ({', '.join(metrics)})" if metrics else ""
            items += paragraph(f"{', '.join(names)}{also}: {text}", "* ")
        if items:
            parts.append(f"## {section.title}\n\n{items}")
    return "\n".join(parts)


def metrics() -> str:
    """Return the metrics that are not in INFO."""
    rows = [(f"`{each.name}`", "histogram", each.description) for each in HISTOGRAMS]
    rows += [(f"`{name}`", kind, text) for (name, text), kind in ((STAGES, "counter"), (UP, "gauge"))]
    return table(("metric", "type", "meaning"), rows)


def drops() -> str:
    """Return the reasons to drop a frame."""
    texts = Table(SPEC / "drops.py").texts()
    return table(("reason", "frames"), [(f"`{drop}`", texts[f"DROP_{drop.upper()}"]) for drop in DROPS])


def layouts(*names: str) -> str:
    """Return the fields of these records."""
    types = {getattr(formats, name).__metadata__[0]: name for name in ("u8", "u16", "u32", "u64", "i64")}
    fields = Table(SPEC / "formats.py").layouts()
    rows = [
        ("" if field.at else f"`{name}`", field.at, types[field.code], field.name, field.text)
        for name in names
        for field in fields[name]
    ]
    return table(("record", "offset", "type", "field", "meaning"), rows)


def connection() -> str:
    """Return the state diagram of a client's connection."""
    return "\n".join(diagram(compile_files(CONNECTION).machines["connection"])) + "\n"


def move() -> str:
    """Return the state diagram of a cell in a cluster."""
    return "\n".join(diagram(compile_files(MOVE).machines["move"])) + "\n"


MAKERS: dict[str, Callable[..., str]] = {
    make.__name__: make
    for make in (
        commands, own_commands, unlike_redis, cli, benchmarks, settings, changeable, info, metrics, drops, layouts,
        connection, move)
}


def regenerated(text: str) -> str:
    """Return the text of a page with its generated parts up to date."""
    def part(found: re.Match[str]) -> str:
        name, *arguments = found[2].split()
        return f"{found[1]}\n{MAKERS[name](*arguments)}\n"

    return GENERATED.sub(part, text)


if __name__ == "__main__":
    for page in PAGES:
        if (text := regenerated(page.read_text())) != page.read_text():
            page.write_text(text)
            print(f"wrote {page.relative_to(ROOT)}")
