"""The loads of `peers`, and their names on the command line."""

import re
from dataclasses import replace

from ..load.presets import LIMITER
from ..load.redis_benchmark import VALUE_BYTES, Shape
from ..load.workload import NUMBER
from ..systems.contestants import Workload

FASTER = "redis or valkey"  # whichever is faster under a load; each runs alone

YCSB_BYTES, YCSB_ZIPF = 1000, 0.99  # YCSB's defaults: ten fields of 100 bytes, and its Zipfian constant
YCSB = {
    "ycsb-a": Workload("MIXED", Shape(50, 1), YCSB_BYTES, 0.5, YCSB_ZIPF, "YCSB A"),
    "ycsb-b": Workload("MIXED", Shape(50, 1), YCSB_BYTES, 0.95, YCSB_ZIPF, "YCSB B"),
}

# The loads of the generator. Those with the same data are neighbours, since each change of the data takes time. The
# numbers are only for the keys `targets` and `met` of the JSON: rates of a cell of three as multiples of another's.
TARGETS: dict[Workload, dict[str, float]] = {
    Workload("SET", Shape(1, 1), 5): {FASTER: 0.65, "redis alone": 0.45, "etcd": 2},
    Workload("SET", Shape(20, 1), 5): {"redis alone": 0.55, "etcd": 3},
    Workload("SET", Shape(50, 1), 100): {FASTER: 1.2},
    Workload("SET", Shape(200, 1), 100): {"redis alone": 0.55, "etcd": 4},
    Workload("SET", Shape(50, 16), 100): {FASTER: 1.7, "redis alone": 1.25, "etcd": 17},
    Workload("SET", Shape(50, 64), 100): {FASTER: 2.2, "redis alone": 1.25},
    Workload("MULTI", Shape(50, 10), 100): {"redis alone": 0.8},
    Workload("MIXED", Shape(50, 16), 100, 0.5): {FASTER: 1.6},
    Workload("MIXED", Shape(50, 16), 100, 0.95): {FASTER: 1.7},
    Workload("GET", Shape(50, 1), 100): {FASTER: 1.3, "redis alone": 1, "etcd": 5},
    Workload("GET", Shape(50, 16), 100): {FASTER: 2.4, "redis alone": 1.8},
    **{workload: {} for workload in YCSB.values()},
    Workload("SET", Shape(50, 1), 4 << 10): {FASTER: 1.0},
    Workload("SET", Shape(16, 1), 64 << 10): {FASTER: 0.9},
    Workload("SET", Shape(4, 1), 1 << 20): {FASTER: 0.7},
}

_KEY, _MEMBER, _VALUE = f"key:{NUMBER}", f"m:{NUMBER}", "x" * VALUE_BYTES


def _other(name: str, depth: int, *words: str, script: str = "") -> Workload:
    return Workload("OTHER", Shape(50, depth), VALUE_BYTES, name=name, words=words, script=script)


COMMANDS = [
    _other("INCR", 1, "INCR", f"counter:{NUMBER}"),
    _other("LPUSH", 1, "LPUSH", "list", _VALUE),
    _other("HSET", 1, "HSET", "hash", _MEMBER, _VALUE),
    _other("ZADD", 1, "ZADD", "sorted", NUMBER, _MEMBER),
    _other("ZADD", 16, "ZADD", "sorted", NUMBER, _MEMBER),
    _other("XADD", 1, "XADD", "stream", "*", "field", _VALUE),
    _other("PUBLISH", 16, "PUBLISH", "channel", _VALUE),
    replace(_other("connect, GET, close", 1, "GET", _KEY), reconnects=True),
    _other("CLIENT SETNAME", 4, "CLIENT", "SETNAME", "name"),
]
SCRIPTS = [
    _other("script of a GET", 1, "1", _KEY, script="return redis.call('GET', KEYS[1])"),
    _other(
        "script of 2 writes", 16, "2", _KEY, "counter", _VALUE,
        script="redis.call('SET', KEYS[1], ARGV[1]) return redis.call('INCR', KEYS[2])"),
    _other(
        "script of 20 HSET", 1, "1", f"hash:{NUMBER}",
        script="for i = 1, 20 do redis.call('HSET', KEYS[1], 'field:' .. i, 'value') end"),
]  # fmt: skip
JOBS = Workload("JOBS", Shape(50, 1), 0, name="BullMQ jobs")
_LIMITER = Workload(
    "LIMITER", Shape(50, 1), VALUE_BYTES, name="limiter", words=("1", f"limit:{NUMBER}", "1000", "100"), script=LIMITER)
