"""The election: when a replica asks to become master. A pre-vote keeps it from disturbing others.  PML 4.1, 5.2."""
from .words import *

@machine("idle", "asking")
class Election:
    number: Number                         # the number that it asks about
    seen: Number                           # highest number seen
    votes: Replicas                        # replicas that would promise it
    partners: Replicas                     # those that their answers name
    target: Instance                       # highest commit index among them
    source: Replica                        # a replica that has `target`
    deadline: Time                         # end of the wait for answers
    backoff: Time                          # extra wait for answers, which grows with failed attempts
    free: Time                             # when the first replica that said no may say yes; 0: none said when
    pause: Time                            # no attempt before this time
    grace_until: Time                      # another candidate was promised: until then it has time to win
    suspected: Time                        # end of the last grant whose master is suspected to be down
    announcer: Replica                     # the master that last announced a long step
    announced: Time                        # until when that step may last
    unfinished: Time                       # the time that it asked for; 0: it has said that the step is over
    carrier: Number                        # of the last long Accept that was arriving; heartbeats queue behind it
    arriving: Time                         # until when its bytes show that its sender lives

    def excused(e): return e.announced if e.announcer == own.acceptor.master else 0  # silence until then means nothing
    def receiving(e): return e.arriving if e.carrier >= own.acceptor.promised else 0  # its sender may be a new master
    def awaited(e): return max(e.excused(), e.receiving() if owner(e.carrier) == own.acceptor.master else 0)
    def inherits(e): return e.unfinished > 0  # a successor may find the entry of that step
    def busy(e): return own.coordinator.state != "idle" or own.reign.state != "idle"
    def granted(e): return own.acceptor.until if own.acceptor.master != me else 0
    def patience(e): return PATIENCE + stagger(own.acceptor.master) if e.granted() != e.suspected else 0
    def silent(e): return max(e.granted(), e.excused())
    def unsuspected(e, m): return e.suspected != own.acceptor.until or m.now < e.excused()
    def stopped(e): return e.receiving() + PATIENCE + stagger(owner(e.carrier)) if e.receiving() > 0 else 0
    def due(e): return max(e.pause, e.grace_until, own.acceptor.silent_until, e.silent() + e.patience(), e.stopped())
    def enough(e, m): return own.majority.suffice(e.votes | {m.sender}, e.partners | m.partners)
    def best(e, m): return max(e.target, m.commit)
    def later(e, m): return m.now + min(m.wait, LEASE_GRANT)
    def lag(e): return 0 if low_on_space() else SLOTS_FOR_EPOCH  # a full log has no space for more
    def lags(e, m): return e.best(m) > own.acceptor.chosen + e.lag()

    def count(e, m):
        e.source = m.sender if m.commit > e.target else e.source
        e.votes, e.partners, e.target = e.votes | {m.sender}, e.partners | m.partners, e.best(m)
        e.seen = max(e.seen, m.promised)

    def back_off(e, m):
        e.pause = m.now + jitter()
        become("idle")

    def suspect_master(e, m, peer: Replica):  # ask for votes as soon as the grant is over
        e.suspected, e.pause = own.acceptor.until, max(e.pause, max(own.acceptor.until, m.now) + stagger(peer))
        e.announced, e.arriving = 0, 0 if owner(e.carrier) == peer else e.arriving

    def begin(e, m: Start):
        e.pause = own.acceptor.silent_until + jitter()

    def suspect(e: "idle", m: Tick):  # the lease and the election timeout have expired
        when(not WITNESS, own.acceptor.state != "nonvoting", not e.busy(), not stalled(), m.now >= e.due())
        e.number = above(max(e.seen, own.acceptor.promised, e.number))
        e.votes, e.partners, e.target, e.free, e.suspected = NOBODY, NOBODY, 0, 0, e.granted()
        e.deadline = m.now + HEARTBEAT_PERIOD + e.backoff
        become("asking")
        send(ALL, Prevote(e.number))

    def disconnected(e, m: Disconnected):
        when(m.source == own.acceptor.master, e.unsuspected(m))
        e.suspect_master(m, m.source)

    def cut_off(e, m: Disconnected):  # a new master is not followed before its first whole frame
        when(otherwise, e.receiving() > 0, m.source == owner(e.carrier))
        e.suspect_master(m, m.source)

    def freed(e, m: Freed):  # a broken connection may have set a later time already
        e.pause, e.grace_until = 0, 0
        e.suspect_master(m, own.acceptor.master)
        become("idle")

    def resigned(e, m: Prevote):  # a master does not ask for votes
        when(m.sender == own.acceptor.master, m.sender != me, e.unsuspected(m))
        e.suspect_master(m, m.sender)

    def excuse(e, m: Busy):  # only timers heed it: no grant, promise or sub-lease does
        when(m.number >= own.acceptor.promised)
        e.announcer, e.announced, e.unfinished = m.sender, m.now + m.wait, m.wait

    def receive(e, m: Arriving):  # the same. The kernel of a dead master still sends what it has
        when(m.number >= own.acceptor.promised, m.number > own.acceptor.ended)
        e.carrier, e.arriving = m.number, m.now + m.wait
        become("idle")

    def answered(e: "asking", m: PrevoteReply):
        when(m.number == e.number, m.yes, not e.enough(m))
        e.count(m)

    def behind(e: "asking", m: PrevoteReply):  # a peer knows many more chosen entries: fetch them first
        when(m.number == e.number, m.yes, e.enough(m), e.lags(m))
        e.count(m)
        e.back_off(m)
        fetch(e.source)

    def asked(e: "asking", m: PrevoteReply):
        when(m.number == e.number, m.yes, e.enough(m), not e.lags(m))
        e.count(m)
        become("idle")
        send(me, Stand(e.number))

    def refused(e: "asking", m: PrevoteReply):  # ask again as soon as that replica is free
        when(m.number == e.number, not m.yes, m.wait > 0)
        e.seen = max(e.seen, m.promised)
        e.free = min(e.free, e.later(m)) if e.free > 0 else e.later(m)
        e.deadline = min(e.deadline, e.free)

    def saw_higher(e, m: PrevoteReply | Reject):  # remember a higher number, but never promise it
        when(otherwise)
        e.seen = max(e.seen, m.promised)

    def followed_other(e: "asking", m: Followed):
        when(e.granted() > m.now)
        e.backoff = 0
        become("idle")

    def promising(e, m: Propose):  # a slow disk may take longer for the promise than the grace period lasts
        when(m.sender != me, m.number == own.acceptor.promised, m.number != own.acceptor.reign)
        e.grace_until = m.now + grace_period()
        become("idle")

    def give_way(e, m: Logged):  # give the candidate that was just promised time to win
        when(m.to != me)
        e.grace_until = m.now + grace_period()
        become("idle")

    def released(e, m: Release):  # give the successor time to win
        when(m.number >= own.acceptor.promised)
        e.pause, e.announced, e.arriving = m.now + grace_period() + jitter(), 0, 0
        become("idle")

    def timed_out(e: "asking", m: Tick):
        when(m.now >= e.deadline, e.free == 0)
        e.backoff = min(LEASE_GRANT, e.backoff + e.backoff + HEARTBEAT_PERIOD)  # answers may still be on their way
        e.back_off(m)

    def postponed(e: "asking", m: Tick):
        when(m.now >= e.deadline, e.free > 0)
        e.pause = e.free
        become("idle")

    def lost(e, m: Lost):
        e.announced, e.arriving = 0, 0
        e.back_off(m)

    ignore(Tick, Followed, Logged, Disconnected, Prevote, Propose, Release, Busy, Arriving)
