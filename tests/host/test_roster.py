"""Replicas that know of different members meet in the handshake, with real logs and data directories."""

import pytest
from tests.core.log.test_member_changes import Changing
from tests.kit.hand import CELL_ID, config

from fastpaxos_live import _core
from fastpaxos_live.codec.frames import Member, members_encode
from fastpaxos_live.disk.datadir import Identity, open_data_dir
from fastpaxos_live.host.roster import Roster, newest_membership, recall
from fastpaxos_live.peers.handshake import Greeter, Refused, Terms
from fastpaxos_live.peers.lineage import RANDOM_BITS
from fastpaxos_live.peers.notes import Forgotten, Notes, Past
from fastpaxos_live.peers.refusals import REFUSALS_MAX, Refusals
from fastpaxos_live.peers.seats import Membership, Seat, membership_lines, membership_of
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.sim.cell.handshake import feed_whole
from fastpaxos_live.spec.formats import LEARNER, REMOVED, VOTER
from fastpaxos_live.spec.limits import MEMBER_TEXT_BYTES_MAX, REPLICAS_MAX

STANDINGS = {"-": REMOVED, "+": LEARNER}


def seats_of(members: str) -> tuple[Seat, ...]:
    """Return the seats of "a -b +c": a votes, b was removed, and c is a learner."""
    seats = []
    for id, word in enumerate(members.split(), 1):
        name = word.lstrip("-+")
        seats.append(Seat(id, name, f"{name}:1", f"{name}:2", f"{name}:3", STANDINGS.get(word[0], VOTER), id))
    return tuple(seats)


class Side:
    """A replica whose file lists `configured`, and whose log has `members` since `instance`."""

    def __init__(self, folder, id, name, configured, members="", instance=5, disk_id=0, level=2):
        self.id, self.calls, seats = id, 0, seats_of(configured)
        identity, disk_id = Identity(CELL_ID, "cell", id, name), disk_id or id
        self.data_dir = open_data_dir(
            OsDirectory(folder), identity, new=True, replicas=len(seats), fsync="never", disk_id=disk_id)
        self.replica = _core.Replica(config(id, disk_id=disk_id, level_stored=level, replicas=max(id, len(seats))))
        records = [
            Member(s.id, s.standing, 1, disk_id if s.id == id else s.disk_id, s.text())
            for s in seats_of(members or configured)]
        self.replica.begin_log(0, instance, 1, members_encode(CELL_ID, 0, records, level, managed=bool(members)))
        self.replica.start(1, 1)
        self.roster = Roster(self.replica, self.data_dir, seats, None, lambda: 7.0)
        notes = Notes(disk_id, Past(1, ((1, 0),), 7), self.replica, lambda generation: None)
        terms = Terms(CELL_ID, tuple(seat.name for seat in seats), bytes(32), {})
        self.greeter = Greeter(terms, id, 1, notes, roster=self.roster)

    @property
    def names(self):
        return " ".join(seat.name for seat in self.roster.seats.values())


@pytest.fixture
def side(tmp_path):
    made = []

    def make(*args, **options):
        made.append(Side(tmp_path / str(len(made)), *args, **options))
        return made[-1]

    yield make
    for each in made:
        each.data_dir.close()


def meet(caller, called):
    """Return the kind of each side's refusal: "" if it accepts the other one."""
    caller.calls += 1
    ends = caller.greeter.call(called.id, 0, caller.calls, bytes(32)), called.greeter.answer(bytes(range(32)))
    said, turn = ends[0].begin(), 1
    while said:
        said, turn = feed_whole(ends[turn], said), 1 - turn

    def verdict(side, hello, dialled):
        try:
            side.greeter.accept(hello, dialled, "there")
        except (Refused, Forgotten) as error:
            return type(error).__name__
        return ""

    return verdict(caller, ends[0].peer, called.id), verdict(called, ends[1].peer, None)


def test_a_replica_that_missed_changes_hears_of_them_from_one_that_it_never_knew(side):
    stale, new = side(1, "a", "a b c"), side(4, "d", "d", "a -b -c d e", 50)
    assert 4 not in stale.roster.calls()
    assert meet(new, stale) == ("Inquiry", "Inquiry")
    assert stale.names == "a d e"
    assert stale.roster.calls()[4].peer == "d:2"
    assert meet(stale, new) == ("", "")
    assert not stale.roster.refusals.recent() and not new.roster.refusals.recent()


def test_a_new_voter_gets_its_promotion_from_a_removed_replica(side):
    removed, new = side(3, "c", "a b c", "a -b -c d e", 50), side(4, "d", "d", "a b c +d +e", 20)
    new.greeter._incarnation, new.greeter._notes.votes = 0, lambda: False
    meet(removed, new)
    assert not new.replica.incarnation() and 3 in new.roster.calls()
    assert meet(removed, new) == ("", "")


def test_the_members_carry_the_size_of_the_first_configuration(side):
    founder, joiner = side(1, "a", "a b c", "a b c +d +e", 50), side(4, "d", "d", "a b c +d", 20)
    meet(founder, joiner)
    assert joiner.roster.known.founders == 3


