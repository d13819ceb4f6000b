"""Streams, where redis-server 7.0 is no witness: the log time, what later versions changed, limits, and waiting."""

from dataclasses import asdict
from itertools import islice
from random import Random

import pytest
from tests.core.store.probes import MIB, T, pair
from tests.redis_server.types.streams import requests
from tests.redis_server.witness import Line, Reader

from fastpaxos_live.codec.ops import op_decode, op_encode
from fastpaxos_live.codec.words import pack_words, unpack_words
from fastpaxos_live.reference.commands.encodings import EncodingLimits
from fastpaxos_live.reference.commands.request import READ, WRITE
from fastpaxos_live.spec.errors import ADVICE_PENDING, ERR_CHANGED, ERR_REPLY
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import CHANGED_MAX, LEAST
from fastpaxos_live.spec.types import streams as spec
from fastpaxos_live.spec.types.blocking import TRY_FIRST, TRY_LAST, TRY_WOKEN
from fastpaxos_live.testing import request


def plain(reply):
    if isinstance(reply, Line):
        return int(reply.text[1:]) if reply.text.startswith(b":") else reply.text.decode()
    return list(map(plain, reply)) if isinstance(reply, list) else reply and reply.decode()


def fields(reply) -> dict:
    return dict(zip(reply[::2], reply[1::2], strict=True))


class Both:
    """The probes of both cores, which must agree."""

    def __init__(self, *lines: str) -> None:
        self.probes, self.now = pair(1, 64 * MIB), T
        for probe in self.probes:
            probe.set_level(LEVEL_MAX)
        for line in lines:
            self(line)

    def agreed(self, action):
        one, other = map(action, self.probes)
        assert one == other
        assert self.probes[0].state() == self.probes[1].state()
        return one

    def __call__(self, line: str):
        sent = request(*(word.replace(b'""', b"") for word in line.encode().split()))
        return plain(Reader(self.agreed(lambda probe: probe.feed(sent, self.now))).next())

    def tried(self, line: str, attempt: int) -> bytes:
        op = op_decode(self.probes[0].encode(request(*line.encode().split()))[1], 0)
        return self.agreed(lambda probe: probe.run(op_encode(op.opcode, op.flags, -1 - attempt, op.items), self.now))


def test_ids_follow_the_log_time_and_never_go_back():
    ask = Both()
    assert [ask("XADD s * f v"), ask("XADD s * f v")] == [f"{T}-0", f"{T}-1"]
    ask.now += 5
    assert ask("XADD s * f v") == f"{T + 5}-0"
    assert ask(f"XSETID s {T + 9}-{2**64 - 1}") == "+OK"
    assert ask("XADD s * f v") == f"{T + 10}-0"
    assert [ask(f"XDEL s {T + 10}"), ask("XTRIM s MAXLEN 0")] == [1, 3]
    assert ask("XSETID s 1") == spec.ERR_XSETID_DELETED.decode().strip()
    assert ask("XADD s * f v") == f"{T + 10}-1"


def test_counters_stop_at_the_highest_integer():
    top = 2**63 - 1
    ask = Both("XADD s 1 f v", f"XSETID s 1 ENTRIESADDED {top}", f"XGROUP CREATE s g 1 ENTRIESREAD {top}")
    for line in "XADD s 2 f v", "XADD s MAXLEN 2 3 f v", "XREADGROUP GROUP g c STREAMS s >":
        ask(line)
    assert ask(f"XCLAIM s g c 0 2 RETRYCOUNT {top}") == ask("XCLAIM s g c 0 2")
    stream = fields(ask("XINFO STREAM s FULL"))
    group = fields(stream["groups"][0])
    assert stream["entries-added"] == group["entries-read"] == group["pending"][0][3] == top


def test_idle_times():
    ask = Both("XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >")
    ask.now += 70
    assert ask("XREADGROUP GROUP g ann STREAMS s >") is None
    assert ask("XCLAIM s g bob 71 1") == []
    ask.now += 30
    assert [ask("XPENDING s g IDLE 100 - + 9"), ask("XPENDING s g IDLE 101 - + 9")] == [[["1-0", "ann", 100, 1]], []]
    assert list(map(fields, ask("XINFO CONSUMERS s g"))) == [
        {"name": "ann", "pending": 1, "idle": 30, "inactive": 100},
        {"name": "bob", "pending": 0, "idle": 30, "inactive": -1},
    ]
    assert ask("XAUTOCLAIM s g bob 100 - JUSTID") == ["0-0", ["1-0"], []]
    consumers = map(fields, fields(fields(ask("XINFO STREAM s FULL"))["groups"][0])["consumers"])
    assert [(one["seen-time"], one["active-time"]) for one in consumers] == [(T + 70, T), (T + 100, T + 100)]


