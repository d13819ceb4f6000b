"""A process with one member of an embedded log: `python -m bench.systems.embedded_node OWN OTHERS DIRECTORY`."""

import marshal
import sys
from collections.abc import Callable
from functools import partial
from operator import methodcaller
from threading import Thread
from typing import BinaryIO

from fastpaxos_live.embed import Log

from ..load.callers import KEY_BYTES, answer_questions, load
from ..load.redis_benchmark import KEYS

SNAPSHOT_VALUES = 10 * KEYS


def main(own: str, others: str, directory: str) -> None:
    """Keep a replicated dictionary, as the node of PySyncObj does."""
    values: dict[bytes, bytes] = {}
    saved = 0

    def apply(instance: int, value: bytes) -> None:
        nonlocal saved
        values[value[:KEY_BYTES]] = value
        if instance >= saved + SNAPSHOT_VALUES:
            saved, snapshot, copy = instance, log.snapshot(), dict(values)
            Thread(target=lambda: snapshot.taken(marshal.dumps(copy))).start()

    def restore(instance: int, data: BinaryIO) -> None:
        values.update(marshal.loads(data.read()))  # no key is ever removed

    def put(value: bytes, done: Callable[..., None]) -> None:
        log.submit(value).add_done_callback(done)

    members = {f"m{address.rpartition(':')[2]}": address for address in sorted([own, *others.split(",")])}
    name = next(name for name in members if members[name] == own)
    log = Log(members, name, directory, apply, on_snapshot=restore, cell=1, new=True)
    Thread(target=log.run, daemon=True).start()
    answer_questions(lambda: log.status().is_master, partial(load, put, methodcaller("exception")))


if __name__ == "__main__":
    main(*sys.argv[1:])
