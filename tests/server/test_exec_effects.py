"""Commands that Python answers have their effect only if their transaction is executed, and TIME keeps its place."""

import pytest
from tests.access.guarded import OK
from tests.pushes.talking import Talking

from fastpaxos_live.testing import request

QUEUED = b"+QUEUED\r\n"
SCRIPT = "EVAL return(redis.call(\\'INCR\\',\\'n\\')) 0"


@pytest.fixture(params=["cython", "python"])
def core(request):
    return request.param


@pytest.fixture(params=["master", "follower"])
def cell(request, core):
    return opened(core, request.param)


def opened(core, where, **settings):
    """Return a cell with the connections a, b and victim at one replica."""
    cell = Talking(core, **settings)
    cell.at = cell.place(where)
    for name in "a", "b", "victim":
        cell.open(name, cell.at)
    return cell


def effects(cell):
    return f"CONFIG SET timeout 70; CLIENT KILL ID {cell.client_id('victim')}; BGSAVE; CLIENT PAUSE 9999 WRITE"


def assert_no_effect(cell):
    assert not cell.is_closed("victim") and not cell.services[cell.at].saving.busy
    assert not cell.services[cell.at].tools.pause.mode
    assert cell.ask("a", "CONFIG GET timeout; CLIENT GETNAME") == request(b"timeout", b"0") + b"$-1\r\n"


@pytest.mark.parametrize("data", ["PING", "INCR n", SCRIPT], ids=["none", "write", "script"])
def test_an_exec_that_a_watched_key_aborts_has_no_effect(cell, data):
    cell.ask("a", "WATCH guard")
    cell.ask("b", "INCR guard")
    assert cell.ask("a", f"MULTI; CLIENT SETNAME x; {effects(cell)}; {data}; EXEC") == OK + 6 * QUEUED + b"*-1\r\n"
    assert_no_effect(cell)


def test_an_exec_that_the_master_refuses_has_no_effect(cell):
    cell.ask("a", f"SET k v; MULTI; {effects(cell)}; INCR n")
    cell[cell.serving].limit_memory(1)
    assert cell.ask("a", "EXEC").startswith(b"-EXECABORT")
    assert_no_effect(cell)


@pytest.mark.parametrize("data", ["EXISTS guard a a", "INCR n", SCRIPT], ids=["read", "write", "script"])
def test_the_replies_keep_their_places(cell, data):
    cell.ask("a", "SET guard 1; WATCH guard")
    own = "CLIENT GETNAME; CLIENT SETNAME x; CLIENT GETNAME"
    cell.send("a", f"MULTI; {own}; {data}; CONFIG SET timeout x; {effects(cell)}; SELECT 1; EXEC; DBSIZE")
    cell.idle(30)
    head, _, tail = cell.heard("a").partition(b"-ERR CONFIG SET failed")
    assert head == OK + 10 * QUEUED + b"*10\r\n$-1\r\n" + OK + b"$1\r\nx\r\n:1\r\n"
    assert tail.split(b"\r\n")[1:] == [b"+OK", b":1", b"+Background saving scheduled", b"+OK", b"+OK", b":0", b""]
    assert cell.is_closed("victim") and b"errorstat_ERR:count=1" in cell.ask("b", "INFO errorstats")


def test_a_long_reply_comes_whole(cell):
    cell.ask("a", "SETRANGE k 999999 x")
    value = b"$1000000\r\n%bx\r\n" % bytes(999_999)
    cell.send("a", "MULTI; GET k; SLOWLOG RESET; GET k; GET k; EXEC; STRLEN k")
    heard = b"".join(cell.idle() or cell.heard("a") for _ in range(5))
    assert heard == OK + 4 * QUEUED + b"*4\r\n" + value + OK + 2 * value + b":1000000\r\n"


@pytest.mark.parametrize("line", ["HELLO 3", "CLIENT TRACKING ON"])
def test_what_must_precede_the_data_is_refused_with_watched_keys(cell, line):
    replies = cell.ask("a", f"WATCH k; MULTI; {line}; EXEC; CLIENT GETREDIR; GET k").split(b"\r\n")
    assert [reply.split(b" ")[0] for reply in replies] == [b"+OK", b"+OK", b"-ERR", b"-EXECABORT", b":-1", b"$-1", b""]


def test_an_invalidation_follows_the_reply_that_it_outdates(cell):
    cell.ask("a", "HELLO 3; CLIENT TRACKING ON; SET k 1")
    cell.ask("a", "MULTI; GET k; SLOWLOG RESET; DEBUG SLEEP 0.25; EXEC")
    cell.ask("b", "SET k 2")
    cell.idle(30)
    assert cell.heard("a") == b"*3\r\n$1\r\n1\r\n" + 2 * OK + b">2\r\n$10\r\ninvalidate\r\n" + request(b"k")


def test_a_client_that_is_killed_meanwhile_hears_no_part_of_the_reply(cell):
    cell.ask("a", "MULTI; INCR n; SLOWLOG RESET; DEBUG SLEEP 5; EXEC")
    cell.ask("b", f"CLIENT KILL ID {cell.client_id('a')}")
    heard = cell.heard("a")
    assert heard.startswith(b"-UNKNOWN") and heard.count(b"\r\n") == 1


def test_nothing_is_done_on_the_word_of_a_deposed_master(core):
    cell = opened(core, "master", quorum_reads=True)
    cell.ask("a", f"WATCH guard; MULTI; CLIENT KILL ID {cell.client_id('victim')}")
    cell.down |= {cell.follower, cell.other}
    assert not cell.ask("a", "EXEC") and not cell.is_closed("victim")
    cell.down.clear()
    cell.idle()
    assert cell.heard("a") == b"*1\r\n:1\r\n" and cell.is_closed("victim")


@pytest.mark.parametrize("lines", ["INCR n; TIME", "MULTI; INCR n; TIME; EXEC", "MULTI; TIME; INCR n; EXEC"])
def test_time_is_read_when_the_requests_ahead_of_it_have_run(cell, lines):
    def wall_ns():  # the seconds show the counter
        return int(cell[cell.serving].get(b"n") or 0) * 10**9

    cell[cell.at].answer_locally(wall_ns, True)
    cell.services[cell.at]._system.wall_ns = wall_ns
    heard = cell.ask("a", f"INCR n; {lines}") + cell.ask("a", "PING")
    assert request(b"%d" % (1 + lines.partition("TIME")[0].count("INCR")), b"0") in heard


def test_a_transaction_that_no_majority_has_confirmed_has_no_effect_and_keeps_its_connection(core):
    cell = opened(core, "master", quorum_reads=True)
    cell.cut.update((cell.at, other, channel) for other in cell.ids for channel in (0, 1))
    assert cell.ask("a", f"MULTI; GET k; TIME; {effects(cell)}; SELECT 1") == OK + 7 * QUEUED
    assert cell.ask("a", "EXEC") == b""
    cell[cell.at].pretend_deposed()
    cell.cut.clear()
    cell.idle()
    assert cell.heard("a").startswith(b"-TRYAGAIN ") and b" db=0 " in cell.ask("a", "CLIENT INFO")
    assert_no_effect(cell)
