"""The workloads that come with the package, each as the text of its file."""

from .ycsb import workload_text

_RECORDS = {"recordcount": "20000", "threadcount": "50", "updateproportion": "0", "insertproportion": "0.05"}
_SKEW = "\n# Keys follow Zipf's law, so the hottest has 9 %. With `scrambled = true` it has 4 %, as in YCSB."
_FIELDS = " ".join(f"field{number} __data__" for number in range(10))
_READ = "HGETALL bench:user:__key__"
_UPDATE = "HSET bench:user:__key__ field0 __data__"
LIMITER = """\
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return count <= tonumber(ARGV[2]) and 1 or 0"""


def _ycsb(about: str, read_percent: int, other: str) -> str:
    text = f"""\
# {about}{_SKEW}
clients = 50
keys = 20_000
zipf = 0.99
value_bytes = 100
fill = "HSET bench:user:__key__ {_FIELDS}"

[[request]]
command = "{_READ}"
weight = {read_percent}
"""
    return f"{text}\n[[request]]\ncommand = {other}\nweight = {100 - read_percent}\n" if other else text


PRESETS = {
    "ycsb-a": _ycsb("YCSB's workload A: records of ten fields, half read and half updated.", 50, f'"{_UPDATE}"'),
    "ycsb-b": _ycsb("YCSB's workload B: the same records, mostly read.", 95, f'"{_UPDATE}"'),
    "ycsb-c": _ycsb("YCSB's workload C: the same records, only read.", 100, ""),
    "ycsb-d": workload_text(
        "YCSB's workload D: records are added, and the latest ones are read.",
        _RECORDS | {"requestdistribution": "latest"},
    ),
    "ycsb-e": workload_text(
        "YCSB's workload E: records are added, and ranges of up to 100 are read." + _SKEW,
        _RECORDS
        | {"requestdistribution": "zipfian", "readproportion": "0", "scanproportion": "0.95"}
        | {"maxscanlength": "100"},
    ),
    "ycsb-f": _ycsb("YCSB's workload F: half of the reads come with an update.", 50, f'["{_READ}", "{_UPDATE}"]'),
    "sessions": """\
# Web sessions: most requests read one and extend its life, and some store it.
clients = 50
keys = 50_000
zipf = 0.7
value_bytes = "1K"
fill = "SET bench:session:__key__ __data__ EX 1800"

[[request]]
command = "GETEX bench:session:__key__ EX 1800"
weight = 85

[[request]]
command = "SET bench:session:__key__ __data__ EX 1800"
weight = 15
""",
    "queue": """\
# Eight queues. A worker moves a job to its list of running ones, and then takes it off that.
clients = 50
keys = 8
value_bytes = 500

[[request]]
name = "add a job"
command = "LPUSH bench:{__key__}:waiting __data__"
weight = 49

[[request]]
name = "do a job"
command = ["LMOVE bench:{__key__}:waiting bench:{__key__}:running RIGHT LEFT", "RPOP bench:{__key__}:running"]
weight = 51
""",
    "rate-limiter": f"""\
# A rate limiter in Lua, which allows each caller 100 requests in a second.
clients = 50
keys = 10_000
zipf = 0.99

[[request]]
name = "limit"
script = '''
{LIMITER}
'''
script_keys = ["bench:limit:__key__"]
script_args = ["1000", "100"]
""",
    "application": """\
# An application without pipelines. Half of its requests are reads, and 40 % of its writes poll empty queues.
clients = 40
rate = 500
keys = 2_000
zipf = 0.7
value_bytes = 60
fill = [
    "HSET bench:record:__key__ name __data__ state __data__ owner __data__",
    "ZADD bench:index:__key__ 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h",
]

[keyspace.queues]
keys = 8

[keyspace.locks]
keys = 100_000

[[request]]
command = "HGETALL bench:record:__key__"
weight = 25

[[request]]
command = "HGET bench:record:__key__ state"
weight = 10

[[request]]
command = "ZRANGE bench:index:__key__ 0 -1"
weight = 15

[[request]]
command = "HSET bench:record:__key__ state __data__"
weight = 14

[[request]]
command = "ZADD bench:index:__key__ __int:1-1000__ a"
weight = 8

[[request]]
name = "take a lock"
command = "SET bench:lock:__key__ __data:16__ NX PX 8000"
keyspace = "locks"
weight = 4

[[request]]
name = "free a lock"
command = "DEL bench:lock:__key__"
keyspace = "locks"
weight = 4

[[request]]
name = "poll"
command = "LPOP bench:queue:__key__"
keyspace = "queues"
weight = 20
""",
}
