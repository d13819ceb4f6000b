"""The programs of other systems: the newest one that is installed, or the one that the user names."""

import os
import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass

from ..load.errors import LoadError
from ..report.machine import first_line


@dataclass(frozen=True)
class Program:
    """An installed program."""

    path: str
    product: str
    version: tuple[int, ...]

    def __str__(self) -> str:
        return f"{self.product} {'.'.join(map(str, self.version))}"


def find(product: str, name: str, given: str = "", more: Sequence[str] = ()) -> Program | None:
    """Return the `given` program, or else the newest one of this name in PATH and among the paths `more`.

    It must call itself `product`, since Valkey also installs a redis-server. Raises LoadError if `given` does not.
    """
    if given:
        path = os.path.expanduser(given)
        path = os.path.join(path, name) if os.path.isdir(path) else path
        if found := _ask(product, os.path.abspath(shutil.which(path) or path)):
            return found
        raise LoadError(f"{path} is not {product}: `--version` gives {first_line(path, '--version') or 'nothing'}")
    paths = [*filter(None, (shutil.which(name, path=folder) for folder in os.get_exec_path())), *more]
    programs = filter(None, (_ask(product, path) for path in dict.fromkeys(map(os.path.abspath, paths))))
    return max(programs, key=lambda program: program.version, default=None)


def _ask(product: str, path: str) -> Program | None:
    said = re.match(rf"{product} \D*(\d+(?:\.\d+)+)", first_line(path, "--version"))
    return Program(path, product, tuple(map(int, said[1].split(".")))) if said else None
