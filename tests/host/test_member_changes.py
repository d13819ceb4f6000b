"""The rules for changes of members: which entry a request asks for, and when it is refused."""

from itertools import combinations, product

import pytest

from fastpaxos_live.codec.frames import Member, members_are_sound, members_encode
from fastpaxos_live.host.member_changes import (
    NoSuchMember,
    Refused,
    Request,
    check_majorities,
    next_members,
    why_unfit,
)
from fastpaxos_live.interfaces import PeerState
from fastpaxos_live.spec.formats import LEARNER, REMOVED, RETURNING, VOTER
from fastpaxos_live.spec.limits import MEMBER_TEXT_BYTES_MAX

STANDINGS = {"V": VOTER, "R": RETURNING, "L": LEARNER, "-": REMOVED}
DEAD = "is not connected"


def text(name: str, host: str = "") -> str:
    host = host or name
    return f"{name} {host}:7001 {host}:8001 {host}:9001"


def cell(standings: str) -> list[Member]:
    """Return the records of a, b, c ..., which have a letter of STANDINGS each."""
    return [Member(id, STANDINGS[one], 2, 100 + id, text(chr(96 + id)).encode()) for id, one in enumerate(standings, 1)]


def ask(promote: str = "", remove: str = "", add: str = "", **more) -> Request:
    return Request(add=tuple(map(text, add)), promote=tuple(promote), remove=tuple(remove), **more)


def decide(standings: str, request: Request, dead: str = "") -> list[Member]:
    wanted = next_members(cell(standings), request)
    check_majorities(cell(standings), wanted, {ord(name) - 96: DEAD for name in dead}, request)
    return wanted


@pytest.mark.parametrize(("before", "asked", "dead", "after"), [
    ("V", ask(add="bc"), "", "VLL"),
    ("VLL", ask("bc"), "", "VVV"),
    ("VVVLL", ask("de"), "c", "VVVVV"),
    ("VVVVV", ask(remove="de"), "de", "VVV--"),
    ("VVV", ask(remove="bc"), "c", "V--"),
    ("VVVL", ask("d", "c"), "c", "VV-V"),
    ("VL", ask("b", "a"), "", "-V"),
    ("VVV", ask(remove="c", force=True), "c", "VV-"),
    ("VVVVL", ask(remove="e"), "e", "VVVV-"),  # the voters stay as they are
    ("VRR", ask(remove="bc"), "bc", "V--"),
    ("V-V-V", ask(add="d"), "", "V-VLV"),
    ("VVV", ask("de", add="de", dry_run=True), "", "VVVVV"),
    ("VVVLL", ask("de", dry_run=True), "de", "VVVVV"),
])  # fmt: skip
def test_a_change_is_one_entry_and_may_be_repeated(before: str, asked: Request, dead: str, after: str) -> None:
    wanted = decide(before, asked, dead)
    assert [(each.out, each.text) for each in wanted] == [(each.out, each.text) for each in cell(after)]
    assert [each[2:4] for each in wanted[: len(before)]] == [each[2:4] for each in cell(before)]  # the log sets these
    assert members_are_sound(members_encode(1, 0, wanted, 2, managed=True))
    assert next_members(wanted, asked) == wanted


