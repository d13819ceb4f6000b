"""Members of an embedded log come and go, on real files and sockets, in threads of this process."""

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from fastpaxos_live.embed import Log, Refused, Removed
from fastpaxos_live.testing import HOST, WAIT_S, free_ports, wait_until


class Program:
    """A program that keeps the values."""

    def __init__(self, pool: ThreadPoolExecutor, folder: Path, members: dict[str, str], name: str, **options) -> None:
        self.values: list[bytes] = []
        self.log = Log(members, name, folder / name, lambda _, value: self.values.append(value), cell=5, **options)
        self.ended: Future[None] = pool.submit(self.log.run)


@pytest.fixture
def start(tmp_path: Path) -> Iterator:
    programs: list[Program] = []

    def make(members: dict[str, str], name: str, **options) -> Program:
        programs.append(Program(pool, tmp_path, members, name, **options))
        return programs[-1]

    with ThreadPoolExecutor(8) as pool:
        yield make
        for program in programs:
            program.log.stop()


def test_a_log_grows_moves_and_loses_its_first_member(start) -> None:
    a, b, c, moved = (f"{HOST}:{port}" for port in free_ports(4))
    first = start({"a": a}, "a", new=True, bootstrap="majority")
    second, third = start({"a": a, "b": b}, "b", join=True), start({"c": c, "a": a}, "c", join=True)
    first.log.submit(b"early").result(WAIT_S)
    members = first.log.change_members(add={"b": b, "c": c}).result(WAIT_S)
    assert [seat.is_voter for seat in members.values()] == [True, False, False]

    with pytest.raises(Refused, match="2 voters tolerate no more failures than 1.* at once; force=True allows"):
        second.log.change_members(promote=["b"]).result(WAIT_S)
    members = second.log.change_members(promote=["b", "c"]).result(WAIT_S)
    assert all(seat.is_voter for seat in members.values())
    assert second.log.change_members(move={"c": moved}).result(WAIT_S)["c"].peer == moved
    assert list(first.log.change_members(remove=["a"], force=True).result(WAIT_S)) == ["b", "c"]
    assert isinstance(first.ended.exception(WAIT_S), Removed)
    assert str(first.ended.exception()).endswith("an empty directory and join=True")

    third.log.stop()
    third.ended.result(WAIT_S)
    third = start({"c": c, "a": a}, "c", join=True)  # neither address is true any more
    second.log.submit(b"late").result(WAIT_S)
    wait_until(lambda: third.values == second.values == [b"early", b"late"], "the same values")


def test_a_sole_member_with_new_does_not_grow(start) -> None:
    a, b, c = (f"{HOST}:{port}" for port in free_ports(3))
    first = start({"a": a}, "a", new=True)
    start({"a": a, "b": b}, "b", join=True), start({"c": c, "a": a}, "c", join=True)
    first.log.change_members(add={"b": b, "c": c}).result(WAIT_S)
    with pytest.raises(Refused, match="a runs with `new`, and lists only a:.*as learners, then.*without `new`$"):
        first.log.change_members(promote=["b", "c"]).result(WAIT_S)
    first.log.stop()
    first.ended.result(WAIT_S)
    members = start({"a": a}, "a").log.change_members(promote=["b", "c"]).result(WAIT_S)
    assert all(seat.is_voter for seat in members.values())


@pytest.mark.long
@pytest.mark.parametrize("founder", ["b", "a"])
def test_the_list_of_a_member_with_new_stays_a_majority(start, founder: str) -> None:
    """Only one of the first two keeps `new`, and it need not be the master."""
    five = {name: f"{HOST}:{port}" for name, port in zip("abcde", free_ports(5), strict=True)}
    two = {name: five[name] for name in "ab"}
    programs = {name: start(two, name, new="auto") for name in two}
    programs |= {name: start(two | {name: five[name]}, name, join=True) for name in "cde"}
    log = programs["c"].log

    def restart(name: str, members: dict[str, str], **options) -> None:
        programs[name].log.stop()
        programs[name].ended.result(WAIT_S)
        programs[name] = start(members, name, **options)
        programs[name].log.submit(b"back").result(WAIT_S)

    programs["a"].log.change_members(add={name: five[name] for name in "cde"}).result(WAIT_S)
    log.change_members(promote=["c"]).result(WAIT_S)  # two of three
    for name in two:
        restart(name, two, new=name == founder and "auto")
    with pytest.raises(Refused, match=f"{founder} runs with `new`, and lists only a and b.*restart it with a list"):
        log.change_members(promote=["d", "e"]).result(WAIT_S)
    restart(founder, five, new="auto")
    assert all(seat.is_voter for seat in log.change_members(promote=["d", "e"]).result(WAIT_S).values())


@pytest.mark.long
def test_two_members_with_new_grow_to_five_in_the_order_of_the_refusals(start) -> None:
    five = {name: f"{HOST}:{port}" for name, port in zip("abcde", free_ports(5), strict=True)}
    two = {name: five[name] for name in "ab"}
    programs = {name: start(two, name, new="auto") for name in two}

    def restart(name: str, members: dict[str, str]) -> Program:
        programs[name].log.stop()
        programs[name].ended.exception(WAIT_S)
        programs[name] = start(members, name, new="auto")
        return programs[name]

    for program in programs.values():
        program.log.submit(b"early").result(WAIT_S)
    assert "list only the old ones again, add the others as learners" in str(restart("a", five).ended.exception(WAIT_S))
    restart("a", two).log.change_members(add={name: five[name] for name in "cde"}).result(WAIT_S)
    log = [start(two | {name: five[name]}, name, join=True) for name in "cde"][0].log
    with pytest.raises(Refused, match="as learners, then restart it with a list that has the new voters, and then"):
        log.change_members(promote=[*"cde"]).result(WAIT_S)
    for name in two:
        restart(name, five).log.submit(b"back").result(WAIT_S)
    assert all(seat.is_voter for seat in log.change_members(promote=[*"cde"]).result(WAIT_S).values())


def test_a_new_log_waits_for_all_its_members(start, caplog) -> None:
    members = {name: f"{HOST}:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    submitted = start(members, "a", new=True).log.submit(b"first")
    start(members, "b", new=True)
    wait_until(lambda: submitted.done() or "has no data, and waits for c" in caplog.text, "the two to meet")
    assert not submitted.done()
    start(members, "c", new=True)
    submitted.result(WAIT_S)


def test_a_member_that_waits_to_be_added_can_be_stopped(start) -> None:
    waiting = start({name: f"{HOST}:{port}" for name, port in zip("ab", free_ports(2), strict=True)}, "b", join=True)
    waiting.log.stop()
    assert waiting.ended.result(WAIT_S) is None
