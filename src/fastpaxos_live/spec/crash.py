"""After a crash of its machine, a disk may lack writes that it reported as synced. So an election hears one more."""

from .words import *


@machine("sound", "crashed")  # crashed: until it has all that it may have acknowledged before
class Crash:
    partners: Replicas  # they may have acknowledged entries along with it; its votes name them
    until: Time  # from then on its votes name nobody: the partners may be gone for good
    goal: Instance  # a master had proposed nothing above this after the crash; 0: none was heard

    def begin(c: "sound", m: Crashed):
        c.partners, c.until = m.partners, m.now + m.wait
        become("crashed")

    def catch_up(c: "crashed", m: Heartbeat):  # a master has all that was chosen, and knows what it has counted
        when(m.number >= own.acceptor.promised, m.instance > 0)
        c.goal = min(c.goal, m.instance) if c.goal > 0 else m.instance
        if own.acceptor.chosen >= c.goal:
            c.partners = NOBODY
            become("sound")

    ignore(Crashed, Heartbeat)
