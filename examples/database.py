"""A replicated SQLite of three processes, on the embedded log. Each keeps its own database file.

    .venv/bin/python examples/database.py a        # and b, and c

Type lines into any of them: `add KEY VALUE`, `put KEY VALUE`, `delete KEY`, `get KEY`, `count`, or `status`.
"""

import argparse
import json
import logging
import shutil
import signal
import sqlite3
import sys
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import closing
from pathlib import Path
from threading import Thread
from typing import Any, BinaryIO

from fastpaxos_live import embed

NAMES = ("a", "b", "c")
CELL = 0x5117E
PATIENCE_S = 5  # for a majority
PART_BYTES = 1 << 20

SCHEMA = "CREATE TABLE IF NOT EXISTS notes (key TEXT PRIMARY KEY, value TEXT NOT NULL)"
# Each member executes these, so they use no clock and nothing random: pass such things as parameters. None may end the
# transaction of its batch, as OR ROLLBACK would. Never change or remove one that the log may still have.
WRITES = {
    "add": "INSERT INTO notes VALUES (?, ?)",
    "put": "INSERT INTO notes VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value",
    "delete": "DELETE FROM notes WHERE key = ? RETURNING value",
}
READS = {"get": "SELECT value FROM notes WHERE key = ?", "count": "SELECT count(*) FROM notes"}

type Reply = list[Any] | sqlite3.IntegrityError


class Database:
    """One member. Only the thread of `log.run` writes to the file: each batch in one transaction, with its position."""

    def __init__(self, members: Mapping[str, str], me: str, folder: Path, **options: Any) -> None:
        """Open the files in `folder`. `options` are those of `Log`."""
        folder.mkdir(parents=True, exist_ok=True)
        self.path = folder.absolute() / f"{me}.db"
        self.db = sqlite3.connect(self.path, autocommit=True, check_same_thread=False)
        self.db.executescript(f"""
            PRAGMA journal_mode = WAL;
            PRAGMA synchronous = FULL;
            PRAGMA journal_size_limit = {64 << 20};
            CREATE TABLE IF NOT EXISTS log AS SELECT x'' AS position;
            {SCHEMA}""")
        self.log = embed.Log(
            members, me, folder / me, on_batch=self.apply, on_sync=self.position, on_save=self.save,
            on_snapshot=self.load, cell=CELL, **options,
        )  # fmt: skip

    def write(self, name: str, *parameters: str) -> Future[Reply]:
        """Have all members execute one of WRITES. The result is its rows, or the constraint that it violates.

        Raises ValueError for a request that would make `apply` fail, and so stop all members.
        """
        if name not in WRITES or len(parameters) != WRITES[name].count("?"):
            raise ValueError(f"there is no write {name!r} with {len(parameters)} parameters")
        return self.log.execute(json.dumps([name, *map(str, parameters)], ensure_ascii=False).encode())

    def read(self, sql: str, *parameters: str) -> list[Any]:
        """Return the rows of a query, with the effect of all writes that have ended at any member."""
        self.log.barrier().result(PATIENCE_S)
        with closing(self.reader()) as reader:
            return reader.execute(sql, parameters).fetchall()

    def reader(self) -> sqlite3.Connection:
        """Return a new connection that can't write. It sees whole batches, and does not hold them up."""
        return sqlite3.connect(f"{self.path.as_uri()}?mode=ro", uri=True, autocommit=True, check_same_thread=False)

    def apply(self, values: Sequence[tuple[int, bytes]]) -> list[Reply]:
        """Execute a batch. Any other error, as of a full disk, ends this member, which would else lack a row."""
        replies: list[Reply] = []
        self.db.execute("BEGIN IMMEDIATE")
        for _, value in values:
            name, *parameters = json.loads(value)
            try:
                replies.append(self.db.execute(WRITES[name], parameters).fetchall())
            except sqlite3.IntegrityError as error:  # the same at all members, and the statement has had no effect
                replies.append(error.with_traceback(None))
        self.db.execute("UPDATE log SET position = ?", [self.log.position()])
        self.db.execute("COMMIT")
        return replies

    def position(self) -> bytes:
        """Return the position of the file, once it is durable: a kill may have come between a commit and its sync."""
        self.db.execute("PRAGMA wal_checkpoint(PASSIVE)")
        return bytes(self.db.execute("SELECT position FROM log").fetchone()[0])

    def save(self) -> Generator[bytes]:
        """Yield a copy of the file for a peer. After the first `yield`, this runs in another thread beside `apply`."""
        copy = self.path.with_suffix(".saving")
        with closing(self.reader()) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT position FROM log").fetchall()  # from now on it sees this state
            yield b""
            copy.unlink(missing_ok=True)
            with closing(sqlite3.connect(copy)) as target:
                target.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")
                reader.backup(target)
        with copy.open("rb") as file:
            copy.unlink()
            yield from iter(lambda: file.read(PART_BYTES), b"")

    def load(self, instance: int, data: BinaryIO) -> None:
        """Replace all tables, and so the position, by those of a peer's copy, in one transaction."""
        copy = self.path.with_suffix(".loading")
        with copy.open("wb") as file:
            shutil.copyfileobj(data, file, PART_BYTES)
        with closing(sqlite3.connect(f"{copy.as_uri()}?immutable=1", uri=True)) as source:
            source.backup(self.db)
        copy.unlink()
        self.db.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def run(self) -> None:
        """Be a member until `log.stop`. A batch that has failed is rolled back."""
        with closing(self.db):
            self.log.run()


def answer(database: Database, words: list[str]) -> object:
    """Return the reply to a line."""
    try:
        match words:
            case ["status"]:
                return database.log.status()
            case [name, *parameters] if name in READS:
                return database.read(READS[name], *parameters)
            case _:
                reply = database.write(*words).result(PATIENCE_S)
                return f"error: {reply}" if isinstance(reply, Exception) else reply or "ok"
    except (ValueError, sqlite3.Error) as error:
        return f"error: {error}"
    except TimeoutError, embed.Busy, embed.Ended, embed.Skipped:
        return "error: the outcome is unknown"


def converse(database: Database) -> None:
    """Answer the lines of the standard input."""
    for line in open(0, "rb", buffering=0, closefd=False):  # a buffer's lock would hold up the exit
        if words := line.decode(errors="replace").strip().split(maxsplit=2):
            print(answer(database, words), flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="One of the three members of a replicated SQLite.")
    parser.add_argument("name", choices=NAMES)
    parser.add_argument("--data", type=Path, default=Path("database-data"), help="the folder of the members' files")
    parser.add_argument("--port", type=int, default=7321, help="that of member a; b and c have the next ones")
    given = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        addresses = {name: f"127.0.0.1:{given.port + number}" for number, name in enumerate(NAMES)}
        member = Database(addresses, given.name, given.data, new="auto")
        for number in signal.SIGINT, signal.SIGTERM:
            signal.signal(number, lambda *_: member.log.stop())
        Thread(target=converse, args=[member], daemon=True).start()
        member.run()
    except (OSError, ValueError, sqlite3.Error, embed.DataDirError, embed.LostState, embed.Fatal) as error:
        sys.exit(f"error: {error}")
