"""What a capture asks a live server besides MONITOR: its counters, and the sizes of a few keys.

It reads no value, and leaves idle times as they are. No message quotes a reply, since an error may name a key.
"""

import re
import socket
import time
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from fastpaxos_live.testing import request

from ..load import real

ASKED_MAX = 1000  # keys
ASKING_S = 5.0  # after which no further key is asked for
REPLY_S = 10.0
CHANNELS = -1  # in place of a database: the key is a channel, whose length is the number of its subscribers
KEY_BYTES = 56  # of MEMORY USAGE that are neither the key nor its contents, about
_LENGTHS = {"string": b"STRLEN", "hash": b"HLEN", "list": b"LLEN", "set": b"SCARD", "zset": b"ZCARD", "stream": b"XLEN"}
# What an element takes besides its bytes, by the encoding of its collection. The others are compact.
_OVERHEADS = {"hashtable": 40, "skiplist": 90}
_COMPACT_BYTES = 3
_CELL_BYTES = 8


class Stored(NamedTuple):
    """A key, as the server describes it."""

    type: str  # "none" if it does not exist
    bytes: int = 0  # of its contents, with their overhead
    length: int | None = None  # None: it could not be asked for without touching the key
    overhead: int = 0  # of each element


Ask = Callable[[Sequence[tuple[int, str]]], list[Stored]]  # keys, each after its database


class Asking:
    """A connection for questions. It asks for each key once, and for nothing once it has failed.

    A refusal is an entry in the server's ACL LOG, and may raise an alarm. So a refused command is not sent again.
    """

    def __init__(self, sock: socket.socket, refused: Collection[bytes] = ()) -> None:
        """`refused` has the commands that the server has refused on an earlier connection."""
        sock.settimeout(REPLY_S)
        self.has_failed = False
        self.refused = {*refused}
        self._sock = sock
        self._replies = sock.makefile("rb")
        self._may_measure: bool | None = None  # lengths, which are accesses unless the server is told otherwise
        self._is_known = self._is_cell = self._counts_uses = False
        self._database = 0
        self._found: dict[tuple[int, str], Stored] = {}
        self._deadline_s = 0.0

    def close(self) -> None:
        """Let go of the socket, which stays open."""
        self._replies.close()

    def _call(self, *words: bytes) -> bytes | None:
        # Returns None for a refusal, and b"" for nil.
        try:
            self._sock.sendall(request(*words))
            line = self._replies.readline(1000)
            if line == b"*2\r\n":  # a channel, and its subscribers
                self._replies.read(int(self._replies.readline(20)[1:]) + 2)
                line = self._replies.readline(1000)
            if size := re.fullmatch(rb"\$(\d{1,6})\r\n", line):
                return self._replies.read(int(size[1]) + 2)[:-2]
        except OSError, ValueError:
            line = b""
        self.has_failed |= not line.endswith(b"\n") or line[:1] not in b"+-:$"
        return None if self.has_failed or line[:1] == b"-" else b"" if line[:1] == b"$" else line[1:].strip()

    def _about(self, *words: bytes) -> bytes | None:
        if words[0] in self.refused or (reply := self._call(*words)) is None:
            self.refused.add(words[0])
            return None
        return reply

    def info(self, *sections: bytes) -> str:
        """Return the text of INFO; "" if it is refused."""
        text = "" if self.has_failed else (self._about(b"INFO", *sections) or b"").decode("latin-1")
        self._is_known |= bool(text)
        self._is_cell |= real.is_cell(real.parsed(text))
        self._counts_uses |= re.search(r"^maxmemory_policy:\w+-l[rf]u", text, re.M) is not None
        return text

    def keys(self, asked: Sequence[tuple[int, str]]) -> list[Stored]:
        """Describe as many of these keys as the server and the bounds allow, from the first one on."""
        if self._may_measure is None and not self.has_failed:
            self._deadline_s = time.monotonic() + ASKING_S
            is_heeded = self._is_known and not (self._is_cell and self._counts_uses)  # a cell says OK in vain
            self._may_measure = is_heeded and self._call(b"CLIENT", b"NO-TOUCH", b"ON") == b"OK"
        found = []
        for database, key in asked:
            if (database, key) not in self._found:
                if self.has_failed or len(self._found) >= ASKED_MAX or time.monotonic() > self._deadline_s:
                    break
                if (one := self._key(database, key.encode("latin-1"))) is None:
                    self.has_failed = True
                    break
                self._found[database, key] = one
            found.append(self._found[database, key])
        return found

    def _key(self, database: int, key: bytes) -> Stored | None:
        if database == CHANNELS:  # no server tells which patterns match, so any of them stands for one subscriber
            count = _number(self._about(b"PUBSUB", b"NUMSUB", key))
            patterns = 0 if count != 0 else _number(self._about(b"PUBSUB", b"NUMPAT")) or 0
            return Stored("channel", length=None if count is None else count or min(1, patterns))
        if database != self._database and self._call(b"SELECT", b"%d" % database) is None:
            return None
        self._database = database
        if (kind := self._call(b"TYPE", key)) is None:
            return None
        if (name := kind.decode("latin-1")) not in _LENGTHS:
            return Stored("none")
        length = _number(self._about(_LENGTHS[name], key)) if self._may_measure else None
        if name == "string" and length is not None:
            return Stored(name, length, length)
        if name == "stream":  # for its memory, Redis walks through all consumers
            return Stored("none") if length == 0 else Stored(name, 0, length)
        if (usage := self._about(b"MEMORY", b"USAGE", key)) is None and length is None:
            return None
        if usage == b"" or length == 0:  # it has gone meanwhile
            return Stored("none")
        overhead = _CELL_BYTES
        if not self._is_cell and name != "string":
            encoding = (self._about(b"OBJECT", b"ENCODING", key) or b"").decode("latin-1")
            overhead = _OVERHEADS.get(encoding, _COMPACT_BYTES)
        return Stored(name, max(0, (_number(usage) or 0) - len(key) - KEY_BYTES), length, overhead)


def _number(reply: bytes | None) -> int | None:
    return int(reply) if reply and reply.isdigit() and len(reply) < 19 else None
