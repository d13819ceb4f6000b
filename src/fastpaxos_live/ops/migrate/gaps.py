"""What the applications of a running Redis would miss in a cell: commands that they have run, its version, and guards.

Equal keys say nothing about that: FT.SEARCH works on plain hashes. The evidence is INFO commandstats, which counts from
a server's start or its last CONFIG RESETSTAT, and includes the calls of scripts.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import redis

from ...config.settings import RedisTable
from ...spec.commands import COMMANDS
from ...text import Url, escape
from .. import feedback
from ..errors import CommandFailed
from . import protections
from .follow.family import impatient, replicas_in, url_at
from .protections import release_of
from .read.server import connect, is_replica_of_cell, masters_of, reachable, reason_of
from .write.target import Target

REFUSAL = "the cell may not serve the source's applications, and --require-compatible is set"

# Replicas, Sentinels, the managers of a cluster and this tool send these. No application needs them in a cell.
_OF_TOPOLOGY = re.compile(
    r"psync|replicaof|slaveof|migrate|restore-asking|trimslots|post|host|_.*|(search|timeseries)\.cluster.*"
    r"|cluster\|(?!(count|get)keysinslot|replicas|slaves).*"
)


class Offer(NamedTuple):
    """What a cell offers to clients."""

    commands: frozenset[str]  # with "container|subcommand"
    version: str

    def has(self, name: str) -> bool:
        container = name.partition("|")[0]
        takes_any = container in self.commands and not any(each.startswith(f"{container}|") for each in self.commands)
        return name in self.commands or takes_any


OF_THIS_RELEASE = Offer(
    frozenset(each.name for command in COMMANDS.values() for each in (command, *command.subcommands)),
    RedisTable().version,
)


@dataclass
class Gaps:
    """What a source has used, and a cell lacks."""

    commands: Counter[str] = field(default_factory=Counter)  # the calls of each
    versions: tuple[str, str] | None = None  # of the source and of the cell, if the source's is higher
    unknown: list[str] = field(default_factory=list)  # servers that show no statistics
    unreached: list[str] = field(default_factory=list)  # replicas; behind NAT nobody can ask them, so they only warn
    disabled: set[str] = field(default_factory=set)  # commands that are turned off there. These two only warn, too
    unprotected: set[str] = field(default_factory=set)  # keys of `protections.TEXTS`

    @property
    def is_compatible(self) -> bool:
        return not (self.commands or self.versions or self.unknown)

    def fields(self) -> dict[str, Any]:
        """Return the keys for JSON, without empty ones."""
        fields = {
            "missing_commands": dict(self.commands),
            "higher_version": self.versions and {"source": self.versions[0], "cell": self.versions[1]},
            "commands_unknown_at": self.unknown + self.unreached,
            "disabled_commands": sorted(self.disabled),
            "missing_protections": sorted(self.unprotected),
        }
        return {name: value for name, value in fields.items() if value}

    def lines(self) -> Iterator[str]:
        if self.commands:
            names = (f"{name.upper().replace('|', ' ')} ({calls}x)" for name, calls in sorted(self.commands.items()))
            yield f"the source has run commands that the cell lacks: {', '.join(names)}"
        if self.versions:
            yield (
                f"the source is Redis {self.versions[0]}, and the cell reports {self.versions[1]}: clients may choose "
                "their commands by that; see [redis] version"
            )
        if servers := self.unknown + self.unreached:
            yield f"no INFO commandstats from {', '.join(servers)}: the cell may lack commands that have run there"
        if self.disabled:
            yield protections.disabled_text(sorted(self.disabled))
        yield from (protections.TEXTS[name] for name in sorted(self.unprotected))

    def announce(self, *, must_fit: bool = False) -> None:
        """Warn of each gap. With `must_fit`, raise CommandFailed if there is one."""
        for line in self.lines():
            feedback.warn(f"warning: {escape(line)}")
        if must_fit and not self.is_compatible:
            raise CommandFailed(REFUSAL)


def gaps_of(url: Url, cells: Sequence[Target], one_node: bool = False) -> Gaps:
    """Compare a source with these cells, or without any with a new cell of this release. Raises CommandFailed."""
    offers = []
    for cell in cells:
        try:
            offers.append(_offer(cell.ask("COMMAND LIST"), cell.info))
        except redis.ResponseError:
            offers.append(_offer([], cell.info))
        except redis.RedisError as error:
            raise CommandFailed(f"the cell: {error}") from None
    return _gaps(url, offers or [OF_THIS_RELEASE], one_node, cells)


def gaps_between(one: Url, other: Url, one_node: bool) -> Gaps | None:
    """Compare a server with a cell, in either order; return None if neither is a cell. Raises CommandFailed."""
    for cell, source in (one, other), (other, one):
        try:
            with closing(connect(reachable(cell))) as server:
                info: Any = server.info()
                if not is_replica_of_cell(info):
                    continue
                try:
                    names = server.execute_command("COMMAND LIST")
                except redis.ResponseError:
                    names = []
        except (redis.RedisError, ValueError, TypeError) as error:
            raise CommandFailed(f"{cell}: {reason_of(cell, error)}") from None
        return _gaps(source, [_offer(names, info)], one_node)
    return None


def _offer(names: list[bytes], info: dict[str, Any]) -> Offer:
    # If the user may not list the cell's commands, those of this release stand in.
    commands = frozenset(name.decode() for name in names) or OF_THIS_RELEASE.commands
    return Offer(commands, str(info.get("redis_version", OF_THIS_RELEASE.version)))


def _gaps(url: Url, offers: list[Offer], one_node: bool, cells: Sequence[Target] = ()) -> Gaps:
    gaps, place = Gaps(), url
    try:
        url = reachable(url)
        for master in (None if one_node else masters_of(url)) or (None,):
            place = url_at(url, master.address) if master and master.address else url
            info = _add_server(gaps, place, offers, cells)
            if one_node or is_replica_of_cell(info):
                continue
            for address in replicas_in(info):  # applications may send their reads only there
                try:
                    _add_server(gaps, impatient(url_at(url, address)), offers)
                except redis.RedisError:
                    gaps.unreached.append(f"the replica {address}")
    except (redis.RedisError, ValueError, TypeError) as error:  # TypeError: an option in the URL that no client has
        raise CommandFailed(f"{place}: {reason_of(url, error)}") from None
    return gaps


def _add_server(gaps: Gaps, url: Url, offers: list[Offer], cells: Sequence[Target] | None = None) -> Any:
    """Add the gaps of one server, and return its INFO. Only with `cells` its guards count. Raises RedisError."""
    with closing(connect(url)) as server:
        info: Any = server.info()
        if is_replica_of_cell(info):
            return info
        server.response_callbacks.clear()
        try:
            text = server.execute_command("INFO", "commandstats").decode(errors="replace")
        except redis.ResponseError:
            text = ""
        if cells is not None:
            gaps.disabled.update(protections.disabled_at(server, str(info.get("redis_version", ""))))
            gaps.unprotected.update(name for cell in cells for name in protections.lacking(server, url, cell))
    rows = re.findall(r"^cmdstat_([^:\s]+):+calls=([0-9]+)", text.lower(), re.MULTILINE)
    if not rows:  # true statistics have at least the INFO above
        gaps.unknown.append(str(url))
    for name, calls in rows:
        if int(calls) and not _OF_TOPOLOGY.fullmatch(name) and not all(offer.has(name) for offer in offers):
            gaps.commands[name] += int(calls)
    version, offered = str(info.get("redis_version", "")), min((offer.version for offer in offers), key=release_of)
    if release_of(version) > release_of(gaps.versions[0] if gaps.versions else offered):
        gaps.versions = version, offered
    return info