def test_the_lag_is_exact_or_unknown():
    random, ask, known = Random(0), Both("XGROUP CREATE s g 0 MKSTREAM"), 0
    for ms in range(1, 400):
        ask(random.choice([
            *[f"XADD s {ms} f v"] * 6, *["XREADGROUP GROUP g c COUNT 3 NOACK STREAMS s >"] * 2,
            f"XDEL s {max(ms - random.randrange(9), 1)}", f"XTRIM s MAXLEN {random.randrange(9)}",
        ]))  # fmt: skip
        group = fields(ask("XINFO GROUPS s")[0])
        assert group["lag"] in (None, len(ask(f"XRANGE s ({group['last-delivered-id']} +")))
        known += group["lag"] is not None
    assert known > 250


@pytest.mark.parametrize(("setting", "size", "kept"), [(100, 1, 130), (7, 1, 34), (0, 1, 230), (100, 9000, 31)])
def test_rough_trimming_takes_whole_nodes_of_bounded_size(setting, size, kept):
    ask = Both()
    try:
        ask.agreed(lambda probe: probe.limit_encodings(asdict(EncodingLimits(stream_entries=setting))))
        for _ in range(230):
            ask(f"XADD s MAXLEN ~ 31 * f {'v' * size}")
    finally:
        ask.agreed(lambda probe: probe.limit_encodings(asdict(EncodingLimits())))
    assert ask("XLEN s") == kept


def test_the_first_try_of_a_waiter_resolves_the_last_id():
    ask, line = Both("XADD s 5-1 f v", "SET text 1"), "XREAD BLOCK 0 STREAMS s new s $ $ 7"
    assert [ask.tried(line, attempt) for attempt in (TRY_FIRST, TRY_WOKEN, TRY_LAST)] == [
        b"?5-1 0-0 7-0\r\n", b"?\r\n", b"*-1\r\n"]  # fmt: skip
    assert ask.tried("XREAD BLOCK 0 STREAMS text 0", TRY_FIRST).startswith(b"-WRONGTYPE")
    assert ask.tried("XREAD BLOCK 0 STREAMS text 0", TRY_WOKEN) == b"?\r\n"


def test_a_woken_group_read_that_finds_nothing_changes_nothing():
    ask, line = Both("XGROUP CREATE s g $ MKSTREAM"), "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"
    assert ask.tried(line, TRY_FIRST) == b"?\r\n"
    before = ask("FPL.VERSION s"), ask("XINFO STREAM s FULL")
    ask.now += 1000
    assert ask.tried(line, TRY_WOKEN) == b"?\r\n"
    assert (ask("FPL.VERSION s"), ask("XINFO STREAM s FULL")) == before
    ask("XGROUP DESTROY s g")
    assert ask.tried(line, TRY_WOKEN) == spec.ERR_XREADGROUP_MISSING % (b"s", b"g")
    for probe in ask.probes:
        probe.set_level(2)
    assert ask.tried(line, TRY_WOKEN) == spec.ERR_XREADGROUP_GONE
    ask("SET s 1")
    assert ask.tried(line, TRY_WOKEN) == spec.ERR_XREADGROUP_KEY_GONE


@pytest.mark.parametrize(("before", "line"), [
    ("XGROUP CREATE s new 0", "XREADGROUP GROUP new c STREAMS s >"),
    ("XGROUP SETID s done 0", "XREADGROUP GROUP done c STREAMS s >"),
    ("XREADGROUP GROUP g c STREAMS other s > >", "XREADGROUP GROUP g c STREAMS s 0"),
    ("XREADGROUP GROUP g c STREAMS s >", "XPENDING s g - + 9999"),
])  # fmt: skip
def test_a_bound_covers_what_an_earlier_write_does_to_a_group(before, line):
    ask = Both(*["XADD s * f v"] * 200, "XGROUP CREATE s g 0", "XGROUP CREATE s done $")
    ask("XGROUP CREATE other g 0 MKSTREAM")
    write, operation = (ask.probes[0].encode(request(*text.encode().split()))[1] for text in (before, line))
    bound = ask.agreed(lambda probe: probe.bound(operation, write))
    ask(before)
    assert 200 * 20 < len(ask.agreed(lambda probe: probe.run(operation, T))) <= bound


