"""Every command, option, setting and field is documented, and the documents agree with the code."""

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import typer
from bench.__main__ import app as bench
from fastpaxos_live.mutants.bugs import PLANTED
from tests.kit import ROOT
from tests.kit.scenario import scenarios

from fastpaxos_live import __version__, _api
from fastpaxos_live.check import scopes
from fastpaxos_live.cli.application import application
from fastpaxos_live.generated.machines import ROWS
from fastpaxos_live.server import config
from fastpaxos_live.server.commands.info import Counters, View, info_text
from fastpaxos_live.server.saving import Saving
from fastpaxos_live.sim.faults.unhandled import UNHANDLED
from fastpaxos_live.sim.runs.plans import FAULTS
from fastpaxos_live.smc.__main__ import main as smc
from fastpaxos_live.smc.compile import compile_files
from fastpaxos_live.smc.emit_docs import diagram
from fastpaxos_live.smc.parse import parse
from fastpaxos_live.smc.tables import Table
from fastpaxos_live.spec import CONNECTION, MACHINES, SPECS, formats
from fastpaxos_live.spec.commands import COMMANDS, Command
from fastpaxos_live.spec.drops import DROPS

DOCUMENTS = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]
OPERATIONS = (ROOT / "docs/operations.md").read_text()
SPECIFICATION = (ROOT / "docs/specification.md").read_text()
SPEC = ROOT / "src/fastpaxos_live/spec"
REWRITE = os.environ.get("FPL_REWRITE", "0") not in ("", "0")
PROTOCOL = (ROOT / "docs/protocol.md").read_text()
# The commands on data by their complexity; docs/commands.md explains the letters.
COMPLEXITIES = {
    "O(1)": "dbsize decr decrby expire expireat expiretime flushall flushdb fpl.epoch getbit incr incrby incrbyfloat "
    "memory object persist pexpire pexpireat pexpiretime pttl randomkey strlen swapdb ttl type",
    "O(A)": "bitfield_ro del exists touch unlink watch",
    "O(R)": "bitcount bitpos getrange substr",
    "O(V)": "append copy dump fpl.version get getdel getex getset move psetex rename renamenx restore set setbit setex "
    "setnx setrange",
    "O(A + V)": "bitfield bitop mget mset msetnx",
    "O(V * V)": "lcs",
    "O(N)": "keys",
    "O(count)": "scan",
    "that of its parts": "exec fpl.multiop fpl.session",
}
# A mark, and the table or diagram below it.
MARKED = re.compile(r"^(<!-- (\w+) -->\n)(?:(?:\|.*\n)+|```mermaid\n(?:.*\n)*?```\n)?", re.M)
EVERYTHING = "\n".join(path.read_text() for path in DOCUMENTS)


def command_line() -> dict[str, list[str]]:
    """Return the options of each command of the command line."""
    group = typer.main.get_command(application([]))
    return {
        name: [option for parameter in command.params for option in parameter.opts]
        for name, command in group.commands.items()
    }


@pytest.mark.parametrize("command", command_line())
def test_every_command_and_option_is_documented(command: str) -> None:
    assert re.search(rf"fastpaxos-live {command}\b", EVERYTHING)
    options = [option for option in command_line()[command] if option.startswith("--")]
    assert [option for option in options if option not in EVERYTHING] == []


def table_of(name: str) -> str:
    """Return the table below the mark `<!-- name -->`, made from the specification."""
    if name == "COMMANDS":
        return lines_of(("command", "arguments", "since", "guarantee", "complexity", ""), list(command_rows()))
    if name == "CONNECTION":
        return "\n".join(diagram(compile_files(CONNECTION).machines["connection"])) + "\n"
    if name == "DROPS":
        texts = Table(SPEC / "drops.py").texts()
        return lines_of(("reason", "frames"), [(f"`{drop}`", texts[f"DROP_{drop.upper()}"]) for drop in DROPS])
    table = Table(SPEC / "formats.py")
    if name != "FRAMES":
        types = {formats.u8: "u8", formats.u16: "u16", formats.u32: "u32", formats.u64: "u64", formats.i64: "i64"}
        rows = [(field.at, types[field.code], field.name, field.text) for field in table.layouts()[name]]
        return lines_of(("offset", "type", "field", "meaning"), rows)
    texts = table.texts()
    channel = {type: name for name, types in formats.CHANNELS.items() for type in types}
    rows = [(type, name, texts[name], channel[type]) for type, name in sorted(formats.FRAMES.items())]
    return lines_of(("type", "name", "fields used", "channel"), rows)


