"""What the kernel may refuse a replica at its start, and the line that says so."""

import errno
import os
from contextlib import ExitStack

FILES_MIN = 16  # that a start must be able to open. With too few for its loop, libuv aborts without a word

THREADS = (
    "the system refuses another thread: raise the limit on processes (`ulimit -u`, TasksMax=, pids.max), or that on "
    "address space (`ulimit -v`)"
)
MEMORY = "the system refuses more memory: raise the limit (`ulimit -v`), or free some"
FILES = "the system refuses more open files: raise the limit (`ulimit -n`, LimitNOFILE=)"
_BY_ERRNO = {
    errno.EAGAIN: THREADS,  # of pthread_create and fork
    errno.ENOMEM: MEMORY,
    errno.EMFILE: FILES,
    errno.ENFILE: "the system refuses more open files: raise `sysctl fs.file-max`",
}


def shortage_of(error: object) -> str:
    """Return the line for an error that a lack of threads, memory or files has caused, else ""."""
    if isinstance(error, MemoryError):
        return MEMORY
    if isinstance(error, RuntimeError) and str(error) == "can't start new thread":  # Python has no errno for it
        return THREADS
    if isinstance(error, OSError):
        return _BY_ERRNO.get(error.errno or 0, "")
    return shortage_of(error.__context__) if isinstance(error, RuntimeError) else ""  # the loop can't even be closed


def try_files() -> None:
    """Raise OSError unless the process can open FILES_MIN more files."""
    with ExitStack() as stack:
        for _ in range(FILES_MIN // 2):
            for file in os.pipe():
                stack.callback(os.close, file)
