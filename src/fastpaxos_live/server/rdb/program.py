"""The process that converts a snapshot for SYNC: from standard input, which is a file, to standard output.

It ends with one line on standard error if it fails, and by SIGPIPE if its replica is gone.
"""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

NO_KEYS = "--no-keys"
NICENESS = 10


class _Input:
    """See `disk.files.Readable`."""

    def pread(self, size: int, offset: int) -> bytes:
        return os.pread(sys.stdin.fileno(), size, offset)

    def close(self) -> None:
        pass


def main() -> None:
    """Convert the snapshot."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())  # the threads of a replica block some
    with suppress(OSError):  # the replica comes first, for the processor and for memory
        os.nice(NICENESS)
        Path("/proc/self/oom_score_adj").write_text("1000")
    from ...disk.snapshots import BadSnapshot  # late: the replica imports this module, and must not load numpy
    from .file import Unportable, rdb_of

    try:
        with open(sys.stdout.fileno(), "wb") as output:
            output.writelines(rdb_of(_Input(), with_keys=NO_KEYS not in sys.argv))
    except Unportable as error:
        sys.exit(str(error))
    except (BadSnapshot, OSError) as error:
        sys.exit(f"the snapshot can't be read: {error}")


if __name__ == "__main__":
    main()
