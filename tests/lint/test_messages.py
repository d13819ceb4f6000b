"""Nothing that an installed package shows points to what only a checkout has, unless it says that it needs one."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import typer
from bench.__main__ import app as bench
from tests.kit import ROOT
from tests.lint.tables import command_line

PACKAGE = ROOT / "src/fastpaxos_live"
TARGETS = re.findall(r"^\.PHONY: (.*)$", (ROOT / "Makefile").read_text(), re.M)[0].split()
OF_CHECKOUT = re.compile(
    r"(?<![\w/-])(?:\.+/)*(?:docs|deploy|tests|examples|tools|bench|src)/|\w\.md\b|-m (?:bench|tests)\b"
    rf"|\bmake (?:{'|'.join(TARGETS)})\b")
# The links in these files are for the manual's pages; /metrics leaves them out.
FOR_THE_MANUAL = {
    PACKAGE / "config/settings.py", *PACKAGE.glob("service/info/sections/*.py"), ROOT / "bench/report/markdown.py"}
ONLY_IN_A_CHECKOUT = {(ROOT / "bench/places.py", "python -m bench")}


def misleads(text: str) -> bool:
    """Return whether a text points into a checkout without saying so. A single word is a path that the code opens."""
    return " " in text and "checkout" not in text and OF_CHECKOUT.search(text) is not None


def strings(node: ast.AST) -> Iterator[str]:
    """Yield the strings of Python code, but for its docstrings."""
    match node:
        case ast.Expr(value=ast.Constant()):
            pass
        case ast.JoinedStr():
            yield ast.unparse(node)
        case ast.Constant(value=str() | bytes() as value):
            yield value if isinstance(value, str) else value.decode("latin-1")
        case _:
            for child in ast.iter_child_nodes(node):
                yield from strings(child)


def shown(path: Path) -> list[str]:
    """Return the texts of a file that a user may see."""
    text = path.read_text()
    if not OF_CHECKOUT.search(text):
        return []
    if path in FOR_THE_MANUAL:
        text = re.sub(r"\]\((?:[\w./-]+\.md|docs/)[^)]*\)", "]", text)
    if path.suffix == ".py":
        return list(strings(ast.parse(text)))
    if path.suffix in (".pyx", ".pxi"):
        return re.findall(r'(?s:""".*?""")|#.*|"((?:\\.|[^"\\\n])*)"', text)
    return text.splitlines()


def test_messages_and_shipped_files() -> None:
    sources = [
        path for top in (PACKAGE, ROOT / "bench") for path in top.rglob("*")
        if path.suffix in (".py", ".pyx", ".pxi", ".html", ".js") and not path.is_relative_to(PACKAGE / "generated")]
    sources += filter(Path.is_file, ROOT.glob("deploy/**/*"))
    found = {(path, text) for path in sources for text in shown(path) if misleads(text)}
    assert not (wrong := found - ONLY_IN_A_CHECKOUT), "\n".join(f"{path}: {text}" for path, text in sorted(wrong))


def test_the_help_of_commands() -> None:
    commands = [*command_line().values(), *typer.main.get_command(bench).commands.values()]
    assert [command.name for command in commands if misleads(command.help or "")] == []


@pytest.mark.parametrize("text", ["see docs/", "see tls.md", "run `make build`", "python -m bench", "in ./examples/"])
def test_the_rule_finds(text: str) -> None:
    assert misleads(text) and not misleads(f"{text}, in a checkout")
