"""Work that one process does for all that need its result."""

import fcntl
import pickle
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def locked(path):
    """Keep other processes out of their blocks for the same path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{path}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def once_in(directory, name, work):
    """Return the result of `work()`, which only the first caller with that name runs."""
    with locked(path := directory / name):
        if not path.exists():
            path.write_bytes(pickle.dumps(work()))
    return pickle.loads(path.read_bytes())
