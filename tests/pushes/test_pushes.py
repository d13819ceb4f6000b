"""Pushes in a cell: across replicas, through faults, and at their limits."""

from itertools import product
from random import Random

import pytest
from structlog.testing import capture_logs
from tests.pushes.talking import Talking

from fastpaxos_live.codec.glob import Glob
from fastpaxos_live.codec.reply import bulk
from fastpaxos_live.host.pushes import audience, hub, tracking
from fastpaxos_live.host.pushes.patterns import Patterns
from fastpaxos_live.spec.pushes import HELD_BYTES_MAX, NOTICES_BYTES_MAX
from fastpaxos_live.testing import request

ALL_INVALID = b">2\r\n$10\r\ninvalidate\r\n_\r\n"


def message(channel: bytes, text: bytes) -> bytes:
    return b"*3\r\n$7\r\nmessage\r\n" + bulk(channel) + bulk(text)


def invalid(key: bytes) -> bytes:
    return b">2\r\n$10\r\ninvalidate\r\n*1\r\n" + bulk(key)


@pytest.fixture(params=["cython", pytest.param("python", marks=pytest.mark.long)])
def cell(request: pytest.FixtureRequest) -> Talking:
    return with_clients(request.param)


def with_clients(core: str) -> Talking:
    cell = Talking(core)
    for name, id in (("master", cell.serving), ("follower", cell.follower), ("other", cell.other)):
        cell.open(name, id)
        cell.open(f"at {name}", id)
    return cell


def test_a_message_reaches_all_replicas_and_is_counted(cell: Talking) -> None:
    for name in ("master", "follower", "other"):
        cell.ask(name, "SUBSCRIBE c")
    for name in ("at master", "at follower"):
        assert cell.ask(name, "PUBLISH c m; PUBSUB NUMSUB c") == b":3\r\n*2\r\n$1\r\nc\r\n:3\r\n"
    assert [cell.heard(name) for name in ("master", "follower", "other")] == [2 * message(b"c", b"m")] * 3


def test_the_master_counts_a_subscription_when_it_is_confirmed(cell: Talking) -> None:
    cell.delay_us = 20_000
    cell.send("follower", "SUBSCRIBE c")
    cell.until(lambda: cell.heard("follower"))
    assert cell.ask("master", "PUBLISH c m") == b":1\r\n"


def test_subscriptions_outlast_their_master(cell: Talking) -> None:
    cell.ask("master", "SUBSCRIBE c")
    cell.ask("follower", "SUBSCRIBE c")
    cell.down.add(cell.serving)
    cell.send("other", "SUBSCRIBE c")
    cell.idle(30)
    assert cell.heard("other").endswith(b":1\r\n")
    cell.idle(400)
    assert cell.ask("at other", "PUBLISH c m") == b":2\r\n"
    assert cell.heard("follower") == cell.heard("other") == message(b"c", b"m")


def test_numbers_are_reported_again_after_a_gap(cell: Talking) -> None:
    cell.ask("follower", "SUBSCRIBE " + " ".join(f"{number:0100}" for number in range(2000)))
    cell.cut.add((cell.follower, cell.serving, 1))
    cell.idle(450)
    assert cell.ask("master", f"PUBLISH {7:0100} m") == b":0\r\n"
    cell.cut.clear()
    cell.idle(220)
    assert cell.ask("master", f"PUBLISH {7:0100} m") == b":1\r\n"
    assert cell.hub(cell.serving).audience.totals == cell.hub(cell.follower).audience.totals


@pytest.mark.parametrize("requests", ["MULTI; DEL k; PUBLISH c m; EXEC", "FPL.MULTIOP IF ABSENT k THEN 3 PUBLISH c m"])
def test_a_master_that_is_cut_off_sends_nothing_of_a_transaction(cell: Talking, requests: str) -> None:
    cell.ask("master", "SUBSCRIBE c")
    cell.cut |= {(cell.serving, peer, 0) for peer in (cell.follower, cell.other)}
    cell.send("at master", requests)
    cell.idle(100)
    assert cell.heard("master") == b""


