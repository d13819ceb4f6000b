"""A proxy, and the clients behind it: one of the history, subscribers, and writers that know each of their replies.

None of them may get an error or be closed, unless docs/develop/proxy.md lists the cause, and the run has it.
"""

from collections import deque
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from ...proxy._relay import End
from ...proxy.proxy import Options, Proxy
from ...spec.errors import ERR_REPLY_LOST
from ...spec.limits import OUTCOMES_BYTES_MAX
from ...text import Address
from ..cell.link import Error, Link
from ..cell.runtime import VirtualRuntime
from ..checks.handover import is_undisturbed
from ..checks.invariants import Violation
from ..checks.messages import Messages
from ..checks.requests import PROXIED_DATABASE, Request
from .clients import Client
from .pushes import Pushed, Reader, Subscriber

if TYPE_CHECKING:
    from ..cell.world import World

PATIENT = Options(wait_s=3600, outcome_s=3600, breaks_max=10_000)  # more than a run has
HASTY = PATIENT._replace(wait_s=1.5, outcome_s=0.5)
LOST = ERR_REPLY_LOST[1:-2]
STUCK_US = 2_000_000
SCRIPT = b"redis.call('PUBLISH', 'unheard', 'x') return redis.call('INCR', KEYS[1])"
MIMIC = b"return redis.error_reply('MOVED ' .. redis.call('INCR', KEYS[1]))"  # as the cell might answer
FICKLE = b"return ARGV[1] == 'write' and redis.call('INCR', KEYS[1]) or tonumber(redis.call('GET', KEYS[1]) or 0)"


class _Upstream:
    """A connection of the proxy to a replica."""

    def __init__(self, world: World, id: int, end: End, delay_us: int) -> None:
        self.world, self.id, self.end, self._delay_us = world, id, end, delay_us
        self.link: Link | None = None
        self.asked: deque[Request] = deque()  # of the history
        self._is_shut = False

    def on_data(self, link: Link, data: bytes) -> None:
        self.world.after(self._delay_us, self._arrive, data)

    def _arrive(self, data: bytes) -> None:
        if not self.end.is_closed:
            self.end.feed(data)

    def on_closed(self, link: Link) -> None:
        self.link = None
        self.world.after(self._delay_us, self.end.abort)

    def carry(self) -> None:
        if self.link is not None and self.end.is_closed:
            link, self.link = self.link, None
            link.post("close_client", link)
        elif self.link is not None:
            self.link.send(self.end.drain())
            if self.end.is_finished and not self._is_shut:
                self._is_shut = True
                self.link.send_fin(lambda: None)

    def cut(self, notice_us: int) -> None:
        """Break the connection. The replica notices that later, and may get more requests until then."""
        if (link := self.link) is not None:
            self.link = None
            self.end.abort()
            self.world.after(notice_us, link.post, "close_client", link)


class _Downstream:
    """A client's connection to the proxy, with what a client uses of a `Link`."""

    lost = dead = False
    successes = 0
    node = None  # so the faults that aim at the clients of a replica leave it alone

    def __init__(self, client: Pushed | Client, end: End) -> None:
        self.client, self.end, self.resp = client, end, client.resp

    def send(self, data: bytes) -> None:
        self.end.feed(data)

    def post(self, *event: object) -> None:
        self.end.abort()

    def carry(self) -> None:
        if data := self.end.drain():
            self.client.on_data(self, data)  # type: ignore[arg-type]
        if self.end.is_closed:
            self.client.on_closed(self)  # type: ignore[arg-type]


