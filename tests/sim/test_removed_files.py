"""Files are removed under running replicas. A healed disk counts as sound, so each later start must be whole."""

from itertools import count

import pytest

from fastpaxos_live.sim.runs.case import Case, run_case

FAULTS = {"emptied_dir": 700_000, "lost_file": 700_000, "emptied_file": 1_500_000, "power": 1_000_000}


def removals(seed, seconds=10.0, core="cython"):
    settings = ("scrub_bytes_per_s", 8 << 20), ("faults", FAULTS | {"crash_writing": 1_000_000})
    return run_case(Case(seed, core, "disk", seconds, settings=settings))


@pytest.mark.long
@pytest.mark.parametrize("cures", [2, 100])
def test_a_healed_disk_has_all_that_it_acknowledged(fresh_seed, cures):
    for seed in range(fresh_seed, fresh_seed + 20 * cures):
        outcome = removals(seed, seconds=10.0 if cures > 2 else 3.0)
        assert outcome.violation is None, seed
        if (cures := cures - outcome.faults.get("files_healed", 0)) <= 0:
            return
    pytest.fail("too few disks have healed")


@pytest.mark.long
def test_both_cores_skip_a_lost_file_alike(fresh_seed):
    seed = next(seed for seed in count(fresh_seed) if removals(seed, 3.0).faults.get("files_healed"))
    assert removals(seed, 3.0).trace_hash == removals(seed, 3.0, "python").trace_hash
