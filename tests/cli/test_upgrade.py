"""The next step that `upgrade status` names, from the replicas' INFO."""

from contextlib import nullcontext

import pytest
from tests.cli.test_status import MEMBERS, info

from fastpaxos_live import __version__
from fastpaxos_live.cli.upgrade import rollback_text
from fastpaxos_live.ops.health.report import report
from fastpaxos_live.ops.remote.query import OldCell, refuse_old_cell, taking_old_cells
from fastpaxos_live.ops.upgrade import progress_of
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES

NEW = {"fastpaxos_version": __version__, "level": LEVEL_MIN, "level_needed": LEVEL_MIN, "level_supported": LEVEL_MAX}
KINDS = {
    "old": NEW | {"fastpaxos_version": RELEASES[LEVEL_MIN], "level_supported": LEVEL_MIN},
    "new": NEW,
    "behind": NEW | {"not_ready_reason": "catching up"},
    "rising": NEW | {"level_needed": LEVEL_MAX},
    "raised": NEW | {"level": LEVEL_MAX, "level_needed": LEVEL_MAX},
    "patched": NEW | {"level": LEVEL_MAX, "level_needed": LEVEL_MAX, "fastpaxos_version": "0.10.1"},
}


@pytest.mark.parametrize(
    ("replicas", "action", "replica", "may_roll_back"),
    [
        ("old old old", "upgrade", "r2", True),  # the first one is the master
        ("old new old", "upgrade", "r3", True),
        ("old new new", "upgrade", "r1", True),
        ("old behind old", "wait", None, True),
        ("old down old", "wait", "r2", None),
        ("new down down", "wait", "r2", None),  # these two may have raised the level
        ("new new new", "finish", None, True),
        ("rising new new", "finish", None, False),
        ("raised behind old", "upgrade", "r3", False),  # its peers refuse it, so the cell would never be healthy
        ("raised raised down", "wait", "r3", False),
        ("raised raised raised", "none", None, False),
        ("raised patched raised", "upgrade", "r3", False),
    ],
)
def test_the_next_step(replicas: str, action: str, replica: str | None, may_roll_back: bool | None) -> None:
    infos = [
        None if kind == "down" else info(i, "replica" if i > 1 else "master", **KINDS[kind])
        for i, kind in enumerate(replicas.split(), 1)
    ]
    result = progress_of(report("test", MEMBERS, infos))
    assert (result["next"]["action"], result["next"]["replica"]) == (action, replica)
    assert result["rollback_possible"] is may_roll_back


@pytest.mark.parametrize(("version", "end"), [("0.8.0", "no longer possible"), ("0.9.0", "except to 0.8.0")])
def test_a_release_of_the_same_level_stays_a_way_back(version: str, end: str) -> None:
    row = {"name": "a", "client": "h:1", "role": "master", "version": version}
    row |= {"level": 8, "level_needed": 8, "level_supported": 8}
    result = progress_of({"cell": "c", "master": "a", "level": 8, "problems": [], "replicas": [row]})
    assert result["earliest_version"] == "0.8.0"
    assert rollback_text(result | {"rollback_possible": False}).endswith(end)


@pytest.mark.parametrize(("level", "warnings"), [(LEVEL_MIN, 1), (LEVEL_MAX, 0)])
def test_it_warns_of_old_tools_until_the_end(level: int, warnings: int) -> None:
    row = {"name": "a", "client": "h:1", "role": "master", "version": __version__}
    row |= {"level": level, "level_needed": level, "level_supported": LEVEL_MAX}
    result = progress_of({"cell": "c", "master": "a", "level": level, "problems": [], "replicas": [row]})
    assert ["`backup`" in each and "cron" in each for each in result["warnings"]] == [True] * warnings


@pytest.mark.parametrize(
    ("fields", "is_old"),
    [
        ({"level_supported": LEVEL_MIN - 1, "not_ready_reason": "no master"}, True),
        ({"level_supported": LEVEL_MIN, "serving": 1}, True),
        ({"level_supported": LEVEL_MIN}, True),
        ({"level_supported": LEVEL_MIN, "level_needed": LEVEL_MIN}, False),
        ({"level_supported": LEVEL_MIN, "not_ready_reason": "rebuilding from its peers"}, False),
        ({"level_supported": LEVEL_MIN, "instance_applied": 1}, False),  # a new cell
        ({"level_supported": LEVEL_MAX}, False),  # its master is about to raise the cell
    ],
)
def test_only_a_cell_that_stays_below_the_lowest_level_is_refused(fields: dict[str, object], is_old: bool) -> None:
    answer = info(2, **{"level": 1, "level_needed": 1} | fields)
    with taking_old_cells():
        refuse_old_cell(MEMBERS[1].client, answer)
    with pytest.raises(OldCell, match=r"finish the upgrade .* or back up") if is_old else nullcontext():
        refuse_old_cell(MEMBERS[1].client, answer)
