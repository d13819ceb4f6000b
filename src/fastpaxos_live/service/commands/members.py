"""FPL.MEMBER: the members of the cell, and changes of them (host/member_changes.py)."""

import json
import re
from collections.abc import Iterable
from itertools import islice

from ...config.inherited import inherited
from ...config.settings import NAME, ROLES
from ...host import member_changes
from ...host.context import Context
from ...host.member_changes import NoSuchMember, Refused, Undecided
from ...peers.seats import Seat, membership_lines, seat_of
from ...spec.formats import LEARNER, REMOVED, RETURNING, VOTER
from ...spec.limits import REPLICAS_MAX
from ...text import Address, InputError, did_you_mean, quoted
from ...text.hosts import parse_endpoint
from ..arguments import SYNTAX, Args, option, text
from ..cell import Cell
from ..reply import CommandError
from ..request import Request

STANDINGS = {VOTER: "voter", RETURNING: "returning", LEARNER: "learner", REMOVED: "removed"}
ARGUMENTS = {b"ADD": 4, b"MOVE": 4, b"PROMOTE": 1, b"REMOVE": 1, b"FORCE": 0, b"DRYRUN": 0}  # how many follow a word


class MemberCommands:
    """The subcommands of FPL.MEMBER."""

    def __init__(self, host: Context, cell: Cell) -> None:
        self._host = host
        self._cell = cell

    def fpl_member_list(self, request: Request) -> object:
        return json.dumps(self._describe(self._host.roster.seats.values()))

    async def fpl_member_change(self, request: Request) -> object:
        request.refuse_in_transaction()
        wanted = _parse_change(request.args[2:])
        try:
            members, has_changed = await member_changes.change(self._host, wanted)
        except NoSuchMember as error:
            raise CommandError(f"ERR {error}{did_you_mean(error.name, error.names)}") from None
        except Refused as error:
            code = "UNKNOWN" if isinstance(error, Undecided) else "TRYAGAIN" if error.is_transient else "ERR"
            raise CommandError(f"{code} {error}") from None
        if has_changed and not wanted.dry_run:
            self._host.log.info("members changed on request", client=request.client.address)
        return json.dumps(self._describe(map(seat_of, members)) | {"changed": has_changed})

    def fpl_member_cell(self, request: Request) -> object:
        # This is what a new replica must know of its cell (`serve --join`). It has no secret or password.
        config = self._cell.config
        settings = inherited(config, self._cell.level)
        return json.dumps(
            {
                "settings": settings.tables,
                **self._protections(),
                "replicas": [replica.text() for replica in config.replicas],
                "members": membership_lines(self._host.roster.known),
                "withheld": settings.withheld,
            }
        )

    def _protections(self) -> dict[str, bool]:
        config = self._cell.config
        return {
            "has_secret": config.secret is not None or config.secret_value is not None,
            "has_password": config.password is not None,
        }

    def _describe(self, seats: Iterable[Seat]) -> dict[str, object]:
        replica = self._host.replica
        config = self._cell.config
        status = replica.status()
        peers = replica.peer_states()
        known = self._host.roster.seats
        committed = status["instance_committed"]
        lately_us = self._host.runtime.boot_us() - config.lease.replica_ms * 1000

        def row(seat: Seat) -> dict[str, object]:
            is_own = seat.id == self._cell.me.id
            peer = peers[seat.id]
            is_connected = seat.id in known and known[seat.id].name == seat.name and (is_own or peer.connected)
            behind = 0 if is_own else max(0, committed - peer.commit) if peer.answered_us else None
            return {
                "id": seat.id,
                "name": seat.name,
                **{role: getattr(seat, role) for role in ROLES},
                "standing": STANDINGS[seat.standing],
                "witness": seat.name in self._host.roster.witnesses,
                "connected": is_connected,
                "silent": bool(status["serving"] and is_connected and not is_own and peer.answered_us < lately_us),
                "behind": behind if status["serving"] and is_connected else None,
            }

        return {
            "cell": config.name,
            "cell_id": f"{config.id:x}",
            "replica": self._cell.me.name,
            "master": known[status["master"]].name if status["master"] in known else None,
            "serving": status["serving"],
            "level": self._cell.level,
            "instance": replica.members_instance(),
            "committed": committed,
            **self._protections(),
            "has_tls": config.tls_dir is not None,
            "generation": self._host.roster.generation,
            "epoch": status["epoch"],
            "members": [row(seat) for seat in seats if seat.standing != REMOVED],
        }


def _parse_change(args: Args) -> member_changes.Request:
    found: dict[bytes, list[str]] = {word: [] for word in ARGUMENTS}
    rest = iter(args)
    for word in map(option, rest):
        if word not in ARGUMENTS or len(words := [*map(text, islice(rest, ARGUMENTS[word]))]) < ARGUMENTS[word]:
            raise CommandError(SYNTAX)
        if words and not (re.match(NAME, words[0]) and words[0].strip(".")):
            raise CommandError(f"ERR {quoted(words[0])}: a replica's name has 1 to 64 letters, digits, `.`, `_`, `-`")
        if len(found[word]) == REPLICAS_MAX:
            raise CommandError(f"ERR a cell has at most {REPLICAS_MAX} members")
        addresses = [*map(_address, words[1:])]
        if len({*addresses}) < len(addresses):
            raise CommandError(f"ERR {words[0]} needs three different addresses")
        found[word].append(" ".join([*words[:1], *addresses]))
    add, move, promote, remove, force, dry_run = map(tuple, found.values())
    return member_changes.Request(add, move, promote, remove, bool(force), bool(dry_run))


def _address(word: str) -> str:
    try:
        host, port = parse_endpoint(word)
    except InputError as error:
        raise CommandError(f"ERR {error}") from None
    if port is None:
        raise CommandError(f"ERR {quoted(word)} is not an address: expected host:port")
    return str(Address(host, port))
