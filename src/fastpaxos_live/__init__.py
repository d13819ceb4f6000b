"""A fast, durable, replicated key-value store: the system of "Paxos Made Live", with the Redis protocol."""

__version__ = "0.9.0"
