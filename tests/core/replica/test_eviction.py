"""Eviction: which keys a master chooses, how many, and that all replicas lose the same ones."""

from random import Random

import pytest
from tests.core.store.probes import KINDS, T
from tests.core.store.test_typed import ask, new
from tests.kit.feed import Watched
from tests.kit.hand import CLIENT

from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.multiop import MultiOp, present
from fastpaxos_live.spec import events
from fastpaxos_live.spec.errors import ERR_FREQ, ERR_IDLETIME
from fastpaxos_live.spec.eviction import POLICIES
from fastpaxos_live.spec.formats import ACCEPT, ACK
from fastpaxos_live.spec.limits import GROWN_SHARE, SPARSE_SLOTS
from fastpaxos_live.spec.operations import OP_EVICT
from fastpaxos_live.testing import request

CORES = pytest.mark.parametrize("core", ["cython", "python"])
VALUE, LIMIT = "v" * 1000, 150_000  # room for about 135 keys


class Cache(Watched):
    def __init__(self, core, policy, replicas=1, limit=LIMIT, **more):
        super().__init__(core, replicas, memory_bytes_max=limit, eviction=POLICIES[policy], **more)
        self.ready()

    def ask(self, *lines, at=None):
        """Send requests at once to the master, and return their replies."""
        at = at or self.master()
        data = b"".join(request(*line.encode().split()) for line in [*lines, "ECHO end"])
        self.replicas[at].feed_client(CLIENT, data)
        self.until(lambda: self.heard.get((at, CLIENT), b"").endswith(b"$3\r\nend\r\n"))
        return self.heard.pop((at, CLIENT)).removesuffix(b"$3\r\nend\r\n")

    def put(self, names, more=""):
        assert self.ask(*(f"SET {name} {VALUE} {more}" for name in names)) == b"+OK\r\n" * len(names)

    def count(self, names):
        return int(self.ask(f"EXISTS {' '.join(names)}")[1:])

    def store(self, id=1):
        return self.replicas[id].memory()["store"]


@CORES
def test_a_snapshot_of_a_cache_has_little_more_than_the_room_that_is_left(core):
    percents = []
    for policy, limit in ("noeviction", 16 << 20), ("allkeys-lru", 1 << 30), ("allkeys-lru", 16 << 20):
        cell = Cache(core, policy, limit=limit)
        cell.ask(*(f"SETRANGE k{at} 1000000 v" for at in range(8)))
        assert cell.replicas[1].begin_snapshot()
        cell.ask(*(f"DEL k{at}" for at in range(8)))
        percents.append(cell.replicas[1].status()["snapshot_kept_percent"])
    assert percents == [2, 2, 15]


def named(prefix, count, first=0):
    return [f"{prefix}{at}" for at in range(first, first + count)]


@CORES
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"])
def test_keys_in_use_stay(core, policy):
    cache, hot = Cache(core, policy), named("hot", 20)
    cache.put(hot, "EX 999")
    for first in range(0, 400, 20):
        cache.ask(f"TOUCH {' '.join(hot[:10])}", *(f"STRLEN {name}" for name in hot[10:]))
        cache.run(20_000)
        cache.put(named("cold", 20, first), "EX 999")
    assert cache.count(hot) == 20
    assert cache.count(named("cold", 100)) < 10 < cache.count(named("cold", 20, 380))


