"""Lua 5.1 as Redis has it: EVAL, FCALL, SCRIPT and FUNCTION over a view.

Redis patches its Lua, and lupa's is plain. So read-only tables are proxies (`readonly.pxi`). Known overflows are closed
from outside: `unpack` checks its range, bytecode is never loaded, the name of a chunk is kept from the collector, and a
block that may be a stack has spare room.
"""
