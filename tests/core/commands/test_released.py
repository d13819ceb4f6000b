"""Entries that XNACK has released have no consumer, and no group has read more than there was. Both need level 5."""

import pytest
from tests.core.commands.test_streams import Both, fields
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.rdb_items import STREAM, Consumer, Group, Message, Pending, State
from fastpaxos_live.ops.migrate.compound import Items
from fastpaxos_live.ops.migrate.compound_requests import requests_of
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request

NAMELESS = b""  # as a reply has it, and "" in a line


class Jobs(Both):
    """A stream with the entries 1 to 3. The consumer `old` has got them, and has released the first two."""

    def __init__(self, level: int = LEVEL_MAX) -> None:
        super().__init__()
        self.set_level(level)
        for line in (
            *(f"XADD s {id} f v" for id in (1, 2, 3)), "XGROUP CREATE s g 0", "XREADGROUP GROUP g old STREAMS s >",
            "XNACK s g SILENT IDS 2 1 2",
        ):
            self(line)

    def set_level(self, level: int) -> None:
        for probe in self.probes:
            probe.set_level(level)

    def send(self, *words: bytes):
        return Reader(self.agreed(lambda probe: probe.feed(request(*words), self.now))).next()

    def consumers(self, key: str = "s") -> dict:
        """Return how many entries each consumer has, on which all commands that show this must agree."""
        listed = {row["name"]: row["pending"] for row in map(fields, self(f"XINFO CONSUMERS {key} g"))}
        [group] = map(fields, fields(self(f"XINFO STREAM {key} FULL"))["groups"])
        assert {row["name"]: row["pel-count"] for row in map(fields, group["consumers"])} == listed
        assert fields(self(f"XINFO GROUPS {key}")[0])["consumers"] == len(listed)
        assert self(f"XPENDING {key} g")[3] == [[name, str(count)] for name, count in listed.items() if count]
        return listed


def upgraded(level: int) -> Jobs:
    ask = Jobs(level)
    ask.set_level(LEVEL_MAX)
    return ask


@pytest.mark.parametrize("released_at_level", [4, LEVEL_MAX])
def test_a_sweep_of_consumers_leaves_released_entries(released_at_level: int) -> None:
    ask = upgraded(released_at_level)
    assert ask.consumers() == {"old": 1}
    assert ask('XPENDING s g - + 9 ""') == []
    assert [ask('XGROUP DELCONSUMER s g ""'), ask("XGROUP DELCONSUMER s g old")] == [0, 1]
    assert ask("XPENDING s g") == [2, "1-0", "2-0", []]
    assert ask("XAUTOCLAIM s g new 9999 0 JUSTID")[1] == ["1-0", "2-0"]


@pytest.mark.parametrize("released_at_level", [4, LEVEL_MAX])
def test_a_consumer_with_the_empty_name_has_only_its_own_entries(released_at_level: int) -> None:
    ask = upgraded(released_at_level)
    assert [ask('XGROUP CREATECONSUMER s g ""'), ask('XREADGROUP GROUP g "" STREAMS s 0')] == [1, [["s", []]]]
    assert [ask('XCLAIM s g "" 0 2 3 JUSTID'), ask("XNACK s g FAIL IDS 1 3")] == [["2-0", "3-0"], 1]
    assert ask.consumers() == {NAMELESS: 1, "old": 0}
    ask.send(b"RESTORE", b"copy", b"0", ask.send(b"DUMP", b"s"))
    for key in "s", "copy":
        assert [ask(f'XGROUP DELCONSUMER {key} g ""'), ask.consumers(key)] == [1, {"old": 0}]
        assert ask(f"XAUTOCLAIM {key} g new 9999 0 JUSTID")[1] == ["1-0", "3-0"]


def test_a_dump_has_the_inner_consumer_only_for_released_entries() -> None:
    ask = Jobs()
    ask.send(b"RESTORE", b"copy", b"0", ask.send(b"DUMP", b"s"))
    assert [ask.consumers("copy"), ask("XPENDING copy g")[0]] == [{"old": 1}, 3]
    ask("XACK s g 1 2")
    ask.send(b"RESTORE", b"copy", b"0", ask.send(b"DUMP", b"s"), b"REPLACE")
    ask.set_level(4)  # which would list it
    assert ask.consumers("copy") == {"old": 1}


def test_a_stream_that_is_built_by_requests_keeps_its_entries_released() -> None:
    ask, id = Jobs(), 1 << 64
    items = [Message(id, [b"f", b"v"]), State(id, 0, 1), Group(b"g", id, 1), Consumer(b"g", b"", 0, -1)]
    for words in requests_of(b"copy", STREAM, Items([*items, Pending(b"g", b"", id, 0, 7)])):
        ask.send(*words)
    assert [ask.consumers("copy"), ask("XPENDING copy g - + 9")] == [{}, [["1-0", NAMELESS, -1, 7]]]


@pytest.mark.parametrize(("level", "lag"), [(4, -495), (LEVEL_MAX, 2)])
@pytest.mark.parametrize("line", ["XGROUP CREATE s h $ ENTRIESREAD 500", "XGROUP SETID s g $ ENTRIESREAD 500"])
def test_a_group_has_read_at_most_all_entries(line: str, level: int, lag: int) -> None:
    ask = Jobs(level)
    for each in line, "XADD s 4 f v", "XADD s 5 f v":
        ask(each)
    assert fields(ask("XINFO GROUPS s")[-1])["lag"] == lag


def test_level_4_treats_the_inner_consumer_as_0_4_0_does() -> None:
    ask = Jobs(4)
    assert ask.consumers() == {NAMELESS: 2, "old": 1}
    assert [ask('XGROUP CREATECONSUMER s g ""'), ask('XGROUP DELCONSUMER s g ""')] == [0, 2]
