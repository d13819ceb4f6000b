"""What commands make of the replicas' INFO: the report of `status`, its table, and the lines of `up`."""

import re
from contextlib import closing
from typing import Any

import pytest
from rich.console import Console
from tests.kit import ROOT

from fastpaxos_live import __version__
from fastpaxos_live.cli.doctor import listing
from fastpaxos_live.cli.output.changes import ENDED, LASTING_S, Changes
from fastpaxos_live.cli.output.status import cell_table
from fastpaxos_live.cli.up import Rates, Supervisor
from fastpaxos_live.ops.health.checks import CHECK_OF, CHECKS, NEED_ALL, OF_CLUSTER, diagnosis
from fastpaxos_live.ops.health.findings import finding_of
from fastpaxos_live.ops.health.report import report
from fastpaxos_live.ops.health.summary import AWAY, cell_verdict, findings_of
from fastpaxos_live.ops.health.survey import look
from fastpaxos_live.ops.health.verdict import confirmed
from fastpaxos_live.ops.local.cell import open_cell
from fastpaxos_live.ops.remote.query import Asker, Info, Member, Survey, members_of, parse_info
from fastpaxos_live.ops.words import number_text, size_text
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES
from fastpaxos_live.text import Address

MEMBERS = [Member(f"r{i}", Address("127.0.0.1", 7000 + i), f"p{i}", f"a{i}") for i in (1, 2, 3)]


def info(i: int, role: str = "replica", **changes: object) -> Info:
    """Return INFO of replica i in the form of redis-py."""
    fields = {
        "cell": "test", "cell_id": "0x05", "replica": f"r{i}", "replica_role": role,
        "serving": int(role == "master"), "voting": 1, "incarnation": 1, "process_id": 100 + i, "epoch": 2,
        "sequence_number": 33619969, "instance_committed": 10, "instance_applied": 9,
        "lease_ms_left": 0, "operations_applied": 5, "reads_answered": 2, "uptime_in_seconds": 18,
        "failures_tolerated": "unknown", "active_replicas": "unknown", "used_memory": 3 << 19,
        "fastpaxos_version": __version__, "level": LEVEL_MAX, "level_needed": LEVEL_MAX, "level_supported": LEVEL_MAX,
        "db0": "keys=1200,expires=0", "db3": "keys=34,expires=0",
    }  # fmt: skip
    if role == "master":
        fields |= {"failures_tolerated": 1, "active_replicas": "r1,r2,r3", "lease_ms_left": 400}
    return {**fields, **changes}


def rendered(view: Any, width: int, is_terminal: bool = False) -> list[str]:
    console = Console(width=width, height=50, color_system=None, force_terminal=is_terminal)
    with console.capture() as captured:
        console.print(view, soft_wrap=True)
    return captured.get().splitlines()


def shown(result: dict[str, Any], width: int, rates: dict[str, float] | None = None, paxos: bool = False) -> list[str]:
    return rendered(cell_table(result, rates, paxos=paxos), width)


def test_a_new_cell_has_all_columns_at_80() -> None:
    result = report("test", MEMBERS, [info(1, "master", instance_applied=10), info(2), info(3)])
    assert shown(result, 80) == [
        "cell test: master r1, tolerates 1 of 1 failures",
        "name  client          role      state   keys   memory  lag",
        "r1    127.0.0.1:7001  master    up     1,234  1.5 MiB    0",
        "r2    127.0.0.1:7002  follower  up     1,234  1.5 MiB    1",
        "r3    127.0.0.1:7003  follower  up     1,234  1.5 MiB    1",
        "healthy: all 3 replicas are up, and 1 may fail",
    ]
    lines = shown(result, 80, paxos=True)
    assert lines[1].split() == "name client role seqno epoch committed applied lease voting".split()
    assert lines[2].split() == "r1 127.0.0.1:7001 master 2.1.1 2 10 10 400ms yes".split()


