"""The source of a move: the stream of its slots, and the answer to the target that has loaded it.

The stream is in memory only. It ends with either mastership, after 10 s of silence, with a flush or a change of slots
at the source, and with a change of level. Its snapshot holds a large collection by one reference, and sends it in
pieces.

The kept writes are the commands that ran, not the transaction or script around them, and evictions. So LPUSH to ten
million members costs one LPUSH. Writers wait for a round whenever the queue has not shrunk by half of what was sent.
Copying changed keys again would never end for a huge, busy collection. Splitting a cell through its learners would need
all its memory twice, and could not merge.

The final pause ends after two leases and three commits of each cell. The source's writes wait for three commits, and
those to the moved slots for four. Removing expired fields takes a stamp. So while the source holds writes and has such
fields, it makes no entry just to advance the log time, and the reads that need one wait.
"""

from ...spec import cluster as spec
from ...spec.formats import SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE
from ...spec.limits import SYNC_US_MAX
from ..runtime import sleep
from .calls import FOLLOWING, Answer, Begin, Give, Next, Part, Refusal
from .gifts import last_gift_ms
from .reign import Reign, Step, step_to
from .slots import are_runs, owners
from .state import given

TOO_BUSY = "ERR the slots are written faster than they can be copied"
TOO_SLOW = "TRYAGAIN the last writes and the hand-over took longer than two leases"  # released tools compare this text
_FULL = "TRYAGAIN the source's disk is full"
_LAST_SHARE = 16  # the pause begins when the queue is this much smaller than a part, since it includes their replay
_PAUSE_COMMITS = 3  # of each cell, within the pause at the end of a stream
_HOLDS = {0.5: 2, 0.75: 8}  # above this share of the budget, writers get one round of the copy in so many


class _Stream:
    """It is in memory only. Safety does not depend on its pause: a write that slips through voids the move."""

    def __init__(self, reign: Reign, move: int, budget: int, lease_s: float) -> None:
        self._reign, self._replica, self._limits = reign, reign.replica, reign.limits
        self.move, self._budget, self._pause_s = move, budget, 2 * lease_s
        self.id = reign.context.runtime.random_id()  # a late copy of Begin makes another one for the same move
        self.error = ""  # why it has ended
        self._level = self._replica.levels().current
        self._number = 0  # of the next part; -1 while one is being made, and after the last one
        self._is_copying = True
        self._allowed = 0  # bytes of the queue up to which writers go on. It falls with each part
        self._asked_at = reign.context.now()
        self.target_commit_s = 0.0  # as the target has last said
        self.held_at: float | None = None  # since when writes wait

    async def watch(self) -> None:
        while not self.error:
            core, now = self._replica.cluster_state(), self._reign.context.now()
            commits_s = self._reign.context.commits_s(_PAUSE_COMMITS) + _PAUSE_COMMITS * self.target_commit_s
            if core.queued_bytes + core.kept_bytes > self._budget:
                self.end(TOO_BUSY)
            elif now > self._asked_at + self._limits.move_silence_s + commits_s:
                self.end("TRYAGAIN the target has not asked for the next part")
            elif self.held_at is not None and now > self.held_at + self._pause_s + commits_s:
                self._give_way()
            await sleep(min(self._limits.poll_s, self._pause_s / 2))

    def _give_way(self) -> None:
        if self._reign.is_ending_stream:
            self.end(TOO_SLOW)
        else:
            self._hold(False)

    def end(self, error: str) -> None:
        if not self.error:
            self.error, self._reign.is_ending_stream = error, False
            self._replica.end_export()
            self._hold(False)
            self._reign.wake()

    def _hold(self, is_on: bool) -> None:
        if is_on != (self.held_at is not None):
            self.held_at = self._reign.context.now() if is_on else None
            self._replica.hold_writes(is_on)
            self._reign.context.touch()

    def _check(self) -> None:
        if not self._replica.cluster_state().is_exporting or self._replica.levels().current != self._level:
            self.end("TRYAGAIN the source was flushed, changed its slots or its level, or has too many writes to keep")
        if self._replica.cluster_state().is_following:
            self.end(FOLLOWING)
        if self.error:
            raise Refusal(self.error)

    async def next(self, number: int) -> Part:
        self._check()
        if number != self._number:
            raise Refusal("TRYAGAIN that part is not the next one")
        self._number, self._asked_at = -1, self._reign.context.now()
        steps = await self._keys(number) if self._is_copying else await self._writes()
        self._check()
        core, offset_ms = self._replica.cluster_state(), self._replica.cell_clock().offset_ms
        is_last = self._reign.is_ending_stream and not core.queued_bytes
        self._number, self._asked_at = -1 if is_last else number + 1, self._reign.context.now()
        return Part(steps, core.stamp, core.epoch, self._level, core.clock_ms, is_last, offset_ms)

    async def _keys(self, number: int) -> list[tuple[int, int, int, bytes]]:
        steps, room = [], self._limits.move_part_bytes
        until = self._reign.context.now() + self._limits.cluster_call_s / 4  # few keys of a large table may be wanted
        while self._is_copying and room > 0 and self._reign.context.now() < until:
            (state, _, database, keys, chunk), _ = self._reign.context.runtime.timed(self._replica.step_export)
            if state == SNAPSHOT_GIVEN_UP:
                self.end("TRYAGAIN the source has found a memory fault")
            if chunk:
                steps.append((spec.STEP_KEYS, database, keys, chunk))
            self._is_copying, room = state == SNAPSHOT_MORE, room - len(chunk)
            await sleep(0)
            self._check()
        core = self._replica.cluster_state()
        self._allowed, used = core.queued_bytes, (core.queued_bytes + core.kept_bytes) / self._budget
        self._hold(any(used > share and number % rounds for share, rounds in _HOLDS.items()))
        return steps

    async def _writes(self) -> list[tuple[int, int, int, bytes]]:
        reign, part_bytes = self._reign, self._limits.move_part_bytes
        if not reign.is_ending_stream and self._replica.cluster_state().queued_bytes <= part_bytes // _LAST_SHARE:
            await reign.settled()
            self._check()
            self._hold(False)  # so that the pause has all its time
            self._hold(True)
            reign.is_ending_stream = True
            await reign.make(Step())  # behind all writes under way
            self._check()
        writes = self._replica.take_writes(part_bytes * (1 + reign.is_ending_stream))
        if not reign.is_ending_stream:
            self._allowed -= len(writes) // 2
            self._hold(self._replica.cluster_state().queued_bytes > self._allowed)
        return [(spec.STEP_WRITES, 0, 0, writes)] if writes else []


