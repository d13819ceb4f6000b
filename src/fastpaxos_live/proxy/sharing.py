"""Opens and closes the connections that clients share (carriers.pxi), and chooses where their reads go.

Carriers of reads go to a follower if its shortest round trip is under half of the master's, and 0.3 ms less. Such a
carrier is not bound. It closes after two silent ticks, or at any error but WRONGTYPE, which may come from a lag. The
master then gets the reads for 10 s: those of one client after ERR or NOPERM, otherwise all.

`FPL.PROXY SHARE` begins each such connection, and each near one of `Client`. It names the master's cell and generation,
so no other history answers. A witness, a learner and a replica without a master refuse it.
"""

from dataclasses import dataclass, field
from functools import partial
from math import inf
from weakref import WeakValueDictionary

from ..codec.reply import OK, encode_request
from ..text import Address
from ._relay import Carrier, End, Pool
from .kinds import MOVED
from .master import Dial, Master

CARRIERS_MAX = 128
IDLE_TICKS = 40  # after which one is closed
SILENT_TICKS = 2  # after which the reads at a follower go to the master instead: sooner than at a failover
OPENING_S = 2.0
PAUSE_S = 1.0  # after one could not be opened
REFUSED_S = 10.0  # after the master has refused one
SHUN_S = 10.0  # for which a follower that has failed gets no reads

_Key = tuple[bool, tuple[bytes, ...]]  # whether the clients are on other machines, and their state as SHARE takes it


@dataclass(slots=True, weakref_slot=True)
class Group:
    """The clients with one login, database and protocol. It lasts as long as they or its connections do."""

    key: _Key
    dial: Dial
    reads: Pool = field(default_factory=partial(Pool, False))
    writes: Pool = field(default_factory=partial(Pool, True))
    shuns_until: float = -inf


@dataclass(slots=True)
class _Connection:
    group: Group
    pool: Pool
    address: Address
    began: float
    bound_as: list[bytes]  # empty at a follower
    awaited: int  # replies, before it can carry
    carrier: Carrier | None = None


class Sharing:
    """The groups of one proxy, and their connections."""

    def __init__(self, master: Master) -> None:
        self._master = master
        self._groups: WeakValueDictionary[_Key, Group] = WeakValueDictionary()
        self._paused: list[tuple[float, Group, Pool]] = []  # until then these ask for no connection
        self.connections: dict[End, _Connection] = {}
        self.connections_max = CARRIERS_MAX

    def group_of(self, dial: Dial, is_remote: bool, words: tuple[bytes, ...]) -> Group:
        """Return the group of a client. FPL.PROXY SHARE with these words makes a connection like its own."""
        if (group := self._groups.get(key := (is_remote, words))) is None:
            group = self._groups[key] = Group(key, dial)
            self._listen(group, group.reads)
            self._listen(group, group.writes)
        return group

    def _listen(self, group: Group, pool: Pool) -> None:
        pool.on_want = partial(self._open, group.key, pool.is_writing)

    def _target(self, group: Group, pool: Pool) -> Address | None:
        master = self._master
        return master.address if pool.is_writing or master.now() < group.shuns_until else master.nearest()

    def _open(self, key: _Key, is_writing: bool) -> None:
        master, group = self._master, self._groups[key]
        pool, now = group.writes if is_writing else group.reads, master.now()
        address, bound_as = self._target(group, pool), master.new_binding()
        if address is None or not bound_as or len(self.connections) >= self.connections_max:
            self._paused.append((now + PAUSE_S, group, pool))
            return
        cell = master.term()[0].rpartition(b".")[0]  # a follower must be of the master's generation
        bound_as *= address == master.address
        requests = [[b"SHARE", cell, *key[1]], *[[b"BIND", *bound_as]] * bool(bound_as)]
        end: End = group.dial(address, lambda: self._take(end))
        self.connections[end] = _Connection(group, pool, address, now, bound_as, len(requests))
        end.write(b"".join(encode_request(b"FPL.PROXY", *words) for words in requests))

    def _take(self, end: End) -> None:
        # Takes the replies of a connection that is being opened.
        if (one := self.connections.get(end)) is None or not one.awaited:
            return
        while one.awaited and (reply := end.take()) == OK:
            one.awaited -= 1
        if not one.awaited:
            one.carrier = Carrier(one.pool, end, one.bound_as)
            self._listen(one.group, one.pool)
        elif reply is not None or end.has_ended:
            del self.connections[end]
            end.abort()
            pause_s = REFUSED_S if reply and one.bound_as else PAUSE_S * (end.reason != MOVED)
            self._paused.append((self._master.now() + pause_s, one.group, one.pool))
            if not one.bound_as and end.reason != MOVED:
                one.group.shuns_until = self._master.now() + SHUN_S

    def tick(self) -> None:
        """Close the connections that are idle, silent or at the wrong replica."""
        now = self._master.now()
        for end, one in [*self.connections.items()]:
            if (carrier := one.carrier) is None:
                if now > one.began + OPENING_S:
                    end.abort()
            elif not one.bound_as and (carrier.has_failed or carrier.riders and carrier.quiet_ticks() >= SILENT_TICKS):
                one.group.shuns_until = now + SHUN_S
        for end, one in [*self.connections.items()]:
            if (carrier := one.carrier) is not None:
                carrier.is_retired = one.address != self._target(one.group, one.pool)
                if carrier.is_retired and not (carrier.riders and one.bound_as):
                    end.abort()
                elif not carrier.riders and carrier.quiet_ticks() > IDLE_TICKS:
                    end.abort()
                if end.is_closed:
                    del self.connections[end]
        paused, self._paused = self._paused, []
        for until, group, pool in paused:
            if now < until:
                self._paused.append((until, group, pool))
            else:
                self._listen(group, pool)

    def close(self) -> None:
        """Close all connections. Their riders go on alone."""
        for end in [*self.connections]:
            end.reason = MOVED
            end.abort()
