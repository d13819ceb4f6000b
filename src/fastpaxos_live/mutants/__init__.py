"""Plants bugs in the specifications and in the code, and runs the checks that should find them (PML 6.3).

The bugs are test data. Their modules are in tests/mutants of a checkout or of the source distribution, and are imported
as parts of this package. Wheels contain neither.
"""

from pathlib import Path

# The package is in src/, or in a separate build below build/.
for _root in Path(__file__).resolve().parents:
    if (_root / "tests/mutants/bugs.py").exists():
        __path__.append(str(_root / "tests/mutants"))
        break
