"""MultiOps in the simulator: what its checks say of histories with known verdicts, and what its clients send."""

from collections import Counter
from random import Random

import pytest
from tests.sim.test_history import MS, batch, request, verdict

from fastpaxos_live.codec.frames import value_header
from fastpaxos_live.codec.ops import op_multiop
from fastpaxos_live.cores import load_core
from fastpaxos_live.reference.commands import apply
from fastpaxos_live.reference.commands.dispatch import encode
from fastpaxos_live.reference.commands.multiop import watch
from fastpaxos_live.reference.store.databases import Databases
from fastpaxos_live.sim.cell.link import decode
from fastpaxos_live.sim.checks.invariants import CellCheck, Violation
from fastpaxos_live.sim.checks.linear import check_history
from fastpaxos_live.sim.checks.model import Model
from fastpaxos_live.sim.checks.requests import (
    ACCOUNTS,
    FOREVER,
    NOT_A_NUMBER,
    OK,
    Kind,
    Parts,
    Request,
    place_of,
    without_tests,
)
from fastpaxos_live.sim.load.clients import Client
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.formats import EPOCH
from fastpaxos_live.spec.operations import MULTIOP_PLAIN


def part(kind, keys=b"", values=b"", number=0, **more):
    return Request(kind, tuple(keys.split()), tuple(values.split()), number, **more)


def multiop(asked, answered, reply, tests, then, otherwise=(), **more):
    return request(Kind.MULTIOP, b"", asked, answered, reply, parts=Parts((*tests,), (*then,), (*otherwise,)), **more)


def transfer(asked, answered, reply, amount=5, **more):
    parts = part(Kind.INCRBY, b"a0", number=-amount), part(Kind.INCRBY, b"a1", number=amount)
    return multiop(asked, answered, reply, (), parts, **more)


def accounts(asked, answered, *values):
    return request(Kind.MGET, b"a0 a1 a2", asked, answered, [*values])


def compare_and_set(asked, answered, reply, version, value, known=None):
    test = part(Kind.IF_VERSION, b"x", number=version, known=known)
    return multiop(asked, answered, reply, [test], [part(Kind.SET, b"x", value)], [part(Kind.GET, b"x")])


OPENED = batch(1, kind=EPOCH)
MOVED = transfer(10, 20, [[], [-5, 5]])
LOST = transfer(10, FOREVER, None)
FIRST = compare_and_set(10, 20, [[1], [OK]], 0, b"v1")
SECOND = compare_and_set(10, 20, [[0], [b"v1"]], 0, b"v2")
BOTH = compare_and_set(10, 20, [[1], [OK]], 0, b"v2")
GUARDED = multiop(
    10, 20, [[1], [OK]], [part(Kind.IF_EPOCH, number=1)], [part(Kind.SET, b"x", b"a")], [part(Kind.EPOCH)])
TIMED = multiop(10, 20, [[], [OK, 100]], (), [part(Kind.SET_PX, b"x", b"a", 100), part(Kind.PTTL, b"x")])
LEFT = part(Kind.PTTL, b"x"), part(Kind.GET, b"x"), part(Kind.PTTL, b"x")

WATCHED = part(Kind.IF_UNCHANGED, b"x", known=b"old", asked=2 * MS, answered=5 * MS)


def execute(asked, answered, reply, tests=(WATCHED,), value=b"new"):
    parts = Parts((*tests,), (part(Kind.SET, b"x", value),))
    return request(Kind.EXEC, b"", asked, answered, reply, parts=parts)


OLD = request(Kind.SET, b"x", 1, 3, OK, b"old")
DONE = execute(10, 20, [OK])
NOT_DONE = execute(10, 20, None)
BETWEEN = request(Kind.SET, b"x", 6, 8, OK, b"other")

