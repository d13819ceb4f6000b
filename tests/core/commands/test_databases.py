"""Sixteen databases: the effect of each command, also at a replica that forwards, and the versions of their keys."""

from struct import pack
from types import SimpleNamespace
from typing import Any

import pytest
from tests.core.replica.test_replies import started
from tests.core.store.probes import PROBES, SEED, T, apply, set_operation
from tests.kit.hand import CELL_ID, config
from tests.kit.solo import Solo

from fastpaxos_live.codec.chunks import state_decode, state_encode
from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_encode, op_place
from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.groups import learned_group, members_value
from fastpaxos_live.interfaces import Replica
from fastpaxos_live.spec.formats import EPOCH, FEATURES, OPERATIONS, SECTION_ENTRIES, SECTION_STATE, SNAPSHOT_MORE
from fastpaxos_live.spec.limits import DATABASES_MAX, REMOVED_KEYS
from fastpaxos_live.spec.operations import FLAG_NX, OP_MOVE, OP_SET
from fastpaxos_live.testing import request


def talk(probe: Any, text: str) -> list[str]:
    """Return the replies to these requests, with a `;` between them. No argument has spaces, and no value line ends."""
    lines = [line.strip().encode().split() for line in text.split(";")]
    return [probe.feed(request(*line), T).decode().removesuffix("\r\n") for line in lines]


TALKS = {
    "SET k v; SELECT 3; GET k; SET k w; SELECT 0; GET k; SELECT 3; GET k": "+OK +OK $-1 +OK +OK $1|v +OK $1|w",
    "SET k v; MOVE k 3; GET k; DBSIZE; SELECT 3; GET k; MOVE k 0; MOVE k 0": "+OK :1 $-1 :0 +OK $1|v :1 :0",
    "SET k v; SELECT 1; SET k w; MOVE k 0; GET k; SELECT 0; GET k": "+OK +OK +OK :0 $1|w +OK $1|v",
    "SET k v PXAT 9000000; MOVE k 1; SELECT 1; PEXPIRETIME k; MOVE none 0": "+OK :1 +OK :9000000 :0",
    "SET k v; COPY k k DB 1; COPY k k DB 1; COPY k k DB 1 REPLACE; SELECT 1; GET k": "+OK :1 :0 :1 +OK $1|v",
    "SELECT 2; SET k v; COPY k l; COPY k l DB 2 REPLACE; SELECT 0; EXISTS k l": "+OK +OK :1 :1 +OK :0",
    "SET k v; SWAPDB 0 9; GET k; SELECT 9; GET k; SWAPDB 9 9; SWAPDB 9 0; EXISTS k": "+OK +OK $-1 +OK $1|v +OK +OK :0",
    "SET k v; SELECT 5; SET k v; FLUSHDB; DBSIZE; SELECT 0; DBSIZE; FLUSHALL; DBSIZE":
        "+OK +OK +OK +OK :0 +OK :1 +OK :0",
    "SELECT 5; SET k v; SELECT 0; FLUSHALL ASYNC; SELECT 5; DBSIZE": "+OK +OK +OK +OK +OK :0",
}
REFUSED = {
    "SELECT 16": "DB index is out of range",
    "SELECT -1": "DB index is out of range",
    "SELECT x": "value is not an integer or out of range",
    "SELECT 2147483648": "value is out of range, value must between -2147483648 and 2147483647",
    "MOVE k 0": "source and destination objects are the same",
    "MOVE k 16": "DB index is out of range",
    "MOVE k x": "value is not an integer or out of range",
    "COPY k k": "source and destination objects are the same",
    "COPY k k DB 0": "source and destination objects are the same",
    "COPY k l DB 16": "DB index is out of range",
    "SWAPDB x 1": "invalid first DB index",
    "SWAPDB 99 x": "invalid second DB index",
    "SWAPDB 0 16": "DB index is out of range",
}


@PROBES
@pytest.mark.parametrize("talked", TALKS)
def test_commands_on_databases(make: Any, talked: str) -> None:
    probe = make(SEED, 1000, 2)
    assert talk(probe, talked) == [reply.replace("|", "\r\n") for reply in TALKS[talked].split()]
    probe.check()


