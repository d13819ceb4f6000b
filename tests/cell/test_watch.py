"""`watch` of the clients, and FPL.CHANGES, on real processes."""

import asyncio
import threading
from pathlib import Path

import pytest
import redis
from tests.cell.test_sessions import RETRY_S, addresses, kill, pause

from fastpaxos_live.client import AsyncClient, Client, CursorLost
from fastpaxos_live.testing import WAIT_S, Cell, Connection, request, wait_until

RULES = "+@read", "+client", "%R~r:*", "%W~w:*", "(+get ~g:*)"
MORE = 40  # changes between two faults


def command_of(admin: redis.Redis, name: str) -> str | None:
    return next((one["cmd"] for one in admin.client_list() if one["name"] == name), None)


def test_a_watch_goes_on_from_its_cursor_and_names_a_gap(tmp_path: Path) -> None:
    with Cell(tmp_path, 1, limits={"feed_bytes": 1 << 16}) as cell, Client(*addresses(cell), db=3) as client:
        watch = client.watch("a*")
        assert watch.get(0.01) is None
        client.mset({"a1": 1, "b": 2, "a2": 3})
        first = next(watch)
        assert first[:3] == ("set", b"a1", client.execute_command("FPL.VERSION", "a1"))
        client.flushdb()
        with Client(*addresses(cell), db=3, decode_responses=True, protocol=3) as other:
            again = other.watch("a*", cursor=watch.cursor)
            assert [next(again)[:2] for _ in range(2)] == [("set", "a2"), ("flushdb", None)]
        client.mset({f"k{number}": 1 for number in range(2000)})
        with pytest.raises(CursorLost, match="read the keys again"):
            client.watch(cursor=first.cursor).get(0)
        with Connection(cell.ports[1]) as raw:
            assert raw.ask(b"FPL.CHANGES", b"0").startswith(b"-ERR invalid cursor")
            raw.ask(b"MULTI")
            assert raw.ask(b"FPL.CHANGES", first.cursor.encode()).startswith(b"-ERR Command not allowed")
        admin = cell.client(1)
        with Connection(cell.ports[1]) as raw:
            raw.ask(b"CLIENT", b"SETNAME", b"blocked")
            raw.send(request(b"FPL.CHANGES", client.watch().cursor.encode(), b"BLOCK", b"0"))
            wait_until(lambda: command_of(admin, "blocked") == "fpl.changes", "the call")
        wait_until(lambda: command_of(admin, "blocked") is None, "the end of the blocked call")


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_user_sees_only_keys_that_it_may_read_now(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, 1, core=core) as cell:
        admin = cell.client(1)
        admin.execute_command("ACL", "SETUSER", "ann", "on", ">secret", *RULES)
        ann = cell.client(1, username="ann", password="secret")
        cursor = ann.execute_command("FPL.CURSOR")
        admin.mset({"r:1": 1, "w:1": 1, "g:1": 1, "other": 1})
        admin.flushdb()
        cursor, changes = ann.execute_command("FPL.CHANGES", cursor)
        assert [change[1] for change in changes] == [b"r:1", None]
        with pytest.raises(redis.exceptions.NoPermissionError):
            ann.execute_command("FPL.STOPCHANGES")
        with Connection(cell.ports[1]) as raw:
            raw.ask(b"AUTH", b"ann", b"secret")
            raw.ask(b"CLIENT", b"SETNAME", b"blocked")
            raw.send(request(b"FPL.CHANGES", cursor, b"BLOCK", b"0"))
            wait_until(lambda: command_of(admin, "blocked") == "fpl.changes", "the call")
            admin.execute_command("ACL", "SETUSER", "ann", "-fpl.changes")
            admin.set("r:2", 1)
            assert raw.reply().startswith(b"-NOPERM")


async def follow(cell: Cell, cursor: str, seen: list[bytes]) -> None:
    async with AsyncClient(*addresses(cell), retry_timeout=RETRY_S) as client:
        async for change in await client.watch("k:*", cursor=cursor):
            if change.key == b"k:end":
                return
            seen.append(change.key)


@pytest.mark.long
def test_watches_miss_nothing_while_masters_are_killed_and_paused(tmp_path: Path) -> None:
    seen: list[bytes] = []
    seen_async: list[bytes] = []
    with Cell(tmp_path) as cell, Client(*addresses(cell), retry_timeout=RETRY_S) as client:
        watch = client.watch("k:*")
        stop, written = threading.Event(), []

        def write() -> None:
            with Client(*addresses(cell), retry_timeout=RETRY_S) as writer:
                while not stop.wait(0.005):
                    written.append(b"k:%d" % len(written))
                    writer.mset({written[-1]: 1, "other": 1})
                writer.set("k:end", 1)

        threads = [
            threading.Thread(target=write, daemon=True),
            threading.Thread(target=asyncio.run, args=[follow(cell, watch.cursor, seen_async)], daemon=True)]
        for thread in threads:
            thread.start()
        try:
            for fault in (kill, pause, kill):
                end = fault(cell)
                goal = len(written) + MORE
                while len(seen) < goal:
                    change = watch.get(WAIT_S)
                    assert change is not None
                    seen.append(change.key)
                end()
                cell.wait_ready()
        finally:
            stop.set()
        seen += iter(lambda: next(watch).key, b"k:end")
        for thread in threads:
            thread.join(WAIT_S)
        assert seen == seen_async == written


@pytest.mark.long
def test_a_watch_finds_the_replica_that_still_has_its_changes(tmp_path: Path) -> None:
    with Cell(tmp_path) as cell, Client(*addresses(cell), retry_timeout=RETRY_S) as client:
        cursor = client.watch().cursor
        client.set("k", 1)
        for i in (1, 2):
            cell.wait_equal()
            cell.client(i).save()
            cell.restart(i)
            cell.wait_ready()
            with pytest.raises(redis.ResponseError, match="TRIMMED"):
                cell.client(i).execute_command("FPL.CHANGES", cursor)
        with Client(addresses(cell)[0]) as other:
            assert next(other.watch(cursor=cursor)).key == b"k"
