"""How a command fails."""

from importlib import import_module
from types import ModuleType

from ..ops.errors import CommandFailed


def from_source_tree(name: str) -> ModuleType:
    """Import a module of planted bugs, which wheels don't contain. Raises CommandFailed if it is missing."""
    try:
        return import_module(f"..{name}", __package__)
    except ModuleNotFoundError:
        raise CommandFailed("planted bugs are not installed: they need a checkout, built with `make build`") from None
