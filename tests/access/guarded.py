"""A cell of three replicas in one process, with users, and connections to it."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from tests.compat.redis_server.served import STEPS_MAX, cell_of
from tests.compat.redis_server.witness import Reader
from tests.kit.cells import Cell

from fastpaxos_live.config.logins import configured_login
from fastpaxos_live.server.access.changes import UserChanges
from fastpaxos_live.server.commands.dispatch import Commands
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


@dataclass(eq=False)
class Timer:
    """Can be cancelled, as one of the event loop can: the end of a connection cancels what it waits for."""

    at: int
    then: Callable[[], None]

    def cancel(self) -> None:
        self.then = lambda: None


class Guarded(Cell):
    """Replicas with the commands that Python answers. `password` is their `requirepass`."""

    def __init__(self, core: str, password: bytes | None = None, level: int = LEVEL_MAX, **settings: int) -> None:
        settings |= {"level_stored": level} if level > 1 else {}
        super().__init__(core, login=configured_login(password), **settings)
        self._timers: list[Timer] = []
        self._conns = 0
        config = replace(cell_of(len(self.ids)), password=password)
        self.commands = {id: Commands(self[id], config, f"r{id}", lambda: None, self._later) for id in self.ids}
        for id, commands in self.commands.items():
            commands.context.user_changes = UserChanges(commands.context.gate, partial(self._own, id), self._later)
        self.serving = self.master()
        self.until(lambda: all(self[id].levels().current == level for id in self.ids))

    def _later(self, seconds: float, then: Callable[[], None]) -> Timer:
        self._timers.append(timer := Timer(self.now + int(seconds * 1_000_000), then))
        return timer

    def _own(self, id: int, login: int, data: bytes, then: Callable[[bytes], None]) -> None:
        own = self.connect(id)
        self.commands[id].own_newest(login)
        self[id].feed_client(own.conn, data)

        def poll() -> None:
            if (reply := self[id].drain_client(own.conn)) or own.is_closed():
                own.close()
                then(reply)
            else:
                self._later(0, poll)

        self._later(0, poll)

    def step(self, us: int = 1000) -> None:
        super().step(us)
        for timer in [timer for timer in self._timers if timer.at <= self.now]:
            self._timers.remove(timer)
            timer.then()
        for id in set(self.ids) - self.down:
            while calls := self[id].drain_calls():
                for conn, args in calls:
                    if (reply := self.commands[id].handle(conn, args)) is not None:
                        self[id].answer(conn, *reply)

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

    def connect(self, id: int, *lines: str) -> "Connection":
        """Open a connection, and send requests that must be answered with OK."""
        self._conns += 1
        self[id].open_client(self._conns)
        self.commands[id].on_open(self._conns, f"127.0.0.1:{50000 + self._conns}")
        connection = Connection(self, id, self._conns)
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
        self.cell[self.id].close_client(self.conn)
        self.cell.commands[self.id].on_close(self.conn)
