"""Targets for RESTORE: its payloads, and the operations that a peer may send for it."""

from random import Random

from tests.core.store.probes import SEED, T, pair
from tests.fuzz.target import Target
from tests.kit.payloads import recorded
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_decode, op_encode
from fastpaxos_live.codec.rdb import seal
from fastpaxos_live.codec.rdb_read import has_expiring_fields
from fastpaxos_live.codec.words import pack_words, unpack_words
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.types.dump import OP_RESTORE_WORDS
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 20
BETWEEN = b"<|>"  # two words


def both(probes, *args: bytes) -> bytes:
    """Return the reply of both cores, which have the same data afterwards."""
    reference, compiled = (probe.feed(request(*args), T) for probe in probes)
    assert reference == compiled
    assert probes[0].state() == probes[1].state()
    return reference


def check_outcome(probes, reply: bytes) -> None:
    """Assert that a RESTORE of "k" has changed nothing, or has made a value that is valid for RESTORE again."""
    payload = Reader(both(probes, b"DUMP", b"k")).next()
    assert (reply == b"+OK\r\n") == (payload is not None), reply
    if payload is not None and len(payload) <= VALUE_BYTES_MAX // 8:
        assert both(probes, b"RESTORE", b"k", b"0", payload, b"REPLACE") == b"+OK\r\n"
        assert len(Reader(both(probes, b"DUMP", b"k")).next()) == len(payload)
    probes[1].check()


class Payloads(Target):
    """Both cores make the same valid value of any payload, or give the same error. The input lacks the checksum."""

    name = "payloads"
    tokens = (b"\xc3", b"\x81" + b"\xff" * 8, b"\x80\xff\xff\xff\xff", b"\xf0", b"\xf4", b"\xfe", b"nan", b"\xf8\x7f")

    def seeds(self) -> list[bytes]:
        real = {value for values in recorded().values() for value in values.values()}
        return [*sorted(real), b"\x01\x02\x01a\xc0\x05", b"\x03\x03\x01a\x031.5\x01b\xfe\x01c\xff"]

    def check(self, data: bytes) -> None:
        probes = pair(SEED, VALUE_BYTES_MAX)
        reply = both(probes, b"RESTORE", b"k", b"0", seal(data))
        if reply == b"+OK\r\n" and has_expiring_fields(data[0], False) and both(probes, b"EXISTS", b"k") == b":0\r\n":
            probes[1].check()  # all its fields have expired
        else:
            check_outcome(probes, reply)


class Words(Target):
    """The same holds for any flags and words of the operation."""

    name = "restore"
    tokens = (BETWEEN, b"\xff" * 8, bytes(8))

    def seeds(self) -> list[bytes]:
        probe = pair(SEED, VALUE_BYTES_MAX)[1]
        requests = (request(b"RESTORE", b"k", b"0", seal(value)) for value in recorded()["redis-8.8.0"].values())
        operations = (op_decode(probe.encode(each)[1], 0) for each in requests)
        return [bytes([op.flags]) + BETWEEN.join(unpack_words(op.items[0][1])) for op in operations]

    def change(self, random: Random, data: bytes, mutate) -> bytes:
        words = data[1:].split(BETWEEN)
        at, other = random.randrange(len(words)), random.randrange(len(words))
        if random.random() < 0.3:
            words[at:at] = words[other : other + random.randrange(1, 4)]
            return data[:1] + BETWEEN.join(words)
        return mutate(data)

    def check(self, data: bytes) -> None:
        probes = pair(SEED, VALUE_BYTES_MAX)
        words = pack_words(data[1:].split(BETWEEN) if data[1:] else [])
        operation = op_encode(OP_RESTORE_WORDS, data[0] if data else 0, 0, [(b"k", words)])
        [is_sound] = {probe.is_sound(value_encode(SEED, T, 0, 1, OPERATIONS, operation)) for probe in probes}
        if is_sound:
            [reply] = {probe.run(operation, T) for probe in probes}
            if reply != b"+OK\r\n" or probes[0].state()[0]:  # a time to live of 0 has passed
                check_outcome(probes, reply)
