"""Boosting: a serving master moves to a higher number and stays master, in the same epoch.  PML 5.2."""
from .words import *

@machine("idle", "draining", "proposing")  # draining: no new instance until all open ones are chosen
class Boost:
    at: Time                               # time of the next boost
    refusers: Replicas                     # replicas that rejected a frame with the master's number
    newest: Number                         # highest number among reported entries above the commit index

    def may(b): return own.reign.state == "serving" and own.membership.state == "stable" and not stalled()
    def convenient(b): return not low_on_space() and own.handover.state != "leaving"  # that would begin again
    def ripe(b, m): return b.may() and m.now >= max(b.at, own.election.announced) and b.convenient()
    def higher(b, m): return m.number == own.reign.number and m.promised > m.number
    def against(b, m): return quorum(b.refusers | {m.sender}, of=own.membership.members)
    def asked(b, m): return own.coordinator.state != "idle" and own.coordinator.number == m.number
    def promised(b): return own.majority.suffice(own.coordinator.votes, own.coordinator.partners)
    def foreign_entry(b, m): return m.commit > own.acceptor.chosen or b.newest > own.reign.number  # of another master

    def begin(b: "idle", m: Elected):
        b.at, b.refusers = m.now + BOOST_PERIOD, NOBODY

    def due(b: "idle", m: Tick):
        when(b.ripe(m), not untried(), not sluggish())
        become("draining")

    def probe(b: "idle", m: Tick):  # a boost can't be taken back, and an idle cell does not notice disks that hang
        when(b.ripe(m), untried())
        b.at = m.now + HEARTBEAT_PERIOD
        if own.reign.proposed <= own.acceptor.chosen:
            want()

    def postpone(b: "idle", m: Tick):
        when(b.ripe(m), not untried(), sluggish())
        b.at = m.now + BOOST_PERIOD

    def challenged(b: "idle", m: Reject):  # a minority promised a higher number
        when(b.may(), b.higher(m), not b.against(m))
        b.refusers = b.refusers | {m.sender}
        become("draining")

    def contested(b, m: Reject):  # the others may be enough for the take-over
        when(own.reign.state == "opening", b.higher(m), not b.against(m))
        b.refusers = b.refusers | {m.sender}

    def deposed(b, m: Reject):  # a majority promised a higher number
        when(own.reign.state != "idle", b.higher(m), b.against(m))
        send(me, Lost())

    def drained(b: "draining", m: Tick):  # followers learn the commit index before the new number
        when(own.reign.proposed <= own.acceptor.chosen)
        b.newest = 0
        become("proposing")
        send(OTHERS, Heartbeat(own.reign.number, own.reign.proposed, own.acceptor.chosen, m.now, LEASE_GRANT))
        send(me, Stand(above(max(own.election.seen, own.acceptor.promised))))

    def reported(b: "proposing", m: Entry):  # if its number is lower than the master's, it was never chosen
        when(b.asked(m), m.instance > own.acceptor.chosen, m.accepted > b.newest)
        b.newest = m.accepted

    def foreign(b: "proposing", m: Promise):  # another replica was master in between, or may still be
        when(b.asked(m), b.foreign_entry(m))
        send(me, Lost())

    def boosted(b: "proposing", m: Promise):
        when(b.asked(m), b.promised(), not b.foreign_entry(m))
        b.at, b.refusers = m.now + BOOST_PERIOD, NOBODY
        become("idle")
        send(me, Boosted(m.number))

    def lost(b, m: Lost):
        become("idle")

    ignore(Elected, Tick, Reject, Entry, Promise)
