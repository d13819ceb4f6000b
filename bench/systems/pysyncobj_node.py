"""A process with one PySyncObj replica: `python -m bench.systems.pysyncobj_node OWN OTHERS JOURNAL`."""

import random
import sys
from collections.abc import Callable
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, replicated

from ..load.callers import answer_questions, load
from ..load.redis_benchmark import KEYS


class Store(SyncObj):
    """A replicated dictionary."""

    def __init__(self, own: str, others: list[str], journal: str) -> None:
        # `measure` turns batching on and off; only a node that starts without it can be woken by a new command.
        super().__init__(own, others, SyncObjConf(journalFile=journal, appendEntriesUseBatch=False))
        self._values: dict[int, bytes] = {}

    @replicated
    def put(self, key: int, value: bytes) -> None:
        self._values[key] = value


def main(own: str, others: str, journal: str) -> None:
    store = Store(own, others.split(","), journal)

    def put(value: bytes, done: Callable[[object], None]) -> None:
        store.put(random.randrange(KEYS), value, callback=lambda _, failure: done(failure))

    def measure(batches: bool, **asked: Any) -> dict[str, Any]:
        store.conf.appendEntriesUseBatch = batches  # with it, PySyncObj's default, entries wait for a timer of 0.1 s
        return load(put, **asked)

    answer_questions(lambda: store.isReady() and store._isLeader(), measure)


if __name__ == "__main__":
    main(*sys.argv[1:])
