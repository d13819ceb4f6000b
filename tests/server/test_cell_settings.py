"""Settings of the whole cell, WAIT, and the requests of a transaction that Python answers."""

import pytest
from structlog.testing import capture_logs
from tests.access.guarded import OK
from tests.pushes.talking import Talking

from fastpaxos_live.host.settings import logged_fsync
from fastpaxos_live.testing import request

QUEUED = b"+QUEUED\r\n"
PLACES = "master", "follower", "other"


@pytest.fixture(params=["cython", "python"])
def core(request):
    return request.param


def opened(core="cython", **settings):
    cell = Talking(core, **settings)
    for name, id in zip(PLACES, (cell.serving, cell.follower, cell.other), strict=True):
        cell.open(name, id)
    return cell


def values(cell, name):
    return [cell.ask(place, f"CONFIG GET {name}").split(b"\r\n")[-2].decode() for place in PLACES]


@pytest.mark.long(but=2)
@pytest.mark.parametrize("name, value", [
    ("maxmemory", "1000000"), ("timeout", "70"), ("batch_bytes", "4096"), ("window", "2"), ("tcp-keepalive", "30"),
    ("maxmemory-clients", "10%"), ("client-query-buffer-limit", "2000000"), ("tracking-table-max-keys", "5"),
    ("notify-keyspace-events", "xE"), ("client-output-buffer-limit", "normal 0 0 0 slave 1 2 3 pubsub 4 5 6"),
])  # fmt: skip
def test_a_follower_changes_a_setting_of_the_cell_until_its_reset(name, value):
    cell = opened()
    before = values(cell, name)
    assert cell.ask("follower", f"CONFIG SET {name} '{value}' slowlog-max-len 7") == OK
    assert values(cell, name) == [value] * 3 and values(cell, "slowlog-max-len") == ["128", "7", "128"]
    assert cell.ask("other", f"FPL.CONFIG RESET {name}") == OK
    assert values(cell, name) == before


def test_a_program_changes_the_fsync_policy_only_if_the_operator_allows_it():
    cell = opened()
    with capture_logs() as lines:
        assert cell.ask("follower", "CONFIG SET appendfsync no") == OK
    assert "is ignored" in lines[1]["event"] and values(cell, "appendfsync") == ["always"] * 3
    assert cell.ask("follower", "CONFIG SET obey_appendfsync yes").startswith(b"-ERR Unknown option")
    assert cell.ask("master", "FPL.CONFIG SET obey_appendfsync yes") == OK
    assert cell.ask("master", "CONFIG SET appendfsync no") == OK
    assert values(cell, "appendfsync") == ["no"] * 3
    assert cell.ask("other", "WAITAOF 0 0 0; WAITAOF 1 2 0") == b"*2\r\n:0\r\n:0\r\n" * 2


def test_the_limit_of_eviction_stays_that_of_the_cell():
    cell = opened()
    assert cell.ask("master", "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru") == OK
    assert b"reset maxmemory-policy, too" in cell.ask("master", "FPL.CONFIG RESET maxmemory")
    assert cell.ask("master", "FPL.CONFIG RESET maxmemory-policy") == OK
    assert request(b"maxmemory", b"1048576", b"cell", b"0") in cell.ask("other", "FPL.CONFIG GET")


def test_a_restored_cell_has_the_policy_of_its_file_and_a_recovered_one_the_stricter():
    logged = {"fsync": "interval:50", "fsync_generation": "1"}
    same, restored, recovered = (
        [logged_fsync(logged, own, generation) for own in ("always", "never")]
        for generation in (1, 7 << 16, 7 << 16 | 5))
    assert (same, restored, recovered) == (["interval:50"] * 2, [None, None], ["always", "interval:50"])


@pytest.mark.parametrize("place", PLACES[:2])
def test_wait_counts_the_replicas_that_have_the_write(core, place):
    cell = opened(core)
    assert cell.ask(place, "SET a 1; WAIT 2 0") == OK + b":2\r\n"
    assert cell.ask(place, "WAITAOF 1 9 0") == b"*2\r\n:1\r\n:2\r\n"
    cell.down.add(cell.other)
    assert cell.ask(place, "SET a 2; WAIT 1 0; WAIT 2 0") == OK + b":1\r\n"
    cell.down.clear()
    cell.idle(100)
    assert cell.heard(place) == b":2\r\n"


def test_a_replaced_master_does_not_count_copies_of_its_own_log(core):
    cell = Talking(core, replicas=5)
    old, others = cell.serving, set(cell.ids) - {cell.serving}
    waiter = cell.connect(old, "SET a 1")
    cell.stuck = {(*ends, channel) for id in others for ends in ((old, id), (id, old)) for channel in (0, 1)}
    cell.until(lambda: any(cell[id].glance().serving for id in others))
    new = next(id for id in others if cell[id].glance().serving)
    cell.run(5)
    cell.hanging.add(min(others - {new}))
    cell.connect(new, "SET a 2")
    waiter.send("WAIT 4 500")
    cell.run(5)
    assert cell[old].glance().serving, "it must not know yet"
    cell.stuck.clear()
    assert waiter.reply() == b":3\r\n", "one disk has all of its log, but not the second write"


SYNCED, UNSYNCED = b"*2\r\n:1\r\n:1\r\n", b"*2\r\n:0\r\n:0\r\n"


def settled(cell, place, text):
    cell.send(place, text)
    cell.idle(30)
    return cell.heard(place)


