"""A benchmark in a cell that is not its own stays below a prefix, and needs an option for all that may do harm."""

import secrets
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any

from fastpaxos_live.client.login import Login
from fastpaxos_live.client.routing import shards_of
from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.host.settings import unsynced_ms
from fastpaxos_live.ops.cluster.survey import databases_of
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.health.settings import record_in
from fastpaxos_live.ops.remote.query import fetch, members_of
from fastpaxos_live.ops.settings import rows_of
from fastpaxos_live.text import escape, parse_address

from ..load.errors import LoadError
from ..load.redis_benchmark import SetupError
from .policies import MARKED, fsync_of, policy_of
from .swept import SweptCell

PREFIX = "fastpaxos-bench:"
SCAN_COUNT = 1000
LEFTOVER_PAGES = 20  # of a scan; they are a fair sample of a larger cell
LEFTOVERS_MAX = 5
WATCH_S = 0.5  # for writes to a cell without keys


@dataclass(frozen=True)
class Visit:
    """A running cell, and what its operator allows if it has data."""

    addresses: str
    login: Login
    arguments: str = ""  # with which other commands reach it
    allows_settings: bool = False
    allows_relaxed_fsync: bool = False
    allows_unconfined: bool = False


class RunningCell(SweptCell):
    """Somebody's cell. All keys below `prefix` are removed when the stack ends."""

    def __init__(self, stack: ExitStack, visit: Visit, say: Callable[[str], None]) -> None:
        """`say` gets lines for the user."""
        super().__init__(stack, visit.addresses, visit.login)
        self._visit = visit
        self._stack = stack
        self._say = say
        info = self.first_info
        self.keys = sum(int(database["keys"]) for database in databases_of(info))
        self.use = f"has {self.keys:,} key{'s' * (self.keys != 1)}" if self.keys else self._other_use()
        self.settings = self.at_master("reading the settings", self._settings)
        self.prefix = self.at_master("reading the slots", self._fresh_prefix)

    def _other_use(self) -> str:
        # A queue that its workers have drained has no keys, and is in use all the same.
        time.sleep(WATCH_S)
        infos = [info for info in self._asker.ask_all(members_of(self.first_info)) if info]
        if any(info["blocked_clients"] for info in infos):
            return "has clients that wait for keys"
        master = next((info for info in infos if info["run_id"] == self.first_info["run_id"]), self.first_info)
        return "gets writes" * (master["operations_applied"] != self.first_info["operations_applied"])

    def _leftovers(self) -> str:
        master: Any = self.master
        cursor, prefixes = 0, set()
        for _ in range(LEFTOVER_PAGES):
            cursor, keys = self.at_master("looking at the keys", partial(master.scan, cursor, f"{PREFIX}*", SCAN_COUNT))
            prefixes |= {PREFIX + escape(key.split(b":")[1][:40]) + ":" for key in keys}
            if not cursor:
                break
        named = " or ".join(sorted(prefixes)[:LEFTOVERS_MAX])
        return named and f"keys that begin with {named} are another sweep's; if that was killed, you can delete them"

    def _settings(self) -> dict[str, str]:
        master: Any = self.master
        found = {row.name: row.value for row in rows_of(master.execute_command("FPL.CONFIG", "GET"))}
        return found | master.config_get("io-threads") | master.config_get("sync-mark")

    def _fresh_prefix(self) -> str:
        name = secrets.token_hex(6)
        if "cluster_id" not in self.first_info:
            return f"{PREFIX}{name}:"
        master: Any = self.master
        master.set_response_callback("CLUSTER", lambda reply, **_: reply.decode(errors="replace"))
        slots = [
            run for one in shards_of(master.execute_command("CLUSTER", "NODES")) if one.is_source for run in one.slots
        ]
        if not slots:
            raise SetupError("this cell of the cluster has no slots, so it takes no writes")
        tags = (f"{{{name}-{number}}}" for number in count())  # one tag keeps all keys in this cell
        return PREFIX + next(tag for tag in tags if any(a <= key_slot(tag.encode()) <= b for a, b in slots)) + ":"

    def core(self) -> str:
        """Return which core the master runs; only the compiled one counts the stages of its loop."""
        with suppress(CommandFailed):
            if "stages_ns" not in fetch(parse_address(self.admin), "/profile", login=self.login):
                return "reference"
        return "compiled"

    def is_relaxed(self, policy: str) -> bool:
        """Return whether a policy may lose more than the cell's."""
        own = self.settings["fsync"]
        if policy_of(own, self.settings["sync-mark"]) == MARKED:
            return policy != MARKED
        return unsynced_ms(str(fsync_of(policy))) > unsynced_ms(own)

    def may_relax(self) -> bool:
        """Return whether such a policy may be tried."""
        return not self.use or self._visit.allows_relaxed_fsync

    def begin(
        self,
        changes_settings: bool,
        policies: Iterable[str],
        unconfined: Iterable[str],
        inflating: Iterable[str] = (),
        has_prefix: bool = True,
    ) -> None:
        """Raise LoadError unless all that the benchmark will do is allowed. From now on it may write."""
        visit, info = self._visit, self.first_info
        if (tried := record_in(info, "settings_of_trial")) and (changes_settings or policies):
            raise SetupError(
                f"the cell has a trial of {', '.join(tried)}, perhaps of another sweep: wait for its end, or end it "
                "with `fastpaxos-live config set --trial 0`"
            )
        needs = []
        if changes_settings and not visit.allows_settings:
            needs.append("--allow-settings, since all its clients get the settings that are tried, the slow ones too")
        if (relaxed := list(filter(self.is_relaxed, policies))) and not visit.allows_relaxed_fsync:
            needs.append(f"--allow-relaxed-fsync, since under {' and '.join(relaxed)} it can lose their writes")
        if (commands := list(unconfined)) and not visit.allows_unconfined:
            needs.append(f"--allow-unconfined, since no prefix keeps {', '.join(commands)} from other keys")
        elif (commands := list(inflating)) and not visit.allows_unconfined:
            needs.append(f"--allow-unconfined, since {', '.join(commands)} can fill the memory between two checks")
        if leftovers := self._leftovers():
            self._say(leftovers)
        if needs and self.use:
            raise SetupError(f"the cell {self.use}, so this needs {'; '.join(needs)}")
        if not has_prefix:
            self._say("the keys that the program writes stay in the cell")
            return
        self._say(f"the keys of this run begin with {self.prefix} and are removed at its end")
        self._stack.callback(self._clean_up)

    def _clean_up(self) -> None:
        self.close_load()
        self.end_trial()
        try:
            while self.at_master("removing the keys", self._remove_keys):  # a write may have been under way
                pass
        except LoadError as error:
            self._say(f"the keys that begin with {self.prefix} may be left: {error}")

    def _remove_keys(self) -> int:
        master: Any = self.master
        removed, cursor, pages = 0, None, 0
        while cursor != 0:
            cursor, keys = master.scan(cursor or 0, f"{self.prefix}*", SCAN_COUNT)
            removed += master.unlink(*keys) if keys else 0
            pages += 1
            if pages % 2000 == 0:
                self._say(f"removing the keys: {pages * SCAN_COUNT:,} of the cell's have been looked at")
        return removed
