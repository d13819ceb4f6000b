"""Planted bugs in the code around the core, such as `peers/notes.py` and `disk/recovery.py` (PML 6.3)."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from ..reference.api import replica

PACKAGE = Path(__file__).parents[1]


def host_mutant(source: str, module: str) -> ModuleType:
    """Return a core like the reference core, whose simulations run `source` instead of the code of `module`."""
    original = import_module(f"..{module.replace('/', '.')}", __package__)
    changed = ModuleType(original.__name__)
    changed.__package__ = original.__package__
    exec(compile(source, f"<mutant of {module}.py>", "exec"), changed.__dict__)
    codes = {name: function.__code__ for name, function in _functions(changed).items()}
    core = ModuleType(replica.__name__)
    core.__dict__.update(Replica=replica.Replica, around=partial(_replaced, _functions(original), codes))
    return core


def _functions(module: ModuleType) -> dict[str, FunctionType]:
    # Returns the module's functions and methods.
    classes = [one for one in vars(module).values() if isinstance(one, type) and one.__module__ == module.__name__]
    found = [one for place in (module, *classes) for one in vars(place).values() if isinstance(one, FunctionType)]
    return {one.__qualname__: one for one in found if one.__module__ == module.__name__}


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
