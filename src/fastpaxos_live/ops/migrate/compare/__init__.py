"""Compares the keys of two sources."""
