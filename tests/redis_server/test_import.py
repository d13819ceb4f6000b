"""`import` finds in the files of a redis-server the keys that the server has.

To add a release to tests/data/dumps, put its redis-server first in PATH, and run this file with FPL_REWRITE=1.
"""

import json
import os
import shutil
from collections import Counter
from itertools import islice
from random import Random

import pytest
from tests.cli.test_import_files import strings_in
from tests.kit import ROOT
from tests.redis_server.types.beside import NAMES, generator
from tests.redis_server.witness import Redis, redis_at_least, redis_server

from fastpaxos_live.codec.crc64 import crc64
from fastpaxos_live.codec.rdb_items import Consumer, Group
from fastpaxos_live.ops.migrate.compound import Compound
from fastpaxos_live.ops.migrate.read import files
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.testing import connect, request

LATE = 4_000_000_000_000
DATABASES = range(3)
MANY = " ".join(f"{number} m{number}" for number in range(6))
SMALL = ["--hash-max-ziplist-entries", "4", "--zset-max-ziplist-entries", "4", "--set-max-intset-entries", "4"]
# Each encoding of each type. A release refuses the commands that it does not know.
EVERY_TYPE = f"""
    mset i8 -7 i16 300 i32 -70000 i64 5000000000 text 007; set packed {"abc" * 99}; set same {"z" * 300}
    set later v; pexpireat later {LATE}; setbit bits 9 1; rpush list a 1; rpush long {"x" * 9000} y
    sadd numbers 1 2; sadd words a b; sadd set {"w" * 70} b; zadd scores 1 a; zadd zset {MANY} inf z
    hset fields a 1; hset hash {MANY}; pexpireat hash {LATE}; set after hash
    hset brief a 1 b 2; hpexpireat brief {LATE} fields 1 a; hset briefs {MANY}; hpexpireat briefs {LATE} fields 1 0
    xadd stream 1-1 a 1; xadd stream 2-1 a 2; xadd stream 3-1 b 3; xdel stream 3-1; xgroup create stream g 0
    xreadgroup group g c streams stream >; xnack stream g fail ids 1 1-1; xadd stream idmp p i * a 1
    xgroup create empty g $ mkstream; arset array 0 a 1 2.5 {"s" * 30}; arinsert ring a b
    vadd vectors values 2 1 2 e; select 2; set other database; select 0
"""


def send(client, requests):
    pipeline = client.pipeline(transaction=False)
    for words in requests:
        pipeline.execute_command(*words)
    client.response_callbacks.clear()
    return pipeline.execute(raise_on_error=False)


def state_of(port):
    """Return the strings of a server, and the numbers of its other keys."""
    strings, others = {}, Counter()
    for database in DATABASES:
        client = connect(port, db=database, protocol=2)
        for key in client.keys():
            kind = client.type(key).decode().replace("vectorset", "module")
            if kind != "string":
                others[f"of type {kind}"] += 1
                continue
            # Redis 6 has no PEXPIRETIME.
            deadline = 0 if client.pttl(key) < 0 else LATE if key == b"later" else client.pexpiretime(key)
            strings[f"{database} {key.hex()}"] = [crc64(client.get(key)), deadline]
    return strings, dict(others)


def append_only_files(folder):
    return next(path for path in (folder / "appendonlydir", folder / "appendonly.aof") if path.exists())


def test_every_type(tmp_path):
    with redis_server(tmp_path, "--appendonly", "yes", "--maxmemory-policy", "allkeys-lfu", *SMALL) as port:
        requests = [line.split() for line in EVERY_TYPE.replace("\n", ";").split(";") if line.strip()]
        function = "#!lua name=l\nredis.register_function('f', function() return 1 end)"
        send(connect(port, protocol=2), [*requests, ["function", "load", function], ["save"]])
        strings, others = state_of(port)
        info = connect(port, protocol=2).info()
    assert len(strings) == 11 and others["of type hash"] == 4
    assert strings_in(tmp_path / "dump.rdb") == (strings, others)
    assert strings_in(append_only_files(tmp_path)) == (strings, others)
    if os.environ.get("FPL_REWRITE"):
        name = f"valkey-{info['valkey_version']}" if "valkey_version" in info else f"redis-{info['redis_version']}"
        dumps = ROOT / "tests/data/dumps"
        shutil.copy(tmp_path / "dump.rdb", dumps / f"{name}.rdb")
        (dumps / f"{name}.json").write_text(json.dumps({"strings": strings, "left_out": others}, sort_keys=True) + "\n")


