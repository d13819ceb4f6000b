"""Keys with equal hashes: XXH64 does not resist an attacker who chooses keys, whatever the seed of the table.

In each lane of a stripe, two words are multiplied and added up, one after the other. The second word can cancel a
change of the first, for about half of all seeds. Each lane of each stripe is such an independent switch.
"""

from collections import defaultdict
from itertools import product
from random import Random

import pytest
from tests.core.store.probes import SEED, T, apply, set_operation
from xxhash import xxh64_intdigest

from fastpaxos_live import _core
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.reference.api import probe as reference_probe
from fastpaxos_live.spec.operations import OP_DEL

PRIME_2 = 0xC2B2AE3D27D4EB4F
INVERSE = pow(PRIME_2, -1, 1 << 64)
WORD = (1 << 64) - 1


def switched(word: int, added: int) -> int:
    return (word * PRIME_2 + added & WORD) * INVERSE & WORD


def colliding_keys(stripes: int, least: int) -> list[bytes]:
    """Return at least `least` keys with the same hash, each of 64 bytes a stripe."""
    for begin in range(1000):
        words = [[Random(f"{begin} {at}").getrandbits(64) + i & WORD for i in range(8)] for at in range(stripes)]
        found = defaultdict(list)
        for on in product((False, True), repeat=4 * stripes):
            key = b""
            for at, stripe in enumerate(words):
                low, high = stripe[:4], stripe[4:]
                for lane in range(4):
                    if on[4 * at + lane]:
                        low[lane], high[lane] = switched(low[lane], 1 << 32), switched(high[lane], 1 << 63)
                key += b"".join(word.to_bytes(8, "little") for word in low + high)
            found[xxh64_intdigest(key, SEED)].append(key)
        most = max(found.values(), key=len)
        if len(most) >= least:
            return most
    raise AssertionError("no keys of one hash were found")


@pytest.mark.parametrize("order", range(4))
def test_any_number_of_equal_deadlines(order: int) -> None:
    keys = colliding_keys(3, 100)
    Random(order).shuffle(keys)
    compiled, reference = (make(SEED, 1000, 2) for make in (_core.Probe, reference_probe.Probe))
    for probe in (compiled, reference):
        for key in keys:
            apply(probe, 1, [set_operation(key, key, T)])
        for key in keys[::3]:
            apply(probe, 1, [op_encode(OP_DEL, 0, 0, [(key, b"")])])
        for key in keys[::2]:
            apply(probe, 1, [set_operation(key, b"", T + 1)])
        compiled.check()
    assert compiled.state() == reference.state()
    for probe in (compiled, reference):
        apply(probe, T, [])
    compiled.check()
    assert compiled.state() == reference.state()


@pytest.mark.parametrize("trial", range(12))
def test_the_order_of_removal_does_not_depend_on_where_a_key_lies(trial: int) -> None:
    """One compiled store has all its work done after each log entry; the other one works only when new keys come."""
    random = Random(trial)
    pair = colliding_keys(1, 2)[:2]
    random.shuffle(pair)
    busy, idle, reference = (make(SEED, 1000, 2) for make in (_core.Probe, _core.Probe, reference_probe.Probe))
    count = random.randrange(5, 60)
    at = random.randrange(count)
    for probe in (busy, idle, reference):
        for i in range(count):
            apply(probe, 1, [set_operation(b"%d" % i, b"x", T + 9)])
            if i == at:
                apply(probe, 1, [set_operation(pair[0], b"first", T)])
            if i == min(count - 1, at + 3):
                apply(probe, 1, [set_operation(pair[1], b"second", T)])
            while probe is idle and probe.tidy():
                pass
        # As many other keys are expired earlier, so that the limit of one log entry lies between the two.
        apply(probe, 1, [set_operation(b"before %d" % i, b"", T - 1) for i in range(1023)])
        while probe is idle and probe.tidy():
            pass
        apply(probe, T, [])
    assert busy.state() == idle.state() == reference.state()