def lines_of(head: tuple[str, ...], rows: list[tuple]) -> str:
    """Return a Markdown table."""
    cells = [" | ".join(map(str, row)).rstrip() for row in (head, *rows)]
    return f"| {cells[0]} |\n|{'---|' * len(head)}\n" + "".join(f"| {line} |\n" for line in cells[1:])


def command_rows() -> Iterator[tuple[str, ...]]:
    for command in COMMANDS.values():
        for one in command.subcommands or (command,):
            if one.name.endswith("|help"):
                continue
            name = one.name.upper().replace("|", " ")
            syntax = re.sub(r"([\[<])[a-z_-]+=|:[a-z]+(?![a-z:])", r"\1", one.syntax).replace("|", "\\|")
            yield f"`{name}`", syntax and f"`{syntax}`", one.since, *promises(one), one.summary


def promises(command: Command) -> tuple[str, str]:
    """Return the guarantee and the complexity of a command; each one on data must have a complexity."""
    name, flags = command.name.partition("|")[0], command.flags.split()
    complexity = next((one for one, names in COMPLEXITIES.items() if name in names.split()), "")
    if not complexity:
        assert not command.core or not {"readonly", "write"} & {*flags}, name
        return "local", ""
    return "write" if "write" in flags or name == "exec" else "read", complexity


@pytest.mark.parametrize(("name", "tables"), [("design", 15), ("commands", 1), ("operations", 1)])
def test_what_is_specified_is_documented(name: str, tables: int) -> None:
    """FPL_REWRITE=1 writes the tables anew."""
    path = ROOT / f"docs/{name}.md"
    text = path.read_text()
    made = MARKED.sub(lambda found: found[1] + table_of(found[2]), text)
    if REWRITE:
        path.write_text(made)
    assert made.count("<!-- ") == tables
    assert REWRITE or text == made


def test_every_setting_is_documented() -> None:
    tables = {
        "[cell]": config._Cell,
        "[[replica]]": config._Replica,
        "[limits]": config.Limits,
        "[lease]": config.Lease,
    }
    rows = [line.split("|")[1] for line in OPERATIONS.splitlines() if line.startswith("| `[")]
    for table, kind in tables.items():
        mine = " ".join(row for row in rows if f"`{table} " in row)
        documented = set(re.findall(r"(\w+)`", mine))
        assert documented == set(kind.__struct_fields__), table


def test_documented_defaults_are_the_defaults() -> None:
    rows = re.findall(r"^\| `\[(limits|lease)\] (\w+)` \| (\d+) \|", OPERATIONS, re.M)
    assert len(rows) == len(config.Limits.__struct_fields__) + len(config.Lease.__struct_fields__)
    for table, key, value in rows:
        defaults = {"limits": config.Limits(), "lease": config.Lease()}[table]
        assert getattr(defaults, key) == int(value), key


EXAMPLE = "\n".join(re.findall(r"```toml\n(.*?)```", OPERATIONS, re.S))


def test_the_example_is_a_configuration() -> None:
    cell = config.parse_config(EXAMPLE, Path("/cells/example.toml"))
    assert cell.name == "example"


def tell(found: re.Match[str]) -> str:
    return f"{found[1]}N" if found[1] else f"{found[2]}_X"


@pytest.mark.parametrize("role", ["master", "replica"])
def test_every_field_of_info_is_documented(role: str) -> None:
    cell = config.parse_config(EXAMPLE, Path("/cells/example.toml"))
    status = dict.fromkeys(_api.Status.__annotations__, 1)
    followers = {member.id: (1, 1) for member in cell.replicas[1:]}
    status |= {"role": role, "serving": role == "master", "heard": [1], "followers": followers, "linked": [1]}
    status["lagging"] = []
    status["databases"] = {0: (1, 1)}
    counts = dict.fromkeys(_api.Counts.__annotations__, 1) | {"calls": {"get": 1}, "errors": {"ERR": 1}}
    counts |= {"rejected": {}, "failed": {}}
    checks = dict.fromkeys(_api.Checks.__annotations__, 1)
    memory = dict.fromkeys(_api.Memory.__annotations__, 1)
    view = View(status, counts, {"closed": 1}, cell, cell.replicas[0], Counters(), Saving(), checks, memory)
    table = OPERATIONS.partition("## INFO")[2].partition("\n## ")[0]
    documented = set(re.findall(r"`(\w+)`", table))
    fields = re.findall(r"^(\w+):", info_text(view, ["all"]), re.M)
    assert len(fields) > 40
    names = [re.sub(r"^(slave|member)\d$|^(cmdstat|errorstat)_\w+$", tell, field) for field in fields]
    assert [name for name in names if name not in documented] == []


