"""A cell with what level 7 stores: values above 32 MiB. They repeat a short text, so that the record stays small.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

from hashlib import sha256

from fastpaxos_live.testing import Cell

VALUE = b"a large value.." * ((33 << 20) // 15)


def cell(directory):
    """Return the cell, which has one replica."""
    return Cell(directory, 1, limits={"value_bytes_max": 128 << 20})


def write(client):
    """Store a large string before a snapshot. After it, change that string, and store a large value of a hash."""
    client.set("string", VALUE)
    client.save()
    client.setrange("string", len(VALUE) - 3, "beyond the end")
    client.hset("hash", mapping={"short": "1", "large": VALUE})


def described(cell):
    """Return a hash of each value."""
    with cell.client(1) as client:
        values = {b"string": client.get("string")} | client.hgetall("hash")
    return {name.decode(): sha256(value).hexdigest() for name, value in values.items()}