@CORES
@pytest.mark.parametrize("policy", [name for name in POLICIES if name != "noeviction"])
def test_no_write_is_refused_and_no_more_keys_go_than_must(core, policy):
    cache = Cache(core, policy)
    cache.replicas[1].listen_to_changes(True)
    cache.put(named("k", 400), "EX 999")
    cache.until(lambda: cache.store() <= LIMIT - LIMIT // GROWN_SHARE)
    cache.run(200_000)
    assert cache.store() > LIMIT - LIMIT // GROWN_SHARE - 2 * len(VALUE)
    evicted = {one.key.decode() for one in cache.changes(1) if one.event == events.EVENT_EVICTED}
    assert (cache.count(evicted), cache.count(named("k", 400))) == (0, 400 - len(evicted))
    assert cache.replicas[1].counts()["evicted"] == len(evicted)


@CORES
@pytest.mark.parametrize(("policy", "stays"), [("volatile-ttl", "old"), ("allkeys-lrm", "new")])
def test_the_order_of_deadlines_and_of_writes(core, policy, stays):
    cache = Cache(core, policy)
    cache.put(named("old", 60), "EX 2000")
    cache.put(named("new", 60), "EX 1000")
    cache.put(named("last", 45), "EX 3000")
    assert cache.count(named(stays, 60)) == 60


@CORES
def test_without_volatile_keys_writes_are_refused(core):
    cache = Cache(core, "volatile-lru")
    cache.put(named("volatile", 50), "EX 999")
    cache.ask("HSETEX h EX 999 FIELDS 1 a 1")  # its key has no deadline
    assert cache.ask(*(f"SET {name} {VALUE}" for name in named("k", 200))).endswith(b"'maxmemory'.\r\n")
    assert (cache.count(named("volatile", 50)), cache.count(["h", *named("k", 120)])) == (0, 121)


@CORES
def test_a_small_database_in_use_outlives_a_large_one(core):
    cache, hot = Cache(core, "allkeys-lru"), named("hot", 5)
    cache.ask("SELECT 3")
    cache.put(hot)
    for first in range(0, 400, 20):
        assert cache.ask("SELECT 3", f"TOUCH {' '.join(hot)}", "SELECT 0") == b"+OK\r\n:5\r\n+OK\r\n"
        cache.run(20_000)
        cache.put(named("cold", 20, first))


@CORES
def test_scripts_and_transactions_wait_for_room(core):
    cache, script = Cache(core, "allkeys-random"), "return(redis.call('SET',KEYS[1],ARGV[1]))"
    for name in named("k", 100):
        lines = f"EVAL {script} 1 a{name} {VALUE * 4}", "MULTI", f"SET b{name} {VALUE * 4}", "EXEC"
        assert cache.ask(*lines) == b"+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n"


@CORES
def test_all_replicas_lose_the_same_keys_and_a_new_master_goes_on(core):
    cache = Cache(core, "allkeys-lru", 3)
    cache.put(named("first", 200))
    cache.stop(cache.master())
    cache.run(20_000)
    cache.put(named("second", 100))
    cache.run(200_000)
    cache.settle()
    assert len({replica.glance().state_sum for replica in cache.replicas.values()}) == 1
    assert cache.count(named("second", 100)) == 100 and cache.store(cache.master()) <= LIMIT


@CORES
def test_nothing_goes_until_the_driver_has_read_new_settings(core):
    cache = Cache(core, "allkeys-lru")
    cache.put(named("k", 100))
    cache.replicas[1].choose_eviction(POLICIES["allkeys-lru"], 7)
    cache.replicas[1].limit_memory(LIMIT // 2)
    cache.run(200_000)
    assert cache.count(named("k", 100)) == 100
    cache.replicas[1].choose_eviction(POLICIES["allkeys-lru"], 0)
    cache.until(lambda: cache.store() <= LIMIT // 2)


@pytest.mark.parametrize("kind", KINDS)
def test_a_victim_stays_if_it_or_the_settings_have_changed(kind):
    probe = new(kind)
    ask(probe, "MSET a 1 b 1")
    victim = probe.version(b"a").to_bytes(8, "little")
    items = [(b"a", victim + b"\0"), (b"b", victim + b"\0"), (b"b", victim + b"\xff"), (b"b", b"")]
    ask(probe, "SET b 2")
    for revision, left in (1, b":2\r\n"), (0, b":1\r\n"):
        probe.run(op_encode(OP_EVICT, 0, revision, items), T)
        assert ask(probe, "EXISTS a b") == left


@CORES
def test_object_shows_the_use_of_a_key(core):
    cache = Cache(core, "allkeys-lru")
    cache.put(["k"])
    cache.run(2_100_000)
    assert cache.ask("EXISTS k", "OBJECT IDLETIME k", "OBJECT FREQ k") == b":1\r\n:2\r\n" + ERR_FREQ
    assert cache.ask("STRLEN k", "OBJECT IDLETIME k") == b":1000\r\n:0\r\n"
    cache.replicas[1].choose_eviction(POLICIES["allkeys-lfu"], 0)
    assert cache.ask("OBJECT FREQ k", "OBJECT IDLETIME k") == b":6\r\n" + ERR_IDLETIME
    cache.ask(*["STRLEN k"] * 300)
    assert 9 <= int(cache.ask("OBJECT FREQ k")[1:]) <= 18
    cache.replicas[1].choose_eviction(POLICIES["noeviction"], 0)
    assert cache.replicas[1].memory()["uses"] == 0


def test_both_cores_choose_the_same_while_the_table_of_uses_grows():
    states = set()
    for core in "cython", "python":
        cache, random = Cache(core, "allkeys-lfu", limit=300_000), Random(0)
        for _ in range(12):
            names = [int(random.paretovariate(0.1)) % 9000 for _ in range(900)]
            cache.ask(f"MSET {' '.join(f'k{name} {VALUE[:50]}' for name in names)}", f"TOUCH k1 k{names[0]}")
        memory = cache.replicas[1].memory()
        assert cache.replicas[1].counts()["evicted"] and 30_000 < memory["uses"] <= 300_000 // 8
        states.add((cache.replicas[1].glance().state_sum, memory["uses"]))
    assert len(states) == 1


@CORES
def test_the_master_sees_some_of_the_reads_of_followers(core):
    cache = Cache(core, "allkeys-lru", 3, sub_leases=True)
    cache.put(["k"])
    master = cache.master()
    follower = cache.replicas[master % 3 + 1]
    for _ in range(300):
        cache.run(10_000)
        cache.ask("STRLEN k", at=master % 3 + 1)
    assert follower.counts()["hits"] > 200
    assert cache.ask("OBJECT IDLETIME k") == b":0\r\n"


@CORES
def test_a_warm_cache_makes_room_for_a_large_write(core):
    cell = Cache(core, "allkeys-lrm", limit=8 << 20)
    cell.ask(*(f"SETRANGE {name} 100000 x" for name in named("old", 90)))
    assert cell.ask("SETRANGE large 2500000 x") == b":2500001\r\n"
    assert cell.ask("SETRANGE larger 4000000 x").startswith(b"-OOM")
    cell.until(lambda: cell.store() <= 8 << 20)
    assert cell.count(["large"]) == 1


TINY_LIMIT, CEILING = 85_000, 1280  # tiny keys take 78,000 bytes with a table of 2,048 slots, and the next one 32,768
SCRIPT = "redis.call('MSET',unpack(ARGV))"  # its keys are not declared
WRITES = {
    "pipeline": lambda names: [f"SET k:00000000:{name} v" for name in names],
    "mset": lambda names: [f"MSET {' '.join(f'k:00000000:{name} v' for name in names)}"],
    "transaction": lambda names: ["MULTI", *WRITES["pipeline"](names), "EXEC"],
    "scripts": lambda names: [
        WRITES["mset"](names[at : at + 5])[0].replace("MSET", f"EVAL {SCRIPT} 0") for at in range(0, len(names), 5)
    ],
    "large script": lambda names: [WRITES["mset"](names)[0].replace("MSET", f"EVAL {SCRIPT} 0")],
}


def fill(cache, way, count, first=0):
    """Add tiny keys by the hundred, and return how many the database has after each step."""
    sizes = []
    for at in range(first, first + count, 100):
        assert b"-" not in cache.ask(*WRITES[way](named("", 100, at))).replace(b"$-1", b"")
        sizes.append(int(cache.ask("DBSIZE")[1:]))
    return sizes


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize("way", WRITES)
def test_a_table_that_does_not_fit_costs_no_keys(core, way):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT)
    sizes = fill(cache, way, 2000)
    assert all(0.95 * CEILING < size <= CEILING for size in sizes[13:])
    assert cache.count(named("k:00000000:", 100, 1900)) == 100


@CORES
def test_the_table_grows_once_it_fits_and_overwrites_evict_nothing(core):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT)
    fill(cache, "pipeline", 1200)
    cache.ask(*WRITES["pipeline"](named("", 1200)))
    assert cache.replicas[1].counts()["evicted"] == 0
    cache.replicas[1].limit_memory(2 * TINY_LIMIT)
    assert fill(cache, "mset", 500, 1200)[-1] == 1700


@CORES
def test_a_write_that_waits_at_the_ceiling_causes_no_empty_entries(core):
    cache = Cache(core, "allkeys-lru", 3, limit=TINY_LIMIT)
    fill(cache, "mset", 1300)
    master = cache.replicas[cache.master()]
    cache.lose = {ACK}
    before = len(cache.sent(ACCEPT))
    master.feed_client(CLIENT, b"".join(request(b"SET", b"new%d" % at, b"v") for at in range(100)))
    cache.run(10_000)
    assert 0 < len({sent.frame.instance for sent in cache.sent(ACCEPT)[before:]}) <= 2


@CORES
@pytest.mark.parametrize("way", ["mset", "transaction", "large script"])
def test_a_large_write_of_present_keys_evicts_nothing(core, way):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT)
    fill(cache, "pipeline", 1200)
    cache.ask(*WRITES[way](named("", 200)))
    assert cache.replicas[1].counts()["evicted"] == 0


