"""FPL.MEMBER: the members of the cell, and changes of them (host/member_changes.py)."""

import json
import re
from collections.abc import Iterable
from itertools import islice

import structlog

from ...config.settings import NAME, ROLES
from ...host.member_changes import NoSuchMember, Refused, Request, Undecided, change
from ...peers.seats import Seat, seat_of
from ...spec.formats import LEARNER, REMOVED, RETURNING, VOTER
from ...spec.limits import REPLICAS_MAX
from ...text import Address, InputError, did_you_mean, quoted
from ...text.hosts import parse_endpoint
from .arguments import SYNTAX, option, text
from .context import Args, Client, Context
from .reply import LATER, CommandError, NotQueued

log = structlog.get_logger()

STANDINGS = {VOTER: "voter", RETURNING: "returning", LEARNER: "learner", REMOVED: "removed"}
ARGUMENTS = {b"ADD": 4, b"MOVE": 4, b"PROMOTE": 1, b"REMOVE": 1, b"FORCE": 0, b"DRYRUN": 0}  # that follow each word


def fpl_member_list(context: Context, client: Client, args: Args) -> object:
    return json.dumps(_view(context, context.host.roster.seats.values()))


def fpl_member_change(context: Context, client: Client, args: Args) -> object:
    if context.is_in_transaction(client):
        raise NotQueued("ERR Command not allowed inside a transaction")
    request = _request(args[2:])

    async def carry_out() -> None:
        try:
            members, changed = await change(context.host, request)
            if changed and not request.dry_run:
                log.info("members changed on request", client=client.address)
            reply: object = json.dumps(_view(context, map(seat_of, members)) | {"changed": changed})
        except NoSuchMember as error:
            reply = CommandError(f"ERR {error}{did_you_mean(error.name, error.names)}")
        except Refused as error:
            code = "UNKNOWN" if isinstance(error, Undecided) else "TRYAGAIN" if error.is_transient else "ERR"
            reply = CommandError(f"{code} {error}")
        except Exception:  # only this request fails
            reply = context.failed(client)
        context.answer(client, reply)

    client.sleep = context.host.spawn(carry_out)
    return LATER


def _request(args: Args) -> Request:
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
    return Request(add, move, promote, remove, bool(force), bool(dry_run))


def _address(word: str) -> str:
    try:
        host, port = parse_endpoint(word)
    except InputError as error:
        raise CommandError(f"ERR {error}") from None
    if port is None:
        raise CommandError(f"ERR {quoted(word)} is not an address: expected host:port")
    return str(Address(host, port))


def _view(context: Context, seats: Iterable[Seat]) -> dict[str, object]:
    replica, cell = context.replica, context.cell
    status, peers, known = replica.status(), replica.peer_states(), context.host.roster.seats
    committed = status["instance_committed"]
    lately_us = context.host.runtime.boot_us() - cell.lease.replica_ms * 1000

    def row(seat: Seat) -> dict[str, object]:
        is_own, peer = seat.id == context.me.id, peers[seat.id]
        is_connected = seat.id in known and known[seat.id].name == seat.name and (is_own or peer.connected)
        behind = 0 if is_own else max(0, committed - peer.commit) if peer.answered_us else None
        return {
            "id": seat.id, "name": seat.name, **{role: getattr(seat, role) for role in ROLES},
            "standing": STANDINGS[seat.standing], "connected": is_connected,
            "silent": bool(status["serving"] and is_connected and not is_own and peer.answered_us < lately_us),
            "behind": behind if status["serving"] and is_connected else None,
        }  # fmt: skip

    return {
        "cell": cell.name, "cell_id": f"{cell.id:x}", "replica": context.me.name,
        "master": known[status["master"]].name if status["master"] in known else None, "serving": status["serving"],
        "level": replica.levels().current, "instance": replica.members_instance(), "committed": committed,
        "has_secret": cell.secret is not None or cell.secret_value is not None,
        "has_password": cell.password is not None, "has_tls": cell.tls_dir is not None,
        "generation": context.host.roster.generation, "epoch": status["epoch"],
        "members": [row(seat) for seat in seats if seat.standing != REMOVED],
    }  # fmt: skip
