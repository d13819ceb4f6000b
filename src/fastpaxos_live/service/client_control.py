"""CLIENT KILL ID and CLIENT UNBLOCK, for a connection of this replica or of another one."""

from contextlib import suppress
from functools import partial

from ..interfaces import ReplicaDriver
from ..spec.errors import ERR_IN_DOUBT, ERR_TRY_AGAIN
from ..spec.types.blocking import UNBLOCK_ERROR, UNBLOCK_TIMEOUT
from .cell import Cell
from .clients import ID_STEP, Clients
from .peers import DONE, KILL, NOT_DONE, Answer, Peers, Unreachable
from .reply import CommandError

PATIENCE_S = 3.0  # for the answer of a peer: longer than a long step of the master


class ClientControl:
    """Kills or unblocks the connection with a given id, wherever in the cell it is."""

    def __init__(self, replica: ReplicaDriver, cell: Cell, clients: Clients, peers: Peers) -> None:
        self._replica = replica
        self._cell = cell
        self._clients = clients
        self._peers = peers
        for action in KILL, UNBLOCK_TIMEOUT, UNBLOCK_ERROR:
            peers.serve(action, partial(self._respond, action))

    def is_elsewhere(self, id: int) -> bool:
        """Return whether the connection with this id is at a peer."""
        owner = id % ID_STEP
        return id > 0 and owner != self._cell.me.id and self._cell.config.by_id(owner) is not None

    async def apply(self, action: int, id: int) -> bool:
        """Do KILL, UNBLOCK_TIMEOUT or UNBLOCK_ERROR to a connection; return whether that had an effect.

        Raises CommandError if the peer that has the connection can't be asked.
        """
        if not self.is_elsewhere(id):
            return self._apply_here(action, id)
        name = self._cell.config.name_of(id % ID_STEP)
        try:
            answer = await self._peers.ask(id % ID_STEP, action, id, PATIENCE_S)
        except Unreachable:
            reason = f"that id is one of {name}, which can't be reached"
            raise CommandError.of(ERR_TRY_AGAIN % reason.encode()) from None
        if answer is None:
            raise CommandError.of(ERR_IN_DOUBT % f"{name} does not answer".encode())
        return answer.kind == DONE

    def _respond(self, action: int, id: int) -> Answer:
        return Answer(DONE if self._apply_here(action, id) else NOT_DONE, id)

    def _apply_here(self, action: int, id: int) -> bool:
        if (client := self._clients.by_id.get(id)) is None:
            return False
        if action == KILL:
            self._clients.cut(client)
            return True
        with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
            return bool(self._replica.unblock_client(client.conn, action))
        return False
