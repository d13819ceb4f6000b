"""Full disks: writes are refused before the disk is full, all else continues, and writes resume afterwards."""

import pytest
from tests.kit import CORES
from tests.kit.hand import CELL_ID, CLIENT, LEASE_US, Cell

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.spec.formats import ACCEPT, ACK, FETCH, HEARTBEAT, NACK, PROPOSE

REFUSED = b"-ERR disk full, nothing was done\r\n"
VALUE = b"x" * 1000
FREE = 20_000
RESERVE = 4000  # after the limit


@pytest.fixture(params=CORES)
def cell(request: pytest.FixtureRequest) -> Cell:
    cell = Cell(request.param, redirect=2).start()
    assert cell.ask(cell.master(), b"SET a 1") == b"+OK\r\n"
    cell.settle()
    return cell


def end(cell: Cell, me: int) -> int:
    return cell.replicas[me].status()["log_position"]


def limit(cell: Cell, *ids: int, free: int = FREE) -> dict[int, int]:
    limits = {me: end(cell, me) + free for me in ids}
    for me, position in limits.items():
        cell.replicas[me].limit_log(position)
        assert cell.replicas[me].status()["disk_full"]
    return limits


@pytest.mark.parametrize("where", ["master", "follower"])
def test_writes_are_refused_in_time(cell: Cell, where: str) -> None:
    master = cell.master()
    me = master if where == "master" else cell.others(master)[0]
    limits = limit(cell, master)
    done = cell.write_until(me, REFUSED, VALUE)
    assert 8 < done < FREE // len(VALUE)
    assert limits[master] - 5000 < end(cell, master) <= limits[master]
    assert cell.ask(me, b"GET k%d" % done) == b"$-1\r\n"
    cell.run(20_000_000)
    assert cell.master() == master, "the lease goes on"
    assert cell.ask(me, b"GET a") == b"$1\r\n1\r\n"
    assert end(cell, master) <= limits[master]
    cell.replicas[master].limit_log(0)
    assert not cell.replicas[master].status()["disk_full"]
    assert cell.ask(me, b"SET a 2") == b"+OK\r\n"


def test_many_writes_at_once_stay_within_the_limit(cell: Cell) -> None:
    master = cell.master()
    limits = limit(cell, master)
    cell.replies[master] = b""
    cell.feed_client(master, *[b"SET k%d %b" % (i, VALUE) for i in range(50)], b"GET k0", b"ECHO z")
    cell.until(lambda: cell.replies[master].endswith(b"z\r\n"))
    done = cell.replies[master].count(b"+OK\r\n")
    refused = b"".join([b"+OK\r\n"] * done + [REFUSED] * (50 - done))
    assert 8 < done < 20
    assert cell.replies[master] == refused + b"$1000\r\n" + VALUE + b"\r\n$1\r\nz\r\n"
    assert end(cell, master) <= limits[master]


def test_a_full_follower_accepts_nothing_and_stays_up(cell: Cell) -> None:
    master = cell.master()
    full, other = cell.others(master)
    limits = limit(cell, full)
    for i in range(40):
        assert cell.ask(master, b"SET k%d %b" % (i, VALUE)) == b"+OK\r\n"
    cell.wire.clear()
    cell.run(5_000_000)
    assert end(cell, full) <= limits[full]
    assert cell.replicas[full].status()["instance_applied"] < cell.replicas[master].status()["instance_applied"]
    asked = [sent for sent in cell.sent(FETCH) + cell.sent(NACK) if sent.sender == full]
    assert len(asked) <= 30, "it asks seldom for what it could not take"
    assert not [sent for sent in cell.sent(ACK) if sent.sender == full]
    cell.stop(other)
    assert cell.ask(master, b"SET more 1") == REFUSED, "no majority would take it"
    cell.replicas[full].limit_log(0)
    cell.until(lambda: cell.ask(master, b"SET more 1") == b"+OK\r\n")
    cell.settle()
    assert cell.get(full, b"more") == b"1"


def test_full_replicas_elect_a_master_and_serve_reads(cell: Cell) -> None:
    limit(cell, 1, 2, 3, free=0)
    for _ in range(3):
        master = cell.master()
        assert cell.ask(master, b"SET a 2") == REFUSED
        cell.isolate(master)
        successor = cell.master(*cell.others(master))
        cell.cut.clear()
        cell.settle()
        assert cell.ask(successor, b"GET a") == b"$1\r\n1\r\n"