def test_late_messages_of_an_earlier_master_are_dropped(cell: Talking) -> None:
    old = cell.serving
    cell.ask("follower", "SUBSCRIBE c")
    cell.stuck.add((old, cell.follower, 1))
    assert cell.ask("other", "PUBLISH c 1") == b":1\r\n"
    cell.cut |= {(old, peer, 0) for peer in (cell.follower, cell.other)}
    cell.idle(200)
    assert cell.ask("other", "PUBLISH c 2") == b":0\r\n"
    assert cell.heard("follower") == b"" and cell.is_closed("follower")
    cell.ask("at follower", "SUBSCRIBE c")
    cell.stuck.clear()
    cell.idle()
    assert cell.heard("at follower") == b"" and not cell.is_closed("at follower")


@pytest.mark.parametrize("requests", [
    "SUBSCRIBE +switch-master +sdown", "PSUBSCRIBE __key*__:* __keyspace@0__:*", "SUBSCRIBE __redis__:invalidate",
    "HELLO 3; CLIENT TRACKING ON; GET k",
])  # fmt: skip
def test_lost_messages_do_not_concern_those_who_hear_only_their_replica(cell: Talking, requests: str) -> None:
    cell.ask("follower", requests)
    cell.ask("at follower", "SUBSCRIBE +switch-master c")
    cell.cut.add((cell.serving, cell.follower, 1))
    cell.ask("master", "PUBLISH c 1")
    cell.cut.clear()
    cell.idle(30)
    assert cell.is_closed("at follower") and not cell.is_closed("follower") and cell.heard("follower") == b""


@pytest.mark.parametrize("later", ["", "PUBLISH other 2"])
@pytest.mark.parametrize("earlier", ["", "PUBLISH other 0"])
def test_a_gap_in_the_messages_closes_subscribers(cell, earlier, later):
    cell.ask("follower", "SUBSCRIBE c")
    cell.ask("other", "SUBSCRIBE c")
    cell.ask("master", earlier or "PING")
    cell.cut.add((cell.serving, cell.follower, 1))
    cell.ask("master", "PUBLISH c 1")
    cell.cut.clear()
    cell.ask("master", later or "PING")
    cell.idle(0 if later else 30)
    assert cell.is_closed("follower") and not cell.is_closed("other")
    cell.ask("at follower", "SUBSCRIBE c")
    cell.idle(60)
    cell.ask("master", "PUBLISH c 3")
    assert cell.heard("at follower") == message(b"c", b"3")


def test_a_new_epoch_is_no_gap(cell):
    cell.ask("follower", "SUBSCRIBE c")
    for number, to in enumerate((cell.other, cell.serving, cell.other)):
        cell.ask("at other", f"PUBLISH c {number}")
        assert cell.heard("follower") == message(b"c", b"%d" % number)
        cell[cell.master()].hand_over(to)
        cell.idle(60)
        assert cell.master() == to and not cell.is_closed("follower")


def test_a_replica_that_is_cut_off_closes_its_subscribers(cell):
    cell.ask("follower", "SUBSCRIBE c")
    cell.cut |= {(peer, cell.follower, channel) for peer in cell.ids for channel in (0, 1)}
    cell.idle(100)
    assert not cell.is_closed("follower")
    with capture_logs() as logs:
        cell.idle(500)
    assert cell.is_closed("follower") and any("wait_master_ms" in line["event"] for line in logs)


def test_a_message_waits_for_the_users_that_its_master_had(cell):
    cell.ask("master", "ACL SETUSER u on nopass +@all &c")
    cell.ask("follower", "AUTH u x; SUBSCRIBE c")
    cell.ask("at follower", "SUBSCRIBE c")
    cell.stuck.add((cell.serving, cell.follower, 0))
    assert cell.ask("master", "ACL DELUSER u; PUBLISH c 1; PUBLISH c 2").startswith(b":1")
    assert cell.heard("follower") == cell.heard("at follower") == b""
    cell.stuck.clear()
    cell.idle()
    assert cell.heard("follower") == b"" and cell.is_closed("follower")
    assert cell.heard("at follower") == message(b"c", b"1") + message(b"c", b"2")


