"""The model check: scopes are explored completely, and violations are found."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from math import factorial
from pathlib import Path

import pytest
from fastpaxos_live.mutants.scopes import MUTANTS, Known

from fastpaxos_live.check import run
from fastpaxos_live.check.scopes import BEYOND, LASTING_EPOCH, PAPER, SCOPES, SNAPSHOT_MISTAKES, Scope
from fastpaxos_live.cli import application as cli
from fastpaxos_live.generate import GENERATED
from fastpaxos_live.mutants import model_check as catching
from fastpaxos_live.mutants.core_mutant import load_mutant
from fastpaxos_live.mutants.spec_mutant import SpecMutant
from fastpaxos_live.testing import wait_until

PACKAGE = Path(cli.__file__).parents[1]
EXPLORES_NS = 500_000_000  # processor time after which a worker no longer only imports modules
SMALL = Scope("small", "", {"instances": 1, "rounds": 2, "coordinators": 2, "stands": 2, "crashes": 1})


def scope(name: str) -> Scope:
    return next(one for one in SCOPES if one.name == name)


@pytest.mark.long
@pytest.mark.parametrize("arguments", [["check"], ["check", "--mutants"], ["sim", "--mutants", "--jobs", "2"]])
def test_an_interrupt_ends_an_exploration(arguments: list[str]) -> None:
    command = [sys.executable, "-m", "fastpaxos_live", *arguments]
    process = subprocess.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, start_new_session=True)
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")

    def busy() -> bool:
        spent_ns = [int(Path(f"/proc/{id}/schedstat").read_text().split()[0]) for id in children.read_text().split()]
        return any(spent > EXPLORES_NS for spent in spent_ns)

    try:
        wait_until(busy, "a worker that explores")
        os.killpg(process.pid, signal.SIGINT)  # as a terminal does
        assert process.communicate(timeout=30)[1].strip() == "fastpaxos-live: interrupted"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def test_a_scope_is_explored_to_its_end() -> None:
    found = run.explore(SMALL)
    assert found.violation == ""
    assert found.complete
    assert found.states == 100_438  # another number: the protocol or the model has changed


@pytest.mark.parametrize("replicas", [4, 5])
def test_interchangeable_replicas_count_as_one(replicas: int) -> None:
    limits = {"replicas": replicas, "instances": 1, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0}
    each, alike = run.explore(Scope("each", "", limits)), run.explore(Scope("alike", "", {**limits, "alike": 3}))
    assert each.complete and alike.complete and each.violation == alike.violation == ""
    assert each.depth == alike.depth and each.rows.keys() == alike.rows.keys()
    assert alike.states < each.states <= alike.states * factorial(replicas - 2)


def test_a_mutant_is_caught_among_interchangeable_replicas() -> None:
    number = next(i for i, known in enumerate(MUTANTS, 1) if known.mutant.name == "one promise is a majority")
    limits = {"replicas": 5, "alike": 3, "instances": 1, "rounds": 2, "coordinators": 2, "stands": 2, "crashes": 0}
    assert run.explore(Scope("five", "", limits), mutant=number).violation == "two values are chosen at one instance"


@pytest.mark.long(but=2)
@pytest.mark.parametrize(
    ("one", "violation"),
    [(BEYOND, "a stale read"), (PAPER, "two values are chosen"), (LASTING_EPOCH, "a batch has effect without"),
     *((one, violation) for violation, one in SNAPSHOT_MISTAKES.items())],
    ids=lambda value: value.name if isinstance(value, Scope) else "",
)  # fmt: skip
def test_other_rules_are_noticed(one: Scope, violation: str) -> None:
    found = run.explore(one)
    assert found.violation.startswith(violation)
    assert not found.complete


def test_an_impossible_opening_is_refused() -> None:
    limits = {**SMALL.limits, "opening": (("submit", 2, 0),)}
    with pytest.raises(ValueError, match="replica 2 can't do this: submit"):
        run.explore(Scope("small", "", limits))


def test_a_limit_ends_an_exploration() -> None:
    found = run.explore(scope("one instance"), 0.05)
    assert not found.complete and not found.finished and found.violation == ""


def test_a_bounded_scope_has_all_executions_of_its_steps() -> None:
    number = next(i for i, known in enumerate(MUTANTS, 1) if known.mutant.name == "one promise is a majority")
    steps = run.explore(SMALL, mutant=number).depth
    short, enough = (
        run.explore(Scope("", "", {**SMALL.limits, "steps": each}, bounded=True), mutant=number)
        for each in (steps - 1, steps))
    assert short.finished and not short.complete and short.depth == steps - 1 and short.violation == ""
    assert enough.violation and not enough.finished
    assert all(one.bounded == ("steps" in one.limits) for one in SCOPES)


@pytest.mark.long
@pytest.mark.parametrize("known", catching.KNOWN, ids=lambda known: known.mutant.name.replace(" ", "-"))
def test_a_mutant_is_caught(known: Known) -> None:
    """With the simulator's bugs in tests/mutants, this is all that `check --mutants` looks for."""
    caught = catching.catch(catching.KNOWN.index(known) + 1)
    assert "check" in caught.caught_by
    assert caught.what


