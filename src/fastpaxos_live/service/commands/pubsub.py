"""SUBSCRIBE and its relatives, and PUBSUB. The core answers PUBLISH; `host/pushes/` has the subscriptions."""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby

from ...codec.glob import Glob, pattern_work
from ...codec.reply import bulk, bulks
from ...codec.slots import key_slot
from ...codec.users import Demand, Grant, Rule
from ...host.cluster.agent import Agent
from ...host.pushes.audience import CHANNEL, PATTERN, SHARD, STEP_NAMES
from ...host.pushes.channels import TooMany
from ...host.pushes.hub import Hub
from ...host.pushes.outlets import Listener
from ...host.pushes.patterns import Sieve, matches
from ...interfaces import ReplicaDriver
from ...spec import rights
from ...spec.cluster import OWNER_SELF
from ...spec.commands import COMMANDS, Command
from ...spec.errors import ERR_CHANNELS_REPLY, ERR_DISCARDED, ERR_LISTED
from ...spec.operations import REPLY_BYTES_MAX
from ..arguments import Args, text
from ..cell import Cell
from ..clients import Client, Clients
from ..reply import LATER, CommandError, Encoded
from ..request import Request, Steps, slices
from ..topology import check_slot
from ..users.access import Access
from ..users.gate import denial_of

# The commands that a subscriber may send with RESP2.
WHILE_SUBSCRIBED = frozenset(
    "subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe ping quit reset fpl.proxy|resume".split()
)
LISTED_MAX = 64 << 10  # channels that PUBSUB CHANNELS looks at in a script, which can't take steps
_NAME_WORK = 16  # of listing a channel, in comparisons of a pattern
_SUBSCRIBES = ("subscribe", "psubscribe", "ssubscribe")  # by the kind of subscription
_PLAIN = re.compile(rb"[^*?[\\]+\*?")  # a pattern for one name, or for all names with one beginning


def checked_at_once(command: Command, args: Args) -> Args:
    """Return the arguments whose rights are checked before the handler runs. The handler checks the rest in steps."""
    return args[: 1 + STEP_NAMES] if command.name in _SUBSCRIBES else args


def subscriber_error(command: Command) -> str | None:
    """Return the error if a subscriber with RESP2 may not send this command."""
    if command.name in WHILE_SUBSCRIBED:
        return None
    code = ERR_DISCARDED[1:-1].decode() if command.name == "exec" else "ERR"
    return (
        f"{code} Can't execute '{command.name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
        "allowed in this context"
    )


def listener_of(hub: Hub, client: Client) -> Listener:
    """Return the listener of a connection, after it has got the pushes for what happened before its request."""
    hub.poll()
    return hub.outlets.of(client.conn, client.resp)


