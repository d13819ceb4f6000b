"""Collections for the tests of DUMP, RESTORE, `import` and `export`."""

from collections.abc import Iterator
from functools import cache
from io import BytesIO
from random import Random

from tests.kit import ROOT

from fastpaxos_live.ops.migrate.compound import Compound
from fastpaxos_live.ops.migrate.read.rdb import Rdb

DUMPS = sorted((ROOT / "tests/data/dumps").glob("*.rdb"))
TOP = (1 << 64) - 1
# The limits of each encoding of a number or a length.
NUMBERS = [b"%d" % ((sign << bits) - less) for bits in (7, 12, 15, 23, 31, 63) for sign in (1, -1) for less in (0, 1)]
TEXTS = [b"", b"0", b"12", b"13", b"-0", b"007", b"\xff\0\r\n", *(b"x" * size for size in (63, 64, 125, 126, 253, 254))]
LONG = [b"y" * size for size in (4095, 4096, 16_377, 16_379, 16_384)]
SCORES = [b"-inf", b"inf", b"0", b"1.5", b"0.1", b"-3", b"1e100", b"4503599627370497", b"5e-324"]


class _Slicer(Rdb):
    def _value(self, kind, *rest):
        start = self._place()
        found = super()._value(kind, *rest)
        if isinstance(found, Compound):
            self.values[found.key] = bytes([kind]) + self._file.getvalue()[start : self._place()]
        return found


@cache
def recorded() -> dict[str, dict[bytes, bytes]]:
    """Return the collections in the dumps of real servers, by release and key: each is a payload without its end."""
    found = {}
    for path in DUMPS:
        slicer = _Slicer(BytesIO(path.read_bytes()), path.name)
        found[path.stem] = slicer.values = {}
        list(slicer.keys())
    return found


def filling(count: int) -> Iterator[list[bytes]]:
    """Yield requests that make collections in all encodings; some have that many members."""
    random = Random(count)
    many = [b"%d:%d" % (number, random.getrandbits(30)) for number in range(count)]
    forms = {b"numbers": NUMBERS, b"texts": TEXTS, b"short": TEXTS[:8], b"long": LONG, b"many": many}
    forms[b"disputed"] = [b"y" * 16_378, b"z"]  # releases of Redis differ in its encoding
    forms |= {b"ints%d" % bits: [b"-1", b"%d" % (1 << bits)] for bits in (14, 30, 62)}
    for name, members in forms.items():
        for at in range(0, len(members), 1000):
            part = members[at : at + 1000]
            pairs = [text for pair in zip(part, reversed(part), strict=True) for text in pair]
            yield [b"RPUSH", b"list:" + name, *part, part[0]]
            yield [b"SADD", b"set:" + name, *part]
            yield [b"HSET", b"hash:" + name, *pairs]
            yield [b"ZADD", b"zset:" + name, *(text for member in part for text in (random.choice(SCORES), member))]
        for number, member in enumerate(members, 1):
            names = [b"f"] if number % 7 else [member, member]
            id = b"%d-%d" % (number // 3 << 9, number if number % 3 else 0)
            yield [b"XADD", b"stream:" + name, id, *(text for name in names for text in (name, member))]
    lines = f"""XADD s 1-1 a 1; XADD s 1-{TOP} a 2; XADD s 2-0 b 3; XADD s 3-0 a 4
        XADD s {TOP}-5 a 5; XADD s {TOP}-6 a 6
        XGROUP CREATE s g 0; XGROUP CREATE s 12 $; XGROUP CREATE s midway 2-0 ENTRIESREAD 3
        XREADGROUP GROUP g z COUNT 2 STREAMS s >; XREADGROUP GROUP g a STREAMS s >; XACK s g 1-{TOP}
        XCLAIM s g z 0 {TOP}-5 TIME 1600000000000 RETRYCOUNT 70000; XTRIM s MINID 1-2; XDEL s 3-0 {TOP}-6
        XGROUP CREATECONSUMER s g idle; XGROUP CREATE empty g $ MKSTREAM; XADD emptied MAXLEN 0 5-5 a 1
        XGROUP CREATE stream:many g 0; XREADGROUP GROUP g c COUNT {count // 2} STREAMS stream:many >"""
    yield from (line.encode().split() for line in lines.replace("\n", ";").split(";"))


def content(ask, key: bytes) -> object:
    """Return what commands show of a key, without times. `ask` returns a reply of RESP2 as lists and single values."""
    kind = ask(b"TYPE", key)
    kind = kind if isinstance(kind, bytes) else kind.text[1:]
    if kind == b"hash":
        return kind, _named(ask(b"HGETALL", key))
    if kind == b"zset":
        scores = _named(ask(b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"))
        return kind, [(name, float(score)) for name, score in scores.items()]
    if kind == b"set":
        return kind, sorted(ask(b"SMEMBERS", key))
    if kind != b"stream":
        return kind, ask(b"GET", key) if kind == b"string" else ask(b"LRANGE", key, b"0", b"-1")
    info = _named(ask(b"XINFO", b"STREAM", key))
    facts = [info[name] for name in (b"length", b"last-generated-id", b"max-deleted-entry-id", b"entries-added")]
    for group in map(_named, ask(b"XINFO", b"GROUPS", key)):
        name = group[b"name"]
        facts += [name, group[b"last-delivered-id"], group[b"entries-read"]]
        facts += [consumer[:4] for consumer in ask(b"XINFO", b"CONSUMERS", key, name)]
        facts += [(id, owner, count) for id, owner, _, count in ask(b"XPENDING", key, name, b"-", b"+", b"999999")]
    return kind, ask(b"XRANGE", key, b"-", b"+"), facts


def _named(reply: list) -> dict:
    return dict(zip(reply[::2], reply[1::2], strict=True))
