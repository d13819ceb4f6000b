"""The masters of the source: one server, or those of a cluster.

The streams of different masters have no common order, which is harmless while each key stays with one master. So a slot
that is being moved stops the copy. Another division of the slots makes it begin anew, and so does the FLUSHALL of one
master.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import redis
from redis.crc import key_slot
from xxhash import xxh3_64_hexdigest

from ....text import Address, Url
from ...errors import CommandFailed
from ..entries import encoded
from ..read.pipeline import exchange
from ..read.server import Master, check_node, connect, identity_of, is_replica_of_cell, masters_of, reachable
from .family import Family, has_listening_sentinels, id_of, replicas_in, url_at
from .steps import Words

MAJOR_MIN = 7  # earlier releases send their replicas durations in place of deadlines, and scripts in place of writes


class Mark(NamedTuple):
    """A place in the replication stream of a master."""

    id: str  # of the stream
    offset: int  # of the last byte before it
    database: int  # that the stream has selected there


class Read(NamedTuple):
    """The replies of a master, with errors among them, and where its stream ended after them."""

    replies: list[Any]
    id: str
    offset: int
    is_atomic: bool  # it also ended there before them


class Server:
    """A server of the source."""

    def __init__(self, url: Url) -> None:
        self.url, self.client = url, connect(url)


class Shard(Server):
    """A master. Each method raises RedisError."""

    def __init__(self, url: Url, master: Master | None) -> None:
        """Look at it. Raises CommandFailed for a server that can't be followed."""
        super().__init__(url)
        self.slots = [
            range(int(word.partition("-")[0]), int(word.rpartition("-")[2]) + 1)
            for word in (master.slots if master else ())]
        info: Any = self.client.info()
        if is_replica_of_cell(info):
            raise CommandFailed(f"{url} is a cell, which sends no stream of writes: copy it without --follow")
        if info.get("role") == "slave":
            raise CommandFailed(f"{url} is a replica: name its master, {info['master_host']}:{info['master_port']}")
        identity_of(info)
        if int(str(info["redis_version"]).partition(".")[0]) < MAJOR_MIN:
            raise CommandFailed(f"{url} is Redis {info['redis_version']}, and --follow needs {MAJOR_MIN}.0 or later")
        if master:
            check_node(self.client, master)
        self._info = info

    def knows(self, mark: Mark) -> bool:
        """Return whether its data descends from that stream."""
        return mark.id in (id_of(self._info[name]) for name in ("master_replid", "master_replid2"))

    def has_lost(self, mark: Mark) -> bool:
        """Return whether its data left that stream before the mark, as when it has restarted from an older dump."""
        left_at: int = self._info["second_repl_offset"]
        return mark.id == id_of(self._info["master_replid2"]) and left_at <= mark.offset

    @property
    def was_replica(self) -> bool:
        """Whether this process has followed a master, as before a failover."""
        return bool(self._info.get("total_net_repl_input_bytes"))

    def may_resume(self, mark: Mark) -> bool:
        """Return whether its backlog had all after that mark. To ask it for more would start a snapshot."""
        first: int = self._info["repl_backlog_first_byte_offset"]
        return self.knows(mark) and 0 < first <= mark.offset + 1

    @property
    def id(self) -> str:
        """The id of its stream at the last look."""
        return id_of(self._info["master_replid"])

    def look(self) -> dict[str, Any]:
        """Return its INFO about the server and its replication."""
        info: Any = self.client.info("server", "replication")
        if info["role"] != "master":
            raise redis.ConnectionError(f"{self.url} is no master any more")
        self._info |= info
        return dict(info)

    def offset(self) -> int:
        """Return where its stream ends now."""
        return int(self.look()["master_repl_offset"])

    def replicas(self) -> list[Address]:
        return replicas_in(self.look())

    def has_sentinels(self) -> bool:
        """Return whether Sentinels watch it; for a user who may not ask that, whether they may."""
        if self.slots:
            return False
        try:
            return has_listening_sentinels(self.client)
        except redis.ResponseError:
            stats: Any = self.client.info("stats")
            return bool(self.replicas() and stats.get("pubsub_channels"))

    def knows_command(self, name: bytes) -> bool:
        """Return whether it has a command that needs arguments."""
        return "unknown command" not in str(self.read(0, [[name]]).replies[0])

    def read(self, database: int, requests: Sequence[Words]) -> Read:
        """Send some requests in one piece. That needs no right to MULTI, and works for several slots."""
        place = [b"INFO", b"replication"]
        sent = [place, *[[b"SELECT", b"%d" % database]] * bool(database), *requests, place]
        sent += [[b"SELECT", b"0"]] * bool(database)
        before, *replies = exchange(self.client, b"".join(map(encoded, sent)), len(sent))
        selected, *replies, after = replies[:-1] if database else [b"OK", *replies]
        if isinstance(selected, redis.RedisError):
            replies = [selected] * len(replies)
        id, offset = _place_in(after)
        return Read(replies, id, offset, _place_in(before) == (id, offset))

    def time_ms(self) -> int:
        """Return the time of its clock."""
        info: Any = self.client.info("server")
        return int(info["server_time_usec"]) // 1000