@pytest.mark.parametrize("host", ["127.0.0.1", "fd00::1", "db-0.db.default.svc.cluster.local"])
@pytest.mark.parametrize("rates", [None, {"r1": 1234567.0}])
@pytest.mark.parametrize("paxos", [False, True])
def test_no_value_is_cut_at_80_columns(host: str, rates: dict[str, float] | None, paxos: bool) -> None:
    members = [member._replace(client=Address(host, 7001)) for member in MEMBERS]
    counts = {"instance_committed": 1234567890, "instance_applied": 1234567889}
    result = report("test", members, [info(1, "master", **counts), info(2, **counts), info(3, **counts)])
    narrow, wide = shown(result, 80, rates, paxos), shown(result, 200, rates, paxos)
    assert len(narrow) == 6 and max(map(len, narrow)) <= 80
    whole, kept = (
        dict(zip(*(re.split("  +", line.strip()) for line in each[1:3]), strict=True)) for each in (wide, narrow))
    assert kept.items() <= whole.items()
    assert (kept["client"], kept["role"]) == (str(members[0].client), "master")
    assert kept["applied"] == "1234567889" if paxos else kept["lag"] == "1"
    assert rates is None or kept["op/s"] == "1,234,567"


def test_text_of_a_replica_stays_text() -> None:
    members = [Member("[red]\x1b[2J:smile:", Address("h", 1), "p", "a")]
    text = "\n".join(shown(report("[/b]\x07", members, [None]), 200))
    assert text.count(r"[red]\x1b[2J:smile:") == 2 and r"cell [/b]\x07" in text
    assert not re.search("[\x1b\x07]", text)


def problems(*infos: Info | None) -> list[str]:
    return report("test", MEMBERS, infos)["problems"]


def test_report_of_a_sound_cell() -> None:
    result = report("test", MEMBERS, [info(1, "master"), info(2), info(3)])
    assert result["problems"] == []
    assert (result["master"], result["failures_tolerated"], result["failures_configured"]) == ("r1", 1, 1)
    assert [row["role"] for row in result["replicas"]] == ["master", "replica", "replica"]


@pytest.mark.parametrize(
    ("infos", "words"),
    [
        ((info(1, "master", failures_tolerated=0, active_replicas="r1,r2"), info(2), None),
         ["r3 (127.0.0.1:7003)", "0 of 1"]),
        ((info(1), info(2), info(3)), ["no master"]),
        ((info(1, "master"), info(2, voting=0), info(3)), ["r2 does not vote"]),
        ((info(1, "master"), info(2, voting=0, incarnation=0), info(3)), ["r2 is rebuilding", "90 %, 3 s left"]),
        ((info(1, "master", instance_committed=5000), info(2), info(3)), ["r2 lags by 4991 instances"]),
        ((info(1, "master", active_replicas="r1"), info(2), info(3)),
         ["r1 gets no heartbeat replies from r2", "from r3"]),
        ((info(1, "master"), info(3), info(3)), ["127.0.0.1:7002 is replica r3 of cell test, not r2"]),
        ((info(1, "master"), info(2, cell_id="0x2"), info(3)), ["r2 has a different cell id"]),
    ],
)
def test_report_names_what_is_wrong(infos: tuple[Info | None, ...], words: list[str]) -> None:
    said = "\n".join(problems(*infos))
    for word in words:
        assert word in said


def test_of_two_masters_the_later_one_counts() -> None:
    result = report("test", MEMBERS, [info(1, "master"), info(2, "master", sequence_number=3 << 24), info(3)])
    assert result["master"] == "r2"
    assert [row["role"] for row in result["replicas"]] == ["replica", "master", "replica"]


def test_names_that_look_like_numbers_stay_names() -> None:
    text = b"# Cell\r\ncell:2.10\r\nreplica:007\r\nactive_replicas:01,1_0\r\nepoch:12\r\n"
    text += b"member1:name=1.10,client=h:1\r\n"
    names = {"cell": "2.10", "replica": "007", "active_replicas": "01,1_0"}
    assert parse_info(text) == names | {"epoch": 12, "member1": {"name": "1.10", "client": "h:1"}}