class PubsubCommands:
    """The commands of subscribers, and the ends of subscriptions that they may no longer have."""

    def __init__(
        self, replica: ReplicaDriver, cell: Cell, clients: Clients, hub: Hub, access: Access, agent: Agent
    ) -> None:
        self._replica = replica
        self._cell = cell
        self._clients = clients
        self._hub = hub
        self._access = access
        self._agent = agent

    async def subscribe(self, request: Request) -> object:
        return await self._change(request, CHANNEL, is_new=True)

    async def psubscribe(self, request: Request) -> object:
        return await self._change(request, PATTERN, is_new=True)

    async def ssubscribe(self, request: Request) -> object:
        check_slot(self._agent.applied.state(), request.args[1:])
        return await self._change(request, SHARD, is_new=True)

    async def unsubscribe(self, request: Request) -> object:
        return await self._change(request, CHANNEL, is_new=False)

    async def punsubscribe(self, request: Request) -> object:
        return await self._change(request, PATTERN, is_new=False)

    async def sunsubscribe(self, request: Request) -> object:
        return await self._change(request, SHARD, is_new=False)

    def ping(self, request: Request) -> object:
        # The core answers PING, unless the connection is a subscriber with RESP2.
        if len(request.args) > 2:
            raise CommandError("ERR wrong number of arguments for 'ping' command")
        return ["pong", request.args[1] if len(request.args) > 1 else b""]

    async def _change(self, request: Request, kind: int, *, is_new: bool) -> object:
        request.refuse_in_transaction()  # messages would come between the transaction's replies
        client = request.client
        if is_new and self._access.is_for_announcements(client, COMMANDS[_SUBSCRIBES[kind]], request.args):
            self._confirm(request, self._hub.channels.overhear(listener_of(self._hub, client), kind, request.args[1:]))
            return LATER
        await self._cell.require_level(request)
        await request.in_steps(self._changing(request, kind, is_new))
        return LATER  # the hub answers, so that the confirmations have their place among the messages

    def _changing(self, request: Request, kind: int, is_new: bool) -> Steps[None]:
        client = request.client
        names = request.args[1:]
        revision = self._replica.users_revision()
        for some in slices(names[STEP_NAMES:]) if is_new else ():
            yield
            if denied := self._access.refusal(client, COMMANDS[_SUBSCRIBES[kind]], [request.args[0], *some]):
                raise CommandError(denied)
        change = self._hub.channels.subscribing if is_new else self._hub.channels.unsubscribing
        try:
            yield from change(listener_of(self._hub, client), kind, names, lambda data: self._confirm(request, data))
        except TooMany as error:
            raise CommandError.of(error.args[0]) from None
        # The user's rights may have changed between two steps, and the slot may have moved.
        if self._replica.users_revision() != revision:
            self.close_revoked()
        if kind == SHARD and is_new and len(names) >= STEP_NAMES:
            try:
                check_slot(self._agent.applied.state(), names[:1])
            except CommandError:
                self._clients.cut(client)

    def _confirm(self, request: Request, confirmations: bytes) -> None:
        client = request.client
        if client.is_open and self._is_muted(client):  # as in Redis, confirmations count as pushes
            self._hub.outlets.push(client.conn, confirmations)
        request.answer(Encoded(confirmations))

    def _is_muted(self, client: Client) -> bool:
        try:
            return self._replica.is_muted(client.conn)
        except KeyError:  # the edge has closed the connection, and not yet reported that
            return False

    # --- PUBSUB
    async def pubsub_channels(self, request: Request) -> object:
        return await request.in_steps(self._channels(request, CHANNEL))

    async def pubsub_shardchannels(self, request: Request) -> object:
        return await request.in_steps(self._channels(request, SHARD))

    async def pubsub_numsub(self, request: Request) -> object:
        return await request.in_steps(self._numbers(request.args[2:], CHANNEL))

    async def pubsub_shardnumsub(self, request: Request) -> object:
        return await request.in_steps(self._numbers(request.args[2:], SHARD))

    def pubsub_numpat(self, request: Request) -> object:
        return len(self._hub.audience.totals[PATTERN])

    def _channels(self, request: Request, kind: int) -> Steps[object]:
        args = request.args
        if len(args) > 3:
            raise CommandError(
                f"ERR unknown subcommand or wrong number of arguments for '{text(args[1])}'. Try PUBSUB HELP."
            )
        names = self._hub.audience.totals[kind]
        if request.is_scripted and len(names) > LISTED_MAX:
            raise CommandError.of(ERR_LISTED % LISTED_MAX)
        if len(names) > STEP_NAMES:
            yield  # so that no request holds a copy of the names while it waits for its turn
        pattern = args[2] if len(args) == 3 else b"*"
        glob, sieve = Glob(pattern), Sieve(pattern)
        reply = bytearray()
        count = 0
        for number, some in enumerate(slices([*names])):
            if number:
                yield
            found = some if pattern == b"*" else sieve.sift(some)
            if not sieve.is_exact:
                found = yield from _matching(glob, len(pattern), found)
            is_too_long = len(reply) + sum(map(len, found)) > REPLY_BYTES_MAX
            if not is_too_long:
                reply += bulks(found)
            if is_too_long or len(reply) > REPLY_BYTES_MAX:
                raise CommandError.of(ERR_CHANNELS_REPLY % REPLY_BYTES_MAX)
            count += len(found)
        return Encoded(b"*%d\r\n" % count + reply)

    def _numbers(self, names: Sequence[bytes], kind: int) -> Steps[object]:
        totals = self._hub.audience.totals[kind]
        parts: list[bytes] = []
        for some in slices(names):
            if parts:
                yield
            parts.append(b"".join(b"%b:%d\r\n" % (bulk(name), totals.get(name, 0)) for name in some))
        return Encoded(b"".join([b"*%d\r\n" % (2 * len(names)), *parts]))

    # --- subscriptions that must end
    def close_revoked(self) -> None:
        """Close each subscriber whose user is gone, or has lost the right to one of its channels."""
        outlets = self._hub.outlets
        for conn, listener in outlets.listeners.items():
            if not listener.is_subscriber() or (client := self._clients.by_conn.get(conn)) is None:
                continue
            if listener.overheard and not self._access.may_ask_for_master(client):
                outlets.cut(listener)
            if not listener.gets_messages():
                continue
            if not _may_hear(self._access.grant_of(client), listener):
                outlets.cut(listener)

    def follow_map(self) -> None:
        """End the subscriptions of shard channels whose slots have left the cell. A suspended cell serves no slot."""
        channels = self._hub.channels
        if self._replica.cluster_state().is_suspended:
            channels.keep_shards(lambda name: False)
            self._hub.tracking.invalidate_all()
        elif channels.receivers[SHARD] and (owners := self._replica.cluster_map()):
            channels.keep_shards(lambda name: owners[key_slot(name)] == OWNER_SELF)


