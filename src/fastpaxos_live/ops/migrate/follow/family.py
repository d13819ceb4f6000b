"""The master and the replicas of a source that is no cluster. After a failover, one of them has its data.

An address only says where to ask. What counts is the id of the replication stream that a server shows there.

The tool notes the master's replicas, and the masters that Sentinels announce in the stream. After a break it asks all
these, and follows the master whose stream descends from the cell's. A server that has been away from a running master
for two minutes is forgotten.

A cutover fails if one of those servers is a master beside the source, and was promoted or has Sentinels. It need not
descend from the source's present stream, because a master that restarts begins another one. To hear of such a server, a
cutover listens to the stream for at least 4 s, unless the source is a cluster. It can't ask the source whether there
are Sentinels, since those connect anew after a failover or a restart.
"""

import time
from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from typing import Any

import redis

from ....text import Address, InputError, Url, parse_address
from ... import feedback
from ..read.server import connect, reachable
from .steps import HELLO

ANSWER_S = 3  # for a server that may be gone
FORGET_S = 120.0  # if a master outlasts a replica's leaving by this long, that was no failover
MEMBERS_MAX = 64


def url_at(url: Url, address: Address) -> Url:
    """Return the URL of another server with the same login."""
    return url._replace(addresses=(address,), scheme=url.scheme.replace("unix", "redis"), path="")


def impatient(url: Url) -> Url:
    limits = dict.fromkeys(("socket_timeout", "socket_connect_timeout"), str(ANSWER_S))
    return url._replace(options=limits | url.options)


def id_of(field: object) -> str:
    return str(field).zfill(40)  # redis-py makes a number of digits


def replicas_in(info: dict[str, Any]) -> list[Address]:
    """Return the replicas in a master's INFO. A tool like this one has no port."""
    rows = (info.get(f"slave{number}") for number in range(info.get("connected_slaves", 0)))
    return [Address(str(row["ip"]), row["port"]) for row in rows if isinstance(row, dict) and row.get("port")]


def has_listening_sentinels(server: redis.Redis) -> bool:
    return bool(server.execute_command("PUBSUB", "NUMSUB", HELLO)[1])


def _replication_at(url: Url) -> dict[str, Any]:
    with closing(connect(reachable(url))) as server:
        info: Any = server.info("replication")
    return dict(info)


class Family:
    """The servers that have lately belonged together."""

    def __init__(self, named: Url) -> None:
        self._named = self.master = named
        self._seen: dict[Address, float] = {}  # when each last did (monotonic)
        self._parent = ""  # the id of the stream that the master has left
        self.has_failed_over = False

    def note(self, members: Iterable[Address]) -> None:
        """Take members that the master, which has just answered, or a Sentinel has named."""
        now = time.monotonic()
        self._seen |= dict.fromkeys(members, now)
        self._seen = dict([(member, at) for member, at in self._seen.items() if now < at + FORGET_S][:MEMBERS_MAX])

    def stored(self) -> list[str]:
        """Return what the next process needs: the URL, the master if that has changed, and the others."""
        moved = "" if self.master == self._named else str(self.master.addresses[0])
        return [str(self._named), moved, *map(str, self._seen)] if moved or self._seen else []

    def load(self, stored: list[str]) -> None:
        """Take that, if it is about the same URL."""
        if stored[:1] == [str(self._named)]:
            with suppress(InputError):
                self.note(map(parse_address, stored[2:]))
                self.master = url_at(self._named, parse_address(stored[1])) if stored[1] else self._named

    def find_master(self, ids: Collection[str]) -> Url:
        """Return the master whose data descends from one of these streams, or else the URL. Raises ConnectionError."""
        if not ids:
            return self.master
        others = (*self._named.addresses, *self._seen)
        places, orphan = [self.master, *(url_at(self._named, one) for one in others)], ""
        for number, url in enumerate(places):
            with suppress(redis.RedisError, KeyError):
                asked = impatient(url) if number else url  # a master that only stalls must not be left
                if url in places[:number] or not _descends(info := _replication_at(asked), ids):
                    continue
                if info["role"] == "master":
                    self.has_failed_over |= url != self.master
                    self.note(self.master.addresses if url != self.master else ())
                    self.master, self._parent = url, id_of(info["master_replid2"])
                    return url
                places.append(url_at(self._named, Address(str(info["master_host"]), info["master_port"])))
                orphan = f"{url} is a replica of {places[-1]}, which is down, refuses the login, or has other data"
        if orphan:
            raise redis.ConnectionError(orphan)
        self.master = self._named
        return self._named

    def rival(self, id: str, attached: Collection[Address]) -> Url | None:
        """Return another master beside that of this stream: one of the family, or the one that the user named."""
        if self.master != self._named:
            try:
                info = _replication_at(impatient(self._named))
                if info.get("role") == "master" and id_of(info.get("master_replid")) != id:
                    return self._named
            except redis.RedisError as error:
                feedback.warn(f"the former master {self._named} must not take writes again; it is not fenced: {error}")
        for url in (url_at(self._named, member) for member in self._seen if member not in attached):
            try:
                if self._is_rival(impatient(url), id):
                    return url
            except redis.RedisError as error:  # it may be gone, or be the source itself behind NAT
                feedback.warn(f"check that {url} is no second master, since it can't be asked: {error}")
        return None

    def _is_rival(self, url: Url, id: str) -> bool:
        info = _replication_at(url)
        own = id_of(info.get("master_replid"))
        if info.get("role") != "master" or own == id:
            return False
        # Behind NAT the address may be a stranger's. Descent can't tell, since a restart begins another stream.
        if own == self._parent or info.get("second_repl_offset", -1) >= 0:
            return True
        with closing(connect(reachable(url))) as server:
            return has_listening_sentinels(server)

    def named_is_master(self) -> bool:
        with suppress(redis.RedisError):
            return _replication_at(impatient(self._named)).get("role") == "master"
        return False


def _descends(info: dict[str, Any], ids: Collection[str]) -> bool:
    return any(id_of(info[name]) in ids for name in ("master_replid", "master_replid2"))
