"""Writes that wait for room take turns: however much other clients send, each one gets into a batch soon."""

from collections import Counter
from random import Random

import pytest
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.spec.eviction import POLICIES
from fastpaxos_live.spec.limits import BATCH_REPLIES_MAX
from fastpaxos_live.testing import request

VALUE = b"v" * 1000
WRITES = {
    "SET": lambda key: request(b"SET", key, VALUE),
    "EVAL": lambda key: request(b"EVAL", b"return redis.call('SET', KEYS[1], ARGV[1])", b"1", key, VALUE),
}
READ = request(b"EXISTS", *[b"missing"] * 20)
CACHE = {"memory_bytes_max": 20_000, "eviction": POLICIES["allkeys-random"]}


class Crowd(Cell):
    """A cell whose clients each keep a number of requests unanswered."""

    def __init__(self, core, **settings):
        super().__init__(core, redirect=2, **settings)
        self.clients, self.asked, self.answered = {}, Counter(), Counter()
        self.ready()

    def join(self, where, make, depth):
        client, me = 10 + len(self.clients), self.place(where)
        self.replicas[me].open_client(client)
        self.clients[client] = me, make, depth
        return client

    def hear(self, me, client, data):
        assert b"-" not in data, data
        self.answered[client] += data.count(b"\n")

    def send(self):
        for client, (me, make, depth) in self.clients.items():
            numbers = range(self.asked[client], self.answered[client] + depth)
            self.asked[client] += len(numbers)
            if numbers:
                self.replicas[me].feed_client(client, b"".join(make(b"%d.%d" % (client, n)) for n in numbers))

    def must(self, me, line):
        before = self.answered[CLIENT]
        self.feed_client(me, line)
        self.until(lambda: self.answered[CLIENT] > before)

    def waits(self, rounds=12):
        """Return for each client the most log entries that were applied between two of its replies."""
        master = self.replicas[self.master()]
        since, served, waits = dict.fromkeys(self.clients, master.glance().applied), Counter(), Counter()
        while min(served[client] for client in self.clients) < rounds and max(waits.values(), default=0) < 100:
            before = self.answered.copy()
            self.send()
            self.step()
            applied = master.glance().applied
            waits |= Counter({client: applied - instance for client, instance in since.items()})
            for client in self.answered - before:
                since[client] = applied
                served[client] += 1
        return waits


@pytest.mark.parametrize("settings", [{"batch_bytes": 1000}, CACHE], ids=["batch", "memory"])
@pytest.mark.parametrize("command", WRITES)
def test_loaders_leave_room_for_each_other_and_for_a_single_write(core, where, settings, command):
    cell = Crowd(core, window=1, **settings)
    for _ in range(3):
        cell.join(where, WRITES["SET"], 40)
    cell.join(where, WRITES[command], 1)
    assert max(cell.waits().values()) <= 12


@pytest.mark.long(but=6)
@pytest.mark.parametrize("seed", range(100))
def test_no_mix_of_clients_starves_one(core, seed):
    draw = Random(seed)
    window, settings = draw.choice((1, 2, 4)), draw.choice(({}, {}, CACHE))
    cell = Crowd(
        core, window=window, batch_bytes=draw.choice((400, 4096)), work_max=draw.choice((3000, 20_000, 1 << 20)),
        **settings)
    commands = draw.choice((["SET"], ["SET", "SET", "EVAL"]))
    for _ in range(draw.randint(2, 6)):
        cell.join(draw.choice(("master", "follower")), WRITES[draw.choice(commands)], draw.choice((1, 3, 40)))
    if draw.random() < 0.4:
        cell.join("master", lambda key: READ, 100)  # uses up the work of each turn
    assert max(cell.waits().values()) <= (3 + window) * len(cell.clients)


