"""REPLCONF and SYNC, as far as `redis-cli --rdb` needs them: a dump, but no stream of writes after it.

The size of the dump is not known in advance, so a random mark ends it, as in a diskless transfer of Redis. A failure on
the way can only be told by closing the connection.
"""

from contextlib import suppress

from ...host.context import Context
from ...host.pushes.hub import Hub
from ...host.runtime import Cancelled, sleep
from ...host.saving import Saving
from ...spec.pushes import MARK_LISTENS
from ..arguments import SYNTAX, c_text
from ..clients import Clients
from ..peers import ASK_CURRENT, CURRENT, ROUND, Answer, Peers, Unreachable
from ..reply import LATER, OK, CommandError, Encoded
from ..request import Request
from ..system import System
from ..users.gate import Gate, may_copy
from .saving import await_snapshot

EOF = (b"capa", b"eof")
ONLY_DUMP = (b"rdb-only", b"1")
ONLY_FUNCTIONS = (b"rdb-filter-only", b"functions")
IGNORED = (b"capa", b"listening-port", b"ip-address", b"version")
NO_STREAM = "ERR a cell sends a dump to `redis-cli --rdb` of 6.2 or later, but no stream of writes to a replica"
CATCH_UP_S = 10.0  # for an election, and again for a replica that lags
ANSWER_S = 1.0  # of the master
ASK_S = 0.005  # between two questions to it
CLIENT_GONE = "the client is gone"


class _Transfer:
    """Implements `DumpSink` for the connection of one request."""

    def __init__(self, host: Context, clients: Clients, hub: Hub, request: Request, mark: bytes) -> None:
        self.instance = 0  # of the snapshot
        self.has_ended = False
        self._host = host
        self._clients = clients
        self._outlets = hub.outlets
        self._request = request
        self._client = request.client
        self._mark = mark
        self._sent_bytes = 0

    def is_open(self) -> bool:
        return self._client.is_open

    def send(self, data: bytes) -> None:
        if not self._sent_bytes:  # the reply begins only now, so that an early failure can be the reply
            listener = self._outlets.of(self._client.conn, self._client.resp)
            self._outlets.mark(listener, MARK_LISTENS, True)  # a pause of the transfer is no idleness of the client
            self._request.answer(Encoded(b"$EOF:%b\r\n" % self._mark))
        self._outlets.push(self._client.conn, data, limited=False)
        self._sent_bytes += len(data)

    def waiting_bytes(self) -> int:
        with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
            return self._outlets.waiting_bytes(self._client.conn)
        return 0

    def end(self, failure: str) -> None:
        client = self._client
        self.has_ended = True
        if not failure and client.is_open:
            self.send(self._mark)
            self._host.log.info(
                "sent a dump", client=client.address, user=client.user, instance=self.instance, size=self._sent_bytes
            )
            return
        self._host.log.warning("no dump was sent", client=client.address, reason=failure or CLIENT_GONE)
        if not self._sent_bytes:
            self._request.answer(CommandError(f"ERR no dump was sent: {failure}"))
        elif client.is_open:
            self._clients.cut(client)
            self._host.touch()


class SyncCommands:
    """The commands that send a dump.rdb, to one client at a time."""

    def __init__(
        self, host: Context, system: System, clients: Clients, hub: Hub, gate: Gate, saving: Saving, peers: Peers
    ) -> None:
        self._host = host
        self._system = system
        self._clients = clients
        self._hub = hub
        self._gate = gate
        self._saving = saving
        self._transfer: _Transfer | None = None  # the last one
        self._peers = peers
        peers.serve(ASK_CURRENT, self._tell_current)

    def replconf(self, request: Request) -> object:
        args = request.args
        if len(args) % 2 == 0:
            raise CommandError(SYNTAX)
        for option in zip(map(bytes.lower, args[1::2]), map(bytes.lower, args[2::2]), strict=True):
            if option in (EOF, ONLY_DUMP, ONLY_FUNCTIONS):
                request.client.sync_options |= {option}
            elif option == (b"rdb-only", b"0"):
                request.client.sync_options -= {ONLY_DUMP}
            elif option[0] == b"ack":
                return Encoded()  # as in Redis, there is no reply
            elif option[0] not in IGNORED:
                raise CommandError(f"ERR Unrecognized REPLCONF option: {c_text(b' '.join(option)[:128])}")
        return OK

    async def sync(self, request: Request) -> object:
        client = request.client
        if not {EOF, ONLY_DUMP} <= client.sync_options:
            raise CommandError(NO_STREAM)
        grant = self._gate.users().grant_of(client.login)
        if grant is None or not may_copy(grant, [[b"DUMP", b"any"], [b"FUNCTION", b"DUMP"]]):
            raise CommandError(
                "NOPERM a dump has all keys and libraries, so it needs the rights %R~* +dump +function|dump"
            )
        if self._transfer is not None and not self._transfer.has_ended:
            raise CommandError("ERR this replica is sending a dump already: try again later")
        mark = self._system.random_hex(40).encode()
        transfer = self._transfer = _Transfer(self._host, self._clients, self._hub, request, mark)
        try:
            failure = await self._take_snapshot(request)
        except Cancelled:
            failure = CLIENT_GONE
        if failure:
            transfer.end(failure)
        else:
            transfer.instance = self._saving.instance
            self._system.send_dump(transfer.instance, ONLY_FUNCTIONS not in client.sync_options, transfer)
        return LATER

    async def _take_snapshot(self, request: Request) -> str:
        # Waits for a snapshot with all that was acknowledged before the request. Returns why there is none, or "".
        replica = self._host.replica
        if (wanted := await self._current_instance()) is None:
            return "this replica hears no master, so it may lack writes"
        if not await request.until(lambda: replica.status()["instance_applied"] >= wanted, CATCH_UP_S):
            return "this replica lags: ask the master"
        while self._saving.instance < wanted:  # a snapshot that is under way may have begun too early
            if failure := await await_snapshot(self._saving):
                return f"no snapshot was taken: {failure}"
        return ""

    async def _current_instance(self) -> int | None:
        # Returns an instance up to which all acknowledged writes lie, by the word of a confirmed master.
        host, master, round = self._host, 0, 0
        deadline = host.now() + CATCH_UP_S
        while host.now() < deadline:
            status, answer = host.replica.status(), None
            master, round = status["master"], round * (status["master"] == master)  # a round belongs to one master
            if status["serving"]:
                answer = self._tell_current(round)
            elif master:
                with suppress(Unreachable):
                    answer = await self._peers.ask(master, ASK_CURRENT, round, ANSWER_S)
            if answer is not None and answer.kind == CURRENT:
                return answer.number
            round = answer.number if answer is not None else 0
            await sleep(ASK_S)
        return None

    def _tell_current(self, round: int) -> Answer:
        replica = self._host.replica
        if round and replica.is_confirmed(round):
            return Answer(CURRENT, replica.status()["instance_applied"])
        upcoming = replica.confirm()
        self._host.touch()
        return Answer(ROUND, min(round or upcoming, upcoming))  # a higher one is that of an earlier process
