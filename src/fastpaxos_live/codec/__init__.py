"""Frames, operations and values as bytes, and back. The reference core and all Python code share it."""
