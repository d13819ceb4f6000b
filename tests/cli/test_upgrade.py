"""The next step that `upgrade status` names, from the replicas' INFO."""

import pytest
from tests.cli.test_status import MEMBERS, info

from fastpaxos_live import __version__
from fastpaxos_live.cli.upgrade import rollback_text
from fastpaxos_live.ops.health.report import report
from fastpaxos_live.ops.upgrade import progress_of
from fastpaxos_live.spec.levels import LEVEL_MAX

NEW = {"fastpaxos_version": __version__, "level": 1, "level_needed": 1, "level_supported": LEVEL_MAX}
KINDS = {
    "old": {"fastpaxos_version": "0.1.0"},
    "second": {"fastpaxos_version": "0.2.0", "level": 2, "level_needed": 2, "level_supported": 2},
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
        ("second second second", "upgrade", "r2", True),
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


@pytest.mark.parametrize(("version", "end"), [("0.4.0", "no longer possible"), ("0.5.0", "except to 0.4.0")])
def test_a_release_of_the_same_level_stays_a_way_back(version: str, end: str) -> None:
    row = {"name": "a", "client": "h:1", "role": "master", "version": version}
    row |= {"level": 4, "level_needed": 4, "level_supported": 4}
    result = progress_of({"cell": "c", "master": "a", "level": 4, "problems": [], "replicas": [row]})
    assert result["earliest_version"] == "0.4.0"
    assert rollback_text(result | {"rollback_possible": False}).endswith(end)


@pytest.mark.parametrize(("level", "warnings"), [(1, 1), (2, 1), (LEVEL_MAX, 0)])
def test_it_warns_of_old_tools_until_the_end(level: int, warnings: int) -> None:
    row = {"name": "a", "client": "h:1", "role": "master", "version": "0.2.0"}
    row |= {"level": level, "level_needed": level, "level_supported": max(level, 2)}
    result = progress_of({"cell": "c", "master": "a", "level": level, "problems": [], "replicas": [row]})
    assert ["`backup`" in each and "cron" in each for each in result["warnings"]] == [True] * warnings
