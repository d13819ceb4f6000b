"""A cell with what level 6 stores: long strings in pieces, templates of streams, and the marks of synced logs.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

from fastpaxos_live.testing import Cell

LONG_BYTES = 100_000
LIBRARY = "#!lua name=valkey{round}\nserver.register_function('round{round}', function() return {round} end)"


def cell(directory):
    """Return the cell, which has three replicas."""
    return Cell(directory, 3, limits={"segment_bytes": 1 << 16})


def write(ask, round):
    """Change long strings in place, add entries with few and many names, and use the spellings of Valkey."""
    ask("SETRANGE", "text", LONG_BYTES - 5000 * round, f"round {round}")
    ask("SETBIT", "bits", 8 * LONG_BYTES + round, 1)
    ask("APPEND", "bits", "x" * 5000)
    for number in range(1, 61):
        names = [f"field {round} {one}" for one in range(1 if number % 3 else 20)]
        ask("XADD", "events", f"{round + 1}-{number}", *(word for name in names for word in (name, number)))
    ask("XTRIM", "events", "MAXLEN", 100)
    ask("FUNCTION", "LOAD", LIBRARY.format(round=round))
    ask("HSETEX", "hash", "NX", "FIELDS", 1, "first", round)
    ask("HSETEX", "hash", "XX", "FIELDS", 1, "last", round)
