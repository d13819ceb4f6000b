"""The lessor: a master lends parts of its lease, and commits only what all holders of these sub-leases have seen."""
from .words import *

@machine("off", "lending", "recalling")
class Lessor:
    holders: Replicas                      # those whose sub-lease may be live; they outlast boosts and masterships
    held: Map[Replica, Time]               # when each sub-lease is certainly over; 0: it was given back
    asked: Map[Replica, Time]              # the holder's clock in the newest request that was granted
    seen: Map[Replica, Instance]           # no read of that replica skips an instance up to here
    told: Instance                         # the commit index that was announced last

    def stays(k): return own.membership.state == "stable" and own.handover.state != "leaving"
    def may(k): return own.reign.state == "serving" and k.stays()
    def base(k, m): return own.reign.base(m.now)
    def safe_until(k, m): return min(k.base(m) + LEASE_MASTER, own.acceptor.until)  # no other is elected before
    def covered(k, m): return m.now + SUB_LEASE_WAIT <= k.safe_until(m)
    def prompt(k, m): return k.base(m) <= own.reign.heard[m.sender] + HEARTBEAT_PERIOD  # hardly slower than a majority
    def holds(k, m): return m.now < k.held[m.sender]
    def barred(k, m): return k.held[m.sender] > 0 and not k.holds(m) and m.now < k.held[m.sender] + GIVE_UP
    def lends(k, m): return m.yes and k.may() and k.covered(m) and k.prompt(m) and not k.barred(m)
    def due(k, now: Time): return least(k.held, now + SUB_LEASE_WAIT, of=k.holders)

    def count(k, m):
        k.seen[m.sender], k.holders = max(k.seen[m.sender], m.instance), exceeding(k.held, m.now)
        send(me, Unblocked())

    def enable(k: "off", m: Enable):
        become("lending")

    def begin(k: "lending | recalling", m: Elected | Boosted):  # reports count for one number
        k.seen = {}

    def lend(k: "lending | recalling", m: Borrow):  # the holder starts above all that was proposed without it
        when(m.number == own.reign.number, k.lends(m))
        k.asked[m.sender] = max(k.asked[m.sender], m.sent) if k.holds(m) else m.sent
        k.held[m.sender] = m.now + SUB_LEASE_WAIT
        become("lending")
        reply(Lend(m.number, own.reign.proposed, own.acceptor.chosen, m.sent, SUB_LEASE, True))
        k.count(m)

    def note(k: "lending | recalling", m: Borrow):
        when(m.number == own.reign.number, not k.lends(m))
        if not m.yes and m.sent > k.asked[m.sender]:  # it has given back all that it got
            k.held[m.sender] = 0
        k.count(m)

    def expire(k: "lending | recalling", m: Tick):
        when(k.holders != exceeding(k.held, m.now))
        k.holders = exceeding(k.held, m.now)
        send(me, Unblocked())

    def recall(k: "lending", m: Tick):
        when(otherwise, k.holders != NOBODY, not k.may())
        become("recalling")
        send(OTHERS, Lend(own.reign.number, 0, 0, 0, 0, False))

    def announce(k: "lending", m: Quiet):  # reads wait for the commit index, and no Accept is about to bring it
        when(k.may(), k.holders != NOBODY, own.reign.proposed == own.acceptor.chosen, k.told < own.acceptor.chosen)
        k.told = own.acceptor.chosen
        send(OTHERS, Lend(own.reign.number, 0, k.told, 0, 0, True))

    ignore(Enable, Elected, Boosted, Borrow, Tick, Quiet)
