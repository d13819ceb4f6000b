"""The proxy that hides failovers, without I/O (docs/internals/proxy.md). `ops/proxy.py` runs it.

`_relay.pyx` has the steps, the buffers and the ends of replies, without Python bytecode, and `server/edge/_proxy.pyx`
the sockets. `conversation.py` has a client's state machine. The simulator's plan `proxy` runs all but the sockets.
"""
