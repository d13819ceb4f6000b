"""Hand-over: a master ends its reign, then releases the grants, and its successor stands at once.  PML 5.2."""
from .words import *

@machine("idle", "leaving", "succeeding")  # succeeding: the master has named this replica
class Handover:
    def may_release(h): return h.state == "leaving" and own.lessor.holders == NOBODY  # they rely on the grants
    def settled(h): return own.boost.state == "idle" and own.membership.state == "stable"
    def drained(h): return h.settled() and own.reign.proposed <= own.acceptor.chosen
    def free(h, m): return own.acceptor.state == "voting" and m.now >= own.acceptor.until and not stalled()

    def leave(h: "idle", m: Leave):
        when(own.reign.state == "serving")
        become("leaving")

    def resign(h: "leaving", m: Resign):  # the lease ends before any grant does
        when(h.may_release(), h.drained())
        send(me, Lost())
        send(ALL, Release(own.reign.number, own.acceptor.chosen, m.source))

    def stay(h: "leaving", m: Stay | Lost):
        become("idle")

    def named(h: "idle", m: Release):  # pass it on, or the PROPOSE could overtake it
        when(m.to == me, m.number >= own.acceptor.promised)
        become("succeeding")
        send(OTHERS, Release(m.number, m.commit, me))

    def succeed(h: "succeeding", m: Tick):  # by now it has applied all that the master committed
        when(not WITNESS, h.free(m), own.coordinator.state == "idle", own.reign.state == "idle")
        become("idle")
        send(me, Stand(above(max(own.election.seen, own.acceptor.promised))))

    def decline(h: "succeeding", m: Tick):
        when(otherwise)
        become("idle")

    ignore(Leave, Resign, Stay, Lost, Release, Tick)
