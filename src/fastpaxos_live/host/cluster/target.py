"""The target of a move, which drives it, and the sweep that follows at either cell.

The two cells may have different clock offsets. So the target shifts the log times in each chunk by their difference,
and writes travel with their wall time. A new offset ends the source's stream, and has no effect at a target that is
loading.

The target adds each piece of a collection to its key at once, since its own snapshots must contain a half-loaded one.
While it loads, it removes expired keys and fields only up to the time of the last write that it has replayed, since a
later one may renew them. The fields of its own hashes are exempt. It evicts no foreign key. A new master cancels the
stream of a move that it abandons.

Each part raises the target's stamp to the source's, and a moved key gets a new version. The old one can't stay: the
compiled snapshot takes an entry with a low version for one that was there when it began. A restore raises the stamp by
its time, and moves pass that on. So they also pass on the epoch, and the next restore adds only the difference.

The wait for the source's log time takes at most two seconds, even if the source's clock has jumped since. Meanwhile the
target holds requests for the slots, since some clients follow only three redirections. Taking slots resets the buckets
of WATCH, since a watched key may have come and gone elsewhere. The sweep scans the table for keys of foreign slots,
also expired ones, and logs their names.
"""

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from ...codec.times import shifted_chunk
from ...spec import cluster as spec
from ...spec.limits import DATABASES_MAX
from ..runtime import sleep
from .calls import FOLLOWING, Answer, Begin, Cancel, Give, Next, Part, Progress, Refusal
from .reign import Reign, Step, step_to
from .slots import Slots, are_runs, count, owners
from .state import Move, abandoned, answered, ended, opened, swept

RUNS_MAX = 1024  # of slots in one move: its requests must be short
STAMPS = 1 << 52  # an entry has that many versions
_LOADS = spec.STEP_KEYS, spec.STEP_WRITES
_EVICTION_COMMITS = 4
_INVALID = "ERR the source has sent an invalid part"


def _shifted(part: Part, by: int) -> Part:
    # Returns the part in this cell's log time. Writes come with wall times. Raises Refusal.
    try:
        return replace(part, clock_ms=part.clock_ms + by, steps=[
            (kind, database, keys, shifted_chunk(value, keys, by) if kind == spec.STEP_KEYS else value)
            for kind, database, keys, value in part.steps])
    except ValueError:
        raise Refusal(_INVALID) from None


