"""Random requests to the commands that the core answers."""

from random import Random

from tests.redis_server.arguments import MAKERS, PLAIN_REALS

from fastpaxos_live.reference.commands.dispatch import LACKED
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.types import GROUPS

INTEGERS = [
    b"0", b"1", b"-1", b"7", b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808",
    b"9223372036854775", b"9223372036854776", b"-9223372036854775", b"-9223372036854776", b"", b"01", b"+1", b"-0",
    b"1.5", b" 1", b"1 ", b"abc", b"1\0",
]
VALUES = [b"", b"v", b"10", b"\r\n", b"\0", b"x" * 40, b"y" * 1500, b"z" * 5000]
KEYS = [b"a", b"b", b"c", b"", b"k\r\n", b"{a}1", b"key:000000000042", b"l" * 70]
OPTIONS = [
    b"NX", b"XX", b"GT", b"LT", b"GET", b"KEEPTTL", b"PERSIST", b"EX", b"PX", b"EXAT", b"PXAT", b"ASYNC", b"SYNC",
    b"BAD", b"bad\r\noption\n",
]
# Commands that no Redis has, so there is nothing to compare.
NOT_REDIS = {name for name, row in COMMANDS.items() if not row.is_of_redis()}
TRANSACTIONS = {"discard", "exec", "multi", "unwatch", "watch"}
# All commands that read or write data, and the others that the core answers, whatever came before.
STATEFUL = {"reset", *TRANSACTIONS, *(name for name in COMMANDS if name.endswith("subscribe"))}
NAMES = [name.upper().encode() for name, row in COMMANDS.items() if row.core and name not in STATEFUL]
NAMES = [name for name in NAMES if name not in LACKED]  # these go to both cores; test_examples.py has the others
FLUSHES = [b"FLUSHALL", b"FLUSHDB"]
OF_TYPES = {command.name for rows in GROUPS.values() for command in rows}  # types/ has their requests
OF_TYPES |= {name for name, command in COMMANDS.items() if command.since >= "8"}  # and types/later_strings.py these
COMMON = [name for name in NAMES if name not in FLUSHES and name.decode().lower() not in NOT_REDIS | OF_TYPES]


def test_of(random: Random) -> list[bytes]:
    """Return a test of FPL.MULTIOP."""
    key, relation = random.choice(KEYS), random.choice([b"=", b"!=", b"<", b"<=", b">", b">=", b"=="])
    return random.choice([
        [b"ABSENT", key], [b"present", key], [b"VALUE", key, relation, random.choice(VALUES + INTEGERS)],
        [b"VERSION", key, relation, b"%d" % random.randrange(99)], [b"EPOCH", relation, random.choice([b"0", b"x"])],
    ])  # fmt: skip


def part_of(random: Random) -> list[bytes]:
    """Return a command for FPL.MULTIOP."""
    key, other, value = random.choice(KEYS), random.choice(KEYS), random.choice(VALUES)
    return wild(random) if random.random() < 0.1 else random.choice([
        [b"SET", key, value], [b"GET", key], [b"INCR", key], [b"APPEND", key, value], [b"GETDEL", key], [b"PTTL", key],
        [b"MGET", key, other], [b"COPY", key, other, b"DB", b"2"], [b"RENAME", key, other], [b"PEXPIRE", key, b"9"],
        [b"SETRANGE", key, b"900", b"x"], [b"SETBIT", key, b"999", b"1"], [b"BITOP", b"OR", key, key, other],
        [b"DBSIZE"], [b"FPL.VERSION", key], [b"SCAN", b"0"], [b"ECHO", value], [b"LCS", key, other],
    ])  # fmt: skip


def multiop(random: Random) -> list[bytes]:
    """Return arguments of FPL.MULTIOP, most of which are valid."""
    args = [word for _ in range(random.choice([0, 1, 1, 2])) for word in (b"IF", *test_of(random))]
    for word in [b"THEN"] * random.randrange(4) + [b"else"] * random.randrange(3):
        command = part_of(random)
        args += [word, b"%d" % len(command), *command]
    return args