# What applications send. With --sync and --delay, these show how many commits and round trips they wait for.
CLOUD = [
    replace(one, is_proxied=is_proxied)
    for one in (
        # With larger values, Redis would sync more often for this pipeline.
        Workload("MIXED", Shape(1, 2000), 5, 0.5),
        Workload("GET", Shape(1, 1), VALUE_BYTES, is_far=True),
        replace(_LIMITER, shape=Shape(8, 1)),
        _LIMITER,
        replace(JOBS, shape=Shape(8, 1)),
    )
    for is_proxied in (False, True)
]
ALL = [*TARGETS, *COMMANDS, *SCRIPTS, JOBS, *CLOUD]
# The systems other than Redis and Valkey alone take only these, unless the user names the loads.
COMMON = [one for one in TARGETS if one.command in ("SET", "GET") and one.value_bytes <= 100 and one.shape.depth <= 16]
COMMON += CLOUD

GROUPS = {
    "main": [workload for workload, targets in TARGETS.items() if FASTER in targets],
    "ycsb": list(YCSB.values()),
    "log": [Workload("SET", shape, 16) for shape in (Shape(1, 1), Shape(50, 1), Shape(50, 20))],
    "commands": COMMANDS,
    "scripts": SCRIPTS,
    "bullmq": [JOBS],
    "cloud": CLOUD,
    "all": ALL,
    **{name: [workload] for name, workload in YCSB.items()},
}
LOAD = re.compile(r"(set|multi|get([1-9]\d?)?):([1-9]\d{0,3})x([1-9]\d{0,3})(?::(\d+)(?:([km])(?:i?b)?|b?))?")
# The other rows, by their names without spaces, and up to a comma, which would end the load.
_ROWS = {"".join(one.name.partition(",")[0].lower().split()): one for one in (*COMMANDS, *SCRIPTS, _LIMITER)}
_ROWS["bullmq"] = JOBS
_ROW = re.compile(rf"({'|'.join(_ROWS)}):([1-9]\d{{0,3}})x([1-9]\d{{0,3}})")
_ROUTE = re.compile(r"(.*?)(:zone)?(:proxy)?")
EXAMPLES = (
    f"{', '.join(GROUPS)}, or loads such as SET:50x16, GET:50x1, GET95:50x16 (95 % GETs), SET:4x1:1MiB, HSET:50x1 or "
    "GET:1x1:zone:proxy"
)


def parse(text: str) -> list[Workload]:
    """Return the loads that a list with commas names. Raises ValueError, one line."""
    named: list[Workload] = []
    for word in text.split(","):
        plain, zone, proxy = _ROUTE.fullmatch("".join(word.lower().split())).groups()
        if not (loads := _named(plain)):
            raise ValueError(f"{word!r}: expected {EXAMPLES}")
        named += [
            replace(one, is_far=one.is_far or bool(zone), is_proxied=one.is_proxied or bool(proxy)) for one in loads]
    return [*(one for one in ALL if one in named), *dict.fromkeys(one for one in named if one not in ALL)]


def _named(plain: str) -> list[Workload]:
    if found := LOAD.fullmatch(f"set:{plain}" if plain[:1].isdigit() else plain):
        command, percent, clients, depth, size, unit = found.groups()
        value_bytes = int(size or VALUE_BYTES) << {None: 0, "k": 10, "m": 20}[unit]
        shape = Shape(int(clients), int(depth))
        return [Workload("MIXED" if percent else command.upper(), shape, value_bytes, int(percent or 0) / 100)]
    if found := _ROW.fullmatch(plain):
        return [replace(_ROWS[found[1]], shape=Shape(int(found[2]), int(found[3])))]
    return GROUPS.get(plain, [])