class Target:
    """That of one mastership. `run` takes whichever step is due, so a new master goes on where the last one was."""

    def __init__(self, reign: Reign) -> None:
        self._reign, self._replica, self._limits = reign, reign.replica, reign.limits
        self.progress: Progress | None = None

    async def open(self, slots: Slots) -> None:
        """Open a move, which `run` then drives. Raises Refusal."""
        reign = self._reign
        state = await reign.state()
        if not 0 < len(slots) <= RUNS_MAX or not are_runs(slots):
            raise Refusal(f"ERR a move has 1 to {RUNS_MAX} runs of slots, in order")
        source, *others = owners(state.map.ranges, slots)
        if others or state.map.cell(source) is None:
            raise Refusal("TRYAGAIN by the target's map, no single other cell has these slots")
        move = Move(reign.context.runtime.random_id() >> 1, source, slots)
        if (after := opened(state, move)) is None or reign.is_ending_stream:
            raise Refusal("TRYAGAIN the target is busy with another move, or waits for `cluster repair`")
        self.progress = Progress(move.id)
        await reign.make(step_to(after))

    async def run(self) -> None:
        while True:
            state = await self._reign.settled()
            if state is None or state.phase == spec.PHASE_IDLE:
                await self._reign.change()
            elif state.phase == spec.PHASE_SWEEPING:
                await self._sweep()
            elif state.map.move is not None:
                await (self._load if state.phase == spec.PHASE_LOADING else self._take)(state.map.move)

    def _fail(self, move: Move, error: str) -> None:
        self._reign.context.log.warning("a move of slots was dropped", reason=error.partition(" ")[2])
        progress = self.progress if self.progress and self.progress.move == move.id else Progress(move.id)
        self.progress = replace(progress, error=error)

    # --- loading
    async def _load(self, move: Move) -> None:
        reign, address = self._reign, ""
        try:
            if self.progress is None or self.progress.move != move.id:  # a second stream would repeat writes
                raise Refusal("TRYAGAIN the target's master has changed")
            begin = Begin(move.source, move.id, move.slots)
            address, stream = await reign.ask(begin, int, self._limits.cluster_call_s)
            await self._copy(move, address, stream)
        except Refusal as refusal:
            state = await reign.state()
            self._fail(move, str(refusal))
            if after := abandoned(state):
                await reign.make(step_to(after))
            ask = partial(reign.ask_at, address) if address else reign.ask  # an earlier master may have left a stream
            with suppress(Refusal):
                await ask(Cancel(move.source, move.id), type(None), self._limits.cluster_call_s)

    async def _copy(self, move: Move, address: str, stream: int) -> None:
        reign, number = self._reign, 0
        while True:
            asked_ms = self._replica.cluster_state().clock_ms
            request = Next(move.source, stream, number, self._replica.commit_us())
            part = await reign.ask_at(address, request, Part, self._limits.move_silence_s)
            shift_ms = part.offset_ms - self._replica.cell_clock().offset_ms
            part = _shifted(part, shift_ms)
            await self._check(part, asked_ms)
            if (state := await reign.state()).is_suspended:
                raise Refusal("ERR the target waits for `cluster repair`")
            steps = [  # no version of a key may go back
                Step(kind, value, database, keys, level=part.level, least_stamp=part.stamp, epoch=part.epoch)
                for kind, database, keys, value in part.steps]
            if part.is_last and (after := ended(state, part.stamp, shift_ms)):
                steps.append(step_to(after, least_stamp=part.stamp, epoch=part.epoch))
            if steps:
                await reign.make(*steps)
            if (await reign.state()).phase != (spec.PHASE_READY if part.is_last else spec.PHASE_LOADING):
                raise Refusal("ERR a part had another effect at the target than at the source")
            assert self.progress is not None
            self.progress = replace(
                self.progress, keys=self.progress.keys + sum(step.keys for step in steps),
                bytes=self.progress.bytes + sum(len(value) for *_, value in part.steps))
            if part.is_last:
                return
            number += 1

    async def _check(self, part: Part, asked_ms: int) -> None:
        if part.level != (level := self._replica.levels().current):
            raise Refusal(
                f"ERR the source has level {part.level}, and the target {level}: run `upgrade finish` for each cell")
        has_bad_step = any(kind not in _LOADS or not 0 <= at < DATABASES_MAX for kind, at, *_ in part.steps)
        if has_bad_step or not 0 <= part.stamp < STAMPS or not 0 <= part.epoch < STAMPS:
            raise Refusal(_INVALID)
        if self._replica.cluster_state().is_following:
            raise Refusal(FOLLOWING)
        # A lock would end early by the difference, or the slots would wait that long for this cell's time.
        # The source has read its clock at some time since it was asked.
        apart_ms = max(part.clock_ms - self._replica.cluster_state().clock_ms, asked_ms - part.clock_ms)
        if apart_ms > self._limits.move_clocks_ms:
            raise Refusal(f"TRYAGAIN the clocks of the two masters differ by {apart_ms} ms")
        until = self._reign.context.now() + self._limits.cluster_call_s  # eviction may make room
        until += self._reign.context.commits_s(_EVICTION_COMMITS)
        while part.steps and 0 < (memory := self._replica.memory())["limit"] < memory["store"]:
            if self._reign.context.now() > until:
                raise Refusal("OOM the target has reached its memory limit")
            await sleep(self._limits.hand_over_poll_s)

    # --- the hand-over
    async def _take(self, move: Move) -> None:
        reign, clock_ms, shift_ms = self._reign, self._replica.cluster_state().clock_ms, move.shift_ms or 0
        give = Give(move.source, move.id, move.slots, move.stamp, reign.describe(), clock_ms - shift_ms)
        try:
            _, answer = await reign.ask(give, Answer, self._limits.cluster_call_s)
        except Refusal:  # only the source's log can decide, however long that takes
            await sleep(self._limits.cluster_retry_s)
            return
        # A key that has expired at the source must not be back. It was no further ahead than this when it gave the
        # slots, whatever its clock has done since.
        latest_ms = self._replica.cluster_state().clock_ms + 2 * self._limits.move_clocks_ms
        given_ms = min(answer.time_ms + shift_ms, latest_ms)
        while answer.revision and (early_ms := given_ms - self._replica.cluster_state().clock_ms) > 0:
            await sleep(min(early_ms / 1000, self._limits.cluster_poll_s))
        if not answer.revision:
            self._fail(move, "TRYAGAIN the source took a write after the end of the stream, or a clock jumped")
        if after := answered(await reign.state(), move.id, answer.revision):
            await reign.make(step_to(after, shown_ms=given_ms if answer.revision else 0))
        if answer.revision:
            reign.context.log.info("slots have arrived", slots=count(move.slots))

    # --- the sweep
    async def _sweep(self) -> None:
        # Places in the table depend on the cell's secret. So the log gets the names, and a new master begins anew.
        reign = self._reign
        await sleep(self._limits.cluster_retry_s)  # the clients of a hand-over come first
        for database in range(DATABASES_MAX):
            cursor, found = 0, b""
            while True:
                await sleep(0)
                cursor, keys = self._replica.foreign_keys(database, cursor)
                found += keys
                if found and (not cursor or len(found) >= self._limits.move_part_bytes // 8):
                    await reign.settled()
                    await reign.make(Step(spec.STEP_SWEEP, found, database))
                    found = b""
                if not cursor:
                    break
        state = await reign.settled()
        if state and (after := swept(state)):
            await reign.make(Step(after=(after.phase, after.is_suspended)))
