"""The events that a replica reports are those of a redis-server's keyspace notifications."""

import time
from random import Random

import pytest
from tests.kit.feed import Watched
from tests.redis_server.resp_requests import Sensible
from tests.redis_server.witness import Reader, Redis

from fastpaxos_live.spec import events
from fastpaxos_live.spec.commands import COMMANDS

Events = list[tuple[bytes, bytes]]


def notified(redis: Redis, listener: Redis) -> Events:
    """Return the channel and the key of each notification since the last call."""
    redis.ask(b"PUBLISH", b"__keyevent@end", b"")
    found = []
    while (message := Reader(listener.reply()).next())[2] != b"__keyevent@end":  # type: ignore[index]
        found.append((message[2], message[3]))  # type: ignore[index]
    return found


def differs_as_documented(args: list[bytes], ours: Events, theirs: Events) -> bool:
    options = {arg.upper() for arg in args[2:]}
    if args[0] == b"BITFIELD":  # it has only made the value longer
        return b"FAIL" in options and ours[:-1] == theirs and ours[-1][0].endswith(b":setbit")
    return args[0] == b"RESTORE" and b"REPLACE" in options


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("letters", "count"), [("An", 2500), ("g", 300), ("$", 300), ("n", 300)])
def test_the_events_and_their_classes_are_those_of_redis(redis: Redis, port: int, letters: str, count: int) -> None:
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"E" + letters.encode())
    listener, cell = Redis(port), Watched("cython", 1)
    listener.ask(b"PSUBSCRIBE", b"__keyevent@*")
    now_ms = int(time.time() * 1000)
    cell.ahead_ms[1] = now_ms - cell.wall_ms(1)
    cell.ready().replicas[1].listen_to_changes(True)
    sensible, classes, seen = Sensible(Random(letters), now_ms), set(letters.replace("A", "g$x")), set()
    for _ in range(count):
        args = sensible.args()
        command = COMMANDS[args[0].decode().lower()]
        if "write" not in command.flags and command.name != "select":
            continue
        redis.ask(*args)
        cell.do(1, *args)
        changes = [one for one in cell.changes(1) if events.CLASSES[one.event] in classes]
        ours = [(f"__keyevent@{one.database}__:{events.NAMES[one.event]}".encode(), one.key) for one in changes]
        theirs = notified(redis, listener)
        assert ours == theirs or differs_as_documented(args, ours, theirs), args
        seen |= {one.event for one in changes}
    listener.close()
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"")
    wanted = {event for event, letter in enumerate(events.CLASSES) if letter in set("g$n")}  # types/ has the others
    assert seen >= wanted - {events.EVENT_PFADD} if letters == "An" else seen
