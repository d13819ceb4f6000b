"""A second process, which reopens the source if the cutover is killed. Redis has no setting that ends by itself.

The cutover tells the guard of each setting before it changes one. If the pipe between them ends without a last word,
the guard releases the position, after which no request under way can end the copy. Only if the position was still the
cutover's, or the cell does not answer, does it then reopen the source.
"""

import os
import pickle
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

import redis

from ... import feedback
from .cell import TAKEN
from .cells import Destinations
from .fence import Changes, Journal, reopen


@contextmanager
def guarded(cells: Destinations) -> Iterator[Journal]:
    """Yield the journal of the guard. It forks, to inherit the logins: call this before any thread is started."""
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.setsid()  # a kill of the whole process group must spare it
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            os.close(writing)
            if (changes := _last_words(os.fdopen(reading, "rb"))) is not None:
                _undo(cells, changes)
        finally:
            os._exit(0)
    os.close(reading)

    def note(changes: Changes | None) -> None:
        data = pickle.dumps(changes)
        with suppress(BrokenPipeError):  # the cutover needs no guard to succeed
            while data:
                data = data[os.write(writing, data) :]

    try:
        yield note
    finally:
        note(None)
        os.close(writing)
        os.waitpid(child, 0)


def _last_words(pipe: BinaryIO) -> Changes | None:
    # Returns None if the cutover has ended by itself.
    changes: Changes | None = []
    with suppress(EOFError, pickle.UnpicklingError):
        while changes is not None:
            changes = pickle.load(pipe)
    return changes


def _undo(cells: Destinations, changes: Changes) -> None:
    # The release comes first: after it, no request that is still under way can end the copy.
    lines, obstacle = ["the cutover was killed"], ""
    try:
        obstacle = "" if cells.release() else f"the cutover was complete, or {TAKEN}"
    except redis.RedisError as error:
        lines.append(f"the cell does not say whether another cutover has succeeded: {error}")
    for line in lines + reopen(changes, obstacle):  # the terminal may be gone, so nothing is said before all is done
        feedback.warn(line)