@pytest.mark.parametrize("place", PLACES[:2])
def test_a_majority_has_synced_each_write_under_always(core, place):
    cell = opened(core)
    for line in "WAITAOF 1 1 0", "WAITAOF 0 0 0", "WAITAOF 1 1 1":
        assert cell.ask(place, f"SET a 1; {line}")[:-3] == OK + SYNCED[:-3]  # the third disk may have it, too
    assert cell.ask(place, "MULTI; WAITAOF 1 2 0; EXEC").startswith(OK + QUEUED + b"*1\r\n" + SYNCED[:-3])


def test_waitaof_does_not_end_the_batch_of_a_pipeline_at_the_master(core):
    cell = opened(core)
    cell.ask("master", "WAITAOF 0 0 0")
    before = cell[cell.serving].status()["instance_applied"]
    assert cell.ask("master", "; ".join(["SET a 1; WAITAOF 1 1 0"] * 20)) == (OK + SYNCED) * 20
    assert cell[cell.serving].status()["instance_applied"] == before + 1


def test_a_write_behind_a_change_of_the_policy_is_not_confirmed(core):
    cell = opened(core)
    cell.open("operator", cell.serving)
    cell.ask("master", "WAITAOF 0 0 0")
    cell.hanging |= set(cell.ids)
    cell.ask("operator", "FPL.CONFIG SET fsync never")
    assert cell.ask("master", "SET a 1; WAITAOF 1 1 0") == b""
    cell.hanging.clear()
    cell.idle()
    assert cell.heard("master") == OK + UNSYNCED


def test_a_follower_that_has_missed_a_change_of_the_policy_confirms_nothing(core):
    cell = opened(core)
    cell.stuck.add((cell.serving, cell.follower, 0))
    assert cell.ask("master", "FPL.CONFIG SET fsync never") == OK
    assert settled(cell, "follower", "SET a 1; WAITAOF 1 1 1") == OK + UNSYNCED
    assert cell.services[cell.follower].settings["fsync"] == "always"


@pytest.mark.parametrize("place", PLACES[:2])
def test_only_what_may_wait_waits_for_an_interval_and_never_ends_that(place):
    cell = opened()  # whose disks report no sync
    assert cell.ask("master", "FPL.CONFIG SET fsync interval:100") == OK
    assert settled(cell, place, "SET a 1; WAITAOF 0 0 0; WAITAOF 1 1 5") == OK + UNSYNCED * 2
    assert cell.ask(place, "MULTI; WAITAOF 1 1 0; EXEC") == OK + QUEUED + b"*1\r\n" + UNSYNCED
    assert cell.ask(place, "WAITAOF 1 0 0") == b""
    assert settled(cell, "other", "FPL.CONFIG SET fsync never") == OK
    assert cell.heard(place) == UNSYNCED


def test_a_wait_that_has_begun_needs_no_master():
    cell = opened()
    assert cell.ask("master", "FPL.CONFIG SET fsync interval:100") == OK
    assert settled(cell, "follower", "SET a 1; WAITAOF 1 1 0") == OK
    cell.hanging |= set(cell.ids)  # so that no election ends
    cell.down.add(cell.serving)
    cell.idle(300)
    assert not cell[cell.follower].status()["master"] and cell.heard("follower") == b""
    for service in cell.services.values():
        service.syncs._own._synced_position = lambda: 1 << 60
    cell.idle(30)
    assert cell.heard("follower") == SYNCED


@pytest.mark.parametrize("end", ["DISCARD", "NOSUCH; EXEC", "RESET"])
def test_a_transaction_that_is_not_executed_does_nothing(core, end):
    cell = opened(core)
    victim = cell.client_id("other")
    queued = f"CONFIG SET timeout 70; CLIENT SETNAME a; HELLO 3; CLIENT KILL ID {victim}; BGSAVE; CLIENT TRACKING ON"
    assert cell.ask("follower", f"MULTI; {queued}; {end}").startswith(OK + 6 * QUEUED)
    cell.ask("follower", "MULTI; CLIENT ID; EXEC")
    assert values(cell, "timeout") == ["0"] * 3 and not cell.services[cell.follower].saving.busy
    assert cell.ask("follower", "CLIENT GETNAME; CLIENT GETREDIR") == b"$-1\r\n:-1\r\n"


@pytest.mark.parametrize("place", PLACES[:2])
def test_exec_runs_them_in_order_among_the_other_replies(core, place):
    cell = opened(core)
    cell.ask(place, "MULTI; INCR a; CONFIG SET timeout 70; SELECT 1; CONFIG GET timeout; INCR a" + "; WAIT 2 0" * 40)
    cell.idle(50)
    cell.heard(place)
    cell.send(place, "EXEC; INCR a")
    cell.idle(30)
    assert cell.heard(place) == b"*45\r\n:1\r\n" + 2 * OK + request(b"timeout", b"70") + b":1\r\n" * 41 + b":2\r\n"


def test_a_client_may_go_during_its_exec(core):
    cell = opened(core)
    cell.ask("follower", "MULTI; DEBUG SLEEP 0.15; CONFIG SET timeout 70; SET a 1; EXEC")
    cell.close("follower")
    cell.open("follower", cell.follower)
    assert values(cell, "timeout") == ["0"] * 3 and cell.ask("follower", "EXISTS a") == b":0\r\n"


def test_the_settings_are_hidden_from_a_user_without_config_get():
    cell = opened()
    assert cell.ask("master", "ACL SETUSER app on >pw +@all -config") == cell.ask("master", "AUTH app pw") == OK
    assert cell.ask("master", "FPL.CONFIG GET").startswith(b"-NOPERM")