# Values of the log, a history, and what the history check says of it.
CASES = {
    "transfer": ([batch(12, MOVED)], [MOVED, accounts(21, 22, b"-5", b"5", None)], None),
    "transfer not seen yet": ([batch(12, MOVED)], [MOVED, accounts(11, 13, None, None, None)], None),
    "half a transfer": ([batch(12, MOVED)], [MOVED, accounts(11, 22, b"-5", None, None)], "never so"),
    "unknown transfer": ([batch(12, LOST)], [LOST, accounts(21, 22, b"-5", b"5", None)], None),
    "transfer lost": ([], [MOVED], "the write is lost"),
    "only one is first": ([batch(12, FIRST, SECOND)], [FIRST, SECOND], None),
    "both are first": ([batch(12, FIRST, BOTH)], [FIRST, BOTH], "not so"),
    "of its epoch": ([OPENED, batch(12, GUARDED, epoch=1)], [GUARDED], None),
    "of another epoch": (
        [OPENED, batch(2, kind=EPOCH), batch(12, GUARDED, epoch=2)], [GUARDED], "not so"),
    "batch of another epoch": ([OPENED, batch(2, kind=EPOCH), batch(12, GUARDED, epoch=1)], [GUARDED], "lost"),
    "epoch read": ([OPENED], [request(Kind.EPOCH, b"", 2, 3, 1)], None),
    "old epoch read": (
        [OPENED, batch(5, kind=EPOCH)], [request(Kind.EPOCH, b"", 6, 7, 2), request(Kind.EPOCH, b"", 8, 9, 1)],
        "never so"),
    "version read": ([batch(12, MOVED)], [MOVED, request(Kind.VERSION, b"a1", 21, 22, 4)], None),
    "version of another write": ([batch(12, MOVED)], [MOVED, request(Kind.VERSION, b"a1", 21, 22, 3)], "never so"),
    "time left within a write": ([batch(12, TIMED)], [TIMED], None),
    "time left in parts of a read": (
        [batch(12, TIMED)], [TIMED, multiop(21, 22, [[], [90, b"a", 90]], (), LEFT)], None),
    "executed": ([batch(2, OLD), batch(12, DONE)], [OLD, DONE], None),
    "executed though it changed": (
        [batch(2, OLD), batch(7, BETWEEN), batch(12, DONE)], [OLD, BETWEEN, DONE], "changed at 4, after WATCH"),
    "not executed": ([batch(2, OLD), batch(7, BETWEEN)], [OLD, BETWEEN, NOT_DONE], None),
    "executed and not": ([batch(2, OLD), batch(12, DONE)], [OLD, NOT_DONE], "it was executed"),
    "two times within a read": (
        [batch(12, TIMED)], [TIMED, multiop(21, 22, [[], [90, b"a", 89]], (), LEFT)], "never so"),
}


@pytest.mark.parametrize("name", CASES)
def test_the_history_check_checks_multiops(name):
    values, history, problem = CASES[name]
    said = verdict(values, history)
    assert said is None if problem is None else problem in (said or "")


def test_a_write_shows_no_earlier_time_than_reads_before():
    late = multiop(40, 60, [[], [OK, 100]], (), [part(Kind.SET_PX, b"y", b"b", 100), part(Kind.PTTL, b"y")])
    history = [TIMED, request(Kind.PTTL, b"x", 30, 31, 70), late]
    assert verdict([batch(12, TIMED), batch(42, late)], history) is None
    assert "2 ms before one that was shown" in verdict([batch(12, TIMED), batch(40, late)], history)


def of_search(history):
    return check_history(history, error_us=MS)


def test_the_search_demands_one_order_for_all_accounts():
    one, other = transfer(10, 90, [[], [-5, 5]]), transfer(10, FOREVER, None, amount=7)
    apart = [accounts(11, 12, b"-5", b"5", None), accounts(13, 14, b"-12", b"12", None)]
    assert of_search([one, other, *apart]) is None
    assert "not linearizable" in of_search([one, other, apart[1], accounts(21, 22, b"-7", b"7", None)])
    # For each account there is an order.
    assert "not linearizable" in of_search([one, accounts(11, 12, b"-5", None, None)])
    torn = [accounts(11, 20, None, b"5", None), accounts(11, 20, b"-5", None, None)]
    assert "not linearizable" in of_search([one, *torn])


def test_the_search_finds_a_lost_update():
    rival = compare_and_set(10, 20, [[1], [OK]], 0, b"v2")
    assert of_search([FIRST, SECOND]) is None
    assert "not linearizable" in of_search([FIRST, rival])
    after = compare_and_set(30, 40, [[1], [OK]], 2, b"v3", known=b"v1")
    assert of_search([FIRST, after]) is None
    assert "not linearizable" in of_search([FIRST, request(Kind.SET, b"x", 22, 23, OK, b"w"), after])


def test_the_search_finds_an_update_lost_by_exec():
    assert of_search([OLD, DONE]) is None
    assert of_search([OLD, BETWEEN, NOT_DONE]) is None
    assert "not linearizable" in of_search([OLD, BETWEEN, DONE])


def test_the_search_knows_that_a_multiop_may_change_nothing_or_much():
    parts = part(Kind.SET, b"x", b"a"), part(Kind.DEL, b"x ~")
    removed = multiop(10, 40, [[], [OK, 1]], (), parts)
    there = request(Kind.SET, b"x", 11, 12, OK, b"b"), request(Kind.GET, b"x", 13, 14, b"b")
    assert of_search([removed, *there, request(Kind.GET, b"x", 41, 42)]) is None
    assert "not linearizable" in of_search([removed, *there, request(Kind.GET, b"x", 41, 42, b"a")])


def test_the_search_knows_what_an_unknown_outcome_needs():
    lost = multiop(10, FOREVER, None, [part(Kind.IF_PRESENT, b"x")], [part(Kind.SET, b"x", b"a")])
    there = request(Kind.SET, b"x", 11, 12, OK, b"b")
    shown = request(Kind.GET, b"x", 21, 22, b"a")
    assert of_search([lost, there, shown]) is None
    assert "not linearizable" in of_search([lost, shown])


