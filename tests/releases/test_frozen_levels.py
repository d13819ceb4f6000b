"""Nothing that replicas must agree on changes within a level: opcodes, frames, layouts, numbers, and effects.

levels/ has a record of each level, as its release wrote it. If a test here fails, make the change depend on a level
that no release has had (spec/levels.py). FPL_REWRITE=1 then writes the record of that level; it leaves the records of
released levels alone.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.core.store.probes import KINDS, SEED, T
from tests.kit.examples import MAKING, ROWS, for_core
from tests.releases.recorded import RELEASED_LEVELS
from xxhash import xxh64_hexdigest

from fastpaxos_live.codec.ops import op_code, op_parts
from fastpaxos_live.codec.rdb import seal
from fastpaxos_live.spec import formats, operations, rights
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX
from fastpaxos_live.spec.numbering import LATER, NUMBERS
from fastpaxos_live.testing import request

RECORDS = Path(__file__).with_name("levels")
LEVELS = pytest.mark.parametrize("level", range(1, LEVEL_MAX + 1))
ADVICE = "this must not change within a level: see the head of this file"
# Layouts in which a later level took bytes that were always 0 for a new field, and what they were at level 1.
SPLIT = {("ValueHead", "<QQQIHH"): "<QQQII"}
# Constants of the records that no stored byte depends on: a term of HELLO, and a flag that is never logged.
RETIRED = {"LAST", "SCRIPT_FORMER"}

# Each case runs on GIVEN. "n * command" is a MultiOp with that many of them, {session} is an open session, and {dump}
# the DUMP of a value. Reads count, too: a session keeps their replies.
GIVEN = "MSET s hello n 10 f 1.5; SET t later PX 5000; SETRANGE long 20000 x; SELECT 1; SET s other; SELECT 0"
BITMAP = "SETRANGE k 8388607 x"
MANY = " ".join(map(str, range(600)))
CASES = [
    "SET k v; SET s v NX; SET t v XX GET KEEPTTL; SET t w; SET a v PX 9; SET s v PXAT 1; SETNX s v; SETNX b v",
    "MSET a 1 a 2 t 3; MSETNX b 1 s 2; MSETNX b 1 c 2",
    "INCRBY n -11; INCR s; INCR k; INCRBY k 9223372036854775807; INCRBYFLOAT f 0.1; INCRBYFLOAT n 1e30",
    "APPEND s !; APPEND k 1; APPEND long y; APPEND t x; SETRANGE s 9 x; SETRANGE long 1 y",
    f"{BITMAP}; APPEND k x",
    "GETDEL s; GETDEL k; GETEX n PX 9; GETEX t PERSIST; GETEX f PXAT 1",
    "SETBIT s 1 1; SETBIT k 99 0; BITFIELD n OVERFLOW SAT INCRBY i5 3 99 OVERFLOW FAIL SET u2 0 7 GET u8 0",
    "BITOP AND a s n; BITOP OR b s long; BITOP XOR t s k; BITOP NOT n k",
    "DEL s k s; PEXPIRE n 9 NX; PEXPIRE t 9 GT; PEXPIREAT f 1; PERSIST t; PERSIST k",
    "COPY t k; COPY n s DB 1; COPY n s DB 2 REPLACE; RENAME t n; RENAMENX f s; RENAME x y; MOVE s 1; MOVE f 1",
    "SWAPDB 0 1; GET s; FLUSHDB; SWAPDB 0 1; DBSIZE", "FLUSHALL; FPL.SESSION {session} 1 INCR n",
    "RESTORE k 9 {dump}; RESTORE s 0 {dump}; RESTORE t 0 {dump} REPLACE",
    "FPL.MULTIOP IF VALUE s < i IF ABSENT k IF EPOCH >= 0 THEN 2 INCR n THEN 2 INCR s ELSE 2 DEL n; "
    "FPL.MULTIOP IF VERSION s = 0 THEN 2 DEL s ELSE 2 DEL t; FPL.MULTIOP THEN 2 ECHO x; FPL.VERSION n; FPL.EPOCH",
    "FPL.SESSION {session} 2 INCR n; FPL.SESSION {session} 2 INCR n; FPL.SESSION {session} 1 INCR n; "
    "FPL.SESSION CLOSE {session}; FPL.SESSION {session} 3 INCR n; FPL.SESSION OPEN",
    "SETRANGE k 70000 x; FPL.SESSION {session} 1 GETDEL k; FPL.SESSION {session} 1 GETDEL k",
    "GET s; MGET s k; EXISTS s s k; STRLEN long; TYPE s; PEXPIRETIME t; GETRANGE s 1 -2; LCS s t IDX; DUMP s; "
    "BITCOUNT s 3 30 BIT; BITPOS long 1; BITFIELD_RO s GET i9 3; DEBUG DIGEST-VALUE s",
    # The limits of a MultiOp, from both sides.
    f"{BITMAP}; 64 * SETBIT k 5 1; 65 * SETBIT k 6 1",
    f"{BITMAP}; 128 * BITCOUNT k 0 0; 129 * BITCOUNT k 0 0; 4 * COPY k a; 9 * COPY k b",
    "SETRANGE k 131071 x; 4096 * SETRANGE k 5 x; 4097 * SETRANGE k 6 x",
    "SETRANGE k 1048575 x; 32705 * SETBIT k 5 1; 32706 * SETBIT k 6 1",
    "4 * KEYS x; 5 * KEYS x; 64 * SCAN 0 MATCH x TYPE list; 65 * SCAN 0 MATCH x TYPE list",
    "FPL.CURSOR; SET k v; FPL.CURSOR; FPL.STOPCHANGES; FPL.STOPCHANGES; FPL.CURSOR",
    "DELIFEQ s hell; DELIFEQ s hello; DELIFEQ k v; DELIFEQ t later",
    # Collections. {many} is 600 numbers, which are too many for the packed form.
    "HSET h a 1 b x; HSETNX h a 2; HINCRBY h a 5; HINCRBY h b 1; HINCRBYFLOAT h c 0.1; HDEL h b z; HGETALL h; "
    "HSET s a 1; GET h; DUMP h; HSET h {many}; HSCAN h 0 COUNT 3; COPY h i; HDEL i 2; HMGET h 2 a; DEL h",
    "SADD a 3 1 2; SADD b x 2; SMOVE a b 1; SINTERSTORE c a b; SUNIONSTORE t a b; SDIFFSTORE n a a; SPOP b; "
    "SREM a 2 3; SADD a {many}; SPOP a 3; SINTER a t; SINTERCARD 2 a a LIMIT 5; RESTORE r 9 {set}; SMEMBERS r",
    "RPUSH l a b a c; LPUSHX k a; LINSERT l AFTER b d; LSET l -1 e; LREM l -1 a; LPOS l e; LMOVE l m LEFT RIGHT; "
    "LPUSH l {many}; LTRIM l 5 -2; RPOP l 2; LMPOP 2 k l LEFT COUNT 2; BLPOP k l 1; BRPOPLPUSH m l 1; "
    "BLMPOP 1 1 k RIGHT; LRANGE l -3 -1",
    "ZADD z 1 a -0 b 0.1 c; ZADD z GT CH 0 a 2 b; ZINCRBY z 0.2 c; ZREM z a; ZADD y {many}; ZRANGESTORE x y 9 20; "
    "ZUNIONSTORE u 2 z x WEIGHTS 0.1 3; ZINTERSTORE i 2 x y AGGREGATE MAX; ZDIFFSTORE d 2 y x; "
    "ZREMRANGEBYSCORE y (4 90; ZPOPMAX y 2; ZMPOP 2 k z MIN; BZPOPMIN k z 1; BZMPOP 1 1 u MAX COUNT 2; "
    "ZRANGE u 0 -1 WITHSCORES; ZRANK y 301",
    "GEOADD g 13.4 52.5 a 2.35 48.86 b -74 40.7 c; GEODIST g a c; GEORADIUS g 9 50 900 km STOREDIST d; "
    "GEOSEARCHSTORE e g FROMMEMBER a BYBOX 2000 2000 km DESC COUNT 1; GEOPOS g b; GEOHASH g c",
    "PFADD p a b; PFADD p a; PFADD q {many}; PFMERGE r p q; PFDEBUG TODENSE p; PFADD p c; PFCOUNT p q; PFADD s a",
    "RPUSH l 3 1 2; MSET w1 9 w2 5; SORT l DESC STORE a; SORT l BY w* GET w* GET # LIMIT 0 2 STORE b; SORT l ALPHA",
    "XADD x 1-* f v; XADD x {star} f w; XADD x MAXLEN 9 {star} g v; XGROUP CREATE x g 0; XGROUP CREATECONSUMER x g d; "
    "XREADGROUP GROUP g c COUNT 3 STREAMS x >; XCLAIM x g d 0 1-0; XAUTOCLAIM x g e 0 0 COUNT 2; XACK x g 1-0; "
    "XDEL x 1-0; XPENDING x g; XGROUP DELCONSUMER x g c; XGROUP SETID x g $; XTRIM x MAXLEN 1; "
    "XSETID x 9000000000000; XINFO STREAM x FULL; XGROUP DESTROY x g; XRANGE x - +",
    "ZADD z 1.1 a 1e23 b; ZSCAN z -1; ZSCAN z 0; XADD x 1 f v; XREAD STREAMS x +; XGROUP CREATE x g 0; "
    "XREADGROUP GROUP g c STREAMS x +",
    "SET s v IFEQ hello PX 9; SET t v IFNE later GET; SET k v IFDNE 0123456789abcdef; DIGEST k; DELEX k IFEQ w; "
    "DELEX k IFDEQ f7042be43fb80714; MSETEX 2 a 1 t 2 KEEPTTL; MSETEX 2 a 3 b 4 NX; MSETEX 2 a 3 b 4 PX 9",
    "INCREX n BYINT 9 UBOUND 15 SATURATE PX 9; INCREX n UBOUND 15; INCREX f BYFLOAT 0.1 PX 9 ENX; INCREX n PERSIST; "
    "BITOP DIFF a s n t; BITOP DIFF1 b s long; BITOP ANDOR c s n; BITOP ONE s s n t",
    "ZADD z 5 a 6 b; ZUNIONSTORE u 2 z z AGGREGATE COUNT; GEOADD g 1 1 a 2 2 b 9 9 c; "
    "GEOSEARCHSTORE d g BYPOLYGON 3 0 0 4.5 0 4 5 STOREDIST",
    "XADD x 1 f v; XADD x 2 f v; XADD x 3 f v; XADD x 4 f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >; "
    "XACKDEL x g ACKED IDS 2 2 9; XNACK x g SILENT IDS 1 3; XACK x g 4; XADD x MAXLEN 1 ACKED 5 f v; "
    "XDELEX x DELREF IDS 1 1; XINFO STREAM x FULL; XTRIM x MINID 4 DELREF",
    "XADD x 1 f v; XADD x 2 f v; XADD x 3 f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c COUNT 2 STREAMS x >; "
    "XCLAIM x g c 0 2 IDLE 50; XREADGROUP GROUP g d COUNT 2 CLAIM 9 STREAMS x >; "
    "XREADGROUP GROUP g e CLAIM 0 STREAMS x >; ZADD z 1 a; ZSCAN z 0 NOSCORES",
    "SADD a {many}; 1579 * SMEMBERS a; 1580 * SMEMBERS a; 247 * SUNIONSTORE b a; 248 * SUNIONSTORE c a",
    "HSET h a 1 b 2 c 3 d 4; HPEXPIRE h 9 FIELDS 2 a b; HEXPIRE h 99 GT FIELDS 2 b c; HPERSIST h FIELDS 1 b; "
    "HGETEX h PX 9 FIELDS 1 c; HGETDEL h FIELDS 1 d; HSETEX i FNX PX 9 FIELDS 1 a 1; PEXPIRE i 9999; PTTL i; "
    "HPTTL h FIELDS 2 a b; HSCAN h 0 NOVALUES; DUMP h; RESTORE r 0 {timed}",
    "FPL.FOLLOW a b; FPL.FOLLOW {empty} a; FPL.FOLLOW a b; FLUSHALL; FPL.FOLLOW b {empty}",
    "XADD x 1 f v; XADD x 2 f v; XGROUP CREATE x g 0; XNACK x g FAIL IDS 2 1 2 FORCE; XINFO STREAM x FULL; DUMP x; "
    "XREADGROUP GROUP g {empty} STREAMS x 0; XCLAIM x g {empty} 9000000000000000 1; XNACK x g FAIL IDS 1 2; DUMP x; "
    "XGROUP DELCONSUMER x g {empty}; XPENDING x g; XNACK x g FAIL IDS 1 1 FORCE; XACK x g 1 2; DUMP x",
    "XADD x 1 f v; XGROUP CREATE x g $ ENTRIESREAD 9; XGROUP CREATE x h 0; XGROUP SETID x h $ ENTRIESREAD 9",
    "HSETEX h XX FIELDS 1 a 1; HSETEX h NX FIELDS 1 a 2; HSETEX h NX FIELDS 1 b 3; HSETEX h XX FNX FIELDS 1 b 4",
]  # fmt: skip
CASES += [f"{MAKING[row.group]}; {row.example}".format(k="k") for row in ROWS]


def requests(case: str, **names: bytes) -> Iterator[bytes]:
    names |= {"set": seal(b"\x02\x02\x01a\x01b"), "star": b"*", "empty": b""}
    names["timed"] = seal(b"\x18" + (T + 9).to_bytes(8, "little") + b"\x02\x01\x01a\x01v\0\x01b\x01v", 12)
    for line in case.split("; "):
        count, _, command = line.rpartition(" * ")
        texts = command.replace("{many}", MANY).split()
        words = [names[word[1:-1]] if word[0] == "{" else word.encode() for word in texts]
        yield request(b"FPL.MULTIOP", *[b"THEN", b"%d" % len(words), *words] * int(count)) if count else request(*words)


def effect(probe: Any, case: str) -> str:
    """Return a hash over the replies, the states and the versions that follow from a case."""
    probe.feed(b"".join(requests(GIVEN)), T)
    session, dump = (probe.feed(line, T).split(b"\r\n")[1] for line in (b"FPL.SESSION OPEN\r\n", b"DUMP s\r\n"))
    seen = [(probe.feed(one, T + 1), probe.state()) for one in requests(case, session=session, dump=dump)]
    seen.append((probe.feed(b"SET last v\r\nFPL.VERSION last\r\n", T + 6000), probe.state()))
    return xxh64_hexdigest(repr(seen).encode())


def at_level(kind: str, level: int) -> Any:
    probe = KINDS[kind](SEED, VALUE_BYTES_MAX, 2)
    probe.set_level(level)
    return probe


def opcodes(case: str) -> set[int]:
    probe = at_level("compiled", LEVEL_MAX)
    dump = probe.feed(b"SET s v\r\nDUMP s\r\n", T).split(b"\r\n")[2]
    encoded = [probe.encode(one)[1] for one in requests(case, session=b"id", dump=dump)]
    return {op_code(part, 0) for one in encoded for part in (one, *op_parts(one))}


def tables(level: int) -> dict[str, dict[str, object]]:
    """Return the tables of a level. Frames, layouts and constants name none: these are those of the highest one."""
    named = vars(formats) | vars(rights)
    layouts = {name: one for name, one in named.items() if isinstance(one, type) and name != "Struct"}
    of_users = {name: one for name, one in vars(rights).items() if name.startswith(("LOGIN_", "RULE_", "KEY"))}
    return {
        "opcodes": {name: code for code, name in operations.NAMES.items() if operations.LEVELS[code] <= level},
        "commands": {name: number for name, number in NUMBERS.items() if LATER.get(name, 1) <= level},
        "frames": {name: code for code, name in formats.FRAMES.items()},
        "layouts": {name: formats.packing(layout).format for name, layout in layouts.items()},
        "constants": {
            name: value for name, value in vars(operations).items()
            if type(value) is int and not name.startswith(("OP_", "COST_", "WATCHED_"))
        } | of_users | {f"@{name}": bit for bit, name in enumerate(rights.CATEGORIES)},
    }


def recorded(level: int) -> dict[str, dict[str, Any]]:
    path = RECORDS / f"{level}.json"
    if level == LEVEL_MAX and level not in RELEASED_LEVELS and os.environ.get("FPL_REWRITE"):
        effects = {case: effect(at_level("compiled", level), case) for case in CASES}
        path.write_text(json.dumps(tables(level) | {"effects": effects}, indent=0) + "\n")
    return json.loads(path.read_text())


@LEVELS
def test_the_tables_of_a_level_stay(level: int) -> None:
    record = recorded(level)
    record["constants"] = {name: value for name, value in record["constants"].items() if name not in RETIRED}
    for name, table in tables(level).items():
        if level < LEVEL_MAX and name not in ("opcodes", "commands"):  # a later level may have added to it
            split = SPLIT if level == 1 else {}
            table = {key: split.get((key, table.get(key)), table.get(key)) for key in record[name]}
        assert table == record[name], ADVICE


@LEVELS
@pytest.mark.parametrize("kind", KINDS)
def test_the_effects_of_a_level_stay(kind: str, level: int) -> None:
    effects = recorded(level)["effects"]
    if kind == "reference":  # too slow: it copies and hashes the whole value with each change
        effects = {case: digest for case, digest in effects.items() if "* SET" not in case and "* SMEM" not in case}
    effects = {case: effects[case] for case in for_core(kind, effects)}
    assert {case: effect(at_level(kind, level), case) for case in effects} == effects, ADVICE


def test_the_record_has_each_case_and_each_write() -> None:
    assert list(recorded(LEVEL_MAX)["effects"]) == CASES
    missing = operations.WRITES - set().union(*(opcodes(case) for case in CASES if " * " not in case))
    missing -= {operations.OP_USERS}  # no request encodes it, and it only stores its item
    missing -= {operations.OP_EVICT}  # likewise; tests/core/replica/test_eviction.py has its effect
    missing -= {operations.OP_CLUSTER}  # likewise; tests/core/replica/test_moves.py has the record of its effect
    missing -= {operations.OP_CLOCK}  # likewise; tests/core/replica/test_clock_offset.py has its effect
    missing -= {operations.OP_CATALOG, operations.OP_REPLY, operations.OP_SCRIPT}  # likewise; the last is never logged
    assert not [operations.NAMES[code] for code in missing], "add a case"
