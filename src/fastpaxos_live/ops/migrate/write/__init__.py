"""Writes keys, libraries and users to a cell."""
