"""A load for the tests of runbooks: no increment may fail, be lost or count twice."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import Any

from fastpaxos_live.client import Client
from fastpaxos_live.testing import wait_until

PAUSE_S = 0.005  # leaves the processor to the replicas


@contextmanager
def counting(addresses: str, **options: Any) -> Iterator[Callable[[], None]]:
    """Increment and read a key in a thread. The function that this yields waits for a further increment."""
    ended, count = Event(), 0

    def load() -> None:
        nonlocal count
        with Client(addresses, **options) as client:
            first = int(client.get("counted") or 0)
            while not ended.wait(PAUSE_S):
                assert client.incr("counted") == first + count + 1 == int(client.get("counted"))
                count += 1

    def go_on() -> None:
        before = count
        wait_until(lambda: count > before or work.done(), "an increment")
        if work.done():
            work.result()

    with ThreadPoolExecutor(1) as pool:
        work = pool.submit(load)
        try:
            go_on()
            yield go_on
        finally:
            ended.set()
        work.result()
