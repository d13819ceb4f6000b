"""No directory of tests is left out of the make targets."""

import re
import tomllib

from tests.kit import ROOT


def test_each_directory_is_in_make_test_and_make_test_long() -> None:
    directories = {f"tests/{path.relative_to(ROOT).parts[1]}" for path in ROOT.glob("tests/*/**/test_*.py")}
    quick = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]["testpaths"]
    long = (ROOT / "Makefile").read_text().partition("\ntest-long:")[2].partition("\n\n")[0]
    assert directories - set(quick) == {"tests/lint"}  # `make lint` runs that
    assert directories <= set(re.findall(r"tests/\w+", long))
