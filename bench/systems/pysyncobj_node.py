"""A process with one PySyncObj replica: `python -m bench.systems.pysyncobj_node OWN OTHERS JOURNAL`."""

import sys
from collections.abc import Callable
from time import monotonic, sleep
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, replicated

from ..load.callers import KEY_BYTES, answer_questions, load

# With 1,000 puts in flight, a leader is silent for longer than the default of 0.4 s. An election then drops puts, whose
# callbacks never come.
TIMEOUTS_S = {"raftMinTimeout": 5, "raftMaxTimeout": 7, "connectionTimeout": 10}


class Store(SyncObj):
    """A replicated dictionary."""

    def __init__(self, own: str, others: list[str], journal: str) -> None:
        # `measure` turns batching on and off; only a node that starts without it can be woken by a new command.
        super().__init__(own, others, SyncObjConf(journalFile=journal, appendEntriesUseBatch=False, **TIMEOUTS_S))
        self._values: dict[bytes, bytes] = {}

    @replicated
    def put(self, value: bytes) -> None:
        self._values[value[:KEY_BYTES]] = value


def main(own: str, others: str, journal: str) -> None:
    store = Store(own, others.split(","), journal)

    def put(value: bytes, done: Callable[..., None]) -> None:
        store.put(value, callback=done)

    def measure(batches: bool, **asked: Any) -> dict[str, Any]:
        store.conf.appendEntriesUseBatch = batches  # with it, PySyncObj's default, entries wait for a timer of 0.1 s
        found = load(put, lambda _, failure: failure, **asked)
        last, end = store.raftCommitIndex, monotonic() + TIMEOUTS_S["connectionTimeout"]
        while monotonic() < end and any(at < last for of, at in store.getStatus().items() if "match_idx_server" in of):
            sleep(0.01)  # a follower that catches up would take a processor from the next system
        return found

    answer_questions(lambda: store.isReady() and store._isLeader(), measure)


if __name__ == "__main__":
    main(*sys.argv[1:])
