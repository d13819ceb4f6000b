"""The events, effects and questions of the machine of a move."""

from ...smc.language import *

# Events at the target of a move.
Open = event()             # a tool asks for slots
End = event()              # the last part of the stream is loaded
Abandon = event()          # the stream has broken, or an earlier master was loading it
Given = event()            # the source's log has given the slots to this move
Refused = event()          # it never will
# Events at any cell.
Give = event()             # the target of a move asks for the slots
Swept = event()            # no key of a foreign slot is left
Repair = event()           # a tool says which slots it has
Overruled = event()        # a repair that did not know of it has given its slots, or its id, to another cell

# Effects: what the step changes besides the phase.
step = effect()            # there is one
gain = effect()            # the slots become its own
lose = effect()            # the slots become the target's
suspend = effect()         # it serves no keys until its next repair
resume = effect()          # it is no longer suspended

# Questions about the cell, and the slots of the event.
suspended = pure(result=Bool)  # was it restored, recovered or overruled since its last repair?
owns_any = pure(result=Bool)
owns_all = pure(result=Bool)
me: setting[Replica]
