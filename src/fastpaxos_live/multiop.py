"""MultiOps in Python (PML 5.6): tests, and commands that depend on them, all executed at one moment.

A MultiOp is sent with a client of redis-py, or better with one of `fastpaxos_live.client`: then it is executed exactly
once, also if the master dies meanwhile. In these examples `cell` is such a client:

>>> from fastpaxos_live.multiop import MultiOp, absent, epoch, present, value, version
>>> lock = MultiOp(absent("lock")).then("SET", "lock", "me", "PX", 30_000).otherwise("GET", "lock")
>>> lock.execute(cell)
Outcome(passed=True, tests=[True], replies=[b'OK'])
>>> lock.execute(cell)
Outcome(passed=False, tests=[False], replies=[b'me'])

All tests must succeed for `then`; several commands are executed in order. An outcome is true if the tests have passed:

>>> sale = MultiOp(present("lock"), value("lock") == "me").then("INCR", "sold").then("DEL", "lock")
>>> if sale.execute(cell):
...     print("sold")
sold

With versions, a key is changed only if no other client has changed it since it was read:

>>> text, seen = MultiOp().then("GET", "page").then("FPL.VERSION", "page").execute(cell).replies
>>> MultiOp(version("page") == seen).then("SET", "page", "new").execute(cell).passed
True
>>> MultiOp(version("page") == seen).then("SET", "page", "newer").execute(cell).passed
False

For asyncio it is `await lock.execute(cell)`.
"""

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Self, overload

import redis
import redis.asyncio
from redis.exceptions import MovedError, RedisClusterException

from .request_keys import first_key as _first_key

REDIRECTS_MAX = 8  # attempts of a cluster client

Word = bytes | str | int | float
"""A part of a command, which is sent as redis-py does."""


@dataclass(frozen=True)
class Test:
    """A test of a MultiOp: `absent`, `present`, or a comparison of `value`, `version` or `epoch`."""

    words: tuple[Word, ...]

    __test__ = False  # for pytest, which takes classes with this name for its own

    def __bool__(self) -> bool:
        """Refuse `and`, `or`, `not` and `1 < version(key) < 5`: the cell evaluates the test later."""
        raise TypeError("a test has no result before its MultiOp is executed: pass several tests to MultiOp, not `and`")


class _Compared:
    # What a test compares. The operators return tests.
    def __init__(self, subject: str, *key: bytes | str) -> None:
        self._subject = subject
        self._words: tuple[Word, ...] = subject, *key

    def _test(self, relation: str, wanted: Any) -> Test:
        if type(wanted) is not int:
            raise TypeError(f"{self._subject} is compared with an integer, not with {wanted!r}")
        return Test((*self._words, relation, wanted))

    def __eq__(self, wanted: Any) -> Test:  # type: ignore[override]
        return self._test("=", wanted)

    def __ne__(self, wanted: Any) -> Test:  # type: ignore[override]
        return self._test("!=", wanted)

    def __lt__(self, wanted: Any) -> Test:
        return self._test("<", wanted)

    def __le__(self, wanted: Any) -> Test:
        return self._test("<=", wanted)

    def __gt__(self, wanted: Any) -> Test:
        return self._test(">", wanted)

    def __ge__(self, wanted: Any) -> Test:
        return self._test(">=", wanted)

    __hash__ = None  # type: ignore[assignment]


class _Value(_Compared):
    def _test(self, relation: str, wanted: Any) -> Test:
        if isinstance(wanted, bytes | str) or type(wanted) is int and relation in ("=", "!="):
            return Test((*self._words, relation, wanted))
        if type(wanted) is int:
            raise TypeError(f"values are compared byte by byte, so 9 is more than 10: no {relation} with {wanted}")
        raise TypeError(f"a value is bytes or text, not {wanted!r}; `absent` and `present` test if there is one")


def absent(key: bytes | str) -> Test:
    """Return the test that there is no such key."""
    return Test(("ABSENT", key))


def present(key: bytes | str) -> Test:
    """Return the test that there is such a key."""
    return Test(("PRESENT", key))


def value(key: bytes | str) -> _Value:
    """Return the value of a key, to be compared byte by byte; a missing key fails each comparison."""
    return _Value("VALUE", key)


def version(key: bytes | str) -> _Compared:
    """Return the version of a key, to be compared with one that FPL.VERSION returned; 0: there is no such key."""
    return _Compared("VERSION", key)


epoch = _Compared("EPOCH")
"""The epoch, which grows with each change of master (PML 5.3), to be compared with one that FPL.EPOCH returned."""


@dataclass(frozen=True)
class Outcome:
    """The result of a MultiOp. It is true if the tests have passed."""

    passed: bool  # all tests succeeded, so the commands of `then` were executed, else those of `otherwise`
    tests: list[bool]  # the result of each
    replies: list[Any]  # to the commands that were executed, as redis-py reads them: b"OK", 7, None

    def __bool__(self) -> bool:
        """Return whether the tests have passed."""
        return self.passed


