"""The snapshots and the log of a running replica, read through its admin port (server/admin/undo.py)."""

from contextlib import closing
from http.client import HTTPException

import msgspec

from ...client.login import Login, refusal_of, status_text
from ...cores import load_core
from ...disk.tools.past import Past
from ...disk.undo import BLOCK_BYTES, Manifest
from ...text import Address
from ..errors import CommandFailed
from ..readers import AGENT

TIMEOUT_S = 10.0
BLOCKS_KEPT = 2  # a read of the log begins again at the write group that the last one has cut


class Unreadable(CommandFailed):
    """A replica does not give its files; another one may."""


def past_at(admin: Address, login: Login, timeout_s: float = TIMEOUT_S) -> Past:
    """Return the files of the replica with this admin address. Raises Unreadable, as reading them does."""
    port, core = _AdminPort(admin, login, timeout_s), load_core("cython")
    try:
        manifest = msgspec.json.decode(port.get("/undo"), type=Manifest)
    except msgspec.DecodeError as error:
        raise Unreadable(f"{admin} does not describe its files as this release does: {error}") from None
    return Past(manifest, lambda name: _File(port, name), core.Replica, core.LogMember)


class _AdminPort:
    def __init__(self, address: Address, login: Login, timeout_s: float) -> None:
        self._address, self._login, self._timeout_s = address, login, timeout_s
        self._blocks: dict[str, bytes] = {}  # by path, the oldest first

    def get(self, path: str) -> bytes:
        try:
            with closing(self._login.admin(self._address, self._timeout_s)) as connection:
                response = connection.get(path, AGENT)
                if response.status == 404:
                    raise Unreadable("its release has no `undo`: stop it, and use `fastpaxos-live replay`")
                if response.status != 200:
                    raise Unreadable(status_text(response))
                return response.read(BLOCK_BYTES)
        except (OSError, HTTPException) as error:
            reason = refusal_of(error) or getattr(error, "strerror", None) or error
            raise Unreadable(f"the admin address {self._address}: {reason}") from None

    def block(self, name: str, number: int) -> bytes:
        if (path := f"/undo/{name}/{number}") not in self._blocks:
            if len(self._blocks) == BLOCKS_KEPT:
                del self._blocks[next(iter(self._blocks))]
            self._blocks[path] = self.get(path)
        return self._blocks[path]


class _File:
    """A file that ends early if it goes meanwhile. Its checksums tell that."""

    def __init__(self, port: _AdminPort, name: str) -> None:
        self._port, self._name = port, name

    def pread(self, size: int, offset: int) -> bytes:
        parts, end = [], offset + size
        while offset < end:
            number, inside = divmod(offset, BLOCK_BYTES)
            if not (part := self._port.block(self._name, number)[inside : inside + end - offset]):
                break
            parts.append(part)
            offset += len(part)
        return b"".join(parts)

    def close(self) -> None:
        pass
