"""The batches of an epoch that take effect are a prefix of those that its master proposed."""

import pytest
from tests.kit import CORES
from tests.kit.scenario import play

from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_PRIMARY_ORDER

THREE_DEATHS = """
$ cell 3 disks=1 level_max={level} window=4 r2.election_us=1000 r3.election_us=5000000

Only r1 accepts its instances i and i + 1.

$ cut r1
$ y@r1 SET old 1 &
$ run 20ms
$ z@r1 SET old 2 &
$ run 20ms
$ stop r1

r2's epoch begins at i. Only r2 accepts the two writes of one client, at i + 1 and i + 2.

$ wait r2
$ wait settled
$ lose ACCEPT
$ a@{where} SET order 7 &
$ run 20ms
$ a@{where} RPUSH paid 7 &
$ run 20ms
$ stop r2

r1 proposes its old i + 1 again, and dies before its epoch entry arrives.

$ deliver
$ heal
$ slow r1 > r3 20
$ start r1
$ wait r3 acceptor.accept
$ stop r1

r2 takes over r1's i + 1, and its own i + 2.

$ start r2
$ wait r2
$ run 500ms
$ b@r2 EXISTS order; LLEN paid; EXISTS old
"""


def effects(core, level, where, text=THREE_DEATHS):
    lines = play(text.format(level=level, where=where), core).splitlines()
    return [int(line[2:]) for line in lines if line.startswith("b:")]


@pytest.mark.parametrize("core", CORES)
def test_a_write_has_no_effect_without_the_one_before_it(core):
    assert effects(core, LEVEL_MAX, "r2") == [0, 0, 0]


@pytest.mark.parametrize("core", CORES)
def test_a_multiop_of_an_earlier_epoch_has_no_effect(core):
    text = THREE_DEATHS.replace("SET old 2", "FPL.MULTIOP THEN 3 SET old 2")
    assert effects(core, LEVEL_MAX, "r2", text) == [0, 0, 0]


@pytest.mark.parametrize("core", CORES)
def test_a_witness_skips_the_offset_of_an_earlier_epoch(core):
    text = THREE_DEATHS.replace("z@r1 SET old 2 &", "offset r1 +1d").replace("window=4", "window=4 r3.witness=1")
    shown = play(text.format(level=LEVEL_MAX, where="r2") + "$ status r3 clock_offset_ms", core)
    assert shown.endswith("clock_offset_ms=0")


@pytest.mark.parametrize("core", CORES)
def test_a_follower_sends_both_writes_again(core):
    assert effects(core, LEVEL_MAX, "r3") == [1, 1, 0]


@pytest.mark.parametrize("core", CORES)
def test_the_log_of_a_lower_level_has_the_effect_that_its_release_gave_it(core):
    assert effects(core, LEVEL_PRIMARY_ORDER - 1, "r2") == [0, 1, 0]
