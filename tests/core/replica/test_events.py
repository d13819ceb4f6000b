"""What a replica reports when it applies a log entry: every change of every command, the same in both cores."""

from random import Random
from typing import Any

import pytest
from tests.kit.feed import Watched
from tests.kit.hand import WALL_MS
from tests.redis_server.resp_requests import Sensible, wild

from fastpaxos_live.codec.chunks import entries_of, records_of
from fastpaxos_live.interfaces import Change
from fastpaxos_live.spec import events
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.formats import SECTION_ENTRIES, SNAPSHOT_MORE
from fastpaxos_live.spec.limits import DATABASES_MAX, REMOVED_KEYS

State = dict[tuple[int, bytes], tuple[Any, ...]]
"""By database and key: the members in its pieces and the rest of its entry in a snapshot, with the version last."""


def listening(core: str, **settings: int) -> Watched:
    cell = Watched(core, 1, **settings).ready()
    cell.replicas[1].listen_to_changes(True)
    return cell


def told(cell: Watched, line: str) -> list[str]:
    cell.do(1, *line.encode().split())
    return [f"{events.NAMES[one.event]} {one.key.decode()}".strip() for one in cell.changes(1)]


def state_of(replica: Any) -> State:
    state: State = {}
    members: list[tuple[int, bytes, bytes]] = []
    replica.begin_snapshot()
    while True:
        step = replica.step_snapshot()
        if step.chunk and step.section == SECTION_ENTRIES and step.database < DATABASES_MAX:
            for entry in entries_of(step.chunk, step.entries):
                if entry.is_piece:  # of the key that follows, though its own key is empty
                    members += records_of(entry)
                else:
                    state[step.database, entry.key], members = (members, *entry[1:]), []
        if step.state != SNAPSHOT_MORE:
            replica.end_snapshot()
            return state


def check_reported(before: State, changes: list[Change], after: State) -> None:
    """Check that the events explain each difference, and end with each key's version."""
    versions: dict[tuple[int, bytes], int] = {}
    emptied: set[int] = set()
    for change in changes:
        if change.event >= events.EVENT_FLUSHDB:
            emptied |= set(range(DATABASES_MAX)) if change.event == events.EVENT_FLUSHALL else {change.database}
            versions = {place: version for place, version in versions.items() if place[0] not in emptied}
        else:
            versions[change.database, change.key] = change.version
    for place in before.keys() | after.keys() | versions.keys():
        if place in versions:
            assert versions[place] == (after[place][-1] if place in after else 0), place
        elif place[0] not in emptied:
            assert before.get(place) == after.get(place), f"{place} has changed without an event"


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(10))
def test_each_change_of_any_command_is_reported_and_both_cores_agree(seed: int) -> None:
    # The requests come from the table of commands, so a new one takes part.
    random = Random(seed)
    sensible, cells = Sensible(random, WALL_MS), [listening("cython"), listening("python")]
    before: State = {}
    seen: set[int] = set()
    for _ in range(1200):
        args = wild(random) if random.random() < 0.4 else sensible.args()
        command = COMMANDS.get(args[0].lower().decode("latin-1"))
        if command is None or not command.core or command.subcommands or "readonly" in command.flags:
            continue
        if random.random() < 0.05:
            args = [b"SET", args[-1], b"1", b"PX", b"5"]
        compiled, reference = ((cell.do(1, *args), cell.changes(1)) for cell in cells)
        assert compiled == reference, args
        after = state_of(cells[0].replicas[1])
        check_reported(before, compiled[1], after)
        before = after
        seen |= {change.event for change in compiled[1]}
    assert len(seen) > 14


def test_a_long_value_that_is_changed_in_place_or_relinked_is_reported_once(core: str) -> None:
    cell = listening(core)
    assert told(cell, "SETRANGE k 100000 x") == ["new k", "setrange k"]
    assert told(cell, "SETBIT k 7 0") == []
    assert told(cell, "APPEND k x") == ["append k"]
    assert told(cell, "RENAME k other") == ["new other", "rename_from k", "rename_to other"]
    assert told(cell, "MOVE other 1") == ["new other", "move_from other", "move_to other"]


@pytest.mark.long(but=2)
@pytest.mark.parametrize("write", ["SET", "APPEND", "SETRANGE"])
def test_a_key_that_is_replaced_before_its_removal_expires_first(core: str, write: str) -> None:
    cell = listening(core)
    count, deadline = REMOVED_KEYS + 20, cell.wall_ms(1) + 500
    parts = [word for at in range(count) for word in f"THEN 5 SET k{at} v PXAT {deadline}".encode().split()]
    cell.do(1, b"FPL.MULTIOP", *parts, *f"THEN 5 SET last v PXAT {deadline + 1}".encode().split())
    cell.changes(1)
    cell.run(450_000)
    cell.now_us += 100_000
    found = told(cell, f"{write} last {'0 ' * (write == 'SETRANGE')}v")
    assert found[-3:] == ["expired last", "new last", f"{write.lower()} last"]
    cell.run(200_000)
    assert len(found) + len(cell.changes(1)) == count + 3


def test_sessions_have_no_events_and_a_repeated_request_has_none(core: str) -> None:
    cell = listening(core)
    cell.send(1, b"FPL.SESSION", b"OPEN")
    session = cell.reply(1).decode()
    assert told(cell, f"FPL.SESSION {session} 1 INCR n") == ["new n", "incrby n"]
    assert told(cell, f"FPL.SESSION {session} 1 INCR n") == []
    assert told(cell, f"FPL.SESSION CLOSE {session}") == []


def test_the_feed_is_bounded_and_a_late_listener_learns_of_its_loss(core: str) -> None:
    cell = listening(core, feed_bytes=4096)
    replica = cell.replicas[1]
    cell.do(1, b"MSET", *[word for at in range(500) for word in (b"k%d" % at, b"v")])
    lost, *rest = cell.changes(1)
    assert lost.event == events.EVENT_LOST and 70 < len(rest) <= 4096 // 40 and rest[-1].key == b"k499"
    used = replica.memory()["used"]
    replica.listen_to_changes(False)
    assert used - replica.memory()["used"] == 4096
    assert told(cell, "SET k v") == []
