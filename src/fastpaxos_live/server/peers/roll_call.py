"""Holds the roll call of `peers/roll_call.py` over the peers' sockets."""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import cast

from ...config.cell import CellConfig, cell_terms
from ...disk.datadir import DataDirError, has_entries, read_meta
from ...disk.files import LostState
from ...host.exits import LevelUnsupported
from ...peers.handshake import Greeter
from ...peers.lineage import is_recovered
from ...peers.roll_call import RollCall
from ...spec.levels import LEVEL_MIN
from ..files import ReadOnlyDirectory
from ..loggers import log
from ..sockets import Binding
from ..tls.certificates import Certificates
from .links import HANDSHAKE_S, INQUIRE_MAX_S, Links

POLL_S = 0.02
ANSWER_S = INQUIRE_MAX_S + HANDSHAKE_S  # within which a member that runs has answered, also with an older release
PROGRESS_S = 10.0


def level_to_raise(cell: CellConfig, name: str) -> int:
    """Return the level of that replica's directory if its start needs a roll call, or else 0."""
    me = cell.replica(name)
    try:
        with closing(ReadOnlyDirectory(me.data)) as directory:
            directory.enter(make=False)
            meta = read_meta(directory)
            votes_alone = is_recovered(meta.generation) and not meta.lives
            is_due = meta.cell_id == cell.id and meta.level < LEVEL_MIN and not votes_alone and has_entries(directory)
    except DataDirError, LostState, OSError:
        return 0  # the start names the cause, or rebuilds
    return meta.level if is_due and len(cell.replicas) > 1 else 0


async def call_roll(
    cell: CellConfig,
    name: str,
    level: int,
    secret: bytes | None,
    listen: Binding | tuple[str, int],
    on_wait: Callable[[str], bool],
    certificates: Certificates | None = None,
) -> None:
    """Return when the directory of that level may be raised, or when `on_wait`, which gets the reason, returns False.

    Raises LevelUnsupported if a member runs an older release, and OSError if the address can't be bound.
    """
    loop, me = asyncio.get_running_loop(), cell.replica(name)
    roll = RollCall(cell_terms(cell, secret), me.seat(), [replica.seat() for replica in cell.replicas])
    addresses = {replica.id: replica.peer for replica in cell.replicas}

    def never(*_: object) -> None:
        raise AssertionError("a roll call accepts no connection")

    links = Links(
        loop, cast(Greeter, roll), me.id, addresses, 0, never, never, never, listen=listen, certificates=certificates
    )
    links.start()
    began = loop.time()
    logged_at = began + ANSWER_S - PROGRESS_S
    try:
        while not roll.older and roll.missing() and not (roll.has_majority() and loop.time() >= began + ANSWER_S):
            names = " or ".join(seat.name for seat in roll.missing())
            reason = f"waiting for {names} to run this release, which raises the cell from level {level}"
            if loop.time() >= logged_at + PROGRESS_S:
                logged_at = loop.time()
                log.warning(reason)
            if not on_wait(reason):
                return
            await asyncio.sleep(POLL_S)
    finally:
        await links.close()
    if roll.older:
        raise LevelUnsupported(f"{roll.older}. {me.data} is unchanged, so its earlier release can start again")
    log.info("the next master raises the cell", before=level, to=LEVEL_MIN)
