"""Opens the data directory of a stopped replica."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ...config.cell import CellConfig, ReplicaConfig
from ...cores import load_core
from ...disk.datadir import DataDirError, Identity, lock
from ...disk.files import LostState
from ...disk.names import LOCK, META, is_aside, is_data
from ...disk.tools.survey import FoundLog, MakeReplica
from ...server.files import OsDirectory, ReadOnlyDirectory
from ..errors import CommandFailed

IN_USE = "current"  # the name of the log that was not set aside


def log_name(prefix: str) -> str:
    """Return how a user names the log whose files have this prefix."""
    return prefix.removesuffix(".") or IN_USE


def named(logs: list[FoundLog], name: str) -> FoundLog:
    """Return the log that a user names. Raises CommandFailed."""
    for log in logs:
        if log_name(log.prefix) == name.strip().rstrip(".*"):
            return log
    usable = ", ".join(log_name(log.prefix) for log in logs)
    raise CommandFailed(f"there is no log {name!r} that can be used, only {usable}")


def identity_of(cell: CellConfig, replica: ReplicaConfig) -> Identity:
    """Return the owner of that replica's directory."""
    return Identity(cell.id, cell.name, replica.id, replica.name)


def replayer(is_witness: bool) -> MakeReplica:
    """Return what replays the logs of a directory. For a witness it loads no keys, which its machine may not fit."""
    core = load_core("cython")
    return lambda config: core.Replica({**config, "witness": is_witness})


@contextmanager
def opened(path: Path, *, changes: bool = False, make: bool = False) -> Iterator[OsDirectory]:
    """Lock a data directory, which the caller only reads unless it `changes` it; `make` allows an empty or missing one.

    Raises CommandFailed, also for errors of its files within the context.
    """
    directory = OsDirectory(path) if changes else ReadOnlyDirectory(path)
    try:
        directory.enter(make=make)
        is_replicas = any(is_data(name) or is_aside(name) for name in directory.names())
        if not is_replicas and (inside := min(path.glob(f"[!.]*/{META}"), default=None)) is not None:
            raise CommandFailed(f"{path} is no replica's directory: name one of those in it, such as {inside.parent}")
        if changes and (is_replicas or make):
            lock(directory)
        elif changes:
            raise CommandFailed(f"{path}: no file says which replica this is, and it has no log")
        else:
            directory.lock(LOCK)
        yield directory
    except BlockingIOError:
        raise CommandFailed(f"data directory in use: {path}") from None
    except (DataDirError, LostState) as error:
        raise CommandFailed(str(error)) from None
    except OSError as error:
        raise CommandFailed(f"{path}: {error.strerror}") from None
    finally:
        directory.close()
