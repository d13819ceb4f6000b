"""FPL.CURSOR and FPL.CHANGES on both cores. The simulator mixes them with faults."""

from typing import Any

import pytest
from tests.kit.feed import Watched
from tests.kit.hand import CLIENT, parts_of

from fastpaxos_live.host.changes import BadQuery, parse_query
from fastpaxos_live.spec.errors import ERR_BEHIND, ERR_NO_HISTORY, ERR_STRANDED, ERR_TRIMMED, ERR_WORK
from fastpaxos_live.spec.formats import ACCEPT, LEARN
from fastpaxos_live.spec.limits import PATTERN_BYTES_MAX

OTHER = CLIENT + 1


def ask(cell: Watched, me: int, line: str) -> Any:
    cell.send(me, *line.encode().split())
    return cell.reply(me)


def cursor_of(cell: Watched, me: int) -> str:
    return ask(cell, me, "FPL.CURSOR").decode()


def shown(reply: Any) -> list[str]:
    return [f"{event.text[1:].decode()} {(key or b'').decode()}".strip() for event, key, *_ in reply[1]]


def block(cell: Watched, me: int, line: str) -> None:
    cell.replicas[me].open_client(OTHER)
    cell.send(me, *line.encode().split(), conn=OTHER)
    cell.run(5000)
    assert not cell.heard.get((me, OTHER))


def test_each_replica_has_the_same_changes_though_none_was_asked_before(core: str) -> None:
    cell = Watched(core).ready()
    me = cell.place("follower")
    ask(cell, me, "SET before v")
    cursor = cursor_of(cell, me)
    for line in "SET a 1 EX 100; MSET b 1 other 2; RENAME a c; MOVE c 1; SWAPDB 1 2; SWAPDB 0 1; FLUSHALL".split("; "):
        ask(cell, me, line)
    cell.settle()
    first, *rest = (ask(cell, each, f"FPL.CHANGES {cursor} MATCH ?") for each in cell.ids)
    assert rest == [first, first]
    events = ["set a", "expire a", "set b", "rename_from a", "rename_to c", "move_from c", "swapdb", "flushall"]
    assert shown(first) == events
    for at, change in enumerate(first[1], 1):
        assert shown(ask(cell, me, f"FPL.CHANGES {change[3].decode()} MATCH ? COUNT 2")) == events[at : at + 2]


def test_a_cursor_in_a_transaction_divides_it(core: str) -> None:
    cell = Watched(core, 1).ready()
    _, (_, cursor, _, version) = ask(
        cell, 1, "FPL.MULTIOP THEN 3 SET a 1 THEN 1 FPL.CURSOR THEN 3 SET b 1 THEN 2 FPL.VERSION b")
    [(_, key, told, _)] = ask(cell, 1, f"FPL.CHANGES {cursor.decode()}")[1]
    assert (key, told) == (b"b", version)


def test_a_call_waits_for_a_match_and_its_cursor_advances_without_one(core: str) -> None:
    cell = Watched(core, 1).ready()
    cursor = cursor_of(cell, 1)
    block(cell, 1, f"FPL.CHANGES {cursor} MATCH wanted BLOCK 30")
    ask(cell, 1, "SET other v")
    later, nothing = cell.reply(1, OTHER)
    assert nothing == [] and shown(ask(cell, 1, f"FPL.CHANGES {later.decode()}")) == []
    cell.send(1, b"FPL.CHANGES", later, b"BLOCK", b"0", conn=OTHER)
    cell.run(5000)
    began = cell.now_us
    ask(cell, 1, "SET wanted v")
    assert shown(cell.reply(1, OTHER)) == ["set wanted"] and cell.now_us - began < 10_000


@pytest.mark.parametrize("end", ["end_client", "close_client", "refuse_requests"])
def test_a_blocked_call_ends_with_its_connection_or_its_replica(core: str, end: str) -> None:
    cell = Watched(core, 1).ready()
    replica = cell.replicas[1]
    block(cell, 1, f"FPL.CHANGES {cursor_of(cell, 1)} BLOCK 0")
    if end == "end_client":
        replica.end_client(OTHER)
        cell.until(lambda: replica.is_closing(OTHER), 200_000)
    elif end == "refuse_requests":
        replica.refuse_requests()
        assert cell.raw(1, OTHER).startswith(b"-TRYAGAIN this replica is stopping")
    else:
        replica.close_client(OTHER)
        replica.open_client(OTHER)
        ask(cell, 1, "SET k v")
        cell.run(5000)
        assert not cell.heard.get((1, OTHER))


