"""The runtime of a host on asyncio, threads and the system's clocks."""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import wait
from contextlib import suppress
from contextvars import copy_context
from threading import Lock
from typing import Any

from ..host.runtime import ANY_THREAD, THREADS, Job, Task, Timer
from .edge.interface import boot_us, wall_ms
from .files import kernel_boot_id, truncate_unused
from .loggers import current_logger
from .workers import POOL_MAX, Workers


class AsyncioRuntime:
    """Implements `host.runtime.Runtime` on the running loop, for the data directory at `path`."""

    now = staticmethod(time.monotonic)
    boot_us = staticmethod(boot_us)
    wall_ms = staticmethod(wall_ms)
    boot_id = staticmethod(kernel_boot_id)
    new_lock = staticmethod(Lock)

    def __init__(self, path: str) -> None:
        self.log = current_logger()
        self._path = path
        self._loop = asyncio.get_running_loop()
        self._variables = copy_context()  # log lines take the replica's name from there, which other threads lack
        self._is_closed = False
        self._threads: dict[str, Workers] = {}

    def start_threads(self) -> None:
        """Start the threads that a host needs. Raises RuntimeError if the system refuses one."""
        self._threads = {name: Workers(name, POOL_MAX if name == ANY_THREAD else 1) for name in THREADS}

    def random_id(self) -> int:
        return secrets.randbits(64)

    def call_later(self, delay_s: float, call: Callable[[], None]) -> Timer:
        return self._loop.call_later(delay_s, call) if delay_s else self._loop.call_soon(call)

    def submit(self, thread: str, job: Job[Any]) -> None:
        job.handle = self._threads[thread].submit(self._run, job)

    def _run(self, job: Job[Any]) -> None:
        if self._is_closed:  # the directory may be closed, too
            return
        _, job.processor_s = self.timed(job.run)
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(job.reported.set, context=self._variables)

    def block(self, job: Job[Any], timeout_s: float) -> None:
        wait([job.handle], timeout_s)

    def timed[T](self, work: Callable[[], T]) -> tuple[T, float]:
        began = time.thread_time()
        return work(), time.thread_time() - began

    def truncate(self, name: str, size: int) -> bool:
        return truncate_unused(f"{self._path}/{name}", size)

    async def complete(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run a coroutine function of the host to its end, and raise what it raises."""
        done = self._loop.create_future()

        async def run() -> None:
            try:
                await work()
            except Exception as error:
                done.set_exception(error)
            else:
                done.set_result(None)

        Task(self, run)
        await asyncio.shield(done)

    def close(self) -> None:
        """Let the threads end after their present jobs."""
        self._is_closed = True
        for thread in self._threads.values():
            thread.shutdown()
