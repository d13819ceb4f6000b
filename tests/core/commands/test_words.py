"""Operations with words: whatever passes the checks on arrival has the same effect in both cores."""

from random import Random

import pytest
from tests.core.store.probes import SEED, T, pair
from tests.redis_server.types.beside import NAMES, generator

from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_decode, op_encode, op_multiop
from fastpaxos_live.codec.words import pack_words, unpack_words
from fastpaxos_live.reference.commands.dispatch import operation_of
from fastpaxos_live.spec import operations
from fastpaxos_live.spec.errors import ERR_AFFORDED, ERR_CHANGED, ERR_HANDLED
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request

ODD = [b"", b"0", b"1", b"-1", b"2", b"9223372036854775807", b"-9223372036854775808", b"nan", b"inf", b"*", b"\0"]
ARGS = [0, 1, -1, 2, 100, 2**63 - 1, -(2**63)]


def probes():
    both = pair(SEED, 1 << 20)
    for probe in both:
        probe.set_level(LEVEL_MAX)
    return both


def is_sound(both, operation):
    write = op_multiop([], [operation, op_encode(operations.OP_DEL, 0, 0, [(b"none", b"")])], [], 0)
    [verdict] = {probe.is_sound(value_encode(SEED, T, 0, 1, OPERATIONS, write)) for probe in both}
    return verdict


def altered(random, operation, others):
    """Return an operation that no request may lead to."""
    opcode, flags, arg, items = op_decode(operation, 0)
    keys, words = [key for key, _ in items], unpack_words(items[0][1])
    match random.randrange(7):
        case 0:
            flags = random.randrange(256)
        case 1:
            arg = random.choice(ARGS)
        case 2:
            opcode = random.choice(others)
        case 3:
            keys = random.choices(keys, k=random.randint(1, 4))
        case 4:
            words = words[: random.randint(0, len(words))]
        case _:
            at = random.randint(0, len(words))
            words[at : at + random.randrange(2)] = random.choices(ODD + words, k=random.randrange(3))
    return op_encode(opcode, flags, arg, [(keys[0], pack_words(words)), *((key, b"") for key in keys[1:])])


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("count", [300, pytest.param(5000, marks=pytest.mark.long)])
@pytest.mark.parametrize("is_large", [False, pytest.param(True, marks=pytest.mark.long)])
def test_any_sound_operation(name, count, is_large):
    random, both, opcodes = Random(count), probes(), []
    for _, args in zip(range(count), generator(name).requests(random, is_large), strict=False):
        operation = operation_of(args)
        if operation and operation[16] in operations.WORDS:
            opcodes.append(operation[16])
            operation = altered(random, operation, opcodes) if random.random() < 0.6 else operation
        if operation and is_sound(both, operation):
            seen = {(probe.bound(operation), probe.run(operation, T), probe.state()) for probe in both}
            counted = {(probe.afforded(), probe._metered()) for probe in both}
            assert len(seen) == len(counted) == 1, (args, op_decode(operation, 0))
    for probe in both:
        probe.check()


@pytest.mark.parametrize(
    "value", [b"\1", bytes(4), b"\1\0\0\0", b"\1\0\0\0\2\0\0\0a", b"\2\0\0\0\2\0\0\0\1\0\0\0a", b"\xff" * 9, b""]
)
def test_malformed_or_too_few_words_are_refused_on_arrival(value):
    both = probes()
    assert is_sound(both, op_encode(operations.OP_HGET, 0, 0, [(b"k", pack_words([b"a"]))]))
    assert not is_sound(both, op_encode(operations.OP_HGET, 0, 0, [(b"k", value)]))


def multiop(*lines):
    return request(b"FPL.MULTIOP", *b" ".join(b"THEN %d %b" % (len(line.split()), line) for line in lines).split())


@pytest.fixture(scope="module")
def large():
    """Return a compiled probe with a list above VISITED_MAX, and a set above CHANGED_MAX."""
    probe = probes()[1]
    push = request(b"RPUSH", b"list", *[b"x"] * 50_001)
    probe.feed(push * 20, T)
    for first in range(0, 350_000, 50_000):
        probe.feed(request(b"SADD", b"set", *(b"%d" % i for i in range(first, first + 50_000))), T)
    return probe


@pytest.mark.parametrize(
    "lines",
    [
        [b"LRANGE list 0 -1", b"DEL list"],
        [b"RENAME list other", b"LRANGE other 0 -1", b"DEL other"],
        [b"COPY list list DB 1", b"SWAPDB 0 1", b"LRANGE list 0 -1"],
        [b"SUNIONSTORE other set", b"DEL set"],
    ],
)
def test_a_transaction_with_a_command_past_the_limits_does_nothing(large, lines):
    before = large.state()
    assert large.feed(multiop(*lines), T) == ERR_HANDLED and large.state() == before


def test_short_ranges_and_new_names_of_a_large_collection_fit_into_a_transaction(large):
    swap = [b"RENAME list other", b"LRANGE other 0 9", b"RENAME other list"]
    reply = large.feed(multiop(*swap * 2, *[b"LPUSH list x", b"RPOP list", b"SISMEMBER set 1"] * 5000), T)
    assert b"-" not in reply and reply.count(b"$1\r\nx\r\n") == 5020
    assert large.feed(b"SUNIONSTORE other set\r\n", T) == ERR_CHANGED


def test_both_cores_read_and_write_the_same_scores():
    random, both = Random(1), probes()
    pieces = [b"-", b"+", b".", b"0", b"00", b"1", b"7", b"123456",
              b"e", b"e-400", b"E400", b"0x", b"p-2000", b"f", b"inf"]
    texts = [b"".join(random.choices(pieces, k=random.randint(1, 5))) for _ in range(2000)]
    texts += [b"%.*f" % (random.randrange(14), random.uniform(-99, 99)) for _ in range(500)]
    for text in texts:
        data = b"ZADD z %b m\r\nZSCORE z m\r\nZCOUNT z %b 5\r\n" % (text, text)
        assert len({probe.feed(data, T) for probe in both}) == 1, text


@pytest.mark.long
def test_a_transaction_whose_bound_was_too_low_is_stopped():
    probe = probes()[1]
    probe.feed(b"".join(b"GEOADD g 10 10 %d\r\n" % i for i in range(30_000)) + b"GEOADD g -50 -50 far\r\n", T)
    reply = probe.feed(multiop(b"GEOADD g 10 10 far", *[b"GEOSEARCH g FROMMEMBER far BYRADIUS 1 m COUNT 1"] * 100), T)
    assert reply == ERR_HANDLED or reply.count(ERR_AFFORDED) == 33
