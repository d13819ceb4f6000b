"""The acceptor of a replica: it promises, accepts, and grants the master its lease.  PML 4.1, 4.2, 5.1, 5.2."""
from .words import *

@machine("silent", "voting", "nonvoting")  # silent: after a start, no promises until earlier grants have expired
class Acceptor:
    promised: durable[Number]              # the highest number promised
    reign: durable[Number]                 # the sequence number of the master whose entries this acceptor takes
    last: durable[Instance]                # this acceptor has all entries of `reign` up to here
    chosen: lazy[Instance]                 # the commit index; safe to lose
    silent_until: Time                     # when the leases granted before this start have expired
    master: Replica                        # the replica to which the lease is granted
    until: Time                            # when the grant to `master` ends
    bound: Time                            # end of the last grant to another replica, which may still be master
    ended: Number                          # the number of the last master whose process is known to have died
    lease_stored: Time                     # the lease duration on disk: no grant is longer, and a restart waits as long
    longest: Time                          # longest grant since this process started

    def free(a, m): return m.now >= a.grant(m)
    def yields(a, m): return a.state == "voting" and m.number > a.promised and a.free(m) and not stalled()
    def next(a, n: Number): return (max(a.last, a.chosen) if n == a.reign else a.chosen) + 1
    def grants(a, m): return m.lease <= a.lease_stored
    def granted(a, m): return m.sent if a.grants(m) else 0
    def outranked(a, m): return own.election.state == "asking" and own.election.number > m.number
    def rival(a, m): return own.election.deadline if a.outranked(m) else 0
    def grant(a, m): return a.until if a.master != m.sender else a.bound
    def other(a, m): return own.election.grace_until if owner(a.promised) != m.sender else 0
    def excused(a): return own.election.announced if own.election.announcer == a.master else 0
    def receiving(a): return own.election.arriving if own.election.carrier >= a.promised else 0
    def bars(a, m): return max(a.grant(m), a.silent_until, a.excused(), a.receiving())
    def busy(a, m): return max(a.bars(m), a.rival(m), own.coordinator.receiving_until, a.other(m))
    def willing(a, m): return a.yields(m) and m.now >= a.busy(m)
    # The acceptor still follows reign `n`, even if it has promised that master a higher number for a boost.
    def kept(a, n: Number): return a.reign == n and a.master == owner(n)
    # The acceptor votes, and has accepted nothing at a number above `n`.
    def backs(a, n: Number): return a.state != "nonvoting" and (a.promised <= n or a.kept(n))
    def partners(a, m): return own.crash.named(m.now)
    def partners_of_vote(a, m): return own.crash.named_in_votes(m.now)

    def note_commit(a, m):
        a.chosen = max(a.chosen, min(m.commit, a.last) if m.number == a.reign else 0)

    def follow(a, m):  # a grant lasts at least the lease duration that the master has sent
        if a.grants(m) and m.number != a.ended:  # a late frame of a dead master earns no grant
            a.longest = max(a.longest, m.lease)
            a.bound = a.grant(m)
            a.master, a.until = m.sender, max(a.until, m.now + max(LEASE_GRANT, m.lease))
        if not a.grants(m):
            store_lease(m.lease)
        a.note_commit(m)

    def prevote(a: "silent | voting", m: Prevote):  # refuses if another candidate is closer to being elected
        reply(PrevoteReply(m.number, a.willing(m), a.partners_of_vote(m), a.chosen, a.promised, left(a.busy(m))))

    def promise(a, m: Propose):  # `answer` sends the PROMISE once this record is durable
        when(a.yields(m))
        a.promised = m.number
        persist(Logged(m.number, m.sender))

    def promise_again(a: "voting", m: Propose):
        when(m.number == a.promised, m.number != a.reign, owner(m.number) == m.sender)
        persist(Logged(m.number, m.sender))

    def wait(a: "silent | voting", m: Propose):  # own disk stalled: the candidate asks again, or wins anyway
        when(stalled(), m.number > a.promised)

    def answer(a: "silent | voting", m: Logged):  # the PROMISE follows an ENTRY for each uncommitted instance
        when(m.number == a.promised)
        send(m.to, Promise(m.number, a.chosen, max(high(), a.chosen), a.partners_of_vote(m)))

    def accept(a: "silent | voting", m: Accept):  # one log record is both promise and acceptance
        when(m.number >= a.promised, m.instance == a.next(m.number))
        a.promised, a.reign, a.last = m.number, m.number, m.instance
        a.follow(m)
        reply(Ack(m.number, m.instance, a.granted(m), a.partners(m)), after=persist(m))

    def repeat(a: "silent | voting", m: Accept):
        when(m.number >= a.promised, m.number == a.reign, m.instance < a.next(m.number))
        a.follow(m)
        reply(Ack(m.number, a.last, a.granted(m), a.partners(m)), after=persist())

    def receive(a: "silent | voting", m: Arriving):  # a long frame is under way; this ACK is only a sign of life
        when(m.number >= a.promised)
        send(owner(m.number), Ack(m.number, 0, 0, a.partners(m)))

    def enter(a, m: Heartbeat):  # this replica missed the election, so it promises now
        when(a.yields(m))
        a.promised = m.number
        persist(Logged(m.number, me))

    def renew(a: "silent | voting", m: Heartbeat):  # answered from memory: a slow disk does not cost the lease
        when(m.number == a.promised)
        a.follow(m)
        if a.grants(m):
            reply(HeartbeatAck(m.number, m.sent, a.partners(m)))
        if m.number == a.reign and a.last > m.commit:
            reply(Ack(m.number, a.last, a.granted(m), a.partners(m)), after=persist())
        if m.instance >= a.next(m.number):
            reply(Nack(m.number, a.next(m.number)))

    # No grant is for a number above `promised`, so a RELEASE at that number or a higher one covers them all.
    def release(a: "silent | voting", m: Release):  # the master gives its lease back
        when(m.number >= a.promised, owner(m.number) == a.master)
        a.until, a.bound = min(a.until, m.now), 0  # the sender has served, so earlier masters' leases are over, too
        a.note_commit(m)

    # The dead master may never have served, so an earlier master may still have its lease, until `bound`.
    def gone(a: "silent | voting", m: Gone):  # the master's process has died, so its grant can end early
        when(m.number >= a.promised, m.number > a.ended, owner(m.number) == a.master)
        a.ended, a.until = m.number, min(a.until, max(a.bound, m.now + m.lease))
        send(OTHERS, Gone(m.number, m.lease))  # or this replica's PREVOTE could overtake the news of the death
        send(me, Freed())

    def nack(a: "silent | voting", m: Accept | Heartbeat):  # a gap, or no entry of this master was accepted yet
        when(otherwise, m.number >= a.promised)
        reply(Nack(m.number, a.next(m.number)))

    def reject(a: "silent | voting", m: Propose | Accept | Heartbeat):
        when(otherwise)
        reply(Reject(m.number, a.promised))

    def enlist(a, m: Enlist):  # the sender is elected already, so leases do not matter
        when(m.number > a.promised)
        a.promised = m.number
        persist(Logged(m.number, me))
        reply(Enlisted(m.number), after=persist())

    def enlist_again(a, m: Enlist):  # a higher promise keeps out lower numbers just as well
        when(m.number <= a.promised)
        reply(Enlisted(m.number), after=persist())

    def listen(a: "nonvoting", m: Heartbeat):  # a learner or rebuilding replica notes the master, but grants nothing
        a.master, a.until = m.sender, m.now + LEASE_GRANT

    def learn(a, m: Learn):  # a chosen value needs no vote; a master has its values already
        when(m.instance == a.chosen + 1, own.reign.state == "idle")
        a.chosen, a.last = m.instance, max(a.last, m.instance)
        persist(m)

    def commit(a, m: Commit):
        a.chosen = max(a.chosen, min(m.commit, a.last))

    def recall(a, m: Record):
        a.promised, a.chosen = max(a.promised, m.number), max(a.chosen, m.commit)
        if m.instance > 0:
            a.reign, a.last = m.number, m.instance

    def start(a, m: Start):
        a.silent_until, a.until, a.lease_stored, a.longest = m.now + SILENCE, 0, SILENCE, LEASE_GRANT

    def end_silence(a: "silent", m: Tick):  # all leases granted before this start have expired
        when(m.now >= a.silent_until)
        become("voting")
        if a.longest < a.lease_stored:
            a.lease_stored = a.longest
            store_lease(a.lease_stored)

    def allow_lease(a, m: LeaseStored):
        a.lease_stored = max(a.lease_stored, m.lease)

    def exclude(a: "silent | voting", m: Excluded):
        become("nonvoting")

    # The others chose the members entry without this replica, which has all earlier entries.
    def include(a: "nonvoting", m: Included):  # a members entry has made this replica a voter
        become("silent")
        if m.now < a.until and owner(a.promised) == a.master:  # the master's writes may be waiting for this vote
            send(a.master, Nack(a.promised, a.next(a.promised)))

    ignore(Logged, Learn, Release, Gone, Tick, Included, Excluded, Arriving)
    ignore("nonvoting", Prevote, Propose, Accept)
