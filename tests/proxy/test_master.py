"""The proxy's search for the master, in virtual time, against scripted replicas."""

from types import SimpleNamespace

from tests.host.bed import Bed

from fastpaxos_live.proxy.master import ASK_S, HURRY_S, Master
from fastpaxos_live.service.reply import encode
from fastpaxos_live.text import Address

OLD, NEW = Address("old", 1), Address("new", 2)


class Replica:
    """The end of a connection to a replica, which answers each question at once."""

    def __init__(self, name, epoch):
        self.name, self.epoch, self.replies, self.has_ended, self.reason = name, epoch, [], False, ""

    def write(self, request):
        if not self.has_ended:
            self.replies.append(encode(["cell.0", self.name, self.epoch, 1, []], 2))

    def take(self):
        return self.replies.pop() if self.replies else None

    def abort(self):
        pass


def test_all_replicas_are_asked_at_once_when_the_master_is_lost():
    bed, replicas = Bed(None, SimpleNamespace(directory=None)), {OLD: Replica("old", 1), NEW: Replica("new", 0)}
    on_event = {}

    def dial(address, changed):
        on_event[address] = changed
        return replicas[address]

    master = Master(bed.runtime, dial, [OLD, NEW], list, lambda: None)
    bed.advance(ASK_S / 5)
    assert master.address == OLD
    replicas[OLD].has_ended = True
    on_event[OLD]()
    bed.advance(HURRY_S)
    replicas[NEW].epoch = 2
    bed.advance(2 * HURRY_S)
    assert master.address == NEW
