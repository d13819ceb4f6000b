"""Finds the cells of a cluster from one of them, and asks all at once. The right `+info` is enough for most of it."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import combinations
from typing import Any

import redis

from ...client.login import Login
from ...host.cluster import calls
from ...host.cluster.slots import Slots, shared
from ...spec.cluster import CELLS_MAX
from ...text import Address, parse_address
from ..migrate.read.extras import libraries_of
from ..remote.identity import stranger
from ..remote.query import Asker, Info, Member, best_informed, find_master, members_of

TIMEOUT_S = 1.0  # for each replica of another cell


def record_of(text: object) -> dict[str, str]:
    """Return the parts of a field of INFO that consists of key=value."""
    return dict(part.partition("=")[::2] for part in str(text).split(","))


def databases_of(info: Info) -> list[dict[str, str]]:
    """Return the records of the databases that have keys."""
    return [record_of(value) for name, value in info.items() if name[:2] == "db" and name[2:].isdigit()]


def slots_of(text: object) -> Slots:
    """Return the slots in a field of INFO."""
    return tuple((int(run.partition("-")[0]), int(run.rpartition("-")[2])) for run in str(text).split())


@dataclass
class Reading:
    """What the replicas of one cell have answered."""

    id: str
    name: str
    members: Sequence[Member]
    infos: Sequence[Info | None]  # of each member
    silence: str = ""  # why none has answered
    is_given: bool = True  # else only a map names it
    has: dict[str, dict[bytes, bytes]] = field(default_factory=dict)  # "users" and "functions", if the master has told
    progress: calls.Progress | None = None
    shares_name: bool = False  # with another cell of the survey
    twin: Address | None = None  # at which the other cells reach one in service with the same id
    contested: dict[str, Slots] = field(default_factory=dict)  # by id: the slots that another cell serves, too

    def __str__(self) -> str:
        return f"{self.name} ({min(member.client for member in self.members)})" if self.shares_name else self.name

    @property
    def answers(self) -> list[Info]:
        # A replica at its client limit was asked by HTTP, which gives only some fields.
        return [info for info in self.infos if info and info["cell_id"] == self.id and not info.get("clients_full")]

    @property
    def master(self) -> Info | None:
        return find_master(self.answers)

    @property
    def info(self) -> Info:
        """That of the replica which knows most; empty if none has answered."""
        return best_informed(self.answers)

    @property
    def cluster(self) -> str | None:
        """The id of its cluster. INFO's parser takes one without letters for a number."""
        return str(self.info["cluster_id"]).zfill(16) if "cluster_id" in self.info else None

    @property
    def address(self) -> Address:
        """That of its master, or else of any replica that has answered."""
        best = self.info
        pairs = zip(self.members, self.infos, strict=True)
        return next((member for member, info in pairs if info is best), self.members[0]).client

    @property
    def served(self) -> Slots:
        """The slots for which its master answers."""
        master = self.master or {}
        is_in_service = master.get("lease_held") and master.get("cluster_suspended") == 0
        return slots_of(master["cluster_slot_ranges"]) if is_in_service else ()

    def named(self) -> list[dict[str, str]]:
        """Return the cells that its map names, those that call it, and the one to which it has given way."""
        more = (text for name, text in self.info.items() if name.startswith(("cluster_caller", "cluster_rival")))
        return [*self.others(), *map(record_of, more)]

    def others(self) -> list[dict[str, str]]:
        """Return the cells that its map names."""
        numbers = range(1, self.info.get("cluster_cells", 0))
        return [record_of(self.info[name]) for number in numbers if (name := f"cluster_cell{number}") in self.info]


