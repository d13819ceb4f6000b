"""Makes a replica follow the fsync policy and the batch limits of its cell (docs/internals/settings.md).

Invariants:
 1. While `meta.json` says "always", all groups that were reported durable are synced.
 2. While the applied settings say "always" and `meta.json` may not, no group leaves the core.

A replica is *strict* while `meta.json` says "always". The policy follows the applied table, since an entry that is only
accepted may never be chosen, and finding it would mean searching every batch. Let instance j set "always", and let k be
proposed after j is chosen.

* After a power loss before the replica records "always", or after it records a relaxed policy, it rebuilds, at worst
  without need. At any other step its log is whole.
* A start syncs the log, and records the policy of the replayed table before it writes. The header of the group with k
  has the commit index, so a replica that has acknowledged k never returns to a table before j.
* A lagging follower passes through the old policies, and acknowledges k only after j. A snapshot that skips j has the
  table, and only a start installs it.
* A new or rebuilt member begins with its file's policy. It votes only after it has applied the log.
* On a full disk `meta.json` has a reserve. If it still can't be written, the replica tries again each second. Meanwhile
  it stays strict, or holds its log and counts as stalled.
* The logged policy names its generation, and a restored cell ignores that of another. `recover` begins a generation,
  too, and the log does not show whether a restore came before. So there the stricter of the logged and the configured
  policy holds.
* An embedded log has no table, and keeps the policy of its arguments.

Without a logged policy the files decide, so the handshake compares them. It does not if either side has a logged one.
That is why `config reset fsync` first checks that all replicas have the same file's value.
"""

from collections.abc import Mapping
from math import inf
from typing import Protocol

import msgspec

from ..codec.users import Users
from ..disk.files import PASSING, TRANSIENT
from ..peers.lineage import is_restored
from ..spec.limits import INSTANCE_MAX, USERS_AT
from .context import Context
from .exits import Fatal, reason_of
from .runtime import Task

FSYNC_POLICY, BATCH_BYTES, WINDOW = "fsync", "batch_bytes", "window"
BATCH_REQUESTS = "batch_requests"
TRIED = "trial:"  # before the name of a setting that holds for the time of a trial
TRIAL_UNTIL = "trial_until"  # the log time (ms) from which on the master ends the trial
TRIAL_GENERATION = "trial_generation"  # of the cell, when the trial began
FSYNC_GENERATION = "fsync_generation"  # of the cell, when its policy was logged
ALWAYS, NEVER = "always", "never"
POLL_S = 0.002  # while the writer syncs
RETRY_S = 1.0  # after a lack of space or threads


class LogWriter(Protocol):
    """The part of a driver that writes the log."""

    def choose_fsync(self, policy: str) -> None:
        """Sync all groups that are written, and write all further ones under this policy."""

    def has_fsync(self) -> bool:
        """Return whether that sync has succeeded."""

    def synced_position(self) -> int:
        """Return the log position up to which this writer's finished syncs reach; 0: there was none."""


def settings_in(users: Users) -> dict[str, str]:
    """Return the logged settings in a table of users."""
    rest = users.rest
    parts = msgspec.msgpack.decode(rest, type=list[msgspec.Raw]) if rest else []
    return msgspec.msgpack.decode(parts[2], type=dict[str, str]) if len(parts) > 2 else {}


def tried_in(logged: Mapping[str, str], generation: int) -> dict[str, str]:
    """Return the settings of the trial in force. A restored or recovered cell ignores the trial of its source."""
    if logged.get(TRIAL_GENERATION) != str(generation):
        return {}
    return {name.removeprefix(TRIED): value for name, value in logged.items() if name.startswith(TRIED)}


def logged_fsync(logged: Mapping[str, str], configured: str, generation: int) -> str | None:
    """Return the policy of a cell in this generation; None if the configured one holds.

    A backup must not bring its policy into another cell. A recovered cell may have been restored before, or not.
    """
    policy = logged.get(FSYNC_POLICY)
    if policy is None or logged.get(FSYNC_GENERATION) == str(generation):
        return policy
    return None if is_restored(generation) else min(policy, configured, key=unsynced_ms)


