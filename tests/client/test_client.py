"""Which requests `fastpaxos_live.client` sends, and where. The replicas are played by the tests."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest
import redis
from redis.exceptions import ClusterDownError, MovedError

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client import cell as module
from fastpaxos_live.client.pipelines import _request
from fastpaxos_live.client.replicas import Use
from fastpaxos_live.codec import refusals
from fastpaxos_live.request_keys import text_of
from fastpaxos_live.spec import errors


def playing(execute_command: Any, **others: Any) -> Any:
    """Return a replica whose two ways lead to this function."""
    return SimpleNamespace(execute_command=execute_command, ask=lambda args, *_: execute_command(*args), **others)


class Replicas:
    """Replicas at the ports 1, 2 and 3. An attempt gets the next of the replies, or raises it."""

    def __init__(self, *replies: Any) -> None:
        self.replies = [*replies]
        self.ports: list[str] = []  # of the attempts, with a + if the replica does not name the master
        self.asked: list[str] = []
        self.members = [1, 2, 3]  # their ports, as they list them
        self.host = "h"  # the same
        self.strangers: set[int] = set()  # ports at which another cell answers
        self.lists = 0

    def client(self, kind: Any, connect: Any = None) -> Any:
        client = kind("h:1", "h:2", "h:3")
        client.replicas._make = connect or self.connect
        return client

    def connect(self, address: str, use: Use) -> Any:
        port = int(address.rpartition(":")[2])

        def execute_command(*args: Any, **_: Any) -> Any:
            args = tuple(map(text_of, args))
            if args == ("CLUSTER", "MYID"):
                return b"%040x" % (0 if port in self.strangers else port)
            if args == ("CLUSTER", "NODES"):
                self.lists += 1
                if not self.members:
                    raise SLOW
                return "".join(f"{at:040x} {self.host}:{at}@8001 slave - 0 0 1 connected\n" for at in self.members)
            self.ports.append(f"{port}{'' if use is Use.REDIRECTED else '+'}")
            self.asked.append(" ".join(map(str, args)))
            reply = self.replies.pop(0)
            if isinstance(reply, Exception):
                raise reply
            return reply

        replica = playing(execute_command, execute=lambda **_: None, close=lambda: None)
        replica.pipeline = lambda **_: replica
        return replica


SLOW = redis.TimeoutError("slow")
REFUSED = redis.ConnectionError("refused")
CROWDED = redis.ConnectionError("Too many connections")
MOVED = MovedError("1 h:9")
FULL = redis.ResponseError("disk full, nothing was done")
MEMORY = redis.exceptions.OutOfMemoryError(refusals.text_of(errors.ERR_MEMORY))
GONE = redis.ResponseError(f"NOSESSION {refusals.text_of(errors.ERR_NO_SESSION)}")
LARGE = redis.ResponseError(refusals.text_of(errors.ERR_TOO_LARGE % (9, 9)))
DENIED = redis.AuthenticationError("invalid username-password pair")
CLIENTS_FULL = redis.ConnectionError("max number of clients reached")
WRITES: dict[str, tuple[list[Any], str, Any]] = {  # the replies, the ports, and the result
    "a master": ([7], "1", 7),
    "a slow master": ([SLOW, 7], "1 2", 7),
    "a full disk": ([FULL], "1", FULL),
    "a full disk, perhaps after the write": ([SLOW, FULL, FULL, 7], "1 2 3 1", 7),
    "a full memory": ([MEMORY], "1", MEMORY),
    "a full memory, perhaps after the write": ([SLOW, MEMORY, 7], "1 2 3", 7),
    "no session, perhaps after the write": ([SLOW, GONE], "1 2", SLOW),
    "a lower limit, perhaps after the write": ([SLOW, LARGE], "1 2", SLOW),
    "no free connection": ([CROWDED, FULL], "1 1", FULL),
    "a replica at its client limit": ([CLIENTS_FULL, FULL], "1 2", FULL),
    "a wrong user": ([DENIED], "1", DENIED),
    "a wrong user, perhaps after the write": ([SLOW, DENIED], "1 2", SLOW),
    "another master": ([MOVED, 7], "1 9", 7),
    "a master that only replicas reach": ([MOVED, REFUSED, MOVED, 7], "1 9 1 1+", 7),
    "a master that comes back": ([MOVED, REFUSED, MOVED, MOVED, 7], "1 9 1 1+ 9", 7),
}


@pytest.mark.parametrize("case", WRITES)
@pytest.mark.parametrize("words", [("INCR", "n"), ("INCR n",)])
def test_where_a_write_is_repeated(case: str, words: tuple[str, ...]) -> None:
    replies, ports, result = WRITES[case]
    replicas = Replicas("s", *replies)
    try:
        found = replicas.client(Client).execute_command(*words)
    except redis.RedisError as error:
        found = error
    assert found is result
    assert replicas.ports == ["1", *ports.split()]
    assert [*dict.fromkeys(replicas.asked)] == ["FPL.SESSION OPEN", "FPL.SESSION s 1 INCR n"]


@pytest.mark.parametrize("case", WRITES)
def test_a_first_attempt_without_generators_is_repeated_likewise(case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    replies, ports, result = WRITES[case]
    monkeypatch.setattr(module, "LISTED_S", 1e9)
    replicas = Replicas("s", 0, *replies)
    client, begun = replicas.client(Client), []
    client.execute_command("INCR", "n")
    begin = client._seed.begin
    client._seed.begin = lambda *args: begun.append(begin(*args)) or begun[-1]
    try:
        found = client.execute_command("INCR", "n")
    except redis.RedisError as error:
        found = error
    assert found is result and begun[0]
    assert replicas.ports[2:] == ports.split()
    assert {*replicas.asked[2:]} == {"FPL.SESSION s 2 INCR n"}
    assert [session.id for session in client._seed.sessions] == ["s"]


def test_a_first_attempt_in_a_session_that_has_ended_gets_another() -> None:
    replicas = Replicas("s", 1, GONE, "t", 2, 3)
    client = replicas.client(Client)
    assert [client.execute_command("INCR", "n") for _ in range(3)] == [1, 2, 3]
    assert replicas.asked[3:] == ["FPL.SESSION OPEN", "FPL.SESSION t 1 INCR n", "FPL.SESSION t 2 INCR n"]


def test_a_client_outlives_all_its_first_addresses() -> None:
    replicas = Replicas(b"v", MovedError("1 h:4"), b"v", REFUSED, REFUSED, REFUSED, REFUSED, b"v")
    client = replicas.client(Client)
    client.get("k")
    replicas.members = [4, 5, 6]
    assert (client.get("k"), client.get("k")) == (b"v", b"v")
    assert replicas.ports == "1 1 4 4 5 6 1 4".split()  # a first address is tried only when no member is reached


def test_members_are_listed_once_a_period(monkeypatch: pytest.MonkeyPatch) -> None:
    replicas = Replicas(*[b"v"] * 4)
    client = replicas.client(Client)
    monkeypatch.setattr(module, "LISTED_S", 1e9)
    client.get("k"), client.get("k")
    assert replicas.lists == 1
    monkeypatch.setattr(module, "LISTED_S", 0)
    replicas.members = [1, 4, 5]
    client.get("k")
    assert client._seed.addresses == ("h:1", "h:4", "h:5")
    replicas.members = []  # the list times out, which neither fails the request nor ends what is known
    assert (client.get("k"), client._seed.addresses) == (b"v", ("h:1", "h:4", "h:5"))


def test_behind_a_nat_listed_addresses_are_spares() -> None:
    again = redis.ResponseError("TRYAGAIN no master")
    replicas = Replicas(b"v", REFUSED, again, again, REFUSED, REFUSED, REFUSED, REFUSED, b"v")
    replicas.host, replicas.members = "inside", [4, 5, 6]
    client = replicas.client(Client)
    assert (client.get("k"), client.get("k")) == (b"v", b"v")
    assert replicas.ports == "1 1 2 3 1 2 3 4 1".split()


def test_another_cell_at_a_listed_address_gets_no_request() -> None:
    replicas = Replicas(b"v", REFUSED, b"v")
    replicas.members, replicas.strangers = [1, 4, 5], {4}
    client = replicas.client(Client)
    client.get("k"), client.get("k")
    assert replicas.ports == ["1", "1", "5"]


def test_a_full_memory_does_not_hide_what_is_unknown() -> None:
    """Memory stays full until the client gives up."""
    client = Replicas("s", SLOW, MEMORY).client(Client)
    client._seed.retry_s = module.PAUSE_S / 2  # over before the second attempt
    with pytest.raises(redis.TimeoutError):
        client.execute_command("INCR", "n")


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize(("given", "times"), [({}, 2.0), ({"socket_timeout": 7.0}, 7.0)])
def test_an_attempt_to_connect_takes_no_longer_than_others(kind: Any, given: dict[str, float], times: float) -> None:
    options = kind("h:1", **given).replicas.options
    assert (options["socket_timeout"], options["socket_connect_timeout"]) == (times, times)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_client_of_a_url(kind: Any) -> None:
    assert kind.from_url("redis://h:7?retry_timeout=4")._seed.retry_s == 4
    client = kind.from_url("redis://h:7,i:8,j/3?socket_timeout=5&patience=9")
    assert (client._seed.addresses, client._seed.retry_s) == (("h:7", "i:8", "j:6379"), 9.0)
    assert (client._options["db"], client._options["socket_timeout"]) == (3, 5.0)
    assert kind.from_url("unix:///run/socket?db=2").client().get_connection_kwargs()["path"] == "/run/socket"


@pytest.mark.parametrize(("kind", "library"), [(Client, redis), (AsyncClient, redis.asyncio)])
def test_the_arguments_of_redis_py(kind: Any, library: Any) -> None:
    pool = library.BlockingConnectionPool(host="h", port=7, db=2)
    for client in (
        kind(host="h", port=7, db=2), kind("h", port="7", db=2), kind("h", 7, 2), kind(connection_pool=pool),
        kind.from_pool(pool).client(), library.Sentinel([("h", 7)]).master_for("cell", kind, db=2),
        kind(connection_pool=kind("h:7", db=2).connection_pool),
    ):
        assert (client._seed.addresses, client.get_connection_kwargs()["db"]) == (("h:7",), 2)
    assert (kind()._seed.address, kind("h")._seed.address) == ("localhost:6379", "h:6379")
    with pytest.raises(ValueError, match="either addresses, or host"):
        kind("h:7", host="i")
    with pytest.raises(TypeError, match="hots"):
        kind(hots="h")


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_addresses_as_people_write_them(kind: Any) -> None:
    for client in (kind("[::1]:7, redis://h:8"), kind("::1:7", "h:8"), kind.from_url("redis://[::1]:7,h:8")):
        assert client._seed.addresses == ("[::1]:7", "h:8")
        assert client.replicas.of("[::1]:7").connection_pool.connection_kwargs["host"] == "::1"
    options = kind.from_url("redis://me:a?b@h:7?max_connections=3")._options
    assert (options["username"], options["password"], options["max_connections"]) == ("me", "a?b", 3)
    for wrong in (("",), ("h:7", "i"), ("redis://me:hunter2@h:7",)):
        with pytest.raises(ValueError, match="address") as caught:
            kind(*wrong)
        assert "hunter2" not in str(caught.value)


def test_a_master_on_ipv6_is_followed() -> None:
    client = Replicas(MovedError("1 ::1:9"), b"v").client(Client)
    assert (client.get("k"), client._seed.address) == (b"v", "[::1]:9")


def test_a_thread_waits_for_its_turn_no_longer_than_the_retry_timeout() -> None:
    sent, answered = threading.Event(), threading.Event()

    def execute_command(*_: Any, **__: Any) -> bytes:
        sent.set()
        return b"PONG" if answered.wait(60) else b""

    client = Client("h:1", max_connections=1, patience=0.01)
    client.replicas._make = lambda *_: playing(execute_command)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(client.ping)
        assert sent.wait(60)
        with pytest.raises(redis.ConnectionError, match="Too many connections"):
            client.ping()
        answered.set()
        assert first.result() and client.ping()


def test_a_task_waits_for_its_turn_no_longer_than_the_retry_timeout() -> None:
    async def main() -> None:
        answered = asyncio.Event()

        async def execute_command(*_: Any, **__: Any) -> bytes:
            await answered.wait()
            return b"PONG"

        client = AsyncClient("h:1", max_connections=1, retry_timeout=0.01)
        client.replicas._make = lambda *_: playing(execute_command)
        first = asyncio.ensure_future(client.ping())
        with pytest.raises(redis.ConnectionError, match="Too many connections"):
            await asyncio.ensure_future(client.ping())
        first.cancel()  # this frees its place as well
        await asyncio.wait([first])
        answered.set()
        assert await client.ping()

    asyncio.run(main())


def test_a_pipeline_is_empty_after_execute() -> None:
    """Also with MULTI, which changes nothing."""
    replicas = Replicas("s", [[], [1]], [[], [2]])
    pipeline = replicas.client(Client).pipeline()
    assert pipeline.execute() == []
    for count in (1, 2):
        pipeline.multi()
        assert pipeline.incr("n").execute() == [count]
    assert len(replicas.asked) == 3


@pytest.mark.parametrize("words", [("MULTI",), (b"watch key",), ("HELLO", 2)])
def test_no_command_changes_one_of_the_connections(words: tuple[Any, ...]) -> None:
    replicas = Replicas("OK")
    with pytest.raises(redis.RedisError, match="there is no"):
        replicas.client(Client).execute_command(*words)
    assert not replicas.asked


def test_a_kill_is_sent_again_only_if_it_was_not_done() -> None:
    replicas = Replicas(redis.ResponseError("TRYAGAIN nothing was done"), SLOW, 1)
    with pytest.raises(redis.TimeoutError):
        replicas.client(Client).client_kill_filter(user="app")
    assert replicas.ports == ["1", "2"]
    for words in ("SCRIPT KILL",), ("ACL DELUSER", "app"), ("CLIENT PAUSE", 1):
        with pytest.raises(redis.TimeoutError):
            Replicas(SLOW, 1).client(Client).execute_command(*words)


def test_a_write_goes_once_to_a_cell_that_has_no_session_left() -> None:
    full = redis.ResponseError("too many sessions: at most 16384")
    replicas = Replicas(full, 1, full, SLOW, 3)
    client = replicas.client(Client)
    assert client.incr("n") == 1
    with pytest.raises(redis.TimeoutError):
        client.incr("n")
    assert replicas.asked == ["FPL.SESSION OPEN", "INCRBY n 1"] * 2


@pytest.mark.parametrize("outage", [errors.ERR_NO_MASTER, errors.ERR_UNSERVED, errors.ERR_SUSPENDED])
def test_a_script_is_sent_again_after_an_outage_but_not_after_its_own_error(outage: bytes) -> None:
    full, own = redis.ResponseError("too many sessions: at most 16384"), ClusterDownError("of the application")
    replicas = Replicas(full, ClusterDownError(refusals.text_of(outage)), own, 1)
    with pytest.raises(ClusterDownError, match="of the application"):
        replicas.client(Client).eval("script", 0)
    assert replicas.asked == ["FPL.SESSION OPEN", "EVAL script 0", "EVAL script 0"]


def test_an_idle_session_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "FRESH_S", 0)
    replicas = Replicas("s", 1, 1, "t", 2)
    client = replicas.client(Client)
    assert (client.incr("n"), client.incr("n")) == (1, 2)
    assert replicas.asked[2:4] == ["FPL.SESSION CLOSE s", "FPL.SESSION OPEN"]


def test_a_pipeline_that_may_have_been_executed_is_not_sent_in_another_form() -> None:
    replicas = Replicas("s", SLOW, redis.ResponseError("CROSSSLOT Keys in request don't hash to the same slot"))
    with pytest.raises(redis.TimeoutError):
        replicas.client(Client).pipeline(transaction=False).incr("a").incr("b").execute()


def test_a_pipeline_asks_for_no_keys() -> None:
    """As in redis-py, such an MGET is not sent: it would make the whole request an error."""
    replicas = Replicas("s", [[], [1]])
    pipeline = replicas.client(Client).pipeline()
    assert pipeline.mget([]).incr("n").mget([]).execute() == [[], 1, []]
    assert replicas.asked[1:] == ["FPL.SESSION s 1 FPL.MULTIOP THEN 3 INCRBY n 1"]


def test_a_pipeline_splits_commands_as_well() -> None:
    words = [word.decode() if isinstance(word, bytes) else word for word in _request([("INCR n",), ("GET", "a b")])]
    assert words == ["FPL.MULTIOP", "THEN", 2, "INCR", "n", "THEN", 2, "GET", "a b"]


def test_a_process_uses_and_ends_only_its_own_sessions(monkeypatch: pytest.MonkeyPatch) -> None:
    """A child would get the replies to its parent's writes."""
    replicas = Replicas("s", 1, "t", 1, 1, 1)
    client = replicas.client(Client)
    client.execute_command("INCR", "n")
    sessions = client._seed.sessions.copy()
    monkeypatch.setattr("os.getpid", lambda: 0)
    client.execute_command("INCR", "n")
    client._seed.sessions += sessions
    client.close()
    assert replicas.asked[2:] == ["FPL.SESSION OPEN", "FPL.SESSION t 1 INCR n", "FPL.SESSION CLOSE t"]