def survey(given: Sequence[Reading], login: Login, *, has_details: bool) -> list[Reading]:
    """Return these readings, and those of all cells that the maps of the first one's cluster name."""
    readings = {reading.id: reading for reading in given}
    cluster = next((reading.cluster for reading in given if reading.cluster), None)
    with ThreadPoolExecutor(CELLS_MAX) as pool:
        while missing := {
            cell["id"]: cell for reading in readings.values() if reading.cluster == cluster
            for cell in reading.named() if cell["id"] not in readings and cell["clients"]
        }:
            readings |= {reading.id: reading for reading in pool.map(lambda cell: _read(cell, login), missing.values())}
        inside = [reading for reading in readings.values() if cluster and reading.cluster == cluster]
        list(pool.map(lambda reading: _find_twin(reading, inside, login), readings.values()))
        _find_contested(inside, login)
        if has_details:
            serving = [reading for reading in readings.values() if reading.master and reading.cluster == cluster]
            list(pool.map(lambda reading: _add_details(reading, login), serving))
    for reading in readings.values():
        reading.shares_name = sum(other.name == reading.name for other in readings.values()) > 1
    return list(readings.values())


def _read(cell: dict[str, str], login: Login) -> Reading:
    # A map does not know which members vote, and may be behind: the cell's own list counts.
    members = [Member(text, parse_address(text), "", text) for text in cell["clients"].split()]
    with closing(Asker(TIMEOUT_S, login)) as asker:
        infos = asker.ask_all(members)
        reading = Reading(cell["id"], cell["name"], members, infos, is_given=False)
        if not reading.answers:
            other = next(filter(None, infos), None)
            reading.silence = (
                f"another cell, {other['cell']} with the id {other['cell_id']}, has its address" if other
                else asker.no_answer(*(member.client for member in members)))
            return reading
        known = {member.client: info for member, info in zip(members, infos, strict=True)}
        name, members = str(reading.info["cell"]), members_of(reading.info)
        new = [member for member in members if member.client not in known]
        known |= zip((member.client for member in new), asker.ask_all(new), strict=True)
    return Reading(cell["id"], name, members, [known[member.client] for member in members], is_given=False)


def _find_twin(reading: Reading, inside: Sequence[Reading], login: Login) -> None:
    own = {member.client for member, info in zip(reading.members, reading.infos, strict=True) if info}
    named = {  # by the address of the master
        parse_address(cell["clients"].split()[0]): cell for other in inside if other.served for cell in other.others()
        if cell["id"] == reading.id and cell["clients"] and cell["silent"] == "0"}
    for address in named.keys() - own if reading.answers else ():
        twin = _read(named[address], login)
        if twin.served and (own.isdisjoint(one.client for one in twin.members) or stranger(twin.info, reading.info)):
            reading.twin = twin.address


def _find_contested(inside: Sequence[Reading], login: Login) -> None:
    for one, other in combinations(inside, 2):
        slots = shared(one.served, other.served)
        for reading in (one, other) if slots else ():  # a slot that has moved between two answers is in both
            again = _read({"id": reading.id, "name": reading.name, "clients": str(reading.address)}, login)
            slots = shared(slots, again.served)
        if slots:
            one.contested[other.id] = slots


def _add_details(reading: Reading, login: Login) -> None:
    readers: dict[str, Callable[[redis.Redis], dict[bytes, bytes]]] = {"users": _users, "functions": libraries_of}
    client = login.connect(reading.address, socket_timeout=TIMEOUT_S, socket_connect_timeout=TIMEOUT_S)
    with client, suppress(redis.RedisError, calls.Refusal):
        for kind, read in readers.items():
            with suppress(redis.ResponseError):  # the user lacks that right
                reading.has[kind] = read(client)
        if "cluster_move" in reading.info:
            reply: Any = client.execute_command("FPL.CLUSTER", "CALL", calls.encode(calls.Look(int(reading.id, 16))))
            reading.progress = calls.reply_of(reply, calls.View).progress


def _users(client: redis.Redis) -> dict[bytes, bytes]:
    # The default user is each cell's own: `cluster add` does not copy it.
    lines = (line.split(b" ", 2) for line in client.execute_command("ACL", "LIST"))
    return {name: rules for _, name, rules in lines if name != b"default"}
