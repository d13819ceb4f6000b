"""A cluster with what level 3 stores: slots that have moved, evicted keys, settings, and fields that expire.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

from itertools import count
from unittest.mock import patch

from redis.crc import key_slot

from fastpaxos_live import testing
from fastpaxos_live.testing import Cell, wait_until

DEADLINE_MS = 7_000_000_000_000  # in 2191
SETTINGS = {"maxmemory": str(1 << 30), "maxmemory-policy": "volatile-ttl", "notify-keyspace-events": "gE"}
# By round: the cell that gets keys with this hash tag. The first two rounds then move their slot to the other cell.
TAGS = ((0, "b"), (1, "a"), (0, "c"))


def cells(directory, first_port):
    """Return two cells of one replica. The cluster's map has their addresses, so these are the same each time."""
    ports = count(first_port)
    with patch.object(testing, "free_ports", lambda many, *_: [next(ports) for _ in range(many)]):
        return [
            Cell(directory / f"c{n}", 1, limits={"segment_bytes": 1 << 20}, settings={"name": f"c{n}", "id": 4710 + n})
            for n in (1, 2)]


def write(client, tag):
    """Write keys with this hash tag, let some be evicted and a field expire, and return their slot."""
    ask = client.execute_command
    for size in (5, 700):
        key = f"{{{tag}}}fields:{size}"
        client.hset(key, mapping={f"field {i}": i for i in range(size)})
        ask("HPEXPIREAT", key, DEADLINE_MS + size, "FIELDS", 2, "field 1", "field 2")
        ask("HPERSIST", key, "FIELDS", 1, "field 2")
        ask("HSETEX", key, "PXAT", DEADLINE_MS, "FIELDS", 1, "set with a deadline", "value")
        ask("HPEXPIRE", key, 1, "FIELDS", 1, "field 3")
        wait_until(lambda key=key: not client.hexists(key, "field 3"), "a field to expire")
    ask("XADD", stream := f"{{{tag}}}stream", "1-1", "field", "value")
    ask("XGROUP", "CREATE", stream, "workers", 0)
    ask("XREADGROUP", "GROUP", "workers", "first", "STREAMS", stream, ">")
    ask("XNACK", stream, "workers", "SILENT", "IDS", 1, "1-1")
    before = client.info()
    ask("CONFIG", "SET", "maxmemory", before["used_memory"] + (2 << 20), "maxmemory-policy", "volatile-ttl")
    for i in count():
        client.set(f"{{{tag}}}cached:{i}", f"{i:4}" * 5000, pxat=DEADLINE_MS - 10_000 + i)
        if client.info()["evicted_keys"] > before["evicted_keys"]:
            break
    ask("CONFIG", "SET", *(word for setting in SETTINGS.items() for word in setting))
    client.delete(*sorted(client.keys(f"{{{tag}}}cached:*"))[5:])  # not the evicted ones: those must stay away
    return key_slot(tag.encode())


def described(cell):
    """Return a cell's map of slots, its settings, and the deadlines of its fields."""
    with cell.client(cell.master(), protocol=2, decode_responses=True) as client:
        fields = {key: client.hkeys(key) for key in client.keys("*fields*")}
        settings = client.config_get(*SETTINGS)
        client.response_callbacks.clear()
        ask = client.execute_command
        return {
            "slots": sorted([first, last, master[1]] for first, last, master in ask("CLUSTER", "SLOTS")),
            "settings": settings,
            "fields": {
                key: dict(zip(names, ask("HPEXPIRETIME", key, "FIELDS", len(names), *names), strict=True))
                for key, names in fields.items()},
        }
