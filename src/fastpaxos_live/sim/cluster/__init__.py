"""Several simulated cells as a cluster: the calls between them, an operator who moves slots, and clients.

In the plan `cluster` each cell has its own faults, and the checks of its log and leases; `moves` has cells of one
replica, and more moves. Calls between cells are late or lost, above all the request to give slots, and masters die or
pause just then. Clients write in sessions. This must hold:

* No two cells have a slot at once. At the end all know each owner, and another move succeeds unless clocks are wrong.
* No increment is lost or doubled, no read is stale, and no version goes back.
* A key changes only when its one client writes it, and each replayed write has the effect that it had at the source.
* A key or field is gone only with a deadline, never returns, and its time to live never rises.
* A session repeats its last reply, and EXEC fails after a watched key came and went elsewhere. Jobs come once and in
  order, and a flush empties only its cell's slots.
"""
