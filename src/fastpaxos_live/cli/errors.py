"""How a command fails."""

from importlib import import_module
from types import ModuleType


class CommandFailed(Exception):
    """The command failed: exit code 1. The text is one line for the user, and `more` is printed below it."""

    def __init__(self, text: str, more: str = "") -> None:
        super().__init__(text)
        self.more = more


def from_source_tree(name: str) -> ModuleType:
    """Import a module of planted bugs, which wheels don't contain. Raises CommandFailed if it is missing."""
    try:
        return import_module(f"..{name}", __package__)
    except ModuleNotFoundError:
        raise CommandFailed("planted bugs are not installed: they need a checkout, built with `make build`") from None