def test_the_messages_that_wait_for_users_have_a_bound(cell):
    cell.ask("follower", "SUBSCRIBE c")
    cell.stuck.add((cell.serving, cell.follower, 0))
    cell.ask("master", "ACL SETUSER u on")
    id, conn = cell.places["master"]
    for _ in range(HELD_BYTES_MAX >> 19):
        assert not cell.is_closed("follower")
        cell[id].feed_client(conn, request(b"PUBLISH", b"other", bytes(1 << 19)))
        cell.run(2)
    assert cell.is_closed("follower")


def test_a_message_is_sent_although_its_publisher_has_gone(cell: Talking) -> None:
    cell.ask("follower", "SUBSCRIBE c")
    cell.send("master", "MULTI; SET k 1; PUBLISH c 1; EXEC; PUBLISH c 2")
    cell.close("master")
    cell.idle()
    assert cell.heard("follower") == message(b"c", b"1") + message(b"c", b"2")


def test_an_invalidation_follows_the_reply_that_the_master_owes(cell: Talking) -> None:
    cell.ask("master", "SET k old")
    cell.ask("follower", "HELLO 3; CLIENT TRACKING ON")
    cell.stuck.add((cell.serving, cell.follower, 1))
    assert cell.ask("follower", "GET k") == b""
    cell.ask("master", "SET k new")
    assert cell[cell.follower].get(b"k") == b"new"
    assert cell.ask("follower", "GET k") == b""
    cell.stuck.clear()
    cell.idle()
    assert cell.heard("follower") == bulk(b"old") + invalid(b"k") + bulk(b"new")


UNDECLARED = "\"return redis.call('GET', ARGV[1])\" 0 k"
LIBRARY = "#!lua name=own\nredis.register_function('get', function(_, args) return redis.call('GET', args[1]) end)"


@pytest.mark.parametrize("name", ["master", "follower"])
def test_the_keys_that_a_script_reads_are_tracked_without_a_declaration(cell: Talking, name: str) -> None:
    cell.ask("at master", f'SET k v; FUNCTION LOAD "{LIBRARY}"')
    cell.ask(name, "HELLO 3; CLIENT TRACKING ON")
    twice = [f"EVAL_RO {UNDECLARED}"] * 2  # the second run is that of a known reader
    for requests in *twice, "FCALL get 0 k", f"MULTI; SET other 1; EVAL {UNDECLARED}; EXEC":
        assert cell.ask(name, requests).endswith(bulk(b"v"))
        cell.ask("at other", "SET k v")
        assert cell.heard(name) == invalid(b"k")


@pytest.mark.parametrize("name", ["master", "follower"])
def test_a_script_that_reads_very_many_undeclared_keys_invalidates_all(cell: Talking, name: str) -> None:
    cell.ask(name, "HELLO 3; CLIENT TRACKING ON")
    script = "EVAL \"for i = 1, 100 do redis.call('GET', KEYS[1] or i .. ARGV[1]) end\""
    assert cell.ask(name, f"{script} 1 {'k' * 1000}") == b"_\r\n"
    assert cell.ask(name, f"{script} 0 {'k' * 1000}") == b"_\r\n" + ALL_INVALID


def test_an_undeclared_key_that_may_have_changed_is_invalidated_after_the_reply(cell: Talking) -> None:
    cell.ask("master", "SET k old")
    cell.ask("follower", "HELLO 3; CLIENT TRACKING ON")
    cell.stuck.add((cell.serving, cell.follower, 1))
    assert cell.ask("follower", f"EVAL {UNDECLARED}") == b""
    cell.ask("master", "SET k new")
    cell.stuck.clear()
    cell.idle()
    assert cell.heard("follower") == bulk(b"old") + invalid(b"k")