def test_members_as_a_replica_names_them() -> None:
    fields = {"name": "r1", "client": "[::1]:7001", "peer": "[::1]:8001", "admin": "[::1]:9001"}
    assert members_of({"members": 1, "member1": fields}) == [
        Member("r1", Address("::1", 7001), "[::1]:8001", "[::1]:9001")
    ]


def test_the_table_shows_all_that_is_known() -> None:
    result = report("test", MEMBERS, [info(1, "master"), info(2, voting=0), None])
    console = Console(width=140, color_system=None)
    with console.capture() as captured:
        console.print(cell_table(result, {"r1": 12345.6}))
    text = captured.get()
    assert "cell test: master r1, tolerates 1 of 1 failures" in text
    assert "12,346" in text and "not ready" in text and re.search("down +no answer", text)
    assert "problem: r3 (127.0.0.1:7003) does not answer" in text
    assert number_text(7 << 24 | 3 << 16 | 2) == "7.3.2"


def test_rates_need_two_looks_at_one_process() -> None:
    rates = Rates()
    first = report("test", MEMBERS, [info(1, "master"), info(2), None])
    assert rates.of(first) == {}
    second = report(
        "test", MEMBERS, [info(1, "master", reads_answered=1000), info(2, process_id=7), info(3)]
    )
    assert rates.of(second).keys() == {"r1"}
    assert rates.of(second) == {"r1": 0, "r2": 0, "r3": 0}


def sound(**changes: object) -> dict[str, Any]:
    """Return the report of a cell whose third replica has these changes."""
    level = {"instance_applied": 10}
    return report("test", MEMBERS, [info(1, "master", **level), info(2, **level), info(3, **level | changes)])


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"disk_full": 1}, ["the disk of r3 is full"]),
        ({"disk_stalled_ms": 1500}, ["the disk of r3 is stalled"]),
        ({"not_ready_reason": "stopping"}, ["r3 is not ready: stopping"]),
        ({"master": ""}, ["r3 does not follow r1"]),
        ({"connected_replicas": "r1,r3"}, ["r2 and r3 are not connected"]),
    ],
)
def test_a_replica_knows_what_its_master_does_not(changes: dict[str, object], said: list[str]) -> None:
    assert (sound(**changes)["health"], sound(**changes)["problems"]) == ("degraded", said)


def test_a_master_without_its_lease_does_not_serve() -> None:
    assert report("test", MEMBERS, [info(1, "master", lease_held=0), info(2), info(3)])["health"] == "unavailable"


def test_the_second_report_must_confirm_the_first() -> None:
    assert confirmed(sound(), sound())["health"] == "healthy"
    elected = report("test", MEMBERS, [info(1, instance_applied=10), info(2, "master", instance_applied=10), None])
    assert confirmed(sound(), elected)["health"] == "degraded"
    again = report("test", MEMBERS, [info(i, "replica" if i > 1 else "master", epoch=3) for i in (1, 2, 3)])
    for second, problem in (
        (sound(process_id=7), "r3 has just restarted"),
        (sound(instance_applied=8), "r3 lags by at least 2 instances"),
        (again, "r1 has just become master"),
    ):
        assert second["health"] == "healthy"
        result = confirmed(sound(), second)
        assert (result["health"], result["problems"][0]) == ("degraded", problem)


def test_an_upgrade_is_a_hint_and_no_problem() -> None:
    new = {"level": LEVEL_MIN, "level_needed": LEVEL_MIN}
    assert sound()["hints"] == []
    for result, words in (
        (sound(fastpaxos_version=RELEASES[LEVEL_MIN]), f"versions {RELEASES[LEVEL_MIN]}, {__version__}"),
        (report("test", MEMBERS, [info(1, "master", **new), info(2, **new), info(3, **new)]), "upgrade finish 127."),
    ):
        assert result["health"] == "healthy" and words in shown(result, 200)[-1]


