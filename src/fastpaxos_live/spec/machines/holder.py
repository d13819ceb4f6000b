"""The holder: a follower with a sub-lease knows an instance that no commit index exceeds, and so can answer reads."""
from .words import *

@machine("off", "on", "retired")
class Holder:
    number: Number                         # the highest at which a master was heard
    seen: Instance                         # the last instance that it has proposed, as far as is known here
    reported: Instance                     # the last `seen` that the master was told
    since: Time                            # no sub-lease is used that was asked for before this time
    until: Time                            # end of the sub-lease
    awaited: Time                          # until then the master may wait for reports

    def may_read(h, now: Time): return now < h.until
    def read_index(h): return h.seen       # while it may read, no replica has committed more
    def hears(h, m): return m.sender != me and m.number >= h.number and own.acceptor.state != "nonvoting"
    def grants(h, m): return m.lease > 0 and h.since <= m.sent and m.sent <= m.now
    def follows(h, m): return m.number == own.acceptor.promised and m.number == own.acceptor.reign

    def see(h, m):
        if m.number > h.number:
            h.number, h.seen, h.reported, h.until = m.number, 0, 0, 0
        h.seen = max(h.seen, m.instance)

    def report(h, m):  # from memory: a write does not wait for this replica's disk
        h.reported = h.seen
        send(owner(h.number), Borrow(h.number, h.seen, h.since, False))

    def drop(h, m):
        h.since, h.until = m.now + 1, 0

    def enable(h: "off", m: Enable):  # an earlier process may have asked for a sub-lease that is still on its way
        h.drop(m)
        become("on")

    def ask(h: "on", m: Heartbeat):
        when(h.hears(m), own.acceptor.chosen >= m.commit)
        h.see(m)
        h.reported = h.seen
        reply(Borrow(h.number, h.seen, m.now, True))

    def lag(h: "on", m: Heartbeat):  # it could answer no read, so it lets its sub-lease end
        when(h.hears(m), own.acceptor.chosen < m.commit)
        h.see(m)
        h.report(m)

    def notice(h: "on", m: Accept):  # whether or not the acceptor took it
        when(h.hears(m))
        h.see(m)
        if m.now < h.awaited and h.seen > h.reported:
            h.report(m)

    def take(h: "on", m: Lend):  # it counts from the request, since the answer may have taken any time
        when(m.number == h.number, m.yes, h.grants(m))
        h.seen, h.until = max(h.seen, m.instance), max(h.until, m.sent + m.lease)
        h.awaited = m.now + m.lease + m.lease
        if h.seen > h.reported:
            h.report(m)

    def learn(h: "on", m: Lend):
        when(m.yes, m.lease == 0, h.follows(m), m.commit > own.acceptor.chosen)
        send(me, Commit(m.commit))

    def give_back(h: "on", m: Lend):
        when(m.number == h.number, not m.yes)
        h.drop(m)
        h.report(m)

    def retire(h, m: Retire):  # the process is about to end, and writes should not wait for it
        h.drop(m)
        become("retired")
        if m.now < h.awaited:
            h.report(m)

    terminal("retired")
    ignore(Enable, Heartbeat, Accept, Lend)