def test_cursors_that_can_not_be_served_get_their_errors(core: str) -> None:
    cell = Watched(core, 1, feed_bytes=4096, wait_master_us=20_000).ready()
    cursor = cursor_of(cell, 1).encode()
    history = int(cursor.split(b"-")[0])
    assert cell.do(1, b"FPL.CHANGES", b"%d-1000-0" % history) == ERR_BEHIND
    assert cell.do(1, b"FPL.CHANGES", b"%d-1000-0" % (history - 1)) == ERR_NO_HISTORY
    assert cell.do(1, b"FPL.CHANGES", b"%d-1-0" % (history + 1000)) == ERR_NO_HISTORY
    cell.do(1, b"SET", b"a" * 2000, b"v")
    assert cell.do(1, b"FPL.CHANGES", cursor, b"MATCH", b"*" + b"a" * 500 + b"b*") == ERR_WORK
    cell.do(1, b"SET", b"b" * 2000, b"v")
    assert cell.do(1, b"FPL.CHANGES", cursor) == ERR_TRIMMED
    cursor = cursor_of(cell, 1).encode()
    ask(cell, 1, "FPL.STOPCHANGES")
    assert cell.do(1, b"FPL.CHANGES", cursor) == ERR_NO_HISTORY
    cursor_of(cell, 1)
    assert cell.do(1, b"FPL.CHANGES", cursor) == ERR_NO_HISTORY


def test_a_replica_that_is_cut_off_sends_its_watchers_away(core: str) -> None:
    cell = Watched(core, wait_master_us=50_000).ready()
    me = cell.place("follower")
    block(cell, me, f"FPL.CHANGES {cursor_of(cell, me)} BLOCK 0")
    cell.settle()
    cell.isolate(me)
    assert cell.raw(me, OTHER).startswith(b"-CLUSTERDOWN")


def test_a_replica_that_lags_sends_its_watchers_away(core):
    cell = Watched(core, wait_master_us=50_000).ready()
    me = cell.place("follower")
    block(cell, me, f"FPL.CHANGES {cursor_of(cell, me)} BLOCK 0")
    cell.settle()
    cell.passed = lambda sender, receiver, channel, data: b"".join(
        part for frame, part in parts_of(data) if receiver != me or frame.type not in (ACCEPT, LEARN))
    cell.do(cell.master(), b"SET", b"k", b"v")
    assert cell.raw(me, OTHER) == ERR_STRANDED


def test_a_long_search_takes_several_turns_and_a_reply_is_bounded(core: str) -> None:
    cell = Watched(core, 1, work_max=4096).ready()
    cursor = cursor_of(cell, 1)
    cell.do(1, b"MSET", *[word for at in range(400) for word in (b"k%d" % at, b"v")])
    began = cell.now_us
    assert shown(ask(cell, 1, f"FPL.CHANGES {cursor} MATCH k399")) == ["set k399"] and cell.now_us - began > 10_000
    assert 400 < len(cell.do(1, b"FPL.CHANGES", cursor.encode())) < 4096 // 4 + 100


@pytest.mark.parametrize(("line", "error"), [
    ("0", "invalid cursor"), ("$", "invalid cursor"), ("1-1-" + "9" * 19, "invalid cursor"), ("1-1-1 MATCH", "syntax"),
    ("1-1-1 TYPE string", "syntax"), ("1-1-1 COUNT 0", "above 0"), ("1-1-1 BLOCK -1", "negative"),
    ("1-1-1 block 1.5", "not an integer"),
    pytest.param("1-1-1 MATCH " + "x" * (PATTERN_BYTES_MAX + 1), "at most", id="long"),
])  # fmt: skip
def test_bad_arguments_name_their_cause(line: str, error: str) -> None:
    with pytest.raises(BadQuery, match=f"^ERR .*{error}"):
        parse_query(line.encode().split())