class ProxyMachine:
    """Drives a proxy. Its machine never fails, and has the true time."""

    paused_until = stalled_until = 0

    def __init__(self, world: World, id: int) -> None:
        self._world, self._id = world, id
        self._proxy: Proxy | None = None
        self._random = Random(f"{world.seed} breaks of the proxy")
        self._has_had_horizon = False
        self._near = Random(f"{world.seed} place of the proxy").randint(1, world.plan.replicas)
        self.counts: dict[bytes, int] = {}  # of each sharer's key, as far as it has had replies

    def boot_us(self) -> int:
        return self._world.now

    def accept(self, client: Pushed | Client) -> _Downstream:
        """Connect a client. The first one starts the proxy."""
        world = self._world
        if self._proxy is None:
            runtime = VirtualRuntime(world, self, Random(f"{world.seed} proxy"), self._on_event)  # type: ignore[arg-type]
            self._proxy = Proxy(
                runtime,
                [Address("machine", number) for number in range(1, world.plan.replicas + 1)],
                HASTY if world.plan.proxy_is_hasty else PATIENT,
                connect=lambda address, end: world.after(world.network.delay(), self._connect, address, end),
                on_touch=lambda: world.after(self._random.randint(0, world.plan.proxy_turn_us), self._carry),
            )
            if world.plan.proxy_breaks_us:
                self._break()
        end = self._proxy.accept()
        end.socket = downstream = _Downstream(client, end)
        return downstream

    def excuses(self, error: bytes, asked: int) -> bool:
        """Return whether a request that was sent at that time may get this error."""
        world = self._world
        replicas = [node.replica for node in world.nodes[1:] if node.replica is not None]
        self._has_had_horizon |= any(replica.settling().horizon for replica in replicas)
        may_lack_outcome = self._has_had_horizon or world.plan.outcomes_bytes_max < OUTCOMES_BYTES_MAX
        if may_lack_outcome and error.startswith((LOST, b"UNKNOWN the proxy ", b"TRYAGAIN the proxy ")):
            return True
        is_of_outage = error.startswith((b"UNKNOWN ", b"TRYAGAIN ", b"CLUSTERDOWN "))
        return is_of_outage and world.plan.proxy_is_hasty and not world.is_settled(asked)

    def _break(self) -> None:
        assert self._proxy is not None
        world, random = self._world, self._random
        busy = [link.server for link in self._proxy.clients if link.server is not None and link.step]
        busy += [link.ride.end for link in self._proxy.clients if link.ride is not None]
        if busy and isinstance(upstream := random.choice(busy).socket, _Upstream):
            world.count("proxied_break")
            upstream.cut(random.choice((0, 50_000)))
        if world.now < world.load_until:
            world.after(1 + int(random.expovariate(1 / world.plan.proxy_breaks_us)), self._break)

    def _on_event(self, event: str) -> None:
        if "internal error" in event:
            raise Violation("the proxy has failed")

    def _connect(self, address: Address, end: End) -> None:
        node = self._world.nodes[address.port] if address.host == "machine" else None
        if node is None or node.replica is None:
            end.abort()
            return
        delay_us = self._world.plan.proxy_far_us * (node.id != self._near)
        end.socket = upstream = _Upstream(self._world, self._id, end, delay_us)
        upstream.link = Link(upstream, node)
        upstream.link.post("open_client", upstream.link)
        end.connected()

    def _carry(self) -> None:
        assert self._proxy is not None
        relay = self._proxy.relay
        touched, relay.touched = relay.touched, []
        for end in touched:
            if (one := self._proxy.sharing.connections.get(end)) and one.carrier and one.carrier.riders:
                self._world.count("proxied_ride" if one.bound_as else "proxied_near_ride")
                if len(one.carrier.riders) > 1:
                    self._world.count("proxied_shared_step")
        for end in touched:
            end.is_touched = False
            if end.socket is not None:
                end.socket.carry()


class _Proxied(Pushed):
    """A client that connects to the proxy, and never loses its patience."""

    machine: ProxyMachine

    def leave(self) -> None:
        before = self.world.now - STUCK_US
        if self.readers and self._heard_at < before and self.world.is_settled(before):
            raise Violation(f"client {self.id} of the proxy gets no reply, although nothing has failed for long")

    def check(self) -> None:
        self.leave()
        super().check()

    def _connect(self) -> None:
        self.connection += 1
        self.link = self.machine.accept(self)
        hello = b"HELLO", b"%d" % self.resp, b"AUTH", b"default", b"any"
        self.ask((hello, self.must), ((b"SELECT", b"%d" % PROXIED_DATABASE), self.must))
        self.begin()

    def must(self, reply: object) -> None:
        if isinstance(reply, Error):
            raise Violation(f"a client of the proxy gets {reply!r:.120}")

    def take_push(self, value: Any, is_push: bool) -> bool:
        # After an error that it may get, it begins anew.
        if isinstance(value, Error) and self.machine.excuses(value, self._heard_at):
            self.world.count("proxied_error")
            link, self.link = self.link, None
            self.readers.clear()
            self._buffer.clear()
            link.post()
            return True
        return super().take_push(value, is_push)


