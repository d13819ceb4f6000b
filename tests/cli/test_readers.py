"""A replica's list of readers, and whom `upgrade` names."""

import pytest

from fastpaxos_live.ops.readers import AGENT, QUIET_S, blind_spots, too_old
from fastpaxos_live.service.readers import READERS_MAX, RECENT_S, Readers
from fastpaxos_live.spec.levels import LEVEL_MAX

LOG = "/undo"


class Replica:
    """The readers of a cell at level 7, with a clock."""

    def __init__(self):
        self.now = 1000.0
        self.readers = Readers(lambda: self.now, lambda: 7)

    def read(self, agent="", host="a"):
        self.readers.note(f"{host}:{int(self.now)}", "user", LOG, agent)


def test_the_list_has_levels_and_bounds():
    replica = Replica()
    for agent in "", AGENT, "curl/8", "fastpaxos-live/1,x=2 (level 9)":
        replica.read(agent)
    assert sorted(reader.level for _, reader, _ in replica.readers.recent()) == [7, LEVEL_MAX]
    for number in range(2 * READERS_MAX):
        replica.read(host=str(number))
    assert len(replica.readers.recent()) == READERS_MAX
    replica.now += RECENT_S
    assert not replica.readers.recent()


def info(*readers, uptime_s=100):
    rows = [
        {"host": host, "user": "u", "path": path, "version": "", "level": level, "idle": idle_s}
        for host, path, level, idle_s in readers
    ]
    fields = {f"reader{number}": row for number, row in enumerate(rows, 1)}
    return {"replica": "r", "uptime_in_seconds": uptime_s, "readers": len(rows), **fields}


@pytest.mark.parametrize(
    ("idle_s", "new", "is_replaced"),
    [
        (QUIET_S, (LOG, 8, 0), True),
        (1, (LOG, 8, 0), False),
        (60, (LOG, 8, 90), False),
        (60, ("/snapshot", 8, 0), False),
    ],
)
def test_an_old_reader_counts_until_a_new_one_has_taken_over(idle_s, new, is_replaced):
    infos = [info(("old", LOG, 7, idle_s)), None, info(("old", LOG, 7, 3000), ("new", *new))]
    assert [(one.host, one.age_s, one.is_replaced) for one in too_old(infos, 8)] == [("old", idle_s, is_replaced)]


def test_a_replica_may_not_know_its_readers():
    assert len(blind_spots([info(), None, info(uptime_s=1), {"replica": "at its client limit"}])) == 2
