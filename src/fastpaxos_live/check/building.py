"""Compiles a model checker when a checkout first imports it, since most users of a checkout need none.

`_explore.py` stands beside each `_explore.pyx`. Python prefers a library to such a file, so it runs only without one.
"""

import os
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path


def replace_with_library(name: str, file: str) -> None:
    """Compile the extension that the module `name` in `file` stands for, and import it. Raises ImportError."""
    source = Path(file).resolve()
    root, library = source.parents[3], source.with_suffix(EXTENSION_SUFFIXES[0])
    if not (root / "setup.py").exists():
        raise ImportError("the model checker is not compiled, and this copy of the package is in no checkout")
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    environment = os.environ | {"FPL_EXTENSIONS": source.parent.name}
    # The build's progress is on stderr. Our stdout may be for JSON.
    if subprocess.run(command, cwd=root, env=environment, stdout=subprocess.DEVNULL).returncode:
        raise ImportError(f"the model checker does not compile in {root}")
    spec = spec_from_file_location(name, library)
    assert spec is not None and spec.loader is not None, "Python has a loader for its own suffix"
    sys.modules[name] = module = module_from_spec(spec)
    spec.loader.exec_module(module)
