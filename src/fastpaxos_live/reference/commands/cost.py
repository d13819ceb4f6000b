"""Moved to `bounds`."""

from .bounds import cost, is_cheap  # noqa: F401
