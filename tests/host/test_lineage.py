"""Which of two logs gives way, and how a members entry carries the founding."""

import pytest
from tests.kit.hand import CELL_ID

from fastpaxos_live.codec.frames import Member, members_are_sound, members_decode, members_encode
from fastpaxos_live.host.member_changes import Request, next_members
from fastpaxos_live.peers.lineage import RANDOM_BITS, Dispute, Lineage, dispute, founding_of, new_founding
from fastpaxos_live.peers.seats import Membership, membership_lines, membership_of, seat_of
from fastpaxos_live.spec.formats import FIRST_FOUNDING, VOTER

MEMBERS = [Member(1, VOTER, 1, 7, b"a a:1 a:2 a:3")]
OPPOSITE = {
    Dispute.RECOVERED: Dispute.ABANDONED, Dispute.RESTORED: Dispute.NOT_RESTORED,
    Dispute.FOUNDED_LATER: Dispute.FOUNDED_EARLIER}


def lineage(founded, recovered=0, restored=0):
    generation = recovered << RANDOM_BITS | 1 if recovered else restored << RANDOM_BITS or 1
    return Lineage(generation, new_founding(founded, 5) if founded else FIRST_FOUNDING, 3)


@pytest.mark.parametrize(("earlier", "later", "kind"), [
    (lineage(10), lineage(20), Dispute.FOUNDED_LATER),
    (lineage(0), lineage(20), Dispute.FOUNDED_LATER),
    (lineage(10), lineage(10, recovered=30), Dispute.RECOVERED),
    (lineage(10, recovered=20), lineage(10, restored=30), Dispute.RESTORED),
    (lineage(10, recovered=15), lineage(20), Dispute.FOUNDED_LATER),  # a forgotten machine of an abandoned cell
    (lineage(20), lineage(10, recovered=30), Dispute.RECOVERED),  # its operator wants the first cell back
    (lineage(20), lineage(10, restored=30), Dispute.RESTORED),
])  # fmt: skip
def test_both_sides_agree_on_how_the_later_lineage_began(earlier, later, kind):
    assert not earlier.is_like(later)
    assert (dispute(earlier, later), dispute(later, earlier)) == (kind, OPPOSITE[kind])


@pytest.mark.parametrize(("level", "drawn", "founding"), [(1, 9, 1), (2, 9, 1), (3, 0, 1), (3, 9, 9)])
def test_an_entry_states_a_founding_from_level_3_on(level, drawn, founding):
    value = members_encode(CELL_ID, 0, MEMBERS, level, founding=drawn)
    assert members_are_sound(value) and members_decode(value) == MEMBERS and founding_of(value) == founding
    assert not members_are_sound(value[:-8])


def test_a_log_without_a_members_entry_has_no_founding_yet():
    assert founding_of(members_encode(CELL_ID, 0, [Member(1, VOTER, 1, 0, b"")])) == 0


def test_a_member_keeps_the_instance_of_its_addition_until_it_is_added_again():
    add = Request(add=("b b:1 b:2 b:3",))
    members = next_members(MEMBERS, add, 10)
    assert next_members(members, add, 20) == members
    members = next_members(members, Request(move=("b c:1 c:2 c:3",)), 30)
    assert seat_of(members[1])[3:] == ("c:2", "c:3", 2, 0, 10)
    members = next_members(next_members(members, Request(remove=("b",)), 40), add, 50)
    known = Membership(1, 51, tuple(map(seat_of, members)), 1, 9)
    assert known.seats[1].added == 50 and membership_of(membership_lines(known)) == known
