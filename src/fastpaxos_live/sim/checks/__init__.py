"""The judges of a run: invariants, models, the history check and the trace.

The head of each file says what it checks. These must hold as well:

* At each start no durable data is missing, and a damaged disk is rebuilt. The replica may refuse to start only if it
  knows of no other member, or if no file says whose directory it is.
* Each reply belongs to its request, and comes in time. Transfers between accounts keep their sum, and SCAN misses no
  key. A request that a running replica leaves without a reply never takes effect.
* An older program takes nothing of a later level, an outdated one changes no file, and a repeated finish completes.
* No election and no catch-up of the clock shortens what a client has written, and the cell's time follows a majority of
  the clocks.
* WAIT counts no disk that lacks the client's writes. A change to `always` is answered only when a majority syncs each
  write, a disk that does so comes back whole from a power loss, and each trial of settings ends. Sentinel names no
  master that lacks a majority.
* Every reply fits the logged evictions, and under an `allkeys-` policy no client gets OOM.
* No replica overstates the failures tolerated.
* After the last fault the cell recovers within a time that grows with a snapshot under way, and while a backlog of
  requests shrinks.
"""
