"""The Unix socket for clients on the replica's machine."""

import errno
import os
import socket
import stat
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import quote

from .sockets import BACKLOG, error_text

PATH_BYTES_MAX = 107  # of Linux


class UnixSocket:
    """A listening socket, and its file."""

    def __init__(self, path: str, mode: int, data: Path | None = None) -> None:
        """Listen. `data` is the directory of a replica. Raises OSError, whose text names the path."""
        self.path = path
        self.address = quote(os.fsencode(path)), 0  # of each client, as in Redis; a space would break CLIENT LIST
        try:
            _check(path, data)
            _remove_stale(path)
            with ExitStack() as undo:
                self.sock = undo.enter_context(socket.socket(socket.AF_UNIX))
                self.sock.bind(path)
                self._file = os.lstat(path)
                undo.callback(self.remove)
                os.chmod(path, mode)  # nobody can connect before `listen`
                self.sock.listen(BACKLOG)
                self.sock.setblocking(False)
                undo.pop_all()
        except OSError as error:
            reason = "its directory is missing" if error.errno == errno.ENOENT else error_text(error)
            raise OSError(error.errno, f"can't listen on the unixsocket {path}: {reason}") from None

    def remove(self) -> None:
        """Remove the file, unless another one has taken its place."""
        with suppress(OSError):
            if os.path.samestat(os.lstat(self.path), self._file):
                os.unlink(self.path)


def _check(path: str, data: Path | None) -> None:
    if len(os.fsencode(path)) > PATH_BYTES_MAX:
        raise OSError(f"the path of a socket has at most {PATH_BYTES_MAX} bytes")
    if data and Path(os.path.realpath(path)).is_relative_to(os.path.realpath(data)):  # `restore` would refuse it
        raise OSError("the data directory is only for the replica's data")


def _remove_stale(path: str) -> None:
    # A process that was killed leaves its socket behind, and that refuses connections.
    if not os.path.lexists(path):
        return
    if not stat.S_ISSOCK(os.lstat(path).st_mode):
        raise OSError("it exists, and is no socket")
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            with suppress(BlockingIOError):  # its queue is full
                probe.connect(path)
        except ConnectionRefusedError:
            os.unlink(path)
            return
    raise OSError("another process listens there; replicas that share a machine need {name} or {port} in the path")