def _matching(glob: Glob, size: int, names: Sequence[bytes]) -> Steps[list[bytes]]:
    # Returns the names that match a pattern of that size.
    found = []
    work = 0
    for name in names:
        if matches(glob, size, name):
            found.append(name)
        work += _NAME_WORK + pattern_work(size, len(name)) - glob.work
        if work > _NAME_WORK * STEP_NAMES:
            work = 0
            yield
    return found


def _may_hear(grant: Grant | None, listener: Listener) -> bool:
    # Returns whether a user with these rights may keep all the subscriptions of a connection.
    if grant is None or grant.is_free:
        return grant is not None
    demands = (demand for kind in range(len(_SUBSCRIBES)) for demand in _demands(listener, kind, grant))
    return not denial_of(_only_channels(grant), demands)


def may_subscribe(grant: Grant | None, listener: Listener) -> bool:
    """Return whether a user with these rights could make all the subscriptions of a connection."""
    if grant is None or grant.is_free:
        return grant is not None
    grants = (_with_command(grant, COMMANDS[name]) for name in _SUBSCRIBES)
    return not any(denial_of(each, _demands(listener, kind, each)) for kind, each in enumerate(grants))


def _with_command(grant: Grant, command: Command) -> Grant:
    # Returns only the selectors that allow this command.
    rules: list[Rule] = []
    for is_border, group in groupby(grant.rules, lambda rule: rule.kind == rights.RULE_SELECTOR):
        if not is_border and not denial_of(grant._replace(rules=(selector := (*group,))), [Demand(command, None)]):
            rules += [*selector, Rule(rights.RULE_SELECTOR)]
    return grant._replace(rules=tuple(rules))


def _only_channels(grant: Grant) -> Grant:
    # As in Redis, a subscription outlasts the right to its command.
    rules = [rule._replace(kind=rights.RULE_ALLOW) if rule.kind == rights.RULE_DENY else rule for rule in grant.rules]
    return grant._replace(rules=tuple(rules))


def _demands(listener: Listener, kind: int, grant: Grant) -> Iterator[Demand]:
    # Yields the subscriptions that no plain rule allows. A whole check of each name would hold up the replica.
    rules = [rule for rule in grant.rules if rule.kind == rights.RULE_KEYS and rule.bits & rights.KEY_CHANNEL]
    if any(rule.bits & rights.KEYS_ALL for rule in rules):
        return
    texts = {rule.text for rule in rules}
    plain = {*filter(_PLAIN.fullmatch, texts)}
    prefixes = tuple(pattern[:-1] for pattern in plain if pattern.endswith(b"*"))
    command = COMMANDS[_SUBSCRIBES[kind]]
    uses = command.key_uses()[0]
    for name in listener.names[kind]:
        if listener.overheard and (kind, name) in listener.overheard:
            continue
        if not (name in texts if kind == PATTERN else name in plain or name.startswith(prefixes)):
            yield Demand(command, None, [(name, uses)])
