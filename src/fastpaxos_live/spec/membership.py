"""The membership: which replicas a majority is taken of, and how one that lost its disk returns.  PML 5.1, 5.4."""
from .words import *

@machine("stable", "draining", "changing")  # draining: no new instance until all open ones are chosen
class Membership:
    members: Replicas                      # a majority of these decides
    joins: Replica                         # whose new disk the next entry names; the master's own id: unnamed disks

    def leads(g): return own.reign.state == "serving" and own.boost.state == "idle"
    def joining(g): return g.joins
    def near(g, m): return m.instance <= m.commit + SLOTS_FOR_EPOCH  # however far the master is by now

    def name(g: "stable", m: Tick):  # a new cell: from now on only the named disks vote
        when(g.leads(), needs_members())
        g.joins = me
        become("draining")

    def readmit(g: "stable", m: Rejoin):  # it has learned nearly everything
        when(g.leads(), m.number == own.reign.number, g.near(m), may_join(m.sender))
        g.joins = m.sender
        become("draining")

    def ask(g, m: Heartbeat):
        when(own.acceptor.state == "nonvoting")
        reply(Rejoin(m.number, own.acceptor.chosen, m.commit))

    def drained(g: "draining", m: Tick):  # the change is alone in flight
        when(own.reign.proposed <= own.acceptor.chosen)
        become("changing")
        send(me, Change())

    def changed(g, m: Reconfigured):
        g.members = m.members
        become("stable")

    def lost(g, m: Lost):
        become("stable")

    ignore(Tick, Rejoin, Heartbeat)