@pytest.mark.parametrize("path", DOCUMENTS, ids=lambda path: path.name)
def test_links_lead_somewhere(path: Path) -> None:
    for target in re.findall(r"\]\(([^)#:]+)(?:#[^)]*)?\)", path.read_text()):
        assert (path.parent / target).exists(), target


def test_files_that_documents_name_exist() -> None:
    folders = "codec|core|reference|host|server|cli|disk|peers|embed|mutants|sim|smc|spec|check"
    for name in re.findall(rf"`((?:{folders})/[\w/]+\.\w+)`", EVERYTHING):
        assert (ROOT / "src/fastpaxos_live" / name).exists(), name


def shown(cell: str) -> Iterator[str]:
    """Yield each entry of the last column of paper.md that does not exist: tests, scenarios, commands."""
    verbs = re.findall(r"^\.PHONY: (.*)$", (ROOT / "Makefile").read_text(), re.M)[0].split()
    for part in cell.split(";"):
        name, _, title = part.strip().partition(": ")
        name = name.strip("`")
        if name.startswith("tests/"):
            path, _, function = name.partition("::")
            found = (ROOT / path).exists() and (not function or defines(ROOT / path, function))
        elif name.endswith(".txt"):
            found = title.strip('"') in dict(scenarios((ROOT / "tests/data/cell" / name).read_text()))
        elif name.startswith("make "):
            found = name.split()[1] in verbs
        elif name.startswith("python -m bench "):
            found = name.split()[3] in typer.main.get_command(bench).commands
        else:
            _, command, *options = name.split()
            found = set(options) <= set(command_line().get(command, options and []))
        if not found:
            yield part


def test_the_paper_is_shown_section_by_section() -> None:
    lines = (ROOT / "docs/paper.md").read_text().splitlines()
    rows = [line.split(" | ") for line in lines if re.match(r"\| \d", line)]
    assert len(rows) > 35
    for _, what, here, by in rows:
        by = by.removesuffix("|").strip()
        assert by or "not" in here or "no " in here, what
        assert not by or list(shown(by)) == [], what


def defines(path: Path, function: str) -> bool:
    """Check whether the file defines a function of that name."""
    return re.search(rf"^\s*(?:def|cp?def)\b[^=\n]*?\b{function}\(", path.read_text(), re.M) is not None


def test_the_walk_of_a_set_leads_through_the_code() -> None:
    walk = (ROOT / "docs/walk-of-a-set.md").read_text()
    steps = re.findall(r"^\|.*\| `([\w/.]+)` \| `(\w+)` \|$", walk, re.M)
    assert len(steps) >= 25
    wrong = [step for step in steps if not defines(ROOT / "src/fastpaxos_live" / step[0], step[1])]
    assert wrong == []
    code = "\n".join(path.read_text() for path in (ROOT / "src").rglob("*.p[xy][xi]"))
    named = set(re.findall(r"`((?:replica|client|paxos|log|acceptor|coordinator|edge|writer|db|resp)_\w+)`", walk))
    assert [name for name in named if name not in code] == []


def test_every_fault_is_documented() -> None:
    code = "\n".join(path.read_text() for path in (ROOT / "src/fastpaxos_live/sim").rglob("*.py"))
    counted = {*FAULTS, *re.findall(r"\bcount\(\"(\w+[a-z])\"\)", code)}
    assert {"crash", "loss", "corrupt", "read_fails"} <= counted
    documented = set(re.findall(r"`(\w+)`", (ROOT / "docs/simulator.md").read_text()))
    assert counted <= documented


