"""`status` and the table of `up`: earlier releases, narrow terminals, and text that stays text."""

import re
from typing import Any

import pytest
from rich.console import Console
from tests.cli.test_up import MEMBERS, info

from fastpaxos_live.cli.query import Member, info_of
from fastpaxos_live.cli.status import cell_table, report
from fastpaxos_live.cli.up import signal_name
from fastpaxos_live.text import Address


def shown(result: dict[str, Any], width: int, rates: dict[str, float] | None = None) -> list[str]:
    console = Console(width=width, color_system=None)
    with console.capture() as captured:
        console.print(cell_table(result, rates))
    return captured.get().splitlines()


def test_replicas_of_the_first_release_have_no_incarnation() -> None:
    infos = [info(1, "master"), info(2), info(3)]
    for each in infos:
        del each["incarnation"]
    result = report("test", MEMBERS, infos)
    assert (result["master"], result["problems"]) == ("r1", [])


def test_a_full_master_of_an_earlier_release() -> None:
    """Its admin HTTP shows neither its process nor the cell's id."""
    status = {
        "cell": "test", "replica": "r1", "role": "master", "serving": True, "voting": True, "epoch": 2,
        "sequence_number": 5, "instance_committed": 9, "instance_applied": 9, "failures_tolerated": 1,
        "heard": ["r1", "r2", "r3"], "lease_us_left": 200_000, "operations": 1, "reads": 2,
    }  # fmt: skip
    result = report("test", MEMBERS, [info_of(status), info(2), info(3)])
    assert (result["master"], result["problems"], result["replicas"][0]["pid"]) == ("r1", [], None)


def test_a_new_cell_has_all_columns_at_80() -> None:
    lines = shown(report("test", MEMBERS, [info(1, "master"), info(2), info(3)]), 80)
    assert lines[1].split() == "name client role sequence epoch committed applied lease voting".split()
    assert lines[2].split() == "r1 127.0.0.1:7001 master 2.1.1 2 10 9 400ms yes".split()


@pytest.mark.parametrize("host", ["127.0.0.1", "fd00::1", "db-0.db.default.svc.cluster.local"])
@pytest.mark.parametrize("rates", [None, {"r1": 1234567.0}])
def test_no_value_is_cut_at_80_columns(host: str, rates: dict[str, float] | None) -> None:
    members = [member._replace(client=Address(host, 7001)) for member in MEMBERS]
    counts = {"instance_committed": 1234567890, "instance_applied": 1234567889}
    result = report("test", members, [info(1, "master", **counts), info(2, **counts), info(3, **counts)])
    narrow, wide = shown(result, 80, rates), shown(result, 200, rates)
    assert len(narrow) == 5
    whole = dict(zip(wide[1].split(), wide[2].split(), strict=True))
    kept = dict(zip(narrow[1].split(), narrow[2].split(), strict=True))
    assert kept.items() <= whole.items()
    assert (kept["client"], kept["role"], kept["applied"]) == (str(members[0].client), "master", "1234567889")
    assert rates is None or kept["op/s"] == "1,234,567"


def test_text_of_a_replica_stays_text() -> None:
    members = [Member("[red]\x1b[2J:smile:", Address("h", 1), "p", "a")]
    text = "\n".join(shown(report("[/b]\x07", members, [None]), 200))
    assert text.count(r"[red]\x1b[2J:smile:") == 2 and r"cell [/b]\x07" in text
    assert not re.search("[\x1b\x07]", text)


def test_any_signal_may_end_a_replica() -> None:
    assert (signal_name(9), signal_name(40)) == ("SIGKILL", "signal 40")