def test_a_voter_drops_a_removed_one_that_lags_while_another_peer_has_the_entry(side):
    stale, informed = side(2, "b", "a b c"), side(3, "c", "a b c", "-a b c", 50)
    meet(stale, informed)
    for connect, is_kept in (stale.replica.open_peer, False), (stale.replica.close_peer, True):
        connect(3, 0)
        connect(3, 1)
        stale.roster.poll()
        assert stale.roster.keeps(1, "a") == is_kept


def test_older_members_never_replace_newer_ones(side):
    old, new = side(1, "a", "a b c", "a b c +d", 20), side(2, "b", "a b c", "a b c -d", 30)
    changes = []
    new.roster.subscribe(lambda: changes.append(new.names))
    assert meet(old, new) == ("", "")
    old.roster.poll()
    assert (old.names, new.names, changes) == ("a b c", "a b c", [])


def test_a_removed_replica_stays_for_those_that_need_it_until_a_majority_knows(side):
    after = "a b -c d"
    removed, stale = side(3, "c", "a b c", after, 50), side(2, "b", "a b c")
    meet(stale, removed)
    assert stale.names == "a b d"
    assert meet(stale, removed) == ("", "")  # its own log still counts on c
    assert stale.roster.keeps(3, "c")

    first, fourth = side(1, "a", "a b c", after, 50), side(4, "d", "d", after, 50)
    assert not first.roster.keeps(3, "c") and 3 not in first.roster.calls()
    for _ in range(2):
        assert meet(removed, first) == ("Inquiry", "Inquiry")
        assert not removed.roster.is_dismissed
    assert meet(removed, fourth) == ("Inquiry", "Inquiry")
    assert removed.roster.is_dismissed and not removed.roster.calls()


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_removal_is_told_only_once_a_restart_would_know_it(side, core):
    cell = Changing(core, 2)
    cell.change({3: LEARNER})
    stays = side(1, "a", "a b")
    roster = Roster(cell.replicas[1], stays.data_dir, seats_of("a b"), None, lambda: 7.0)
    greeter = Greeter(Terms(CELL_ID, ("a", "b"), bytes(32), {}), 1, 1, roster=roster)
    assert cell.begin({2: REMOVED}) == 0
    cell.until(lambda: cell.standings(1)[2] == REMOVED)
    for is_durable in False, True:
        restarted = cell.make(config(1, REPLICAS_MAX, **cell.more, disk_id=1001))
        restarted.feed_log(cell.log(1))
        assert (restarted.members() == cell.replicas[1].members()) == greeter._own_hello().is_applied == is_durable
        cell.step()


def test_a_replica_whose_id_was_used_again_is_told_and_kept_out(side):
    former, member = side(1, "a", "a b c"), side(2, "b", "a b c", "z b c", 50)
    assert meet(former, member) == ("Inquiry", "Refused")
    assert former.roster.is_dismissed
    assert not member.roster.keeps(1, "a") and member.roster.keeps(1, "z")


@pytest.mark.parametrize("members", ["", "a b c"])
def test_a_misspelled_name_is_refused_and_remembered_until_it_is_right(side, members):
    first, misspelled = side(1, "a", "a b c", members, 50), side(3, "cc", "a b cc")
    for _ in range(2):
        assert meet(first, misspelled)[0] == "Refused"
    (refusal,) = first.roster.refusals.recent()
    assert refusal[:3] == ("cc", 3, "there") and refusal.count == 2
    assert "unknown replica 'cc' (id 3), expected one of [a (id 1), b (id 2), c (id 3)]" in refusal.reason
    assert meet(first, side(3, "c", "a b c")) == ("", "")


def test_files_must_agree_only_until_the_log_decides(side):
    assert meet(side(1, "a", "a b c"), side(2, "b", "a b c d e")) == ("Refused", "Refused")
    assert meet(side(1, "a", "a b c"), side(2, "b", "a b c d e", "a b c", 50)) == ("", "")


def test_a_cell_of_one_that_was_founded_again_yields_to_the_one_that_has_grown(side):
    joined = side(2, "b", "b", "a b c", 50)
    assert meet(joined, side(1, "a", "a"))[1] == "Inquiry"
    wiped = side(1, "a", "a", disk_id=99)
    assert meet(joined, wiped)[1] == "Forgotten"
    assert not wiped.data_dir.alone
    assert meet(wiped, joined)[0] == "Forgotten"  # as after a crash that left it only the members


def test_founders_that_began_again_yield_to_the_members_that_they_never_knew(side):
    joined = side(4, "d", "d", "a -b -c d e", 50)
    assert meet(side(1, "a", "a b c"), joined) == ("", "")
    assert meet(joined, side(1, "a", "a b c", disk_id=99))[1] == "Forgotten"


@pytest.mark.parametrize(
    ("own", "theirs", "is_taken"), [(1, 1, True), (3, 1, False), (1, 3, False), (1, 5 << RANDOM_BITS, False)])
