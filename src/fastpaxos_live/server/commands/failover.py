"""FAILOVER: the operator's word to pass the mastership on (host/handover.py). As in Redis, it does not wait."""

from dataclasses import dataclass

import structlog

from ...host.handover import PASSING, REASONS
from ...spec import handover_codes as H
from .arguments import BAD_INTEGER, SYNTAX, option, parse_integer, text
from .context import Args, Client, Context
from .reply import OK, CommandError

log = structlog.get_logger()

# Where Redis has an error for the case, programs may know its text.
ERRORS = {
    H.HAND_NOT_MASTER: "FAILOVER is not valid when server is a replica.",
    H.HAND_UNDER_WAY: "FAILOVER already in progress.",
    H.HAND_NO_VOTER: "FAILOVER target HOST and PORT is not a replica.",
    H.HAND_UNREACHABLE: "FAILOVER target replica is not online.",
}
NO_REPLICAS = "FAILOVER requires connected replicas."


@dataclass(slots=True)
class _Options:
    host: str | None = None
    port: int = 0
    timeout_ms: int = 0
    force: bool = False


def failover(context: Context, client: Client, args: Args) -> object:
    if len(args) == 2 and option(args[1]) == b"ABORT":
        if not context.failover.abort():
            raise CommandError("ERR No failover in progress.")
        return OK
    options = _parse(args)
    if options.force:
        raise CommandError("ERR FAILOVER has no FORCE: a replica takes over only with all writes")
    to = 0 if options.host is None else _find(context, options.host, options.port)
    outcome = H.HAND_UNDER_WAY if context.failover.is_running() else context.replica.hand_over(to)
    if outcome != H.HAND_BEGUN and not (options.timeout_ms and outcome in PASSING):
        is_alone = not to and outcome in (H.HAND_NO_VOTER, H.HAND_UNREACHABLE)
        reason = NO_REPLICAS if is_alone else ERRORS.get(outcome, f"nothing was done: {REASONS[outcome]}")
        raise CommandError(f"ERR {reason}")
    log.info("handing over", to=context.cell.name_of(to) if to else "any", client=client.address)
    context.failover.follow(context.host, outcome, to, options.timeout_ms / 1000 or None)
    return OK


def _parse(args: Args) -> _Options:
    options, at = _Options(), 1
    while at < len(args):
        word, left = option(args[at]), len(args) - at - 1
        if word == b"TIMEOUT" and left >= 1 and not options.timeout_ms:
            options.timeout_ms, at = _integer(args[at + 1]), at + 2
            if options.timeout_ms <= 0:
                raise CommandError("ERR FAILOVER timeout must be greater than 0")
        elif word == b"TO" and left >= 2 and options.host is None:
            options.host, options.port, at = text(args[at + 1]), _integer(args[at + 2]), at + 3
        elif word == b"FORCE" and not options.force:
            options.force, at = True, at + 1
        else:
            raise CommandError(SYNTAX)
    return options


def _integer(argument: bytes) -> int:
    if (number := parse_integer(argument)) is None:
        raise CommandError(BAD_INTEGER)
    return number


def _find(context: Context, host: str, port: int) -> int:
    # Returns the id of the replica with this client address, as ROLE and INFO show it. Names are not resolved.
    for replica in context.cell.replicas:
        if (replica.client.host.lower(), replica.client.port) == (host.strip("[]").lower(), port):
            return replica.id
    addresses = [replica.client for replica in context.cell.replicas if replica.id != context.me.id]
    others = ", ".join(f"{address.host} {address.port}" for address in addresses)
    raise CommandError(f"ERR {ERRORS[H.HAND_NO_VOTER]}" + (f" There are: {others}" if others else ""))
