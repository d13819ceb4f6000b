"""The look at the files of a running replica, on the simulator's disk."""

import pytest

from fastpaxos_live.disk.datadir import Identity, open_data_dir
from fastpaxos_live.disk.presence import Presence
from fastpaxos_live.disk.scrub import check_files
from fastpaxos_live.disk.segments import file_name
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.sim.cell.disk import Disk

SEGMENT = 8192


@pytest.fixture
def replica():
    disk = Disk("data")
    data_dir = open_data_dir(
        disk, Identity(7, "cell", 1, "r1"), new=True, replicas=1, fsync="always", disk_id=9, segment_bytes=SEGMENT
    )
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    return disk, data_dir, storage, Presence(data_dir, storage, 0)


def test_a_file_that_the_listing_misses_is_not_lost(replica):
    disk, data_dir, storage, presence = replica
    storage.write(0, bytes(SEGMENT + 64))
    disk.unlisted = {*disk.files}
    assert presence.look(SEGMENT + 64) == (None, None, False)
    assert presence.has_file_after(0)
    assert not [*check_files(disk, data_dir.meta, SEGMENT + 64)]


def test_an_open_file_that_is_replaced_before_the_first_look_is_lost(replica):
    disk, _, storage, presence = replica
    storage.write(0, bytes(SEGMENT + 64))
    disk.replace(file_name(1), bytes(disk.files[file_name(1)].data))
    assert str(presence.look(SEGMENT + 64).lost) == "log.00000001 is lost"