@pytest.mark.long
def test_undeclared_keys_that_find_the_channel_full_invalidate_all(cell: Talking) -> None:
    cell.ask("follower", "HELLO 3; CLIENT TRACKING ON")
    cell.stuck.add((cell.serving, cell.follower, 1))
    id, conn = cell.places["master"]
    for size in *[1 << 20] * 70, *[30_000] * 40:
        cell[id].feed_client(conn, request(b"PUBLISH", b"c", bytes(size)))
        cell.until(lambda: cell.heard("master"))
    hub = cell.hub(cell.follower)
    assert cell.ask("follower", f"EVAL {UNDECLARED}{'k' * 60_000}") == b""
    cell.stuck.clear()
    cell.idle()
    assert cell.heard("follower").startswith(b"_\r\n" + ALL_INVALID) and not hub.tracking.table


def test_the_reply_of_a_script_that_only_the_log_has_brought_invalidates_all(cell: Talking) -> None:
    cell.ask("master", "SET k v")
    cell.ask("follower", "HELLO 3; CLIENT TRACKING ON")
    cell.hub(cell.follower).tracking.invalidate_all = lambda: None  # a replica that is without a master does so, too
    cell.stuck.add((cell.serving, cell.follower, 1))
    assert cell.ask("follower", "EVAL \"redis.call('INCR', 'n') return redis.call('GET', 'k')\" 0") == b""
    cell.fail_over()
    cell.idle()
    assert cell.heard("follower") == bulk(b"v") + ALL_INVALID


@pytest.mark.parametrize("name", ["master", "follower"])
def test_a_replica_that_is_cut_off_invalidates_everything(cell: Talking, name: str) -> None:
    cell.ask(name, "HELLO 3; CLIENT TRACKING ON; GET k")
    cell.idle(200)
    assert cell.heard(name) == b""
    id, _ = cell.places[name]
    cell.cut |= {link for peer in cell.ids for channel in (0, 1) for link in ((id, peer, channel), (peer, id, channel))}
    cell.idle(200)
    assert cell.heard(name).startswith(ALL_INVALID)


@pytest.mark.parametrize("name", ["master", "follower"])
def test_expiry_and_swapping_invalidate(cell: Talking, name: str) -> None:
    cell.ask("other", "SET k 1 PX 400")
    assert cell.ask(name, "HELLO 3; CLIENT TRACKING ON; GET k").endswith(bulk(b"1"))
    cell.idle(50)
    assert cell.heard(name) == invalid(b"k")
    cell.ask("other", "SWAPDB 0 1")
    assert cell.heard(name) == ALL_INVALID


def test_a_follower_does_not_wait_for_a_heartbeat(cell: Talking) -> None:
    cell.ask("follower", "HELLO 3; CLIENT TRACKING ON BCAST")
    for _ in range(5):
        cell.send("master", "SET k 1")
        cell.run(6)
        assert cell.heard("follower") == invalid(b"k")


def test_the_table_of_tracked_keys_has_a_bound(cell: Talking) -> None:
    cell.ask("master", "HELLO 3; CLIENT TRACKING ON; MGET a b c")
    assert cell.ask("at master", "CONFIG SET tracking-table-max-keys 2") == b"+OK\r\n"
    assert cell.ask("master", "GET d") == invalid(b"a") + b"_\r\n" + invalid(b"b")
    assert b"tracking_total_keys:2\r\ntracking_total_items:2\r\n" in cell.ask("at master", "INFO stats")


@pytest.mark.parametrize(("limit", "steps"), [("10000 0 0", 0), ("0 10000 1", 110)])
def test_a_subscriber_that_does_not_read_is_closed(cell: Talking, limit: str, steps: int) -> None:
    cell.ask("at follower", f"CONFIG SET client-output-buffer-limit 'pubsub {limit}'; SUBSCRIBE c")
    cell.ask("follower", "SUBSCRIBE c")
    for _ in range(2):
        cell.ask("master", "PUBLISH c " + "x" * 6000)
        assert not cell.is_closed("at follower")
        cell.heard("at follower")
    assert cell.is_closed("follower") == (not steps)
    cell.idle(steps)
    cell.ask("master", "PUBLISH c last")
    assert cell.is_closed("follower")
    assert cell.ask("master", "PUBLISH c m") == b":1\r\n"


