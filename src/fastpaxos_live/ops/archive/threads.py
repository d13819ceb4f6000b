"""Threads that read ahead. They only save time, so a reader that is refused one goes on without them."""

import resource
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

THREAD_BYTES = 72 << 20  # of address space: a stack, and an arena of glibc's malloc
SHARE = 8  # a pool takes at most this part of a limited address space


class Pool:
    """A ThreadPoolExecutor for work that may be done twice."""

    def __init__(self, size: int) -> None:
        limit = resource.getrlimit(resource.RLIMIT_AS)[0]
        most = size if limit == resource.RLIM_INFINITY else max(1, limit // (SHARE * THREAD_BYTES))
        self._threads = ThreadPoolExecutor(min(size, most))

    def submit[T, R](self, work: Callable[[T], R], item: T) -> Future[R]:
        try:
            return self._threads.submit(work, item)
        except RuntimeError:  # no thread can start; after the shutdown, each further call ends here, too
            self._threads.shutdown(wait=False)
        result = Future[R]()
        try:
            result.set_result(work(item))
        except Exception as error:
            result.set_exception(error)
        return result

    def close(self) -> None:
        """Drop the work that has not begun, and wait for none."""
        self._threads.shutdown(wait=False, cancel_futures=True)
