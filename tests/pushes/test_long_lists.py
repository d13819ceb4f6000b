"""What a connection has built a piece at a time, one request renews, lists and ends."""

import re
from itertools import product

import pytest
from tests.pushes.talking import Talking

from fastpaxos_live.codec.glob import Glob
from fastpaxos_live.host.pushes import channels
from fastpaxos_live.host.pushes.audience import STEP_NAMES
from fastpaxos_live.host.pushes.patterns import Sieve
from fastpaxos_live.service import client_lists
from fastpaxos_live.service.commands import pubsub
from fastpaxos_live.spec.pushes import SUBSCRIPTIONS_MAX
from fastpaxos_live.testing import request

SOME = 3 * STEP_NAMES


@pytest.fixture(params=["cython", pytest.param("python", marks=pytest.mark.long)])
def cell(request):
    cell = Talking(request.param)
    cell.open("a", cell.follower)
    cell.open("admin", cell.serving)
    return cell


def rooms(count):
    return [b"room.%d" % number for number in range(count)]


def send(cell, name, *words):
    id, conn = cell.places[name]
    cell[id].feed_client(conn, request(*words))


def ask(cell, name, *words):
    send(cell, name, *words)
    for _ in range(3000):
        cell.step()
        if reply := cell.heard(name):
            return reply
    raise AssertionError("no reply")


def has_none(cell):
    return not any(any(cell.hub(id).audience.totals) for id in cell.ids if id not in cell.down)


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("kind", "count"), [(b"", 20_000), (b"P", 20_000), (b"S", SUBSCRIPTIONS_MAX)])
def test_one_request_renews_and_ends_all_subscriptions(cell, kind, count):
    names = rooms(count)
    assert ask(cell, "a", kind + b"SUBSCRIBE", *names).count(b"subscribe\r\n") == count
    assert ask(cell, "admin", kind.strip(b"P") + b"PUBLISH", names[-1], b"hello") == b":1\r\n"
    cell.until(lambda: b"hello" in cell.heard("a"))
    if kind != b"P":
        assert ask(cell, "admin", b"PUBSUB", b"SHARD" * len(kind) + b"NUMSUB", *names).count(b":1\r\n") == count
    assert ask(cell, "a", kind + b"UNSUBSCRIBE", *names).endswith(b":0\r\n")
    cell.until(lambda: has_none(cell))


@pytest.mark.long(but=2)
@pytest.mark.parametrize("end", ["early close", "close", "reset", "crash"])
def test_many_subscriptions_end_in_steps(cell, end):
    send(cell, "a", b"PSUBSCRIBE", *rooms(SOME))
    cell.until(lambda: cell.hub(cell.follower).audience.own if end == "early close" else cell.heard("a"))
    if end == "reset":
        assert ask(cell, "a", b"RESET") == b"+RESET\r\n"
    elif end == "crash":
        cell.down.add(cell.follower)
        cell.idle(500)
    else:
        cell.close("a")
        assert end != "close" or cell.hub(cell.follower).audience.own
    cell.until(lambda: has_none(cell))


def test_each_channel_of_a_long_request_needs_its_right(cell):
    ask(cell, "admin", *b"ACL SETUSER u on >pw +@all &room.*".split())
    assert ask(cell, "a", b"AUTH", b"u", b"pw") == b"+OK\r\n"
    for count in STEP_NAMES - 1, STEP_NAMES, SOME:
        assert ask(cell, "a", b"SUBSCRIBE", *rooms(count), b"secret").startswith(b"-NOPERM") and has_none(cell)
    ask(cell, "a", b"SUBSCRIBE", *rooms(SOME))
    for rules, is_closed in ("&other", False), ("resetchannels &r?om.*", False), ("resetchannels &room.1*", True):
        cell.ask("admin", f"ACL SETUSER u {rules}")
        assert cell.is_closed("a") == is_closed


def test_a_connection_gets_no_more_than_it_can_renew(cell, monkeypatch):
    monkeypatch.setattr(channels, "NAMES_BYTES_MAX", 5)
    assert cell.ask("a", "SUBSCRIBE abc; SUBSCRIBE def").endswith(b"at most 5 bytes; use another one\r\n")
    assert cell.ask("a", "UNSUBSCRIBE; SUBSCRIBE def").endswith(b"def\r\n:1\r\n")