def blank(i: int, awaited: str, **changes: object) -> Info:
    """Return INFO of a replica whose cell has not begun."""
    levels = {"level": 1, "level_needed": 1}
    return info(i, connected_replicas=f"r{i}", not_ready_reason=f"a new cell waits for {awaited}", **levels, **changes)


def test_a_new_cell_says_whom_it_waits_for() -> None:
    """Those that wait refuse each other on purpose: the network between them is sound."""
    assert problems(blank(1, "r3"), blank(2, "r3"), None)[1:] == [
        "no master", "r1 is not ready: a new cell waits for r3", "r2 is not ready: a new cell waits for r3"]


def test_init_was_run_on_two_machines() -> None:
    result = report("test", MEMBERS, [blank(1, "r3"), blank(2, "r3"), blank(3, "r1 and r2", cell_id="0x06")])
    assert [each for each in result["problems"] if "cell id" in each] == ["r3 has a different cell id than r1"]
    assert result["hints"] == []  # it has no upgrade to finish


def test_a_rebuild_that_can_never_end_names_the_way_out() -> None:
    def hints(*infos: Info | None) -> str:
        return " ".join(report("test", MEMBERS, infos)["hints"])

    second, third = (info(i, voting=0, incarnation=0) for i in (2, 3))
    assert "fastpaxos-live recover" in hints(info(1), second, third)
    assert hints(info(1), second, None) == ""  # the one that is down may have its data
    assert hints(info(1, "master"), second, third) == ""  # after `recover`


def test_a_replica_that_was_forgotten_in_a_change_of_the_secret_is_named() -> None:
    """Its peers can call it, so nothing else shows that the old secret still opens its port."""
    result = report("test", MEMBERS, [info(1, "master"), info(2), info(3, secret_step="begin")])
    (hint,) = result["hints"]
    assert result["problems"] == [] and "r1, r2: one secret; r3: after `begin`" in hint
    (check,) = (check for check in diagnosis(result)["checks"] if check["name"] == "secret")
    assert (check["result"], check["findings"][0]["text"]) == ("failed", hint)


NEW = {"instance_applied": 10}


def cause(kind: str, severity: str, replicas: str, said: str) -> Info:
    line = f"cause1:kind={kind},severity={severity},replicas={replicas},text={said},remedy=do this"
    return parse_info(line.encode())


def told(**master: object) -> dict[str, Any]:
    """Return the report of a cell whose master has these fields."""
    fields = NEW | {"host_failures_tolerated": 1} | master
    return report("test", MEMBERS, [info(1, "master", **fields), info(2, **NEW), info(3, **NEW)])


def failed(result: dict[str, Any]) -> dict[str, str]:
    return {check["name"]: check["result"] for check in diagnosis(result)["checks"] if check["result"] != "ok"}


@pytest.mark.parametrize(("full", "refuses"), [(["r3"], False), (["r1"], True), (["r2", "r3"], True)])
def test_the_verdict_says_when_full_disks_stop_writes(full, refuses):
    causes = {
        f"cause{n}": cause("disk_full", "problem", name, f"the disk of {name} is full")["cause1"]
        for n, name in enumerate(full, 1)}
    lines = shown(told(failures_tolerated=0, **causes), 200)
    assert ("writes are refused" in next(line for line in lines if line.startswith("degraded"))) == refuses


def test_the_number_comes_with_its_causes_and_their_remedies() -> None:
    result = told(failures_tolerated=0, **cause("lagging", "problem", "r3", "r3 lags"))
    assert shown(result, 200)[-3:] == [
        "degraded: all 3 replicas are up, but r3 lags; the next failure may stop the cell", "problem: r3 lags",
        "  -> do this"]
    assert shown(result, 200)[4].split()[2:4] == ["follower", "lagging"]
    assert result["problems"] == ["tolerates 0 of 1 failures: r3 lags"]
    assert failed(result) == {"voters": "failed"}


