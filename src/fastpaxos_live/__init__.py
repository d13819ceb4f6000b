"""A fast, durable, replicated key-value store: the system of "Paxos Made Live", with the Redis protocol."""

from . import _aliases

__version__ = "0.6.0"

_aliases.install(__name__, _aliases.MOVED, _aliases.RENAMED)
