"""Sorts the files of a directory into logs, also if meta.json or the headers of some files are damaged."""

from collections.abc import Iterator
from contextlib import suppress

import msgspec

from ...spec.limits import SEGMENT_BYTES
from ..aside import log_sets
from ..beginning import Beginning
from ..datadir import FORMAT, DataDirError, Identity, Meta, check_owner, log_headers, read_meta
from ..files import Directory, LostState
from ..names import META, RESERVE
from ..proof import LogFiles, log_files


def known_metas(directory: Directory, identity: Identity | None = None) -> list[Meta]:
    """Return each version of meta.json that can be read, the one in use first. Raises DataDirError without any.

    The last one is made up from `identity`, if that is given. Only meta.json itself can excuse a torn group with a
    crash, so the others say that the replica stopped cleanly.
    """
    metas = []
    for prefix in log_sets(directory):
        with suppress(LostState):
            metas.append(read_meta(directory, prefix + META))
    with suppress(LostState):  # the version before the last change
        metas.append(msgspec.structs.replace(read_meta(directory, RESERVE), clean=True))
    if identity is not None:
        check_owner(directory, identity)
        metas.append(Meta(
            format=FORMAT, **identity._asdict(), disk_id=1, incarnation=0, segment_bytes=SEGMENT_BYTES, fsync="always",
            boots=1, boot_id="", clean=True))
    if not metas:
        raise DataDirError(
            f"{directory.path}: no file says which replica this is: put back a copy of {META}, or give `recover` "
            "--config and --name")
    return metas


def piles(directory: Directory, prefix: str, metas: list[Meta]) -> Iterator[LogFiles]:
    """Yield the files of a set (`aside.py`) for each disk that some of them were written for. Raises DataDirError.

    A file without a sound header may belong to any: its groups have their own checksums.
    """
    names = log_sets(directory)[prefix]
    with suppress(LostState):
        metas = [read_meta(directory, prefix + META), *metas]
    owner = metas[0]
    headers = {name: header for name, header in log_headers(directory) if name in names}
    own = {
        name: header for name, header in headers.items()
        if (header.cell_id, header.replica) == (owner.cell_id, owner.replica_id)}
    if headers and not own:
        raise DataDirError(
            f"{directory.path}: {min(headers)} and {META} belong to different replicas: move the foreign files away")
    sizes = {header.disk_id: header.segment_bytes for header in own.values()}
    for disk_id, size in (sizes or {owner.disk_id: owner.segment_bytes}).items():
        unknown = msgspec.structs.replace(
            owner, disk_id=disk_id, segment_bytes=size, begins=Beginning(), lives=(), clean=True, boots=1)
        meta = next((each for each in metas if (each.disk_id, each.segment_bytes) == (disk_id, size)), unknown)
        mine = [name for name, header in own.items() if header.disk_id == disk_id]
        yield log_files(meta, [*(name for name in names if name not in headers), *mine], prefix)