@CORES
def test_a_lock_stays_among_keys_that_are_no_candidates(core):
    cache = Cache(core, "volatile-lru", limit=TINY_LIMIT)
    fill(cache, "mset", 1200)
    cache.ask(*WRITES["mset"](named("", CEILING - 1210, 1200)), "SET lock a NX PX 600000")
    cache.run(100_000)
    assert cache.ask("GET lock") == b"$1\r\na\r\n"


@CORES
def test_the_table_grows_without_candidates(core):
    cache = Cache(core, "volatile-lru", limit=TINY_LIMIT)
    fill(cache, "mset", 1200)
    assert cache.ask(*WRITES["mset"](named("", 100, 1200)), "DBSIZE") == b"+OK\r\n:1300\r\n"


@CORES
def test_cold_keys_of_another_database_make_room_for_the_table(core):
    cache = Cache(core, "allkeys-lru", limit=2 * TINY_LIMIT)
    cache.ask("SELECT 3")
    cache.put(named("cold", 80))
    cache.ask("SELECT 0")
    cache.run(100_000)
    assert fill(cache, "pipeline", 1700)[-1] > CEILING + 300


def locked(core, room):
    """Return a cache whose only candidates are three locks, with that much room below its ceiling."""
    cache = Cache(core, "volatile-lru", limit=TINY_LIMIT)
    fill(cache, "mset", 1200)
    cache.ask(*WRITES["mset"](named("", CEILING - 1203 - room, 1200)))
    cache.ask(*(f"SET {name} a NX PX 600000" for name in named("lock", 3)))
    return cache


