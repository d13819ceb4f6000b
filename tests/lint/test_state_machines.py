"""Only generated code changes the variables of the state machines."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from tests.kit import ROOT

from fastpaxos_live.generated.machines import STEPS
from fastpaxos_live.spec import MACHINES


def last_name(node: ast.expr) -> str:
    return node.attr if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else ""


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
    package = ROOT / "src/fastpaxos_live"
    wrong = [text for path in sorted((package / "reference").rglob("*.py")) for text in assigned_in_python(path)]
    wrong += [text for path in sorted((package / "core").rglob("*.p[xy][xdi]")) for text in assigned_in_cython(path)]
    assert wrong == []


def test_machines_take_events_in_the_listed_order() -> None:
    """An import in spec/ can change it. The compiled core skips the last two machines if it has no sub-leases."""
    assert tuple(step.__name__.removesuffix("_step") for step in STEPS) == MACHINES
    assert MACHINES[-2:] == ("lessor", "holder")


def test_only_events_change_a_connection() -> None:
    """A client has no state except that of its machines, and no flags but its settings and that of held replies."""
    package = ROOT / "src/fastpaxos_live"
    state = re.compile(r"\b(?:c|client)\.(?:connection|sending|receiving|transaction) = ")
    files = [*(package / "reference").rglob("*.py"), *(package / "core").rglob("*.pyx")]
    changed = {path.name for path in files if state.search(path.read_text())}
    assert changed == {"invariants.pyx"}  # corrupts clients on purpose, to test its checks
    client = (package / "core/replica/client.pyx").read_text().partition("cdef struct Client:")[2].partition("\n\n")[0]
    assert re.findall(r"bint (\w+)", client) == ["redirect", "readonly", "packs", "can_withdraw"]


def test_assignments_to_machines_are_seen(tmp_path: Path) -> None:
    python, cython = tmp_path / "one.py", tmp_path / "one.pyx"
    python.write_text("a, b = s.acceptor, 1\na.last = 1\ns.reign.acked[2] += 1\nself.acceptor = 3\nx = a.last == 1\n")
    assert len(list(assigned_in_python(python))) == 2
    cython.write_text("cdef Reign *r = &s.reign\nr.beat = 1\ns.acceptor.last += 1\nif s.acceptor.last == 1: pass\n")
    assert len(list(assigned_in_cython(cython))) == 2
