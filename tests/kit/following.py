"""`import --follow` as a process, and generated writes for its source."""

import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import redis

from fastpaxos_live.testing import WAIT_S, connect, wait_until

CAUGHT_UP = "the cell has caught up"
SCRIPT = "redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1])) return redis.call('LTRIM', KEYS[2], -5, -1)"
# {k} and {o} are numbers of keys, {m} is a member, {n} a number, and {t} a few milliseconds.
# No hash is copied: if all its fields have expired, Valkey 9.1.0 makes an empty one, and then fails to write a dump.
WRITES = """SET s{k} {n}; SET s{k} {n} PX {t}; INCR c{k}; INCRBYFLOAT f{k} 0.1; APPEND s{k} {m}; PERSIST s{k}; DEL s{k}
    PEXPIRE s{k} {t}; GETEX s{k} PX {t}; GETDEL s{k}; SETBIT b{k} {n} 1; RENAME s{k} s{o}; COPY z{k} z{o} DB 2 REPLACE
    MOVE s{k} 3; MSET s{k} 1 s{o} 2; HSET h{k} {m} {n}; HINCRBYFLOAT h{k} f 1.5; HDEL h{k} {m}; PEXPIRE h{k} {t}
    RPUSH l{k} {m}; LPOP l{k}; LMOVE l{k} l{o} LEFT RIGHT; LMPOP 1 l{k} LEFT; SORT l{k} ALPHA STORE l{o}
    SADD e{k} {m} {n}; SPOP e{k}; SUNIONSTORE e{k} e{k} e{o}; ZADD z{k} {n} {m}; ZINCRBY z{k} 0.3 {m}; ZPOPMIN z{k}
    GEOADD g{k} 13.{n} 52.{n} {m}; PFADD p{k} {m} {n}; PFCOUNT p{k}; XADD x{k} MAXLEN ~ 3 LIMIT 200 * {m} {n}
    XADD x{k} * a 1; XTRIM x{k} MAXLEN 2; XGROUP CREATE x{k} g 0 MKSTREAM; XREADGROUP GROUP g {m} COUNT 2 STREAMS x{k} >
    XAUTOCLAIM x{k} g {m} 0 0; PUBLISH news {m}; HPEXPIRE h{k} {t} FIELDS 1 {m}; HSETEX h{k} PX {t} FIELDS 1 {m} 1
    HPERSIST h{k} FIELDS 1 {m}; HGETEX h{k} EX 9000 FIELDS 1 {m}; HGETDEL h{k} FIELDS 1 {m}"""
FILL = """for k = tonumber(ARGV[1]), tonumber(ARGV[2]) do
    redis.call('SET', 's' .. k, k, 'EX', 90000) redis.call('HSET', 'h' .. k, 'm1', k, 'm2', 2)
    redis.call('RPUSH', 'l' .. k, 'a', k) redis.call('SADD', 'e' .. k, 'a', k) redis.call('ZADD', 'z' .. k, k, 'm1')
    redis.call('XADD', 'x' .. k, '*', 'f', k) redis.call('XGROUP', 'CREATE', 'x' .. k, 'g', 0)
    if k % 3 == 0 then redis.call('HEXPIRE', 'h' .. k, 90000, 'FIELDS', 1, 'm1') end end"""
TYPES = 6


class Follower:
    """A process of `import --follow`."""

    def __init__(self, log: Path, *words: str) -> None:
        self._log = log
        with log.open("w") as file:
            command = [sys.executable, "-m", "fastpaxos_live", "import", "--follow", *words]
            self.process = subprocess.Popen(command, stdout=file, stderr=file)

    @property
    def said(self) -> str:
        return self._log.read_text()

    def wait_for(self, text: str, timeout: float = WAIT_S) -> None:
        wait_until(lambda: self.process.poll() is not None or text in self.said, f"the tool says {text!r}", timeout)
        assert text in self.said, self.said

    def __enter__(self) -> Follower:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()


def fill(port: int, keys: int) -> None:
    """Give a server about that many keys of all types."""
    for first in range(0, keys // TYPES, 1000):
        connect(port).eval(FILL, 0, first, min(first + 1000, keys // TYPES) - 1)


class Writer:
    """Sends generated writes until the server refuses them."""

    def __init__(self, port: int, keys: int) -> None:
        self._client, self._keys, self._random = connect(port), keys // TYPES, Random(keys)
        self._lines = [line.strip() for line in WRITES.replace("\n", ";").split(";")]
        self.rounds = self.counted = 0  # the latter: what the key `counted` must be
        self.is_ended = False

    def _request(self) -> list[str]:
        pick = self._random.randrange
        k, o = (pick(self._keys if pick(2) else 5) for _ in "ko")  # some keys change all the time
        return self._random.choice(self._lines).format(k=k, o=o, m=f"m{pick(4)}", n=pick(999), t=1 + pick(300)).split()

    def run(self) -> None:
        while not self.is_ended:
            for is_atomic in False, True:
                pipeline = self._client.pipeline(transaction=is_atomic)
                for _ in range(10):
                    pipeline.execute_command(*self._request())
                pipeline.eval(SCRIPT, 2, "scripted", "recent")
                try:
                    pipeline.execute(raise_on_error=False)
                    self.counted = self._client.incr("counted")
                except redis.ResponseError as error:
                    assert "NOREPLICAS" in str(error)
                    return
            self.rounds += 1
            time.sleep(0.01)  # the pace

    def wait_rounds(self, count: int) -> None:
        wanted = self.rounds + count
        wait_until(lambda: self.rounds >= wanted, "more writes")


@contextmanager
def writing(port: int, keys: int) -> Iterator[Writer]:
    """Run a Writer."""
    writer = Writer(port, keys)
    thread = threading.Thread(target=writer.run)
    thread.start()
    try:
        yield writer
    finally:
        writer.is_ended = True
        thread.join()
