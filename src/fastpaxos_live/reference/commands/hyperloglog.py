"""HyperLogLog."""