def _place_in(info: bytes | redis.RedisError) -> tuple[str, int]:
    if isinstance(info, redis.RedisError):
        raise redis.ConnectionError(str(info))
    fields = dict(line.partition(":")[::2] for line in info.decode(errors="replace").splitlines())
    return fields["master_replid"], int(fields["master_repl_offset"])


class Source:
    """The masters as they were at the last `survey`, in the order of their slots."""

    def __init__(self, url: Url) -> None:
        self.url = url
        self.shards: list[Shard] = []
        self.layout = ""  # a digest of which slots are together
        self._masters: list[Master] = []  # of a cluster
        self._addresses = url.addresses  # a node of a cluster may fail, so all masters are added
        self.family = Family(url)
        self.ids: set[str] = set()  # of the streams that the copy is from

    def survey(self) -> None:
        """Find the masters. Raises RedisError, CommandFailed."""
        self.close()
        url, masters = self._look()
        places = [url_at(url, master.address) if master.address else url for master in masters]
        self.shards = [*map(Shard, places, masters)] if masters else [Shard(url, None)]
        self._masters = masters
        self.layout = xxh3_64_hexdigest(repr([master.slots for master in masters]).encode())
        if url.addresses:
            self._addresses = (*dict.fromkeys([*self.url.addresses, *(place.addresses[0] for place in places)]),)

    def look(self) -> list[bool]:
        """Note the replicas, and return for each master whether it shuts down. Raises RedisError."""
        infos = [shard.look() for shard in self.shards]
        if not self._masters:
            self.family.note(replicas_in(infos[0]))
        return ["shutdown_in_milliseconds" in info for info in infos]

    def check_layout(self) -> None:
        """Raise RedisError if a cluster has moved slots or replaced a master since, or is moving a slot."""
        for shard, master in zip(self.shards, self._masters, strict=False):
            # Only a node's own line shows a move under way, and the others may not have heard of its end.
            if check_node(shard.client, master) != master.slots:
                raise redis.ConnectionError("the cluster has moved slots")
        if self._masters and _unplaced(self._look()[1]) != _unplaced(self._masters):
            raise redis.ConnectionError("the cluster has moved slots or replaced a master")

    def _look(self) -> tuple[Url, list[Master]]:
        known = self.url._replace(addresses=self._addresses) if self._masters else self.family.find_master(self.ids)
        url = reachable(known)
        return url, sorted(masters_of(url) or (), key=lambda master: master.slots)

    def shard_of(self, key: bytes) -> Shard:
        """Return the master that has a key."""
        if len(self.shards) == 1:
            return self.shards[0]
        slot = key_slot(key)
        return next(shard for shard in self.shards if any(slot in slots for slots in shard.slots))

    def close(self) -> None:
        """Close the connections."""
        for shard in self.shards:
            shard.client.close()


def _unplaced(masters: list[Master]) -> list[Master]:
    return [master._replace(address=None) for master in masters]  # the node that is asked shows none for itself