@pytest.mark.parametrize(("severity", "verdict"), [("warning", "failed"), ("note", "note")])
def test_only_the_doctor_fails_for_a_warning_and_nobody_for_a_note(severity: str, verdict: str) -> None:
    result = told(host_failures_tolerated=0, **cause("shared_host", severity, "r1 r2", "r1 and r2 share a host"))
    assert (result["health"], failed(result), diagnosis(result)["ok"]) == (
        "healthy", {"hosts": verdict}, severity == "note")
    lines = shown(result, 200)
    assert lines[0].endswith("1 of 1 failures of processes, 0 of hosts")
    assert lines[6] == f"{severity}: r1 and r2 share a host"


def test_the_doctor_passes_nothing_that_it_could_not_see() -> None:
    result = report("test", MEMBERS, [info(1, "master", **NEW), info(2, **NEW), None])
    assert failed(result) == {"answers": "failed"} | dict.fromkeys(NEED_ALL, "unknown")
    nobody = report("", [], []) | {"problems": ["no replica answers"]}
    assert failed(nobody) == dict.fromkeys(CHECKS, "unknown") | {"answers": "failed"}


def test_a_learner_is_listed_and_neither_counts_nor_degrades() -> None:
    members = [*MEMBERS, Member("r4", Address("127.0.0.1", 7004), "p4", "a4", "learner")]
    voters = [info(1, "master", **NEW, active_replicas="r1,r2,r3,r4"), info(2, **NEW), info(3, **NEW)]
    up, down = (report("test", members, [*voters, each]) for each in (info(4, **NEW, voting=0, incarnation=0), None))
    assert (up["failures_configured"], shown(up, 200)[-2].split()[2]) == (1, "learner")
    assert confirmed(told(), up)["health"] == confirmed(up, down)["health"] == "healthy"
    promoted = report("test", [*MEMBERS, members[3]._replace(standing="voter")], [*voters, info(4, **NEW)])
    assert confirmed(up, promoted)["problems"] == ["r4 has just become a voter"]


def test_each_documented_cause_belongs_to_a_check_of_the_doctor() -> None:
    of_cell, of_cluster = (
        {kind for row in table.partition("\n\n")[0].splitlines()[2:]
         for kind in re.findall("`(.*?)`", row.split("|")[2])}
        for table in (ROOT / "docs/operate/health.md").read_text().split("| severity | kind |")[1:])
    seen_from_outside = {"no_master", "replica", "secret", "import", "certificate", "memory"}
    seen_from_outside |= {"saturated", "unequal_files", "sole_founder", "rights", "refusals"}
    assert of_cell == CHECK_OF.keys() - seen_from_outside
    assert of_cluster == {kind for _, kinds in OF_CLUSTER.values() for kind in kinds.split()}


class Answers(Asker):
    """Replicas with this INFO, by their ports. Each lists MEMBERS."""

    def __init__(self, infos: dict[int, Info]) -> None:
        super().__init__()
        listed = {f"member{i}": each._asdict() for i, each in enumerate(MEMBERS, 1)} | {"members": len(MEMBERS)}
        self.infos = {port: listed | each for port, each in infos.items()}

    def ask(self, address: Address) -> Info | None:
        self.errors[address] = "Connection refused"
        return self.infos.get(address.port)


def test_a_recovered_copy_does_not_lead_to_the_master_of_its_original() -> None:
    with closing(Answers({7002: info(2, generation=5), 7003: info(3, "master", generation=0)})) as asker:
        survey = Survey(asker, "127.0.0.1:7002")
        said = look(survey)
        assert said["master"] is None and asker.ask_master(asker.infos[7002]) is None
        assert any(each.startswith("r3 ") and "before the recovery or restore" in each for each in said["problems"])
        assert look(Survey(asker, "127.0.0.1:7002,127.0.0.1:7003"))["master"] == "r3"
        asker.infos[7002]["generation"] = 0  # it has given way
        assert look(survey)["master"] == "r3"


