"""Requests of SORT."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.types.hashes import spoiled

KEYS = [b"sort:list", b"sort:words", b"sort:zset", b"sort:set", b"sort:none", b"sort:string"]
GETS = [b"#", b"sort:w*", b"sort:h*->f", b"sort:h*->none", b"sort:h*->", b"sort:h*", b"sort:w*->f", b"x", b"sort:t*"]
WEIGHTS = [b"1", b"-2.5", b"1e3", b"", b" 4", b"inf", b"0x10", b"7", b"7", b"3\0x"]
UNTIL = (7, 4)  # Redis 8 refuses some of these weights


def _fill(random: Random, size: int) -> Iterator[list[bytes]]:
    numbers = [b"%d" % number for number in random.sample(range(-3, 2 * size), size)]
    yield [b"DEL", *KEYS]
    yield [b"SET", b"sort:string", b"1"]
    yield [b"RPUSH", b"sort:list", *numbers, *numbers[:3], b"2.5"]
    yield [b"RPUSH", b"sort:words", *numbers[:5], b"b", b"", b"ab", b"a"]
    yield [b"SADD", b"sort:set", *numbers, b"1e1"]
    yield [b"ZADD", b"sort:zset", *(text for number in numbers for text in (b"%d" % random.randrange(5), number))]
    yield [b"MSET", *(text for number in numbers[2:] for text in (b"sort:w" + number, random.choice(WEIGHTS)))]
    # Redis leaves the order of ties in ALPHA to chance, so these weights differ, and only one member has none.
    named = [*numbers, b"2.5", b"1e1", b"b", b"", b"ab", b"a"]
    yield [b"MSET", *(text for name in named for text in (b"sort:t" + name, b"%dt%b" % (random.randrange(9), name)))]
    yield [b"DEL", b"sort:t" + numbers[0]]
    for number in numbers[:8]:
        yield [b"HSET", b"sort:h" + number, b"f", random.choice(WEIGHTS)]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    while True:
        yield from _fill(random, 200 if large else 10)
        for _ in range(100):
            key, name = random.choice([*KEYS, b"sort:list"]), random.choice([b"SORT", b"SORT_RO"])
            stores = random.random() < (0.4 if name == b"SORT" else 0.02)
            options = [[b"STORE", random.choice([b"sort:stored", b"sort:stored", b"sort:other"])]] * stores
            options += [[b"STORE", b"sort:stored"]] * (stores and random.random() < 0.2)
            by = [b"sort:t*"] + [b"nosort"] * (stores or key != b"sort:set")  # a set has no order to keep
            if random.random() < 0.4:
                options.append([b"ALPHA"])
            else:
                by += [b"sort:w*", b"sort:h*->f", b"sort:h*", b"sort:w*"]
            options += [[b"BY", random.choice(by)]] * random.randrange(2)
            options += [[b"GET", random.choice(GETS)] for _ in range(random.choice([0, 0, 1, 3]))]
            options += [[random.choice([b"ASC", b"DESC"])] for _ in range(random.randrange(3))]
            limits = [b"0", b"1", b"3", b"-1", b"-5", b"11", b"1000", b"9223372036854775807"]
            options += [[b"LIMIT", random.choice(limits), random.choice(limits)]] * random.randrange(2)
            random.shuffle(options)
            args = [name, key, *(text for option in options for text in option)]
            yield args if key == b"sort:set" or b"ALPHA" in args else spoiled(random, args)
            if stores:
                yield [b"LRANGE", b"sort:stored", b"0", b"-1"]
