"""FAILOVER: the operator's word to pass the mastership on (host/handover.py). As in Redis, the reply does not wait."""

from dataclasses import dataclass

from ...codec.refusals import text_of
from ...host.context import Context
from ...host.handover import PASSING, REASONS, Failover
from ...spec import handover_codes as H
from ...spec.errors import ERR_NOTHING_DONE
from ..arguments import BAD_INTEGER, SYNTAX, Args, option, parse_integer, text
from ..cell import Cell
from ..reply import OK, CommandError
from ..request import Request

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


class FailoverCommands:
    """The command FAILOVER."""

    def __init__(self, host: Context, cell: Cell, failover: Failover) -> None:
        self._host = host
        self._cell = cell
        self._failover = failover

    def failover(self, request: Request) -> object:
        if len(request.args) == 2 and option(request.args[1]) == b"ABORT":
            if not self._failover.abort():
                raise CommandError("ERR No failover in progress.")
            return OK
        options = _parse(request.args)
        if options.force:
            raise CommandError("ERR FAILOVER has no FORCE: a replica takes over only with all writes")
        to = 0 if options.host is None else self._find(options.host, options.port)
        outcome = H.HAND_UNDER_WAY if self._failover.is_running() else self._host.replica.hand_over(to)
        if outcome != H.HAND_BEGUN and not (options.timeout_ms and outcome in PASSING):
            is_alone = not to and outcome in (H.HAND_NO_VOTER, H.HAND_UNREACHABLE)
            undone = text_of(ERR_NOTHING_DONE)
            reason = NO_REPLICAS if is_alone else ERRORS.get(outcome, f"{undone}: {REASONS[outcome]}")
            raise CommandError(f"ERR {reason}")
        self._host.log.info(
            "handing over", to=self._cell.config.name_of(to) if to else "any", client=request.client.address
        )
        self._failover.follow(self._host, outcome, to, options.timeout_ms / 1000 or None)
        return OK

    def _find(self, host: str, port: int) -> int:
        # Returns the id of the replica with this client address, as ROLE and INFO show it. Names are not resolved.
        for replica in self._cell.config.replicas:
            if (replica.client.host.lower(), replica.client.port) == (host.strip("[]").lower(), port):
                if replica.witness:
                    raise CommandError("ERR FAILOVER target is a witness, which never leads.")
                return replica.id
        addresses = [replica.client for replica in self._cell.config.full_replicas if replica != self._cell.me]
        others = ", ".join(f"{address.host} {address.port}" for address in addresses)
        raise CommandError(f"ERR {ERRORS[H.HAND_NO_VOTER]}" + (f" There are: {others}" if others else ""))


def _parse(args: Args) -> _Options:
    options = _Options()
    at = 1
    while at < len(args):
        word = option(args[at])
        left = len(args) - at - 1
        if word == b"TIMEOUT" and left >= 1 and not options.timeout_ms:
            options.timeout_ms = _integer(args[at + 1])
            at += 2
            if options.timeout_ms <= 0:
                raise CommandError("ERR FAILOVER timeout must be greater than 0")
        elif word == b"TO" and left >= 2 and options.host is None:
            options.host = text(args[at + 1])
            options.port = _integer(args[at + 2])
            at += 3
        elif word == b"FORCE" and not options.force:
            options.force = True
            at += 1
        else:
            raise CommandError(SYNTAX)
    return options


def _integer(argument: bytes) -> int:
    if (number := parse_integer(argument)) is None:
        raise CommandError(BAD_INTEGER)
    return number
