"""Caches of web frameworks, at any replica, and while the master is killed; recipes.md has their settings."""

import asyncio
import re
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Any, ClassVar, Protocol

import pytest
from aiocache import Cache as AioCache
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches
from flask import Flask
from flask_caching import Cache as FlaskCache
from tests.kit import ROOT

from fastpaxos_live.testing import HOST, Cell

NAME = "cell.example"  # in all these settings
PAGE = (ROOT / "docs/develop/recipes.md").read_text()
SECTION = PAGE.partition("\n## Web frameworks\n")[2].partition("\n## ")[0]
(RETRYING,) = re.findall(r"```python\n([^`]*RETRYING =[^`]*)```", PAGE)
REPEATING, DJANGO, FLASK, AIOCACHE = re.findall(r"```python\n(.*?)```", SECTION, re.S)


def documented(text: str) -> dict[str, Any]:
    """Return the settings that a part of the section makes."""
    names: dict[str, Any] = {}
    exec(RETRYING + REPEATING + text, names)
    return {name: value for name, value in names.items() if not name.startswith("_")}


@pytest.fixture(scope="module")
def cell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    """Return a cell for this file alone: its tests kill the master."""
    with Cell(tmp_path_factory.mktemp("caches")) as cell:
        yield cell


@pytest.fixture(params=["master", "follower"])
def first(request: pytest.FixtureRequest, cell: Cell, monkeypatch: pytest.MonkeyPatch) -> int:
    """Have the cell's name resolve to all replicas, the master first or a follower; return the first one's id."""
    resolve, master = socket.getaddrinfo, cell.wait_ready()
    ids = sorted(cell.ids, key=lambda i: (i == master) != (request.param == "master"))

    def resolve_cell(host: Any, port: Any, *more: Any, **options: Any) -> list[Any]:
        if host != NAME:
            return resolve(host, port, *more, **options)
        return [answer for i in ids for answer in resolve(HOST, cell.ports[i], *more, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve_cell)
    return ids[0]


class Library(Protocol):
    """A library with the documented settings."""

    database: ClassVar[int]

    def __init__(self) -> None: ...

    def exercise(self) -> None:
        """Use each operation, and leave a key whose name ends with `timed` for 50 seconds."""

    def clear(self) -> None:
        """Empty the cache, and check that."""

    def use(self, n: int) -> None:
        """Write and read; it does not matter if a write is repeated."""

    def close(self) -> None:
        """Release connections."""


class Django:
    database = 1

    def __init__(self) -> None:
        if not settings.configured:
            settings.configure(**{name: value for name, value in documented(DJANGO).items() if name.isupper()})
        self.cache = caches["default"]

    def exercise(self) -> None:
        cache = self.cache
        cache.set("page", {"title": "one", "parts": [None, 2.5, b"\0"]})
        assert cache.get("page") == {"title": "one", "parts": [None, 2.5, b"\0"]}
        assert cache.get("none", "else") == "else"
        assert not cache.add("page", "two") and cache.add("new", "two")
        assert cache.get_or_set("new", "three") == "two"
        cache.set_many({"a": 1, "b": "x"}, timeout=100)
        cache.set_many({"c": 3}, timeout=None)
        assert cache.get_many(["a", "none", "b", "c"]) == {"a": 1, "b": "x", "c": 3}
        assert cache.incr("a", 5) == 6 and cache.decr("a") == 5
        assert cache.incr_version("b") == 2
        assert "b" not in cache and cache.get("b", version=2) == "x"
        cache.set("timed", 1, timeout=None)
        assert cache.touch("timed", 50) and not cache.touch("none", 50)
        assert cache.delete("new") and not cache.delete("new")
        cache.delete_many(["a", "c"])
        assert cache.get_many(["a", "c", "page"]).keys() == {"page"}

    def clear(self) -> None:
        self.cache.clear()
        assert "page" not in self.cache

    def use(self, n: int) -> None:
        self.cache.set("n", n)
        self.cache.set_many({"x": n, "y": [n]}, timeout=100)
        assert self.cache.get_many(["n", "x", "y"]) == {"n": n, "x": n, "y": [n]}
        session = SessionStore()
        session["n"] = n
        session.save()
        assert SessionStore(session.session_key)["n"] == n

    def close(self) -> None:
        del caches["default"]


class FlaskCaching:
    database = 2

    def __init__(self) -> None:
        self.app = Flask("shop")
        self.app.config.from_mapping(documented(FLASK))
        self.cache = FlaskCache(self.app)

    def exercise(self) -> None:
        cache, calls = self.cache, count(1)
        assert cache.set("page", {"title": "one", "parts": [None, 2.5, b"\0"]})
        assert cache.get("page") == {"title": "one", "parts": [None, 2.5, b"\0"]}
        assert cache.get("none") is None and cache.has("page")
        assert not cache.add("page", "two") and cache.add("timed", "two", timeout=50)
        assert cache.set_many({"a": 1, "b": "x"})
        assert cache.get_many("a", "none", "b") == [1, None, "x"]
        assert cache.get_dict("a", "none") == {"a": 1, "none": None}
        assert cache.cache.inc("n", 5) == 5 and cache.cache.dec("n") == 4
        assert cache.delete("a") and not cache.delete("a")
        assert cache.delete_many("b", "page") == ["b", "page"]

        @self.app.route("/")
        @cache.cached()
        def page() -> str:
            return f"page {next(calls)}"

        @cache.memoize()
        def add(a: int, b: int) -> int:
            return a + b + next(calls)

        client = self.app.test_client()
        assert [client.get("/").text for _ in range(3)] == ["page 1"] * 3
        assert [add(2, 3), add(2, 3), add(3, 3)] == [7, 7, 9]
        cache.delete_memoized(add, 2, 3)
        assert [add(2, 3), add(3, 3)] == [9, 9]

    def clear(self) -> None:
        assert self.cache.clear()
        assert not self.cache.has("timed")

    def use(self, n: int) -> None:
        self.cache.set("n", n)
        self.cache.set_many({"x": n, "y": [n]})
        assert self.cache.get_many("n", "x", "y") == [n, n, [n]]

    def close(self) -> None:
        pass


class Aiocache:
    database = 3

    def __init__(self) -> None:
        self.runner = asyncio.Runner()
        self.cache: AioCache = documented(AIOCACHE)["cache"]

    def exercise(self) -> None:
        self.runner.run(self._exercise())

    async def _exercise(self) -> None:
        cache = self.cache
        assert await cache.set("page", "one") and await cache.get("page") == "one"
        assert await cache.get("none", "else") == "else"
        assert await cache.add("new", "two", ttl=100)
        with pytest.raises(ValueError, match="already exists"):
            await cache.add("page", "two")
        assert await cache.multi_set([["a", 1], ["b", "x"]])
        assert await cache.multi_set([["c", 3], ["timed", 1]], ttl=100)
        assert await cache.multi_get(["a", "none", "b", "c"]) == [1, None, "x", 3]
        assert await cache.increment("a", 5) == 6
        assert await cache.expire("timed", 50) and not await cache.expire("none", 50)
        assert await cache.expire("c", 0)  # takes its time to live
        assert await cache.delete("new") == 1 and not await cache.exists("new")

    def clear(self) -> None:
        assert self.runner.run(self.cache.clear())
        assert not self.runner.run(self.cache.exists("page"))

    def use(self, n: int) -> None:
        async def use() -> None:
            await self.cache.set("n", n)
            await self.cache.multi_set([["x", n], ["y", n]], ttl=100)
            assert await self.cache.multi_get(["n", "x", "y"]) == [n] * 3

        self.runner.run(use())

    def close(self) -> None:
        self.runner.run(self.cache.client.aclose())
        self.runner.close()


@pytest.fixture(params=[Django, FlaskCaching, Aiocache])
def library(request: pytest.FixtureRequest, first: int) -> Iterator[Library]:
    library = request.param()
    yield library
    library.close()


@pytest.mark.long(but=3)
def test_each_operation(cell: Cell, first: int, library: Library) -> None:
    library.exercise()
    with cell.client(first, db=library.database) as client:
        (timed,) = client.keys("*timed")
        assert 0 < client.ttl(timed) <= 50
        assert sum(row["db"] == str(library.database) for row in client.client_list()) == 2  # the library is, too
    library.clear()


@pytest.mark.long(but=1)
def test_the_master_dies(cell: Cell, library: Library) -> None:
    """Requests are under way when it is killed: each has its result in the end, and no write is lost."""
    master = cell.master()
    library.use(0)
    with ThreadPoolExecutor(1) as pool:
        killed = pool.submit(cell.kill, master)
        try:
            for n in count(1):
                library.use(n)
                if killed.done():
                    break
            library.use(n + 1)
        finally:
            killed.result()
            cell.start(master)


@pytest.mark.long(but=1)
def test_sessions_of_django(cell: Cell, first: int) -> None:
    """A session outlives the master."""
    library = Django()
    session = SessionStore()
    session["user"] = 7
    session.set_expiry(100)
    session.save()
    old = session.session_key
    assert SessionStore(old)["user"] == 7
    cell.restart(cell.master())
    assert SessionStore(old)["user"] == 7
    session.cycle_key()
    assert not session.exists(old) and SessionStore(session.session_key)["user"] == 7
    session.flush()
    assert session.is_empty()
    library.close()
