"""A replica's list of readers, the pause of one that asks for snapshots in vain, and whom `upgrade` names."""

import pytest

from fastpaxos_live.ops.readers import AGENT, QUIET_S, blind_spots, too_old
from fastpaxos_live.service.readers import FUTILE, LOG, PAUSE_S, READERS_MAX, RECENT_S, Readers
from fastpaxos_live.spec.levels import LEVEL_MAX


class Replica:
    """The readers of a cell at level 5, with a clock."""

    def __init__(self):
        self.now = 1000.0
        self.readers = Readers(lambda: self.now, lambda: 5)

    def read(self, agent="", host="a", **how):
        return self.readers.admit(f"{host}:{int(self.now)}", "user", LOG, agent, **how)

    def ask(self, times=FUTILE, agent="", since_last_s=1, **how):
        for _ in range(times):
            assert not self.read(agent, **(how or {"is_of_snapshot": True}))
            self.readers.note_snapshot("a:1", "user", since_last_s)


def test_the_list_has_levels_and_bounds():
    replica = Replica()
    for agent in "", AGENT, "curl/8", "fastpaxos-live/1,x=2 (level 9)":
        replica.read(agent)
    assert sorted(reader.level for _, reader, _ in replica.readers.recent()) == [5, LEVEL_MAX]
    for number in range(2 * READERS_MAX):
        replica.read(host=str(number))
    assert len(replica.readers.recent()) == READERS_MAX
    replica.now += RECENT_S
    assert not replica.readers.recent()


def test_pauses_grow_and_hold_up_nobody_else():
    (replica := Replica()).ask()
    for pause_s in PAUSE_S, 2 * PAUSE_S:
        assert "too old for level 5" in replica.read()
        replica.now += pause_s - 1
        assert replica.read() and not replica.read(AGENT) and not replica.read(host="b")
        replica.now += 1
        replica.ask(1, since_last_s=pause_s)


@pytest.mark.parametrize("how", [{"agent": AGENT}, {"is_of_log": True}, {"since_last_s": 60}], ids=str)
def test_a_working_archiver_gets_no_pause_for_the_snapshots_of_others(how):
    Replica().ask(3 * FUTILE, **how)


def test_an_idle_archiver_gets_no_pause_for_the_snapshots_of_others():
    replica = Replica()
    replica.read(is_of_snapshot=True), replica.read(is_of_log=True)
    replica.ask(3 * FUTILE, is_of_log=False)


def test_backups_on_its_machine_give_an_archiver_no_pause():
    replica = Replica()
    for _ in range(3 * FUTILE):
        replica.ask(1)
        replica.readers.admit("a:1", "user", "/snapshot", AGENT)


def test_a_request_during_the_pause_shows_that_another_program_asks():
    (replica := Replica()).ask()
    assert replica.read()
    replica.readers.note_snapshot("a:1", "user", 1)
    assert not replica.read()


def info(*readers, uptime_s=100):
    rows = [
        {"host": host, "user": "u", "path": path, "version": "", "level": level, "idle": idle_s, "slowed": "0"}
        for host, path, level, idle_s in readers
    ]
    fields = {f"reader{number}": row for number, row in enumerate(rows, 1)}
    return {"replica": "r", "uptime_in_seconds": uptime_s, "readers": len(rows), **fields}


@pytest.mark.parametrize(
    ("idle_s", "new", "is_replaced"),
    [
        (QUIET_S, (LOG, 6, 0), True),
        (1, (LOG, 6, 0), False),
        (60, (LOG, 6, 90), False),
        (60, ("/snapshot", 6, 0), False),
    ],
)
def test_an_old_reader_counts_until_a_new_one_has_taken_over(idle_s, new, is_replaced):
    infos = [info(("old", LOG, 5, idle_s)), None, info(("old", LOG, 5, 3000), ("new", *new))]
    assert [(one.host, one.age_s, one.is_replaced) for one in too_old(infos, 6)] == [("old", idle_s, is_replaced)]


def test_a_replica_may_not_know_its_readers():
    assert len(blind_spots([info(), None, info(uptime_s=1), {"replica": "of 0.6.0"}])) == 2
