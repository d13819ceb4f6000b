"""Random arguments for the commands that have a syntax of their own; most of them are valid.

No write makes a value longer than about a kilobyte.
"""

from collections.abc import Callable
from random import Random

from fastpaxos_live.codec.rdb import pack

HUGE = [b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808"]
INDEXES = [b"0", b"1", b"2", b"5", b"9", b"100", b"5000", b"-1", b"-2", b"-7", b"-100", b"-5001", b"x", b"", *HUGE]
OFFSETS = [b"0", b"1", b"2", b"7", b"8", b"13", b"100", b"-1", b"x", b"", b"4294967296", *HUGE]
REALS = [
    b"0", b"1", b"-1", b"0.1", b"-0.1", b"3.0e3", b"1e-5", b"10.50", b".5", b"-5.", b"+2.25", b"1234567.891", b"1e17",
    b"123456789012345678901234567890", b"0.00000000000000001", b"0.000000000000000005", b"-1e20", b"9007199254740993",
    b"1e50", b"inf", b"-Infinity", b"nan", b"1e", b"e1", b".", b"", b" 1", b"1 ", b"1,5", b"--1", b"1\0",
]  # fmt: skip
PLAIN_REALS = [real for real in REALS if b"e" not in real]  # an APPEND makes no huge exponents of them
TYPES = [b"u1", b"u2", b"u5", b"u8", b"u16", b"u63", b"i1", b"i2", b"i5", b"i8", b"i33", b"i64"]
BAD_TYPES = [b"u64", b"i65", b"u0", b"i0", b"8", b"x8", b"u", b"", b"U8", b"i8\0", b"u08"]
NUMBERS = [b"0", b"1", b"-1", b"3", b"-8", b"100", b"-129", b"255", b"256", b"70000", b"4611686018427387904", *HUGE]
SMALL = [b"", b"v", b"\0", b"\xff" * 9, b"foobar", b"\x0f\xf0", b"long" * 30]
UNITS = [[], [], [b"BYTE"], [b"bit"], [b"BIT"], [b"bits"], [b"BIT", b"x"]]
DATABASES = [*[b"0", b"1", b"15"] * 4, b"16", b"-1", b"x", b"", b"4294967296", b"2147483648", *HUGE]
CURSORS = [b"0", b"0", b"0", b"0", b"", b"-0", b"+0", b"000", b"x", b" 0", b"0 ", b"-", b"18446744073709551616"]
PATTERNS = [b"*", b"**", b"", b"?", b"[a-c]", b"[^a]*", b"*1", b"k*", b"\\a", b"{a}?", b"key:*[0-9]", b"*l", b"nosuch"]
COUNTS = [b"100", b"100", b"100", b"100", b"1", b"3", b"0", b"-1", b"x", b"", *HUGE]
VALUE_TYPES = [b"string", b"STRING", b"list", b"", b"nosuch", b"string\0x"]
PAYLOADS = [
    *map(pack, [b"", b"value", b"12", b"-129", b"-70000", b"4294967296", b"01", b"long" * 20, b"x" * 200]),
    b"\0\xc3\x06\x15\x01xx\xe0\n\0\n\0\x94\x1a\x83g`\x17\x19/",  # compressed by Redis: the letter x 21 times
    b"\0\xc3\x0e0\x06value v\xe0\x1e\x05\x01e \n\0\x96\r&e\x91*\x86\x0f",  # "value " eight times
]
LIVES = [b"0", b"0", b"0", b"900000000", b"77000000000", b"-1", b"x", b""]


def getrange(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(keys), *random.choices(INDEXES, k=2)]


def setrange(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(keys), random.choice([*OFFSETS, b"536870912"]), random.choice(SMALL)]


def incrbyfloat(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(keys), random.choice(REALS)]


def lcs(random: Random, keys: list[bytes]) -> list[bytes]:
    least = [b"minmatchlen", random.choice(INDEXES)]
    options = [[b"IDX"], [b"LEN"], [b"WITHMATCHLEN"], least, [b"MINMATCHLEN"], [b"x"]]
    weights = [5, 2, 5, 5, 0.2, 0.2]
    chosen = random.choices(options, weights, k=random.choice([0, 0, 1, 2, 3]))
    return [*random.choices(keys, k=2), *[word for option in chosen for word in option]]


def bit(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(keys), random.choice(OFFSETS)]


def setbit(random: Random, keys: list[bytes]) -> list[bytes]:
    return [*bit(random, keys), random.choice([b"0", b"1", b"0", b"1", b"0", b"1", b"2", b"-1", b"x"])]


def bitcount(random: Random, keys: list[bytes]) -> list[bytes]:
    if random.random() < 0.2:
        return [random.choice(keys), *random.choices(INDEXES, k=random.choice([0, 0, 0, 1]))]
    return [*getrange(random, keys), *random.choice(UNITS)]


def bitpos(random: Random, keys: list[bytes]) -> list[bytes]:
    wanted = random.choice([b"0", b"1", b"0", b"1", b"0", b"1", b"2", b"x"])
    if random.random() < 0.3:
        return [random.choice(keys), wanted, *random.choices(INDEXES, k=random.choice([0, 1]))]
    return [random.choice(keys), wanted, *random.choices(INDEXES, k=2), *random.choice(UNITS)]


def bitop(random: Random, keys: list[bytes]) -> list[bytes]:
    kind = random.choice([b"AND", b"or", b"XOR", b"NOT", b"not", b"nand"])
    count = 2 if kind.upper() == b"NOT" and random.random() < 0.9 else random.randrange(2, 6)
    return [kind, *random.choices(keys, k=count)]


def _field(random: Random) -> list[bytes]:
    type = random.choice(TYPES if random.random() < 0.98 else BAD_TYPES)
    if random.random() < 0.3:
        return [type, b"#" + random.choice(OFFSETS[:9])]
    return [type, random.choice(OFFSETS[:7] if random.random() < 0.98 else OFFSETS)]


def bitfield_ro(random: Random, keys: list[bytes]) -> list[bytes]:
    steps = [[b"GET", *_field(random)] for _ in range(random.randrange(4))]
    return [random.choice(keys), *[word for step in steps for word in step]]


def bitfield(random: Random, keys: list[bytes]) -> list[bytes]:
    words = [random.choice(keys)]
    for _ in range(random.randrange(5)):
        if random.random() < 0.5:
            words += [b"OVERFLOW", random.choice([b"WRAP", b"sat", b"SAT", b"FAIL", b"fail"])]
        kind = random.choice([b"GET", b"SET", b"set", b"INCRBY", b"incrby"])
        words += [kind, *_field(random)]
        if kind != b"GET":
            words.append(random.choice(NUMBERS if random.random() < 0.98 else [b"x"]))
    return words if random.random() < 0.97 else [*words, random.choice([b"OVERFLOW", b"GET", b"x"])]


def copy(random: Random, keys: list[bytes]) -> list[bytes]:
    options = [[], [], [b"REPLACE"], [b"replace"], [b"DB", b"0"], [b"DB", b"x"], [b"DB", b"99"], [b"DB"], [b"x"]]
    options += [[b"DB", random.choice(DATABASES), b"REPLACE"], [b"db", random.choice(DATABASES)]]
    return [*random.choices(keys, k=2), *random.choice(options)]


def select(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(DATABASES)]


def move(random: Random, keys: list[bytes]) -> list[bytes]:
    return [random.choice(keys), random.choice(DATABASES)]


def swapdb(random: Random, keys: list[bytes]) -> list[bytes]:
    return random.choices(DATABASES, k=2)


def rename(random: Random, keys: list[bytes]) -> list[bytes]:
    return random.choices(keys, k=2)


def scan(random: Random, keys: list[bytes]) -> list[bytes]:
    options = [[b"MATCH", random.choice(PATTERNS)], [b"count", random.choice(COUNTS)]]
    options += [[b"TYPE", random.choice(VALUE_TYPES)], [b"MATCH"], [b"x"]]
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


MAKERS: dict[bytes, Callable[[Random, list[bytes]], list[bytes]]] = {
    b"GETRANGE": getrange, b"SUBSTR": getrange, b"SETRANGE": setrange, b"INCRBYFLOAT": incrbyfloat, b"LCS": lcs,
    b"GETBIT": bit, b"SETBIT": setbit, b"BITCOUNT": bitcount, b"BITPOS": bitpos, b"BITOP": bitop,
    b"BITFIELD": bitfield, b"BITFIELD_RO": bitfield_ro, b"COPY": copy, b"RENAME": rename, b"RENAMENX": rename,
    b"SELECT": select, b"MOVE": move, b"SWAPDB": swapdb, b"SCAN": scan, b"KEYS": matching, b"RESTORE": restore,
    b"OBJECT": described, b"RANDOMKEY": lambda random, keys: [], b"DUMP": lambda random, keys: [random.choice(keys)],
}  # fmt: skip
"""The arguments of each of these commands, for some keys."""
