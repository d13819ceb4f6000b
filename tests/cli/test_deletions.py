"""Where a deletion begins, and how people say when that was."""

from datetime import UTC, datetime

import pytest
import typer

from fastpaxos_live.cli.moments import just_before
from fastpaxos_live.ops.undo.deletions import Amount, Deletion, Runs

NOW_MS = int(datetime(2026, 3, 1, 0, 10, tzinfo=UTC).timestamp() * 1000)


@pytest.mark.parametrize(("losses", "apart_ms", "found"), [
    pytest.param([-5, 1, 4000], 1, [(1, 4001)], id="a pipeline whose first batch is short"),
    pytest.param([1, 0, 2, 4000], 1000, [(3, 4000)], id="everyday deletions before it"),
    pytest.param([600, -3, 600, 0], 1000, [(0, 1197)], id="a loop beside other writers"),
    pytest.param([600, -600] * 9, 10, [], id="a queue"),
    pytest.param([1000, 1000], 6000, [(0, 1000), (1, 1000)], id="two mistakes"),
])  # fmt: skip
def test_entries_are_joined(losses, apart_ms, found):
    runs = Runs()
    for at, keys in enumerate(losses):
        runs.add(Deletion(at, at * apart_ms, at * apart_ms, Amount(10**6, 10**8), Amount(keys, 100 * keys)))
    runs.end()
    assert [(one.instance, one.lost.keys) for one in runs.found] == found


@pytest.mark.parametrize(
    "text", ["15m", " 15m ago", "-900s", "23:55Z", "23:55 UTC", "0:55+01:00", "2026-02-28 23:55:00.000+00:00"])
def test_times_as_people_type_them(text):
    assert just_before(text, NOW_MS).time_ms == NOW_MS - 900_001


@pytest.mark.parametrize("text", ["", "yesterday", "25:00", "1e999s", "0:15Z", "2027-01-01"])
def test_other_times_are_refused(text):
    with pytest.raises(typer.BadParameter):
        just_before(text, NOW_MS)