def restart(cell: Cell, *ids: int) -> None:
    """Stop all replicas and start these, with full disks."""
    for me in list(cell.replicas):
        cell.stop(me)
    for me in ids:
        cell.boot(me)
    limit(cell, *ids, free=0)


def test_a_cell_that_starts_with_full_disks_has_a_master(cell: Cell) -> None:
    """The value lies after the last instance that the disks know as chosen: it is proposed again, and accepted."""
    assert cell.ask(cell.master(), b"SET b %b" % VALUE) == b"+OK\r\n"
    before = max(end(cell, me) for me in cell.ids)
    for rounds in range(1, 6):
        restart(cell, *cell.ids)
        master = cell.master()
        cell.settle()
        assert cell.ask(master, b"GET b") == b"$1000\r\n%b\r\n" % VALUE
        assert cell.ask(master, b"SET b 2") == REFUSED
        assert max(end(cell, me) for me in cell.ids) <= before + 2000 + 1000 * rounds, "the value once, then elections"


class Files(Cell):
    """A cell whose disks write nothing beyond `ends`: a group that would reach further waits."""

    ends: dict[int, int] = {}

    def finish_disk(self, me: int) -> None:
        position, data = self.unfinished.get(me, (0, b""))
        if position + len(data) <= self.ends.get(me, 1 << 62):
            super().finish_disk(me)


@pytest.mark.parametrize("size", [700, 3000, 9000, 18_000])
@pytest.mark.parametrize("core", CORES)
def test_the_last_entry_can_be_proposed_again(core: str, size: int) -> None:
    """Whatever space the last refused write left, the cell starts after a stop, or a crash with a write in flight."""
    cell = Files(core, redirect=2).start()
    master = cell.master()
    cell.ends = {me: at + RESERVE for me, at in limit(cell, *cell.ids, free=60_000).items()}
    value = b"x" * size
    while cell.ask(master, b"SET k %b" % value) != REFUSED:
        pass
    for under_way in (False, False, True, True):
        if under_way:
            cell.feed_client(master, b"SET a %b" % value)
            cell.run(1000)
        for me in list(cell.replicas):
            cell.stop(me)
        for me in cell.ids:
            cell.boot(me)
            cell.replicas[me].limit_log(cell.ends[me] - RESERVE)
        master = cell.master()
        assert cell.ask(master, b"STRLEN k") == b":%d\r\n" % size


@pytest.mark.parametrize("core", CORES)
def test_a_master_with_a_full_disk_does_not_boost(core: str) -> None:
    cell = Cell(core, boost_us=2_000_000).start()
    master = cell.master()
    before = end(cell, master)
    cell.run(5_000_000)
    assert end(cell, master) > before, "it takes one now and then"
    limit(cell, *cell.ids, free=0)
    cell.run(1_000_000)
    before = end(cell, master)
    cell.run(10_000_000)
    assert cell.master() == master
    assert end(cell, master) == before
    cell.replicas[master].limit_log(0)
    cell.replicas[master].turn(cell.now_us, cell.wall_ms(master))
    acts = end(cell, master) > before
    assert acts or cell.replicas[master].wakeup() > cell.now_us, "it asks for turns and does nothing"


def test_a_full_disk_accepts_an_entry_of_a_take_over(cell: Cell) -> None:
    master = cell.master()
    cell.isolate(master)
    cell.feed_client(master, b"SET b %b" % VALUE)
    cell.run(10_000)
    cell.cut.clear()
    restart(cell, *cell.ids)
    cell.stop(cell.others(master)[0])  # the remaining one needs the replica that has the value
    successor = cell.master()
    cell.settle()
    assert cell.ask(successor, b"GET b") == b"$1000\r\n%b\r\n" % VALUE


