"""After a crash of its machine, a disk may lack entries and promises that it reported as synced.

So the replica's answers name its partners, and count for less (majority.py), until it has both again.
"""

from .words import *


@machine("sound", "crashed", "behind")  # behind: it has its promise again, but perhaps not all that it has acknowledged
class Crash:
    partners: Replicas  # they may have its promise, or have acknowledged entries along with it
    until: Time  # from then on its answers name nobody: the partners may be gone for good
    heard: Replicas  # have said since the crash what they have promised
    floor: Number  # the highest of these promises. A candidate promises itself first, so none above it was lost
    goal: Instance  # a master had proposed nothing above this after the crash; 0: none was heard

    def named_in_votes(c, now: Time):
        return c.partners if now < c.until else NOBODY

    def named(c, now: Time):  # in its answers to a master, which needs only the promise: it has the entries itself
        return c.named_in_votes(now) if c.state == "crashed" else NOBODY

    def unheard(c, m):  # all must answer: any one may be a candidate that still counts on the lost promise
        return (c.named_in_votes(m.now) & own.membership.members) - c.heard - voteless()

    def is_current(c, m):
        return m.number >= max(own.acceptor.promised, c.floor if m.now < c.until else 0)

    def note(c, m, promised: Number):
        c.heard, c.floor, c.goal = c.heard | {m.sender}, max(c.floor, promised), 0

    def begin(c: "sound", m: Crashed):
        c.partners, c.until = m.partners, m.now + m.wait
        become("crashed")

    def ask(c: "crashed | behind", m: Heartbeat):  # a pre-vote changes nothing, and its answer has the promise
        when(c.unheard(m) != NOBODY, m.sender != me)
        send(OTHERS, Prevote(above(0)))

    def hear(c: "crashed | behind", m: PrevoteReply):
        when(c.heard & {m.sender} == NOBODY)
        c.note(m, m.promised)

    def hear_follower(c: "crashed | behind", m: HeartbeatAck):  # a master that asked for votes would seem to resign
        when(c.heard & {m.sender} == NOBODY, m.number == own.reign.number)
        c.note(m, m.number)

    def catch_up(c: "crashed | behind", m: Heartbeat):  # a master has all that was chosen, and all that it has counted
        when(c.unheard(m) == NOBODY, c.is_current(m), m.instance > 0)
        c.goal = min(c.goal, m.instance) if c.goal > 0 else m.instance
        if own.acceptor.chosen >= min(c.goal, m.commit):  # so it knows all voters that it may have promised
            become("behind")  # the open entries may need its ACK
            if own.acceptor.promised < m.number:
                send(me, Enlist(m.number))
        if own.acceptor.chosen >= c.goal:
            c.partners = NOBODY
            become("sound")

    ignore(Crashed, Heartbeat, PrevoteReply, HeartbeatAck)
