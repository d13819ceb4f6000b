"""Fields of hashes that expire: both cores beside a plain model, while time passes."""

from copy import deepcopy
from itertools import islice
from random import Random

import pytest
from tests.core.store.probes import KINDS, T, tidy
from tests.core.store.test_snapshot import load, rest, snapshot
from tests.core.store.test_typed import CORES, ask, new
from tests.redis_server.types import fields as generated

from fastpaxos_live.codec.rdb import seal
from fastpaxos_live.sim.cell.link import decode
from fastpaxos_live.spec.formats import SECTION_END, SECTION_ENTRIES
from fastpaxos_live.spec.limits import REMOVED_FIELDS
from fastpaxos_live.testing import request

KEYS, FIELDS = "hij", "abcd"


def parsed(probe, line, time_ms=T):
    return decode(bytearray(ask(probe, line, time_ms)), 0, 2)[0]


def together(probe, lines, time_ms, guard=""):
    """Run commands in one log entry, before it removes the fields that its time hides."""
    parts = " ".join(f"THEN {len(line.split())} {line}" for line in ["DEL none", *lines])
    return parsed(probe, f"FPL.MULTIOP {guard} {parts}", time_ms)[1][1:]


class Model:
    """By key: its deadline, and by field the value and the deadline."""

    def __init__(self):
        self.keys, self.now = {}, T

    def pass_time(self, ms):
        self.now += ms
        for key, (deadline, hash) in [*self.keys.items()]:
            hash = {field: pair for field, pair in hash.items() if not 0 < pair[1] <= self.now}
            self.keys[key] = deadline, hash
            if not hash or 0 < deadline <= self.now:
                del self.keys[key]

    def change(self, random):
        """Return a write, which it has done itself."""
        key, other, field, ms = *random.sample(KEYS, 2), random.choice(FIELDS), random.randint(1, 30)
        deadline, hash = self.keys.setdefault(key, (0, {}))
        value, before = hash.get(field, (0, 0))
        line, after = random.choice([
            *[(f"HSETEX {key} PX {ms} FIELDS 1 {field} {ms}", (ms, self.now + ms))] * 4,
            (f"HSET {key} {field} {ms}", (ms, 0)), (f"HSETEX {key} KEEPTTL FIELDS 1 {field} 1", (1, before)),
            (f"HINCRBY {key} {field} 1", (value + 1, before)), (f"HSETNX {key} {field} 1", (value or 1, before)),
            *[(f"HPEXPIRE {key} {ms} FIELDS 1 {field}", (value, self.now + ms))] * 2,
            (f"HPERSIST {key} FIELDS 1 {field}", (value, 0)), (f"HDEL {key} {field}", (0, 0)),
            (f"HGETDEL {key} FIELDS 1 {field}", (0, 0)), (f"PEXPIRE {key} {2 * ms}", None), (f"PERSIST {key}", None),
            (f"COPY {key} {other} REPLACE", None), (f"RENAME {key} {other}", None),
        ])  # fmt: skip
        if after:
            hash[field] = after
            hash.pop(field if not after[0] else None, None)
        elif line[0] == "P":
            self.keys[key] = self.now + 2 * ms if "EXPIRE" in line else 0, hash
        elif hash:
            self.keys[other] = deepcopy(self.keys[key]) if line[0] == "C" else self.keys.pop(key)
        self.pass_time(0)
        return line

    def reads(self, key):
        """Return reads with their replies."""
        deadline, hash = self.keys.get(key, (-2, {}))
        values = [b"%d" % hash[field][0] if field in hash else None for field in FIELDS]
        times = [hash[field][1] or -1 if field in hash else -2 for field in FIELDS]
        return {
            f"HMGET {key} {' '.join(FIELDS)}": values, f"HPEXPIRETIME {key} FIELDS 4 {' '.join(FIELDS)}": times,
            f"HLEN {key}": len(hash), f"EXISTS {key}": int(key in self.keys), f"PEXPIRETIME {key}": deadline or -1,
            "DBSIZE": len(self.keys), f"HGET {key} a": values[0], f"HSTRLEN {key} b": len(values[1] or b""),
            f"HEXISTS {key} c": int("c" in hash),
        }  # fmt: skip


