"""Hashes, sets, HyperLogLogs and SORT in a cell: their events, and the keys that SORT's patterns read."""

import pytest
from tests.access.guarded import Guarded, words
from tests.core.replica.test_scripts import ANY, agree, say, script
from tests.kit.feed import Watched

from fastpaxos_live.spec import events
from fastpaxos_live.spec.types.sort import ERR_SORT_BY_DENIED, ERR_SORT_GET_DENIED

EVENTS = {
    "HSET h f 1": "new h, hset h", "HSET h f 1 g 2": "hset h", "HSETNX h f 2": "", "HINCRBY h f 0": "hincrby h",
    "HINCRBYFLOAT h f 1": "hincrbyfloat h", "HDEL h x": "", "HDEL h f g": "hdel h, del h",
    "SADD a 1 2": "new a, sadd a", "SADD a 1": "", "SMOVE a a 1": "", "SMOVE a b 1": "srem a, new b, sadd b",
    "SUNIONSTORE c a b": "new c, sunionstore c", "SINTERSTORE c c b": "sinterstore c", "SDIFFSTORE c b c": "del c",
    "SDIFFSTORE c b b": "", "SORT a STORE l": "new l, sortstore l", "SORT c STORE l": "del l",
    "SMOVE a b 2": "srem a, del a, sadd b", "SPOP b 0": "", "SPOP b 2": "spop b, del b",
    "PFADD p": "new p, pfadd p", "PFADD p x": "pfadd p", "PFCOUNT p": "", "PFMERGE p": "pfadd p",
    "PFDEBUG TODENSE p": "pfadd p", "PFADD p x ": "", "PFADD p y": "pfadd p",
}  # fmt: skip


@pytest.fixture(params=["cython", pytest.param("python", marks=pytest.mark.long)])
def core(request: pytest.FixtureRequest) -> str:
    return request.param


def test_events(core: str) -> None:
    cell = Watched(core, 1).ready()
    cell.replicas[1].listen_to_changes(True)
    for line, expected in EVENTS.items():
        cell.do(1, *words(line))
        assert ", ".join(f"{events.NAMES[one.event]} {one.key.decode()}" for one in cell.changes(1)) == expected, line


def test_patterns_in_a_script_see_stored_keys_and_its_own_writes(core: str) -> None:
    cell = Guarded(core, redirect=2)
    client = cell.connect(cell.place("follower"), "MSET w1 3 w2 2 w3 1")
    say(client, "SADD s 1 2 3 10", "HSET h1 f one", "HSET h2 f two")
    source = (
        "redis.call('SET', 'w2', 9) redis.call('DEL', 'h1') redis.call('HSET', 'h3', 'f', 'three') "
        "redis.call('SORT', 's', 'BY', 'w*', 'GET', 'h*->f', 'STORE', 'l') return redis.call('SPOP', 's', 2)")
    popped, stored, left = say(client, script(source), "LRANGE l 0 -1", "SMEMBERS s")
    assert stored == "[ three  two]"
    assert sorted([*popped[1:-1].split(), *left[1:-1].split()], key=int) == ["1", "2", "3", "10"]
    say(client, "SADD s 1 2 3 10")
    assert say(client, "SORT s BY nosort", script(ANY, "0 SORT s BY nosort")) == ["[1 2 3 10]", "[1 10 2 3]"]
    agree(cell)


def test_patterns_need_the_right_to_read_all_keys(core: str) -> None:
    cell = Guarded(core, redirect=2)
    admin = cell.connect(cell.serving, "ACL SETUSER bob on >pw +@all ~l ~w* ~? %W~*", "SET w1 secret")
    admin.ask("RPUSH l 1")
    cell.settle()
    client = cell.connect(cell.place("follower"), "AUTH bob pw")
    assert client.ask("SORT l BY w* GET w*") == ERR_SORT_BY_DENIED
    assert client.ask("SORT l BY nosort GET w* STORE l") == ERR_SORT_GET_DENIED
    assert say(client, script(ANY, "0 SORT l GET w*"), "SORT l BY nosort") == ["-ERR", "[1]"]
    admin.must("ACL SETUSER bob %R~*")
    cell.settle()
    assert say(client, "SORT l GET w*", "MULTI", "SORT_RO l GET w*")[0] == "[secret]"
    admin.must("ACL SETUSER bob resetkeys ~l")
    cell.settle()
    assert say(client, "EXEC") == ["-EXECABORT"]


def test_a_transaction_is_not_refused_for_what_patterns_may_find(core: str) -> None:
    cell = Guarded(core, redirect=2)
    client = cell.connect(cell.serving)
    say(client, "RPUSH l 1")
    assert say(client, "MULTI", *["SORT l GET w*"] * 3, "EXEC")[-1] == "[[-] [-] [-]]"
    assert say(client, "MULTI", "SORT l GET w* STORE m", "LRANGE m 0 -1", "EXEC")[-1] == "[1 []]"
    assert say(client, "MULTI", "SORT l GET w* STORE m", *["LRANGE m 0 -1"] * 3, "EXEC")[-1] == "[1 [] [] []]"
