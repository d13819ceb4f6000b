"""Durable writes of files outside of data directories. All functions raise OSError."""

import os
from collections.abc import Iterable
from errno import EEXIST, ENOSYS, EOPNOTSUPP, EPERM
from pathlib import Path
from secrets import token_hex

PRIVATE = 0o600


def write_file(
    path: Path,
    parts: Iterable[bytes],
    mode: int | None = PRIVATE,
    *,
    owner: tuple[int, int] | None = None,
    may_replace: bool = True,
    draft_name: str = "",
) -> None:
    """Write a file whole or not at all. Raises FileExistsError if there is one that it may not replace.

    Without a `mode`, the umask decides. `owner` is a user and a group. Until it is whole, the file has `draft_name`,
    by which a caller can identify what a crash has left.
    """
    draft = path.with_name(draft_name or f".{path.name}.{token_hex(4)}")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else PRIVATE)
    try:
        if owner is not None:
            os.fchown(descriptor, *owner)
        if mode is not None and mode != PRIVATE:  # some file systems refuse any change of a mode
            os.fchmod(descriptor, mode)
        write_through(descriptor, parts)
        (os.replace if may_replace else name_file)(draft, path)
    finally:
        os.close(descriptor)
        draft.unlink(missing_ok=True)
        sync(path.parent)  # also if another process was first, since the caller then relies on that one's file


def write_through(descriptor: int, parts: Iterable[bytes]) -> None:
    """Write to an open file, and sync it."""
    with open(descriptor, "wb", closefd=False) as file:
        file.writelines(parts)
    os.fsync(descriptor)


def name_file(file: Path, path: Path) -> None:
    """Give a complete file its name. Raises FileExistsError if another file has it."""
    try:
        os.link(file, path)
    except OSError as error:
        if error.errno not in (EPERM, EOPNOTSUPP, ENOSYS):  # there are no hard links on some file systems
            raise
        if os.path.lexists(path):
            raise FileExistsError(EEXIST, os.strerror(EEXIST), str(path)) from None
        file.rename(path)


def sync(directory: Path) -> None:
    """Make created and renamed files of the directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
