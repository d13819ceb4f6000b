"""Compiled code for the tools that move keys in bulk; see docs/internals/moving.md."""
