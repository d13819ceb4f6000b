"""The state of a stopped replica at an earlier moment."""

from pathlib import Path

from ...cores import load_core
from ...disk.tools.replay import Moment, PointInTime, TooEarly, replay_until
from .. import feedback
from ..errors import CommandFailed
from ..words import time_text
from .directories import opened


def state_at(directory: Path, until: Moment) -> PointInTime:
    """Return the state of a replica at that moment. Raises CommandFailed."""
    core = load_core("cython")
    with opened(directory) as files, feedback.progress() as bar:
        task = bar.add_task("the log", total=None)
        try:
            return replay_until(
                files, core.Replica, core.LogMember, until,
                lambda done, end: bar.update(task, completed=done, total=end))
        except TooEarly as error:
            raise CommandFailed(
                f"the oldest state that {directory} leads to is that after instance {error.oldest.instance}, at "
                f"{time_text(error.oldest.time_ms)}; `[limits] undo_s` and `retention_s` set the retention") from None