def test_what_the_simulator_leaves_out_is_documented() -> None:
    text = (ROOT / "docs/simulator.md").read_text()
    for name, (damage, effect, why) in UNHANDLED.items():
        assert f"| `{name}` | {damage} | {effect} | {why} |\n" in text


def test_words_of_the_glossary_are_in_the_code() -> None:
    code = "\n".join(path.read_text() for path in (ROOT / "src").rglob("*.py"))
    for row in (ROOT / "docs/glossary.md").read_text().splitlines():
        where = row.split("|")[4] if row.startswith("| ") else ""
        for name in re.findall(r"`([A-Za-z_]\w+)`", where):
            assert re.search(rf"\b{name}\b", code) or list(ROOT.rglob(f"src/**/{name}.py*")), name


def test_readme_and_changelog() -> None:
    readme = (ROOT / "README.md").read_text()
    assert "make run" in readme and "make test" in readme
    for verb in re.findall(r"^\.PHONY: (.*)$", (ROOT / "Makefile").read_text(), re.M)[0].split():
        assert f"make {verb}" in readme
    assert f"## {__version__}" in (ROOT / "CHANGELOG.md").read_text()
    policies = (ROOT / "docs/what-ok-means.md").read_text()
    for kind in ("always", "interval:MS", "never"):
        assert f"`{kind}`" in readme and f"`{kind}`" in policies


# --- the protocol and its specification
def rows_named(text: str) -> set[str]:
    return set(re.findall(rf"`((?:{'|'.join(MACHINES)})\.[a-z_]+)`", text))


def test_rows_that_documents_name_exist() -> None:
    named = rows_named(EVERYTHING)
    assert len(named) >= 35
    assert named <= set(ROWS)
    assert set(re.findall(r"^\| (\w+) \| .* \| [\w, ]+ \|$", PROTOCOL, re.M)) >= set(MACHINES)


def test_states_of_the_machines_are_documented() -> None:
    for machine in parse(SPECS).machines.values():
        assert re.search(rf"^\| {machine.key} \|.*\| {', '.join(machine.states)} \|$", PROTOCOL, re.M), machine.name


def test_the_readme_compiles_the_specifications(capsys: pytest.CaptureFixture[str]) -> None:
    smc([str(path) for path in SPECS])
    files = f"src/fastpaxos_live/spec/{{{','.join(MACHINES)}}}.py"
    assert f"smc {files}\n{capsys.readouterr().out}" in (ROOT / "README.md").read_text()
    assert files in SPECIFICATION


BALLOT = re.findall(r"```python\n(.*?)```", SPECIFICATION, re.S)[0]


def findings(path: Path, text: str, capsys: pytest.CaptureFixture[str]) -> str:
    """Return the findings of the compiler, each a line that starts with the name of the file."""
    path.write_text(text)
    smc([str(path)])
    out, err = capsys.readouterr()
    return (out + err).replace(f"{path.parent}/", "")


