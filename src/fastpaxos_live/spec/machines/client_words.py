"""The events, effects and questions of the machines of a client's connection."""

from ...smc.language import *

# Events of the connection's next request.
Reply = event()            # it has a reply that needs no data
Read = event()             # it is a read for this replica
Write = event()            # it is a write for this replica's batch
Pass = event()             # it belongs to another replica
Echo = event()             # it has a reply that needs no data, and that another replica can send back
Call = event()             # it is one that the driver answers
Answered = event()         # the driver has answered it
Begun = event()            # it has its reply, or will get it
Stuck = event()            # it must wait for admission, for a master, or for earlier requests
Multi = event()            # it opens a transaction
Wrong = event()            # it can't be a part of it
Done = event()             # it ends it
Depart = event()           # it is a transaction that ends in another database
Executed = event()         # it was one, and was executed
Follow = event()           # it was one, and others are about to follow
Unmute = event()           # it is CLIENT REPLY ON
Skip = event()             # it is CLIENT REPLY SKIP
Mute = event()             # it is CLIENT REPLY OFF

# Events of the connection.
Turn = event()             # it gets its turn
Busy = event()             # it must let others have their turn first
Untaken = event()          # it has more unread replies than allowed
End = event()              # it will receive nothing more
Starved = event()          # it has used all its input
Garbage = event()          # it received bytes that are no request
Settled = event()          # it got a reply that it waited for
Shown = event()            # it holds a reply that is valid only if the lease held at the read
Covered = event()          # the lease did hold at that read
Part = event()             # it got the beginning of another replica's reply
Whole = event()            # it got the rest of it
Push = event()             # it gets bytes that are no reply
Lost = event()             # it has requests whose outcome is unknown
Close = event()            # it must end now
Finish = event()           # it must end after its replies are sent
Gone = event()             # it has ended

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
tell = effect()            # answer each request that has begun with an unknown outcome
hold = effect()            # keep its replies until the lease check
drop = effect()            # discard replies that must never leave
omit = effect()            # discard replies that CLIENT REPLY has turned off

# Questions to the replica.
owed = pure(result=Bool)   # does it wait for replies from batches?
away = pure(result=Bool)   # does it wait for replies from another replica?
passed = pure(result=Bool) # does another replica forward this connection?
me: setting[Replica]