def test_garbage_collection_sends_nothing() -> None:
    replicas = Replicas("s", 1)
    client = replicas.client(Client)
    client.execute_command("INCR", "n")
    client.__del__()
    assert len(replicas.asked) == 2


def test_the_next_write_overtakes_a_cancelled_one() -> None:
    """It has a higher number in the same session, so a late copy of the cancelled one is refused."""
    replicas = Replicas("s")

    def connect(*options: Any) -> Any:
        replica = replicas.connect(*options)

        async def execute_command(*args: Any, **_: Any) -> Any:
            reply = replica.execute_command(*args)
            return await reply if isinstance(reply, asyncio.Future) else reply

        return playing(execute_command)

    async def main() -> None:
        client = replicas.client(AsyncClient, connect)
        replicas.replies += [asyncio.get_running_loop().create_future(), 7]
        with pytest.raises(TimeoutError) as error:
            async with asyncio.timeout(0):
                await client.execute_command("SET", "k", "old")
        assert await client.execute_command("SET", "k", "new") == 7
        del error  # until here, it had the frames of the first write

    asyncio.run(main())
    assert replicas.asked[1:] == ["FPL.SESSION s 1 SET k old", "FPL.SESSION s 2 SET k new"]


@pytest.mark.parametrize("words", [
    ("SHUTDOWN",), ("MONITOR",), ("SUBSCRIBE", "a"), ("PSUBSCRIBE", "*"), ("SSUBSCRIBE", "a"),
])  # fmt: skip
def test_no_command_takes_a_connection_or_a_replica_away(words: tuple[Any, ...]) -> None:
    """SHUTDOWN has no reply, so its retries would stop one replica after the other."""
    replicas = Replicas(REFUSED, REFUSED, "OK")
    with pytest.raises(redis.RedisError, match="there is no"):
        replicas.client(Client).execute_command(*words)
    assert not replicas.asked


@pytest.mark.parametrize("change", ["FUNCTION LOAD", "FUNCTION DELETE", "FUNCTION RESTORE"])
def test_a_library_is_changed_once(change: str) -> None:
    """Or the retry would fail, because the library exists, or is gone."""
    replicas = Replicas("s", SLOW, "OK")
    replicas.client(Client).execute_command(change, "x")
    assert replicas.asked[1:] == [f"FPL.SESSION s 1 {change} x"] * 2


def test_a_pipeline_has_the_source_of_a_registered_script() -> None:
    """Otherwise it could fail with NOSCRIPT, and the other commands would be executed."""
    replicas = Replicas("s", [[], [7]])
    client = replicas.client(Client)
    pipeline = client.pipeline()
    client.register_script("return 7")(client=pipeline)
    assert pipeline.execute() == [7]
    assert replicas.asked[-1].endswith("EVAL return 7 0")
