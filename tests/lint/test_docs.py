"""The manual agrees with the code: what it generates, names, quotes and links to."""

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import typer
from bench.__main__ import app as bench
from tests.kit import ROOT
from tests.kit.scenario import scenarios
from tests.lint.tables import PAGES, command_line, regenerated
from typer.testing import CliRunner

from fastpaxos_live import __version__
from fastpaxos_live.config import cell as config
from fastpaxos_live.generated.machines import ROWS
from fastpaxos_live.smc.__main__ import main as smc
from fastpaxos_live.spec import MACHINES

PACKAGE = ROOT / "src/fastpaxos_live"
TEXTS = {path: path.read_text() for path in PAGES}
MANUAL = "\n".join(text for path, text in TEXTS.items() if path.name != "CHANGELOG.md")
SOURCES = [path for path in PACKAGE.rglob("*") if path.suffix in (".py", ".pyx", ".pxi")]
TARGETS = re.findall(r"^\.PHONY: (.*)$", (ROOT / "Makefile").read_text(), re.M)[0].split()
each_page = pytest.mark.parametrize("path", PAGES, ids=lambda path: str(path.relative_to(ROOT)))


def page(name: str) -> str:
    return TEXTS[ROOT / name]


def found(pattern: str, text: str, flags: int = re.M) -> list[Any]:
    """Return the matches of a pattern; there must be some."""
    matches = re.findall(pattern, text, flags)
    assert matches, pattern
    return matches


def defines(path: Path, name: str) -> bool:
    pattern = rf"^\s*(?:def|cp?def|class)\b[^=\n]*?\b{name}[(:]"
    return path.is_file() and re.search(pattern, path.read_text(), re.M) is not None


@each_page
def test_generated_parts_are_current(path: Path) -> None:
    assert TEXTS[path] == regenerated(TEXTS[path]), "run `make docs`"


def anchors(text: str) -> set[str]:
    """Return the anchors that GitHub makes of the headings."""
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in re.findall(r"^#+ (.+)$", text, re.M)}


@each_page
def test_links_have_targets(path: Path) -> None:
    for file, anchor in re.findall(r"\]\((?!https:)([^)#]*)(?:#([^)]+))?\)", TEXTS[path]):
        target = (path.parent / file).resolve() if file else path
        assert target.exists(), file
        assert not anchor or anchor in anchors(TEXTS[target]), f"{file}#{anchor}"


def test_named_files_exist() -> None:
    names = found(r"`((?!build/)\w+/(?:\w+/)*(?:\w+\.(?:py|pyx|pxi))?)`", MANUAL)
    bases = (ROOT, PACKAGE, PACKAGE / "core")
    assert [name for name in names if not any((base / name).exists() for base in bases)] == []


def test_pages_that_the_code_names_exist() -> None:
    files = [*SOURCES, *ROOT.glob("tests/**/*.py"), *ROOT.glob("bench/**/*.py"), ROOT / "setup.py"]
    named = [(path.name, name) for path in files for name in re.findall(r"\bdocs/[\w/-]+\.md", path.read_text())]
    assert named
    assert [(file, name) for file, name in named if not (ROOT / name).exists()] == []


def test_named_functions_are_where_the_maps_say() -> None:
    places = found(r"\| `([\w/]+\.\w+)` \| `(\w+)` \|$", MANUAL)
    assert [(file, name) for file, name in places if not defines(PACKAGE / file, name)] == []


@pytest.mark.parametrize("program", ["fastpaxos-live", "-m bench"])
def test_named_commands_and_options_exist(program: str) -> None:
    commands = command_line() if program == "fastpaxos-live" else typer.main.get_command(bench).commands
    before = "fastpaxos-live(?! bench)" if program == "fastpaxos-live" else "(?:-m|fastpaxos-live) bench"
    for name, rest in found(rf"{before} ([a-z]\w+)([^`#|\n]*)", MANUAL):
        options = {option for one in commands[name].params for option in one.opts + one.secondary_opts}
        assert set(re.findall(r"--[\w-]+", rest)) <= options | {"--help"}, name