def test_clients_are_shown_the_epoch_of_the_mastership():
    check = CellCheck(3)
    check.glance(1, (0, 0, 0, 4, 0, True, 10), 100, 110)
    check.shown_epoch(4, asked=50)
    check.glance(1, (0, 0, 0, 4, 0, False, 0), 120, 0)
    check.glance(2, (0, 0, 0, 5, 0, True, 10), 200, 210)
    check.shown_epoch(4, asked=200)
    check.shown_epoch(5, asked=201)
    for epoch, asked, problem in ((4, 201, "when replica 2 served in epoch 5"), (3, 50, "no replica has served")):
        with pytest.raises(Violation, match=problem):
            check.shown_epoch(epoch, asked)


def test_half_a_transfer_is_noticed_at_once():
    made = Simulation(1, load_core("cython"), 3.0)
    client = Client(made, 1)
    client.resp = 2
    client.transactions.share = 1.0
    client._connect()
    client._ask([Request(Kind.MGET, ACCOUNTS), Request(Kind.MGET, ACCOUNTS)])
    client.on_data(client.link, b"*3\r\n$2\r\n-5\r\n$1\r\n5\r\n$-1\r\n")
    with pytest.raises(Violation, match="add up to -5"):
        client.on_data(client.link, b"*3\r\n$2\r\n-5\r\n$-1\r\n$-1\r\n")


def sample(seed):
    """Yield the transactions of a client that sends nothing else, and may be given answers."""
    made = Simulation(seed, load_core("cython"), 3.0, draw=PLANS["basic"])  # which has no scripts
    client = Client(made, 1 + made.plan.readers)
    client.transactions.share = 1.0
    while True:
        yield client.transactions, client._draw()


def test_the_model_does_what_the_product_does_with_multiops():
    model, dbs, time, outcomes = Model(), Databases(0), 0, Counter()
    random, watched = Random(1), None
    dbs.count_versions()
    for number, (transactions, asked) in zip(range(6000), sample(1), strict=False):
        time += random.choice((0, 1, 20))
        if asked.kind == Kind.WATCH:
            asked.answered, watched = time, watch(dbs, asked.database, asked.keys[0])
            if random.random() < 0.7:
                continue
            asked = Request(Kind.SET, asked.keys, (asked.keys[0] + b"=other",), database=asked.database)
        operation = asked.encoded()
        if asked.kind == Kind.EXEC:  # as the master does
            tests = [watched] * len(asked.parts.tests)
            operation = op_multiop(tests, [part.encoded() for part in asked.parts.then], [], MULTIOP_PLAIN)
            assert without_tests(operation) == asked.encoded()
        else:
            kind, said = encode(asked.words(), 2, 1 << 20, asked.database)
            assert operation == said, "as it is in the log"
            assert (operation if kind else b"") == asked.operation(), "only writes are in the log"
        model.begin(value_header(batch(time)[1]))
        dbs.expire(time)
        if number % 50 == 0:
            model.begin(value_header(batch(time, kind=EPOCH)[1]))
            dbs.shared.epoch, dbs.shared.least_ms = model.epoch, model.told_ms
            dbs.shared.created.begin(dbs.shared.stamp)
        out = bytearray()
        apply.run(dbs, operation, 0, time, 2, out)
        asked.reply = decode(out, 0)[0]
        assert model.run(operation)[0] == asked.reply, asked
        assert not asked.misfit(asked.reply) and not asked.balance(), asked
        transactions.learn(asked)
        outcomes[asked.kind, asked.reply is None] += 1
        for part, reply in asked.answers():
            outcomes[part.kind, reply if part.kind.name.startswith("IF_") else type(reply)] += 1
    assert dict(entries(dbs)) == model.entries
    tests = (Kind.IF_ABSENT, Kind.IF_PRESENT, Kind.IF_VALUE, Kind.IF_VERSION, Kind.IF_EPOCH)
    assert min(outcomes[test, result] for test in tests for result in (0, 1)) > 10, outcomes
    assert min(outcomes[Kind.EXEC, changed] for changed in (False, True)) > 10, outcomes
    assert outcomes[Kind.INCR_TEXT, type(decode(b"-%b\r\n" % NOT_A_NUMBER, 0)[0])] > 100


def entries(dbs):
    """Yield all keys by their names among those of all databases, as the model keeps them."""
    for database in dbs.sizes():
        store = dbs.of(database)
        for _, key in store.in_order():
            if store.peek(key) is not None:
                yield place_of(database, key), (store.get(key), store.deadline(key), store.version(key))


def test_clients_send_transactions_in_most_runs():
    shares = set()
    for seed in range(4):
        made = Simulation(seed, load_core("cython"), 4.0, draw=PLANS["basic"])
        assert made.run().violation is None
        share = made.clients[0].transactions.share
        assert (sum(asked.parts is not None for asked in made.history) > 0) == (share > 0)
        shares.add(share)
    assert len(shares) > 1
