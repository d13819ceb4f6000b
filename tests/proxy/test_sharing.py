"""The clients of a proxy share connections, and read at the nearest replica. In the simulator, times are exact."""

import re
from collections import Counter

import pytest
from tests.proxy.dialogues import PASSWORD, dialogue, encoded
from tests.proxy.playing import CALLED, UNCOUNTED, Replies, described, difference, unequal
from tests.proxy.simulated import BREAKS, FAILOVERS, Cell, Fault, World, _Direct, _Proxied
from tests.proxy.test_differential import seeds, sizes

from fastpaxos_live.proxy import sharing
from fastpaxos_live.proxy.kinds import RIDING
from fastpaxos_live.testing import request

TRIP_US = 4000
SLOW = {"delay_us": (TRIP_US // 2, TRIP_US // 2 + 1), "split": 0}
FAILOVER_US = 700_000


class App:
    """A client of the proxy."""

    def __init__(self, cell, *first):
        self.cell, self.socket, self.replies = cell, _Proxied(cell.proxy.accept()), Replies()
        self.link = [*cell.proxy.clients][-1]
        for text in first:
            assert not self.ask(text).startswith(b"-")

    def send(self, *texts):
        self.socket.send(b"".join(map(encoded, texts)))

    def has_reply(self):
        self.replies.feed(bytes(self.socket.received))
        self.socket.received.clear()
        return self.replies.whole or self.socket.has_ended

    def reply(self):
        self.cell.until(self.has_reply)
        return self.replies.whole.pop(0) if self.replies.whole else None

    def ask(self, text):
        self.send(text)
        return self.reply()

    def rides(self, text):
        """Return whether this request takes a shared connection, once one has had time to open."""
        for _ in range(3):
            self.ask(text)
            self.cell.wait(300_000)
        self.send(text)
        is_riding = self.link.ride is not None
        self.reply()
        return is_riding


def sharers(cell, count, *first):
    apps = [App(cell, *first, "GET k") for _ in range(count)]
    assert apps[0].rides("GET k") and apps[0].rides("DEL none")
    return apps


def stats(cell):
    lines = cell.ask([encoded("INFO commandstats")])[0].split()
    return sorted(line.split(b",")[0] for line in lines if re.match(rb"cmdstat_(?!info)\w+:", line))


def test_only_short_replies_of_writes_and_no_cursors_ride():
    assert all(RIDING[name] for name in b"get mget hgetall zrange ttl set incr del hset rpush zadd xadd".split())
    alone = b"getset getdel lpop spop eval eval_ro publish keys scan hscan dbsize blpop xread watch ping flushall wait"
    assert not any(RIDING[name] for name in alone.split())


def test_the_requests_of_one_turn_are_one_step():
    cell = Cell(0, is_locked=True)
    apps = sharers(cell, 5, f"AUTH {PASSWORD}", "SELECT 3", "HELLO 3", "CLIENT SETINFO lib-name some")
    cell.ask([encoded("CONFIG RESETSTAT")])
    for number, app in enumerate(apps):
        app.send(f"INCRBY n{number} {number}", f"HSET h{number} a {number}")
    assert apps[0].link.ride.riders == [app.link for app in apps]
    assert [(app.reply(), app.reply()) for app in apps] == [(b":%d\r\n" % number, b":1\r\n") for number in range(5)]
    for number, app in enumerate(apps):
        app.send(f"HGETALL h{number}")
    assert len(apps[0].link.ride.riders) == 5
    assert [app.reply() for app in apps] == [b"%%1\r\n$1\r\na\r\n$1\r\n%d\r\n" % number for number in range(5)]
    assert stats(cell) == [b"cmdstat_%b:calls=5" % name for name in (b"hgetall", b"hset", b"incrby")]
    assert App(cell, f"AUTH {PASSWORD}").ask("EXISTS n1") == b":0\r\n"


@pytest.mark.parametrize(
    "first", ["CLIENT SETNAME me", "CLIENT NO-TOUCH ON", "WATCH w", "HELLO 3; CLIENT TRACKING ON", "MULTI"]
)
def test_some_clients_keep_their_own_connection(first):
    assert not App(Cell(0, is_locked=False), "GET k", *first.split("; ")).rides("GET k")


def test_a_set_that_returns_a_value_goes_alone():
    [app] = sharers(Cell(0, is_locked=False), 1)
    assert app.rides("SET get get EX 9") and not app.rides("SET k v GeT") and not app.rides("GETSET k v")


@pytest.mark.parametrize("kind", BREAKS + FAILOVERS)
def test_each_rider_writes_once_whatever_breaks(kind):
    cell, counts = Cell(0, is_locked=False), [1000 * number for number in range(4)]
    apps = [App(cell, f"SET n{number} {count}") for number, count in enumerate(counts)]
    places = [("up", 70), ("up", 200), ("down", 0), ("down", 15)] + [("up", 130), ("down", 30)] * (kind in BREAKS)
    for direction, at in places:
        assert all(app.ask("GET k") for app in apps) and apps[0].rides("DEL none")
        cell.plan_faults(Fault(direction, at, kind, delay_us=1000, lasts_us=1_500_000 if kind in FAILOVERS else 500))
        for number, app in enumerate(apps):
            app.send(f"INCR n{number}", f"INCR n{number}")
        assert len(apps[0].link.ride.riders) == 4
        for number, app in enumerate(apps):
            assert [app.reply(), app.reply()] == [b":%d\r\n" % (counts[number] + more) for more in (1, 2)]
            counts[number] += 2
        assert cell.struck
        cell.mend()
    assert [int(app.ask(f"GET n{number}").split()[1]) for number, app in enumerate(apps)] == counts


def test_riders_behind_a_cut_go_on_alone():
    """The errors before a write fill what its mark may take, as they would with a full disk."""
    cell = Cell(0, is_locked=False)
    apps = sharers(cell, 6)
    for number, app in enumerate(apps):
        app.send(*["SET k v EX x"] * 150 if number < 4 else ["INCR n", "INCR n"])
    assert len((carrier := apps[0].link.ride).riders) == 6
    assert all(app.reply().startswith(b"-ERR value") for app in apps[:4] for _ in range(150))
    assert sorted(app.reply() for app in apps[4:] for _ in range(2)) == [b":%d\r\n" % n for n in (1, 2, 3, 4)]
    assert apps[0].rides("INCR n") and not carrier.end.is_closed


def test_the_write_of_a_rider_that_has_gone_is_not_repeated():
    cell = Cell(0, is_locked=False)
    gone, stays = sharers(cell, 2)
    cell.plan_faults(Fault("up", 0, "hang", lasts_us=3_000_000))
    gone.send("SET left 1")
    stays.send("SET stays 1")
    cell.wait(1000)
    gone.socket.half_close()
    assert stays.reply() == b"+OK\r\n" and gone.reply().startswith(b"-TRYAGAIN the client hung up")
    cell.mend()
    assert stays.ask("EXISTS left stays") == b":1\r\n"


def test_a_shared_connection_gives_no_rights():
    cell = Cell(0, is_locked=False)
    assert cell.ask([encoded("ACL SETUSER ann on >first resetkeys ~a +@all")]) == [b"+OK\r\n"]
    [old], [ann] = sharers(cell, 1), [App(cell, "AUTH ann first")]
    assert ann.rides("GET a") and ann.ask("GET k").startswith(b"-NOPERM")
    cell.ask([encoded("ACL SETUSER ann -get")])
    assert ann.ask("GET a").startswith(b"-NOPERM")
    cell.ask([encoded("ACL DELUSER ann")])
    assert ann.ask("EXISTS a") is None
    assert old.rides("GET k")


def test_share_needs_the_cell_and_the_rights_of_its_parts():
    cell = Cell(0, is_locked=True)
    cell.ask(
        [encoded("ACL SETUSER ann on >pw ~* +@all -select"), encoded("ACL SETUSER bob reset on >pw ~k +get +select")]
    )
    own = cell.ask([encoded("FPL.PROXY SHARE")])[0].split()[1].decode()
    refused = ["", "$", "$ 2 0", "$ 2 0 ann wrong", "$ 2 1 ann pw", "$ 4 0 ann pw", "$ 2 16 bob pw", "$ 2 0 ann"]
    for text in [*refused, "$1 2 0 ann pw", "$ 3 0 ann pw", "$ 2 1 bob pw"]:
        socket = cell.direct._connect()
        socket.send(encoded(f"FPL.PROXY SHARE {text.replace('$', own)}"))
        cell.until(lambda socket=socket: socket.received)
        assert socket.received.startswith(b"-" if text in refused or text.startswith("$1") else b"+OK"), text
    assert App(cell, "AUTH bob pw", "SELECT 1").rides("GET k")


def test_a_client_that_does_not_read_holds_up_no_other():
    cell = Cell(0, is_locked=False)
    deaf, other = sharers(cell, 2)
    cell.ask([request(b"SET", b"large", bytes(1 << 20))])
    deaf.socket.end.socket = None
    deaf.send(*["GET large"] * 40)
    other.send("GET k")
    assert deaf.link.ride is other.link.ride is not None
    assert other.reply() == b"$-1\r\n"
    cell.wait(1_000_000)
    assert cell.proxy.relay.bytes < 40 << 20 and other.rides("GET k")
    deaf.socket.end.socket = deaf.socket
    deaf.socket.carry()
    assert all(len(deaf.reply()) > 1 << 20 for _ in range(40))
    assert deaf.ask("PING") == b"+PONG\r\n"


def test_shared_connections_end_when_they_are_idle():
    cell = Cell(0, is_locked=False)
    [app] = sharers(cell, 1)
    cell.until(lambda: not cell.proxy.sharing.connections)
    assert not cell.proxy.relay.bytes
    assert app.rides("GET k")


def test_shared_connections_give_way_to_clients():
    cell = Cell(0, is_locked=False)
    [app], service = sharers(cell, 1), cell.master().service
    most = 2 * len(service.clients.by_id)
    assert cell.ask([encoded(f"CONFIG SET maxclients {most}")]) == [b"+OK\r\n"] and len(service.clients.shared) == 2
    for _ in range(most // 2 + 1):
        cell.direct._connect()
        cell.wait(1000)
    assert not service.clients.shared and not app.rides("GET k")
    assert app.ask("INCR n") == b":1\r\n"


def test_tasks_on_one_connection_do_not_wait_for_each_other():
    cell = Cell(0, is_locked=False, disk_us=(TRIP_US, TRIP_US + 1), **SLOW)
    app, began = App(cell, "CLIENT SETNAME own", "INCR n"), cell.now
    app.ask("INCR n")
    lone_us, began = cell.now - began, cell.now
    for _ in range(3):
        app.send("INCR n")
        cell.wait(100)
    assert [app.reply() for _ in range(3)] == [b":3\r\n", b":4\r\n", b":5\r\n"]
    assert cell.now - began < 1.5 * lone_us


def near_follower():
    """Return a cell whose proxy stands next to a follower, that one, and a client that reads there."""
    cell = Cell(0, is_locked=False, **SLOW)
    near = next(node for node in cell.nodes[1:] if node is not cell.master())
    cell.far_us = {node.id: 4 * TRIP_US for node in cell.nodes[1:] if node is not near}
    for upstream in [*cell.upstreams]:  # their shortest round trips are of the former place
        upstream.sever("reset")
    cell.wait(2_000_000)
    app = App(cell, "SET k 0")
    assert app.rides("GET k") and where(app) is near
    return cell, near, app


def where(app):
    app.send("GET k")
    node = (app.link.ride.end if app.link.ride else app.link.server).socket.node
    app.reply()
    return node


def test_a_near_read_is_quicker_and_sees_each_write():
    cell, near, app = near_follower()
    for number in range(1, 10):
        cell.ask([encoded("INCR k")])
        began = cell.now
        assert app.ask("GET k") == b"$1\r\n%d\r\n" % number
        assert cell.now - began < 3 * TRIP_US
    assert app.ask("HGET k f").startswith(b"-WRONGTYPE") and where(app) is near
    assert App(cell, "GET k").ask("GETRANGE k x y").startswith(b"-ERR value")
    assert app.rides("GET k") and where(app) is near


@pytest.mark.parametrize("fault", ["hangs", "is cut off", "lags", "dies"])
def test_reads_move_on_when_the_near_replica_fails(fault):
    cell, near, app = near_follower()
    master, pairs = cell.master(), [pair for id in (1, 2, 3) for pair in ((id, near.id), (near.id, id))]
    if fault == "hangs":
        near.pause(8_000_000)
    elif fault == "is cut off":
        cell.network.block(pairs)
    elif fault == "lags":
        cell.network.slow(pairs, 2000)
    else:
        near.crash()
    for number in range(1, 40):
        cell.ask([encoded("INCR k")])
        began = cell.now
        assert app.ask("GET k").split()[1] == b"%d" % number
        assert cell.now - began < FAILOVER_US
        cell.wait(150_000)
    assert where(app) is master or fault == "lags"
    cell.network.heal()
    near.start()
    cell.wait(int(1e6 * sharing.SHUN_S) + 3_000_000)
    assert app.rides("GET k") and where(app) is near


def test_rights_hold_at_a_near_replica():
    cell, near, _ = near_follower()
    cell.ask([encoded("ACL SETUSER ann on >pw ~* +@all")])
    ann = App(cell, "AUTH ann pw")
    assert ann.rides("GET k") and where(ann) is near
    cell.ask([encoded("ACL SETUSER ann -get")])
    assert ann.ask("GET k").startswith(b"-NOPERM")
    cell.ask([encoded("ACL SETUSER ann +get")])
    assert ann.ask("GET k") == b"$1\r\n0\r\n"


class OneByOne(World):
    """Its clients pause after each request, so that many are steps of their own, and can ride."""

    rides: Counter

    async def send(self, client, data):
        for part in re.split(rb"(?<=\r\n)(?=\*\d)", data, maxsplit=20):
            self._client(client).send(part)
            for link in self._cell.proxy.clients:
                self.rides[link.ride.end.socket.node.serving if link.ride else None] += 1
            self._cell.wait(6 * TRIP_US)


def successes(cell):
    """Return the calls that have not failed, summed over the replicas. A follower's failures are repeated."""
    found = Counter()
    for node in cell.nodes[1:]:
        socket, replies = _Direct(cell, node), Replies()
        socket.send(encoded("INFO commandstats"))
        cell.until(lambda socket=socket: socket.received.endswith(b"\r\n\r\n"))
        replies.feed(bytes(socket.received))
        for name, calls, failed in re.findall(rb"cmdstat_(\S+?):calls=(\d+),\S*failed_calls=(\d+)", replies.whole[0]):
            found[name] += (int(calls) - int(failed)) * (not name.startswith(UNCOUNTED))
        socket.close()
    return found


@sizes(25, 1000)
def test_dialogues_are_the_same_with_a_near_replica(fresh_seed, count):
    cell, _, app = near_follower()
    app.socket.close()
    world = OneByOne(cell, lambda: _Proxied(cell.proxy.accept()))
    world.rides = Counter()
    for seed in seeds(fresh_seed, count):
        talk = dialogue(seed, is_interrupted=True, left_out=["huge_read"])
        if not talk.is_locked:
            before, direct, between = successes(cell), cell.direct.play(talk), successes(cell)
            assert not (found := difference(talk, direct, world.play(talk))), f"{found}\n{described(talk)}"
            names = unequal(successes(cell) - between, between - before) if talk.has_equal_stats else set()
            has_scripts = any((between - before)[name] for name in (b"eval", b"evalsha", b"eval_ro", b"fcall"))
            assert names <= (CALLED if has_scripts else set()), described(talk)
    assert world.rides[True] and world.rides[False], "some have ridden to the master, and some to the follower"
