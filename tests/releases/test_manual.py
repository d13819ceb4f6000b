"""A program that follows the manual of the last release keeps working. `manual.py` has recorded what that shows.

tests/bench checks the keys of the benchmarks.
"""

from collections.abc import Iterable
from pathlib import Path

import pytest
from tests.kit import ROOT
from tests.releases import interface
from tests.releases.recorded import shown

BREAKS: dict[str, str] = {"default fastpaxos-live proxy --wait 30.0": "`--wait 30`"}
"""Each line of the record that is broken on purpose, with words of its step under "Before you upgrade"."""


def assert_kept(kinds: str, offered: Iterable[str]) -> None:
    lines = shown(*kinds.split())
    assert {line.split()[0] for line in lines} == {*kinds.split()}
    assert sorted(lines - {*offered}) == sorted(lines & BREAKS.keys()), "mend the break, or list it in BREAKS"


def accepts(old: list[str], new: list[str]) -> bool:
    """Return whether each call that fits the old parameters fits the new ones."""
    positions = [[word.strip("=") for word in words if word[0] != "*"] for words in (old, new)]
    required = [{word.strip("*") for word in words if word[-1] != "="} for words in (old, new)]
    return (
        positions[1][: len(positions[0])] == positions[0]
        and {word.strip("*=") for word in old} <= {word.strip("*=") for word in new}
        and required[1] <= required[0]
    )


def still_works(line: str) -> bool:
    """Return whether the name of a line exists, and takes the same arguments."""

    def split(line: str) -> tuple[str, str, list[str]]:
        name, is_called, words = line.removesuffix(")").partition("(")
        return name, is_called, words.replace(",", " ").split()

    name, is_called, old = split(line)
    _, module, path = name.split()
    try:
        today = [split(one) for one in interface.python(module, path.partition(".")[0])]
    except ImportError, AttributeError:
        return False
    return any(one == name and (not is_called or is_now and accepts(old, new)) for one, is_now, new in today)


def test_python_names_and_their_arguments_remain() -> None:
    assert_kept("python", filter(still_works, shown("python")))


@pytest.mark.parametrize(
    ("item", "works"),
    [
        ("wait_until(condition,what)", True),
        ("Cell.kill", True),
        ("nothing", False),
        ("Cell.nothing", False),
        ("wait_until(what,condition)", False),
        ("wait_until(condition,what,*gone=)", False),
        ("wait_until()", False),
    ],
)
def test_a_lost_name_or_argument_is_seen(item: str, works: bool) -> None:
    assert still_works(f"python fastpaxos_live.testing {item}") == works


def test_commands_flags_settings_variables_and_their_defaults_remain() -> None:
    offered = *interface.flags(), *interface.settings(), *interface.deployment(ROOT)
    assert_kept("flag setting variable default file value", offered)


def test_replies_have_the_same_keys(tmp_path: Path) -> None:
    assert_kept("command config info json metric route", interface.answers(tmp_path))


@pytest.mark.long
def test_the_replies_of_a_cluster_have_the_same_keys(tmp_path: Path) -> None:
    assert_kept("cluster", interface.cluster_answers(tmp_path))


def test_each_break_has_its_step_in_the_changelog() -> None:
    newest = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1]
    steps = " ".join(newest.partition("### Before you upgrade")[2].partition("\n### New")[0].split())
    for line, words in BREAKS.items():
        assert line in shown(line.split()[0]), "the record lacks that line"
        assert words and words in steps, line
