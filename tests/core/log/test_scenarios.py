"""The scenarios of tests/data/cell, on both cores: what each line shows is what the file says."""

import os
import re
from pathlib import Path

import pytest
from tests.kit import CORES, ROOT
from tests.kit.scenario import play, scenarios

FILES = sorted((ROOT / "tests/data/cell").glob("*.txt"))
REWRITE = os.environ.get("FPL_REWRITE", "0") not in ("", "0")
SCENARIOS = [(path, title) for path in FILES for title, _ in scenarios(path.read_text())]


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


def test_there_are_many_scenarios_and_each_has_a_title_of_its_own() -> None:
    titles = [title for _, title in SCENARIOS]
    assert len(titles) >= 40
    assert len(set(titles)) == len(titles)


def test_every_command_is_documented() -> None:
    import tests.kit.scenario as kit

    commands = {name.removeprefix("do_") for name in vars(kit.Stage) if name.startswith("do_")}
    assert commands <= set(re.findall(r"`(\w+)", kit.__doc__ or ""))
