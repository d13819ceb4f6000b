"""The subcommands of CLIENT that name, list and end connections."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Any

from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver
from ...spec.errors import ERR_NOTHING_DONE
from ..arguments import SYNTAX, Args, c_text, option, parse_integer, parse_name, text
from ..client_control import ClientControl
from ..client_lines import ClientLines, fields_of
from ..client_lists import RemoteLists
from ..clients import Client, Clients
from ..peers import KILL
from ..reply import OK, CommandError, Verbatim
from ..request import Request, Steps, slices
from ..users.gate import Gate

REPLIES = (b"ON", b"SKIP", b"OFF")  # of CLIENT REPLY, in the order of `Replica.mute_client`
CLIENTS_LISTED_MAX = 500  # in one step


class ClientCommands:
    """The commands about the connections of the whole cell."""

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        clients: Clients,
        gate: Gate,
        lines: ClientLines,
        lists: RemoteLists,
        control: ClientControl,
    ) -> None:
        self._replica = replica
        self._runtime = runtime
        self._clients = clients
        self._gate = gate
        self._lines = lines
        self._lists = lists
        self._control = control

    def client_id(self, request: Request) -> object:
        return request.client.id

    def client_getname(self, request: Request) -> object:
        return request.client.name or None

    def client_setname(self, request: Request) -> object:
        request.client.name = parse_name(request.args[2], "Client names")
        return OK

    def client_setinfo(self, request: Request) -> object:
        attribute = c_text(request.args[2])
        match attribute.lower():
            case "lib-name":
                request.client.lib_name = parse_name(request.args[3], attribute)
            case "lib-ver":
                request.client.lib_version = parse_name(request.args[3], attribute)
            case _:
                raise CommandError(f"ERR Unrecognized option '{attribute}'")
        return OK

    def client_no_evict(self, request: Request) -> object:
        return _switch(request.client, "e", request.args[2])

    def client_no_touch(self, request: Request) -> object:
        return _switch(request.client, "T", request.args[2])

    def client_reply(self, request: Request) -> object:
        if (how := option(request.args[2])) not in REPLIES:
            raise CommandError(SYNTAX)
        if how != b"ON":
            request.refuse_in_transaction()  # the client would miss the replies up to that of EXEC
        if how != b"SKIP":
            request.client.muted = how == b"OFF"
        self._replica.mute_client(request.client.conn, REPLIES.index(how))
        return OK

    def client_info(self, request: Request) -> object:
        return Verbatim("".join(self._lines.of([request.client])))

    async def client_list(self, request: Request) -> object:
        options = request.args[2:]
        select_clients({}, options)  # so that a mistake waits for no peer
        ids = {*map(int, options[1:])} if options and option(options[0]) == b"ID" else None
        if not self._lists.peers() or ids is not None and ids <= self._clients.by_id.keys():
            return await request.in_steps(self._list(options, ids, None))
        return await request.in_steps(self._list(options, ids, await self._lists.fetch()))

    def _list(self, options: Args, ids: set[int] | None, remote: Sequence[str] | None) -> Steps[object]:
        def is_chosen(line: str) -> bool:
            fields = fields_of(line)
            return ("P" in fields["flags"]) in _subscribing(options[1]) if ids is None else int(fields["id"]) in ids

        by_id = self._clients.by_id
        # Many requests may end one round of the peers together, and none should hold a long list while it waits.
        if remote is not None or ids is None and len(by_id) > CLIENTS_LISTED_MAX:
            yield
        lines: list[str] = []
        for some in slices(select_clients(by_id, options, self._clients.is_subscriber), CLIENTS_LISTED_MAX):
            if lines:
                yield
            lines += self._lines.of(one for one in some if one.is_open)
        for theirs in slices(remote or (), CLIENTS_LISTED_MAX):
            yield
            lines += filter(is_chosen, theirs) if options else theirs
        return Verbatim("".join(lines))

    async def client_kill(self, request: Request) -> object:
        args = request.args
        if len(args) == 3:
            chosen = _with_fields(self._clients, {"address": text(args[2])})
            if not (self._kill(request, chosen) or await self._kill_elsewhere(request, {b"ADDR": args[2]})):
                raise CommandError("ERR No such client")
            return OK
        chosen = clients_to_kill(self._clients, self._gate, request.client, args[2:], self._runtime.now())
        filters = {option(word): value for word, value in zip(args[2::2], args[3::2], strict=True)}
        if filters.keys() - {b"SKIPME"} == {b"ID"} and self._control.is_elsewhere(id := int(filters[b"ID"])):
            return int(await self._control.apply(KILL, id))
        if not chosen and b"ADDR" in filters and filters.keys() <= {b"ADDR", b"LADDR", b"ID", b"USER", b"SKIPME"}:
            return int(await self._kill_elsewhere(request, filters))
        return self._kill(request, chosen)

    def _kill(self, request: Request, chosen: list[Client]) -> int:
        if any(one is request.client for one in chosen):
            request.refuse_in_transaction()
        for one in chosen:
            if one is request.client:
                one.ends = True
            else:
                self._clients.cut(one)
        return len(chosen)

    async def _kill_elsewhere(self, request: Request, filters: dict[bytes, bytes]) -> bool:
        # Programs kill by the address that CLIENT LIST has shown.
        if not self._lists.peers():
            return False
        wanted = {text(word.lower()): text(value) for word, value in filters.items() if word != b"SKIPME"}
        ids = await request.in_steps(_ids_with(wanted, await self._lists.fetch()))
        if len(ids) > 1:  # an address such as 127.0.0.1:50000 may exist on two machines
            raise CommandError.of(ERR_NOTHING_DONE + b": several connections have that address; use CLIENT KILL ID\r\n")
        return bool(ids) and self._control.is_elsewhere(ids[0]) and await self._control.apply(KILL, ids[0])


def _ids_with(wanted: dict[str, str], lines: Sequence[str]) -> Steps[list[int]]:
    ids: list[int] = []
    for some in slices(lines, CLIENTS_LISTED_MAX):
        yield
        ids += (int(fields["id"]) for fields in map(fields_of, some) if wanted.items() <= fields.items())
    return ids


def _switch(client: Client, flag: str, word: bytes) -> object:
    if option(word) not in (b"ON", b"OFF"):
        raise CommandError(SYNTAX)
    client.switches = client.switches.replace(flag, "")
    if option(word) == b"ON":
        client.switches += flag
    return OK


def kills_itself(clients: Clients, gate: Gate, request: Request, now: float) -> bool:
    """Return whether a request is a CLIENT KILL that would end its own connection."""
    if request.name != "client|kill":
        return False
    with suppress(CommandError):
        chosen = clients_to_kill(clients, gate, request.client, request.args[2:], now)
        return any(one is request.client for one in chosen)
    return request.args[2:] == [request.client.address.encode()]


def select_clients(
    clients: dict[int, Client], options: Args, subscribes: Callable[[Client], bool] = lambda client: False
) -> list[Client]:
    """Apply the options of CLIENT LIST: TYPE normal|master|replica|pubsub, ID id... Raises CommandError."""
    if not options:
        return list(clients.values())
    match option(options[0]):
        case b"TYPE" if len(options) == 2:
            wanted = _subscribing(options[1])
            return [client for client in clients.values() if subscribes(client) in wanted]
        case b"ID" if len(options) > 1:
            ids = [parse_integer(argument) for argument in options[1:]]
            if None in ids:
                raise CommandError("ERR Invalid client ID")
            return [clients[id] for id in ids if id is not None and id in clients]
    raise CommandError(SYNTAX)


def is_normal(kind: bytes) -> bool:
    """Return whether a TYPE stands for the clients without subscriptions. Raises CommandError."""
    if option(kind) not in (b"NORMAL", b"MASTER", b"REPLICA", b"SLAVE", b"PUBSUB"):
        raise CommandError(f"ERR Unknown client type '{c_text(kind)}'")
    return option(kind) == b"NORMAL"


def _subscribing(kind: bytes) -> tuple[bool, ...]:
    # Returns the values of "has subscriptions" that a TYPE admits. No client is a master or a replica.
    return (False,) if is_normal(kind) else (True,) if option(kind) == b"PUBSUB" else ()


def _age(value: bytes) -> int:
    if (seconds := parse_integer(value)) is None:
        raise CommandError("ERR maxage is not an integer or out of range")
    if seconds <= 0:
        raise CommandError("ERR maxage should be greater than 0")
    return seconds


def clients_to_kill(clients: Clients, gate: Gate, client: Client, options: Args, now: float) -> list[Client]:
    """Return this replica's connections that fit all options of a CLIENT KILL from `client`. Raises CommandError."""
    fields: dict[str, object] = {}
    wanted: tuple[bool, ...] = (False, True)
    skip_me = True
    born_before = inf
    for at in range(0, len(options), 2):
        if at + 1 == len(options):
            raise CommandError(SYNTAX)
        value = options[at + 1]
        match option(options[at]):
            case b"ID":
                fields["id"] = parse_integer(value)
                if fields["id"] is None or value.startswith((b"-", b"0")):
                    raise CommandError("ERR client-id should be greater than 0")
            case b"TYPE":
                wanted = _subscribing(value)
            case b"USER":
                if gate.user(value) is None:
                    raise CommandError(f"ERR No such user '{c_text(value)}'")
                fields["user"] = text(value)
            case b"ADDR":
                fields["address"] = text(value)
            case b"LADDR":
                fields["local"] = text(value)
            case b"MAXAGE":
                born_before = now - _age(value)
            case b"SKIPME" if option(value) in (b"YES", b"NO"):
                skip_me = option(value) == b"YES"
            case _:
                raise CommandError(SYNTAX)
    return [
        one
        for one in _with_fields(clients, fields)
        if clients.is_subscriber(one) in wanted and one.since <= born_before and not (skip_me and one is client)
    ]


def _with_fields(clients: Clients, fields: dict[str, Any]) -> list[Client]:
    # Returns the connections whose fields have these values.
    by_id = clients.by_id
    chosen = [*by_id.values()] if "id" not in fields else [by_id[id] for id in by_id.keys() & {fields["id"]}]
    if (address := fields.get("address")) is not None:  # the usual field, in half the time of `getattr`
        chosen = [one for one in chosen if one.address == address]
    for name, value in fields.items():
        chosen = [one for one in chosen if getattr(one, name) == value]
    return chosen
