"""A connection's state machines, which the build generates from spec/machines/connection.py."""

from ...generated.connection import *  # noqa: F403
