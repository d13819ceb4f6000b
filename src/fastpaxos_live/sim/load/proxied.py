"""A proxy, and the clients behind it. Each has keys of its own, and knows what they must hold."""

from collections import deque
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from ...proxy._relay import End
from ...proxy.proxy import Options, Proxy
from ...text import Address
from ..cell.link import Error, Link
from ..cell.runtime import VirtualRuntime
from ..checks.invariants import Violation
from ..checks.messages import Messages
from ..checks.requests import Request
from .pushes import Pushed, Reader, Subscriber

if TYPE_CHECKING:
    from ..cell.world import World

PATIENT = Options(wait_s=3600, breaks_max=10_000)  # more than a run has, so no client may get an error
STUCK_US = 2_000_000
PROXIED_AT = 9  # a database that no other client uses
SCRIPT = b"redis.call('PUBLISH', 'unheard', 'x') return redis.call('INCR', KEYS[1])"
MIMIC = b"return redis.error_reply('NOTDONE ' .. redis.call('INCR', KEYS[1]))"  # as SETTLE might answer
FICKLE = b"return ARGV[1] == 'write' and redis.call('INCR', KEYS[1]) or tonumber(redis.call('GET', KEYS[1]) or 0)"


class _Upstream:
    """A connection of the proxy to a replica."""

    def __init__(self, world: World, id: int, end: End) -> None:
        self.world, self.id, self.end = world, id, end
        self.link: Link | None = None
        self.asked: deque[Request] = deque()  # of the history

    def on_data(self, link: Link, data: bytes) -> None:
        self.end.feed(data)

    def on_closed(self, link: Link) -> None:
        self.link = None
        self.end.abort()

    def carry(self) -> None:
        if self.link is not None and self.end.is_closed:
            link, self.link = self.link, None
            link.post("close_client", link)
        elif self.link is not None:
            self.link.send(self.end.drain())


class _Downstream:
    """A client's connection to the proxy, with what a client uses of a `Link`."""

    def __init__(self, client: Pushed, end: End) -> None:
        self.client, self.end = client, end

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

    def boot_us(self) -> int:
        return self._world.now

    def accept(self, client: Pushed) -> _Downstream:
        """Connect a client. The first one starts the proxy."""
        world = self._world
        if self._proxy is None:
            runtime = VirtualRuntime(world, self, Random(f"{world.seed} proxy"), self._on_event)  # type: ignore[arg-type]
            self._proxy = Proxy(
                runtime,
                [Address("machine", number) for number in range(1, world.plan.replicas + 1)],
                PATIENT,
                connect=lambda address, end: world.after(world.network.delay(), self._connect, address, end),
                on_touch=lambda: world.after(0, self._carry),
            )
        end = self._proxy.accept()
        end.socket = downstream = _Downstream(client, end)
        return downstream

    def _on_event(self, event: str) -> None:
        if "internal error" in event:
            raise Violation("the proxy has failed")

    def _connect(self, address: Address, end: End) -> None:
        node = self._world.nodes[address.port] if address.host == "machine" else None
        if node is None or node.replica is None:
            end.abort()
            return
        end.socket = upstream = _Upstream(self._world, self._id, end)
        upstream.link = Link(upstream, node)
        upstream.link.post("open_client", upstream.link)
        end.connected()

    def _carry(self) -> None:
        assert self._proxy is not None
        relay = self._proxy.relay
        touched, relay.touched = relay.touched, []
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
        self.ask(((b"HELLO", b"%d" % self.resp), self.must), ((b"SELECT", b"%d" % PROXIED_AT), self.must))
        self.begin()

    def must(self, reply: object) -> None:
        if isinstance(reply, Error):
            raise Violation(f"a client of the proxy gets {reply!r:.120}")


class ProxiedSubscriber(_Proxied, Subscriber):
    """Gets each confirmed message once and in order, or is closed."""

    def on_closed(self, link: Link) -> None:
        self.world.count("proxied_subscriber_closed")
        Pushed.on_closed(self, link)


class ProxiedWriter(_Proxied):
    """Counts, in each kind of step. Only it changes its keys, so each reply is known."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        super().__init__(world, id, messages)
        self.resp = self.random.choice((2, 3))
        self._key, self._list = b"proxied %d" % id, b"proxied list %d" % id
        self._count = 0

    def on_closed(self, link: Link) -> None:
        raise Violation("the proxy has closed a client that only reads and writes")

    def step(self) -> None:
        kinds = self._incr, self._read, self._script, self._pop, self._around, self._transaction, self._watched
        rare = self._mimic, self._fickle, self._empty, self._spoiled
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
            self._expect(b"NOTDONE %d" % self._count, reply)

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


def proxied_clients(world: World, first_id: int, messages: Messages) -> list[Pushed]:
    """Return the clients of a plan with a proxy."""
    kinds = ProxiedWriter, ProxiedWriter, ProxiedSubscriber, ProxiedSubscriber
    clients = [kind(world, id, messages) for id, kind in enumerate(kinds, first_id)]
    machine = ProxyMachine(world, first_id)
    for client in clients:
        client.machine = machine
    return [*clients]