class Source:
    """That of one mastership. Its methods raise Refusal."""

    def __init__(self, reign: Reign, lease_s: float) -> None:
        self._reign, self._lease_s = reign, lease_s
        self._stream: _Stream | None = None

    @property
    def is_streaming(self) -> bool:
        return self._stream is not None and not self._stream.error

    def end(self, move: int | None = None) -> None:
        """End the stream of that move, or any."""
        if self._stream is not None and move in (None, self._stream.move):
            self._stream.end("TRYAGAIN the stream has ended")

    async def begin(self, request: Begin) -> int:
        reign, limits = self._reign, self._reign.limits
        if reign.context.lacks_space():
            raise Refusal(_FULL)
        state = await reign.state()
        if not are_runs(request.slots) or owners(state.map.ranges, request.slots) != {state.map.own}:
            raise Refusal("TRYAGAIN the source does not own these slots")
        if state.is_suspended or state.phase != spec.PHASE_IDLE or self.is_streaming:
            raise Refusal("TRYAGAIN the source is busy with another move, or waits for `cluster repair`")
        wanted = bytearray(spec.SLOTS_OF_CLUSTER)
        for first, last in request.slots:
            wanted[first : last + 1] = b"\1" * (last + 1 - first)
        limit = reign.replica.memory()["limit"]
        budget = min(limits.move_bytes, max(limit // 8, limits.move_bytes // 16) if limit else limits.move_bytes)
        budget += limits.move_value_bytes  # a change of one bit keeps all of a value, and a slot can't be divided
        if not reign.replica.begin_export(bytes(wanted), 2 * budget):
            reign.context.move_waits_until = reign.context.now() + limits.move_silence_s / 2
            raise Refusal("TRYAGAIN the source is writing a snapshot")
        reign.context.move_waits_until = 0.0
        self._stream = _Stream(reign, request.move, budget, self._lease_s)
        reign.spawn(self._stream.watch)
        return self._stream.id

    async def next(self, request: Next) -> Part:
        if self._stream is None or self._stream.id != request.stream:
            raise Refusal("TRYAGAIN the source has no such stream: its master has changed")
        self._stream.target_commit_s = min(max(request.commit_us, 0), SYNC_US_MAX) / 1e6
        return await self._stream.next(request.number)

    async def give(self, request: Give) -> Answer:
        reign, state = self._reign, self._reign.applied.state()
        if state is None or state.map.gift(request.target.id, request.move) is None:  # a gift waits for no later step
            if reign.is_short_of_space():
                raise Refusal(_FULL)
            state = await reign.state()
        if state.map.gift(request.target.id, request.move) is None:
            is_sound = request.stamp and request.slots and are_runs(request.slots) and request.target.members
            ahead_ms = reign.replica.cluster_state().clock_ms - request.clock_ms if request.clock_ms else 0
            is_wanted = is_sound and ahead_ms <= 2 * reign.limits.move_clocks_ms  # a clock may have jumped since
            after = given(state, request.move, request.slots, request.target) if is_wanted else None
            # Either step takes a stamp, so no copy of this request can succeed later.
            await reign.make(step_to(after, stamp=request.stamp) if after else Step())
            state = reign.applied.state() or state
        gift = state.map.gift(request.target.id, request.move)
        if gift and self._stream and self._stream.move == request.move and (held_at := self._stream.held_at):
            paused_ms = round(1000 * (reign.context.now() - held_at), 1)
            reign.context.log.info("slots were given to another cell", cell=request.target.name, paused_ms=paused_ms)
        self.end(request.move)
        return Answer(gift.revision if gift else 0, last_gift_ms(reign.replica))
