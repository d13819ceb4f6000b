"""The proxy that hides failovers, without I/O (docs/internals/proxy.md). `ops/proxy.py` runs it."""
