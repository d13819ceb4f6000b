"""Moved to `bounds`."""

from .bounds import Growth  # noqa: F401