def test_a_cell_that_answers_only_at_other_addresses_is_not_just_down() -> None:
    with closing(Answers({7011: info(1, "master")})) as asker:
        survey = Survey(asker, "127.0.0.1:7011")
        assert any("r1 answers at" in each and "member move" in each for each in look(survey)["hints"])
        asker.infos.clear()
        assert not any("answers at" in each for each in look(survey)["hints"])


# --- the style, and the lines of `up`
def without_r3(**master: object) -> dict[str, Any]:
    fields = NEW | {"failures_tolerated": 0, "active_replicas": "r1,r2"}
    fields |= cause("missing", "problem", "r3", "r3 has been away")
    return report("test", MEMBERS, [info(1, "master", **fields | master), info(2, **NEW), None])


def test_a_missing_replica_is_one_problem() -> None:
    assert shown(without_r3(), 200)[5:] == [
        "degraded: 2 of 3 replicas are up; the next failure may stop the cell",
        "problem: r3 (127.0.0.1:7003) does not answer, and has been away",
        "  -> do this",
    ]
    assert shown(without_r3(lease_held=0), 200)[5] == "unavailable: 2 of 3 replicas are up; r1 has lost its lease"
    assert cell_verdict(without_r3(failures_tolerated=1)) == "2 of 3 replicas are up; the cell serves"


def test_only_a_certificate_that_has_expired_fails_the_doctor() -> None:
    assert failed(told(tls_certificate_days_left=30, tls_certificate_due=0)) == {}
    assert failed(told(tls_certificate_days_left=19, tls_certificate_due=0)) == {}
    for days, said in ((29, "expires in 29 days"), (0, "expires within a day"), (-1, "has expired")):
        result = told(tls_certificate_days_left=days, tls_certificate_due=1)
        assert (result["health"], failed(result)) == ("healthy", {"certificates": "failed" if days < 0 else "note"})
        assert f"of r1 or its CA {said}" in shown(result, 200)[-1]


@pytest.mark.parametrize(("days", "due", "is_ok"), [(1, 1, False), (-1, 1, False), (19, 0, True), (1824, 0, True)])
def test_a_certificate_that_is_due_by_its_lifetime_fails_the_strict_doctor(days: int, due: int, is_ok: bool) -> None:
    assert diagnosis(told(tls_certificate_days_left=days, tls_certificate_due=due), is_strict=True)["ok"] is is_ok


def test_memory_that_is_nearly_full_fails_the_doctor() -> None:
    limit = {"maxmemory": 100 << 20, "maxmemory_policy": "noeviction", "mem_not_counted_for_evict": 20 << 20}
    full, volatile = limit | {"used_memory": 111 << 20}, {"maxmemory_policy": "volatile-lru"}
    for harmless in (
        {"used_memory": 110 << 20}, {"maxmemory": 0}, {"maxmemory_policy": "allkeys-lru"},
        volatile | {"db0": "keys=9,expires=0", "db3": "keys=9,expires=1"},
    ):
        assert failed(told(**full | harmless)) == {}
    for stuck in {}, volatile | {"db0": "keys=9,expires=0"}:
        result = told(**full | stuck)
        assert (result["health"], failed(result)) == ("healthy", {"memory": "failed"})
        assert "over 90 % of the memory limit of 100 MiB" in shown(result, 200)[-1]
    assert failed(told(used_memory=None)) == {"memory": "unknown"}  # as at the client limit


def test_a_rebuilding_replica_is_one_problem_and_lost_data_is_the_verdict() -> None:
    empty = (info(i, **NEW, voting=0, incarnation=0) for i in (2, 3))
    first = info(1, **NEW, **cause("rebuilding", "problem", "r2", "r2 is rebuilding"))
    lines = shown(report("test", MEMBERS, [first, *empty]), 200)
    assert lines[5] == "unavailable: all 3 replicas are up, but too few have kept their data to elect a master"
    assert sum("r2 is rebuilding" in line for line in lines) == 1


