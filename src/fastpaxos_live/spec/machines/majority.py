"""What a majority is: for elections, boosts, commits, leases, confirmations and receipts.

Two majorities share a replica, which remembers what the first one did. A replica that has crashed may not (crash.py).
So a majority with such a replica needs all of its partners, or else two replicas in common with any other majority.
"""

from .words import *


@machine("counting")
class Majority:
    crashed: Replicas  # those whose answers to this master have named partners
    partners: Replicas  # all that they have named
    since: Map[Replica, Time]  # when each did so last

    def lacks(j, some: Replicas, named: Replicas):
        return named != NOBODY and (named & own.membership.members) - some - voteless() != NOBODY

    def suffice(j, some: Replicas, named: Replicas):  # no replica has the id 0: it stands for one more voter
        return quorum(some, of=own.membership.members | ({0} if j.lacks(some, named) else NOBODY))

    def holds(j, some: Replicas):  # of answers to this master
        return j.suffice(some, j.partners if some & j.crashed & own.membership.members != NOBODY else NOBODY)

    def doubt(j, m, peer: Replica, named: Replicas):
        j.crashed, j.partners, j.since[peer] = j.crashed | {peer}, j.partners | named, m.now

    def begin(j, m: Elected):  # a master counts itself without an answer
        when(j.crashed | own.crash.named(m.now) != NOBODY)
        j.crashed, j.partners, j.since = NOBODY, NOBODY, {}
        if own.crash.named(m.now) != NOBODY:
            j.doubt(m, me, own.crash.partners)

    def answered(j, m: Ack | HeartbeatAck | Confirmed):
        when(m.partners != NOBODY)
        j.doubt(m, m.sender, m.partners)

    def received(j, m: Receipt):
        j.doubt(m, m.source, m.partners)

    def trust(j, m: HeartbeatAck):  # only for a later heartbeat: a late frame may be from before the crash
        when(m.partners == NOBODY, j.crashed & {m.sender} != NOBODY, m.sent > j.since[m.sender])
        j.crashed = j.crashed - {m.sender}
        j.partners = j.partners if j.crashed != NOBODY else NOBODY
        send(me, Unblocked())

    ignore(Elected, Ack, HeartbeatAck, Confirmed)
