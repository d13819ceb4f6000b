"""The coordinator: collects promises, then takes over every value that may be chosen.  PML 4.1, 4.2."""
from .words import *

@machine("idle", "preparing", "recovering")
class Coordinator:
    number: Number                         # of the current attempt
    votes: Replicas                        # replicas that promised it
    partners: Replicas                     # those that their promises name (crash.py)
    target: Instance                       # highest commit index among them
    source: Replica                        # a replica that has `target`
    after: Map[Replica, Instance]          # the commit index that came with its promise
    got: Map[Replica, Instance]            # the last entry received without a gap above `after`
    offers: Map[Instance, Number]          # highest number at which an entry was reported
    offered: Instance                      # highest instance for which an entry was reported
    deadline: Time                         # end of the attempt
    resend: Time                           # time of the next PROPOSE
    receiving_until: Time                  # entries are arriving: no pre-vote for others before this time
    backoff: Time                          # extra time for the attempt: the disks of others may be slow

    def boosting(c): return own.reign.state != "idle"
    def repeats(c, m): return c.deadline > 0 and m.now < c.deadline + c.backoff + GIVE_UP and not c.boosting()
    def patience(c): return max(PATIENCE + c.backoff, sync_time())
    def end(c, m): return m.now + LEASE_GRANT + c.patience()
    def entries_held(c, peer: Replica, base: Instance): return max(c.got[peer] if c.after[peer] == base else 0, base)
    def known_to(c, m): return max(c.entries_held(m.sender, m.commit), own.acceptor.chosen)
    def entries_complete(c, m): return m.number == c.number and c.known_to(m) >= m.high
    def elects(c, m): return own.majority.suffice(c.votes | {m.sender}, c.partners | m.partners)
    def has(c, peer: Replica): return c.votes | {peer} == c.votes

    def prolong(c, m, peer: Replica):  # only an entry that is new here extends the deadline
        c.resend, c.receiving_until = m.now + RESEND, m.now + RESEND
        if m.instance == c.entries_held(peer, m.commit) + 1 and not c.has(peer):
            c.deadline = c.end(m)

    def propose(c, m):
        send(OTHERS, Propose(c.number))
        c.resend = m.now + RESEND

    def count(c, m):
        c.source = m.sender if m.commit > c.target else c.source
        c.votes, c.partners, c.target = c.votes | {m.sender}, c.partners | m.partners, max(c.target, m.commit)

    def stand(c: "idle", m: Stand):  # this replica's promise comes first, and must be durable like any other
        c.backoff = min(16_000_000, c.backoff + c.backoff + LEASE_GRANT + PATIENCE) if c.repeats(m) else 0
        c.number, c.votes, c.partners, c.target, c.offered = m.number, NOBODY, NOBODY, 0, 0
        c.after, c.got, c.offers, c.deadline = {}, {}, {}, c.end(m)
        c.resend = c.deadline
        become("preparing")
        send(me, Propose(c.number))

    def promised(c: "preparing", m: Promise):  # a serving master boosts instead of being elected
        when(c.entries_complete(m), not c.elects(m) or own.reign.state != "idle")
        c.count(m)
        if m.sender == me:  # its promise is durable: now ask the others
            c.deadline = c.end(m)
            c.propose(m)

    def retry(c: "preparing", m: Tick):
        when(m.now >= c.resend, m.now < c.deadline)
        c.propose(m)

    def offer(c: "preparing", m: Entry):  # keep the value with the highest number for each instance
        when(m.number == c.number, m.instance <= own.acceptor.chosen + SLOTS)
        c.prolong(m, m.sender)
        if m.instance == c.entries_held(m.sender, m.commit) + 1:
            c.got[m.sender], c.after[m.sender] = m.instance, m.commit
        if m.instance > own.acceptor.chosen and m.accepted > c.offers[m.instance]:
            c.offers[m.instance], c.offered = m.accepted, max(c.offered, m.instance)
            keep(m.instance)

    def partial_entry(c: "preparing", m: Progress):  # part of a large entry arrived over a slow link
        when(m.instance <= own.acceptor.chosen + SLOTS)
        c.prolong(m, m.source)
        if m.yes and not c.has(m.source):
            c.deadline = c.end(m)

    def elected(c: "preparing", m: Promise):
        when(c.entries_complete(m), c.elects(m), own.reign.state == "idle")
        c.count(m)
        c.resend, c.deadline = m.now, m.now + LEASE_GRANT + LEASE_GRANT
        become("recovering")
        send(me, Go())

    def recover(c: "recovering", m: Go | Tick):  # first learn every chosen entry: never propose at one
        when(own.acceptor.chosen < c.target, m.now >= c.resend, m.now < c.deadline)
        fetch(c.source)
        c.resend = m.now + HEARTBEAT_PERIOD

    def take_over(c: "recovering", m: Go):
        when(own.acceptor.chosen >= c.target)
        become("idle")
        send(me, Elected(c.number, c.offered))

    def refused(c: "preparing", m: Reject):  # others may still elect it; if not, a higher number is needed soon
        when(m.number == c.number, m.promised > m.number)
        c.deadline = min(c.deadline, m.now + max(RESEND, sync_time()))

    def superseded(c: "preparing | recovering", m: Followed):
        when(own.acceptor.promised > c.number)
        send(me, Lost())

    def outdated(c: "preparing | recovering", m: Reconfigured):  # other members or incarnations must promise
        send(me, Lost())

    def timed_out(c: "preparing | recovering", m: Tick):
        when(m.now >= c.deadline)
        send(me, Lost())

    def reset(c, m: Boosted | Lost):
        become("idle")

    ignore(Promise, Entry, Progress, Reject, Followed, Tick, Go, Stand, Reconfigured)
