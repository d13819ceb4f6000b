"""Text as people type and save it, and text that is safe to show them.

The commands, the configuration, the client and `embed` all read their input through this package. It imports nothing
else of the project.
"""

from .addresses import Address, Url, is_url, parse_address, parse_addresses, parse_url
from .files import STANDARD, Stream, open_bytes, read_text, unpacked
from .messages import InputError, did_you_mean, escape, hide_passwords, quoted
from .units import parse_duration, parse_size

__all__ = [
    "STANDARD", "Address", "InputError", "Stream", "Url", "did_you_mean", "escape", "hide_passwords", "is_url",
    "open_bytes", "parse_address", "parse_addresses", "parse_duration", "parse_size", "parse_url", "quoted",
    "read_text", "unpacked",
]  # fmt: skip
