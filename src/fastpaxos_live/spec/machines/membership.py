"""The membership: which replicas a majority is taken of, and how that changes.  PML 5.1, 5.4."""
from .words import *

# enlisting: writes go on while the next voters promise; draining: no new instance until all open ones are chosen
@machine("stable", "enlisting", "draining", "changing")
class Membership:
    members: Replicas                      # a majority of these decides
    joins: Replica                         # whose new disk the next entry names; the master's own id: unnamed disks
    next: Replicas                         # the voters after a requested change; nobody: the entry is not such a one
    enlisted: Replicas                     # replicas that take part in no number below the master's any more
    deadline: Time                         # end of the wait for them

    def leads(g): return own.reign.state == "serving" and own.boost.state == "idle"
    def joining(g): return g.joins
    def near(g, m): return m.instance <= m.commit + SLOTS_FOR_EPOCH  # however far the master is by now
    def idle(g): return own.reign.proposed <= own.acceptor.chosen
    def offered(g): return voters_offered(own.reign.proposed + 1)
    def enough(g, m): return quorum(g.enlisted | {m.sender}, of=g.next)

    def call(g, m, voters: Replicas):
        g.joins, g.next, g.enlisted, g.deadline = me, voters, NOBODY, m.now + GIVE_UP
        send(ALL, Enlist(own.reign.number))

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

    def request(g: "stable", m: Request):  # majorities of the old and the new voters may have no replica in common
        when(g.leads())
        become("enlisting")
        g.call(m, m.members)

    def resume(g: "stable", m: Tick):  # whoever proposes a change needs the new voters' promises for its own number
        when(own.reign.state == "opening", own.reign.proposed < own.reign.offered, g.idle(), g.offered() != NOBODY)
        become("enlisting")
        g.call(m, g.offered())

    def count(g: "enlisting", m: Enlisted):
        when(m.number == own.reign.number, not g.enough(m))
        g.enlisted = g.enlisted | {m.sender}

    def ready(g: "enlisting", m: Enlisted):
        when(m.number == own.reign.number, g.enough(m))
        become("draining")

    def retry(g: "enlisting", m: Tick):  # with each heartbeat
        when(m.now >= own.reign.beat, m.now < g.deadline)
        send(OTHERS, Enlist(own.reign.number))

    def abandon(g: "enlisting", m: Tick):  # nothing was proposed, so the old voters go on
        when(m.now >= g.deadline)
        g.next = NOBODY
        become("stable")

    def drained(g: "draining", m: Tick):  # the change is alone in flight, and no sub-lease relies on the old voters
        when(g.idle(), own.lessor.holders == NOBODY)
        become("changing")
        send(me, Change())

    def changed(g, m: Reconfigured):
        g.members, g.next = m.members, NOBODY
        become("stable")

    def lost(g, m: Lost):
        g.next = NOBODY
        become("stable")

    ignore(Tick, Rejoin, Heartbeat, Request, Enlisted)