def unsynced_ms(policy: str) -> float:
    """Return for how long a policy may leave an acknowledged write unsynced."""
    return 0 if policy == ALWAYS else float(policy.partition(":")[2] or inf)


class LogTuning:
    """Applies the logged settings in one process. Its driver calls `follow` whenever the table of users has changed."""

    def __init__(
        self, context: Context, writer: LogWriter, fsync: str, batch_bytes: int, window: int, batch_requests: int = 0
    ) -> None:
        """Take the settings of a replica that has replayed its log. The last four are the configured ones."""
        self._context, self._replica, self._writer = context, context.replica, writer
        self._configured = fsync
        self._recovered: int = self._replica.status()["log_position"]  # the start has synced the log up to here
        self._limits = {BATCH_BYTES: batch_bytes, WINDOW: window, BATCH_REQUESTS: batch_requests}
        self.task: Task | None = None  # while the policy changes
        self._read(self._replica.get(b"users", USERS_AT) or b"")
        self.in_force = self._wanted  # the start records it
        self._is_unsure = False  # the writer or `meta.json` may have another policy than that
        if self.in_force != fsync:
            writer.choose_fsync(self.in_force)
        self._allow_writes()

    @property
    def generation(self) -> int:
        """That of the cell. A blank disk has adopted it before it applies anything."""
        return self._context.data_dir.meta.generation

    def synced_position(self) -> int:
        """Return the position up to which the log is synced."""
        return max(self._recovered, self._writer.synced_position())

    def follow(self) -> None:
        """Take the settings that the replica has applied."""
        if self._replica.users_revision() <= self._revision or self._context.stopping.is_set:
            return
        self._read(self._replica.users())
        self._allow_writes()
        self._context.touch()
        if self._wanted != self.in_force and self.task is None:
            self.task = self._context.spawn(self._change)

    def _read(self, table: bytes) -> None:
        users = Users(table, 0, self._replica.rule_places)
        logged, self._revision = settings_in(users), users.revision
        tried = tried_in(logged, self.generation)
        policy = tried.get(FSYNC_POLICY) or logged_fsync(logged, self._configured, self.generation)
        self._wanted, self.is_fsync_logged = policy or self._configured, policy is not None
        self._replica.relax_syncs(self._wanted != ALWAYS)
        self._replica.limit_batches(*(int((logged | tried).get(name, own)) for name, own in self._limits.items()))

    def _allow_writes(self) -> None:
        if self._wanted != ALWAYS:
            self._replica.hold_log_after(self._revision)
        elif self.in_force == ALWAYS and not self._is_unsure:
            self._replica.hold_log_after(INSTANCE_MAX)

    async def _change(self) -> None:
        context = self._context
        while (self._is_unsure or self._wanted != self.in_force) and not context.stopping.is_set:
            policy, self._is_unsure = self._wanted, True
            steps = (self._switch, self._record) if policy == ALWAYS else (self._record, self._switch)
            if await steps[0](policy) and await steps[1](policy):
                context.log.info("the fsync policy has changed", before=self.in_force, now=policy)
                self.in_force, self._is_unsure = policy, False
                self._allow_writes()
                context.touch()
        self.task = None

    async def _switch(self, policy: str) -> bool:
        self._writer.choose_fsync(policy)
        while not self._writer.has_fsync():
            if await self._context.stopping.wait(POLL_S):
                return False
        return True

    async def _record(self, policy: str) -> bool:
        context = self._context
        try:
            await context.run(context.data_dir.record_fsync, policy)
        except OSError as error:
            if error.errno not in PASSING | TRANSIENT:
                context.fail(Fatal(f"the fsync policy can't be written: {reason_of(error)}"))
            else:
                context.log.warning("the fsync policy can't be written yet", reason=reason_of(error))
            await context.stopping.wait(RETRY_S)
            return False
        return True
