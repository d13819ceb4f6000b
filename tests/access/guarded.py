"""A cell of three replicas in one process, with users, and connections to it."""

from collections.abc import Callable
from dataclasses import replace

from tests.kit.bare import Services
from tests.kit.cells import Cell
from tests.redis_server.served import STEPS_MAX, cell_of
from tests.redis_server.witness import Reader

from fastpaxos_live.config.logins import configured_login
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request

OK = b"+OK\r\n"


def words(line: str) -> list[bytes]:
    """Return the arguments of a line; "" is an empty one, and ␣ a space within one."""
    return [word.replace("␣", " ").replace('""', "").encode() for word in line.split()]


def is_whole(data: bytes) -> bool:
    try:
        Reader(data).next()
    except (ValueError, AssertionError):
        return False
    return True


class Guarded(Cell):
    """Replicas with the commands that Python answers. They take `requirepass` and `sentinel_public`."""

    def __init__(self, core: str, password: bytes | None = None, is_public: bool = False, **settings: int) -> None:
        level = settings["level_stored"] = settings.get("level_max", LEVEL_MAX)
        super().__init__(core, login=configured_login(password), **settings)
        self.services = Services(self, replace(cell_of(len(self.ids)), password=password, sentinel_public=is_public))
        self.serving = self.master()
        self.until(lambda: all(self[id].levels().current == level for id in self.ids))

    def step(self, us: int = 1000) -> None:
        super().step(us)
        self.services.step()
        for id in set(self.ids) - self.down:
            while self.services.answer(id):
                pass

    def until(self, condition: Callable[[], object]) -> None:
        for _ in range(STEPS_MAX):
            if condition():
                return
            self.step()
        raise AssertionError("waited in vain")

    def place(self, where: str) -> int:
        """Return the "master", or a "follower"."""
        return self.serving if where == "master" else min(set(self.ids) - self.down - {self.serving})

    def fail_over(self) -> None:
        self.down.add(self.serving)
        self.serving = self.master()
        self.until(lambda: self[self.place("follower")].status()["master"] == self.serving)

    def settle(self) -> None:
        """Wait until all running replicas have applied the same."""
        self.until(lambda: len({self[id].glance().applied for id in self.ids if id not in self.down}) == 1)

    def connect(self, id: int, *lines: str) -> Connection:
        """Open a connection, and send requests that must be answered with OK."""
        connection = Connection(self, id, self.services.open(id))
        connection.must(*lines)
        return connection


class Connection:
    """A client of one replica."""

    def __init__(self, cell: Guarded, id: int, conn: int) -> None:
        self.cell, self.id, self.conn = cell, id, conn
        self._input = b""

    def send(self, *lines: str) -> None:
        self.cell[self.id].feed_client(self.conn, b"".join(request(*words(line)) for line in lines))

    def reply(self) -> bytes:
        """Return the next reply; nothing if the connection has ended."""

        def has_reply() -> bool:
            self._input += self.cell[self.id].drain_client(self.conn)
            return is_whole(self._input) or self.is_closed()

        self.cell.until(has_reply)
        reply = Reader(self._input).raw() if self._input else b""
        self._input = self._input[len(reply) :]
        return reply

    def ask(self, line: str) -> bytes:
        self.send(line)
        return self.reply()

    def must(self, *lines: str) -> None:
        assert [self.ask(line) for line in lines] == [OK] * len(lines)

    def is_closed(self) -> bool:
        return self.cell[self.id].is_closing(self.conn)

    def close(self) -> None:
        self.cell.services.close(self.id, self.conn)
