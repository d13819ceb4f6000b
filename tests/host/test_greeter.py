"""Which peers a replica takes, by their levels, and when it has no data."""

import pytest
from tests.kit.hand import CELL_ID, config

from fastpaxos_live import _core
from fastpaxos_live.codec.frames import Member, members_encode
from fastpaxos_live.peers.handshake import Greeter, Hello, Refused, Terms, hello_frame
from fastpaxos_live.peers.lineage import RANDOM_BITS
from fastpaxos_live.peers.notes import Forgotten, Notes, Past
from fastpaxos_live.sim.cell.handshake import feed_whole
from fastpaxos_live.spec.formats import FIRST_FOUNDING
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN

TERMS = Terms(CELL_ID, ("r1", "r2", "r3"), bytes(32), {})
RESTORED = 5 << RANDOM_BITS
RECOVERED = RESTORED | 1


class Side:
    """A replica that has data of `level`, or none, and the greeter of its process. The log names its disk `named`."""

    def __init__(
        self, id, level=0, *, program=2, stored=1, generation=1, incarnation=1, with_all=False, named=0, founding=0
    ):
        self.id, self.outdated, self.adopted = id, [], []
        self.replica = _core.Replica(config(
            id, disk_id=id, incarnation=incarnation, level_max=program, level_stored=max(stored, level)))
        if level:
            members = [Member(each, 0, 1, named * (each == id), b"") for each in (1, 2, 3)]
            self.replica.begin_log(0, 9, 1, members_encode(CELL_ID, 0, members, level))
        self.replica.start(1, 1)
        notes = Notes(id, Past(generation, ((1, 0),), 7), self.replica, self.adopted.append, founding=lambda: founding)
        self.greeter = Greeter(TERMS._replace(begins_with_all=with_all), id, incarnation, notes, self.outdated.append)
        self.calls = 0


def meet(caller, called):
    """Return what each side makes of a handshake: "" if it accepts the other one."""
    caller.calls += 1
    ends = caller.greeter.call(called.id, 0, caller.calls, bytes(32)), called.greeter.answer(bytes(range(32)))
    said, turn = ends[0].begin(), 1
    while said:
        said, turn = feed_whole(ends[turn], said), 1 - turn

    def verdict(side, hello, dialled):
        try:
            side.greeter.accept(hello, dialled)
        except (Refused, Forgotten) as error:
            return f"{type(error).__name__}: {error}"
        side.replica.meet_peer(hello.replica, hello.disk_id, hello.begun)
        return ""

    return verdict(caller, ends[0].peer, called.id), verdict(called, ends[1].peer, None)


def test_two_empty_disks_connect_only_in_a_generation():
    first, second = (Side(id, generation=0, incarnation=0) for id in (2, 3))
    assert all(verdict.startswith("Inquiry") for verdict in meet(first, second))
    assert meet(Side(1, 1), second) == ("", "") and meet(first, second) == ("", "")
    assert first.adopted == second.adopted == [1]


@pytest.mark.parametrize(("level", "other"), [(1, {"program": 1}), (1, {}), (2, {}), (2, {"stored": 2})])
def test_programs_connect_if_each_supports_the_level_of_the_other(level, other):
    first, second = Side(1, level), Side(2, 1, **other)
    assert meet(first, second) == ("", "")
    first.replica.open_peer(2, 0)
    assert first.replica.levels().peers == [0, 2, other.get("program", 2), 0]


@pytest.mark.parametrize(
    ("newer", "generation", "stops"),
    [
        ({"level": 2}, 1, True), ({"level": 2}, 0, True),
        ({"level": 2}, RESTORED, False),  # the newer replica may be left over from before that restore
        ({"level": 1, "stored": 2}, 1, False),  # the entry may never be chosen
    ],
)
def test_an_older_program_is_refused_and_stops_once_the_level_is_final(newer, generation, stops):
    older = Side(2, 1, program=1, generation=generation)
    there, here = meet(Side(1, **newer), older)
    assert "r2 runs a release that supports only level 1" in there and "run 0.2.0 or later" in there
    assert here.startswith("Refused: r1 has level 2") and len(older.outdated) == stops


@pytest.mark.parametrize(("own", "theirs", "stops"), [(FIRST_FOUNDING, 9, False), (0, 9, True), (9, 9, True)])
def test_a_cell_that_was_founded_again_stops_no_older_program(own, theirs, stops):
    older = Side(2, 2, founding=own)
    assert meet(Side(1, 3, program=3, founding=theirs), older)[1].startswith("Refused: r1 has level 3")
    assert len(older.outdated) == stops