def test_a_reply_that_is_too_long_changes_nothing():
    ask = Both(f"XADD s 1 f {'v' * MIB}", "XGROUP CREATE s g 0")
    ask.agreed(lambda probe: probe.set_level(3))
    before, many = ask.probes[0].state(), "s " * 600 + "> " * 600
    for line in f"XCLAIM s g c 0 {'1 ' * 600} FORCE", f"XREADGROUP GROUP g c COUNT 1 STREAMS {many}":
        assert ask(line) == ERR_REPLY.decode().strip()
    assert ask.probes[0].state() == before


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("read", "id"), [
    ("XREAD", "0"), ("XREAD COUNT 9", "0"), ("XREADGROUP GROUP g c COUNT 9", "0"),
    ("XREADGROUP GROUP g c COUNT 9 CLAIM 0", ">")])
def test_a_read_of_too_many_bytes_returns_the_first_entries(read, id):
    ask = Both(f"XADD s 1 f {'v' * MIB}", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
    line = request(*f"{read} STREAMS {'s ' * 70} {f'{id} ' * 70}".encode().split())
    assert ask.agreed(lambda probe: probe.feed(line, T)[:5]) == b"*63\r\n"


@pytest.mark.long
def test_a_backlog_of_large_entries_is_delivered_and_claimed_in_parts():
    ask = Both(*(f"XADD s {id} f {'v' * (15 * MIB)}" for id in range(1, 6)), "XGROUP CREATE s g 0")
    assert [len(ask("XREADGROUP GROUP g c COUNT 10 STREAMS s >")[0][1]) for _ in range(2)] == [2, 3]
    assert [ask(f"XAUTOCLAIM s g other 0 {cursor}")[0] for cursor in ("0", "5-0")] == ["5-0", "0-0"]


def test_a_history_that_does_not_fit_is_not_reported_as_finished():
    ask = Both(*(f"XGROUP CREATE {key} g 0 MKSTREAM" for key in "stu"), "XADD t 1 f v")
    ask(f"XADD s 1 f {'v' * (20 * MIB)}")
    ask("XREADGROUP GROUP g c STREAMS s t > >")
    served = ask("XREADGROUP GROUP g c STREAMS s s s s t u 0 0 0 0 0 0")
    assert [(key, len(entries)) for key, entries in served] == [*[("s", 1)] * 3, ("u", 0)]


@pytest.mark.long
def test_a_backlog_beyond_the_limit_is_read_in_parts():
    ask = Both("XGROUP CREATE s g 0 MKSTREAM")
    del ask.probes[0]
    ask.agreed = lambda action: action(ask.probes[0])
    ask.probes[0].feed(request(b"XADD", b"s", b"*", b"f", b"v") * (CHANGED_MAX + 1), T)
    for count in f"COUNT {CHANGED_MAX // 2 + 1}", "":
        assert len(ask(f"XREADGROUP GROUP g c {count} STREAMS s >")[0][1]) == CHANGED_MAX // 2
    assert len(ask("XREADGROUP GROUP g c STREAMS s >")[0][1]) == 1
    assert ask("XGROUP DELCONSUMER s g c") == (ERR_CHANGED[:-2] + ADVICE_PENDING).decode().strip()
    cursor, claimed, _ = ask("XAUTOCLAIM s g other 0 - COUNT 999999 JUSTID")
    assert (cursor, len(claimed)) == (f"{T}-{spec.STREAM_CLAIMS_MAX}", spec.STREAM_CLAIMS_MAX)
    assert [ask("XGROUP DELCONSUMER s g other"), ask("XGROUP DESTROY s g")] == [spec.STREAM_CLAIMS_MAX, 1]
    ask.probes[0].check()


@pytest.mark.parametrize("count", [500, pytest.param(20_000, marks=pytest.mark.long)])
def test_any_words_from_a_peer_have_the_same_bound_and_effect_in_both_cores(count):
    random, ask = Random(count), Both()
    opcodes = [opcode for name, opcode in vars(spec).items() if name.startswith("OP_X")]
    for args in islice(requests(random, False), count):
        kind, data = ask.agreed(lambda probe, args=args: tuple(probe.encode(request(*args))))
        if kind not in (READ, WRITE):
            continue
        op = op_decode(data, 0)
        if op.opcode in opcodes and random.random() < 0.4:
            opcode = random.choice([op.opcode, random.choice(opcodes)])
            words = [word for word in unpack_words(op.items[0][1]) if random.random() < 0.85]
            words += [b"GROUP"] * (LEAST[opcode][1] - len(words))
            items = [(op.items[0][0], pack_words(words)), *op.items[1:] * (opcode == op.opcode)]
            data = op_encode(opcode, random.randrange(256), random.choice([0, -1, -2, 2**63 - 1, -(2**63)]), items)
        ask.now += random.randrange(3)
        ask.agreed(lambda probe, data=data: (probe.bound(data), probe.run(data, ask.now)))