def wild(random: Random) -> list[bytes]:
    """Return arguments that are sometimes valid."""
    if random.random() < 0.04:
        return [b"FPL.MULTIOP", *multiop(random)]
    name = random.choice([*NAMES, b"HELLO", b"FPL.CELL", b"nosuch", b"get\0", b"N" * 200])
    if name in FLUSHES and random.random() < 0.8:
        name = b"SET"
    args = [name.lower() if random.random() < 0.3 else name]
    if name in MAKERS and random.random() < 0.8:
        return args + MAKERS[name](random, KEYS)
    for i in range(random.choice([0, 1, 1, 2, 2, 2, 3, 4, 5, 6])):
        pool = (
            KEYS if i == 0 else random.choice([KEYS, VALUES, INTEGERS, INTEGERS, OPTIONS, OPTIONS])
        )
        args.append(random.choice(pool))
    return args


class Sensible:
    """Requests whose replies don't depend on the moment of execution, except for `is_time`.

    Each time to live is unique and far away, or already over.
    """

    def __init__(self, random: Random, now_ms: int) -> None:
        self._random = random
        self._now_ms = now_ms
        self._used = 0

    @staticmethod
    def is_time(args: list[bytes]) -> bool:
        """Return whether the request asks for the time to live of a key."""
        return args[0].upper() in (b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME")

    def args(self) -> list[bytes]:
        """Return the next request."""
        random = self._random
        name = random.choice(COMMON if random.random() < 0.999 else FLUSHES)
        if name == b"SET":
            return [name, self._key(), self._value(), *self._options_of_set()]
        if name in (b"SETEX", b"PSETEX"):
            return [name, self._key(), self._time(name == b"SETEX", True), self._value()]
        if name == b"GETEX":
            return [name, self._key(), *random.choice([[], [b"PERSIST"], self._future()])]
        if name.startswith((b"EXPIRE", b"PEXPIRE")) and not name.endswith(b"TIME"):
            time = self._time(not name.startswith(b"P"), not name.endswith(b"AT"), random.random() < 0.2)
            return [
                name,
                self._key(),
                time,
                *random.choices(OPTIONS[:4], k=random.choice([0, 0, 1, 1, 2])),
            ]
        return [name, *self._plain(name)]

    def _plain(self, name: bytes) -> list[bytes]:
        random = self._random
        if random.random() < 0.05:  # usually a wrong number of arguments
            return random.choices(KEYS, k=random.randrange(5))
        if name in MAKERS:
            return MAKERS[name](random, KEYS)
        if name in (b"DBSIZE", *FLUSHES):
            return random.choice([[], [], [b"sync"], [b"ASYNC"], [b"BAD"], [b"SYNC", b"SYNC"]])
        if name == b"PING":
            return random.choice([[], [b"hello"], [b"too", b"many"]])
        match COMMANDS[name.decode().lower()].syntax:
            case "<key value>...":
                return [x for _ in range(random.randrange(1, 4)) for x in (self._key(), self._value())]
            case "key...":
                return random.choices(KEYS, k=random.randrange(1, 4))
            case "key increment" | "key decrement":
                return [self._key(), random.choice(INTEGERS)]
            case "key value":
                return [self._key(), self._value()]
        return [self._key()]

    def _key(self) -> bytes:
        return self._random.choice(KEYS)

    def _value(self) -> bytes:
        return self._random.choice(INTEGERS + VALUES + PLAIN_REALS)

    def _options_of_set(self) -> list[bytes]:
        random = self._random
        options = [
            [o]
            for o in (b"NX", b"XX", b"GET", b"KEEPTTL", b"nosuch", b"EX")
            if random.random() < 0.12
        ]
        if random.random() < 0.4:
            options.append(self._future() if random.random() < 0.8 else [b"PX", self._time(False, True, True)])
        random.shuffle(options)
        return [word for option in options for word in option]

    def _future(self) -> list[bytes]:
        option = self._random.choice([b"EX", b"PX", b"EXAT", b"PXAT", b"ex"])
        return [option, self._time(option.upper().startswith(b"E"), not option.endswith(b"AT"))]

    def _time(self, seconds: bool, relative: bool, bad: bool = False) -> bytes:
        if bad:
            return self._random.choice([*INTEGERS[2:3], *INTEGERS[4:], b"-5", b"0"])
        self._used += 1
        ms = 100_000 * self._random.randrange(1, 100_000) * 1000 + self._used * 100_000
        ms += 0 if relative else self._now_ms
        return b"%d" % (ms // 1000 if seconds else ms)