def test_an_idle_cell_uses_no_disk_space(cell: Cell) -> None:
    """This includes a replica that has missed the election of the master."""
    late = cell.others(cell.master())[0]
    restart(cell, *cell.others(late))
    master = cell.master()
    cell.boot(late)
    limit(cell, late, free=0)
    cell.lose = {ACCEPT}  # so that it learns all entries as chosen, and has accepted nothing of this master
    cell.settle()
    cell.lose = set()
    before = [end(cell, me) for me in cell.ids]
    cell.wire.clear()
    cell.run(20_000_000)
    assert cell.master() == master
    assert [sent for sent in cell.sent(ACK) if sent.sender == late]
    assert all(end(cell, me) <= at + 1000 for me, at in zip(cell.ids, before, strict=True))


def test_expiry_waits_while_disks_are_full(cell: Cell) -> None:
    master = cell.master()
    assert cell.ask(master, b"SET brief 1 PX 500") == b"+OK\r\n"
    cell.settle()
    limits = limit(cell, 1, 2, 3, free=64)
    cell.run(3_000_000)
    assert cell.ask(master, b"GET brief") == REFUSED
    assert cell.ask(master, b"GET a") == b"$1\r\n1\r\n"
    cell.feed_client(master, *[b"GET brief"] * 100)
    cell.run(100_000)
    assert end(cell, master) <= limits[master] + 128, "the record of the commit index"
    for me in (1, 2, 3):
        cell.replicas[me].limit_log(0)
    cell.until(lambda: cell.replicas[master].status()["keys"] == 1)
    assert cell.ask(master, b"GET brief") == b"$-1\r\n"
    assert CLIENT in cell.replicas[master].drain_clients() or cell.replicas[master].wants_client(CLIENT)


def test_a_master_whose_log_is_shorter_knows_that_the_others_are_full(cell: Cell) -> None:
    """It was down and caught up: learned entries take fewer groups."""
    short = cell.others(cell.master())[0]
    cell.stop(short)
    for i in range(200):
        assert cell.ask(cell.master(), b"SET k%d 1" % i) == b"+OK\r\n"
    cell.boot(short)
    cell.settle()
    ends = {me: end(cell, me) for me in cell.ids}
    assert ends[short] + 10_000 < min(ends[me] for me in cell.others(short))
    limit(cell, *cell.ids, free=max(ends.values()) - ends[short])
    for me in cell.others(short):  # all files end at the same place
        cell.replicas[me].limit_log(ends[short] + max(ends.values()) - ends[short])
    while cell.master() != short:
        cell.isolate(cell.master())
        cell.run(1_500_000)
        cell.cut.clear()
    cell.run(500_000)  # the replica that was cut off is heard again
    assert cell.ask(short, b"SET a 1") == REFUSED


def test_what_does_not_fit_into_the_files_is_dropped(cell: Cell) -> None:
    """A group that waits for space would hold up everything after it, even promises, whichever master proposes it."""
    master = cell.master()
    for me in cell.others(master):
        cell.replicas[me].limit_log(end(cell, me) + 3_000, end(cell, me) + 7_000)
    cell.feed_client(master, b"SET big " + bytes(20_000).replace(b"\0", b"x"))  # they have not reported their limits
    cell.run(1_000_000)
    cell.stop(master)
    cell.boot(master)
    cell.run(5_000_000)
    assert all(end(cell, me) < 1 << 14 for me in cell.others(master))
    cell.stop(master)
    assert cell.master(*cell.others(master))


@pytest.mark.parametrize("core", CORES)
def test_a_full_replica_that_missed_an_election_follows(core: str) -> None:
    """It can't catch up, and no master takes a higher number for it."""
    cell = Cell(core, boost_us=5_000_000, wait_master_us=500_000).start()
    old = cell.master()
    full, other = cell.others(old)
    cell.settle()
    cell.replicas[full].limit_log(end(cell, full))
    for i in range(5):
        cell.ask(old, b"SET k%d %b" % (i, VALUE))
    cell.isolate(full)
    cell.stop(old)
    cell.boot(old)
    cell.run(1_000_000)
    assert cell.ask(cell.master(old, other), b"SET a 1") == b"+OK\r\n"
    cell.cut.clear()
    cell.run(2_000_000)
    assert cell.ask(full, b"GET a") == b"$1\r\n1\r\n"


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("size", [1, pytest.param(100, marks=pytest.mark.long)])
def test_a_full_disk_leaves_no_write_unanswered(core: str, size: int) -> None:
    """Either the others' logs or the master's end first: concurrent writes are done or refused."""
    for ahead in (-300, 128, 300, 900):
        for free in range(1500, 4000, 633):
            cell = Cell(core, window=1, write_timeout_us=1_000_000).start()
            master = cell.master()
            cell.settle()
            for me in cell.ids:
                position = end(cell, me) + free - (ahead if me != master else 0)
                cell.replicas[me].limit_log(position, position + 1_000_000)
            cell.run(200_000)
            for i in range(40):
                cell.feed_client(master, b"SET k%d %b" % (i, b"v" * size))
                cell.run(1000)
            cell.run(1_500_000)
            replies = cell.replies[master].split(b"\r\n")[:-1]
            assert set(replies) <= {b"+OK", REFUSED[:-2]}, (ahead, free)
            assert len(replies) == 40


