"""One member of the example's SQLite: `python -m bench.systems.sqlite_node OWN OTHERS DIRECTORY [each]`."""

import runpy
import sys
from collections.abc import Callable, Sequence
from functools import partial
from operator import methodcaller
from pathlib import Path
from threading import Thread

from ..load.callers import KEY_BYTES, answer_questions, load


def main(own: str, others: str, directory: str, each: str = "") -> None:
    """Put rows. With `each`, the program commits once for each value."""
    kind = runpy.run_path("examples/database.py")["Database"]
    if each:
        apply = kind.apply

        def one_by_one(self: object, values: Sequence[tuple[int, bytes]]) -> list[object]:
            return [apply(self, [value])[0] for value in values] or apply(self, [])

        kind.apply = one_by_one
    members = {f"m{address.rpartition(':')[2]}": address for address in sorted([own, *others.split(",")])}
    database = kind(members, next(name for name in members if members[name] == own), Path(directory), new=True)

    def put(value: bytes, done: Callable[..., None]) -> None:
        database.write("put", value[:KEY_BYTES].hex(), value[KEY_BYTES:].decode()).add_done_callback(done)

    Thread(target=database.run, daemon=True).start()
    answer_questions(lambda: database.log.status().is_master, partial(load, put, methodcaller("exception")))


if __name__ == "__main__":
    main(*sys.argv[1:])