def test_client_list_shows_what_a_connection_listens_to(cell: Talking) -> None:
    cell.ask("master", "CLIENT TRACKING ON BCAST; SUBSCRIBE a b; PSUBSCRIBE p; SSUBSCRIBE s")
    [line] = cell.ask("at master", "CLIENT LIST TYPE pubsub").splitlines()[1:-1]
    assert {b"flags=PtB", b"sub=2", b"psub=1", b"ssub=1", b"redir=0"} <= set(line.split())
    assert b"flags=PtB" not in cell.ask("at master", "CLIENT LIST TYPE normal")
    assert cell.ask("at master", "CLIENT KILL TYPE pubsub; PUBLISH a m") == b":1\r\n:0\r\n"


def test_a_transaction_fails_whose_user_has_lost_the_channel(cell: Talking) -> None:
    cell.ask("master", "ACL SETUSER u on nopass +@all ~* &c")
    cell.ask("follower", "AUTH u x; MULTI; PUBLISH c m")
    cell.ask("master", "ACL SETUSER u resetchannels")
    assert cell.ask("follower", "EXEC").startswith(b"-EXECABORT Transaction discarded because of: NOPERM")


def test_only_old_connections_are_killed(cell: Talking) -> None:
    id, conn = cell.places["master"]
    cell.services[id].clients.by_conn[conn].since -= 1000
    assert cell.ask("at master", "CLIENT KILL MAXAGE 2000; CLIENT KILL MAXAGE 900 SKIPME no") == b":0\r\n:1\r\n"


def test_a_subscriber_is_never_idle(cell: Talking) -> None:
    cell.ask("master", "CONFIG SET timeout 1; SUBSCRIBE c")
    cell.idle(250)
    assert cell.is_closed("at master") and not cell.is_closed("master")


def test_requests_beyond_a_limit_do_nothing(cell: Talking) -> None:
    id, conn = cell.places["master"]
    cell[id].feed_client(conn, request(b"PSUBSCRIBE", b"a", b"x" * 5000) + request(b"SUBSCRIBE", *[b"c"] * 66_000))
    first, second, *rest = cell.ask("master", "MULTI; SUBSCRIBE c; EXEC; PUBSUB NUMPAT").splitlines()
    assert first == b"-ERR nothing was done: a pattern has at most 4096 bytes"
    assert second.startswith(b"-ERR this command takes at most 65538 arguments")
    assert [line[:10] for line in rest] == [b"+OK", b"-ERR Comma", b"-EXECABORT", b":0"]


@pytest.mark.parametrize("requests", ["UNSUBSCRIBE", "SUBSCRIBE c; UNSUBSCRIBE c"])
def test_a_monitor_is_never_idle(cell: Talking, requests: str) -> None:
    cell.ask("master", f"CONFIG SET timeout 1; MONITOR; {requests}")
    cell.ask("at master", "MONITOR; RESET")
    cell.idle(250)
    assert cell.is_closed("at master") and not cell.is_closed("master")


def test_the_prefixes_of_all_connections_have_a_bound(cell: Talking, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tracking, "PREFIXES_BYTES_MAX", 2 * (tracking.PREFIX_BYTES + 1))
    assert cell.ask("master", "CLIENT TRACKING ON BCAST PREFIX a; CLIENT TRACKING ON BCAST PREFIX b") == b"+OK\r\n" * 2
    refusal, *rest = cell.ask(
        "at master", "CLIENT TRACKING ON BCAST PREFIX c; CLIENT GETREDIR; CLIENT TRACKING ON BCAST").splitlines()
    assert refusal.startswith(b"-ERR the prefixes at a replica take at most") and rest == [b":-1", b"+OK"]
    cell.close("master")
    assert cell.ask("at master", "CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX c PREFIX d") == b"+OK\r\n" * 2


