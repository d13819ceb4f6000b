"""Planted bugs: the reference core, a specification or the host with one line changed (PML 6.3).

They measure which bugs the simulator finds.
"""

import sys
from dataclasses import dataclass
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from itertools import count
from pathlib import Path
from types import ModuleType

from .. import reference
from ..smc.emit_python import emit_python
from ..smc.emit_steps import emit_steps
from ..spec import CONNECTION, compiled_with
from .host_mutant import PACKAGE, host_mutant
from .spec_mutant import SpecMutant

SPEC = "spec/"
REFERENCE = "reference/"
_numbers = count(1)


@dataclass(frozen=True, slots=True)
class Mutant:
    """A change at one place in one file of `reference/`, of a specification, or of the code around the core."""

    name: str
    module: str  # a file of the package without .py, such as "reference/log/wire" or "spec/acceptor"
    old: str
    new: str
    plan: str = "swarm"  # one of PLANS: the runs that find it soon
    raises: str = ""  # the exception that may reveal it; any other means that the planted text is wrong

    def load(self) -> ModuleType:
        """Return the module that has the changed core's `Replica`."""
        return load_mutant(self.old, self.new, self.module)


def load_mutant(old: str, new: str, module: str) -> ModuleType:
    """Copy the package `reference`, with `new` instead of `old` in `module`, and return the copy's `api.replica`.

    `old` must occur exactly once. A changed specification is compiled, and becomes the copy's `log.machines` or
    `replica.connection`. Raise ValueError if `old` does not occur once, SpecError if the changed specification is
    invalid. The real package stays as it is.
    """
    folder = Path(reference.__file__).parent
    if not module.startswith((SPEC, REFERENCE)):
        return host_mutant(_changed(PACKAGE / f"{module}.py", old, new), module)
    if module.startswith(SPEC):
        name = module.removeprefix(SPEC)
        files = compiled_with(name)
        unit = SpecMutant("", name, old, new).unit(files)
        emit, module = (emit_steps, "replica/connection") if files is CONNECTION else (emit_python, "log/machines")
        source = emit(unit)
    else:
        source = _changed(PACKAGE / f"{module}.py", old, new)
    package = f"{reference.__name__}_mutant_{next(_numbers)}"
    spec = spec_from_file_location(
        package, folder / "__init__.py", submodule_search_locations=[str(folder)]
    )
    assert spec is not None
    sys.modules[package] = module_from_spec(spec)
    name = f"{package}.{module.removeprefix(REFERENCE).replace('/', '.')}"
    changed = ModuleType(name)
    changed.__package__ = name.rpartition(".")[0]
    sys.modules[name] = changed
    exec(compile(source, f"<mutant of {module}.py>", "exec"), changed.__dict__)
    return import_module(f"{package}.api.replica")


def _changed(path: Path, old: str, new: str) -> str:
    source = path.read_text(encoding="utf-8")
    if source.count(old) != 1:
        raise ValueError(f"{path.name} has {source.count(old)} times, not once: {old!r}")
    return source.replace(old, new)
