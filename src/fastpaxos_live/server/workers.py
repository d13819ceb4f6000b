"""Plain threads with a queue, which take work for as long as their owner lives.

Python's ThreadPoolExecutor refuses work once the main thread has returned, and whenever the system refuses it a thread.
An embedded log must outlast both.
"""

import os
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from threading import Semaphore, Thread
from typing import Any

POOL_MAX = min(32, (os.process_cpu_count() or 1) + 4)  # for work that needs no order, and mostly waits for a disk

type Work = tuple[Future[Any], Callable[[], Any]]


class Workers(Executor):
    """At least one thread, and up to `most` while all are busy. Only one thread may submit work.

    They don't keep the process alive: whoever needs a result waits for it.
    """

    def __init__(self, name: str, most: int = 1) -> None:
        """Start the first thread. Raises RuntimeError if the system refuses it."""
        self._name, self._spare = name, most
        self._queue: SimpleQueue[Work | None] = SimpleQueue()
        self._idle = Semaphore(0)
        self._end = weakref.finalize(self, self._queue.put, None)
        self._end.atexit = False  # a program may stop its log at its exit
        self._start()
        self._idle.release()

    def _start(self) -> None:
        Thread(target=_serve, args=(self._queue, self._idle), name=self._name, daemon=True).start()
        self._spare -= 1

    def submit[T](self, work: Callable[..., T], /, *args: Any, **keywords: Any) -> Future[T]:
        """Queue work; this never fails. Work that follows `shutdown` is never done."""
        future: Future[T] = Future()
        self._queue.put((future, partial(work, *args, **keywords)))
        if not self._idle.acquire(blocking=False) and self._spare and self._end.alive:
            with suppress(RuntimeError):  # the system refuses another thread, so the work waits for a busy one
                self._start()
        return future

    def shutdown(self, wait: bool = False, *, cancel_futures: bool = False) -> None:
        """Let the threads end once the queue is empty, without waiting for that."""
        self._end()


def _serve(queue: SimpleQueue[Work | None], idle: Semaphore) -> None:
    while (work := queue.get()) is not None:
        _do(*work)
        del work  # it may hold a large buffer, or the owner of these threads
        idle.release()
    queue.put(None)  # for the next thread


def _do(future: Future[Any], call: Callable[[], Any]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)