class ProxiedSubscriber(_Proxied, Subscriber):
    """Gets each confirmed message once and in order. It is closed only if the next master may lack one."""

    def on_closed(self, link: Link) -> None:
        if link is self.link and is_undisturbed(self.world) and "restart_master" not in self.world.plan.faults:
            raise Violation("the proxy has closed a subscriber, although no replica has missed a message")
        self.world.count("proxied_subscriber_closed")
        Pushed.on_closed(self, link)


class ProxiedWriter(_Proxied):
    """Counts, in each kind of step. Only it changes its keys, so each reply is known."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        super().__init__(world, id, messages)
        self.resp = self.random.choice((2, 3))
        self._key = self._list = b""
        self._count = 0

    def begin(self) -> None:
        self._key, self._count = b"proxied %d.%d" % (self.id, self.connection), 0
        self._list = self._key + b" list"

    def on_closed(self, link: Link) -> None:
        if link is self.link:
            raise Violation("the proxy has closed a client that only reads and writes")

    def step(self) -> None:
        self._begin_some()
        if self.random.random() < 0.3:  # as another task does on the same connection, which may extend the step
            self.world.after(self.random.randrange(3000), self._begin_more, self.link)

    def _begin_more(self, link: object) -> None:
        if link is self.link and self.readers and self.world.now < self.world.load_until:
            heard_at = self._heard_at
            self._begin_some()
            self._heard_at = heard_at

    def _begin_some(self) -> None:
        kinds = self._incr, self._read, self._script, self._pop, self._around, self._transaction, self._watched
        rare = self._mimic, self._fickle, self._empty, self._spoiled, self._long_read
        for _ in range(self.random.choice((1, 1, 2, 5))):
            self.random.choice(kinds + rare)()

    def _expect(self, expected: object, reply: object) -> None:
        if reply != expected:
            raise Violation(f"a client of the proxy gets {reply!r:.120} instead of {expected!r:.80}")
        self.world.count("proxied_reply")

    def _counted(self, reply: Any) -> None:
        if reply is not None:  # null: a watched key may have changed
            self._count += 1
            self._expect(self._count, reply[0] if isinstance(reply, list) else reply)

    def _incr(self) -> None:
        self.ask(((b"INCR", self._key), self._counted))

    def _script(self) -> None:
        self.ask(((b"EVAL", SCRIPT, b"1", self._key), self._counted))

    def _mimic(self) -> None:
        def take(reply: bytes) -> None:
            self._count += 1
            self._expect(b"MOVED %d" % self._count, reply)

        self.ask(((b"EVAL", MIMIC, b"1", self._key), take))

    def _fickle(self) -> None:
        # While it only reads, it takes no log entry.
        if self.random.random() < 0.2:
            self.ask(((b"EVAL", FICKLE, b"1", self._key, b"write"), self._counted))
        else:
            self.ask(((b"EVAL", FICKLE, b"1", self._key, b"read"), lambda reply: self._expect(self._count, reply)))

    def _empty(self) -> None:
        words = self.random.choice([(b"LPOP", self._list), (b"BLPOP", self._list, b"0.01")])
        self.ask((words, partial(self._expect, None)))

    def _read(self) -> None:
        self.ask(((b"GET", self._key), lambda reply: self._expect(b"%d" % self._count if self._count else None, reply)))

    def _pop(self) -> None:
        self.ask(
            ((b"RPUSH", self._list, b"a", b"b"), partial(self._expect, 2)),
            ((b"BLPOP", self._list, b"0"), partial(self._expect, [self._list, b"a"])),
            ((b"BLPOP", self._list, b"0"), partial(self._expect, [self._list, b"b"])),
        )

    def _around(self) -> None:
        # A read that is repeated after the write behind it would find nothing.
        self.ask(
            ((b"RPUSH", self._list, b"x"), partial(self._expect, 1)),
            ((b"LRANGE", self._list, b"0", b"-1"), partial(self._expect, [b"x"])),
            ((b"DEL", self._list), partial(self._expect, 1)),
        )

    def _long_read(self) -> None:
        # The driver answers CLIENT, so the step is cut behind it.
        self.ask(
            ((b"RPUSH", self._list, b"x"), partial(self._expect, 1)),
            ((b"KEYS", self._list), partial(self._expect, [self._list])),
            ((b"WAIT", b"0", b"0"), self.must),
            ((b"CLIENT", b"GETNAME"), partial(self._expect, None)),
            ((b"DEL", self._list), partial(self._expect, 1)),
        )

    def _transaction(self, take: Reader | None = None) -> None:
        queued = partial(self._expect, "QUEUED")
        self.ask(
            ((b"MULTI",), self.must),
            ((b"INCR", self._key), queued),
            ((self.random.choice((b"TTL", b"EXISTS")), self._key), queued),
            ((b"EXEC",), take or self._counted),
        )

    def _watched(self) -> None:
        self.ask(((b"WATCH", self._key), self.must))
        self._transaction()

    def _spoiled(self) -> None:
        self.ask(((b"WATCH", self._key), self.must))
        self._incr()
        self._transaction(partial(self._expect, None))


class ProxiedSharer(ProxiedWriter):
    """Takes only short steps, which share connections. It also reads the keys of the others, and none is stale."""

    def begin(self) -> None:
        super().begin()
        self._count = first = 1_000_000 * self.id  # so that the reply to another one is wrong
        self.ask(((b"INCRBY", self._key, b"%d" % first), partial(self._expect, first)))

    def _connect(self) -> None:
        self.resp = 2
        super()._connect()

    def pause_us(self) -> int:
        return super().pause_us() // 2

    def step(self) -> None:
        kind = self.random.choice((self._incr, self._read, self._read_other))
        for _ in range(self.random.choice((1, 1, 3))):
            kind()

    def _counted(self, reply: Any) -> None:
        super()._counted(reply)
        self.machine.counts[self._key] = self._count

    def _read_other(self) -> None:
        key, least = self.random.choice([*self.machine.counts.items()] or [(self._key, self._count)])

        def take(reply: Any) -> None:
            if not (isinstance(reply, bytes) and reply.isdigit() and least <= int(reply) < least + 100_000):
                raise Violation(f"a client of the proxy reads {reply!r:.80}, although {least} was acknowledged")

        self.ask(((b"GET", key), take))


class ProxiedClient(Client):
    """A client of the history that connects to the proxy, and never loses its patience."""

    machine: ProxyMachine
    _may_be_closed = False

    def _connect(self) -> None:
        self.resp, self._may_be_closed = 2, False
        self.link = self.machine.accept(self)
        self.connection += 1
        self.buffer.clear()

    def _answered(self, request: Request, reply: object) -> None:
        if not isinstance(reply, Error) or not self.machine.excuses(reply, request.asked):
            return super()._answered(request, reply)
        self.world.count("proxied_error")
        request.failed = reply.startswith((b"TRYAGAIN ", b"CLUSTERDOWN "))
        self.leaving = self._may_be_closed = True

    def _may_be(self, request: Request, word: bytes, reply: bytes) -> bool:
        return False

    def on_closed(self, link: Link) -> None:
        if link is self.link:
            if not self._may_be_closed:
                raise Violation("the proxy has closed a client that only reads and writes")
            self._leave(closed=True)

    def _on_timeout(self, batch: int) -> None:
        if batch == self.batch and self.asked:
            if self.world.is_settled(self.world.now - STUCK_US) and self.asked[0].asked < self.world.now - STUCK_US:
                raise Violation(f"client {self.id} of the proxy gets no reply, although nothing has failed for long")
            self.world.after(STUCK_US, self._on_timeout, batch)

    def turn_to(self, node: int) -> None:
        pass


def proxied_clients(world: World, first_id: int, messages: Messages) -> tuple[Client, list[Pushed]]:
    """Return the clients of a plan with a proxy: that of the history, and the others."""
    kinds = ProxiedWriter, ProxiedWriter, ProxiedSubscriber, ProxiedSubscriber, *[ProxiedSharer] * 3
    clients = [kind(world, id, messages) for id, kind in enumerate(kinds, first_id)]
    recorded, machine = ProxiedClient(world, world.plan.clients), ProxyMachine(world, first_id)
    recorded.machine = machine
    for client in clients:
        client.machine = machine
    return recorded, [*clients]