def test_readers_that_use_up_each_turn_do_not_stall_the_queue(core):
    cell = Crowd(core, window=4, batch_bytes=4096, work_max=4096)
    cell.held |= set(cell.ids)
    for _ in range(16):
        cell.join("master", WRITES["SET"], 12)
    readers = [cell.join("master", lambda key: READ, 10) for _ in range(16)]
    single = cell.join("master", WRITES["SET"], 1)
    for turn in range(400):
        if turn == 100:
            cell.held.clear()
        cell.send()
        cell.step()
    assert cell.answered[single] >= 8
    assert min(cell.answered[reader] for reader in readers) >= 8


def test_writes_take_turns_while_the_memory_is_full(core):
    cell = Crowd(core, window=1, batch_bytes=1000)
    cell.must(cell.master(), b"SETRANGE long 50000 x")
    cell.replicas[cell.master()].limit_memory(20_000)
    for depth in (40, 40, 40, 1):
        cell.join("master", lambda key: request(b"DEL", VALUE), depth)
    assert max(cell.waits().values()) <= 12


@pytest.mark.long(but=4)
@pytest.mark.parametrize("work_max", range(2000, 2600, 50))
def test_the_end_of_a_turn_costs_nobody_the_place(core, work_max):
    cell = Crowd(core, window=1, batch_bytes=400, work_max=work_max)
    cell.held |= set(cell.ids)
    for _ in range(8):
        cell.join("master", WRITES["SET"], 1)
        cell.send()
        cell.run(10_000)
    cell.held.clear()
    order = []
    for _ in range(100):
        cell.step()
        order += sorted((+cell.answered).keys() - order)
    assert order == [*cell.clients]


def test_writes_on_long_values_take_turns_and_hold_up_no_short_one(core):
    cell = Crowd(core, window=1)
    cell.must(cell.master(), b"SETRANGE long %d x" % (BATCH_REPLIES_MAX * 3 // 8))
    for _ in range(6):
        cell.join("master", lambda key: request(b"BITOP", b"OR", b"sum", b"long", b"long"), 2)
    short = cell.join("master", WRITES["SET"], 1)
    waits = cell.waits(rounds=2)
    assert waits.pop(short) <= 3 < max(waits.values()) <= 8


def test_a_write_that_needs_no_memory_passes_those_that_wait_for_it(core):
    cell = Crowd(core, window=1, eviction=POLICIES["allkeys-random"])
    master = cell.master()
    cell.must(master, b"MSET " + b" ".join(b"%d v" % key for key in range(5000)))
    cell.replicas[master].limit_memory(20_000)
    waiting = cell.join("master", WRITES["SET"], 1)
    cell.send()
    cell.must(master, b"DEL 1")
    assert not cell.answered[waiting]
    cell.until(lambda: cell.answered[waiting])


def test_clients_that_leave_the_queue_hold_up_nobody(core, where):
    cell = Crowd(core, window=1, batch_bytes=1000)
    *leaving, last = [cell.join(where, WRITES["SET"], 3) for _ in range(5)]
    cell.held |= set(cell.ids)
    cell.send()
    cell.run(10_000)
    for client in leaving:
        cell.replicas[cell.clients.pop(client)[0]].close_client(client)
    cell.held.clear()
    cell.until(lambda: cell.answered[last] == 3, 20_000)


def test_the_queue_goes_on_at_the_next_master(core):
    cell = Crowd(core, window=1, batch_bytes=1000)
    for where in ("master", "follower") * 2:
        cell.join(where, WRITES["SET"], 40)
    cell.waits(rounds=2)
    master = cell.master()
    assert cell.replicas[master].hand_over(cell.others(master)[1]) == 0
    cell.master(*cell.others(master))
    assert max(cell.waits().values()) <= 12


def test_all_input_between_two_turns_shares_one_budget(core):
    cell = Cell(core, replicas=1, work_max=20_000).start()
    replica, clients = cell.replicas[cell.master()], range(10, 30)
    for client in clients:
        replica.open_client(client)
        replica.feed_client(client, b"GET key\r\n" * 50)
    replica.turn(cell.now_us, cell.wall_ms(1))
    assert 0 < len(replica.drain_clients()) < len(clients) // 2
