"""Generated pipelines of what applications send. Their replies depend on nothing but the requests before them."""

from random import Random
from shlex import split

from fastpaxos_live.testing import request

UNLOCK = "\"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0\""
COUNT = "\"return {redis.call('incr', KEYS[1]), redis.call('llen', 'q'), redis.call('dbsize')}\""
WRITES = (
    "INCR n{k}", "SET l{k} t NX", "RPUSH q {i}", "LPOP q", "HINCRBY h f{k} {i}", "ZINCRBY z {i} m{k}", "DEL l{k}",
    "SETEX e{k} 1000 {i}", "PFADD p {i}", "MOVE n{k} 2", "MULTI; INCR n{k}; GET n{k}; EXPIRE n{k} 1000; EXEC",
    "MULTI; RPUSH q {i}; LPOP n{k}; PING; EXEC",
)  # fmt: skip
SCRIPTS = (f"EVAL {UNLOCK} 1 l{{k}} t", "EVAL {count} 1 n{k}", "MULTI; INCR n{k}; EVAL {count} 1 n{k}; EXEC")
READS = ("GET n{k}", "LRANGE q 0 9", "ZSCORE z m{k}", "PFCOUNT p")
OWN = ("PING", "ECHO {i}", "SELECT 0", "SELECT 1")
ALL = WRITES + SCRIPTS + READS + OWN


def generated(seed, count, kinds=ALL):
    """Return the requests of that many steps, as lines."""
    random = Random(seed)
    steps = (random.choice(kinds).format(i=i, k=random.randrange(3), count=COUNT) for i in range(count))
    return [line.strip() for step in steps for line in step.split(";")]


def encoded(lines):
    return b"".join(request(*(word.encode() for word in split(line))) for line in lines)
