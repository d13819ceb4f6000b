"""The proxy that hides failovers, without I/O (docs/internals/proxy.md). `ops/proxy.py` runs it.

`_relay.pyx` has the steps, groups, buffers and the ends of replies, without Python bytecode, and
`server/edge/_proxy.pyx` the sockets. The simulator's plan `proxy` runs all but the sockets, with clients that know each
reply that they must get.

A *group* is a step of writes and whole transactions, with the reads between them, as one MultiOp. A group that is
refused has done nothing, so its requests go singly. The MultiOp has no MULTI and EXEC, so it ends with
`NEEDS 1 MULTI NEEDS 1 EXEC`, for which the master checks the rights.
"""
