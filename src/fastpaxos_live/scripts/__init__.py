"""Scripts, which only the master runs: what both cores share for that. docs/internals/scripts.md has the argument.

In each core, `commands/scripts` encodes a request as OP_SCRIPT, which is forwarded and queued like a write, and never
logged. `replica/scripts` decides when it runs, and `replica/workspace` executes its commands. The compiled core's
`replica/runner` runs scripts and functions that are compiled already, with their transactions and sessions, without
Python bytecode.
"""