def test_the_specification_of_the_document_is_right(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    said = findings(tmp_path / "ballot.py", BALLOT, capsys)
    assert said.strip() in SPECIFICATION and said.endswith("no findings\n")


def wrong_ballots() -> Iterator[tuple[str, str, str]]:
    """Yield the text to replace, its replacement, and the finding that the document promises."""
    shown = SPECIFICATION.partition("## Static checks")[2].partition("```text\n")[2].partition("```")[0]
    for part in re.split(r"^(?=\S)", shown, flags=re.M)[1:]:
        change, _, said = part.partition("\n")
        old, _, new = change.partition("  ->  ")
        yield old, new, re.sub(r"\n {8}", " ", said)


@pytest.mark.parametrize(("old", "new", "said"), list(wrong_ballots()))
def test_findings_are_as_the_document_says(
    old: str, new: str, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert BALLOT.count(old) == 1
    found = findings(tmp_path / "ballot.py", BALLOT.replace(old, new), capsys)
    assert found.splitlines() == [line.strip() for line in said.splitlines()]


def test_every_scope_and_invariant_is_documented() -> None:
    check = SPECIFICATION.partition("## The model check")[2]
    assert [scope.name for scope in scopes.SCOPES if f"| {scope.name} | {scope.text} |" not in check] == []
    world = "".join(path.read_text() for path in (ROOT / "src/fastpaxos_live/check").glob("*.pxi"))
    texts = set(re.findall(r"fail\(b\"(.+?)\"\)", world))
    assert len(texts) > 15
    connection = (ROOT / "src/fastpaxos_live/check/connection.py").read_text()
    told = re.findall(r"raise Violation\(f?\"(.+?)\"\)", connection)
    assert len(told) > 8
    texts |= {re.sub(r"{[\w.]+}", "N", text) for text in told}
    said = " ".join(check.split()).replace("request M", "request N")
    assert [text for text in texts if f"`{text}`" not in said] == []


def assigned_in_python(path: Path) -> Iterator[str]:
    """Yield each assignment to a variable of a machine, also through another name of the machine."""
    tree = ast.parse(path.read_text())
    stored = [node for node in ast.walk(tree) if isinstance(node, ast.Name | ast.Attribute | ast.Subscript)]
    names = set(MACHINES)
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign):
            for target in node.targets:
                pairs = [(target, node.value)]
                if isinstance(target, ast.Tuple) and isinstance(node.value, ast.Tuple):
                    pairs = list(zip(target.elts, node.value.elts, strict=True))
                names |= {last_name(name) for name, value in pairs if last_name(value) in MACHINES}
    for node in stored:
        place = node.value if isinstance(node, ast.Subscript) else node
        if isinstance(node.ctx, ast.Store | ast.Del) and isinstance(place, ast.Attribute):
            if last_name(place.value) in names:
                yield f"{path.name}:{node.lineno}: {ast.unparse(node)}"


def test_each_planted_bug_is_documented_where_it_is() -> None:
    text = (ROOT / "docs/simulator.md").read_text()
    rows = [f"| {mutant.name} | `{mutant.module}` | {mutant.plan} |" for mutant in PLANTED]
    assert [row for row in rows if row not in text] == []


def last_name(node: ast.expr) -> str:
    return node.attr if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else ""


def assigned_in_cython(path: Path) -> Iterator[str]:
    """Do the same by the text of each line, also through a pointer to a machine."""
    text = path.read_text()
    kinds = "|".join(machine.capitalize() for machine in MACHINES)
    names = [*MACHINES, *re.findall(rf"cdef (?:{kinds}) \*(\w+)", text)]
    place = re.compile(rf"\b(?:{'|'.join(names)})\.\w+(?:\[[^]]*\])?\s*(?:[-+|&^]|<<|>>)?=(?!=)")
    for number, line in enumerate(text.splitlines(), 1):
        if place.search(line.partition("#")[0]):
            yield f"{path.name}:{number}: {line.strip()}"


def test_only_rows_change_what_the_machines_know() -> None:
    """protocol.md says so: promised numbers, votes, leases, marks and roles are changed by generated code only."""
    package = ROOT / "src/fastpaxos_live"
    wrong = [text for path in sorted((package / "reference").rglob("*.py")) for text in assigned_in_python(path)]
    wrong += [text for path in sorted((package / "core").rglob("*.p[xy][xdi]")) for text in assigned_in_cython(path)]
    assert wrong == []


def test_only_events_change_a_connection() -> None:
    """A client has no state except that of its machines, and no flags except its own settings."""
    package = ROOT / "src/fastpaxos_live"
    state = re.compile(r"\b(?:c|client)\.(?:connection|sending|receiving|transaction) = ")
    files = [*(package / "reference").rglob("*.py"), *(package / "core").rglob("*.pyx")]
    changed = {path.name for path in files if state.search(path.read_text())}
    assert changed == {"invariants.pyx"}  # it spoils clients, to see that it notices
    client = (package / "core/replica/client.pyx").read_text().partition("cdef struct Client:")[2].partition("\n\n")[0]
    assert re.findall(r"bint (\w+)", client) == ["redirect", "readonly"]


def test_assignments_to_machines_are_seen(tmp_path: Path) -> None:
    python, cython = tmp_path / "one.py", tmp_path / "one.pyx"
    python.write_text("a, b = s.acceptor, 1\na.last = 1\ns.reign.acked[2] += 1\nself.acceptor = 3\nx = a.last == 1\n")
    assert len(list(assigned_in_python(python))) == 2
    cython.write_text("cdef Reign *r = &s.reign\nr.beat = 1\ns.acceptor.last += 1\nif s.acceptor.last == 1: pass\n")
    assert len(list(assigned_in_cython(cython))) == 2
