"""Clients that keep writing through each replica of a cell, and check every reply against a model of their keys."""

import random
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import redis

from fastpaxos_live.client import Client
from fastpaxos_live.testing import HOST, WAIT_S, Cell, connect

PACE_S = 0.004  # between two requests of a client
REQUESTS_PER_KEY = 40  # then the key keeps its value until the end
SESSION = 0  # the client that follows the master; the others have the id of their replica
NOT_DONE = (redis.exceptions.TryAgainError, redis.exceptions.ClusterDownError)


class Step(NamedTuple):
    """Requests that are one command or one transaction, the last reply, and the value afterwards."""

    requests: list[tuple[Any, ...]]
    reply: Any
    value: int | None


def steps(key: str, value: int | None, new: int) -> list[Step]:
    """Return the possible steps for a key with that value."""
    number, stored = value or 0, None if value is None else b"%d" % value
    test = ("ABSENT", key) if value is None else ("VALUE", key, "=", value)
    found = [
        Step([("GET", key)], stored, value),
        Step([("INCRBY", key, new)], number + new, number + new),
        Step([("SET", key, new, "GET", "EX", 86_400)], stored, new),
        Step([("GETDEL", key)], stored, None),
        Step([("MSET", "padding", "p" * 4000, key, new)], b"OK", new),
        Step([("MULTI",), ("GET", key), ("DECR", key), ("INCRBY", key, 3), ("EXEC",)],
             [stored, number - 1, number + 2], number + 2),
        Step([("FPL.MULTIOP", "IF", *test, "THEN", 3, "INCRBY", key, 5)], [[1], [number + 5]], number + 5),
    ]  # fmt: skip
    if value is not None and value < 10**12:
        found.append(Step([("APPEND", key, 7)], len(str(value)) + 1, value * 10 + 7))
    return found


class Load:
    """A thread for each replica, with a connection to it alone, and one that increments a counter in a session."""

    def __init__(self, cell: Cell) -> None:
        self.cell = cell
        self.replicas = [i for i in cell.members() if i not in cell.witnesses]  # that have a client
        self.acknowledged: Counter[int] = Counter()  # by client
        self.possible: dict[str, set[int | None]] = {}  # values by key: two after an unknown outcome
        self._errors: list[BaseException] = []
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._guarded, args=(self._plain, i)) for i in self.replicas]
        self._threads.append(threading.Thread(target=self._guarded, args=(self._in_session, SESSION)))

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def check(self) -> None:
        """Raise the first error of a client."""
        if self._errors:
            raise self._errors[0]

    def verify(self) -> None:
        """Check, after `stop`, that each key has the value that its replies allow."""
        self.check()
        with self.cell.client(self.cell.master()) as client:
            found = dict(zip(self.possible, client.mget(list(self.possible)), strict=True))
        wrong = {key: value for key, value in found.items() if (value and int(value)) not in self.possible[key]}
        assert not wrong, (wrong, [self.possible[key] for key in wrong])

    def _guarded(self, work: Callable[[int], None], i: int) -> None:
        try:
            work(i)
        except BaseException as error:
            self._errors.append(error)

    def _in_session(self, i: int) -> None:
        addresses = [f"{HOST}:{self.cell.ports[replica]}" for replica in self.replicas]
        with Client(*addresses, retry_timeout=WAIT_S) as client:
            while not self._stopping.wait(PACE_S):
                assert client.incr("counter") == self.acknowledged[i] + 1
                self.acknowledged[i] += 1
                self.possible["counter"] = {self.acknowledged[i]}

    def _plain(self, i: int) -> None:
        chooser, keys = random.Random(i), 0
        while not self._stopping.wait(10 * PACE_S):
            with suppress(redis.ConnectionError, redis.TimeoutError), connect(self.cell.ports[i], protocol=2) as client:
                connection = client.connection_pool.get_connection()
                while not self._stopping.is_set():
                    keys += 1
                    self._use_key(connection, i, f"r{i}:{keys}", chooser)

    def _use_key(self, connection: Any, i: int, key: str, chooser: random.Random) -> None:
        # A write whose outcome is unknown may take effect at any later time, so its key is not used again.
        value = None
        for _ in range(REQUESTS_PER_KEY):
            step = chooser.choice(steps(key, value, chooser.randrange(1, 1000)))
            self.possible[key] = {value, step.value}
            connection.send_packed_command(connection.pack_commands(step.requests))
            replies = [_reply(connection) for _ in step.requests]
            if any(isinstance(reply, NOT_DONE) for reply in replies):
                if len(replies) > 1 and not isinstance(replies[-1], redis.ResponseError):
                    raise AssertionError(f"a transaction with a refused part was executed: {replies}")
                self.possible[key] = {value}
            elif isinstance(replies[-1], redis.ResponseError) and str(replies[-1]).startswith("UNKNOWN"):
                return
            else:
                assert replies[-1] == step.reply, (f"r{i}", step, replies)
                value, self.possible[key] = step.value, {step.value}
                self.acknowledged[i] += 1
            if self._stopping.wait(PACE_S):
                return


def _reply(connection: Any) -> Any:
    try:
        return connection.read_response()
    except redis.ResponseError as error:
        return error
