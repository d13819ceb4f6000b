"""The replicated log for your own program (PML figure 2): docs/develop/embedding.md."""

from ..disk.datadir import DataDirError
from ..disk.files import LostState
from ..host.exits import Fatal, LevelUnsupported, MustRebuild, Outnumbered, Removed
from ..host.member_changes import Refused
from .errors import Busy, Ended, Fenced, Skipped, WrongState
from .log import Log, Status
from .snapshots import Snapshot

__all__ = [
    "Busy", "DataDirError", "Ended", "Fatal", "Fenced", "LevelUnsupported", "Log", "LostState", "MustRebuild",
    "Outnumbered", "Refused", "Removed", "Skipped", "Snapshot", "Status", "WrongState",
]  # fmt: skip
