"""Each request gets its reply, or its connection ends; no client waits for a reply that can't come."""

import pytest
from tests.kit.cells import Cell, bulk

from fastpaxos_live.testing import request

MIB = 1 << 20


def started(core: str, **settings: int) -> tuple[Cell, int, int, int]:
    """Return a cell with a master and client 0 at each replica; the keys a and b hold their names."""
    cell = Cell(core, **settings)
    master = cell.master()
    cell.run(20)
    for id in cell.ids:
        cell[id].open_client(0)
    cell[master].feed_client(0, request(b"MSET", b"a", b"value-a", b"b", b"value-b"))
    assert cell.reply(master, 0) == b"+OK\r\n"
    cell.run(60)
    first, second, *_ = [id for id in cell.ids if id != master]
    return cell, master, first, second


def test_a_reply_that_is_lost_with_the_lease_is_not_replaced_by_the_next_one(core: str) -> None:
    cell, master, first, second = started(core)
    cell[first].feed_client(0, request(b"GET", b"a"))
    cell.step()  # the request is on its way; the master stops
    cell.down.add(master)
    cell.master()
    before = cell[first].drain_client(0)
    # The old master resumes: it reads, finds its lease gone, and hears that another one serves.
    cell.down.clear()
    cell.run(50)
    told = before + cell[first].drain_client(0)
    assert told == b"$7\r\nvalue-a\r\n"  # once, from the new master
    cell[first].feed_client(0, request(b"GET", b"b"))
    cell.run(50)
    assert cell[first].drain_client(0) == b"$7\r\nvalue-b\r\n"


def test_a_stream_that_ends_with_something_owed_ends_its_client(core: str) -> None:
    """The master reads for a stream, and loses its mastership before the lease covers the read."""
    cell, master, first, _ = started(core, replicas=5)  # so the follower alone does not confirm it
    links = [(master, other, channel) for other in cell.ids for channel in (0, 1) if (other, channel) != (first, 1)]
    cell.cut.update(links, [(to, id, channel) for id, to, channel in links])  # only requests and replies still pass
    cell.run(520)
    cell[first].feed_client(0, request(b"GET", b"a"))
    cell.run(20)
    assert cell[first].drain_client(0) == b""  # held: the lease is over
    while cell[master].status()["serving"]:
        cell.step()
    cell.run(20)
    cell.cut.clear()
    cell.master()
    told = cell[first].drain_client(0)
    if cell[first].is_closing(0):
        assert told.startswith(b"-UNKNOWN ")
    else:  # the replica was master itself by then, and no reply was outstanding
        cell[first].feed_client(0, request(b"GET", b"b"))
        assert told + cell.reply(first, 0) == bulk(b"value-a") + bulk(b"value-b")


def test_a_request_for_an_old_master_is_answered_by_the_new_one(core: str) -> None:
    cell, master, first, second = started(core)
    cell.down.add(master)
    cell[first].feed_client(0, request(b"SET", b"a", b"1"))
    cell[second].feed_client(0, request(b"GET", b"b"))
    cell.master()
    cell.run(60)  # one heartbeat, so that the other one follows
    assert [cell[id].drain_client(0) for id in (first, second)] == [b"+OK\r\n", b"$7\r\nvalue-b\r\n"]


def test_a_read_behind_a_write_in_flight_is_not_answered_from_a_stale_state(core: str) -> None:
    """A master that gets no answers is asked for a key that a new master has changed."""
    cell, master, first, second = started(core)
    cell.cut.update((peer, master, channel) for peer in (first, second) for channel in (0, 1))
    cell[master].feed_client(0, request(b"SET", b"a", b"old"))  # both take it, but their answers are lost
    cell.step()
    cell.cut.update((master, peer, 0) for peer in (first, second))
    while not any(cell[id].status()["serving"] for id in (first, second)):
        cell.step()
    new = first if cell[first].status()["serving"] else second
    cell[new].feed_client(0, request(b"SET", b"a", b"new"))
    assert cell.reply(new, 0) == b"+OK\r\n"
    assert cell[master].status()["serving"]
    cell[master].feed_client(0, request(b"GET", b"a"))
    cell.cut.clear()
    told = cell.reply(master, 0, 500)
    assert told.startswith(b"+OK\r\n")
    assert told.removeprefix(b"+OK\r\n") in (bulk(b"new"), b"-TRYAGAIN the master changed, nothing was done\r\n")


