"""`import --follow`: a replica of a running Redis that writes to a cell (docs/internals/following.md)."""
