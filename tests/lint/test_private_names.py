"""An underscore means private: no other module of the program uses such a name. Tests may."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator

from tests.kit import ROOT

PACKAGE = ROOT / "src/fastpaxos_live"
TOPS = PACKAGE, ROOT / "bench"


# Python's own conventions: the methods of named tuples, and compiled modules.
NOT_PRIVATE = {"_", "_asdict", "_fields", "_make", "_replace", *(path.stem for path in PACKAGE.rglob("_*.pyx"))}
NOT_PRIVATE |= {"_sock", "_close"}  # of redis-py's connections


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.startswith("__") and name not in NOT_PRIVATE


def defined(tree: ast.AST) -> Iterator[str]:
    """Yield the names that a module defines. A protocol only declares those of others."""
    protocols = (one for one in ast.walk(tree) if "Protocol" in map(ast.unparse, getattr(one, "bases", ())))
    declared = {node for one in protocols for statement in one.body for node in ast.walk(statement)}
    for node in set(ast.walk(tree)) - declared:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and is_own(node):
            yield node.attr


def is_own(node: ast.Attribute) -> bool:
    return ast.unparse(node.value) in ("self", "cls", "super()")


def used(tree: ast.AST) -> Iterator[tuple[str, int]]:
    """Yield the names that are imported, and the attributes of other objects than `self`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            yield from ((alias.name, node.lineno) for alias in node.names)
        elif isinstance(node, ast.Attribute) and not is_own(node):
            yield node.attr, node.lineno


def trespasses(sources: dict[str, str], compiled: set[str]) -> list[tuple[str, int, str]]:
    """Return each use of a private name that another source, or the compiled code, defines."""
    trees, homes = {path: ast.parse(text) for path, text in sources.items()}, defaultdict(set)
    for path, tree in trees.items():
        for name in filter(is_private, defined(tree)):
            homes[name].add(path)
    return [
        (path, line, name)
        for path, tree in trees.items()
        for name, line in used(tree)
        if (name in homes or name in compiled) and path not in homes.get(name, ())
    ]


def test_a_private_name_of_another_module_is_noticed():
    sources = {"a": "def _f(): pass\nclass A:\n def g(self): self._x = 1", "b": "from a import _f\nb._x\nos._exit"}
    assert trespasses(sources, set()) == [("b", 1, "_f"), ("b", 2, "_x")]


def texts(*patterns: str) -> dict[str, str]:
    paths = (path for top in TOPS for pattern in patterns for path in top.rglob(pattern))
    return {str(path.relative_to(ROOT)): path.read_text() for path in paths if "generated" not in path.parts}


def found() -> list[tuple[str, int, str]]:
    python, cython = texts("*.py"), texts("*.pyx", "*.pxi")
    compiled = {name for text in cython.values() for name in re.findall(r"^ *def (_[a-z]\w*)", text, re.M)}
    for path, text in cython.items():  # as Python, each line has only the attributes that it takes from other objects
        lines = (re.findall(r"(?<!self)(?<!self\))(?<=[\w)\]])\.(_[a-z]\w*)", line) for line in text.splitlines())
        python[path] = "\n".join("; ".join(f"other.{name}" for name in names) for names in lines)
    return trespasses(python, compiled)


def test_no_module_uses_a_private_name_of_another():
    assert found() == []