WRITES = """set K V; set K V nx; set K V xx keepttl; set K V ex 9000; set K V get pxat T; setnx K V; setex K 9000 V
    psetex K 9000000 V; getset K V; getdel K; getex K persist; getex K ex 9000; mset K V K V; msetnx K V K V; del K
    unlink K K; incr K; decr K; incrby K N; decrby K N; incrbyfloat K 0.1; append K V; setrange K O V; setbit K O 1
    setbit K O 0; bitop and K K K; bitop or K K K; bitop xor K K K; bitop not K K; bitop one K K K K; bitop diff K K K
    bitop diff1 K K K; bitop andor K K K; bitfield K overflow W incrby F O N get u8 0; bitfield K overflow W set F O N
    bitfield K set F #1 N; expire K 9000; pexpireat K T gt; pexpireat K T lt; expireat K 1; expire K 9000 nx; persist K
    rename K K; renamenx K K; copy K K; copy K K db D replace; move K D; select D; swapdb D D; rpush K a; lpop K
    sadd K a; spop K; hset K a 1; hdel K a; sunionstore K K; smove K K a; sort K alpha store K; lmove K K left left
    restore K 0 P replace; restore K 9000000 P; msetex 2 K V K V ex 9000; delex K ifeq V; set K V ifeq V
    delifeq K V; increx K; increx K byint N ex 9000"""


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 8))])
def test_the_strings_after_random_writes(tmp_path, seed):
    random = Random(seed)
    forms = [line.split() for line in WRITES.replace("\n", ";").split(";")]
    with redis_server(tmp_path, "--appendonly", "yes", "--appendfsync", "no") as port:
        client = connect(port, protocol=2)
        client.set("p", "ab" * 30)
        words = {
            "K": [f"k{number}" for number in range(40)], "V": ["", "1", "-12", "text"], "D": DATABASES, "O": range(20),
            "N": [1, -1, 100, -200, 1 << 40, -(1 << 63), (1 << 63) - 1], "T": [LATE, LATE + 1], "P": [client.dump("p")],
            "W": ["wrap", "sat", "fail"], "F": ["u1", "u8", "i5", "i16", "u63", "i64"],
        }  # fmt: skip
        for turn in range(8):
            requests = [[random.choice(words.get(word, [word])) for word in random.choice(forms)] for _ in range(300)]
            send(client, [["flushdb"], *requests] if turn % 3 else [["multi"], requests[0], ["exec"], *requests])
            client.execute_command("DEBUG", "LOADAOF")  # Redis logs no BITFIELD that only creates a key
            assert strings_in(append_only_files(tmp_path))[0] == state_of(port)[0]


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 9))])
def test_a_file_of_requests_leaves_what_they_leave_in_a_server(tmp_path, seed):
    random, sent = Random(seed), [["ping"]]
    text = WRITES + "; expire K 0; pexpire K -1; set K V exat 1; getex K pxat T; getex K exat 1"
    forms = [line.split() for line in text.replace("\n", ";").split(";") if "9000" not in line]
    with redis_at_least((7, 0) if seed < 3 else (8, 8), tmp_path) as port:
        client = connect(port, protocol=2)
        client.set("p", "ab" * 30)
        words = {
            "K": [f"k{number}" for number in range(15)], "V": ["", "1", "-12", "text"], "D": DATABASES, "O": range(40),
            "N": [1, -200, 1 << 40], "T": [LATE, LATE + 1], "P": [client.dump("p")], "W": ["wrap", "sat", "fail"],
            "F": ["u1", "u8", "i5", "i16", "u63", "i64"],
        }  # fmt: skip
        client.delete("p")
        for _ in range(10):
            requests = [[random.choice(words.get(word, [word])) for word in random.choice(forms)] for _ in range(150)]
            replies = zip(requests, send(client, requests), strict=True)
            sent += [each for each, reply in replies if not isinstance(reply, Exception)]
            (tmp_path / "keys").write_bytes(b"".join(request(*map(client.get_encoder().encode, one)) for one in sent))
            strings, others = strings_in(tmp_path / "keys")
            others.pop("deadline has passed", None)
            assert (strings, others) == state_of(port)


def collections_in(path):
    """Return the collections in a file, without what a server does not log, and the numbers of those left out."""
    tally, found = Tally(1 << 20), {}
    for key in files.entries(str(path), tally):
        if isinstance(key, Compound):
            items = [item[:2] if isinstance(item, Group) else item for item in key.items if type(item) is not Consumer]
            found[key.database, key.key] = key.type, items if key.type == "list" else sorted(items, key=repr)
    return found, tally.left


@pytest.mark.long
@pytest.mark.parametrize("name", NAMES)
def test_the_collections_after_random_writes(tmp_path, name):
    requests, count = generator(name).requests(Random(1), False), 0
    since = getattr(generator(name), "SINCE", (7, 0))
    with redis_at_least(since, tmp_path, "--appendonly", "yes", "--appendfsync", "no") as port:
        server = Redis(port)
        for _ in range(3):
            for args in islice(requests, 500):
                server.ask(*args)
            server.ask(b"DEBUG", b"LOADAOF")
            server.ask(b"SAVE")
            (saved, _), (logged, left) = map(collections_in, (tmp_path / "dump.rdb", append_only_files(tmp_path)))
            assert logged == {key: saved.get(key) for key in logged}
            assert len(saved) - len(logged) <= left.total() and (not left or name == "sort")
            count += len(logged)
        server.close()
    assert count or name == "hyperloglog"
