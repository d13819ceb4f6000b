"""Trials: settings that are logged with a deadline, at which the master removes them (docs/internals/settings.md).

Until a master can write, the trial lasts. The master ends it with a login of its own (`LOGIN_MASTER`), since the user
who began it may be gone. Only settings that leave nothing behind can be tried: a lower `maxmemory` might evict keys.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from ..host.context import Context
from ..host.settings import TRIAL_GENERATION, TRIAL_UNTIL, TRIED
from ..host.undo import log_time_ms
from ..spec.rights import LOGIN_MASTER, USERS_SETTINGS
from .reply import CommandError
from .users.book import Book
from .users.gate import Gate
from .users.table import UserTable

SECONDS_MAX = 7 * 86_400
CHECK_S = 0.25  # during a trial; any replica may become the master, and the write that ends it may fail


def remove_from_trial(logged: dict[str, str], names: Collection[str] | None = None) -> None:
    """Remove these settings, or all, from the trial among the logged settings. The trial ends with its last one."""
    for key in [key for key in logged if key.startswith(TRIED)]:
        if names is None or key.removeprefix(TRIED) in names:
            del logged[key]
    if not any(key.startswith(TRIED) for key in logged):
        logged.pop(TRIAL_UNTIL, None)
        logged.pop(TRIAL_GENERATION, None)


class Trials:
    """Writes trials into the logged settings, and at the master ends one whose time is up."""

    def __init__(self, context: Context, gate: Gate, table: UserTable) -> None:
        self._context = context
        self._gate = gate
        self._table = table
        self._is_watching = False

    def begin(self, tried: Mapping[str, str], seconds: int, book: Book) -> None:
        """Replace the trial in a table. Without settings or time, this only ends the present one."""
        remove_from_trial(book.settings)
        if tried and seconds:
            book.settings.update({TRIED + name: value for name, value in tried.items()})
            book.settings[TRIAL_UNTIL] = str(self._now_ms() + 1000 * seconds)
            book.settings[TRIAL_GENERATION] = str(self._context.data_dir.meta.generation)

    def follow(self) -> None:
        """Watch the deadline of a trial that the replica has applied."""
        if TRIAL_UNTIL in self._gate.settings() and not self._is_watching:
            self._is_watching = True
            self._context.spawn(self._watch)

    async def _watch(self) -> None:
        while TRIAL_UNTIL in self._gate.settings() and not await self._context.stopping.wait(CHECK_S):
            if self._context.replica.glance().serving and self._is_over(self._gate.settings()):
                with suppress(CommandError):
                    await self._table.store(LOGIN_MASTER, USERS_SETTINGS, self._end_if_over)
        self._is_watching = False

    def _end_if_over(self, book: Book) -> None:
        if self._is_over(book.settings):  # another trial may have come first
            remove_from_trial(book.settings)

    def _is_over(self, logged: Mapping[str, str]) -> bool:
        if TRIAL_UNTIL not in logged:
            return False
        is_inherited = logged[TRIAL_GENERATION] != str(self._context.data_dir.meta.generation)
        return is_inherited or self._now_ms() >= int(logged[TRIAL_UNTIL])

    def _now_ms(self) -> int:
        return log_time_ms(self._context.replica, self._context.runtime.boot_us())
