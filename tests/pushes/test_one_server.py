"""Settings and the ids of connections mean the same at each replica."""

import pytest
from tests.pushes.talking import Talking

from fastpaxos_live.codec.reply import array, bulk
from fastpaxos_live.host.pushes import hub
from fastpaxos_live.spec.types.blocking import ERR_UNBLOCKED

OK = b"+OK\r\n"
EVENTS = "notify-keyspace-events"
PLACES = ("master", "follower", "other")


@pytest.fixture(params=["cython", "python"])
def core(request):
    return request.param


def words(*texts):
    return array([bulk(text.encode()) for text in texts])


class Patient(Talking):
    def idle(self, steps=40):  # a change of the table takes several round trips
        super().idle(steps)


def opened(core="cython", **settings):
    cell = Patient(core, **settings)
    for name, id in zip(PLACES, (cell.serving, cell.follower, cell.other), strict=True):
        cell.open(name, id)
        cell.open(f"at {name}", id)
    return cell


@pytest.mark.parametrize("place", ["master", "follower"])
def test_keyspace_events_begin_everywhere_with_the_next_write(core, place):
    cell = opened(core)
    for name in PLACES:
        cell.ask(name, "SUBSCRIBE __keyevent@0__:set")
    assert cell.ask(f"at {place}", f"SET before 1; CONFIG SET {EVENTS} E$ hz 7; SET k 1") == OK * 3
    assert [cell.heard(name) for name in PLACES] == [words("message", "__keyevent@0__:set", "k")] * 3
    for name in PLACES:
        assert cell.ask(f"at {name}", f"CONFIG GET {EVENTS}") == words(EVENTS, "$E")
        assert cell.ask(f"at {name}", "CONFIG GET hz") == words("hz", "7" if name == place else "10")
    assert cell.ask("at other", f"CONFIG SET {EVENTS} ''; SET k 2") == OK * 2
    assert [cell.heard(name) for name in PLACES] == [b""] * 3


def test_a_replica_that_applies_settings_and_writes_at_once_keeps_their_order(core):
    cell = opened(core)
    cell.ask("other", "SUBSCRIBE __keyevent@0__:set")
    cell.hub(cell.other).poll = lambda: None
    assert cell.ask("master", f"CONFIG SET {EVENTS} Eg; SET before 1; CONFIG SET {EVENTS} E$; SET k 1") == OK * 4
    assert cell.ask("master", f"CONFIG SET {EVENTS} ''; SET after 1") == OK * 2
    del cell.hub(cell.other).poll
    cell.idle()
    assert cell.heard("other") == words("message", "__keyevent@0__:set", "k")


def test_a_replica_that_catches_up_reads_the_tables_in_steps(monkeypatch):
    cell = opened()
    late, revisions = cell.hub(cell.other), set()
    cell.ask("other", "SUBSCRIBE __keyevent@0__:set")
    late.poll = lambda: None
    assert cell.ask("master", f"CONFIG SET {EVENTS} Eg; CONFIG SET {EVENTS} Eh; CONFIG SET {EVENTS} E$") == OK * 3
    del late.poll
    monkeypatch.setattr(hub, "STEP_WORK", 1)
    for _ in range(3):
        late.poll()
        revisions.add(late.revision)
    assert len(revisions) == 3


def test_settings_and_users_change_independently_and_need_their_own_rights(core):
    cell = opened(core)
    users = "ACL SETUSER tuner on nopass +config|set; ACL SETUSER admin on nopass +acl"
    assert cell.ask("master", f"CONFIG SET {EVENTS} KA; {users}") == OK * 3
    assert cell.ask("follower", "AUTH tuner x; CONFIG SET zset-max-ziplist-value 1") == OK * 2
    assert cell.ask("other", f"AUTH admin x; CONFIG SET {EVENTS} ''").startswith(OK + b"-NOPERM")
    assert cell.ask("at other", f"CONFIG GET {EVENTS}") == words(EVENTS, "AK")
    assert cell.ask("at other", "CONFIG GET zset-max-listpack-value") == words("zset-max-listpack-value", "1")
    assert cell.ask("at other", "ACL USERS") == words("admin", "default", "tuner")


def test_with_a_policy_of_eviction_the_limit_is_that_of_the_cell(core):
    cell = opened(core)

    def limits():
        return [cell.replicas[id].memory()["limit"] for id in (cell.serving, cell.follower, cell.other)]

    assert cell.ask("at follower", "CONFIG SET maxmemory 20kb") == OK
    assert cell.ask("at follower", "CONFIG SET maxmemory-policy allkeys-lru") == OK
    assert limits() == [20480] * 3
    assert [cell.ask("other", f"SET k{at} {'v' * 1000}") for at in range(40)] == [OK] * 40
    assert b"\r\nmaxmemory_policy:allkeys-lru\r\n" in cell.ask("other", "INFO memory")
    assert 20 < cell.replicas[cell.other].counts()["evicted"] < 30
    assert cell.ask("at other", "CONFIG SET maxmemory 30kb; CONFIG SET maxmemory-policy noeviction") == OK * 2
    assert cell.ask("at other", "CONFIG SET maxmemory 40kb") == OK
    assert limits() == [40960] * 3


def test_a_setting_that_is_not_logged_changes_nothing_else():
    cell = opened()
    cell.down |= {cell.serving, cell.other}
    cell.send("follower", f"CONFIG SET timeout 7 {EVENTS} KA")
    cell.idle(2000)
    assert cell.heard("follower").startswith((b"-UNKNOWN", b"-CLUSTERDOWN"))
    assert cell.ask("at follower", "CONFIG GET timeout") == words("timeout", "0")
    assert cell.ask("at follower", f"CONFIG GET {EVENTS}") == words(EVENTS, "")


def test_an_id_names_its_connection_at_any_replica():
    cell = opened()
    id = cell.client_id("other")
    assert cell.ask("follower", f"CLIENT UNBLOCK {id}") == b":0\r\n"
    for word, reply in ("TIMEOUT", b"*-1\r\n"), ("ERROR", ERR_UNBLOCKED):
        cell.ask("other", "BLPOP q 0")
        assert cell.ask("follower", f"CLIENT UNBLOCK {id} {word}") == b":1\r\n"
        assert cell.heard("other") == reply
    assert cell.ask("master", f"CLIENT KILL ID {id} TYPE pubsub") == b":0\r\n" and not cell.is_closed("other")
    assert cell.ask("master", f"CLIENT KILL ID {id}; CLIENT KILL ID {id}") == b":1\r\n:0\r\n"
    assert cell.is_closed("other") and not cell.is_closed("at other")


def test_a_silent_replica_leaves_the_outcome_unknown():
    cell = opened()
    cell.down.add(cell.other)
    cell.send("master", f"CLIENT KILL ID {cell.client_id('other')}")
    cell.idle(310)
    assert cell.heard("master").startswith(b"-UNKNOWN r%d does not answer" % cell.other)
