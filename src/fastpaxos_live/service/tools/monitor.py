"""MONITOR: a line for each request, pushed to the connections that have asked for it."""

from collections.abc import Callable
from functools import lru_cache

from .requests import FLAGS, redacted

LINE_BYTES_MAX = 64 << 10  # of a request's arguments in its line: escaping megabytes would hold up the replica
QUEUED_BYTES_MAX = 16 << 20  # of the lines that wait for an EXEC; further ones are shown when they are queued
ARGUMENT_BYTES = 3  # that an argument takes besides its own

_HIDDEN = frozenset(name for name, flags in FLAGS.items() if "admin" in flags)
_NAMED = {ord(char): f"\\{name}" for char, name in zip('\\"\n\r\t\a\b', '\\"nrtab', strict=True)}
_ESCAPES = [_NAMED.get(byte, chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in range(256)]
_MASK = bytes(0x80 * (len(escape) > 1) for escape in _ESCAPES)  # after it, a text that needs no escape is ASCII


def quoted(args: list[bytes]) -> bytes:
    """Return a request as Redis shows it: each argument in quotes, and in printable ASCII."""
    whole = b"".join(args)
    if len(whole) + ARGUMENT_BYTES * len(args) <= LINE_BYTES_MAX and whole.translate(_MASK).isascii():
        return b'"%b"' % b'" "'.join(args)
    words = []
    left = LINE_BYTES_MAX
    for at, arg in enumerate(args):
        if left <= 0:
            words.append(b"... (%d more arguments)" % (len(args) - at))
            break
        word = arg[:left]
        if not word.translate(_MASK).isascii():
            word = word.decode("latin-1").translate(_ESCAPES).encode()
        words.append(word if len(arg) <= left else b"%b... (%d more bytes)" % (word, len(arg) - left))
        left -= len(arg) + ARGUMENT_BYTES
    return b'"%b"' % b'" "'.join(words)


@lru_cache(1024)
def _origin(source: str, database: int) -> bytes:
    if source.startswith("/"):
        source = f"unix:{source.removesuffix(':0')}"
    return b"[%d %b] " % (database, source.encode())


class Monitors:
    """The monitoring connections of one replica."""

    def __init__(self, push: Callable[[int, bytes], object], wall_ns: Callable[[], int]) -> None:
        """`push` sends bytes to a connection."""
        self._push = push
        self._wall_ns = wall_ns
        self.conns: set[int] = set()
        self._lines: list[bytes] = []  # since the last `flush`
        self._queued: dict[int, list[bytes]] = {}  # by connection: as in Redis, a transaction is shown at its EXEC
        self._queued_bytes = 0

    def remove(self, conn: int) -> None:
        """Cease to send lines to a connection."""
        self.conns.discard(conn)
        if not self.conns:
            self._queued.clear()
            self._queued_bytes = 0

    def show(self, source: str, database: int, name: str, args: list[bytes], queued_by: int | None = None) -> None:
        """Add a line for a request of the command `name`. `queued_by` is the connection whose transaction has it."""
        if name in _HIDDEN:
            return
        line = _origin(source, database) + quoted(redacted(name, args))
        if queued_by is None or self._queued_bytes + len(line) > QUEUED_BYTES_MAX:
            self._lines.append(line)
        else:
            self._queued.setdefault(queued_by, []).append(line)
            self._queued_bytes += len(line)

    def end_transaction(self, conn: int, is_executed: bool) -> None:
        """Show or drop the lines that wait for the EXEC of a connection."""
        if lines := self._queued.pop(conn, None):
            self._queued_bytes -= sum(map(len, lines))
            if is_executed:
                self._lines += lines

    def flush(self) -> None:
        """Send the new lines to all monitors, with the present time."""
        if self._lines:
            head = b"+%d.%06d " % divmod(self._wall_ns() // 1000, 1_000_000)
            data = b"%b%b\r\n" % (head, (b"\r\n" + head).join(self._lines))
            self._lines = []
            for conn in list(self.conns):
                self._push(conn, data)
