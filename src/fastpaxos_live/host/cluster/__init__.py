"""A cell in a cluster: its map, its polls of the other cells, and the moves of slots (docs/internals/cluster.md)."""
