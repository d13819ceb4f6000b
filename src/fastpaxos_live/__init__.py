"""A fast, durable, replicated key-value store: the system of "Paxos Made Live", with the Redis protocol."""

from ._compat import aliases as _names

__version__ = "0.8.0"

_names.install(__name__, _names.MOVED, _names.RENAMED)
