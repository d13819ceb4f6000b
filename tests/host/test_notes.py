"""Disks that were put back to an earlier state, or copied: what replicas remember of each other finds them."""

from collections.abc import Callable

import pytest

from fastpaxos_live.interfaces import Levels
from fastpaxos_live.peers.notes import Forgotten, Note, Notes, Past, past_lines, past_of, what_is_lost

DISK = 77
LIVES = ((4, 100), (5, 250))
PROCESS = 9


class Log:
    """What a replica's log knows of the others' disks."""

    def __init__(self) -> None:
        self.said = [(0, 0)] * 4
        self.taken = False

    def highest(self) -> int:
        return 250

    def stored(self) -> list[tuple[int, int]]:
        return self.said

    def is_taken(self, peer: int, disk_id: int) -> bool:
        return self.taken

    def levels(self) -> Levels:
        return Levels(1, 1, 2, [])


def notes(*known: tuple[int, Note], log: Log | None = None, generation: int = 1, adopt: Callable = print) -> Notes:
    return Notes(DISK, Past(generation, LIVES, PROCESS, known), log or Log(), adopt)


@pytest.mark.parametrize(
    ("note", "lost"),
    [
        (None, ""),
        (Note(DISK + 1, 9, 1, 999), ""),  # of an earlier disk
        (Note(DISK, 4, 1, 250), ""),
        (Note(DISK, 3, 1, 100), ""),
        (Note(DISK, 5, PROCESS, 999), ""),  # of this process run, which goes on
        (Note(DISK, 4, 1, 251), "it had instance 251, and went on from 250"),
        (Note(DISK, 3, 1, 101), "it had instance 101, and went on from 100"),
        (Note(DISK, 6, 1, 1), "it was started 6 times, and knows of 5"),
        (Note(DISK, 5, PROCESS + 1, 1), "another process runs, or ran, on a copy of it"),
    ],
)
def test_what_a_disk_lacks(note: Note | None, lost: str) -> None:
    assert what_is_lost(note, DISK, LIVES, PROCESS, 250 if note is None or note.instance < 900 else 999) == lost
    assert what_is_lost(note, DISK, LIVES, PROCESS) == lost
    assert what_is_lost(note, DISK, (), 0) == ""  # a replica of an earlier version does not say


def test_a_machine_that_went_back_with_its_memory_finds_out() -> None:
    """It is still the same process."""
    note = Note(DISK, 5, PROCESS, 251)
    assert what_is_lost(note, DISK, LIVES, PROCESS, 251) == ""
    assert what_is_lost(note, DISK, LIVES, PROCESS, 250) == "it had instance 251, and went on from 250"
    with pytest.raises(Forgotten):
        notes().check_own(2, Past(1, ((1, 0),), 8, ((2, note),)))


def test_the_lines_of_a_hello_are_read_as_they_were_written() -> None:
    past = Past(3 << 32, LIVES, PROCESS, ((1, Note(DISK, 4, 5, 6)), (3, Note(1, 2, 3, (1 << 64) - 1))))
    lines = {"fsync": "always", **past_lines(past)}
    assert past_of(lines) == past and lines == {"fsync": "always"}
    assert past_lines(Past()) == {} and past_of({}) == Past()


@pytest.mark.parametrize("line", [{"lives": "1"}, {"lives": "1:-2"}, {"notes": "1:2:3:4:x"}, {"process": "x"}])
def test_malformed_lines_are_refused(line: dict[str, str]) -> None:
    with pytest.raises(ValueError, match="."):
        past_of(line)


def test_a_note_grows_with_what_the_disk_says() -> None:
    log = Log()
    mine = notes(log=log)
    mine.meet(2, 500, Past(1, ((1, 0),), 8))
    log.said[2] = 500, 60
    assert mine.known() == {2: Note(500, 1, 8, 60)}
    log.said[2] = 501, 90  # not of this disk
    assert mine.known() == {2: Note(500, 1, 8, 60)}
    mine.meet(2, 500, Past(1, ((1, 0), (2, 60)), 11))
    assert mine.past().notes == ((2, Note(500, 2, 11, 60)),)


def test_each_side_finds_out() -> None:
    theirs = (2, Note(DISK, 6, 1, 1))
    with pytest.raises(Forgotten, match="the others know more of this disk: it was started 6 times"):
        notes().check_own(2, Past(1, ((1, 0),), 8, (theirs,)))
    notes().check_own(3, Past(1, ((1, 0),), 8, (theirs,)))
    assert "rolled back or copied: it was started 6" in notes(theirs).problem(2, DISK, Past(1, LIVES, PROCESS))
    assert notes(theirs).problem(3, DISK, Past(1, LIVES, PROCESS)) == ""


def test_a_second_process_with_another_disk_is_refused() -> None:
    log = Log()
    assert notes(log=log).problem(2, 5, Past()) == ""
    log.taken = True
    assert "two processes run under this name" in notes(log=log).problem(2, 5, Past())


def test_a_cell_that_went_on_without_this_disk() -> None:
    later = Past(2, ((1, 0),), 8)
    with pytest.raises(Forgotten, match="the cell went on without this disk"):
        notes().check_own(1, later)
    assert "the cell went on without its disk" in notes(generation=3).problem(2, 5, later)
    adopted: list[int] = []
    fresh = notes((2, Note(5, 9, 1, 900)), generation=0, adopt=adopted.append)
    fresh.check_own(1, later)
    assert fresh.problem(2, 5, later) == ""  # its note is of the cell as it was
    fresh.meet(2, 5, later)
    assert adopted == [2] and fresh.past().generation == 2 and fresh.known() == {2: Note(5, 1, 8, 0)}


RESTORED = 5 << 16


@pytest.mark.parametrize(("own", "theirs"), [(1, RESTORED), (RESTORED, 1), (RESTORED, 2 * RESTORED)])
@pytest.mark.parametrize("replicas", [2, 3, 5])
def test_only_a_majority_decides_for_or_against_a_restored_disk(own: int, theirs: int, replicas: int) -> None:
    here, past = notes(generation=own), Past(theirs, LIVES, 8)
    for peer in range(2, replicas + 1):
        here.check_majority(peer, False, past, replicas)  # a new disk has the generation of any peer
    for peer in [*range(2, replicas // 2 + 2)] * 2:
        here.check_majority(peer, True, past, replicas)
        here.check_own(1, past)
        assert "restored from a backup" in here.problem(peer, 5, past)
    if replicas > 2:
        with pytest.raises(Forgotten, match="a majority of the cell"):
            here.check_majority(replicas, True, past, replicas)


def test_a_recovery_outranks_the_restore_before_it() -> None:
    with pytest.raises(Forgotten, match="the cell went on"):
        notes(generation=RESTORED).check_own(1, Past(2 * RESTORED + 1, LIVES, 8))
    recovered = notes(generation=2 * RESTORED + 1)
    for peer in (2, 3):
        recovered.check_majority(peer, True, Past(RESTORED, LIVES, 8), 3)
        assert "the cell went on" in recovered.problem(peer, 5, Past(RESTORED, LIVES, 8))