class MultiOp:
    """Tests, and two lists of commands: all of one list are executed at one moment, or none."""

    def __init__(self, *tests: Test) -> None:
        """Begin with the tests, which must all succeed for the commands of `then`."""
        for test in tests:
            if not isinstance(test, Test):
                raise TypeError(f"{test!r} is not a test: use absent, present, or compare value, version or epoch")
        self._tests = tests
        self._then: list[tuple[Word, ...]] = []
        self._otherwise: list[tuple[Word, ...]] = []

    def then(self, *command: Word) -> Self:
        """Add a command for the case that all tests succeed, and return this MultiOp."""
        self._then.append(split(command))
        return self

    def otherwise(self, *command: Word) -> Self:
        """Add a command for the case that a test fails, and return this MultiOp."""
        self._otherwise.append(split(command))
        return self

    def request(self) -> list[Word]:
        """Return the request, as redis-py's `execute_command` takes it."""
        words: list[Word] = ["FPL.MULTIOP"]
        for test in self._tests:
            words += "IF", *test.words
        for name, commands in (("THEN", self._then), ("ELSE", self._otherwise)):
            for command in commands:
                words += name, len(command), *command
        return words

    @overload
    def execute(self, client: redis.Redis | redis.RedisCluster, raise_on_error: bool = True) -> Outcome: ...
    @overload
    def execute(
        self, client: redis.asyncio.Redis | redis.asyncio.RedisCluster, raise_on_error: bool = True
    ) -> Awaitable[Outcome]: ...
    def execute(self, client: Any, raise_on_error: bool = True) -> Outcome | Awaitable[Outcome]:
        """Execute this MultiOp, and return its outcome; it may be executed again.

        Raises redis.ResponseError if it is invalid or too large: then nothing was done. The same error comes if
        one command has failed, such as INCR on a text; but then all others were executed. Without `raise_on_error` such
        an error is among the replies.
        """
        is_cluster, is_async = _traits(client.__class__)
        if is_cluster:
            reply = (_send_to_master_async if is_async else _send_to_master)(client, self.request())
        else:
            reply = client.execute_command(*self.request())
        return self._later(reply, raise_on_error) if is_async else self._outcome(reply, raise_on_error)

    async def _later(self, reply: Awaitable[Any], raise_on_error: bool) -> Outcome:
        return self._outcome(await reply, raise_on_error)

    def _outcome(self, reply: Any, raise_on_error: bool) -> Outcome:
        tests, replies = [result == 1 for result in reply[0]], reply[1]
        passed = all(tests)
        if raise_on_error:
            raise_first(self._then if passed else self._otherwise, replies)
        return Outcome(passed, tests, replies)


@lru_cache  # the classes of redis-py are protocols, for which these tests are slow
def _traits(kind: Any) -> tuple[bool, bool]:
    # Returns whether a class of clients is for clusters, and whether it is for asyncio.
    if issubclass(kind, redis.client.Pipeline | redis.asyncio.client.Pipeline):
        raise TypeError("a MultiOp can't be a part of a pipeline: execute it with the client")
    is_async = issubclass(kind, redis.asyncio.Redis | redis.asyncio.RedisCluster)
    return issubclass(kind, redis.RedisCluster | redis.asyncio.RedisCluster), is_async


def _key_of(request: list[Word]) -> Word:
    key: Word | None = _first_key(request)
    return "" if key is None else key


def _send_to_master(client: Any, request: list[Word]) -> Any:
    # A cluster client finds no key to route the request by, and would repeat it after a lost connection. So it only
    # names the master here. Nothing was done after MOVED, and the next request finds the new master after a loss.
    key = _key_of(request)
    for left in reversed(range(REDIRECTS_MAX)):
        try:
            return client.get_redis_connection(client.get_node_from_key(key)).execute_command(*request)
        except (MovedError, redis.ConnectionError, redis.TimeoutError) as error:
            with suppress(RedisClusterException):
                client.nodes_manager.initialize()
            if not left or not isinstance(error, MovedError):
                raise


async def _send_to_master_async(client: Any, request: list[Word]) -> Any:
    await client.initialize()
    key = _key_of(request)
    for left in reversed(range(REDIRECTS_MAX)):
        try:
            return await client.get_node_from_key(key).execute_command(*request)
        except (MovedError, redis.ConnectionError, redis.TimeoutError) as error:
            with suppress(RedisClusterException):
                await client.nodes_manager.initialize()
            if not left or not isinstance(error, MovedError):
                raise


def split(command: Sequence[Any]) -> tuple[Any, ...]:
    """Return the words of a command: like redis-py, split the first one at spaces."""
    if not command:
        raise TypeError("a command has at least a name")
    return *command[0].split(), *command[1:]


def raise_first(commands: Sequence[Sequence[Word]], replies: Sequence[Any]) -> None:
    """Raise the first error among the replies to these commands, and say which one has failed."""
    for number, (command, reply) in enumerate(zip(commands, replies, strict=True), 1):
        if isinstance(reply, Exception):
            name = " ".join(map(_text, command[:2]))
            reply.add_note(f"the reply to {name}, command {number} of {len(commands)}; the others were executed")
            raise reply


def _text(word: Word) -> str:
    return word.decode(errors="replace") if isinstance(word, bytes) else str(word)