# A bounded scope proves nothing about its subject if its steps end before a bug there can show.
SUBJECTS = {
    "a replacement, wide": "a master writes while its change is in flight",
    "rebuild of five, wide": "a replica with a new disk votes at once",
    "held reads, wide": "a read is confirmed by an older answer",
    "sub-leases, wide": "a boost forgets the holders",
    "a lying master": "elections do not heed a crash",
}


@pytest.mark.long
@pytest.mark.parametrize("name", SUBJECTS)
def test_a_wide_scope_finds_a_bug_of_its_subject(name: str) -> None:
    number = next(i for i, known in enumerate(MUTANTS, 1) if known.mutant.name == SUBJECTS[name])
    assert run.explore(scope(name), mutant=number).violation


def test_the_way_to_a_wrong_reply_is_told() -> None:
    number = next(i for i, known in enumerate(catching.KNOWN, 1) if "goes on though" in known.mutant.name)
    caught = catching.catch(number)
    assert caught.what == "a request will never have a reply, and the connection goes on"
    assert [line.split(maxsplit=1)[1] for line in caught.chart.splitlines()] == [
        "write arrives", "the batch is sealed", "the oldest batch is given up",
    ]  # fmt: skip


def test_a_mutant_whose_rule_is_gone_is_not_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    gone = Known(SpecMutant("gone", "acceptor", "no such rule", ""))
    monkeypatch.setattr(catching, "KNOWN", (gone,))
    caught = catching.catch(1)
    assert caught.caught_by == ""
    assert "not once" in caught.what


@pytest.mark.long
def test_a_violation_is_drawn_as_a_chart() -> None:
    known = next(known for known in MUTANTS if known.mutant.name == "one acknowledgement commits")
    chart = catching.catch(MUTANTS.index(known) + 1).chart.splitlines()
    assert chart[0].split() == ["step", "replica", "1", "replica", "2", "replica", "3"]
    assert any(line.split()[1:] == ["stand"] for line in chart)
    assert any("Promise n=1." in line for line in chart)
    assert any("reign.acked_at" in line for line in chart)


def test_what_is_explored_is_what_ships() -> None:
    included = '../generated/machines.pxi"'
    assert included in (PACKAGE / "core/log/all.pxi").read_text()
    assert included in (PACKAGE / "check/_explore.pyx").read_text()
    assert (GENERATED / "machines.pxi").exists()


@pytest.mark.long
def test_the_command_prints_scopes(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.run(["check", "--scope", "two in flight, marks", "--json"]) == 0
    result = json.loads(capsys.readouterr().out)
    assert result["violations"] == 0
    assert [(s["name"], s["states"], s["complete"]) for s in result["scopes"]] == [
        ("two in flight, marks", 368_535, True)
    ]
    assert cli.run(["check", "--scope", "two in flight, marks", "--rows"]) == 0
    assert "acceptor.accept" in capsys.readouterr().out


def test_an_unknown_scope_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.run(["check", "--scope", "nothing"]) == 2
    assert "there is no scope 'nothing'" in capsys.readouterr().err


@pytest.fixture
def escaped(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    caught = [catching.Caught("one", "static check", "x", 0.1), catching.Caught("two", "", "", 0.1)]
    monkeypatch.setattr("fastpaxos_live.mutants.model_check.catch_all", lambda jobs: iter(caught))
    yield


def test_a_mutant_that_escapes_is_a_failure(escaped: None, capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.run(["check", "--mutants", "--json"]) == 1
    out = capsys.readouterr()
    assert [one["caught_by"] for one in json.loads(out.out)["mutants"]] == ["static check", ""]
    assert "not found: two" in out.err


@pytest.mark.parametrize("name, moves", [("moves", 3), ("moves and a restore", 1)])
def test_the_moves_of_a_cluster_are_safe_and_live(name, moves):
    limits = scope(name).limits
    found = run._explore_moves(Scope(name, "", limits | {"moves": moves}))
    assert (found.violation, found.complete) == ("", True)
    assert found.states > 200


@pytest.mark.parametrize("module, right, wrong, violation", [
    ("host/cluster/plans", "view.phase == spec.PHASE_READY or ", "", "two cells serve the slot"),
    ("spec/machines/move", 'def abandon(c: "loading"', 'def abandon(c: "loading | ready"', "no steps lead"),
    ("spec/machines/move", 'Refused):\n        become("sweeping")', 'Refused):\n        become("idle")',
     "a write is lost"),
], ids=["repair ignores a ready cell", "a ready cell gives up", "no sweep"])  # fmt: skip
def test_a_wrong_move_is_found(module, right, wrong, violation):
    with load_mutant(right, wrong, module).around():
        found = run._explore_moves(Scope("", "", {"cells": 2, "moves": 2, "writes": 1, "restores": 1}))
    assert found.violation.startswith(violation)


def test_a_repair_needs_its_fence():
    found = run._explore_moves(Scope("", "", {"cells": 2, "moves": 1, "writes": 0, "restores": 1, "fences": 0}))
    assert found.violation.startswith("no steps lead") and "is asked to give" in found.chart.splitlines()[-1]
