"""Brings slots where a plan wants them, one move at a time. The cells drive each move: this only asks and waits."""

import sys
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import islice

import redis
from rich.filesize import decimal

from ...host.cluster.calls import Pull, Refusal, View
from ...host.cluster.plans import Transfer, claims
from ...host.cluster.slots import Slots, count, each, runs, slots_text
from ...host.cluster.source import TOO_BUSY, TOO_SLOW
from ...host.cluster.target import RUNS_MAX
from ...host.settings import FSYNC_POLICY, unsynced_ms
from ...spec.cluster import PHASE_IDLE, PHASE_LOADING, PHASE_READY, PHASE_SWEEPING, SLOTS_OF_CLUSTER
from .. import feedback
from ..errors import CommandFailed
from ..health.settings import record_in
from ..words import counted, counted_slots, size_text
from .cells import PATIENCE_S, PAUSE_S, Cluster, Remote
from .joining import equip
from .shared import check_equal

MOVE_BYTES = 256 << 20  # of the store in one move, by the average slot: a few seconds, which a failure would waste
RETRY_S_MAX = 2.0
NO_EVICTION = "noeviction"
_STALLED_S = 1.0  # only then is a full disk blamed: its log may have room for the rest of the move

Plan = Callable[[dict[int, Slots]], list[Transfer]]
"""Returns the moves that are left, given the slots of each cell."""


def planned(cluster: Cluster, plan: Plan) -> list[Transfer]:
    return plan({id: claims(cell.view) for id, cell in cluster.cells.items()})


def estimate(source: View, slots: Slots) -> tuple[int, int]:
    """Return about how many keys and bytes these slots of a cell have."""
    own = count(claims(source)) if source.map else SLOTS_OF_CLUSTER  # in a dry run, the first cell has no map yet
    share = count(slots) / max(own, count(slots))
    return round(share * source.keys), round(share * source.memory)


def described(cluster: Cluster, transfer: Transfer) -> str:
    source, target = cluster.cells[transfer.source], cluster.cells[transfer.target]
    return f"{counted_slots(count(transfer.slots))} ({slots_text(transfer.slots, 4)}) from {source} to {target}"


def forecast(cluster: Cluster, transfer: Transfer) -> str:
    """Return the description with an estimate of its size."""
    keys, size = estimate(cluster.cells[transfer.source].view, transfer.slots)
    about = f", about {counted(keys, 'key')} and {decimal(size)} if all slots are alike"
    return described(cluster, transfer) + about * bool(keys)


def _arrived(target: View, slots: Slots) -> Slots:
    return runs({*each(slots)} & {*each(claims(target))})


def _check_disk(cell: Remote) -> None:
    if cell.view.is_disk_full:
        raise Refusal(f"TRYAGAIN a disk of {cell} is full")


def _policy_of(cell: Remote) -> str:
    try:
        return str(cell.ask("INFO", "memory").get("maxmemory_policy", NO_EVICTION))
    except redis.RedisError as error:
        raise CommandFailed(f"{cell}: {error}") from None


