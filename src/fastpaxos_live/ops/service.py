"""What the tools that run as services have in common with a replica."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

from ..server.restart import IGNORED


@contextmanager
def surviving_signals() -> Iterator[None]:
    """Ignore the signals that ask for a reload. None is needed: each connection takes the present certificates."""
    before = {number: signal.signal(number, signal.SIG_IGN) for number in IGNORED}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
