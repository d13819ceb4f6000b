"""Plants a bug for the simulator: the reference core, a specification or the host with one place changed (PML 6.3)."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from inspect import unwrap
from itertools import count
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from .. import reference
from ..cores import load_core
from ..smc.emit_python import emit_python
from ..smc.emit_steps import emit_steps
from ..spec import CONNECTION, MOVE, compiled_with
from .spec_mutant import SpecMutant, changed_source

PACKAGE = Path(__file__).parents[1]
SPEC = "spec/machines/"
REFERENCE = "reference/"
AROUND_BOTH = ("host/", "disk/", "peers/", "service/", "config/", "proxy/", "generated/move")
_numbers = count(1)


@dataclass(frozen=True, slots=True)
class Mutant:
    """A change at one place in one file of `reference/`, of a specification, or of the code around the core."""

    name: str
    module: str  # a file of the package without .py, such as "reference/log/wire" or "spec/machines/acceptor"
    old: str
    new: str
    plan: str = "swarm"  # one of PLANS: the runs that find it soon
    raises: str = ""  # the exception that may reveal it; any other means that the planted text is wrong

    def load(self) -> ModuleType:
        """Return the module that has the changed core's `Replica`."""
        return load_mutant(self.old, self.new, self.module)


def load_mutant(old: str, new: str, module: str) -> ModuleType:
    """Return a core like the reference core, with `new` instead of `old` in `module`. The real core stays as it is.

    Raises ValueError if `old` does not occur exactly once, and SpecError if a changed specification is invalid.
    """
    module, source = planted_source(old, new, module)
    if module.startswith(REFERENCE):
        return _reference_mutant(source, module.removeprefix(REFERENCE))
    return host_mutant(source, module)


def planted_source(old: str, new: str, module: str) -> tuple[str, str]:
    """Return the Python module that this change concerns, and its new text. A specification is compiled to one."""
    if not module.startswith(SPEC):
        return module, changed_source(PACKAGE / f"{module}.py", old, new)
    name = module.removeprefix(SPEC)
    files = compiled_with(name)
    unit = SpecMutant("", name, old, new).unit(files)
    if files is MOVE:
        return "generated/move", emit_steps(unit)
    if files is CONNECTION:
        return f"{REFERENCE}replica/connection", emit_steps(unit)
    return f"{REFERENCE}log/machines", emit_python(unit)


def _reference_mutant(source: str, module: str) -> ModuleType:
    # Imports the package `reference` again under another name, with this source for one of its modules.
    folder, package = PACKAGE / REFERENCE, f"{reference.__name__}_mutant_{next(_numbers)}"
    spec = spec_from_file_location(package, folder / "__init__.py", submodule_search_locations=[str(folder)])
    assert spec is not None
    sys.modules[package] = module_from_spec(spec)
    changed = ModuleType(f"{package}.{module.replace('/', '.')}")
    sys.modules[changed.__name__] = changed
    _execute(source, changed)
    return import_module(f"{package}.api.replica")


def host_mutant(source: str, module: str) -> ModuleType:
    """Return a core whose simulations run `source` instead of the code of `module`.

    Only functions, methods and properties are replaced, not constants. It is the compiled core, which is several times
    faster, if that uses the module just as the reference does.
    """
    original = import_module(f"..{module.replace('/', '.')}", __package__)
    changed = ModuleType(original.__name__)
    _execute(source, changed)
    codes = {name: function.__code__ for name, function in _functions(changed).items()}
    replica = load_core("cython" if module.startswith(AROUND_BOTH) else "python")
    core = ModuleType(replica.__name__)
    core.__dict__.update(Replica=replica.Replica, around=partial(_replaced, _functions(original), codes))
    return core


def _execute(source: str, module: ModuleType) -> None:
    module.__package__ = module.__name__.rpartition(".")[0]
    exec(compile(source, f"<mutant of {module.__name__}>", "exec"), vars(module))


def _functions(module: ModuleType) -> dict[str, FunctionType]:
    classes = [one for one in vars(module).values() if isinstance(one, type) and one.__module__ == module.__name__]
    members = [one for place in (module, *classes) for one in vars(place).values()]
    members += [one.fget for one in members if isinstance(one, property)]
    functions = [unwrap(one) for one in members if isinstance(one, FunctionType)]  # some have decorators
    return {one.__qualname__: one for one in functions if one.__module__ == module.__name__}


@contextmanager
def _replaced(functions: dict[str, FunctionType], codes: dict[str, CodeType]) -> Iterator[None]:
    # Other modules have imported these functions already, so each keeps its identity.
    usual = {name: functions[name].__code__ for name in codes}
    try:
        for name, code in codes.items():
            functions[name].__code__ = code
        yield
    finally:
        for name, code in usual.items():
            functions[name].__code__ = code