class Mover:
    """Its methods raise CommandFailed."""

    def __init__(self, cluster: Cluster, plan: Plan, patience_s: float, say: Callable[[str], None]) -> None:
        self._cluster, self._plan, self._patience_s, self._say = cluster, plan, patience_s, say
        self._most = sys.maxsize  # slots in the next move; it is halved while they are too busy
        self._reason = ""  # why the last attempt failed
        self.done: list[Transfer] = []

    def prepare(self, *, is_dry: bool, is_forced: bool) -> None:
        """Check the whole plan before its first move, and equip the cells that get their first slots."""
        cells, transfers = self._cluster.cells, planned(self._cluster, self._plan)
        if not transfers:
            return
        model, targets = cells[transfers[0].source], [cells[id] for id in sorted({one.target for one in transfers})]
        for id in sorted({id for one in transfers for id in (one.source, one.target)} - {model.id}):
            if claims(cells[id].view):
                check_equal(model, cells[id])
        for target in () if is_forced else targets:
            self._check_room(target, target if claims(target.view) else model)
        for target in targets:
            if not claims(target.view):
                equip(target, model, self._say, is_dry=is_dry)
            sources = [cells[one.source] for one in transfers if one.target == target.id]
            self._check_fsync(target, sources, is_dry, is_forced)

    def _check_fsync(self, target: Remote, sources: list[Remote], is_dry: bool, is_forced: bool) -> None:
        infos = {source: source.info() for source in dict.fromkeys(sources)}
        strictest = min(infos, key=lambda source: unsynced_ms(infos[source][FSYNC_POLICY]))
        if is_dry and not claims(target.view) and FSYNC_POLICY in record_in(infos[strictest], "settings_of_cell"):
            return  # `equip` would copy that policy
        wanted = infos[strictest][FSYNC_POLICY]
        policy = target.info()[FSYNC_POLICY]
        if unsynced_ms(policy) <= unsynced_ms(wanted):
            return
        risk = (
            f"{target} has fsync = {policy}, and {strictest} has {wanted}, so the keys that move could lose more "
            "writes in a power loss")
        if not is_forced:
            tighten = f"fastpaxos-live config set {min(target.addresses)} fsync={wanted} --one-cell"
            raise CommandFailed(risk, f"Tighten the policy with `{tighten}`, or add --force.")
        self._say(f"warning: {risk}")

    def _need(self, target: Remote) -> int:
        # Returns about how much memory its store takes at the end.
        cells = self._cluster.cells
        arriving = (one for one in planned(self._cluster, self._plan) if one.target == target.id)
        return target.view.memory + sum(estimate(cells[one.source].view, one.slots)[1] for one in arriving)

    def _check_room(self, target: Remote, with_policy: Remote) -> None:
        # The cell itself gives up a move only at its limit, where its own clients get errors, too.
        if not 0 < target.view.memory_max < self._need(target):
            return
        for cell in self._cluster.cells.values():  # during a move two cells count the same keys
            with suppress(Refusal):
                self._await_idle(cell)
        if (need := self._need(target)) <= (limit := target.view.memory_max):
            return
        lack = f"{target} would need about {size_text(need)}, and has a memory limit of {size_text(limit)}"
        if (policy := _policy_of(with_policy)) == NO_EVICTION:
            raise CommandFailed(
                f"the slots don't fit: {lack}",
                "Raise its `maxmemory`, or add a cell. If these slots are smaller than the average, add --force.")
        self._say(f"{lack}: it will evict keys to make room ({policy})")

    def run(self) -> None:
        """Move slots until the plan has no more."""
        until, pause_s = time.monotonic() + self._patience_s, PAUSE_S
        with feedback.progress() as bar:
            total = sum(count(one.slots) for one in planned(self._cluster, self._plan))
            self._task = bar.add_task("moving slots", total=total)
            while transfers := planned(self._cluster, self._plan):
                transfer = self._first_part(transfers[0])
                check_equal(self._cluster.cells[transfer.source], self._cluster.cells[transfer.target])
                if self._attempt(transfer, bar):
                    until, pause_s, self._most = time.monotonic() + self._patience_s, PAUSE_S, 2 * self._most
                elif time.monotonic() > until:
                    raise CommandFailed(f"can't move {described(self._cluster, transfer)}: {self._reason}")
                else:
                    time.sleep(pause_s := min(2 * pause_s, RETRY_S_MAX))
                self._cluster.settle()

    def _first_part(self, transfer: Transfer) -> Transfer:
        _, size = estimate(self._cluster.cells[transfer.source].view, transfer.slots)
        # A cache can't evict keys while they arrive: it would give up all its own ones, and still fail.
        room = min(MOVE_BYTES, self._cluster.cells[transfer.target].view.memory_max // 2 or MOVE_BYTES)
        most = min(self._most, max(count(transfer.slots) * room // max(size, 1), 1))
        return transfer._replace(slots=runs(islice(each(transfer.slots), min(most, count(transfer.slots))))[:RUNS_MAX])

    def _attempt(self, transfer: Transfer, bar: feedback.Bar) -> bool:
        # Returns whether the target has got slots.
        source, target = self._cluster.cells[transfer.source], self._cluster.cells[transfer.target]
        before = sum(count(one.slots) for one in self.done)
        try:
            for cell in source, target:
                self._await_idle(cell)
            if slots := _arrived(target.view, transfer.slots):  # an earlier command has begun their move
                self._note_done(transfer._replace(slots=slots), 0)
                return True
            keys, _ = estimate(source.view, transfer.slots)  # until now it may have counted those that it gave away
            opened = target.call(Pull(target.id, transfer.slots)).progress
            last, last_at = opened, time.monotonic()
            while (view := target.look()).phase in (PHASE_LOADING, PHASE_READY):
                if view.progress != last:
                    last, last_at = view.progress, time.monotonic()
                if view.phase == PHASE_READY:
                    source.look()  # it alone can decide, so its silence is the failure
                if (stalled_s := time.monotonic() - last_at) > _STALLED_S:
                    _check_disk(target)
                    _check_disk(source)
                if stalled_s > max(self._patience_s, PATIENCE_S):
                    raise Refusal(f"TRYAGAIN the move makes no progress: {view.silent.get(source.id, 'see the logs')}")
                share = min(view.progress.keys / max(keys, 1), 1) if view.progress else 0
                bar.update(self._task, completed=before + share * count(transfer.slots))
                time.sleep(PAUSE_S / 2)
            own = view.progress if opened and view.progress and view.progress.move == opened.move else None
            if _arrived(view, transfer.slots) == transfer.slots:
                self._note_done(transfer, own.bytes if own and own.keys else 0)
                return True
            raise Refusal(own and own.error or "TRYAGAIN the target's master has changed")
        except Refusal as refusal:
            self._note(transfer, refusal)
        except CommandFailed as error:
            raise CommandFailed(
                f"can't move {described(self._cluster, transfer)}: {error}",
                "If that move has begun, the cells may still end it. Run the command again once both answer.") from None
        return False

    def _note_done(self, transfer: Transfer, size: int) -> None:
        self.done.append(transfer)
        self._say(f"moved {described(self._cluster, transfer)}" + f", {decimal(size)} of data" * bool(size))

    def _await_idle(self, cell: Remote) -> None:
        last, until = None, time.monotonic() + self._patience_s
        while (view := cell.look()).phase != PHASE_IDLE and not view.is_disk_full:
            # While a cell deletes the keys of others, their number is its progress.
            if (now := (view.phase, view.progress, view.phase == PHASE_SWEEPING and view.keys)) != last:
                last, until = now, time.monotonic() + self._patience_s
            elif time.monotonic() > until:
                raise Refusal(f"TRYAGAIN {cell} is still busy with an earlier move")
            time.sleep(PAUSE_S)
        _check_disk(cell)

    def _note(self, transfer: Transfer, refusal: Refusal) -> None:
        is_too_much = str(refusal) in (TOO_BUSY, TOO_SLOW) and count(transfer.slots) > 1
        if is_too_much:
            self._most = count(transfer.slots) // 2
        elif str(refusal) == TOO_BUSY:
            raise CommandFailed(
                f"can't move {described(self._cluster, transfer)}: {refusal.reason}",
                "Pause the clients that write to it, above all to its large values, and run the command again.")
        elif not refusal.is_transient:
            raise CommandFailed(f"can't move {described(self._cluster, transfer)}: {refusal.reason}")
        if refusal.reason != self._reason:
            way = f"from {self._cluster.cells[transfer.source]} to {self._cluster.cells[transfer.target]}"
            feedback.warn(f"trying again {way}{' with fewer slots' * is_too_much}: {refusal.reason}")
        self._reason = refusal.reason