def test_a_survivor_that_is_down_is_started_before_anything_is_given_up() -> None:
    result = report("test", MEMBERS, [None, *(info(i, **NEW, voting=0, incarnation=0) for i in (2, 3))])
    assert "too few" not in cell_verdict(result)
    assert [hint for hint in result["hints"] if "recover" in hint][0].index("start those that are down") > 0


def test_a_master_that_does_not_answer_is_not_said_to_be_gone() -> None:
    busy = report("test", MEMBERS, [None, info(2, master="r1"), info(3, master="r1")])
    assert cell_verdict(busy) == "2 of 3 replicas are up; the master r1 does not answer"
    assert shown(busy, 200)[0].startswith("cell test: master none,") and "no master" in busy["problems"]
    assert (busy["health"], busy["master"], failed(busy)["majority"]) == ("unavailable", None, "failed")
    assert cell_verdict(report("test", MEMBERS, [None] * 3)) == "no replica answers"
    masterless = report("test", MEMBERS, [None, info(2, master=""), info(3, master="")])
    assert cell_verdict(masterless).endswith("has no master")


def test_a_verdict_has_its_reason_if_all_are_up() -> None:
    assert "are up, but r3 is rebuilding" in news(Changes(), 0, sound(voting=0, incarnation=0))[-1]
    assert "are up, but r1 does not count on all of them;" in cell_verdict(told(failures_tolerated=0))


def test_the_doctor_ends_with_the_verdict_and_a_count() -> None:
    result = without_r3()
    assert rendered(listing(diagnosis(result), result), 200)[-2:] == [
        shown(result, 200)[5], "checks: 5 ok, 2 failed, 12 unknown for lack of facts"]


def test_a_terminal_gets_lines_wrapped_and_commands_whole() -> None:
    result = without_r3()
    result["causes"][0]["remedy"] = remedy = f"start it, or else run `repair {' '.join(['a:1'] * 12)}` and then wait"
    assert shown(result, 40)[-1] == f"  -> {remedy}"
    assert rendered(cell_table(result), 40, is_terminal=True)[-5:] == [
        "problem: r3 (127.0.0.1:7003) does not",
        "  answer, and has been away",
        "  -> start it, or else run",
        f"     `repair {' '.join(['a:1'] * 12)}`",
        "     and then wait",
    ]


def test_a_cause_stays_text_in_all_commands() -> None:
    odd = "[red]\x1b[2J"
    result = told(failures_tolerated=0)
    result["causes"] = [
        {"kind": odd, "severity": severity, "replicas": ["r3"], "text": odd + severity, "remedy": odd}
        for severity in ("problem", odd)]
    changes, causes = Changes(), result["causes"]
    of_up = [line.plain for now in (0, LASTING_S) for line in changes.lines(now, "degraded", "", {"": odd}, causes)]
    for lines in (of_up, *(rendered(view, 80, True) for view in (cell_table(result), listing(diagnosis(result))))):
        assert r"problem: [red]\x1b[2J" in "\n".join(lines) and "\x1b" not in "".join(lines)


def test_sizes_and_states_are_those_of_the_page() -> None:
    sizes = (0, 999, 1023, 1024, 1_023_900, 5 << 30, 2 << 40)
    assert [*map(size_text, sizes)] == ["0 B", "999 B", "1023 B", "1 KiB", "1000 KiB", "5 GiB", "2048 GiB"]
    page = (ROOT / "src/fastpaxos_live/server/admin/page.js").read_text()
    assert f"const AWAY = {list(AWAY)};".replace("'", '"') in page


def news(changes: Changes, now: float, result: dict[str, Any], *ends: str) -> list[str]:
    findings = [*(finding_of(ENDED, "problem", end) for end in ends), *findings_of(result)]
    return [line.plain for line in changes.lines(now, result["health"], cell_verdict(result), {"": "r1"}, findings)]