@pytest.mark.parametrize(("founding", "is_stated"), [(FIRST_FOUNDING, True), (9, False)])
def test_the_line_with_the_level_has_the_name_that_the_last_release_reads(founding, is_stated):
    hello = Hello(CELL_ID, 1, "r1", 1, {}, past=Past(1, ((1, 0),), level=3, founding=founding), level=3, level_max=3)
    assert (b"\nlevel=3\n" in hello_frame(hello, bytes(32), b"", b"")) == is_stated


def test_terms_that_only_the_last_release_states_are_ignored():
    first, second = Side(1, 1), Side(2, 1)
    settings = TERMS.said() | {"frame_version": "1", "rules": "1"}
    second.greeter.accept(first.greeter._own_hello()._replace(settings=settings, called=2, counter=1))


@pytest.mark.parametrize(
    ("own", "peer", "is_refused"),
    [
        (0, {"level": 5, "program": 5}, True), (0, {"level": 5, "program": LEVEL_MIN}, True),
        (0, {"level": 5, "program": LEVEL_MAX}, False), (0, {"program": LEVEL_MIN}, False),
        (LEVEL_MIN, {"level": 5, "program": LEVEL_MIN}, False),  # it only lags
    ],
)
def test_a_disk_that_has_not_risen_joins_no_cell_that_an_older_program_keeps_low(own, peer, is_refused):
    verdict, _ = meet(Side(1, own, program=LEVEL_MAX), Side(2, **peer))
    assert ("stop all replicas" in verdict) if is_refused else not verdict


@pytest.mark.parametrize(("level", "yields"), [(1, False), (2, True)])
def test_a_directory_that_an_older_program_may_have_restored_outranks_nobody(level, yields):
    verdict, _ = meet(Side(1, 2), Side(2, level, generation=RECOVERED))
    assert verdict.startswith("Forgotten" if yields else "Refused")


def test_a_new_cell_begins_when_each_replica_has_heard_of_all():
    first, second, third = (Side(id, with_all=True) for id in (1, 2, 3))
    assert all("waits for r3" in verdict for verdict in meet(first, second))
    here, there = meet(first, third)
    assert not here and "waits for r2" in there and third.greeter.awaited() == [2]
    assert meet(second, third) == meet(first, third) == meet(first, second) == ("", "")
    assert meet(Side(1), Side(2)) == ("", "")  # without that setting a majority begins


def test_a_replica_that_rebuilds_is_no_sign_of_a_new_cell():
    first = Side(1, with_all=True)
    meet(first, Side(3, incarnation=0, generation=0, with_all=True))
    assert "waits for r3" in meet(first, Side(2, with_all=True))[0]


@pytest.mark.parametrize("generation", [1, RESTORED, RECOVERED])
def test_wiped_disks_give_up_their_votes_and_cost_the_last_one_nothing(generation):
    survivor = Side(3, 2, generation=generation, with_all=True)
    for wiped in Side(1, with_all=True), Side(2, with_all=True):
        here, there = meet(wiped, survivor)
        assert not here and ("has a new disk" in there if generation > 1 else not there)
        assert not wiped.replica.incarnation() and wiped.adopted == [generation] * (generation > 1)
        assert meet(wiped, survivor) == ("", "")


@pytest.mark.parametrize(("named", "yields"), [(2, True), (99, False)])
def test_a_wiped_disk_that_has_copied_a_peer_does_not_count_it_twice(named, yields):
    """Its process began as a voter, and has caught up since with a log that names its former disk."""
    restored = Side(1, 2, generation=RESTORED)
    assert meet(restored, Side(3, 2))[0].startswith("Refused")
    assert meet(restored, Side(2, 2, named=named))[0].startswith("Forgotten" if yields else "Refused")


@pytest.mark.parametrize(("generation", "verdict"), [(RESTORED, "Refused"), (RECOVERED, "Forgotten")])
def test_a_wiped_disk_is_never_connected_to_two_generations(generation, verdict):
    """It would copy the log of one under the name of the other."""
    wiped = Side(1, with_all=True)
    assert meet(wiped, Side(2, 2)) == ("", "")
    assert meet(wiped, Side(3, 2, generation=generation))[0].startswith(verdict) and not wiped.adopted


@pytest.mark.parametrize("disk", [{"level": 2}, {"incarnation": 0, "generation": 0}], ids=["used", "empty"])
def test_a_recovery_counts_only_if_it_is_found_by_a_call(disk):
    recovered, other = Side(1, 2, generation=RECOVERED), Side(2, **disk)
    assert "counts only if" in meet(recovered, other)[1] and not other.adopted and other.greeter.doubts(1)
    assert meet(other, recovered)[0].startswith("Forgotten") or other.adopted == [RECOVERED]
    assert not other.greeter.doubts(1)
