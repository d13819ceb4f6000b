"""A replica that has lost data (PML 5.1): the notes with which its peers detect that, and its rebuild."""

from contextlib import suppress
from typing import Any

from ..disk.datadir import DataDir
from ..peers.notes import Note, Notes, Past
from .context import Context
from .exits import reason_of
from .origin import LastWrite, origin_of

REBUILDS = "this replica rebuilds from its peers, and does not vote until it has caught up"


def load_notes(context: Context, *, was_used: bool = False) -> Notes:
    """Return the notes with which a process begins, after the replay of its log."""
    data_dir, replica = context.data_dir, context.replica
    known = data_dir.notes()
    if known is None:
        context.log.warning("the notes about the peers' disks are damaged, and were discarded")
    notes = tuple((peer, Note(*note)) for peer, note in (known or {}).items())
    past = Past(data_dir.meta.generation, data_dir.runs(replica.highest()), context.runtime.random_id(), notes)
    data_dir.note_origin(origin := origin_of(data_dir.meta, replica.highest() > 0))
    return Notes(
        data_dir.meta.disk_id, past._replace(origin=origin), replica, data_dir.adopt, was_used=was_used,
        founding=context.roster.founding, written_ms=LastWrite(replica).wall_ms, keep_origin=data_dir.note_origin,
        epoch=context.roster.restored_epoch)


async def keep_notes(context: Context, notes: Notes) -> None:
    """Write the notes now and then if they have changed, and when the host stops."""
    kept, is_last, has_failed = None, False, False
    while not is_last:
        is_last = await context.stopping.wait(context.limits.notes_s)
        past = notes.past()._replace(written_ms=0, epoch=0)
        if past == kept:
            continue
        try:
            await context.run(context.data_dir.keep_notes, past.generation, dict(past.notes))
            has_failed = False
        except OSError as error:  # such as a full disk: older notes are better than none
            if not has_failed:
                context.log.warning("the notes about the peers' disks can't be written", reason=reason_of(error))
            has_failed = True
        kept = past


def log_if_rebuilding(data_dir: DataDir, log: Any, is_learner: bool = False) -> None:
    """Log why this start begins a rebuild, if it does."""
    if is_learner:
        log.info("this replica is a learner: it copies the data from its peers, and does not vote")
    elif data_dir.lost:
        log.warning(f"{REBUILDS}; to create a new cell, start all replicas as new", reason=data_dir.lost)


async def _finds_data(context: Context) -> bool:
    # Waits until a replica that was started as new has founded its cell (False), or has met a peer with data.
    while context.replica.incarnation() == 1:
        if context.replica.highest() or await context.stopping.wait(context.limits.vote_check_s):
            return False
    context.log.warning(REBUILDS, reason="its data directory is new, and the cell has data")
    with suppress(OSError):  # the log says so, too
        await context.run(context.data_dir.mark_nonvoting)
    return True


async def watch_rebuild(context: Context) -> None:
    """Log the progress of a non-voting replica, and record in its directory when it votes again."""
    if context.data_dir.meta.incarnation and not await _finds_data(context):
        return
    logged_at, was_learner = context.now(), (me := context.roster.me) is not None and not me.is_voter
    while not context.replica.is_back():
        if await context.stopping.wait(context.limits.vote_check_s):
            return
        if (me := context.roster.me) is not None and not me.is_voter:
            was_learner = True  # that may last; `server/peers/joining.py` shows its progress
        elif context.now() - logged_at >= context.limits.progress_s:
            logged_at = context.now()
            context.log.info("rebuilding from the peers", instance=context.replica.highest())
    try:
        await context.run(context.data_dir.mark_voting)
    except OSError as error:
        context.log.warning("meta.json can't be written", reason=reason_of(error))
    else:
        context.log.info("this replica votes now" if was_learner else "this replica votes again")
