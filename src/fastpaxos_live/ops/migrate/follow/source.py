"""The masters of the source: one server, or those of a cluster."""

from typing import Any, NamedTuple

import redis
from redis.crc import key_slot
from xxhash import xxh3_64_hexdigest

from ....text import Url
from ...errors import CommandFailed
from ..read.server import Master, check_node, connect, identity_of, is_replica_of_cell, masters_of, reachable

MAJOR_MIN = 7  # earlier releases send their replicas durations in place of deadlines, and scripts in place of writes


class Mark(NamedTuple):
    """A place in the replication stream of a master."""

    id: str  # of the stream
    offset: int  # of the last byte before it
    database: int  # that the stream has selected there


class Shard:
    """A master. Each method raises RedisError."""

    def __init__(self, url: Url, master: Master | None) -> None:
        """Look at it. Raises CommandFailed for a server that can't be followed."""
        self.url, self.client = url, connect(url)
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
        return mark.id in (_id_of(self._info[name]) for name in ("master_replid", "master_replid2"))

    def has_lost(self, mark: Mark) -> bool:
        """Return whether its data left that stream before the mark, as when it has restarted from an older dump."""
        left_at: int = self._info["second_repl_offset"]
        return mark.id == _id_of(self._info["master_replid2"]) and left_at <= mark.offset

    def may_resume(self, mark: Mark) -> bool:
        """Return whether its backlog had all after that mark. To ask it for more would start a snapshot."""
        first: int = self._info["repl_backlog_first_byte_offset"]
        return self.knows(mark) and 0 < first <= mark.offset + 1

    def offset(self) -> int:
        """Return where its stream ends now."""
        info: Any = self.client.info("replication")
        if info["role"] != "master":
            raise redis.ConnectionError(f"{self.url} is no master any more")
        return int(info["master_repl_offset"])

    def time_ms(self) -> int:
        """Return the time of its clock."""
        info: Any = self.client.info("server")
        return int(info["server_time_usec"]) // 1000


def _id_of(field: object) -> str:
    return str(field).zfill(40)  # redis-py makes a number of digits


class Source:
    """The masters as they were at the last `survey`, in the order of their slots."""

    def __init__(self, url: Url) -> None:
        self.url = url
        self.shards: list[Shard] = []
        self.layout = ""  # a digest of which slots are together
        self._masters: list[Master] = []  # of a cluster
        self._addresses = url.addresses  # a node of a cluster may fail, so all masters are added

    def survey(self) -> None:
        """Find the masters. Raises RedisError, CommandFailed."""
        self.close()
        url, masters = self._look()
        places = [
            url._replace(addresses=(master.address,), scheme=url.scheme.replace("unix", "redis"), path="")
            if master.address else url for master in masters]
        self.shards = [*map(Shard, places, masters)] if masters else [Shard(url, None)]
        self._masters = masters
        self.layout = xxh3_64_hexdigest(repr([master.slots for master in masters]).encode())
        if url.addresses:
            self._addresses = (*dict.fromkeys([*self.url.addresses, *(place.addresses[0] for place in places)]),)

    def check_layout(self) -> None:
        """Raise RedisError if a cluster has moved slots or replaced a master since, or is moving a slot."""
        for shard, master in zip(self.shards, self._masters, strict=False):
            # Only a node's own line shows a move under way, and the others may not have heard of its end.
            if check_node(shard.client, master) != master.slots:
                raise redis.ConnectionError("the cluster has moved slots")
        if self._masters and _unplaced(self._look()[1]) != _unplaced(self._masters):
            raise redis.ConnectionError("the cluster has moved slots or replaced a master")

    def _look(self) -> tuple[Url, list[Master]]:
        url = reachable(self.url._replace(addresses=self._addresses))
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