def evicted(cache):
    cache.run(100_000)
    return cache.replicas[cache.master()].counts()["evicted"]


OLD, NEW = "k:00000000:1", named("new", 10)
ADDS_NOTHING = {
    "reading script": [f"EVAL_RO return(redis.call('GET',KEYS[1])) 1 {OLD} {'x' * 2000}"],
    "script that overwrites": [f"EVAL redis.call('SET',KEYS[1],'w') 1 {OLD}"],
    "script whose write fails": ["EVAL redis.call('SET',KEYS[1],'w','XX') 1 new"],
    "script that replaces a key": [f"EVAL redis.call('DEL',KEYS[1]);redis.call('SET','new','w') 1 {OLD}"],
    "script in another database": ["SELECT 1", "EVAL redis.call('SET','new','v') 0", "SELECT 0"],
    "set nx": ["SET lock0 b NX"],
    "set xx": ["SET new v XX"],
    "msetnx": [f"MSETNX {OLD} v {' v '.join(NEW)} v"],
    "lpushx": ["LPUSHX new v"],
    "empty union": [f"SUNIONSTORE {' '.join(NEW)}"],
    "copy of nothing": ["COPY new other"],
    "rename onto a key": [f"RENAME {OLD} k:00000000:2"],
    "move from no list": ["LMOVE new other LEFT LEFT"],
    "blocking move": ["BLMOVE new other LEFT LEFT 0.01"],
    "transaction": ["MULTI", *(f"SET {name} v XX" for name in NEW), "EXEC"],
    "transaction that replaces a key": ["MULTI", f"DEL {OLD}", "SET new v", "EXEC"],
    "aborted transaction": [f"WATCH {OLD}", f"SET {OLD} w", "MULTI", "SET new v", "EXEC"],
}


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize("way", ADDS_NOTHING)
def test_a_request_that_adds_no_key_evicts_none_at_the_ceiling(core, way):
    cache = locked(core, room=0)
    assert not any(line.startswith(b"-") for line in cache.ask(*ADDS_NOTHING[way]).split())
    assert evicted(cache) == 0 and cache.store() < TINY_LIMIT


ADDS_TWO = {
    "mset with a key twice": ["MSET a 1 b 1 a 2 b 2"],
    "transaction": ["MULTI", *["INCR a", "INCR b"] * 5, "EXEC"],
    "script": ["EVAL redis.call('INCR','a');redis.call('INCR','b');redis.call('INCR','a') 0"],
    "script with passing keys": ["EVAL redis.call('MSET','a',1,'b',1);redis.call('DEL','a','b') 0"],
    "copies": ["SELECT 1", "MSET a 1 b 1", "COPY a a DB 0", "COPY b b DB 0", "SELECT 0"],
    "moves": ["SELECT 1", "MSET a 1 b 1", "MOVE a 0", "MOVE b 0", "SELECT 0"],
    "moves of members": ["SADD a 1 2", "SMOVE a b 1"],
    "blocking move": ["RPUSH a 1 2", "BLMOVE a b LEFT LEFT 1"],
    "rename": ["SET a 1", "RENAME a b"],  # both have a slot for a moment
}


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize("way", ADDS_TWO)
def test_as_many_keys_go_as_a_request_lacks_room_for(core, way):
    cache = locked(core, room=1)
    assert not any(line.startswith(b"-") for line in cache.ask(*ADDS_TWO[way]).split())
    assert evicted(cache) == 1 and cache.store() < TINY_LIMIT


