"""Programs with their state on disk: trims, starts and snapshots in hand-driven cells, with kills at each step."""

from itertools import count

import pytest
from tests.kit.stored import SEGMENT_BYTES, State, Stored

from fastpaxos_live.embed import delivery, program, trims


@pytest.fixture(autouse=True)
def short_cuts(monkeypatch):
    monkeypatch.setattr(delivery, "CUT_BYTES", 2000)
    monkeypatch.setattr(trims, "KEPT_BYTES", 70_000)


def trimmed(seed=0, core="cython"):
    cell = Stored(core, seed).ready()
    cell.fill(1, 20)
    cell.until(lambda: all(cell.meta(me).begins.instance for me in cell.ids))
    return cell


def is_bare(disk):
    with disk.untroubled():
        return [disk.size(name) < 1000 for name in disk.names() if name.startswith("snapshot")] == [True]


def log_bytes(cell, me):
    return cell.replicas[me].durable_position() - cell.meta(me).begins.position


@pytest.mark.parametrize("core", ["cython", "python"])
def test_the_log_is_trimmed_without_a_copy_and_a_start_gets_only_what_follows(core):
    cell = trimmed(core=core)
    cell.fill(2, 100)
    cell.until(lambda: all(log_bytes(cell, me) < SEGMENT_BYTES for me in cell.ids))
    for me in cell.ids:
        cell.kill(me)
    batches = cell.counts["batch"]
    cell.start().agree()
    assert cell.counts["batch"] == batches and not cell.counts["save"] and not cell.counts["load"]
    assert is_bare(cell.machines[1].disk)


def test_the_log_is_kept_for_an_absent_peer_within_a_bound():
    cell = trimmed()
    for entries, saves in (40, 0), (200, 1):
        cell.kill(3)
        cell.fill(1, entries)
        cell.run(1_000_000)
        assert 20_000 < log_bytes(cell, 1) < 120_000
        cell.boot(3)
        cell.agree()
        assert cell.counts["save"] == cell.counts["load"] == saves
    cell.until(lambda: all(is_bare(one.disk) for one in cell.machines.values()))
    cell.until(lambda: log_bytes(cell, 1) < SEGMENT_BYTES)


def test_a_snapshot_is_saved_while_nothing_commits():
    """One member is dead, one is behind the trimmed start, and the files of the third are ahead of its commit index."""
    cell = trimmed()
    cell.kill(3)
    cell.fill(1, 200)
    cell.run(1_000_000)
    cell.fill(1, 1)
    cell.kill(2), cell.kill(1)
    cell.boot(1), cell.boot(3)
    cell.agree()
    assert cell.counts["load"] == 1


def test_files_with_an_entry_that_never_reached_the_own_log_replace_the_one_that_is_there():
    cell = trimmed()
    old = cell.master()
    cell.isolate(old)
    cell.write(old)
    cell.run(50_000)
    cell.held, stale = {old}, cell.replicas[old].highest()
    other = cell.master(*cell.others(old))
    cell.fill(other, 1)
    cell.kill(old)
    cell.cut.clear()
    cell.held = set()
    cell.restore(old, cell.machines[other].state)  # as if it had learned and applied them, but not written them
    cell.boot(old)
    cell.agree()
    assert cell.replicas[old].chosen() > stale and cell.machines[old].error is None


@pytest.mark.parametrize("keeps_files", [False, True])
def test_a_wiped_member_gets_a_snapshot_and_loads_it_if_it_needs_it(keeps_files):
    cell = trimmed()
    cell.agree()
    cell.wipe(2, state=not keeps_files)
    cell.boot(2)
    cell.agree()
    assert (cell.counts["save"], cell.counts["load"]) == (1, not keeps_files)
    cell.fill(2, 20)
    cell.agree()


def test_a_member_whose_save_fails_leaves_it_to_another():
    cell = trimmed()
    cell.machines[1].fails_saving = True
    cell.wipe(3)
    cell.boot(3)
    cell.agree()
    assert cell.counts["no snapshot was taken"] == 1 and cell.counts["save"] == 2


def test_files_are_never_ahead_of_the_own_log():
    """So the only survivor can be recovered."""
    cell = trimmed()
    cell.agree()
    master, slow = cell.master(), cell.others(cell.master())[0]
    before, cell.held = cell.machines[slow].state, {slow}
    cell.fill(master, 3)
    cell.run(200_000)
    assert cell.replicas[slow].chosen() == cell.replicas[master].chosen() and cell.machines[slow].state == before
    cell.held = set()
    cell.agree()


def test_a_restored_copy_is_replayed_or_refused():
    cell = trimmed()
    old = cell.machines[2].state
    cell.kill(3)  # which holds up the trims
    cell.run(1_000_000)
    recent = cell.machines[2].state
    cell.fill(1, 10)
    cell.restore(2, recent)
    cell.boot(2), cell.boot(3)
    cell.agree()
    cell.fill(1, 30)
    cell.run(1_000_000)
    right = cell.machines[2].state
    for wrong in old, State():
        cell.restore(2, wrong)
        cell.boot(2)
        assert "the log is trimmed up to" in str(cell.machines[2].error) and cell.machines[2].state == wrong
    cell.restore(2, right)
    cell.boot(2)
    cell.agree()
    assert not cell.counts["load"] and cell.meta(2).incarnation
    cell.restore(2, old)
    cell.wipe(2, state=False)
    cell.boot(2)
    cell.agree()