@PROBES
@pytest.mark.parametrize("refused", REFUSED)
def test_a_database_that_is_invalid(make: Any, refused: str) -> None:
    probe = make(SEED, 1000, 2)
    assert talk(probe, f"SET k v; {refused}; GET k") == ["+OK", f"-ERR {REFUSED[refused]}", "$1\r\nv"]


@PROBES
def test_the_checksum_tells_where_a_key_is(make: Any) -> None:
    sums = set()
    for database in range(DATABASES_MAX):
        probe = make(SEED, 1000, 2)
        talk(probe, f"SELECT {database}; SET k v")
        sums.add(probe.state()[2])
        talk(probe, "DEL k")
        assert probe.state() == (0, 0, 0, 0)
    assert len(sums) == DATABASES_MAX


@PROBES
def test_the_bounds_of_a_log_entry_are_for_all_databases_together(make: Any) -> None:
    probe = make(SEED, 1000, 2)
    keys = range(REMOVED_KEYS)
    for database in (0, 1, 15):
        apply(probe, 1, [op_place(set_operation(b"%d" % key, b"v", T), database) for key in keys])
    assert probe.state()[:2] == (3 * REMOVED_KEYS, 3 * REMOVED_KEYS)
    for number in range(1, 4):
        apply(probe, T, [])
        assert probe.state()[:2] == (0, 0)
        assert probe.work()[3] == number * REMOVED_KEYS
    assert probe.state()[3] == 0


@PROBES
def test_keys_that_move_do_not_accumulate(make: Any) -> None:
    """A write removes expired keys from each database to which it adds one."""
    probe = make(SEED, 1000, 2)
    for number in range(4):
        names = [b"%d" % key for key in range(3000 * number, 3000 * (number + 1))]
        moves = [op_encode(OP_MOVE, FLAG_NX, 7, [(name, b"")]) for name in names]
        sets = [set_operation(name, b"v", T + number + 1) for name in names]
        apply(probe, T + number, [one for pair in zip(sets, moves, strict=True) for one in pair])
    assert probe.work()[3] >= 3 * 3000


def test_a_client_keeps_its_database(core: str) -> None:
    solo = Solo(core)
    solo.open(2)
    sent = request(b"SELECT", b"4") + request(b"SET", b"a", b"1") + request(b"SELECT", b"5")
    assert solo.send(sent) == 3 * b"+OK\r\n"
    assert solo.ask("SET b 1") == b"+OK\r\n"
    assert solo.ask("SET c 1 EX 100") == b"+OK\r\n"
    assert b" db=5 " in solo.ask("CLIENT INFO")
    assert solo.ask("EXISTS a b c", 2) == b":0\r\n"
    assert solo.ask("INFO keyspace") == (
        b"$100\r\n# Keyspace\r\ndb4:keys=1,expires=0,avg_ttl=0,subexpiry=0\r\n"
        b"db5:keys=2,expires=1,avg_ttl=0,subexpiry=0\r\n\r\n")
    assert solo.ask("CONFIG GET databases") == b"*2\r\n$9\r\ndatabases\r\n$2\r\n16\r\n"
    assert solo.ask("RESET") == b"+RESET\r\n"
    assert b" db=0 " in solo.ask("CLIENT INFO")
    assert solo.ask("EXISTS a b c") == b":0\r\n"
    assert solo.replica.get(b"b", 5) == b"1"


def test_forwarded_requests_reach_their_databases(core: str) -> None:
    """A pipeline chooses several, while requests before are still on their way."""
    cell, master, first, _ = started(core)
    sent = b"".join(
        request(b"SELECT", b"%d" % database) + request(b"SET", b"k", b"%d" % database) + request(b"INCR", b"n")
        for database in (3, 0, 15, 3)
    )  # fmt: skip
    cell[first].feed_client(0, sent + request(b"GET", b"n") + request(b"DBSIZE"))
    replies = b""
    while replies.count(b"\r\n") < 15:
        replies += cell.reply(first, 0)
    once, twice = b"+OK\r\n+OK\r\n:1\r\n", b"+OK\r\n+OK\r\n:2\r\n"
    assert replies == once * 3 + twice + b"$1\r\n2\r\n" + b":2\r\n"
    cell.run(60)
    for id in cell.ids:
        assert [cell[id].get(b"k", database) for database in (0, 3, 15)] == [b"0", b"3", b"15"]
        assert cell[id].status()["databases"] == {0: (4, 0), 3: (2, 0), 15: (2, 0)}


