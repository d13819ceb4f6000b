"""Random arguments for commands that list keys, or that show how Redis stores a value; most of them make sense."""

from random import Random

from tests.compat.redis_server.value_requests import HUGE
from tests.compat.redis_server.value_requests import MAKERS as VALUE_MAKERS

from fastpaxos_live.codec.rdb import pack

CURSORS = [b"0", b"0", b"0", b"0", b"", b"-0", b"+0", b"000", b"x", b" 0", b"0 ", b"-", b"18446744073709551616"]
PATTERNS = [b"*", b"**", b"", b"?", b"[a-c]", b"[^a]*", b"*1", b"k*", b"\\a", b"{a}?", b"key:*[0-9]", b"*l", b"nosuch"]
COUNTS = [b"100", b"100", b"100", b"100", b"1", b"3", b"0", b"-1", b"x", b"", *HUGE]
TYPES = [b"string", b"STRING", b"list", b"", b"nosuch", b"string\0x"]
PAYLOADS = [
    *map(pack, [b"", b"value", b"12", b"-129", b"-70000", b"4294967296", b"01", b"long" * 20, b"x" * 200]),
    b"\0\xc3\x06\x15\x01xx\xe0\n\0\n\0\x94\x1a\x83g`\x17\x19/",  # compressed by Redis: the letter x 21 times
    b"\0\xc3\x0e0\x06value v\xe0\x1e\x05\x01e \n\0\x96\r&e\x91*\x86\x0f",  # "value " eight times
]
LIVES = [b"0", b"0", b"0", b"900000000", b"77000000000", b"-1", b"x", b""]


def scan(random: Random, keys: list[bytes]) -> list[bytes]:
    options = [[b"MATCH", random.choice(PATTERNS)], [b"count", random.choice(COUNTS)], [b"TYPE", random.choice(TYPES)]]
    options += [[b"MATCH"], [b"x"]]
    chosen = random.choices(options, [5, 5, 2, 0.2, 0.2], k=random.choice([0, 1, 1, 2, 3]))
    return [random.choice(CURSORS), *[word for option in chosen for word in option]]


def matching(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(PATTERNS + keys)]


def restore(random: Random, keys: list[bytes]) -> list[bytes]:
    payload = random.choice(PAYLOADS)
    if random.random() < 0.1:
        at = random.randrange(len(payload))
        payload = random.choice([payload[:at], payload[:at] + b"?" + payload[at + 1 :]])
    options = [[b"REPLACE"], [b"replace"], [b"idletime", random.choice([b"5", b"-1", b"x"])], [b"x"], [b"FREQ"]]
    options += [[b"FREQ", random.choice([b"5", b"256", b""])]]
    chosen = random.choices(options, [9, 9, 2, 0.5, 0.5, 2], k=random.choice([0, 1, 1, 2]))
    return [random.choice(keys), random.choice(LIVES), payload, *[word for option in chosen for word in option]]


def described(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice([b"ENCODING", b"encoding", b"REFCOUNT", b"IDLETIME", b"FREQ"]), random.choice(keys)]


MAKERS = VALUE_MAKERS | {
    b"SCAN": scan, b"KEYS": matching, b"RESTORE": restore, b"OBJECT": described,
    b"RANDOMKEY": lambda random, keys: [], b"DUMP": lambda random, keys: [random.choice(keys)],
}  # fmt: skip
