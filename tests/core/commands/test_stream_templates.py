"""Entries that share the names of their fields take less memory, and no command or tool shows anything else of that."""

from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, MIB, PROBES, T

from fastpaxos_live.spec.levels import LEVEL_TEMPLATES
from fastpaxos_live.spec.types.streams import STREAM_SHORT_BYTES, STREAM_TEMPLATE_BYTES, STREAM_TEMPLATES_MAX
from fastpaxos_live.testing import request

TWENTY = [word for number in range(20) for word in (f"field:{number}", "0123456789")]
READS = """
    XRANGE x - +; XREVRANGE x + - COUNT 3; XREAD STREAMS x 9; XREADGROUP GROUP g c COUNT 40 STREAMS x >;
    XREADGROUP GROUP g c STREAMS x 0; XCLAIM x g d 0 5 6 7; XAUTOCLAIM x g e 0 0; XINFO STREAM x;
    XREADGROUP GROUP g c CLAIM 0 STREAMS x >; XINFO STREAM x FULL COUNT 0; DUMP x
""".split(";")


def at_level(make: Any, level: int) -> Any:
    probe = make(1, 8 * MIB, 2)
    probe.set_level(level)
    return probe


def sent(*words: object) -> bytes:
    return request(*(word if isinstance(word, bytes) else str(word).encode() for word in words))


def entry(random: Random) -> list[object]:
    """Return fields and values: with more kinds of names than a stream has templates, and sizes near each limit."""
    name = random.choice(("", "*", "$1\r\n", "n" * (STREAM_TEMPLATE_BYTES - 19), "n" * (STREAM_TEMPLATE_BYTES - 18)))
    names = random.choice((["a", "b"], ["b", "a"], ["a"], ["a", "a"], [name], [random.randrange(STREAM_TEMPLATES_MAX)]))
    sizes = 0, 1, 9, 10, 99, 100, 101, 255, 256, 999, 1000, STREAM_SHORT_BYTES - 20, STREAM_SHORT_BYTES - 19
    return [word for name in names for word in (name, random.randbytes(random.choice(sizes)))]


def test_all_replies_are_those_of_the_level_before(fresh_seed: int) -> None:
    random, probes = Random(fresh_seed), [at_level(make, LEVEL_TEMPLATES - 1) for make in KINDS.values()]
    before = at_level(KINDS["compiled"], LEVEL_TEMPLATES - 1)

    def ask(*words: object) -> bytes:
        bound = probes[1].bound(probes[1].encode(sent(*words))[1])
        assert bound == probes[0].bound(probes[0].encode(sent(*words))[1])
        [reply] = {probe.feed(sent(*words), T) for probe in (*probes, before)}
        assert not reply.startswith(b"-") and len(reply) <= bound and probes[0].state() == probes[1].state()
        return reply

    ask("XGROUP", "CREATE", "x", "g", 0, "MKSTREAM")
    for id in range(1, 120):
        for probe in probes if id == 4 else ():
            probe.set_level(LEVEL_TEMPLATES)
        ask("XADD", "x", id, *entry(random))
    dump = [ask(*text.split()) for text in READS][-1].split(b"\r\n", 1)[1][:-2]
    ask("RESTORE", "y", 0, dump)
    assert ask("XRANGE", "y", "-", "+") == ask("XRANGE", "x", "-", "+")


@PROBES
def test_the_names_count_once(make: Any) -> None:
    probe, sizes = at_level(make, LEVEL_TEMPLATES), []
    for _ in range(2):
        probe.feed(sent("XADD", "x", "*", *TWENTY) * 50, T)
        sizes.append(probe.weighed()[0])
    assert sizes[1] - sizes[0] < 50 * 1.5 * len("0123456789") * 20


@PROBES
def test_a_bound_covers_the_names(make: Any) -> None:
    probe = at_level(make, LEVEL_TEMPLATES)
    probe.feed(sent("XADD", "x", "*", "n" * 2000, "") * 50, T)
    for words in ("XRANGE", "x", "-", "+"), ("DUMP", "x"), ("XREAD", "STREAMS", "x", 0):
        assert 100_000 < len(probe.feed(sent(*words), T)) <= probe.bound(probe.encode(sent(*words))[1])


def test_the_limit_of_a_reply_counts_the_names_that_it_has() -> None:
    probe = at_level(KINDS["compiled"], LEVEL_TEMPLATES)
    long, short = sent("XADD", "x", "*", "n" * 2000, ""), sent("XADD", "x", "*", "n", "")
    probe.feed(long * 3 + short * 34_000, T)
    assert probe.feed(sent("XRANGE", "x", "-", "+"), T).startswith(b"*34003\r\n")
    probe.feed(long * 34_000, T)
    assert probe.feed(sent("XRANGE", "x", "-", "+"), T).startswith(b"-ERR")


@pytest.mark.parametrize("kind", ["compiled", pytest.param("reference", marks=pytest.mark.long)])
def test_a_read_is_not_cut_for_names_that_its_entries_lack(kind: str) -> None:
    probe = at_level(KINDS[kind], LEVEL_TEMPLATES)
    for key, count in ("x", 30_000), ("y", 34_000):
        probe.feed(sent("XADD", key, "*", "n" * 2000, "") * 3 + sent("XADD", key, "*", "n", "") * (count - 3), T)
        probe.feed(sent("XGROUP", "CREATE", key, "g", 0), T)
    for words in ("XREAD", "STREAMS", "x", "y", 0, 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", "y", ">", ">"):
        reply = probe.feed(sent(*words), T)
        assert b"x\r\n*30000\r\n" in reply and b"y\r\n*34000\r\n" in reply