@pytest.mark.long(but=2)
@pytest.mark.parametrize("seed", range(12))
def test_random_changes_and_times(seed):
    random, model, probes = Random(seed), Model(), [new(core) for core in KINDS]
    for _ in range(300):
        model.pass_time(random.choice((0, 1, 5, 12)))
        writes, key = [model.change(random) for _ in range(random.randrange(3))], random.choice(KEYS)
        reads, names = model.reads(key), sorted(field.encode() for field in model.keys.get(key, (0, {}))[1])
        lines = [*writes, *reads, f"HKEYS {key}", f"HSCAN {key} 0 NOVALUES", f"HRANDFIELD {key} 9", f"DUMP {key}"]
        ours, compiled = (together(probe, lines, model.now) for probe in probes)
        *replies, listed, (_, scanned), drawn, dump = ours[len(writes) :]
        assert dict(zip(reads, replies, strict=True)) == reads
        assert sorted(listed) == sorted(scanned) == sorted(drawn) == names
        assert repr(ours) == repr(compiled)
        assert len({(probe.state(), probe.weighed()[:2], probe.stored(), probe.version(b"h")) for probe in probes}) == 1
        for probe in probes if dump and random.random() < 0.2 else ():
            ttl = b"%d" % model.keys[key][0]
            probe.feed(request(b"RESTORE", key.encode(), ttl, dump, b"REPLACE", b"ABSTTL"), model.now)
    for probe in probes:
        probe.check()


def test_both_cores_reply_the_same_to_odd_requests():
    probes = [new(core) for core in KINDS]
    for args in islice(generated.requests(Random(0), False), 1000):
        assert len({(probe.feed(request(*args), T), probe.state()) for probe in probes}) == 1, args


def many(probe, key, count, time):
    assert ask(probe, f"HSETEX {key} {time} FIELDS {count} " + " ".join(f"f{at} v" for at in range(count))) == b":1\r\n"


@CORES
def test_many_fields_are_hidden_at_once_and_removed_in_parts(core):
    probe = new(core)
    many(probe, "h", 2 * REMOVED_FIELDS + 1, "PX 5")
    ask(probe, "HSET h stays 1")
    ask(probe, "RPUSH l h")
    versions = {probe.version(b"h")}
    for _ in range(3):
        assert probe.state()[3] == T + 5
        probe.expire(T + 5)
        versions.add(probe.version(b"h"))
        assert parsed(probe, "HGETALL h") == [b"stays", b"1"]
        assert (parsed(probe, "HLEN h"), parsed(probe, "HRANDFIELD h -3")) == (1, [b"stays"] * 3)
        assert {parsed(probe, f"SORT_RO l BY nosort GET *->f{at}")[0] for at in range(990, 1000)} == {None}
    assert (probe.state()[3], len(versions)) == (0, 4)
    assert parsed(probe, "DUMP h")[0] == 4  # as any other hash


@CORES
def test_the_removal_keeps_up_with_the_writes(core):
    probe = new(core)
    ask(probe, "HSET h stays 1")
    many(probe, "h", 2 * REMOVED_FIELDS, "PX 5")
    ask(probe, f"HSETEX i PX 9 FIELDS {REMOVED_FIELDS} " + " ".join(f"f{at} v" for at in range(REMOVED_FIELDS)), T + 5)
    assert probe.state()[3] == T + 14


@CORES
def test_a_hidden_field_fails_the_test_of_a_version(core):
    probe = new(core)
    ask(probe, "HSET h a 1 b 2")
    ask(probe, "HPEXPIRE h 5 FIELDS 1 a")
    guard = f"IF VERSION h = {probe.version(b'h')}"
    assert (together(probe, ["HLEN h"], T + 4, guard), together(probe, ["HLEN h"], T + 5, guard)) == ([2], [])


@CORES
def test_a_read_of_a_field_that_is_due_needs_a_log_entry(core):
    probe = new(core)
    for line in ["HSET h a 1 b 2", "HSET other a 1", "HPEXPIRE h 5 FIELDS 1 a"]:
        ask(probe, line)
    for line, is_due in [("HLEN h", True), ("HGET other a", False), ("SORT_RO l BY *->a", True), ("DBSIZE", False)]:
        read = probe.encode(request(*line.encode().split()))[1]
        assert (probe.reads_expired(read, T + 4), probe.reads_expired(read, T + 5)) == (False, is_due), line


