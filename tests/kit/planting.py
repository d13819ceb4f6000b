"""Run pytest with a planted bug, to see which tests find it.

    .venv/bin/python -m tests.kit.planting "NAME OF THE BUG" tests/core/log -x

The bug is only in this process and in the proxies that it starts, and never in the compiled core.
"""

import os
import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from types import CodeType

import pytest

PACKAGE = "fastpaxos_live"
PLANTED = "FPL_PLANTED"  # the variable with the name of the bug


class Planter(SourceFileLoader):
    """Imports one module from another text."""

    def __init__(self, name: str, path: str, source: str) -> None:
        super().__init__(name, path)
        self._source = source

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return spec_from_file_location(name, self.path, loader=self) if name == self.name else None

    def get_code(self, _: str) -> CodeType:
        return compile(self._source, self.path, "exec")


def plant(name: str) -> None:
    from fastpaxos_live.mutants import bugs, core_mutant

    if (bug := bugs.BY_NAME.get(name)) is None:
        sys.exit(f"tests/mutants has no bug {name!r}")
    module, source = core_mutant.planted_source(bug.old, bug.new, bug.module)
    for imported in [imported for imported in sys.modules if imported.startswith(PACKAGE)]:  # with the right text
        del sys.modules[imported]
    path = core_mutant.PACKAGE / f"{module}.py"
    sys.meta_path.insert(0, Planter(f"{PACKAGE}.{module.replace('/', '.')}", str(path), source))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    plant(sys.argv[1])
    os.environ[PLANTED] = sys.argv[1]
    sys.exit(pytest.main(sys.argv[2:]))
