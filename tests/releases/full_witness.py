"""A cell with what level 8 stores: a witness, settled numbers of sessions, many parts, and the serials of messages.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

import redis

from fastpaxos_live.testing import Cell

WITNESS = 3
PARTS = 70_000  # more than a transaction may have at level 7


def cell(directory, **options):
    """Return the cell, which has two full replicas and a witness."""
    return Cell(directory, 3, limits={"segment_bytes": 1 << 16}, witnesses={WITNESS}, **options)


def write(client, round):
    """Write with a client that has one connection, and return the session that has ended with a settled number."""
    ask = client.execute_command
    with client.pipeline() as transaction:
        for _ in range(PARTS if round < 2 else 1):
            transaction.incr("many")
        transaction.publish("news", "logged").execute()
    ask("PUBLISH", "news", "not logged")
    ask("ACL", "SETUSER", f"user{round}", "on", f">password{round}", "~*", "+@read")  # a witness stores that, too
    session = ask("FPL.SESSION", "OPEN").decode()
    ask("FPL.SESSION", session, "+1", "INCR", "once")
    ask("MULTI")
    ask("RPUSH", "rounds", round)
    assert ask("FPL.SESSION", session, 2, "EXEC") == [round + 1]
    assert is_settled(client, "SETTLE", session, 3, "token")
    return session


def is_settled(client, *words):
    """Return whether a request of FPL.SESSION finds that its number can never run."""
    try:
        client.execute_command("FPL.SESSION", *words)
    except redis.ResponseError as error:
        return str(error).startswith("NOTDONE")
    return False
