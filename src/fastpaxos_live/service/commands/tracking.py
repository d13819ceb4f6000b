"""CLIENT TRACKING and its relatives: the options. `host/pushes/tracking.py` has the table and the invalidations."""

from itertools import pairwise

from ...host.pushes.hub import Hub
from ...host.pushes.tracking import PREFIXES_BYTES_MAX, PREFIXES_MAX, Mode
from ...interfaces import ReplicaDriver
from ...spec.errors import ERR_ALL_PREFIXES, ERR_PREFIXES
from ...spec.pushes import MARK_CACHING
from ..arguments import BAD_INTEGER, SYNTAX, Args, c_text, option, parse_integer
from ..cell import Cell
from ..clients import Client, Clients
from ..reply import OK, CommandError, Members
from ..request import Request
from .pubsub import listener_of

SWITCH = (
    "ERR You can't switch {} before disabling tracking for this client, and then re-enabling it with a different mode."
)
OVERLAP = "ERR Prefix '{}' overlaps with {} prefix '{}'. Prefixes for a single client must not overlap."


class TrackingCommands:
    """The commands of clients that cache."""

    def __init__(self, replica: ReplicaDriver, cell: Cell, clients: Clients, hub: Hub) -> None:
        self._replica = replica
        self._cell = cell
        self._clients = clients
        self._hub = hub

    async def client_tracking(self, request: Request) -> object:
        await self._cell.require_level(request)
        mode = self._parse(request.args[3:])
        word = option(request.args[2])
        if word not in (b"ON", b"OFF"):
            raise CommandError(SYNTAX)
        if word == b"ON":
            _check(mode, self._mode_of(request.client))
            if not self._hub.tracking.has_room_for(mode.prefixes):
                raise CommandError.of(ERR_ALL_PREFIXES % PREFIXES_BYTES_MAX)
        self._hub.track(listener_of(self._hub, request.client), mode if word == b"ON" else None)
        return OK

    def client_caching(self, request: Request) -> object:
        mode = self._mode_of(request.client)
        word = option(request.args[2])
        if mode is None:
            raise CommandError(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
                "enabled"
            )
        if word not in (b"YES", b"NO"):
            raise CommandError(SYNTAX)
        if not (mode.is_optin if word == b"YES" else mode.is_optout):
            needed = "OPTIN" if word == b"YES" else "OPTOUT"
            raise CommandError(
                f"ERR CLIENT CACHING {word.decode()} is only valid when tracking is enabled in {needed} mode."
            )
        if word == b"YES" or not request.in_transaction:  # there, NO would also count for the earlier reads
            self._hub.mark(request.client.conn, MARK_CACHING, True)
        return OK

    def client_getredir(self, request: Request) -> object:
        mode = self._mode_of(request.client)
        return -1 if mode is None else mode.redirect_id

    def client_trackinginfo(self, request: Request) -> object:
        self._hub.poll()
        if (mode := self._mode_of(request.client)) is None:
            return {"flags": Members(["off"]), "redirect": -1, "prefixes": []}
        is_caching = self._replica.is_caching(request.client.conn)
        flags = {
            "on": True,
            "bcast": mode.is_broadcast,
            "optin": mode.is_optin,
            "caching-yes": mode.is_optin and is_caching,
            "optout": mode.is_optout,
            "caching-no": mode.is_optout and is_caching,
            "noloop": mode.is_noloop,
            "broken_redirect": mode.is_broken,
        }
        return {
            "flags": Members(name for name, is_set in flags.items() if is_set),
            "redirect": mode.redirect_id,
            "prefixes": mode.prefixes,
        }

    def _mode_of(self, client: Client) -> Mode | None:
        listener = self._hub.outlets.listeners.get(client.conn)
        return None if listener is None else self._hub.tracking.modes.get(listener)

    def _parse(self, words: Args) -> Mode:
        mode = Mode()
        rest = iter(words)
        for word in map(option, rest):
            value = next(rest, None) if word in (b"REDIRECT", b"PREFIX") else None
            match word:
                case b"REDIRECT" if value is not None:
                    self._redirect(mode, value)
                case b"PREFIX" if value is not None:
                    mode.prefixes.append(value)
                case b"BCAST":
                    mode.is_broadcast = True
                case b"OPTIN":
                    mode.is_optin = True
                case b"OPTOUT":
                    mode.is_optout = True
                case b"NOLOOP":
                    mode.is_noloop = True
                case _:
                    raise CommandError(SYNTAX)
        return mode

    def _redirect(self, mode: Mode, value: bytes) -> None:
        if mode.redirect is not None:
            raise CommandError("ERR A client can only redirect to a single other client")
        if (id := parse_integer(value)) is None:
            raise CommandError(BAD_INTEGER)
        if (other := self._clients.by_id.get(id)) is None:
            raise CommandError("ERR The client ID you want redirect to does not exist")
        mode.redirect = listener_of(self._hub, other)
        mode.redirect_id = id


def _check(mode: Mode, old: Mode | None) -> None:
    if mode.prefixes and not mode.is_broadcast:
        raise CommandError("ERR PREFIX option requires BCAST mode to be enabled")
    if old is not None and old.is_broadcast != mode.is_broadcast:
        raise CommandError(SWITCH.format("BCAST mode on/off"))
    if mode.is_broadcast and (mode.is_optin or mode.is_optout):
        raise CommandError("ERR OPTIN and OPTOUT are not compatible with BCAST")
    if mode.is_optin and mode.is_optout:
        raise CommandError("ERR You can't specify both OPTIN mode and OPTOUT mode")
    if old is not None and (mode.is_optin and old.is_optout or mode.is_optout and old.is_optin):
        raise CommandError(SWITCH.format("OPTIN/OPTOUT mode"))
    existing = [] if old is None else old.prefixes
    if len(existing) + len(mode.prefixes) > PREFIXES_MAX:
        raise CommandError.of(ERR_PREFIXES % PREFIXES_MAX)
    if not any(longer.startswith(prefix) for prefix, longer in pairwise(sorted(existing + mode.prefixes))):
        return  # the search for the pair that Redis names takes quadratic time
    for at, prefix in enumerate(mode.prefixes, 1):
        for which, others in (("an existing", existing), ("another provided", mode.prefixes[at:])):
            for other in others:
                if prefix.startswith(other) or other.startswith(prefix):
                    raise CommandError(OVERLAP.format(c_text(prefix), which, c_text(other)))