@CORES
def test_a_string_keeps_only_the_deadline_of_the_key(core):
    probe = new(core)
    for line in ["HSETEX h PX 5 FIELDS 1 a 1", "COPY h i", "PEXPIRE i 9", "SET h v KEEPTTL", "SET i v KEEPTTL"]:
        ask(probe, line)
    assert (parsed(probe, "PTTL h"), parsed(probe, "PTTL i"), probe.state()[3]) == (-1, 9, T + 9)


def timed_hashes(core):
    probe = new(core)
    many(probe, "all", 3, "PX 20")
    many(probe, "large", 3000, "PX 10")
    for line in ["HSET large stays 1", "PEXPIRE large 30", "PEXPIRE all 40", "COPY large copy"]:
        ask(probe, line)
    return probe


@CORES
def test_a_snapshot_has_the_deadlines_of_its_beginning(core):
    probe, loaded = timed_hashes(core), new(core)
    calm, state = snapshot(probe), probe.state()
    assert probe.begin_snapshot()
    ask(probe, "PERSIST copy")
    probe.expire(T + 10)
    chunks = rest(probe)
    probe.end_snapshot()
    tidy(probe)
    assert chunks == calm
    assert all(load(loaded, chunk) for chunk in chunks) and loaded.load(SECTION_END, 1, 0, 0, b"")
    assert loaded.state() == state
    ask(loaded, "PERSIST copy")
    loaded.expire(T + 10)
    assert (loaded.state(), loaded.version(b"large")) == (probe.state(), probe.version(b"large"))
    assert [parsed(loaded, f"PEXPIRETIME {key}") - T for key in ("all", "large")] == [40, 30]


def test_both_cores_refuse_the_same_damage_in_a_snapshot():
    probe = new("compiled")
    ask(probe, "HSETEX h PX 5 FIELDS 1 a 1")
    ask(probe, "PEXPIRE h 9")
    state, (section, database, count, data) = snapshot(probe)
    assert section == SECTION_ENTRIES
    for at in range(len(data)):
        probes = [new(core) for core in KINDS]
        damaged = section, database, count, data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]
        [is_taken] = {load(one, state) and load(one, damaged) and one.load(SECTION_END, 1, 0, 0, b"") for one in probes}
        for one in probes if is_taken else ():
            one.check()
            assert sum(parsed(one, f"HPEXPIRETIME {key} FIELDS 1 a")[0] for key in "hi") == T + 5 - 2


AT = (T + 7).to_bytes(8, "little")
PACKED = b"\x19\0\0\0\x06\0\x81a\x02\x81v\x02\xf2" + AT[:3] + b"\x04\x81b\x02\x01\x01\0\x01\xff"
PAYLOADS = {
    "hash of 7.4": seal(b"\x18" + AT + b"\x02\x01\x01a\x01v\0\x01b\x011", 12),
    "packed": seal(b"\x19" + AT + b"\x19" + PACKED, 12),
    "before 7.4": seal(b"\x16\x02\x80" + AT[3::-1] + b"\x01a\x01v\0\x01b\x011", 12),
    "Valkey": seal(b"\x16\x02\x01a\x01v" + AT + b"\x01b\x011" + b"\xff" * 8, 80),
}


@CORES
@pytest.mark.parametrize("payload", PAYLOADS.values(), ids=PAYLOADS)
def test_restore_reads_each_encoding(core, payload):
    probe = new(core)
    assert probe.feed(request(b"RESTORE", b"h", b"0", payload), T) == b"+OK\r\n"
    assert together(probe, ["HPTTL h FIELDS 2 a b", "HMGET h a b"], T) == [[7, -1], [b"v", b"1"]]
    body, version = payload[:-10], payload[-10]
    for size in range(1, len(body)):
        assert probe.feed(request(b"RESTORE", b"i", b"0", seal(body[:size], version)), T) == b"-ERR Bad data format\r\n"
