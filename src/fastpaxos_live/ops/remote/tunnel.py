"""Reaches a cell through one forwarded port, as of `ssh -L` or `kubectl port-forward`.

Tools connect to the addresses that the members list. If the replica at the given address can't be reached at its own,
or no other port can, the tool runs outside the cell's network. That replica then relays its connections
(service/commands/tunnel.py).
"""

import asyncio
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager, suppress
from errno import EHOSTUNREACH

from ...client.login import Login, detours
from ...codec.refusals import says
from ...codec.reply import UNKNOWN_COMMAND, WRONG_PASSWORD, array, bulk
from ...spec.errors import ERR_NO_MEMBER, ERR_NO_ROUTE
from ...spec.limits import CALL_BYTES_MAX
from ...text import Address, InputError, escape, parse_address
from .. import feedback
from .query import TIMEOUT_S, Asker, Info, Member, members_of, observers

PART_BYTES = CALL_BYTES_MAX - 64  # leaves room for the other words of the request
OPEN_S = 10.0

_Test = Callable[[Member, Info], bool]  # of a given replica and its INFO: whether the tool is outside its network
_Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class _Refused(Exception):
    """The replica has replied with an error."""


@contextmanager
def through(addresses: str) -> Iterator[None]:
    """Let all connections of this process use tunnels at these client addresses, once that proves necessary."""
    with suppress(InputError):  # the command explains its own arguments, which may also be URLs or files
        login = Login.of_environment()
        gateways = Gateways(login.addresses(addresses), login)
        detours.append(gateways.connect)
        observers.append(gateways.note)
    try:
        yield
    finally:
        detours.clear()
        observers.clear()


class Gateways:
    """The addresses that the user has given."""

    def __init__(self, given: list[Address], login: Login) -> None:
        self._given = given
        self._login = login
        self._lock = threading.RLock()
        self._answers: dict[Address, Info] = {}  # the first INFO from each given address
        self._tested: set[tuple[Address, _Test]] = set()
        self._forwarded: dict[Address, Address] = {}  # the given address by the listed one, once the tool is outside
        self._has_warned = False

    def note(self, address: Address, info: Info) -> None:
        """Take an answer that the tool has got anyway."""
        if address in self._given and "members" in info:
            self._answers.setdefault(address, info)

    def connect(self, address: Address, directly: Callable[[], socket.socket]) -> socket.socket:
        """Return a connection to an address, without TLS. Raises OSError."""
        if address in self._given:
            return directly()
        if not self._is_outside(self._is_elsewhere):
            try:
                return directly()
            except OSError:
                self._ask_given()
                if not self._is_outside(self._is_elsewhere) and not self._is_outside(self._is_only_port):
                    raise
        return self._indirectly(address) or directly()

    def _ask_given(self) -> None:
        with self._lock, closing(Asker(login=self._login)) as asker:
            for given in self._given:
                if not self._answers:
                    asker.ask(given)

    def _is_outside(self, test: _Test) -> bool:
        with self._lock:
            for given, info in [*self._answers.items()]:
                if not self._forwarded and (given, test) not in self._tested:
                    self._tested.add((given, test))  # first, since the test may connect, too
                    own = next((member for member in members_of(info) if member.name == info["replica"]), None)
                    if own and test(own, info):
                        self._forwarded[own.client] = given
            return bool(self._forwarded)

    def _is_elsewhere(self, own: Member, info: Info) -> bool:
        # Whether nobody, or a process of another cell, has the replica's own address here.
        if own.client in self._given:
            return False
        if not _accepts(own.client):
            return True
        with closing(Asker(login=self._login)) as asker:
            there = asker.ask(own.client)
            return there["cell_id"] != info["cell_id"] if there else bool(asker.refusals())

    def _is_only_port(self, own: Member, info: Info) -> bool:
        # A forward may keep the number of its port. If any other port answers, a silent member counts as down.
        others = (member.client for member in members_of(info) if member != own and member.client not in self._given)
        return not any(map(_accepts, (parse_address(own.admin), *others)))

    def _indirectly(self, address: Address) -> socket.socket | None:
        for gateway in dict.fromkeys([*self._forwarded.values(), *self._answers, *self._given]):
            try:
                return _tunnel(gateway, address, self._login)
            except OSError:
                continue
            except _Refused as refusal:
                reason = str(refusal)
            if says(reason, ERR_NO_ROUTE):
                raise OSError(EHOSTUNREACH, reason)
            if not says(reason, ERR_NO_MEMBER):
                self._warn(gateway, "its release has none" if UNKNOWN_COMMAND in reason else reason)
                given = self._forwarded.get(address)
                return socket.create_connection(given, TIMEOUT_S) if given else None
        return None

    def _warn(self, gateway: Address, reason: str) -> None:
        with self._lock:
            if not self._has_warned:
                self._has_warned = True
                feedback.warn(
                    f"only the member {next(iter(self._forwarded))} can be reached from here, at one port, so "
                    f"the others may just seem down. {gateway} gives no tunnel to them: {reason}"
                )


