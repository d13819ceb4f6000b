"""Advice in the reader's terms: an operator has commands and flags, and a program that embeds the log has arguments."""

from contextvars import ContextVar

is_library = ContextVar("is_library", default=False)
"""An embedded log sets this for all that it runs."""


def worded(for_operator: str, for_library: str) -> str:
    """Return the wording that the present reader can follow."""
    return for_library if is_library.get() else for_operator


def new_flag() -> str:
    """Return what begins a new cell."""
    return worded("--new", "new=True")
