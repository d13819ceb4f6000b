"""The state of a client's connection, apart from its bytes."""

import time
from dataclasses import dataclass, field
from typing import Protocol

MIDDLE = (
    " sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 "
    "events=r cmd="
)  # of a line: parts of Redis's that do not exist here


class Timer(Protocol):
    """A call that was planned."""

    def cancel(self) -> object: ...


@dataclass(slots=True)
class Client:
    """One connection, and its line in CLIENT LIST."""

    conn: int  # the edge's id, reused after the connection closes
    id: int  # never reused while this process runs
    address: str
    local: str  # where it is connected to
    since: float = field(default_factory=time.monotonic)
    last: str = ""  # the last command that Python answered
    name: str = ""
    lib_name: str = ""
    lib_version: str = ""
    resp: int = 2
    redirect: bool = False
    readonly: bool = False
    container: str = ""  # the container of `last`, if that is a subcommand
    sleep: Timer | None = None  # until then it waits for its reply
    muted: bool = False  # since CLIENT REPLY OFF
    ends: bool = False  # after its next reply
    head: str = ""  # parts of `line`, which seldom change
    flags: str = ""
    tail: str = ""

    def rename(self) -> None:
        """Build the parts of `line` anew. Call this when any field except `last` has changed."""
        self.head = f"id={self.id} addr={self.address} laddr={self.local} fd=-1 name={self.name} age="
        self.flags = f" flags={'r' if self.readonly else 'N'} db="
        self.tail = f" user=default redir=-1 resp={self.resp} lib-name={self.lib_name} lib-ver={self.lib_version}\n"

    def line(self, now: float, seen: tuple[str, int, int, int]) -> str:
        """Return the line of CLIENT LIST. It has all of Redis's fields, since client libraries expect them."""
        command, idle_us, database, queued = seen
        if command == self.container:
            command = self.last
        line = (
            f"{self.head}{int(now - self.since)} idle={idle_us // 1_000_000}{self.flags}{database}{MIDDLE}"
            f"{command or 'NULL'}{self.tail}"
        )
        return line if queued < 0 else _with_transaction(line, queued)


def _with_transaction(line: str, queued: int) -> str:
    # Returns the line of a client that has queued this number of commands since MULTI.
    line = line.replace(" multi=-1 ", f" multi={queued} ")
    return line.replace(" flags=N ", " flags=x ").replace(" flags=r ", " flags=xr ")