# --- versions
def operations(epoch: int, *keys: bytes) -> bytes:
    return value_encode(
        CELL_ID, T, epoch, len(keys), OPERATIONS, b"".join(op_encode(OP_SET, 0, 0, [(key, b"v")]) for key in keys))


def epoch(number: int, features: bytes) -> bytes:
    return value_encode(CELL_ID, T, 0, 0, EPOCH, number.to_bytes(8, "little") + features)


def chunks(replica: Replica) -> list[tuple]:
    assert replica.begin_snapshot() is not None
    found, state = [], SNAPSHOT_MORE
    while state == SNAPSHOT_MORE:
        state, *chunk = replica.step_snapshot()
        found += [tuple(chunk)] if chunk[-1] else []
    replica.end_snapshot()
    return found


def test_replicas_agree_on_versions_whatever_they_began_with(core: str) -> None:
    """One replays a log that an earlier program began; the other one has that program's snapshot instead of a part."""
    values = [
        epoch(1 << 24 | 1 << 16, b""), operations(1, b"a", b"b"), operations(1, b"b"),
        epoch(2 << 24 | 1 << 16, FEATURES.to_bytes(8, "little")), operations(2, b"b", b"c"),
        epoch(3 << 24 | 1 << 16, FEATURES.to_bytes(8, "little")), operations(2, b"lost"), operations(3, b"d"),
    ]  # fmt: skip
    meta: Any = SimpleNamespace(cell_id=CELL_ID, replica_id=1)
    log = learned_group(meta, 1, 0, 3 << 24 | 1 << 16, enumerate(values, 1))
    whole, part = load_core(core).Replica(config(1)), load_core(core).Replica(config(1))
    part.load_snapshot(3, T, 1, 1 << 24 | 1 << 16)
    assert part.feed_snapshot(SECTION_STATE, 1, 0, 0, state_encode(0, [2]))
    old = b"".join(pack("<IIQ", 1, 1, 0) + key + b"v" for key in (b"a", b"b"))
    assert part.feed_snapshot(SECTION_ENTRIES, 1, 0, 2, old)
    for replica in (whole, part):
        assert replica.feed_log(log) == len(log)
        assert replica.glance()[0] == len(values)
    found = chunks(whole)
    assert found == chunks(part)
    assert state_decode(found[0][3]) == (5, [4, *[0] * 15])


def test_versions_that_were_lost_do_not_come_again(core: str) -> None:
    """A cell continues with older files, maybe several times: then its epoch leaps."""
    features = FEATURES.to_bytes(8, "little")
    past = [epoch(1 << 24 | 1 << 16, features), operations(1, b"a", b"b")]
    futures = [[operations(1, b"a")]] + [
        [members_value(CELL_ID, leap, 2, {1: 5}), epoch(2 << 24 | 1 << 16, features), operations(leap + 1, b"a")]
        for leap in (1 << 20, 1 << 50, (1 << 50) + (1 << 20))
    ]  # fmt: skip
    stamps = []
    for future in futures:
        replica = load_core(core).Replica(config(1))
        meta: Any = SimpleNamespace(cell_id=CELL_ID, replica_id=1)
        replica.feed_log(learned_group(meta, 1, 0, 2 << 24 | 1 << 16, enumerate(past + future, 1)))
        assert replica.glance()[0] == len(past + future)
        stamps.append(state_decode(chunks(replica)[0][3])[0])
    assert stamps[0] == 4
    assert [b - a > 1_000_000 for a, b in zip(stamps, stamps[1:], strict=False)] == [True] * 3
