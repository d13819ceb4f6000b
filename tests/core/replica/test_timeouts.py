"""A request that could not begin within write_timeout_ms is told what it has waited for."""

import pytest
from tests.kit.moves import AWAITED, Owner

from fastpaxos_live.spec.cluster import PHASE_READY
from fastpaxos_live.spec.eviction import POLICIES

TIMEOUT_US = 20_000
WRITES = pytest.mark.parametrize("write", ["INCR {m}", "EVAL return␣redis.call('INCR',KEYS[1]) 1 {m}"])


def refusal(cause):
    return f"-TRYAGAIN {cause} within write_timeout_ms, nothing was done"


def outlast_the_timeout(cell):
    for _ in range(4):  # in so few turns that little work gets done
        cell.step(TIMEOUT_US // 2)


@WRITES
def test_a_slot_that_is_leaving(core, where, write):
    cell = Owner(core, replicas=3, write_timeout_us=5 * TIMEOUT_US)
    cell.replica.hold_writes(True)
    assert cell.say(write, "GET {m}", at=cell.place(where)) == [refusal("a move of slots did not end"), None]


def test_a_slot_that_is_arriving(core):
    cell = Owner(core, AWAITED, write_timeout_us=TIMEOUT_US)
    cell.set_map(AWAITED, PHASE_READY)
    assert cell.say("GET {m}") == [refusal("a move of slots did not end")]


@WRITES
@pytest.mark.parametrize(("hanging", "cause"), [((), "too little memory was freed"), ([1], "no majority answered")])
def test_eviction_is_blamed_only_while_the_log_advances(core, write, hanging, cause):
    cell = Owner(core, None, eviction=POLICIES["allkeys-lru"], write_timeout_us=TIMEOUT_US)
    cell.say("MSET " + " ".join(f"{at} v" for at in range(3000)))
    cell.replica.limit_memory(1000)
    cell.held = {*hanging}
    cell.post(write)
    outlast_the_timeout(cell)
    assert cell.answers(1) == [refusal(cause)]


def test_other_clients(core):
    cell = Owner(core, None, batch_bytes=100, window=1, write_timeout_us=TIMEOUT_US)
    for client in range(10, 30):
        cell.replica.open_client(client)
        cell.post(f"SET {client} {'v' * 100}", conn=client)
    outlast_the_timeout(cell)
    assert {cell.answers(1, client)[0] for client in range(10, 30)} == {"OK", refusal("the request got no turn")}


def test_a_write_that_stays_in_flight_gets_unknown(core):
    cell = Owner(core, None, write_timeout_us=TIMEOUT_US)
    cell.held = {1}
    cell.post("SET key value")
    outlast_the_timeout(cell)
    assert cell.answers(1)[0].startswith("-UNKNOWN")
