"""What an embedded log does about the findings of the watch over the files and of the scrubber (healing.py).

Only the program can take a snapshot. So damage is healed if the snapshots at hand replace it. Otherwise the member
ends, while its program still has the state in memory, and its next start rebuilds it from the others.
"""

from collections.abc import Callable

from ..disk.scrub import Damaged, Lost
from .context import Context
from .exits import MustRebuild
from .healing import Cure, FileWatch, Healer
from .health import Health


def _explain(context: Context, what: str) -> str:
    sequel = "no other member has the values: save the state that this program has in memory"
    if context.peers:
        sequel = "start it again with an empty state, and it gets what it lacks from the others"
    return f"data directory {context.data_dir.directory.path}: {what}; {sequel}"


class BareHealer(Healer):
    """Heals damage with the snapshots at hand, or ends the member."""

    def __init__(self, context: Context, health: Health, cure: Cure, on_state_lost: Callable[[str], None]) -> None:
        super().__init__(context, health, cure)
        self._on_state_lost = on_state_lost

    def _announce(self, damage: Damaged) -> None:
        self._context.log.error("a file is damaged", place=str(damage))

    async def _heal(self, damage: Damaged) -> bool | None:
        try:
            if await self._cure.replace(damage):
                return True
        except OSError, MemoryError:
            return None  # a lack of resources, which the next attempt may not meet
        if isinstance(damage, Lost):  # a start sees that by itself, and keeps a copy that has all
            self._context.fail(MustRebuild(_explain(self._context, str(damage))))
        else:  # a start may read from the page cache, and miss it
            self._on_state_lost(_explain(self._context, f"{damage} is damaged"))
        return False


class BareWatch(FileWatch):
    """Ends the member as soon as its values may go to a file that no start would find."""

    _is_refusing = False

    async def _refuse_entries(self, failure: str) -> None:
        if not self._is_refusing:
            self._note_refusing(True)
            self._context.log.error("values wait", reason=failure)

    def _note_refusing(self, is_refusing: bool) -> None:
        self._is_refusing = is_refusing
        self._replica.note_unlinked(is_refusing)
        self._context.touch()

    async def _react(self, failure: str, *, is_open_lost: bool) -> None:
        if failure or is_open_lost:
            self._context.fail(MustRebuild(_explain(self._context, failure or str(self._healer.damage))))
        elif self._is_refusing:
            self._note_refusing(False)
            self._context.log.info("the files can be checked again")
