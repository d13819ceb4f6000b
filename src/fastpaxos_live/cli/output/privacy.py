"""Keeps a cell's data from other users when a command prints it into a file."""

import os
import stat
import sys
from contextlib import suppress


def make_output_private() -> None:
    """If the shell has just made a file for standard output, let only its owner read it, as with our own files."""
    with suppress(OSError, ValueError):  # a file of another owner, or on a file system without modes, stays as it is
        status = os.fstat(descriptor := sys.stdout.fileno())
        if stat.S_ISREG(status.st_mode) and not status.st_size and status.st_uid == os.geteuid():
            os.fchmod(descriptor, status.st_mode & stat.S_IRWXU)