def test_all_channels_are_listed(cell, monkeypatch):
    monkeypatch.setattr(pubsub, "LISTED_MAX", 10)
    ask(cell, "a", b"SUBSCRIBE", *rooms(SOME))
    assert ask(cell, "admin", b"PUBSUB", b"CHANNELS").count(b"room") == SOME
    assert ask(cell, "admin", b"PUBSUB", b"CHANNELS", b"*.1?").startswith(b"*10\r\n")
    numbers = b"return #redis.call('PUBSUB', 'NUMSUB', unpack(ARGV))"
    assert ask(cell, "admin", b"EVAL", numbers, b"0", *rooms(SOME)) == b":%d\r\n" % (2 * SOME)


def test_only_channels_with_the_literal_parts_of_a_pattern_are_compared_with_it(cell, monkeypatch):
    compared = []
    monkeypatch.setattr(pubsub, "matches", lambda glob, size, name: compared.append(name) or glob.matches(name))
    ask(cell, "a", b"SUBSCRIBE", *rooms(SOME))
    for pattern, count in (b"room.*", SOME), (b"*.7", 1), (b"*m.300*", 11):
        assert ask(cell, "admin", b"PUBSUB", b"CHANNELS", pattern).startswith(b"*%d\r\n" % count)
    assert len(compared) == 11


def test_a_sieve_loses_no_name_that_matches():
    names = [bytes(letters) for size in range(4) for letters in product(b"ab]*", repeat=size)]
    for pattern in (bytes(letters) for size in range(5) for letters in product(b"ab*?[]\\", repeat=size)):
        sieve, matches = Sieve(pattern), Glob(pattern).matches
        passed = sieve.sift(names)
        assert [*filter(matches, names)] == (passed if sieve.is_exact else [*filter(matches, passed)]), pattern


def test_other_lists_fit_into_one_request(cell):
    names = rooms(1024)
    prefixes = (word for name in names for word in (b"PREFIX", name + b":"))
    assert ask(cell, "a", b"CLIENT", b"TRACKING", b"ON", b"BCAST", *prefixes) == b"+OK\r\n"
    rules = [mark + name for mark in (b"~", b"&", b"&") for name in names]
    assert ask(cell, "admin", b"ACL", b"SETUSER", b"u", *rules) == b"+OK\r\n"
    assert ask(cell, "admin", b"ACL", b"LIST").count(b"room") == 2 * len(names)
    assert ask(cell, "admin", b"ACL", b"SETUSER", b"u", *[b"+get"] * 600).endswith(b"no patterns; divide it\r\n")
    assert ask(cell, "admin", b"ACL", b"DELUSER", *names, b"u") == b":1\r\n"
    assert ask(cell, "admin", b"COMMAND", b"GETKEYS", b"ZUNION", b"1024", *names).count(b"room") == len(names)
    assert ask(cell, "admin", b"SCRIPT", b"EXISTS", *names).count(b":0") == len(names)


def names_in(cell, *options):
    return sorted(re.findall(rb" name=(\S*)", ask(cell, "a", b"CLIENT", b"LIST", *options)))


def with_workers(cell):
    for name, id in ("w1", cell.serving), ("w2", cell.other), ("w3", cell.other):
        cell.open(name, id)
        ask(cell, name, b"CLIENT", b"SETNAME", name.encode())


@pytest.mark.parametrize("limit", ["PAGE_BYTES", "PAGE_CLIENTS"])
def test_named_connections_are_listed_and_killed_at_any_replica(cell, monkeypatch, limit):
    monkeypatch.setattr(client_lists, limit, 1)
    with_workers(cell)
    ask(cell, "w3", b"SUBSCRIBE", b"c")
    assert names_in(cell) == [b"", b"w1", b"w2", b"w3"]
    assert names_in(cell, b"TYPE", b"pubsub") == names_in(cell, b"ID", b"%d" % cell.client_id("w3")) == [b"w3"]
    one, two = (b"127.0.0.1:%d" % (50000 + cell.places[name][1]) for name in ("w1", "w2"))
    assert [ask(cell, "a", b"CLIENT", b"KILL", one) for _ in range(2)] == [b"+OK\r\n", b"-ERR No such client\r\n"]
    assert ask(cell, "a", b"CLIENT", b"KILL", b"ADDR", two, b"LADDR", b"x") == b":0\r\n"
    assert ask(cell, "a", b"CLIENT", b"KILL", b"ADDR", two) == b":1\r\n"
    assert [cell.is_closed(name) for name in ("w1", "w2", "w3")] == [True, True, False]
    assert b"name=w3" in cell.ask("a", "MULTI; CLIENT LIST; EXEC") + cell.ask("a", "PING")


@pytest.mark.long
def test_a_silent_replica_is_left_out(cell):
    with_workers(cell)
    cell.down.add(cell.other)
    assert names_in(cell) == [b"", b"w1"]
