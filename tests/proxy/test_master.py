"""The proxy's search for the master, in virtual time, against scripted replicas."""

from types import SimpleNamespace

import pytest
from tests.host.bed import Bed

from fastpaxos_live.proxy.master import ASK_S, HURRY_S, SILENT_S, Master
from fastpaxos_live.service.reply import encode
from fastpaxos_live.text import Address

A, B, C, MOVED = (Address(host, 1) for host in ("a", "b", "c", "moved"))
LONG_S = 4 * (SILENT_S + ASK_S)


class Replica:
    """It answers each question at once, unless it hangs or is down."""

    def __init__(self, name, epoch=0, cell="cell.0", **members):
        self.name, self.epoch, self.cell, self.members = name, epoch, cell, members
        self.hangs = self.is_down = False

    def answer(self):
        listed = [word for name, address in self.members.items() for word in (name, str(address))]
        return encode([self.cell, self.name, self.epoch, 1, listed], 2)


class End:
    def __init__(self, replica, on_change):
        self.replica, self.on_change, self.replies, self.reason, self.is_cut = replica, on_change, [], "", False

    @property
    def has_ended(self):
        return self.is_cut or self.replica is None or self.replica.is_down

    def write(self, request):
        if not self.has_ended and not self.replica.hangs:
            self.replies.append(self.replica.answer())

    def take(self):
        return self.replies.pop() if self.replies else None

    def abort(self):
        pass


class Search:
    def __init__(self, replicas, *given):
        bed, self.replicas, self.ends = Bed(None, SimpleNamespace(directory=None)), replicas, {}
        self.bed = bed
        self.advance, self.master = bed.advance, Master(bed.runtime, self._dial, given, list, lambda: None)

    def _dial(self, address, on_change):
        self.ends[address] = End(self.replicas.get(address), on_change)
        return self.ends[address]


def test_all_replicas_are_asked_at_once_when_the_master_is_lost():
    search = Search({A: (old := Replica("a", 1)), B: (new := Replica("b"))}, A, B)
    search.advance(ASK_S / 5)
    assert search.master.address == A
    old.is_down = True
    search.ends[A].on_change()
    search.advance(HURRY_S)
    new.epoch = 2
    search.advance(2 * HURRY_S)
    assert search.master.address == B


@pytest.mark.parametrize("fate", ["is_down", "hangs", "answers with its old list"])
def test_a_member_is_found_at_its_new_address(fate):
    search = Search({A: (first := Replica("a", 1, a=A, b=B)), B: (old := Replica("b", a=A, b=B))}, A, B)
    search.advance(LONG_S)
    setattr(old, fate, True)
    first.members["b"], first.epoch = MOVED, 0
    search.replicas[MOVED] = Replica("b", 2, a=A, b=MOVED)
    search.advance(LONG_S)
    assert search.master.address == MOVED and search.master.is_there.is_set


def test_a_tunnel_stands_for_its_member_although_a_connection_breaks():
    first, second = Replica("a", 1, a=A, b=B), Replica("b", a=A, b=B)
    search = Search({C: first, A: first, B: second}, C, B)
    search.advance(LONG_S)
    search.ends[C].is_cut = True
    search.advance(LONG_S)
    assert (search.master.address, search.master.moves) == (C, 0)


def test_a_stall_of_the_proxy_is_no_silence_of_a_replica():
    search = Search({A: (replica := Replica("a", 1))}, A)
    search.advance(ASK_S / 2)
    end, replica.hangs = search.ends[A], True
    search.advance(ASK_S)  # a question is under way, and the proxy's timers will run before it reads the answer
    search.bed.paused_until = search.bed.now + int(LONG_S * 1e6)
    search.advance(LONG_S + HURRY_S)
    end.replies.append(replica.answer())
    replica.hangs = False
    end.on_change()
    search.advance(LONG_S)
    assert search.ends[A] is end  # with its last connection, a replica may drop the messages for subscribers


@pytest.mark.parametrize("given", [(A, B, C), (C, B, A)])
def test_no_master_is_taken_from_addresses_of_two_cells(given):
    search = Search({A: Replica("a", 1), B: Replica("b"), C: Replica("c", 1, "other.0")}, *given)
    search.advance(LONG_S)
    assert search.master.address is None and "different cells" in search.master.conflict


@pytest.mark.parametrize("late", [[C], [A, B]])
def test_another_cell_that_answers_late_is_ignored_only_for_that_of_most_addresses(late):
    search = Search({A: Replica("a", 1), B: Replica("b"), C: Replica("c", 1, "other.0")}, A, B, C)
    for hangs in True, False:
        for address in late:
            search.replicas[address].hangs = hangs
        search.advance(LONG_S)
        assert search.master.address == (A if late == [C] else C)
    assert search.master.is_there.is_set == (not search.master.conflict) == (late == [C])


def test_generations_of_one_cell_are_no_conflict():
    search = Search({A: Replica("a"), B: Replica("b", 1, "cell.1")}, A, B)
    search.advance(LONG_S)
    assert search.master.address == B and not search.master.conflict
