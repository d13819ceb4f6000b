"""The events, effects and questions of the machines of a client's connection."""

from ..smc.language import *

# The next request of the connection ...
Reply = event()            # ... has a reply that needs no data
Read = event()             # ... is a read for this replica
Write = event()            # ... is a write for this replica's batch
Pass = event()             # ... belongs to another replica
Call = event()             # ... is one that the driver answers
Answered = event()         # the driver has answered it
Begun = event()            # ... has its reply, or will get it
Stuck = event()            # ... must wait for admission, for a master, or for earlier requests
Multi = event()            # ... opens a transaction
Wrong = event()            # ... can't be a part of it
Done = event()             # ... ends it
Depart = event()           # ... is a transaction that ends in another database
Executed = event()         # ... was one, and was executed
Follow = event()           # ... was one, and others are about to follow
Unmute = event()           # ... is CLIENT REPLY ON
Skip = event()             # ... is CLIENT REPLY SKIP
Mute = event()             # ... is CLIENT REPLY OFF

# The connection ...
Turn = event()             # ... gets its turn
Busy = event()             # ... must let others have their turn first
Untaken = event()          # ... has more unread replies than allowed
End = event()              # ... will receive nothing more
Starved = event()          # ... has used all its input
Garbage = event()          # ... received bytes that are no request
Settled = event()          # ... got a reply that it waited for
Shown = event()            # ... holds a reply that is valid only if the lease held at the read
Covered = event()          # ... the lease did hold
Part = event()             # ... got the beginning of another replica's reply
Whole = event()            # ... got the rest of it
Push = event()             # ... gets bytes that are no reply
Lost = event()             # ... has requests whose outcome is unknown
Close = event()            # ... must end now
Finish = event()           # ... must end after its replies are sent
Gone = event()             # ... has ended

# Effects: what the replica does.
answer = effect()          # write the reply now
hook = effect()            # defer the reply behind those that wait for batches
run = effect()             # execute the request
go_on = effect()           # let the next request follow
select = effect()          # change to the database in which the transaction ended
defer = effect()           # keep a push until the outstanding replies are written
flush = effect()           # write the pushes that were kept
queue = effect()           # give the connection a turn
look = effect()            # let the driver look at the connection
last = effect()            # write the final error, if there is one
tell = effect()            # write that an outcome is unknown
hold = effect()            # keep its replies until the lease check
drop = effect()            # discard replies that must never leave
omit = effect()            # discard replies that CLIENT REPLY has turned off

# Questions to the replica.
owed = pure(result=Bool)   # does it wait for replies from batches?
away = pure(result=Bool)   # does it wait for replies from another replica?
passed = pure(result=Bool) # does another replica forward this connection?
me: setting[Replica]