def _accepts(address: Address) -> bool:
    with suppress(OSError), socket.create_connection(address, TIMEOUT_S):
        return True
    return False


def _tunnel(gateway: Address, address: Address, login: Login) -> socket.socket:
    # Returns one of a pair of sockets, so that redis-py, HTTP and TLS work as ever. A thread serves the other one.
    opened: Future[socket.socket] = Future()

    async def run() -> None:
        try:
            async with asyncio.timeout(OPEN_S):
                remote = await _open(gateway, address, login)
            near, far = socket.socketpair()
            local = await asyncio.open_connection(sock=far)
        except Exception as error:
            return opened.set_exception(error)
        opened.set_result(near)
        await _relay(local, remote)

    threading.Thread(target=lambda: asyncio.run(run()), name="tunnel", daemon=True).start()
    return opened.result()


async def _open(gateway: Address, address: Address, login: Login) -> _Stream:
    reader, writer = await asyncio.open_connection(*gateway, ssl=login.trust.context if login.trust else None)
    password = login.present_password
    logins = [] if password is None else [[b"AUTH", login.user.encode(), password]]
    try:
        for words in *logins, [b"FPL.TUNNEL", b"OPEN", str(address).encode()]:
            writer.write(array([*map(bulk, words)]))
            if (reply := await reader.readline()).startswith(b"-"):
                raise _Refused(escape(reply.partition(b" ")[2].strip()))
            if not reply.startswith(b"+"):
                raise ConnectionResetError
    except BaseException as error:
        writer.transport.abort()
        if WRONG_PASSWORD in str(error) and login.renew(password):
            return await _open(gateway, address, login)
        raise
    return reader, writer


async def _relay(local: _Stream, remote: _Stream) -> None:
    async def send() -> None:
        with suppress(OSError):
            while part := await local[0].read(PART_BYTES):
                remote[1].write(array([*map(bulk, (b"FPL.TUNNEL", b"SEND", part))]))
                await remote[1].drain()
        remote[1].transport.abort()

    sending = asyncio.create_task(send())
    with suppress(OSError, EOFError, ValueError):
        while part := await _next_push(remote[0]):
            local[1].write(part)
            await local[1].drain()
    sending.cancel()
    remote[1].transport.abort()
    local[1].close()
    with suppress(OSError):
        await local[1].wait_closed()  # until the tool has taken the rest


async def _next_push(reader: asyncio.StreamReader) -> bytes:
    # Returns nothing at the end, and after an error, which means that a part was not passed on.
    while (line := await reader.readline()) == b"+OK\r\n":
        pass
    if line != b"*1\r\n":
        return b""
    size = int((await reader.readline())[1:])
    return (await reader.readexactly(size + 2))[:-2]