def test_the_reference_has_each_benchmark_of_the_short_help_and_no_python_object() -> None:
    text = page("docs/reference/cli.md")
    names = found(r"^  ([a-z]\w+)  ", CliRunner().invoke(bench, ["--help"]).output)
    assert [name for name in names if f"## bench {name}\n" not in text and f"`{name}`" not in text] == []
    assert re.findall(rf"<(?:class|function) |{re.escape(str(ROOT))}/", text) == []


def test_make_targets_are_documented() -> None:
    assert set(found(r"(?:`|\$ )make ([\w-]+)", MANUAL)) <= set(TARGETS)
    assert set(TARGETS) <= set(found(r"`make ([\w-]+)", page("CONTRIBUTING.md")))


def test_named_settings_exist() -> None:
    named = found(r"`(\[+\w+\]+) (\w+)", MANUAL)
    assert [(table, key) for table, key in named if key not in config.TABLES[table].__struct_encode_fields__] == []


def test_the_example_configuration_is_valid() -> None:
    (example,) = found(r"```toml\n(.*?)```", page("docs/operate/configure.md"), re.S)
    assert config.parse_config(textwrap.dedent(example), Path("/cells/cell.toml")).name == "example"


@pytest.mark.parametrize("name", ["operate/troubleshooting.md", "operate/monitoring.md", "operate/health.md"])
def test_quoted_messages_are_those_of_the_code(name: str) -> None:
    """These pages quote a message as bold code, in which `...` stands for the variable parts."""
    code = re.sub(r'"\s*\n\s*f?"', "", "\n".join(path.read_text() for path in SOURCES))
    text = page(f"docs/{name}")
    unmarked = re.findall(r"^\* `(?!(?:role|state|keys|lag)` ).*", text, re.M)  # but for the columns of `status`
    assert unmarked == [], "a message that is not bold would go unchecked"
    quotes = found(r"\*\*`([^`]+)`\*\*", " ".join(text.split()))
    assert [quote for quote in quotes if any(part.strip() not in code for part in quote.split("..."))] == []


def test_named_rows_exist() -> None:
    assert set(found(rf"`((?:{'|'.join(MACHINES)})\.[a-z_]+)`", MANUAL)) <= set(ROWS)


def test_tests_and_scenarios_that_show_the_paper_exist() -> None:
    paper = page("docs/internals/paper.md")
    tests = found(r"`(tests/[\w/.]+)::(\w+)`", paper)
    assert [(file, name) for file, name in tests if not defines(ROOT / file, name)] == []
    for file, title in found(r'`(\w+\.txt)`: "(.+?)"', paper):
        assert title in dict(scenarios((ROOT / "tests/data/cell" / file).read_text()))


def test_the_changelog_has_this_version() -> None:
    assert f"## {__version__}" in page("CHANGELOG.md")


SPECIFICATION = page("docs/internals/specification.md")
(BALLOT,) = found(r"```python\n(.*?)```", SPECIFICATION, re.S)


def findings(path: Path, text: str, capsys: pytest.CaptureFixture[str]) -> str:
    """Return the output of the compiler, without the directory of the file."""
    path.write_text(text)
    smc([str(path)])
    return "".join(capsys.readouterr()).replace(f"{path.parent}/", "")


def test_the_example_specification_compiles(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    output = findings(tmp_path / "ballot.py", BALLOT, capsys)
    assert output.strip() in SPECIFICATION and output.endswith("no findings\n")


def wrong_ballots() -> Iterator[tuple[str, str, str]]:
    """Yield the text to replace, its replacement, and the findings that the page shows."""
    (shown,) = found(r"```text\n(.*?)```", SPECIFICATION, re.S)
    for old, new, output in found(r"^(\S.*)  ->  (.*)\n((?: .*\n)+)", shown):
        yield old, new, textwrap.dedent(re.sub(r"\n {8}", " ", output))


@pytest.mark.parametrize(("old", "new", "output"), list(wrong_ballots()))
def test_findings_are_as_shown(
    old: str, new: str, output: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert BALLOT.count(old) == 1
    assert findings(tmp_path / "ballot.py", BALLOT.replace(old, new), capsys) == output
