"""The phases of a cell in a cluster. A move is a two-phase commit between two logs (docs/internals/cluster.md)."""
from .move_words import *

@machine("idle", "loading", "ready", "sweeping")
class Move:
    def open(c: "idle", m: Open):  # only after a sweep, or a key that was deleted elsewhere could return
        when(not suspended(), not owns_any())
        become("loading")
        step()

    def end(c: "loading", m: End):
        become("ready")
        step()

    def abandon(c: "loading", m: Abandon):  # a ready cell can't: its request may still reach the source
        become("sweeping")
        step()

    def take(c: "ready", m: Given):
        become("idle")
        gain()
        step()

    def drop(c: "ready", m: Refused):
        become("sweeping")
        step()

    def give(c: "idle", m: Give):  # the step has no effect if a write came after the end of the stream
        when(not suspended(), owns_all())
        become("sweeping")
        lose()
        step()

    def swept(c: "sweeping", m: Swept):
        become("idle")
        step()

    def repair(c: "idle", m: Repair):
        when(suspended())
        become("sweeping")
        resume()
        step()

    def give_way(c: "idle | loading | ready | sweeping", m: Overruled):  # it keeps its keys, and ends its hand-over
        when(not suspended())
        suspend()
        step()

    ignore(Open, End, Abandon, Given, Refused, Give, Swept, Repair, Overruled)