@pytest.mark.parametrize("events", ["''", "KEA"])
def test_lost_changes_close_subscribers_only_if_they_are_events(events: str) -> None:
    cell = Talking("cython", feed_bytes=4096)
    for name in ("subscriber", "tracked", "writer"):
        cell.open(name, cell.serving)
    cell.ask("subscriber", f"CONFIG SET notify-keyspace-events {events}; SUBSCRIBE c")
    cell.ask("tracked", "HELLO 3; CLIENT TRACKING ON; GET k0")
    cell.ask("writer", "MSET " + " ".join(f"k{number} v" for number in range(500)) + "; PUBLISH c m")
    assert cell.heard("tracked") == ALL_INVALID
    assert cell.is_closed("subscriber") == (events == "KEA")
    assert events == "KEA" or cell.heard("subscriber") == message(b"c", b"m")


def test_lost_messages_close_subscribers(cell: Talking, monkeypatch: pytest.MonkeyPatch) -> None:
    cell.ask("master", "SUBSCRIBE c")
    cell.ask("at master", "HELLO 3; CLIENT TRACKING ON")
    cell.down.add(cell.other)  # only to save copying
    id, conn = cell.places["at master"]
    with monkeypatch.context() as patch:
        patch.setattr(cell.hub(id), "poll", lambda: None)  # a driver that does not keep up
        for _ in range((NOTICES_BYTES_MAX >> 19) + 1):
            cell[id].feed_client(conn, request(b"PUBLISH", b"other", bytes(1 << 19)))
            cell.run(3)
    cell.step()
    assert cell.is_closed("master") and ALL_INVALID in cell.heard("at master")


def test_a_login_that_waits_ends_with_its_connection(cell: Talking) -> None:
    cell.stuck.add((cell.serving, cell.follower, 0))
    assert cell.ask("master", "ACL SETUSER u on >x +@all") == b"+OK\r\n"
    cell.send("follower", "AUTH u x")
    cell.send("at follower", "AUTH u x")
    cell.run(2)
    assert cell.heard("follower") == b""
    cell.close("follower")
    cell.stuck.clear()
    with capture_logs() as logs:
        cell.idle(30)
    assert cell.heard("at follower") == b"+OK\r\n" and logs == []


def test_counting_has_a_budget_and_delivery_goes_on_in_steps(cell: Talking, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audience, "MATCHING_WORK_MAX", 1 << 20)
    monkeypatch.setattr(hub, "STEP_WORK", 1 << 16)
    texts = [b"*[c%d]*" % number for number in range(100)]
    cell.ask("follower", "PSUBSCRIBE " + b" ".join(texts).decode())
    cell.ask("other", "SUBSCRIBE c")
    counts = cell.ask("master", "MULTI; " + "".join(f"PUBLISH c {n}; " for n in range(10)) + "EXEC").splitlines()[-10:]
    assert (counts[0], counts[-1]) == (b":101", b":1")
    assert cell.hub(cell.serving).audience.patterns.work < (1 << 20) + 10_000
    heard = cell.heard("follower")
    assert 0 < heard.count(b"pmessage") < 1000
    assert cell.ask("master", "PUBLISH c 10") == b":101\r\n"
    cell.idle(60)
    assert heard + cell.heard("follower") == b"".join(
        b"*4\r\n" + b"".join(map(bulk, (b"pmessage", text, b"c", b"%d" % n))) for n in range(11) for text in texts)


def test_a_delivery_pauses_within_a_message(cell: Talking, monkeypatch: pytest.MonkeyPatch) -> None:
    cell.ask("master", "PSUBSCRIBE " + " ".join(f"*[c{number}]*" for number in range(100)))
    monkeypatch.setattr(hub, "STEP_WORK", 1)
    cell.send("at master", "PUBLISH c m")
    cell.idle()
    *messages, last = cell.ask("master", "PUNSUBSCRIBE").split(b"punsubscribe", 1)[0].split(b"pmessage")
    assert 1 < len(messages) < 100 and last
    cell.idle(100)
    assert cell.heard("master") == b"" and not cell.hub(cell.serving).channels.under_way


