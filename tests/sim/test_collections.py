"""The judges of collections and job queues, on logs and histories that are written by hand."""

from dataclasses import replace

import pytest
from tests.kit.examples import has_twin

from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.sim.checks.history import Clocks, Log, check_answers
from fastpaxos_live.sim.checks.queues import QUEUES, Jobs
from fastpaxos_live.sim.checks.requests import FOREVER, TYPED_DATABASE, Kind, Request, typed
from fastpaxos_live.sim.load.collections import ALL_FORMS
from fastpaxos_live.spec import operations
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.types import MODULES

JOB = b"job0.1"


def asked(line: str, at: int, answered: int = FOREVER, reply: object = None) -> Request:
    request = Request(Kind.TYPED, (), connection=at, asked=at, answered=answered, reply=reply, database=TYPED_DATABASE)
    return typed(request, line.encode().split())


def woken(request: Request) -> bytes:
    return request.code[:8] + (-2).to_bytes(8, "little", signed=True) + request.code[16:]


def log_of(applied: dict[int, bytes]) -> Log:
    return Log([value_encode(0, 0, 0, 1, OPERATIONS, operation) for operation in applied.values()], [*applied])


def jobs() -> Jobs:
    made = Jobs(0)
    made.queues = [QUEUES["list"]]
    return made


PUSH = asked("RPUSH ql job0.1", 100, 300, 1)
POP = asked("BLPOP ql 0.001", 10, 2000, [b"ql", JOB])
SERVED = {20: woken(POP), 200: PUSH.code, 400: woken(POP)}
UNSERVED = {20: woken(POP), 200: PUSH.code}


@pytest.mark.parametrize("history, applied, of_jobs, of_history", [
    ([PUSH, POP], SERVED, None, None),
    ([PUSH, replace(POP, answered=FOREVER, reply=None)], SERVED, None, None),
    ([PUSH, replace(POP, reply=None)], UNSERVED, None, None),
    ([PUSH, replace(POP, reply=None)], SERVED, "1 jobs are lost", "but was asked 0 times"),
    ([PUSH, replace(POP, answered=FOREVER, reply=None, failed=True)], SERVED, "1 jobs are lost", "was asked 0 times"),
    ([PUSH, POP], UNSERVED, "still in its queue", "the write is lost"),
    ([PUSH, POP, replace(POP, connection=1)], SERVED, "delivered twice", "more often than in the log"),
    ([replace(PUSH, answered=FOREVER, failed=True), POP], SERVED, "its push was refused", "was asked 0 times"),
    ([PUSH, replace(POP, answered=900, reply=None)], UNSERVED, None, "before its time-out"),
    ([PUSH, asked("BLPOP ql 0.001", 500, 2000)], UNSERVED, None, "never so"),
    ([PUSH, asked("LLEN ql", 500, 600, 0)], UNSERVED, None, "never so"),
])  # fmt: skip
def test_both_judges_follow_a_job(history: list, applied: dict, of_jobs: str | None, of_history: str | None) -> None:
    log = log_of(applied)
    for found, wanted in (jobs().check(history, log), of_jobs), (check_answers(history, log, Clocks()), of_history):
        assert wanted in found if wanted and found else wanted == found


@pytest.mark.parametrize("since, until, is_found", [(150, 900, False), (250, 900, True)])
def test_a_consumer_must_not_stay_blocked_while_there_is_a_job(since: int, until: int, is_found: bool) -> None:
    judge, waiting = jobs(), replace(POP, answered=FOREVER, reply=None)
    judge.waits.append((waiting, since, until))
    assert ("though its key has a job" in str(judge.check([PUSH, waiting], log_of(UNSERVED)))) == is_found


@pytest.mark.parametrize("gone, is_found", [(450, False), (350, True)])
def test_a_consumer_that_has_gone_must_take_nothing(gone: int, is_found: bool) -> None:
    judge, left = jobs(), replace(POP, answered=FOREVER, reply=None)
    judge.gone.append((left, gone))
    assert ("had long gone" in str(judge.check([PUSH, left], log_of(SERVED)))) == is_found


def test_the_clients_send_each_write_on_collections() -> None:
    def opcode(name: str) -> int:
        core = COMMANDS[name.lower()].in_core().core
        return core.opcode if core else 0

    sent = {opcode(form[0]) for forms in ALL_FORMS.values() for form in forms}
    names = [row.name for module in MODULES.values() for row in module.COMMANDS if has_twin(row.name)]
    unsent = [name for name in names if opcode(name) in operations.WRITES - sent]
    assert unsent == ["pfdebug"]


@pytest.mark.parametrize(("deadline", "is_right"), [(6000, True), (7000, False)])
def test_a_deadline_that_is_read_includes_the_clock_offset(deadline: int, is_right: bool) -> None:
    write = asked("HSETEX h1 PX 5000 FIELDS 1 m v", 10, 30, 1)
    read = asked("HPEXPIRETIME h1 FIELDS 1 m", 50, 60, [deadline])
    log = log_of({20: write.operation(), 40: op_encode(operations.OP_CLOCK, 0, 1000, [])})
    assert (check_answers([write, read], log, Clocks(ahead_ms=10)) is None) == is_right
