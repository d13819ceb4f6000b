"""Clients that wait for each script share one commit, on each way in. In the simulator, times are exact."""

from random import Random
from statistics import mean

import pytest
from tests.kit import CORES
from tests.proxy.dialogues import encoded
from tests.proxy.simulated import Cell, _Direct, _Proxied

from fastpaxos_live.testing import request

SCRIPT = request(b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"n")
CLOUD = {"delay_us": (50, 51), "disk_us": (8000, 8001), "split": 0}
WORKERS, ROUNDS = 8, 30


def waits(cell, sockets, pause_us, data=SCRIPT):
    """Return the mean wait of workers that take the socket that was free longest, and pause after each reply."""
    free, sent, found, left = [*sockets], {socket: [] for socket in sockets}, [], WORKERS * ROUNDS

    def work():
        socket = free.pop(0)
        free.extend([socket] * (len(sockets) < WORKERS))
        sent[socket].append(cell.now)
        socket.send(data)

    def take():
        for socket, times in sent.items():
            for _ in range(socket.received.count(b"\n")):
                found.append(cell.now - times.pop(0))
                free.extend([socket] * (len(sockets) >= WORKERS))
                if len(found) + WORKERS <= left:
                    cell.after(pause_us(), work)
            socket.received.clear()
        return len(found) == left

    for number in range(WORKERS):
        cell.after(1500 * number, work)
    cell.until(take)
    return mean(found[left // 3 :])


def commit_us(cell):
    cell.ask([encoded("SET k v")])
    began = cell.now
    cell.ask([encoded("SET k v")])
    return cell.now - began


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("connections", [1, WORKERS, 3 * WORKERS])
@pytest.mark.parametrize("way", ["master", "follower", "proxy"])
def test_workers_wait_for_one_commit(core, way, connections):
    cell, random = Cell(0, False, core, **CLOUD), Random(0)
    node = next(node for node in cell.nodes[1:] if (node is cell.master()) == (way != "follower"))
    sockets = [_Proxied(cell.proxy.accept()) if way == "proxy" else _Direct(cell, node) for _ in range(connections)]
    assert waits(cell, sockets, lambda: random.randrange(500)) < 1.25 * commit_us(cell)


def test_no_batch_waits_for_clients_that_come_at_random_times():
    cell, random = Cell(0, False, **CLOUD), Random(0)
    sockets = [_Direct(cell, cell.master()) for _ in range(WORKERS)]
    assert waits(cell, sockets, lambda: int(random.expovariate(1 / 30_000))) < 1.55 * commit_us(cell)
