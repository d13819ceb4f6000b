"""What the cell offers to the proxy and to `Client`: settled numbers, and transactions and messages in sessions."""

import pytest
import redis
from tests.kit.proxies import Connection, Wire

from fastpaxos_live.client import Client
from fastpaxos_live.testing import LONG_LEASE, Cell


@pytest.fixture(scope="module", params=["cython", "python"])
def cell(request, tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("settling"), 3, core=request.param, lease=LONG_LEASE) as cell:
        yield cell


def asking(connection):
    def ask(text):
        return connection.ask(*text.encode().split())

    return ask, ask("FPL.SESSION OPEN").split()[1].decode()


def test_settling_gives_the_reply_or_uses_up_the_number(cell):
    with Connection(cell.ports[cell.master() % 3 + 1]) as connection:
        ask, id = asking(connection)
        assert ask(f"FPL.SESSION {id} 1 INCR s") == ask(f"FPL.SESSION SETTLE {id} 1 token") == b":1\r\n"
        assert ask(f"FPL.SESSION SETTLE {id} 2 token") == ask(f"FPL.SESSION {id} 2 INCR s") == b"-NOTDONE token\r\n"
        assert ask(f"FPL.SESSION SETTLE {id} 3 to-ken") == b"-ERR syntax error\r\n"
        assert ask("FPL.SESSION SETTLE none 1 token").startswith(b"-NOSESSION")
        assert ask(f"FPL.SESSION {id} 3 PUBLISH c m") == ask(f"FPL.SESSION SETTLE {id} 3 token") == b":0\r\n"
        ask("CONFIG SET maxmemory 1")
        assert ask(f"FPL.SESSION {id} 4 INCR s").startswith(b"-OOM")
        assert ask(f"FPL.SESSION SETTLE {id} 4 token") == b"-NOTDONE token\r\n"
        ask("CONFIG SET maxmemory 0")


def test_a_transaction_in_a_session(cell):
    master = cell.master()
    with Connection(cell.ports[master]) as connection, Connection(cell.ports[master % 3 + 1]) as follower:
        ask, id = asking(connection)

        def execute(number, *lines, ask=ask):
            return [ask(line) for line in [*lines, f"FPL.SESSION {id} {number} EXEC"]][-1]

        assert execute(1, "WATCH t", "MULTI", "INCR t") == b"*1\r\n:1\r\n" == ask(f"FPL.SESSION SETTLE {id} 1 x")
        assert execute(2, "WATCH t", "INCR t", "MULTI", "INCR t") == b"*-1\r\n"
        assert execute(3, "WATCH t", "MULTI", "INCR t", "TTL t", "PUBLISH c m") == b"*3\r\n:3\r\n:-1\r\n:0\r\n"
        assert execute(3, "MULTI", "INCR t") == b"*3\r\n:3\r\n:-1\r\n:0\r\n"
        assert execute(4, "MULTI", "INCR t", "SELECT 1").startswith(b"-ERR nothing was done")
        assert execute(4) == b"-ERR EXEC without MULTI\r\n"
        assert execute(4, "WATCH t", "MULTI", "INCR t", ask=asking(follower)[0]).startswith(b"-TRYAGAIN")
        script = b"return redis.call('FPL.SESSION', ARGV[1], 4, 'EXEC')"
        assert connection.ask(b"EVAL", script, b"0", id.encode()).startswith(b"-ERR")
        assert ask("GET t") == follower.ask(b"GET", b"t") == b"$1\r\n3\r\n"


def test_a_multiop_can_demand_the_rights_of_a_transaction(cell):
    with Connection(cell.ports[cell.master()]) as connection:
        ask, _ = asking(connection)
        assert ask("FPL.MULTIOP THEN 1 PING needs 1 multi NEEDS 1 EXEC") == b"*2\r\n*0\r\n*1\r\n+PONG\r\n"
        for end in "", "1", "1 GET", "01 EXEC", "2 EXEC x", "1 EXEC THEN 1 PING":
            assert ask(f"FPL.MULTIOP THEN 1 PING NEEDS {end}") == b"-ERR syntax error\r\n"
        ask("ACL SETUSER single on >x ~* +@all -exec")
        ask("AUTH single x")
        assert ask("FPL.MULTIOP THEN 2 INCR needy NEEDS 1 MULTI NEEDS 1 EXEC").startswith(b"-NOPERM")
        assert ask("FPL.MULTIOP THEN 2 INCR needy NEEDS 1 MULTI") == b"*2\r\n*0\r\n*1\r\n:1\r\n"


@pytest.mark.parametrize("direction", ["up", "down"])
def test_the_client_learns_the_outcome_of_a_watched_transaction(alone, direction):
    wire, outcomes = Wire(alone.ports[1]), set()
    with Client(wire.address) as client:
        for at in range(0, 200, 7):
            client.set("w", 0)
            with client.pipeline() as pipeline:
                pipeline.watch("w")
                pipeline.multi()
                wire.budgets[direction] = at
                try:
                    done = pipeline.incr("w").execute()[0]
                except redis.WatchError:
                    done = 0
                wire.budgets.clear()
            assert int(client.get("w")) == done
            outcomes.add(done)
    wire.close()
    assert outcomes == {0, 1}
