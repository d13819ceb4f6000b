"""Queries to the replicas of a cell, by INFO or admin HTTP."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPException
from typing import Any, NamedTuple

import redis

from ...client.login import Login, refusal_of, status_text
from ...codec.reply import CLIENTS_FULL
from ...config.layout import PEER_OFFSET
from ...spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES
from ...spec.limits import REPLICAS_MAX
from ...text import Address, parse_address
from ..errors import CommandFailed
from .identity import is_older, stranger

TIMEOUT_S = 2.0

# INFO fields that are text even if they are digits
NAMES = {"cell", "cell_id", "replica", "master", "active_replicas", "lagging", "connected_replicas"}
NUMBER = re.compile("-?[0-9]+")
RECORD = re.compile("(member|cause|reader)[0-9]+")  # INFO fields that consist of key=value
ADMIN_URL = re.compile(r"\s*https?://([^/]*)(?:/status|/)?\s*", re.IGNORECASE)
LEVELS = ("level", "level_needed", "level_supported")
_OF_PEER_PORTS = ("connection closed", "Connection reset by peer", "not a fastpaxos-live replica")  # as `trouble_text`

Info = dict[str, Any]

observers: list[Callable[[Address, Info], None]] = []  # of each answer, while a tool runs (tunnel.py)

ADDRESS_HELP = "A replica's client address, or a comma-separated list; the first that answers is used."

_takes_old_cells = False


class OldCell(CommandFailed):
    """The cell runs below LEVEL_MIN. No further attempt helps."""


@contextmanager
def taking_old_cells() -> Iterator[None]:
    """Let this process work with cells below LEVEL_MIN, as the tools must that save their data before an upgrade."""
    global _takes_old_cells
    _takes_old_cells = True
    try:
        yield
    finally:
        _takes_old_cells = False


def refuse_old_cell(address: Address, fields: Info) -> None:
    """Raise OldCell if the replica with this INFO or /status runs below LEVEL_MIN."""
    supported, needed = fields.get("level_supported", 1), fields.get("level_needed", 1)
    # A replica that is new or rebuilds has a low level in any cell. The second entry of a cell has its level.
    knows_level = fields.get("serving") or not fields.get("not_ready_reason") and fields.get("instance_applied", 0) > 1
    is_held_back = supported < LEVEL_MAX and needed < LEVEL_MIN and knows_level
    if (supported < LEVEL_MIN or is_held_back) and not _takes_old_cells:
        raise OldCell(
            f"the replica at {address} runs at level {needed}, and this release works from level {LEVEL_MIN} on: "
            f"either finish the upgrade with {RELEASES[LEVEL_MIN]} first, or back up, upgrade the archiver, stop all "
            "replicas, and start them with this release")


class Member(NamedTuple):
    """A replica as listed in INFO."""

    name: str
    client: Address
    peer: str
    admin: str
    standing: str = "voter"  # or "returning" after a recovery, or "learner"
    is_witness: bool = False

    @property
    def is_voter(self) -> bool:
        """Whether the cell is meant to count on it."""
        return self.standing != "learner"


class Asker:
    """A client that keeps its connections to the replicas from one query to the next."""

    def __init__(self, timeout_s: float = TIMEOUT_S, login: Login | None = None) -> None:
        """Ask as that user; by default as that of the environment. Raises InputError."""
        self._timeout_s = timeout_s
        self.login = login or Login.of_environment()
        self._connections: dict[Address, redis.Redis] = {}
        self._pool = ThreadPoolExecutor(REPLICAS_MAX + 1, thread_name_prefix="ask")  # and one for `begin`
        self.errors: dict[Address, str] = {}  # why the last query there failed
        self._raised: set[str] = set()  # the names of cells that have shown a level that serves
        self._refusals: dict[Address, str] = {}  # the same, if that was the user

    def ask(self, address: Address) -> Info | None:
        """Return INFO of the replica at that address; None if it does not answer. Raises OldCell."""
        connection = self.connection(address)
        self._refusals.pop(address, None)
        try:
            info = connection.info()
        except Exception as error:  # redis-py fails in many ways on the replies of other services
            connection.close()
            self.errors[address] = trouble_text(error)
            if refusal := refusal_of(error):
                self._refusals[address] = refusal
            return None
        if "replica_role" not in info:
            self.errors[address] = "not a fastpaxos-live replica"
            return None
        if info.get("level", 1) >= LEVEL_MIN:
            self._raised.add(info["cell"])
        elif info["cell"] in self._raised and info.get("level_supported", 1) < LEVEL_MIN:
            self.errors[address] = "its release is too old for this cell: start it with this one"
            return None
        refuse_old_cell(address, info)
        for observe in observers:
            observe(address, info)
        return info

    def ask_any(self, addresses: str) -> Info:
        """Return INFO of the first replica that answers at these client addresses, or at this URL of admin HTTP.

        Raises CommandFailed, InputError.
        """
        self.login.check(addresses)
        if url := ADMIN_URL.fullmatch(addresses):
            return self._ask_admin(parse_address(url[1]))
        places = self.login.addresses(addresses)
        if found := next(filter(None, map(self.ask, places)), None):
            return found
        if len(places) == 1 and self.errors[places[0]] in (*_OF_PEER_PORTS, "timed out"):
            return self._ask_other_port(places[0])
        is_full = any(self.errors[place] == CLIENTS_FULL for place in places)
        hint = "; try its admin address, as http://HOST:PORT" if is_full else ""
        raise CommandFailed(self.no_answer(*places) + hint)

    def _ask_other_port(self, place: Address) -> Info:
        # It may be an admin port, which waits for the end of a request that it can't read. Raises CommandFailed.
        if info := self._try_admin(place):
            return info
        hint = f"; if that is its port for peers, clients usually have {place.port - PEER_OFFSET}"
        may_be_for_peers = place.port > PEER_OFFSET and self.errors[place] in _OF_PEER_PORTS
        raise CommandFailed(self.no_answer(place) + hint * may_be_for_peers)

    def no_answer(self, *addresses: Address) -> str:
        """Return the message for addresses at which `ask` has failed, with the causes."""
        causes = dict.fromkeys(self.errors[address] for address in addresses)
        return f"no replica answers at {','.join(map(str, addresses))}: {', '.join(causes)}"

    def refusals(self) -> list[str]:
        """Return a line for each replica that has refused the user at the last query."""
        return [f"{address} refuses the {'connection' if 'TLS' in why else 'user'}: {why}"
                for address, why in sorted(self._refusals.items())]

    def ask_member(self, member: Member) -> Info | None:
        """Do the same as `ask`. If the replica is at its client limit, return the fields that its admin HTTP has."""
        info = self.ask(member.client)
        if info is None and self.errors[member.client] == CLIENTS_FULL:
            found = self._try_admin(parse_address(member.admin))
            return found and {**found, "clients_full": 1}
        return info

    def _try_admin(self, admin: Address) -> Info | None:
        try:
            return self._ask_admin(admin)
        except OldCell:
            raise
        except CommandFailed:
            return None

    def _ask_admin(self, admin: Address) -> Info:
        status = fetch(admin, "/status", self._timeout_s, self.login)
        refuse_old_cell(admin, status)
        try:
            return info_of(status)
        except (KeyError, TypeError):
            raise CommandFailed(f"no status at http://{admin}/status: not a fastpaxos-live replica") from None

    def connection(self, address: Address) -> redis.Redis:
        """Return the client for that address; it never repeats a request."""
        connection = self._connections.get(address)
        if connection is None:
            connection = self._connections[address] = self.login.connect(
                address, socket_timeout=self._timeout_s, socket_connect_timeout=self._timeout_s)
            connection.set_response_callback("INFO", parse_info)
        return connection

    def ask_all(self, members: Sequence[Member]) -> list[Info | None]:
        """Query several replicas in parallel, as `ask_member` does."""
        return list(self._pool.map(self.ask_member, members))

    def ask_master(self, info: Info) -> Info | None:
        """Return INFO of the master of the cell that a replica with this INFO is in; None if no master answers.

        If that replica was reached through a tunnel, another cell may have the members' addresses here.
        """
        answers = self.ask_all(members_of(info))
        return find_master([each for each in answers if each and not stranger(each, info)])

    def full_replica(self, witness: Info) -> Address:
        """Return the address of a replica with the keys, in the cell of a witness with this INFO. Raises CommandFailed.

        It is the master, or else the one that has applied most.
        """
        members = [member for member in members_of(witness) if member.name != witness["replica"]]
        found = {
            member.client: info for member, info in zip(members, self.ask_all(members), strict=True)
            if info and not info.get("witness") and not stranger(info, witness)}
        if not found:
            raise CommandFailed(f"{witness['replica']} is a witness, which has no keys, and no full replica answers")
        best = best_informed([*found.values()])
        return next(address for address, info in found.items() if info is best)

    def begin(self, members: Sequence[Member]) -> Future[list[Info | None]]:
        """Begin to query several replicas, as `ask_all` does."""
        return self._pool.submit(self.ask_all, members)

    def close(self) -> None:
        """Close the connections."""
        self._pool.shutdown()
        for connection in self._connections.values():
            connection.close()


class Survey:
    """Asks all members of the cell at an address, again and again. Only the first time needs an answer from there."""

    def __init__(self, asker: Asker, address: str) -> None:
        self._asker = asker
        self._address = address
        self._first: Info | None = None
        self._named: Info = {}  # the last answer from `address`
        self.strangers: dict[Member, str] = {}  # why their answers did not count at the last query
        self.infos: list[Info | None] = []  # the answers to that query

    def ask(self) -> tuple[str, list[Member], list[Info | None]]:
        """Return the cell's name, its members, and INFO of each. Raises as `Asker.ask_any` does.

        If the address is that of a tunnel, another cell may have the members' addresses here: that is an error.
        The members are those that the master lists, or else the replica that has applied most.
        """
        if self._first is None:
            self._first = self._named = self._asker.ask_any(self._address)
        members = members_of(first := self._first)
        infos = self._ask_all(members)
        ids = {info["cell_id"] for info in infos if info and info["cell"] == first["cell"]}
        if ids and not {first["cell_id"], None} & ids:
            self._first = None
            raise CommandFailed(
                f"another cell named {first['cell']} has the addresses of the members that {self._address} lists")
        own = [info for info in infos if info and info["cell_id"] == first["cell_id"]]
        newest = find_master(own) or max(own, key=lambda info: info["instance_applied"], default=first)
        if members_of(newest) != members:
            first = self._first = newest
            members = members_of(first)
            infos = self._ask_all(members)
        self.infos = infos
        return str(first["cell"]), members, infos

    def _ask_all(self, members: Sequence[Member]) -> list[Info | None]:
        infos, self.strangers = self._asker.ask_all(members), {}
        if any(map(self._strangeness, infos)):
            self.ask_named()  # it may have given way since
            given = [] if ADMIN_URL.fullmatch(self._address) else self._asker.login.addresses(self._address)
            self.strangers = {
                member: why for member, info in zip(members, infos, strict=True)
                if (why := self._strangeness(info)) and member.client not in given}
        return [None if member in self.strangers else info for member, info in zip(members, infos, strict=True)]

    def _strangeness(self, info: Info | None) -> str:
        if is_older(info, self._named):
            return "has the log from before the recovery or restore"
        why = info and info["cell_id"] == self._named["cell_id"] and stranger(info, self._named)
        return f"is {why}" if why else ""

    def ask_named(self) -> Info | None:
        """Ask at the given address again, and return the answer."""
        with suppress(CommandFailed):
            self._named = self._asker.ask_any(self._address)
            return self._named
        return None

    def refusal(self, member: Member) -> str:
        """Return why TLS or the login has failed at the last query of a member, or ""."""
        return self._asker._refusals.get(member.client, "")


def trouble_text(error: BaseException) -> str:
    """Return in a few words why a query failed."""
    if CLIENTS_FULL in str(error):
        return CLIENTS_FULL
    if refusal := refusal_of(error):
        return refusal
    if isinstance(error, TimeoutError | redis.TimeoutError):
        return "timed out"
    for each in (error, error.__context__):
        if isinstance(each, OSError) and each.strerror:
            return each.strerror
    return "connection closed" if isinstance(error, redis.ConnectionError) else "not a fastpaxos-live replica"


def fetch(admin: Address, path: str, timeout_s: float = TIMEOUT_S, login: Login | None = None) -> dict[str, Any]:
    """Return the JSON at a path of admin HTTP. Raises CommandFailed, InputError."""
    login = login or Login.of_environment()
    try:
        with closing(login.admin(admin, timeout_s)) as connection:
            response = connection.get(path)
            if response.status != 200:
                cause = status_text(response)
            elif isinstance(found := json.load(response), dict) and "replica" in found:
                return found
            else:
                cause = "not a fastpaxos-live replica"
    except (OSError, HTTPException, ValueError) as error:
        cause = trouble_text(error)
    raise CommandFailed(f"no {path[1:]} at {'https' if login.trust else 'http'}://{admin}{path}: {cause}")


def info_of(status: dict[str, Any]) -> Info:
    """Return the fields of INFO that `report` and `ask_master` need, from /status."""
    same = (
        "cell", "replica", "serving", "voting", "epoch", "sequence_number", "instance_committed", "instance_applied",
        "failures_tolerated", "incarnation", "cell_id", "process_id", "uptime_in_seconds", *LEVELS,
    )  # fmt: skip
    info = {name: status[name] for name in same} | {
        "replica_role": status["role"],
        "active_replicas": ",".join(status["active_replicas"]),
        "lease_held": status["lease_us_left"] > 0,
        "lease_ms_left": status["lease_us_left"] // 1000,
        "operations_applied": status["operations"],
        "reads_answered": status["reads"],
        "master": status.get("master") or "",
        "fastpaxos_version": status["version"],
    }
    optional = ("disk_full", "disk_stalled_ms", "not_ready_reason", "host_failures_tolerated", "quorum", "witness")
    info |= {name: status[name] for name in optional if name in status}
    for number, cause in enumerate(status.get("causes", ()), 1):
        info[f"cause{number}"] = cause | {"replicas": " ".join(cause["replicas"])}
    if "linked" in status:
        info["connected_replicas"] = ",".join(status["linked"])
    info["members"] = len(members := status["members"])
    return info | {f"member{number}": member for number, member in enumerate(members, 1)}


def parse_info(text: bytes, **_: Any) -> Info:
    """Return the fields of INFO. redis-py's own parser would turn names such as 007 or 1.10 into numbers."""
    info: Info = {}
    for line in text.decode(errors="replace").splitlines():
        name, colon, value = line.partition(":")
        if not colon or name.startswith("#"):
            continue
        if RECORD.fullmatch(name):
            info[name] = dict(part.partition("=")[::2] for part in value.split(","))
        else:
            info[name] = int(value) if name not in NAMES and NUMBER.fullmatch(value) else value
    return info


