"""Threads that read ahead. They only save time, so a reader makes do with as many as it gets, or with none."""

import resource
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")

THREAD_BYTES = 72 << 20  # of address space: a stack, and an arena of glibc's malloc
SHARE = 8  # a pool takes at most this part of a limited address space


class Pool:
    """Like a ThreadPoolExecutor, which fails if it can't start a thread. Only one thread may submit."""

    def __init__(self, size: int) -> None:
        limit = resource.getrlimit(resource.RLIMIT_AS)[0]
        self._size = size if limit == resource.RLIM_INFINITY else min(size, max(1, limit // (SHARE * THREAD_BYTES)))
        self._threads: list[ThreadPoolExecutor] = []  # each has one, and they take turns
        self._turn = 0

    def submit(self, work: Callable[[T], R], item: T) -> "Future[R]":
        if len(self._threads) < self._size:
            thread = ThreadPoolExecutor(1)
            with suppress(RuntimeError):  # can't start new thread
                result = thread.submit(work, item)
                self._threads.append(thread)
                return result
            self._size = len(self._threads)
        if self._threads:
            self._turn += 1
            return self._threads[(self._turn - 1) % self._size].submit(work, item)
        result = Future()
        try:
            result.set_result(work(item))
        except Exception as error:
            result.set_exception(error)
        return result

    def close(self) -> None:
        """Drop the work that has not begun, and wait for none."""
        for thread in self._threads:
            thread.shutdown(wait=False, cancel_futures=True)