@pytest.mark.parametrize("entries", [0, 60])
@pytest.mark.parametrize("is_wiped", [False, True])
def test_the_files_of_another_log_are_refused_and_stay(entries, is_wiped):
    other = Stored("cython", 1)
    other.ahead_ms = dict.fromkeys(other.ids, 5000)
    other.ready().fill(1, 30)
    cell = trimmed()
    cell.fill(1, entries)
    cell.run(1_000_000)
    if is_wiped:
        cell.wipe(2)
    cell.restore(2, foreign := other.machines[1].state)
    cell.boot(2)
    cell.until(lambda: cell.machines[2].error)
    assert "another log" in str(cell.machines[2].error) and cell.machines[2].state == foreign


@pytest.mark.parametrize("later", [0, 3, 40])
def test_values_that_a_recovery_has_dropped_never_pass_for_current(later):
    cell = trimmed()
    cell.agree()
    cell.kill(1)
    cell.fill(2, 5)
    dropped = cell.machines[2].state
    cell.wipe(2, state=False), cell.wipe(3)
    cell.recover(1)
    cell.boot(1), cell.boot(3)
    cell.agree()
    cell.fill(1, later)
    cell.run(3_000_000)
    cell.boot(2)
    barrier = cell.machines[2].session.waiting_barriers.add(b"")
    cell.until(lambda: cell.machines[2].error or barrier.done())
    if cell.machines[2].error:
        assert cell.machines[2].state == dropped and not barrier.done()
        cell.wipe(2)
        cell.boot(2)
    cell.fill(2, 3)
    cell.agree()
    assert not {*dropped.values[-25:]} & {*cell.history}


@pytest.mark.parametrize(("is_full", "seconds"), [(False, 10), (True, 1)])
def test_a_master_whose_program_hangs_hands_over(is_full, seconds, monkeypatch):
    monkeypatch.setattr(program, "BACKLOG_BYTES_MAX", 50_000 if is_full else 1 << 30)
    cell = trimmed()
    master, began = cell.master(), cell.now_us
    other = cell.others(master)[0]
    cell.machines[master].pace = 0
    cell.fill(other, 15)
    cell.master(*cell.others(master))
    assert seconds - 0.3 < (cell.now_us - began) / 1e6 < seconds + 2
    cell.fill(other, 15)
    cell.until(lambda: (cell.machines[other].standings.view.lags[master] or 0) >= 150)
    cell.machines[master].pace = 1
    cell.agree()


def test_no_master_hands_over_to_a_program_that_hangs_at_the_same_value():
    cell = trimmed()
    cell.agree()
    master = cell.master()
    for machine in cell.machines.values():
        machine.pace = 0
    cell.write(master)
    cell.run(12_000_000)
    assert cell.serving() == [master] and not cell.counts["the mastership was handed over"]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("scene", ["trim", "save", "load"])
@pytest.mark.parametrize("loses_power", [True, False])
def test_a_member_dies_at_each_step(loses_power, scene):
    """From the program's commit to the end of the trim; and from a peer's request to the end of its snapshot."""
    seen = set()
    for steps in count():
        cell = trimmed()
        cell.agree()
        if scene == "trim":
            cell.fill(1, 6)
        else:
            cell.wipe(3)
            cell.boot(3)
        machine = cell.machines[{"trim": 2, "save": 1, "load": 3}[scene]]
        machine.steps_left, machine.loses_power, begins = steps, loses_power, cell.meta(1).begins.instance
        cell.write(2)

        def is_over(cell=cell, begins=begins, machine=machine):
            trimmed = (is_bare(cell.machines[me].disk) and cell.meta(me).begins.instance > begins for me in cell.ids)
            return machine.me not in cell.replicas or all(trimmed)

        cell.until(is_over)
        if machine.me in cell.replicas:
            break
        seen.add(machine.steps[-1])
        cell.boot(machine.me)
        cell.fill(machine.me, 2)
        cell.agree()
        assert scene != "trim" or not cell.counts["save"]
    assert seen >= {"sync", "synced", "rename", {"trim": "committed", "save": "save", "load": "loaded"}[scene]}


@pytest.mark.long(but=3)
@pytest.mark.parametrize("seed", range(60))
def test_each_value_takes_effect_once_whatever_happens(seed):
    cell = trimmed(seed, "python" if seed % 5 == 4 else "cython")
    random, copies = cell.random, [State()]

    def mend():
        for me in cell.ids - cell.replicas.keys():
            if cell.machines[me].error is not None:
                assert "the log is trimmed" in str(cell.machines[me].error)
                cell.wipe(me, state=random.random() < 0.5)
            cell.boot(me)

    for _ in range(150):
        for me in cell.replicas:
            cell.write(me, random.choice((0, 1, 8)))
        cell.run(random.choice((5, 5, 20, 150)) * 1000)
        what, machine = random.random(), cell.machines[me := random.choice(cell.ids)]
        is_whole = len(cell.replicas) == 3 and all(one.is_back() for one in cell.replicas.values())
        is_whole &= all(one.error is None for one in cell.machines.values())
        if what < 0.06 and me in cell.replicas:
            machine.steps_left, machine.loses_power = random.randrange(60), random.random() < 0.5
        elif what < 0.08 and is_whole:
            cell.wipe(me, state=random.random() < 0.7)
        elif what < 0.11 and is_whole:
            cell.restore(me, random.choice(copies[-3:]))
            mend(), mend()
        elif what < 0.2:
            copies.append(machine.state)
            machine.pace = random.choice((1, 1, 0.5, 0.05))
        elif what < 0.3:
            mend()
    for machine in cell.machines.values():
        machine.steps_left, machine.pace = None, 1
    mend()
    for me in cell.ids:
        cell.write(me)
    cell.until(lambda: all(result.done() for result in [*cell.results.values()][-3:]), 60_000_000)
    cell.agree()
    assert len(cell.replicas) == 3
