"""Benchmarks: `fastpaxos-live bench --help`, or in a checkout `python -m bench --help`.

Wheels have this package as `fastpaxos_live.bench`, so its modules import each other by relative names.
"""
