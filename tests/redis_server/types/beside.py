"""Send generated requests to both cores and to a redis-server, and compare the replies.

A module beside this one has the requests of a type:

* `requests(random, large)` yields them without end. With `large`, the collections outgrow their packed form.
* `alike(args, ours, theirs)`, if it is there, accepts parsed replies that differ in a documented way.
* `follow(args, ours, theirs)`, if it is there, returns requests for the redis-server alone, with which it catches up
  after a random write.
* `SINCE`, if it is there, is the first version of Redis that is a witness for the requests, and `UNTIL` the last.

Run one by hand: `python -m tests.redis_server.types.beside hashes [REQUESTS [SEED [reference]]]`.
"""

import re
import sys
import tempfile
import time
from importlib import import_module
from itertools import islice
from pathlib import Path
from random import Random

from tests.core.store.probes import KINDS
from tests.redis_server.comparison import is_documented
from tests.redis_server.witness import MODEL, Line, Reader, Redis, Version, newest, redis_server, shown

from fastpaxos_live.reference.commands.request import READ, WRITE
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 20
OVERRUN = 4  # of the bound for a reply: those of streams and places have more labels than it counts
NAMES = sorted(path.stem for path in Path(__file__).parent.glob("*.py") if "\ndef requests(" in path.read_text())


def generator(name):
    return import_module(f"tests.redis_server.types.{name}")


def known_to(version: Version) -> list[str]:
    """Return the modules for whose requests that Redis is a witness."""
    modules = {name: vars(generator(name)) for name in NAMES}
    return [name for name, has in modules.items() if has.get("SINCE", ()) <= version <= has.get("UNTIL", version)]


def _with_17_digits(reply: object) -> object:
    # As Redis 7.0 writes scores.
    if isinstance(reply, list):
        return [_with_17_digits(part) for part in reply]
    if isinstance(reply, Line) and reply.text.startswith(b","):
        return Line(b"," + _with_17_digits(reply.text[1:]))
    is_score = isinstance(reply, bytes) and re.fullmatch(rb"-?\d+(\.\d+)?(e[-+]\d+)?", reply)
    return b"%.17g" % float(reply) if is_score else reply


def agree(redis: Redis, module, args: list[bytes], reply: bytes, expected: bytes, where: str) -> None:
    """Assert that a reply is that of the redis-server, or differs in a documented way; then let that catch up."""
    if reply == expected:
        return
    reader = Reader(reply)
    ours, theirs = reader.next(), Reader(expected).next()
    if is_documented(args, reply, expected, redis.version):
        return
    if redis.version < MODEL and args[0].upper().startswith((b"Z", b"BZ")):
        ours, theirs = _with_17_digits(ours), _with_17_digits(theirs)
    is_alike = not reader.more() and hasattr(module, "alike") and module.alike(args, ours, theirs)
    assert is_alike, f"{where}\n  here: {reply[:600]!r}\n Redis: {expected[:600]!r}"
    for more in module.follow(args, ours, theirs) if hasattr(module, "follow") else ():
        redis.ask(*more)


def compare(redis: Redis, name: str, seed: int, count: int, resp: int, large: bool, kinds=tuple(KINDS)) -> set[bytes]:
    """Assert that all reply the same, and that the cores have the same state. Return the commands that were sent.

    A redis-server that is no witness for the requests does not get them.
    """
    module, is_witness = generator(name), name in known_to(redis.version)
    redis.ask(b"FLUSHALL")
    redis.ask(b"HELLO", b"%d" % resp)
    probes = [KINDS[kind](1, VALUE_BYTES_MAX, resp) for kind in kinds]
    for probe in probes:
        probe.set_level(LEVEL_MAX)
    sent, write = set(), b""
    for number, args in enumerate(islice(module.requests(Random(seed), large), count)):
        sent.add(args[0].upper())
        now = int(time.time() * 1000)
        kind, operation = probes[0].encode(request(*args))
        bounds = {(probe.bound(operation), probe.bound(operation, write)) for probe in probes if kind in (READ, WRITE)}
        write = operation if kind == WRITE else write
        replies = [probe.feed(request(*args), now) for probe in probes]
        expected = redis.ask(*args) if is_witness else replies[0]
        where = f"request {number}: {shown(args)[:500]}"
        assert len(set(replies)) == 1, f"{where}: the cores reply {[reply[:300] for reply in replies]}"
        assert len({(probe.state(), probe.weighed()[0]) for probe in probes}) == 1, f"{where}: the states differ"
        assert len(bounds) <= 1, f"{where}: the bounds differ: {bounds}"
        assert all(len(replies[0]) <= OVERRUN * (bound + len(operation)) for bound, _ in bounds), f"{where}: {bounds}"
        agree(redis, module, args, replies[0], expected, where)
    for probe in probes:
        probe.check()
    return sent


if __name__ == "__main__":
    name, count, seed, *kinds = [*sys.argv[1:], *["3000", "0"][len(sys.argv) - 2 :]]
    with tempfile.TemporaryDirectory() as folder, redis_server(Path(folder), program=newest()) as port:
        for resp, large in (2, False), (3, False), (2, True), (3, True):
            compare(Redis(port), name, int(seed) + resp, int(count), resp, large, kinds or tuple(KINDS))
    print("no difference")