def test_an_idle_stream_to_an_old_master_restarts(core: str) -> None:
    cell, master, first, second = started(core)
    cell[first].feed_client(0, request(b"GET", b"a"))
    assert cell.reply(first, 0) == bulk(b"value-a")
    cell.down.add(master)
    cell.master()
    cell.run(60)
    cell[first].feed_client(0, request(b"GET", b"b"))
    assert cell.reply(first, 0) == bulk(b"value-b")
    assert not cell[first].is_closing(0)


@pytest.mark.long(but=1)
def test_requests_wait_for_a_full_channel_to_the_master(core: str) -> None:
    cell, master, first, _ = started(core, value_bytes_max=4 * MIB)
    clients = range(1, 25)
    for conn in clients:
        cell[first].open_client(conn)
    cell.stuck.add((first, master, 1))
    for conn in clients:
        cell[first].feed_client(conn, request(b"SET", b"k%d" % conn, b"v" * 2 * MIB))
    cell.run(5)
    assert [cell[first].is_closing(conn) for conn in clients] == [False] * len(clients)
    cell.stuck.clear()
    replies = {conn: cell.reply(first, conn, 500) for conn in clients}
    assert set(replies.values()) == {b"+OK\r\n"}


def test_what_found_the_channel_full_is_sent_again_after_it_breaks(core: str) -> None:
    cell, master, first, _ = started(core)
    clients = range(1, 7)
    for conn in clients:
        cell[first].open_client(conn)
    cell.stuck.add((first, master, 1))
    for conn in clients:
        cell[first].feed_client(conn, request(b"SET", b"k%d" % conn, b"v" * (MIB if conn > 1 else 1)))
        cell.step()
    cell.stuck.clear()
    for act in "close_peer", "open_peer":  # the short request is in the channel, and gets lost with it
        getattr(cell[first], act)(master, 1)
        getattr(cell[master], act)(first, 1)
    cell.run(200)
    told = {conn: cell[first].drain_client(conn) for conn in clients}
    assert told.pop(1).startswith(b"-UNKNOWN the connection to the master broke") and cell[first].is_closing(1)
    assert set(told.values()) == {b"+OK\r\n"}


@pytest.mark.long
def test_long_replies_of_one_client_do_not_harm_the_others(core: str) -> None:
    cell, _, first, _ = started(core)
    cell[first].open_client(1)
    cell[first].feed_client(0, request(b"SET", b"k", b"v" * 8 * MIB))
    assert cell.reply(first, 0) == b"+OK\r\n"
    cell.frames.clear()
    three = request(b"MGET", b"k", b"k", b"k", b"k") * 3
    cell[first].feed_client(0, request(b"SET", b"a", b"1") + three)
    cell[first].feed_client(1, request(b"INCR", b"n"))
    assert cell.reply(first, 1) == b":1\r\n"
    expected = b"+OK\r\n" + (b"*4\r\n" + bulk(b"v" * 8 * MIB) * 4) * 3
    data = b""
    for _ in range(400):
        cell.step()
        data += cell[first].drain_client(0)
    assert data == expected
    assert max(sizes(b"".join(data for _, to, channel, data in cell.frames if (to, channel) == (first, 1)))) < 2 * MIB


def sizes(frames: bytes) -> list[int]:
    found, at = [], 0
    while at < len(frames):
        found.append(int.from_bytes(frames[at + 16 : at + 20], "little"))
        at += found[-1]
    return found


def test_a_write_that_was_never_proposed_is_answered_in_time(core: str) -> None:
    """Two disks hang: the proposed value can't be chosen, and later ones are never proposed."""
    cell, master, first, second = started(core, write_timeout_us=1_000_000)
    cell[master].open_client(1)
    cell.hanging.update((first, second))
    cell[master].feed_client(0, request(b"SET", b"a", b"1"))
    cell.step()
    cell[master].feed_client(1, request(b"SET", b"b", b"2") + request(b"GET", b"b"))
    cell.run(1300)
    assert cell[master].drain_client(0).startswith(b"-UNKNOWN no majority answered within write_timeout_ms")
    assert cell[master].is_closing(0)
    told = cell[master].drain_client(1)
    assert told.count(b"-TRYAGAIN no majority answered within write_timeout_ms") == 2
    assert not cell[master].is_closing(1)
    cell.hanging.clear()
    cell.run(50)
    cell[master].feed_client(1, request(b"GET", b"b"))
    assert cell.reply(master, 1) == bulk(b"value-b")