def members_of(info: Info) -> list[Member]:
    """Return the cell's members as listed in one replica's INFO."""
    members = []
    for number in range(1, int(info["members"]) + 1):
        fields = info[f"member{number}"]
        client = parse_address(str(fields["client"]))
        standing = str(fields.get("standing", "voter"))
        members.append(Member(
            str(fields["name"]), client, str(fields["peer"]), str(fields["admin"]), standing, "witness" in fields))
    return members


def file_sources(master: Info) -> list[Member]:
    """Return the members in the order in which tools read their files: followers, the master, and witnesses."""
    return sorted(members_of(master), key=lambda member: (member.is_witness, member.name == master["replica"]))


def causes_of(info: Info) -> list[dict[str, Any]]:
    """Return the causes in one replica's INFO, as `/status` has them."""
    records = [fields for name, fields in info.items() if name.startswith("cause") and isinstance(fields, dict)]
    return [
        {key: str(fields.get(key, "")) for key in ("kind", "severity", "text", "remedy")}
        | {"replicas": str(fields.get("replicas", "")).split()}
        for fields in records
    ]


def find_master(infos: Sequence[Info]) -> Info | None:
    """Return the serving master; of two the newer one, since the other has not noticed yet that it is deposed."""
    masters = [info for info in infos if info["replica_role"] == "master" and info["serving"]]
    return max(masters, key=lambda info: info["sequence_number"], default=None)


def best_informed(infos: Sequence[Info]) -> Info:
    """Return the master, or else the replica that has applied most; a witness knows nothing of keys or clusters."""
    return find_master(infos) or max(
        infos, key=lambda info: (not info.get("witness"), info["instance_applied"]), default={})


def answering(text: str, *, needs_keys: bool = True) -> Address:
    """Return the first address in the text at which a replica answers. Raises InputError, CommandFailed.

    With `needs_keys`, a witness only leads to a full replica, and only if no other one in the text answers.
    """
    addresses, witness = Login.of_environment().addresses(text), None
    with closing(Asker()) as asker:
        for address in addresses:
            if (info := asker.ask(address)) and not (needs_keys and info.get("witness")):
                return address
            witness = witness or info
        if witness:
            return asker.full_replica(witness)
    raise CommandFailed(asker.no_answer(*addresses))
