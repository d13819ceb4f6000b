"""The log for remarks about a configuration."""

from typing import Any


def logger() -> Any:
    """Return structlog's logger."""
    import structlog  # late: tools read the same files, and structlog would load much of rich and pygments for them

    return structlog.get_logger()