def test_a_follower_without_space_to_catch_up_counts_as_full(cell: Cell) -> None:
    """Its log would have space for the small entries, but not for the large one before them."""
    master = cell.master()
    full, other = cell.others(master)
    position = end(cell, full) + 10_000
    cell.replicas[full].limit_log(position, position + 1_000_000)
    for _ in range(10):
        assert cell.ask(master, b"SET k %b" % (15 * VALUE)) == b"+OK\r\n"
    cell.run(1_000_000)
    cell.stop(other)
    cell.run(300_000)
    assert cell.ask(master, b"SET a 2") == REFUSED
    cell.replicas[full].limit_log(0)
    cell.until(lambda: cell.get(full, b"k") is not None)
    assert cell.ask(master, b"SET a 2") == b"+OK\r\n"


@pytest.mark.parametrize("core", CORES)
def test_reads_behind_refused_writes_are_answered(core: str) -> None:
    """There was free space when they came, but none when the window opened for them."""
    cell = Cell(core, window=1).start()
    master = cell.master()
    cell.ask(master, b"SET a 1")
    cell.settle()
    cell.lose = {ACK}
    cell.feed_client(master, b"SET z 1")
    cell.run(3000)
    cell.replicas[master].open_client(CLIENT + 1)
    cell.replicas[master].feed_client(CLIENT + 1, b"SET b 1\r\nGET a\r\nDBSIZE\r\n")
    cell.run(3000)
    cell.replicas[master].limit_log(end(cell, master) + 10)
    cell.lose = set()
    cell.replies[master] = b""
    cell.run(300_000)
    assert cell.replies[master] == b"+OK\r\n" + REFUSED + b"$1\r\n1\r\n:2\r\n"


def boosts_at(core: str) -> int:
    """Return when a master boosts after a replica with a limited log, which had prevented it, leaves."""
    cell = Cell(core, boost_us=3_000_000).start()
    master = cell.master()
    limited = cell.others(master)[0]
    cell.settle()
    cell.replicas[limited].limit_log(1 << 30)
    cell.run(5_000_000)
    assert not cell.sent(PROPOSE, sender=master)
    cell.wire.clear()
    cell.until(lambda: cell.sent(HEARTBEAT, sender=master))
    cell.step()
    cell.stop(limited)
    cell.until(lambda: cell.sent(PROPOSE, sender=master))
    return cell.now_us


def test_a_boost_comes_at_the_same_time_in_both_cores() -> None:
    assert boosts_at("cython") == boosts_at("python")


def test_a_full_disk_accepts_an_entry_that_finds_no_majority(cell: Cell) -> None:
    """Otherwise the master waits for it forever: the other follower has promised a higher number meanwhile."""
    master = cell.master()
    full, away = cell.others(master)
    cell.isolate(away)
    cell.run(3 * LEASE_US)
    promise = frame_encode(CELL_ID, PROPOSE, full, 1, number=9 << 24 | full << 16 | 1)
    cell.feed(away, full, 0, promise)
    cell.run(50_000)
    cell.replicas[full].limit_log(end(cell, full) + 100, end(cell, full) + (1 << 20))
    cell.run(100_000)
    cell.cut.clear()
    assert cell.ask(master, b"SET a 2") == b"+OK\r\n"
    assert cell.serving() == [master]
    cell.until(lambda: cell.get(away, b"a") == b"2")
