"""Moves keys into and out of a cell."""
