"""Frames, operations and values as bytes, and back. The product's Python code and the reference core share it."""
