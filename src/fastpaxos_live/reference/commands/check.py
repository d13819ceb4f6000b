"""Moved to `apply`."""

from .apply import EPOCH_BYTES, multiop_size, operations_are_sound, value_is_sound  # noqa: F401