@pytest.mark.parametrize("command", ["SUBSCRIBE", "PSUBSCRIBE"])
def test_a_delivery_pauses_between_receivers(cell, monkeypatch, command):
    names, text = [f"subscriber {number}" for number in range(24)], "m" * (256 << 10)
    for name in names:
        cell.open(name, cell.serving)
        cell.ask(name, f"{command} c")
    monkeypatch.setattr(hub, "STEP_WORK", 1)
    one = cell.hub(cell.serving)
    one.channels.deliver(b"c", text.encode())
    before = one.outlets.work
    one.poll()
    assert 0 < one.outlets.work - before < 8 * len(text)
    cell.close(names.pop())
    cell.idle(30)
    assert [cell.heard(name).count(text.encode()) for name in names] == [1] * len(names)


def test_publishers_slow_down_while_the_hub_is_behind(cell, monkeypatch):
    cell.ask("master", "PSUBSCRIBE c*")
    one = cell.hub(cell.serving)
    count = (one.compiled or one.audience).count
    usual = count(b"c", 0)
    monkeypatch.setattr(hub, "STEP_WORK", 1)
    for _ in range(3):
        one.channels.deliver(b"c", b"m")
    one.poll()
    assert count(b"c", 0)[1] > usual[1]
    cell.idle(30)
    assert count(b"c", 0) == usual


def test_connections_that_go_at_once_lose_their_subscriptions_in_steps(cell, monkeypatch):
    for number in range(5):
        cell.open(f"subscriber {number}", cell.serving)
        cell.ask(f"subscriber {number}", f"SUBSCRIBE c{number}")
    monkeypatch.setattr(hub, "STEP_WORK", 1)
    for number in range(5):
        cell.close(f"subscriber {number}")
    assert cell.hub(cell.serving).channels.has_subscribers()
    cell.idle(30)
    assert cell.ask("master", "PUBSUB CHANNELS") == b"*0\r\n"


def test_a_message_meets_only_patterns_with_its_literal_parts() -> None:
    patterns = Patterns()
    for form, number in product((b"user.%d.*", b"user.*.%d", b"user.[0-9]*x.%d"), range(1000)):
        patterns.add(form % number)
    assert sorted(patterns.matching(b"user.7.x.8", 1 << 30)) == [b"user.*.8", b"user.7.*", b"user.[0-9]*x.8"]
    assert patterns.work < 20_000
    for form, number in product((b"room.*.%d.*", b"*.in.some.room.*:%d:*", b"*[ab]=%d=?"), range(1000)):
        patterns.add(form % number)
    before = patterns.work
    assert patterns.matching(b"room.x.7.7.chat", 1 << 30) == [b"room.*.7.*"]
    assert sorted(patterns.matching(b"a.in.some.room.:8:a=9==", 1 << 30)) == [b"*.in.some.room.*:8:*", b"*[ab]=9=?"]
    assert patterns.work - before < 100_000
    assert patterns.matching(b"room.%b.7.chat" % bytes(3000), 1 << 30) == [b"room.*.7.*"]


def test_the_index_agrees_with_testing_every_pattern() -> None:
    random, patterns = Random(0), Patterns()
    texts = sorted({bytes(random.choices(b"aab*?[]\\-^", k=random.randrange(7))) for _ in range(3000)})
    texts = sorted({*texts, *(b"*%b*" % text for text in texts[::2])})
    for text in texts:
        patterns.add(text)
    for text in texts[::3]:
        patterns.remove(text)
    globs = {text: Glob(text) for at, text in enumerate(texts) if at % 3}
    for name in (bytes(name) for size in range(4) for name in product(b"ab]-", repeat=size)):
        assert sorted(patterns.matching(name, 1 << 30)) == [text for text, glob in globs.items() if glob.matches(name)]
    for text in globs:
        patterns.remove(text)
    assert not patterns.by_prefix


@pytest.mark.parametrize("place", ["master", "follower"])
def test_a_job_follows_the_invalidations_of_what_was_written_before_it(cell: Talking, place: str) -> None:
    cell.ask(place, "HELLO 3; CLIENT TRACKING ON; GET k")
    assert cell.ask(place, "BLPOP q 0; PING") == b""
    cell.ask("at other", "SET k new; RPUSH q job")
    assert cell.heard(place) == invalid(b"k") + b"*2\r\n" + bulk(b"q") + bulk(b"job") + b"+PONG\r\n"
