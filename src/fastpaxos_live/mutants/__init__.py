"""Plants bugs in the specifications and in the code, and runs the checks that should find them (PML 6.3).

The bugs are test data: this package finds their modules in the checkout's tests/mutants.
"""

from pathlib import Path

__path__.append(str(Path(__file__).parents[3] / "tests/mutants"))
