"""The scrubber: finds damage on the disk while the replica runs, and has it healed (healing.py).

Otherwise only a start would find it, and replicas tend to start together.
"""

from collections.abc import Iterator
from contextlib import suppress

from ..disk.names import META, snapshots
from ..disk.scrub import Damaged, check_files, check_log, check_snapshot, is_meta_damaged, mend_header
from ..disk.segments import file_name, file_number
from .context import Context
from .healing import Healer
from .health import Health
from .runtime import SCRUB_THREAD, sleep

# The least sleep after a step, in multiples of its processor time. A log of small writes needs much of that.
BUSY_SLEEP = 199  # while the replica has requests
IDLE_SLEEP = 9


class Scrubber:
    """Reads the files of one replica again and again, as fast as its budgets for bytes and processor time allow."""

    def __init__(self, context: Context, health: Health, healer: Healer) -> None:
        self._context, self._health, self._healer = context, health, healer
        self._replica, self._data_dir, self._limits = context.replica, context.data_dir, context.limits

    async def run(self) -> None:
        """Check all files again and again, until the task is cancelled."""
        limits, written = self._limits, -1
        pause_s = limits.scrub_pause_s
        while True:
            await self._healer.wait()
            await sleep(pause_s)
            before, written = written, self._replica.durable_position()
            was_damaged = False
            try:
                await self._check_all()
            except Damaged as damage:
                was_damaged = self._health.healed > 0  # a failing disk must not get a snapshot each second
                self._healer.report(damage)
            except (OSError, MemoryError):
                pass  # a lack of resources, which the next pass may not meet
            is_eager = written != before and not was_damaged
            pause_s = limits.scrub_pause_s if is_eager else min(2 * pause_s, limits.scrub_pause_s_max)

    async def _check_all(self) -> None:
        context, directory, meta = self._context, self._data_dir.directory, self._data_dir.meta
        await self._check(check_files(directory, meta, self._replica.durable_position()))
        for number in map(file_number, await context.run(directory.names, thread=SCRUB_THREAD)):
            with suppress(FileNotFoundError):
                if number is not None and await context.run(mend_header, directory, meta, number, thread=SCRUB_THREAD):
                    self._note_mended(file_name(number))
        if await context.run(self._data_dir.mend, is_meta_damaged, thread=SCRUB_THREAD):
            self._note_mended(META)
        await self._check(check_log(directory, meta, meta.begins.position, self._replica.durable_position()))
        for instance in await context.run(snapshots, directory, thread=SCRUB_THREAD):
            await self._check(check_snapshot(directory, meta, instance))

    def _note_mended(self, name: str) -> None:
        self._context.log.warning("a file was damaged, and is healed", file=name)
        self._health.healed += 1

    def _served(self) -> int:
        status = self._replica.status()
        return status["operations"] + status["reads"]

    async def _check(self, steps: Iterator[int]) -> None:
        context, served = self._context, self._served()
        try:
            while size := await (step := context.submit(SCRUB_THREAD, next, steps, 0)).result():
                served_before, served = served, self._served()
                times = BUSY_SLEEP if served != served_before else IDLE_SLEEP
                await sleep(max(size / self._limits.scrub_bytes_per_s, times * step.processor_s))
        except Damaged as damage:
            if await self._healer.is_current(damage, SCRUB_THREAD):
                raise