@CORES
def test_a_multiop_counts_only_the_branch_that_it_takes(core):
    cache = locked(core, room=0)
    words = MultiOp(present(OLD)).then("SET", OLD, "w").otherwise("SET", "new", "v").request()
    assert not cache.ask(" ".join(map(str, words))).startswith(b"-")
    assert evicted(cache) == 0 and cache.ask(f"GET {OLD}") == b"$1\r\nw\r\n"


@CORES
def test_a_write_of_very_many_keys_takes_no_larger_table(core):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT)
    fill(cache, "mset", 1200)
    assert cache.ask(*WRITES["mset"](named("", 600, 1200))) == b"+OK\r\n"
    assert evicted(cache) < 600 and cache.count(named("k:00000000:", 600, 1200)) > 550


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize("way", ["mset", "transaction"])
def test_a_write_of_many_bytes_is_taken_at_the_ceiling_too(core, way):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT)
    fill(cache, "mset", 1200)
    lines = [line.replace(" v", f" {'v' * 5000}") for line in WRITES[way](named("", 300, 1200))]
    assert b"-" not in cache.ask(*lines)
    assert evicted(cache) > 0 and cache.store() < TINY_LIMIT


ADDING = b"for i = 1, 300 do redis.call('SET', 'k:00000002:' .. i, 'v') end return redis.call('INCR', 'runs')"
LONG_STEPS = {"busy_us_max": 400_000, "step_cost_max": 300_000}


@CORES
@pytest.mark.parametrize("steps", [{}, LONG_STEPS], ids=["short", "long"])
def test_a_script_gets_its_room_although_other_scripts_keep_adding_keys(core, steps):
    cache = Cache(core, "allkeys-lru", 3, limit=TINY_LIMIT, **steps)
    fill(cache, "mset", 1300)
    master, others = cache.master(), range(20, 30)
    for conn in others:
        cache.replicas[master].open_client(conn)
    cache.send(master, b"EVAL", ADDING, b"0")
    for at in range(10_000):
        cache.send(master, b"EVAL", b"redis.call('SET', ARGV[1], 1)", b"0", b"k:00000001:%d" % at, conn=others[at % 10])
        cache.step()
        assert cache.store(master) < TINY_LIMIT
        if cache.heard.get((master, CLIENT)):
            break
    assert cache.raw(master) == b":1\r\n"
    assert cache.replicas[master].status()["long_steps"] == 2 * bool(steps)
    assert int(cache.ask("DBSIZE")[1:]) > 0.9 * CEILING and cache.store(master) < TINY_LIMIT
    assert not any(b"-T" in cache.heard.get((master, conn), b"") for conn in others)


@CORES
def test_a_script_that_always_adds_more_than_fits_ends(core):
    cache = Cache(core, "allkeys-lru", limit=TINY_LIMIT, write_timeout_us=20_000)
    fill(cache, "mset", 1300)
    script = b"for i = redis.call('DBSIZE'), %d do redis.call('SET', 'k:00000001:' .. i, 'v') end" % CEILING
    assert cache.do(1, b"EVAL", script, b"0").startswith(b"-TRYAGAIN")
    assert evicted(cache) < 100 and cache.store() < TINY_LIMIT


def kept_under(limit, cache, count):
    """Add so many keys, set the limit, and return how many stay."""
    for first in range(0, count, 500):
        cache.ask("MSET " + " ".join(f"{name} {'v' * 100}" for name in named("k", 500, first)))
    for replica in cache.replicas.values():
        replica.limit_memory(limit)
    cache.until(lambda: all(cache.store(id) <= limit for id in cache.ids))
    cache.run(100_000)
    assert len({replica.status()["state_sum"] for replica in cache.replicas.values()}) == 1
    return int(cache.ask("DBSIZE")[1:])


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize(("keys", "limit"), [(4000, 96_000), (5500, 250_000), (21_000, 900_000), (15_000, 40_000)])
def test_a_lower_limit_keeps_most_of_the_keys_that_fit(core, keys, limit):
    """Tables that the remaining keys don't need must not take their place: the large one, and the one after it."""
    fitting = kept_under(limit, Cache(core, "allkeys-lru", limit=limit), limit // 100)
    assert kept_under(limit, Cache(core, "allkeys-lru", 3, limit=1 << 30), keys) > 0.55 * fitting


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
def test_eviction_ends_with_the_key_that_lets_the_table_shrink(core):
    assert kept_under(96_000, Cache(core, "allkeys-lru", 3, limit=1 << 30), 3000) == 8192 // SPARSE_SLOTS - 1
