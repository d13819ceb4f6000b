"""A start with more replicas than the cell has members."""

import pytest
from tests.disk.test_reconstruct import ME, SEGMENT
from tests.kit.hand import CELL_ID, Cell, config

from fastpaxos_live import _core
from fastpaxos_live.codec.frames import members_decode
from fastpaxos_live.disk.datadir import DataDirError, open_data_dir
from fastpaxos_live.disk.startup import start_up
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.limits import SEAL_US


def texts(replicas):
    return [f"r{i} host" for i in range(1, replicas + 1)]


def members_after(old, new, *, named=True, sealed=True):
    """Return the replicas that are members when the first one starts twice with a longer list."""
    cell = Cell("cython", old, segment_bytes=SEGMENT, **({"texts": texts(old)} if named else {}))
    cell.disks = {i: (10 + i, 1) for i in cell.ids}
    cell.start().master()
    cell.until(lambda: members_decode(cell.replicas[1].members())[0].disk_id)
    cell.run(3 * SEAL_US if sealed else 0)
    disk = Disk("r1")
    data_dir = open_data_dir(disk, ME, new=True, fsync="always", disk_id=11, segment_bytes=SEGMENT)
    Storage(disk, data_dir.segment_header(), fresh=True).write(0, cell.log(1))
    found = set()
    for _ in range(2):
        disk.release()
        data_dir = open_data_dir(disk, ME, new=False, replicas=new, fsync="always", disk_id=5)
        settings = config(1, new, segment_bytes=SEGMENT, disk_id=11, texts=texts(new), cell_id=CELL_ID)
        replica = start_up(data_dir, "boot", lambda _, settings=settings: _core.Replica(settings)).replica
        assert not data_dir.lost and replica.incarnation()
        found.add((replica.highest(), sum(not member.out for member in members_decode(replica.members()))))
    ((_, members),) = found
    return members


@pytest.mark.parametrize("named", [True, False], ids=["addresses", "only disks"])
@pytest.mark.parametrize("sealed", [True, False])
@pytest.mark.parametrize("new", [2, 9])
def test_one_replica_stays_the_only_member_at_first(new, named, sealed):
    assert members_after(1, new, named=named, sealed=sealed) == 1


@pytest.mark.parametrize(("old", "new"), [(2, 3), (3, 3), (3, 5)])
def test_old_members_that_are_a_majority_need_nothing(old, new):
    assert members_after(old, new) == new


def test_too_many_at_once():
    with pytest.raises(DataDirError, match="list only the old ones again, add the others as learners.*at most 3 first"):
        members_after(2, 4)
