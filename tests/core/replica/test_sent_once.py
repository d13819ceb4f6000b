"""A request of a session that is sent only once, with `+` before its number, takes no entry if it changes nothing."""

import pytest
from tests.core.replica.test_futile import FUTILE, filled, lines_of, seen

from fastpaxos_live.spec.limits import SESSION_FRESH_MS, SESSION_MS

READER = "EVAL return(redis.call('GET','text')) 0"
FICKLE = "EVAL return(redis.call(ARGV[1],ARGV[2],ARGV[3])) 0"


def opened(core, **more):
    cell = filled(core, **more)

    def ask(line, where="master"):
        return cell.reply(cell.send(cell.place(where), line))

    id = ask("FPL.SESSION OPEN").split()[1].decode()
    return cell, lambda line, where="master": ask(line.replace("@", f"FPL.SESSION {id} ").replace("ID", id), where)


def test_it_has_the_usual_reply_and_no_entry(core):
    cell, ask = opened(core)
    for number, line in enumerate([*lines_of(FUTILE), READER], 1):
        usual, before = ask(line), seen(cell)[:2]
        assert ask(f"@+{number} {line}") == usual, line
        assert seen(cell)[:2] == before or usual.startswith(b"-"), line
    assert ask(f"FPL.SESSION SETTLE ID {number} token") == b"-NOTDONE token\r\n"


@pytest.mark.parametrize("where", ["master", "follower"])
def test_one_that_writes_or_publishes_keeps_its_reply(core, where):
    cell, ask = opened(core)
    assert ask(f"@+1 {FICKLE} EXISTS text none", where) == b":1\r\n"  # so it counts as a reader
    for number, line in enumerate([f"{FICKLE} PUBLISH c m", f"{FICKLE} INCRBY n 5", "PUBLISH c m", "LPOP list"], 2):
        assert ask(f"@+{number} {line}", where) == ask(f"FPL.SESSION SETTLE ID {number} token")
    assert ask("GET n") == b"$1\r\n5\r\n"


def test_a_number_that_is_used_and_a_session_that_is_gone_answer_as_ever(core):
    _, ask = opened(core)
    ask(READER)
    ask("FPL.SESSION SETTLE ID 1 token")
    assert ask("@+1 LPOP none") == ask(f"@+1 {READER}") == ask("@+1 BLPOP none 0.001") == b"-NOTDONE token\r\n"
    for line in "@+ LPOP none", "@++2 LPOP none", "@+-2 LPOP none", "FPL.SESSION SETTLE ID +2 token":
        assert ask(line).startswith(b"-ERR the number"), line
    assert ask("@+2 EXEC").startswith(b"-ERR this command is not allowed")
    ask("FPL.SESSION CLOSE ID")
    assert ask("@+2 LPOP none").startswith(b"-NOSESSION")


def test_without_the_sign_a_second_copy_gets_the_first_reply(core):
    _, ask = opened(core)
    assert [ask("@1 LPOP none"), ask("RPUSH none x"), ask("@1 LPOP none")] == [b"$-1\r\n", b":1\r\n", b"$-1\r\n"]


@pytest.mark.parametrize("line", ["LPOP none", "BLPOP none 0.001", READER])
def test_a_session_that_only_polls_stays_alive(core, line):
    cell, ask = opened(core, replicas=1)
    usual = ask(line)
    for number in range(1, SESSION_MS // SESSION_FRESH_MS + 3):
        cell.now_us += 1000 * SESSION_FRESH_MS
        cell.step()
        ask("SET other 2")
        assert ask(f"@+{number} {line}") == usual