@pytest.mark.parametrize(("before", "asked", "dead", "is_transient", "reason"), [
    ("VVVL", ask("d"), "", False, "4 voters tolerate no more failures than 3.*--force"),
    ("VRR", ask(remove="c"), "", False, "2 voters"),
    ("VVV", ask(remove="abc", force=True), "", False, "at least one voter"),
    ("VVV", ask(remove="b", force=True), "c", False, "lose the majority: 2 of 2 voters must answer, but c is not conn"),
    ("VVVVV", ask(remove="bc", dry_run=True), "de", False, "but d is not connected and e is not connected"),
    ("VVVLL", ask("de"), "bc", True, "the master has no majority"),
    ("VVVLL", ask("de", force=True), "e", True, "^e is not connected$"),
    ("VVV", ask("de", add="de"), "", False, "d and e must be added"),
    ("VV-V", ask("c", force=True), "", False, "c was removed"),
    ("VVVL", ask("d", "d"), "", False, "d is named twice"),
    ("V", ask(add="bb"), "", False, "b is named twice"),
    ("V" * 9, ask(add="j"), "", False, "at most 9 members"),
    ("VVV", Request(add=(text("b", "x"),)), "", False, "b is a member already, at b:7001"),
    ("VVV", Request(add=(text("d", "B."),)), "", False, "would be the client address of b and the client address of d"),
    ("V", Request(add=("b 127.0.0.1:1 localhost:1 h:2",)), "", False, "client address of b and the peer address of b"),
    ("VVV", Request(add=(text("d", "c"),), remove=("c",), promote=("d",)), "", False, "client address of c"),
    ("V", Request(add=(text("b", "x" * MEMBER_TEXT_BYTES_MAX),)), "", False, "longer than"),
    ("VVV", Request(move=(text("b", "x"), text("c", "y"))), "", False, "b would move and c would move"),
    ("VVV", Request(move=(text("b", "x"),)), "c", False, "b would move and c is not connected"),
])  # fmt: skip
def test_a_refusal_has_its_reason(before: str, asked: Request, dead: str, is_transient: bool, reason: str) -> None:
    with pytest.raises(Refused, match=reason) as caught:
        decide(before, asked, dead)
    assert caught.value.is_transient == is_transient


def test_an_unknown_name_comes_with_those_of_the_members() -> None:
    with pytest.raises(NoSuchMember) as caught:
        decide("V-VLV", ask(remove="x"))
    assert (caught.value.name, caught.value.names) == ("x", [*"acde"])


@pytest.mark.parametrize(("before", "moved", "dead", "force"), [
    ("VVV", "c", "c", False), ("VVV", "abc", "", True), ("V", "a", "", False), ("VLL", "bc", "bc", False),
])  # fmt: skip
def test_members_move(before: str, moved: str, dead: str, force: bool) -> None:
    texts = tuple(text(name, f"new-{name}") for name in moved)
    assert {*texts} <= {each.text.decode() for each in decide(before, Request(move=texts, force=force), dead)}


def test_an_id_is_used_again_when_there_is_no_other() -> None:
    assert next_members(cell("VV-V"), ask(add="x"))[4] == Member(5, LEARNER, 1, 0, text("x").encode())
    assert next_members(cell("VV-V-----"), ask(add="x"))[2] == Member(3, LEARNER, 2, 103, text("x").encode())


def test_no_change_of_five_replicas_loses_the_majority_and_no_other_is_refused() -> None:
    names = "abcde"
    subsets = [{*some} for size in range(len(names) + 1) for some in combinations(names, size)]
    for size, new, dead in product((1, 2, 3, 4, 5), subsets[1:], subsets):
        old = {*names[:size]}
        asked = ask("".join(new - old), "".join(old - new), force=True)
        is_fine = all(len(each - dead) > len(each & dead) for each in (old, new)) and not (new - old) & dead
        try:
            decide(("V" * size).ljust(5, "L"), asked, "".join(dead))
        except Refused:
            assert not is_fine, (old, new, dead)
        else:
            assert is_fine, (old, new, dead)


def test_a_replica_is_fit_by_what_it_did_since_the_request() -> None:
    fit = PeerState(connected=True, disk_id=1, answered_us=50, voted_us=50, commit=7, behind=900)
    assert why_unfit(fit, True, 50, 7) == why_unfit(fit._replace(voted_us=0), False, 50, 7) == ""
    assert why_unfit(fit._replace(connected=False), True, 50, 7) == DEAD
    assert why_unfit(fit, True, 51, 7) == "does not answer"
    assert why_unfit(fit._replace(voted_us=49), True, 50, 7) == "does not vote yet"
    assert why_unfit(fit, False, 50, 10) == "is 3 instances behind"
