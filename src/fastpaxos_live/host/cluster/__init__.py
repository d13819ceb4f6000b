"""A cell in a cluster: its map, its polls of the other cells, and the moves of slots (docs/internals/cluster.md).

A cell without a map pays one test for each operation, and has no task, socket or file for any of this. The cores test
the slots of requests (`commands/ownership`) and apply steps (`commands/steps`). `state.py` says how each step changes
the map, and `source.py` and `target.py` are the two sides of a move. The tool is in `ops/cluster/`.
"""