def test_a_write_that_is_not_admitted_is_answered_in_time(core: str) -> None:
    """All disks hang, so the log backs up; consecutive writes of a client wait once together, not one by one."""
    cell, master, _, _ = started(core, write_timeout_us=1_000_000, window=64)
    cell[master].open_client(1)
    cell.hanging.update(cell.ids)
    for _ in range(40):  # 40 MiB: above what the log holds that is not durable
        cell[master].feed_client(0, request(b"SET", b"a", b"v" * MIB))
        cell.step()
    cell[master].feed_client(1, request(b"SET", b"b", b"2") * 5)
    cell.run(1300)
    assert cell[master].drain_client(1).count(b"-TRYAGAIN ") == 5
    assert not cell[master].is_closing(1)


def test_a_write_after_one_that_timed_out_waits_again(core: str) -> None:
    """The write succeeds once the disks continue, however backlogged the log is at that moment."""
    cell, master, _, _ = started(core, write_timeout_us=1_000_000, window=64)
    cell[master].open_client(1)
    cell[master].open_client(2)
    cell.hanging.update(cell.ids)
    for _ in range(40):
        cell[master].feed_client(0, request(b"SET", b"a", b"v" * MIB))
        cell.step()
    cell[master].feed_client(1, request(b"SET", b"b", b"2"))
    cell.run(1300)
    assert cell[master].drain_client(1).startswith(b"-TRYAGAIN ")
    cell.hanging.clear()
    cell.run(500)
    cell[master].feed_client(2, request(b"SET", b"a", b"v" * MIB))  # fills the batch
    cell[master].feed_client(1, request(b"SET", b"b", b"2"))
    assert cell.reply(master, 1) == b"+OK\r\n"


def test_the_end_waits_for_every_reply_of_the_open_batch(core: str) -> None:
    """Two writes that are never proposed get their replies before the garbage, or the end, that follows them."""
    cell, master, first, second = started(core, write_timeout_us=1_000_000)
    cell[master].open_client(1)
    cell[master].open_client(2)
    cell.hanging.update((first, second))
    cell[master].feed_client(0, request(b"SET", b"a", b"1"))
    cell.step()
    two = request(b"SET", b"b", b"2") + request(b"SET", b"c", b"3")
    cell[master].feed_client(1, two + b"*x\r\n")
    cell[master].feed_client(2, two)
    cell[master].end_client(2)
    cell.run(1300)
    late = b"-TRYAGAIN no majority answered within write_timeout_ms, nothing was done\r\n"
    assert cell[master].drain_client(1) == 2 * late + b"-ERR Protocol error: invalid multibulk length\r\n"
    assert cell[master].drain_client(2) == 2 * late
    assert cell[master].is_closing(1)
    assert cell[master].is_closing(2)


@pytest.mark.long(but=1)
def test_what_a_client_has_read_is_reported_after_a_full_channel(core: str) -> None:
    """Otherwise the master, which sends only a limited amount ahead, and the client would wait for each other."""
    cell, master, first, _ = started(core)
    cell[first].feed_client(0, request(b"SET", b"k", b"v" * MIB))
    assert cell.reply(first, 0) == b"+OK\r\n"
    cell[first].feed_client(0, request(b"GET", b"k") * 8)
    cell.step()
    cell.stuck.add((first, master, 1))
    sizes = [8 * MIB - 100] * 3 + [1 << bits for bits in range(23, 7, -1)] + [*range(400, 0, -1)]
    for conn, size in enumerate(sizes, 1):  # each that fits; in the end not even an empty frame does
        cell[first].open_client(conn)
        cell[first].feed_client(conn, request(b"SET", b"b", b"v" * size))
    data = b""
    for ms in range(3000):
        if ms == 100:
            cell.stuck.clear()
        cell.step()
        data += cell[first].drain_client(0)
    assert data == bulk(b"v" * MIB) * 8
