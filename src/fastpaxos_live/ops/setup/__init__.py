"""The files of a new cell."""