def test_up_tells_a_restart_in_three_lines() -> None:
    changes, healthy = Changes(), "healthy: all 3 replicas are up, and 1 may fail"
    assert news(changes, 0, told()) == ["master: r1", healthy]
    assert news(changes, 1, without_r3(), "r3 was killed") == [
        "problem: r3 was killed", "degraded: 2 of 3 replicas are up; the next failure may stop the cell"]
    assert news(changes, 2, without_r3(), "r3 was killed") == news(changes, 3, sound(voting=0)) == []
    assert news(changes, 4, told()) == [healthy]
    assert news(changes, 99, told()) == []
    assert news(changes, 100, without_r3(), "r3 was killed")[0] == "problem: r3 was killed"


def test_up_calls_no_replica_resolved_that_has_died_meanwhile() -> None:
    changes, silent = Changes(), finding_of("silent", "problem", "r3 is silent", ["r3"])
    for now in (0, LASTING_S):
        changes.lines(now, "degraded", "2 are up", {}, [silent])
    killed = [finding_of(ENDED, "problem", "r3 was killed", ["r3"])]
    said = [line.plain for now in (10, 20, 30) for line in changes.lines(now, "degraded", "2 are up", {}, killed)]
    assert said == ["problem: r3 was killed"]


def test_up_tells_of_a_return_while_another_problem_lasts() -> None:
    changes, silent = Changes(), finding_of("silent", "problem", "r5 is silent", ["r5"])
    for now in (0, LASTING_S):
        changes.lines(now, "degraded", "4 are up", {}, [silent])
    changes.lines(10, "degraded", "3 are up", {}, [silent, finding_of(ENDED, "problem", "r4 was killed", ["r4"])])
    said = [line.plain for line in changes.lines(11, "degraded", "4 are up", {}, [silent])]
    assert said == ["degraded: 4 are up", "resolved: r4 was killed"]
    changes.lines(20, "degraded", "3 are up", {}, [silent, finding_of(ENDED, "problem", "r4 was killed", ["r4"])])
    passing = finding_of("no_link", "problem", "r1 and r4 are not connected", ["r1", "r4"])
    said = [line.plain for line in changes.lines(21, "degraded", "4 are up", {}, [silent, passing])]
    assert said == ["degraded: 4 are up", "resolved: r4 was killed"]


def test_the_links_to_a_dead_replica_are_not_the_state_of_the_others() -> None:
    result = without_r3()
    result["causes"] = [finding_of("no_link", "problem", "r1 and r3 are not connected", ["r1", "r3"])]
    table = "\n".join(shown(result, 200)[:5])
    assert "no link" not in table and "no answer" in table


def test_up_tells_a_problem_that_lasts_once_however_its_figures_change() -> None:
    def lagging(lag: int) -> dict[str, Any]:
        master = info(1, "master", instance_committed=lag, instance_applied=lag)
        return report("test", MEMBERS, [master, info(2, instance_applied=lag), info(3)])

    changes = Changes()
    news(changes, 0, lagging(2009))
    assert news(changes, LASTING_S, lagging(3009)) == ["problem: r3 lags by 3000 instances"]
    assert news(changes, 10, lagging(4009)) == news(changes, 11, sound(voting=0)) == []
    assert news(changes, 11 + LASTING_S, sound(voting=0)) == [
        "degraded: all 3 replicas are up, but r3 does not vote yet; the cell serves",
        "problem: r3 does not vote yet", "resolved: r3 lags by 3000 instances"]
    assert news(changes, 20, told()) == ["healthy: all 3 replicas are up, and 1 may fail"]
    assert news(changes, 99, told()) == []


@pytest.mark.parametrize(("is_new", "is_ready"), [(True, False), (True, True), (False, False)])
def test_a_new_cell_that_starts_slowly_gets_no_verdict_before_it_is_ready(tmp_path, capsys, is_new, is_ready):
    cell = open_cell(tmp_path, 3, None, None, False)
    with closing(Supervisor(cell, tmp_path, None, restart=False, signals=None, live=False, is_new=is_new)) as up:
        up.ready = is_ready
        up.print_changes(sound(voting=0, incarnation=0))
    assert ("degraded" in capsys.readouterr().out) == (is_ready or not is_new)
