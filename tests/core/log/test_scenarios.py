"""The scenarios of tests/data/cell, on both cores: what each line shows is what the file says."""

import os
from pathlib import Path

import pytest
from tests.kit import CORES, ROOT
from tests.kit.scenario import play, scenarios

FILES = sorted((ROOT / "tests/data/cell").glob("*.txt"))
REWRITE = os.environ.get("FPL_REWRITE", "0") not in ("", "0")
SCENARIOS = [(path, title) for path in FILES for title, _ in scenarios(path.read_text())]
assert len(set(SCENARIOS)) == len(SCENARIOS) > 0  # a title identifies its scenario


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize(("path", "title"), SCENARIOS, ids=lambda one: one if isinstance(one, str) else one.stem)
def test_scenario(path: Path, title: str, core: str) -> None:
    """Play a scenario; FPL_REWRITE=1 writes its lines anew, as the compiled core shows them."""
    text = dict(scenarios(path.read_text()))[title]
    played = play(text, core)
    if REWRITE and core == "cython":
        path.write_text(path.read_text().replace(text, played))
        return
    assert played == text