def test_members_of_another_generation_do_not_count(side, own, theirs, is_taken):
    first = side(1, "a", "a b c")
    first.data_dir.adopt(own)
    first.roster.hear(2, Membership(theirs, 50, seats_of("a b -c d")), True)
    assert first.names == ("a b d" if is_taken else "a b c")


def test_the_directory_recalls_members_only_for_its_replica_and_generation(side):
    second = side(2, "b", "a b c", "-a b c d", 50)
    data_dir, known = second.data_dir, second.roster.known
    assert recall(data_dir.directory, CELL_ID, "b") is None
    data_dir.keep_members(3, membership_lines(known))
    assert recall(data_dir.directory, CELL_ID, "b") == (2, 3, known)
    assert recall(data_dir.directory, CELL_ID, "c") is recall(data_dir.directory, CELL_ID + 1, "b") is None
    data_dir.adopt(5 << RANDOM_BITS)  # restored
    assert recall(data_dir.directory, CELL_ID, "b") is None


@pytest.mark.parametrize(("members", "yields"), [("a b", False), ("a b c", True), ("a b c d e", False)])
def test_a_restored_cell_of_one_yields_only_to_a_majority_of_the_voters_that_it_lacks(side, members, yields):
    restored = side(1, "a", "a", disk_id=99)
    restored.data_dir.adopt(5 << RANDOM_BITS)
    restored.greeter._notes._generation = 5 << RANDOM_BITS
    callers = [side(id, name, name, members, 50) for id, name in enumerate(members.split()[1:3], 2)]
    verdicts = [meet(caller, restored)[1] for caller in callers]
    assert verdicts == ["Refused"] * (len(callers) - yields) + ["Forgotten"] * yields


@pytest.mark.parametrize("is_blank", [False, True])
def test_a_blank_disk_adds_nothing_to_the_majority_of_a_generation(side, is_blank):
    """It has the generation of whichever peer it met first."""
    first, second, third = (side(id, name, "a b c", "a b c") for id, name in enumerate("abc", 1))
    for restored in second, third:
        restored.data_dir.adopt(5 << RANDOM_BITS)
        restored.greeter._notes._generation = 5 << RANDOM_BITS
    if is_blank:
        second.greeter._notes.begun = lambda: False
    assert [meet(first, peer)[0] for peer in (second, third)] == ["Refused", "Refused" if is_blank else "Forgotten"]


@pytest.mark.parametrize(("generation", "founding", "is_taken"), [
    (1, 7, True), (1, 0, True), (3, 7, True), (1, 8, False), (5 << RANDOM_BITS, 7, False)])
def test_what_a_joiner_was_told_does_not_outrank_the_lineage_that_it_has_recorded(generation, founding, is_taken):
    kept, told = Membership(1, 5, seats_of("a b"), 1, 7), Membership(generation, 500, seats_of("a +b"), 1, founding)
    assert newest_membership(kept, told) == (told if is_taken else kept)


def test_the_longest_members_fit_into_a_hello(side):
    host = "h" * ((MEMBER_TEXT_BYTES_MAX - 5) // 3)
    seats = [Seat(id, f"r{id}", host, host, host, VOTER, (1 << 64) - 1) for id in range(1, REPLICAS_MAX + 1)]
    first, second = (side(id, f"r{id}", "r1 r2", disk_id=seats[0].disk_id) for id in (1, 2))
    first.roster.hear(3, Membership(1, (1 << 64) - 1, tuple(seats)), True)
    assert meet(first, second) == ("", "")
    assert second.roster.known == first.roster.known


@pytest.mark.parametrize("damage", [
    {"members_at": "1"}, {"members_at": "1:-1"}, {"member1": "4 0 a a:1 a:2 a:3"}, {"member1": "0 0 a a:1"},
    {"member1": "2 0 a a:1 a:2 a:3"}, {"member1": "0 0 a\x1b a:1 a:2 a:3"}, {"member2": f"0 0 {'b' * 2000} b c d"},
])
def test_damaged_lines_state_no_members(damage):
    with pytest.raises(ValueError):
        membership_of(membership_lines(Membership(1, 5, seats_of("a"))) | damage)


def test_hosts_without_the_secret_do_not_displace_a_named_refusal():
    refusals = Refusals()
    refusals.add("dd", 4, "db4", "unknown replica")
    for number in range(3 * REFUSALS_MAX):
        refusals.add("", 0, f"host{number}", "it does not know the secret")
    assert len(refusals.recent()) == REFUSALS_MAX
    assert refusals.recent()[0].name == "dd"
    refusals.clear("dd", f"host{number}")
    assert len(refusals.recent()) == REFUSALS_MAX - 2


def test_the_log_has_a_row_for_each_peer_that_the_roster_hears_of(side):
    """The host looks its peers up in the log's lists, also before they connect and before their entry arrives."""
    lagging, ahead = side(2, "b", "a b c"), side(1, "a", "a b c", "a b c +d +e", instance=9)
    meet(ahead, lagging)
    assert lagging.roster.peers == [1, 3, 4, 5]
    assert [lagging.replica.levels().peers[id] for id in (4, 5)] == [0, 0]
