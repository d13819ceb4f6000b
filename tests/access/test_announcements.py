"""Whoever may ask for the master may hear the replica's announcements of it, and no published message."""

import pytest
from tests.access.guarded import Guarded

from fastpaxos_live.host.pushes.audience import STEP_NAMES
from fastpaxos_live.spec import rights

PONG = b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"
NODE_REDIS = "switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done"  # its patterns


class Pushing(Guarded):
    """A cell whose replicas also deliver their pushes."""

    def step(self, us=1000):
        super().step(us)
        for service in self.services.values():
            service.hub.poll()


def subscribed(client, line):
    client.send(line)
    for count, name in enumerate(line.split()[1:], 1):
        assert client.reply().endswith(b"%b\r\n:%d\r\n" % (name.encode(), count))
    return client


def fail_over(cell, place):
    """Replace the master, and return the end of the new one's address, as it is announced."""
    cell.services[place].poll()
    cell.fail_over()
    cell.until(cell.services[place].sentinel.poll)
    return b" %d\r\n" % cell.services[place].cell.config.by_id(cell.serving).client.port


def wait_out_strangers(cell):
    ends_at = cell.now + 2 * (rights.STRANGER_US + rights.STRANGERS_US)
    while cell.now < ends_at:
        cell.step(50_000)


def test_listeners_without_a_password_leave_half_of_the_places_to_users(core):
    cell = Pushing(core, b"top", is_public=True)
    place = cell.place("follower")
    cell.connect(place, "AUTH top").must("CONFIG SET maxclients 6")
    cell.settle()
    cell.until(lambda: cell.services[place].settings.number("maxclients") == 6)
    first, *_ = [subscribed(cell.connect(place), "SUBSCRIBE +switch-master +sdown") for _ in range(3)]
    late = cell.connect(place)
    assert late.ask("SUBSCRIBE +switch-master").startswith(b"-NOAUTH")
    assert first.ask("SUBSCRIBE +odown").endswith(b":3\r\n") and first.ask("RESET") == b"+RESET\r\n"
    subscribed(late, "SUBSCRIBE +switch-master")


def test_a_listener_without_a_password_stays_and_hears_only_the_replica(core):
    cell = Pushing(core, b"top", is_public=True)
    place = cell.place("follower")
    go = subscribed(cell.connect(place), "SUBSCRIBE +switch-master +replica-reconf-done")
    node = subscribed(cell.connect(place), f"PSUBSCRIBE {NODE_REDIS}")
    known = subscribed(cell.connect(place, "AUTH top"), "SUBSCRIBE +switch-master")
    silent, admin = cell.connect(place), cell.connect(place, "AUTH top")
    assert admin.ask("PUBSUB NUMSUB +switch-master").endswith(b":1\r\n") and admin.ask("PUBSUB NUMPAT") == b":0\r\n"
    for name in "+slave", "+switch-master":
        admin.ask(f"PUBLISH {name} private")
    assert b"private" in known.reply()
    admin.must("ACL SETUSER other on >other")  # each new table of users is a reason to look at the subscribers
    wait_out_strangers(cell)
    assert silent.is_closed() and go.ask("PING") == node.ask("PING") == PONG

    successor = fail_over(cell, place)
    assert (heard := go.reply()) == known.reply() and heard.endswith(successor)
    assert (heard := node.reply()).startswith(b"*4\r\n$8\r\npmessage\r\n$6\r\n+slave") and heard.endswith(successor)
    assert go.ask("PING") == node.ask("PING") == PONG

    assert go.ask("UNSUBSCRIBE +switch-master").endswith(b":1\r\n") and go.ask("UNSUBSCRIBE").endswith(b":0\r\n")
    assert node.ask("RESET") == b"+RESET\r\n"
    assert go.ask("PING").startswith(b"-NOAUTH")
    wait_out_strangers(cell)
    assert go.is_closed() and node.is_closed()
    assert not any(cell.services[place].hub.channels.overhearers)


@pytest.mark.parametrize("is_public", [True, False])
def test_all_other_subscriptions_need_a_password(core, is_public):
    cell = Pushing(core, b"top", is_public=is_public)
    client = cell.connect(cell.serving)
    assert client.ask("SUBSCRIBE +switch-master").startswith(b"*3" if is_public else b"-NOAUTH")
    for line in ("SUBSCRIBE news", "SUBSCRIBE +slave news", "PSUBSCRIBE *", "SSUBSCRIBE +slave", "PUBSUB CHANNELS"):
        assert client.ask(line).startswith(b"-NOAUTH"), line
    assert client.ask("PUBLISH +switch-master forged").startswith(b"-NOAUTH")


def test_a_user_that_may_ask_hears_the_replica_without_the_right_to_a_channel(core):
    cell = Pushing(core)
    place = cell.place("follower")
    admin = cell.connect(place, "ACL SETUSER app on >p +@all &news", "ACL SETUSER blind on >p +@all -sentinel")
    assert cell.connect(place, "AUTH blind p").ask("SUBSCRIBE +switch-master").startswith(b"-NOPERM")
    app = cell.connect(place, "AUTH app p")
    for names in ("news " * STEP_NAMES + "+slave", "+slave " * STEP_NAMES + "news"):  # they are checked in slices
        assert app.ask(f"SUBSCRIBE {names}").startswith(b"-NOPERM")
    subscribed(app, "SUBSCRIBE +switch-master")
    assert app.ask("SUBSCRIBE news").endswith(b":2\r\n")
    admin.must("ACL SETUSER app ~keys")
    for name in "+switch-master", "news":
        admin.ask(f"PUBLISH {name} private")
    assert b"news" in app.reply()
    successor = fail_over(cell, place)
    assert app.reply().endswith(successor)

    admin.must("ACL SETUSER app &+switch-master")  # with that right, a new request makes it an ordinary subscription
    assert app.ask("SUBSCRIBE +switch-master").endswith(b":2\r\n") and app.ask("SUBSCRIBE +slave").endswith(b":3\r\n")
    admin.ask("PUBLISH +switch-master shared")
    assert b"shared" in app.reply()
    admin.must("ACL SETUSER app -sentinel")
    cell.until(app.is_closed)


def test_a_listener_gets_no_invalidations_and_keeps_no_monitor_alive(core):
    cell = Pushing(core, b"top", is_public=True)
    admin = cell.connect(cell.serving, "AUTH top", "ACL SETUSER watcher on >p +@all")
    listener = subscribed(cell.connect(cell.serving), "SUBSCRIBE +switch-master")
    admin.must(f"CLIENT TRACKING ON BCAST REDIRECT {cell.services[cell.serving].clients.newest().id}", "SET private 1")
    monitor = subscribed(cell.connect(cell.serving, "AUTH watcher p", "MONITOR"), "SUBSCRIBE +switch-master")
    assert admin.ask("ACL DELUSER watcher") == b":1\r\n"
    cell.until(monitor.is_closed)
    assert listener.ask("PING") == PONG
