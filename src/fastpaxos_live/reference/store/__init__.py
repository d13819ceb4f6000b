"""The databases: keys, values and deadlines in memory, and their snapshots."""
