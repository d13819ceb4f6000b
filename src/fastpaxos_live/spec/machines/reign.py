"""The reign (term) of a master: it proposes and commits values, and keeps its lease and epoch.  PML 4.2, 5.2, 5.3."""
from .words import *
from .membership import Membership  # noqa: F401 -- these are compiled with this file, even if no argument names them

@machine("idle", "opening", "serving")     # opening: until its epoch is applied
class Reign:
    number: Number                         # number of all its proposals
    proposed: Instance                     # last instance proposed
    offered: Instance                      # last instance taken over from earlier masters
    epoch: Instance                        # instance of its epoch value; 0: not proposed yet
    acked: Map[Replica, Instance]          # each replica has everything up to here on disk, at this number
    heard: Map[Replica, Time]              # send time of the newest frame that each replica answered
    since: Time                            # when it last began, got new members, committed while opening, or was `taken`
    takers: Replicas                       # have said since then that a long Accept is arriving
    queued: Time                           # when one last said so: frames that were sent until then come late
    beat: Time                             # time of the next heartbeat

    def commit(r): return own.acceptor.chosen
    def base(r, now: Time): return kth(r.heard, now, by=own.majority.holds)  # a majority answered since then
    def durable(r): return kth(r.acked, by=own.majority.holds)
    def ready(r): return least(own.lessor.seen, r.durable(), of=own.lessor.holders)  # no read can miss it
    def may_read(r, now: Time): return r.state == "serving" and now < r.base(now) + LEASE_MASTER
    def waits(r): return r.proposed > r.commit() and is_members_entry(r.proposed)  # later ones need the new members
    def contested(r): return r.state == "opening" and own.boost.refusers != NOBODY
    def excused(r): return max(own.election.announced, own.coordinator.resend)  # a boost has no heartbeats, either
    def last(r, now: Time): return max(r.base(now), r.since, r.excused())
    def silent(r, now: Time): return now >= r.last(now) + (LEASE_GRANT if r.contested() else GIVE_UP)
    def enlists(r): return own.membership.state == "enlisting"
    def held_up(r): return r.state == "opening" and (r.contested() or r.waits() or r.enlists())  # others may know more
    def patience(r): return max(PATIENCE + own.coordinator.backoff, sync_time())
    def stuck(r, now: Time): return r.held_up() and now >= r.since + LEASE_GRANT + r.patience()

    def hear(r, m):
        r.heard[m.sender] = max(r.heard[m.sender], m.sent)
        if own.confirmation.is_open():
            send(me, Unblocked())

    def taken(r, m):  # heartbeats queue behind a long Accept. While a majority takes it, it waits, but has no lease
        r.takers = r.takers | {m.sender}
        if own.majority.holds(r.takers | exceeding(r.heard, r.since) | {me}):
            r.since, r.takers = m.now, NOBODY

    def commit_up_to(r, m, instance: Instance):
        if instance > r.commit():
            send(me, Commit(instance))

    def propose_at_next(r, m, value: Span):
        r.proposed = r.proposed + 1
        send(ALL, Accept(r.number, r.proposed, r.commit(), m.now, value, LEASE_GRANT))

    def begin(r: "idle", m: Elected):
        r.number, r.proposed, r.offered, r.epoch = m.number, r.commit(), m.high, 0
        r.acked, r.heard, r.since, r.beat = {}, {}, m.now, m.now
        become("opening")

    def reopen(r: "opening", m: Tick):  # values stay unchanged; a gap gets a no-op
        when(r.proposed < r.offered, not r.waits(), voters_offered(r.proposed + 1) == NOBODY)
        r.propose_at_next(m, OFFER)

    def propose_epoch(r: "opening", m: Tick):
        when(r.proposed >= r.offered, r.epoch == 0, r.proposed < r.commit() + SLOTS_FOR_EPOCH, not r.waits())
        r.epoch = r.proposed + 1
        r.propose_at_next(m, EPOCH)

    def serve(r: "opening", m: Applied):
        when(r.epoch > 0, m.instance >= r.epoch)
        become("serving")

    def propose(r: "serving", m: Submit):
        when(own.boost.state == "idle", own.membership.state == "stable" or r.enlists())
        r.propose_at_next(m, VALUE)

    def change(r: "serving", m: Change):
        r.propose_at_next(m, MEMBERS)

    def reopen_change(r: "opening", m: Change):
        r.propose_at_next(m, OFFER)

    def outdated(r: "opening", m: Reconfigured):  # other members or incarnations must promise
        if m.members | {me} != m.members:  # it will not run again, so nobody would hear of this commit
            send(OTHERS, Heartbeat(r.number, r.proposed, r.commit(), m.now, LEASE_GRANT))
        send(me, Lost())

    def admitted(r: "serving", m: Admitted):  # another disk may have had this id, and its grant binds no other
        r.heard[m.source] = 0

    def reconfigured(r: "serving", m: Reconfigured):  # new voters learn of it at once, and have time to answer
        r.since, r.beat = m.now, m.now

    def acked_at(r: "opening | serving", m: Ack):
        when(m.number == r.number)
        r.acked[m.sender] = max(r.acked[m.sender], m.instance)
        r.hear(m)
        if m.instance == 0:
            r.queued = m.now
            r.taken(m)
        if m.instance > r.commit():
            r.commit_up_to(m, r.ready())

    def unblocked(r: "opening | serving", m: Unblocked):
        r.commit_up_to(m, r.ready())

    def advanced(r: "opening", m: Commit):
        r.since = m.now

    def heartbeat_acked(r: "opening | serving", m: HeartbeatAck):
        when(m.number == r.number)
        if m.sent <= r.queued and m.sent > r.heard[m.sender]:  # the backlog behind a long Accept may outlast a timeout
            r.taken(m)
        r.hear(m)

    def resend(r: "opening | serving", m: Nack):  # unchanged, with its original send time
        when(m.number == r.number, m.instance <= r.proposed, accepted_at(m.instance) == r.number)
        send(m.sender, Accept(r.number, m.instance, r.commit(), sent_at(m.instance), LOGGED, LEASE_GRANT))

    def needs_entry(r: "serving", m: Nack):
        when(m.number == r.number, m.instance > r.proposed)
        want()

    def superseded(r: "opening | serving", m: Followed):
        when(own.acceptor.promised > max(r.number, own.coordinator.number))
        send(me, Lost())

    def disk_stalled(r: "opening | serving", m: Stalled):  # a pre-vote tells the others that it has stepped down
        send(OTHERS, Prevote(r.number))
        send(me, Lost())

    def no_quorum(r: "opening | serving", m: Tick):
        when(otherwise, r.silent(m.now) or r.stuck(m.now))
        send(me, Lost())

    def heartbeat(r: "opening | serving", m: Tick):
        when(otherwise, m.now >= r.beat or m.nudge, own.coordinator.state == "idle")
        send(ALL, Heartbeat(r.number, r.proposed, r.commit(), m.now, LEASE_GRANT))
        r.beat = m.now + HEARTBEAT_PERIOD

    def announce(r: "opening | serving", m: Announce):  # also to itself, so that it does not resign afterwards
        send(ALL, Busy(r.number, m.wait))

    def boosted(r: "serving", m: Boosted):
        r.number, r.acked = m.number, {}

    def lost(r, m: Lost):
        become("idle")

    ignore(Elected, Tick, Ack, Commit, HeartbeatAck, Nack, Followed, Stalled, Applied, Submit, Boosted, Change)
    ignore(Admitted, Reconfigured, Unblocked, Announce)

# Only here, since machines take an event in the order in which they are read.
from .confirmation import Confirmation  # noqa: F401
from .handover import Handover  # noqa: F401
from .lessor import Lessor  # noqa: F401
from .holder import Holder  # noqa: F401
