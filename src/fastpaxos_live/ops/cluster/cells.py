"""The cells of a cluster as a tool reaches them: each through its master, whichever replica that is."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import redis

from ...client import code_of
from ...client.login import Login, refusal_of
from ...client.requests import WITNESS
from ...host.cluster import calls
from ...host.cluster.calls import NOT_MASTER, Refusal, View
from ...host.cluster.census import Failure, Place, check_copies, title
from ...host.cluster.plans import claims, rivals
from ...host.cluster.slots import count, each
from ...host.cluster.state import Cell
from ...spec.cluster import CELLS_MAX, PHASE_READY, SLOTS_OF_CLUSTER
from ...text import Address, parse_address, parse_addresses
from .. import feedback
from ..errors import CommandFailed
from ..remote.cell import PAUSE_S, RemoteCell
from ..remote.identity import stranger
from ..remote.query import ADMIN_URL, Asker, Info, members_of, parse_info, trouble_text
from ..remote.retries import PATIENCE_S, NotYet

TIMEOUT_S = 3.0  # of a request: after that, another replica may be the master
REPAIR = "`fastpaxos-live cluster repair`"


@contextmanager
def as_command() -> Iterator[None]:
    """Turn the Failure of a decision into CommandFailed."""
    try:
        yield
    except Failure as failure:
        raise CommandFailed(*failure.args) from None


def _check_one_cell(asker: Asker, text: str, info: Info) -> None:
    # A comma in place of a space would silently drop a cell.
    members = {member.client for member in members_of(info)}
    known = members | asker.errors.keys()
    for address in () if ADMIN_URL.fullmatch(text) else parse_addresses(text, tls=True):
        other = None if address in known else asker.ask(address)
        if other and other["cell_id"] and (stranger(other, info) or stranger(info, other)):
            raise CommandFailed(
                f"{address} belongs to another cell than {min(members)}: put commas only between the replicas of one")


class Remote(RemoteCell):
    """A cell that is asked about its slots. Its methods raise CommandFailed."""

    view: View  # the last one

    def __init__(self, id: int, name: str, addresses: list[Address], login: Login | None = None) -> None:
        super().__init__(addresses, TIMEOUT_S, login)
        self.id, self.name = id, name
        self._has_explained = False
        self._identified: Address | None = None  # the last replica that was no stranger

    @classmethod
    def at(cls, text: str, login: Login | None = None) -> Remote:
        """Return the cell of the first replica that answers at these addresses. Also raises InputError."""
        with closing(Asker(login=login)) as asker:
            info = asker.ask_any(text)
            _check_one_cell(asker, text, info)
        return cls.around(info, login)

    @classmethod
    def around(cls, info: Info, login: Login | None = None) -> Remote:
        """Return the cell of the replica with this INFO, with a view."""
        cell = cls(int(info["cell_id"], 16), str(info["cell"]), [member.client for member in members_of(info)], login)
        cell.named = info
        cell.look()
        return cell

    @classmethod
    def of(cls, cell: Cell, login: Login | None = None) -> Remote:
        """Return a cell that a map names, without a view."""
        return cls(cell.id, cell.name, [parse_address(member.client) for member in cell.members], login)

    def __str__(self) -> str:
        return f"{self.name} ({min(self.addresses)})"

    def info(self) -> Info:
        """Return the INFO of the first replica that answers."""
        with closing(Asker(login=self.login)) as asker:
            return asker.ask_any(",".join(map(str, self.addresses)))

    def call(self, request: calls.Request) -> View:
        """Make a request, with at most one try at each replica. Raises Refusal; after TRYAGAIN it may take effect."""
        reasons = set()
        for address in self.candidates():
            try:
                if why := self._identify(address):
                    reasons.add(f"{address}: {why}")
                    # Messages must not name this cell by that address.
                    self.note_members([each for each in self.addresses if each != address] or self.addresses)
                    continue
                reply = self._send(address, request)
            except redis.RedisError as error:
                reasons.add(self._passing(address, error))
            else:
                self.view = reply
                self.note_members(parse_address(member.client) for member in self.view.cell.members)
                return self.view
        if calls.NO_LEASE in reasons:  # the master's own word says more than the silence of the others
            raise Refusal(calls.NO_LEASE)
        troubles = "; ".join(sorted(filter(None, reasons)))
        reason = f"no master answers ({troubles})" if troubles else "it has no master"
        raise Refusal(f"TRYAGAIN {reason}: see `fastpaxos-live status {','.join(map(str, sorted(self.addresses)))}`")

    def _identify(self, address: Address) -> str:
        # Returns why that replica is a stranger. The request has the cell's id, which tells no copy from its original.
        if not self.named or address == self._identified:
            return ""
        with self.connection(address).client() as client:
            client.set_response_callback("INFO", parse_info)
            info: Any = client.info()
        why = stranger(info, self.named) if "cell_id" in info else "not a fastpaxos-live replica"
        self._identified = None if why else address
        return why

    def _send(self, address: Address, request: calls.Request) -> View:
        reply: Any = self.connection(address).execute_command("FPL.CLUSTER", "CALL", calls.encode(request))
        return calls.reply_of(reply, View)

    def probe(self) -> View | Refusal:
        """Look once at the first address, and return what that replica itself says."""
        try:
            return self._send(self.addresses[0], calls.Look(self.id))
        except Refusal as refusal:
            return refusal
        except redis.RedisError as error:
            is_reply = isinstance(error, redis.ResponseError) and not refusal_of(error)
            return Refusal(f"TRYAGAIN {str(error).removeprefix('TRYAGAIN ') if is_reply else trouble_text(error)}")

    def _passing(self, address: Address, error: redis.RedisError) -> str:
        # Returns why another replica has to be asked, if that is worth telling.
        if why := refusal_of(error):
            raise CommandFailed(f"{self} refuses the user: {why}")
        if not isinstance(error, redis.ResponseError):
            return f"{address}: {trouble_text(error)}"
        if code_of(error) == WITNESS:
            return ""
        code = code_of(error) if code_of(error) == "TRYAGAIN" else "ERR"
        text = str(error).removeprefix(f"{code} ")
        if text.startswith("unknown command"):
            raise CommandFailed(f"{self} runs a release without clusters")
        if f"{code} {text}" == calls.NO_LEASE:  # it may have a successor
            return calls.NO_LEASE
        if f"{code} {text}" not in (NOT_MASTER, calls.OTHER_CELL):
            raise Refusal(f"{code} {text}")
        return ""

    def ensure(self, request: Callable[[View], calls.Request | None], patience_s: float = PATIENCE_S) -> View:
        """Make the request that is due by each new view, until there is none."""
        reason = "nothing has changed"

        def attempt() -> View:
            nonlocal reason
            try:
                if (due := request(self.call(calls.Look(self.id)))) is None:
                    return self.view
                if due != calls.Look(self.id) and request(self.call(due)) is None:
                    return self.view
                if self.view.is_disk_full:
                    raise Refusal(calls.DISK_FULL)
            except Refusal as refusal:
                reason = refusal.reason
                self.explain_wait(refusal)
                if not refusal.is_transient:
                    raise CommandFailed(f"{self}: {reason}") from None
            raise NotYet(f"{self}: {reason}")

        return self.at_master(attempt, patience_s)

    def explain_wait(self, refusal: Refusal) -> None:
        """Say once that a disk is full, since only the operator can end that wait."""
        if str(refusal) == calls.DISK_FULL and not self._has_explained:
            self._has_explained = True
            feedback.warn(f"trying again: {self}: {refusal.reason}")

    def look(self, patience_s: float = PATIENCE_S) -> View:
        return self.ensure(lambda view: None, patience_s)

    def ask(self, *request: Any) -> Any:
        """Return the master's reply to a command that may be repeated. Raises RedisError, too."""
        self.look()
        return self.connection().execute_command(*request)


class Cluster:
    """The cells that a tool was given, and all that own slots. Its methods raise CommandFailed."""

    def __init__(self, given: Iterable[Remote]) -> None:
        self.cells: dict[int, Remote] = {}
        for cell in given:
            if cell.id in self.cells:
                raise CommandFailed(f"{cell} is named twice, or two cells have the same id")
            self.cells[cell.id] = cell
        joined = [cell for cell in self.cells.values() if cell.view.map]
        self.map = joined[0].view.map if joined else None  # for the cluster's id and key
        for cell in joined:
            self.check(cell, joined[0])

    def close(self) -> None:
        for cell in self.cells.values():
            cell.close()

    def check(self, cell: Remote, other: object = "the others") -> None:
        """Fail if that cell is in another cluster."""
        if cell.view.map and self.map and cell.view.map.cluster != self.map.cluster:
            raise CommandFailed(f"{cell} belongs to another cluster than {other}")

    def named(self) -> dict[int, Cell]:
        """Return the cells that any map names, by their latest descriptions."""
        cells = (one for cell in self.cells.values() for one in (cell.view.map.cells if cell.view.map else ()))
        return {one.id: one for one in sorted(cells, key=lambda one: (one.repair, one.epoch))}

    def add(self, cell: Cell, patience_s: float = PATIENCE_S) -> None:
        """Look at a cell that a map names."""
        remote = Remote.of(cell, self._login())
        try:
            remote.look(patience_s)
        except CommandFailed:
            remote.close()
            raise
        self.cells[cell.id] = remote
        self.check(remote)
        self.refuse_copies()

    def refuse_copies(self) -> None:
        """Fail if a cell is a copy of one that runs: its map leads to the cells beside its original."""
        with as_command():
            check_copies(self)

    def _login(self) -> Login:
        return next(iter(self.cells.values())).login

    # --- as `host.cluster.census.Reach`
    def views(self) -> dict[int, View]:
        return {id: cell.view for id, cell in self.cells.items()}

    def probe(self, places: Sequence[Place]) -> list[View | Refusal]:
        def look(place: Place) -> View | Refusal:
            with closing(Remote(place.cell, "", [parse_address(place.address)], self._login())) as replica:
                return replica.probe()

        with ThreadPoolExecutor(CELLS_MAX) as pool:
            return [*pool.map(look, places)]

    def adopt(self, view: View) -> None:
        cell = self.cells[view.cell.id] = Remote.of(view.cell, self._login())
        cell.view = view

    def now(self) -> float:
        return time.monotonic()

    def pause(self) -> None:
        time.sleep(PAUSE_S)

    # --- for the tools that need all cells in service
    def check_service(self) -> None:
        """Fail if a cell is a copy of one that serves, or needs a repair."""
        self.refuse_copies()
        for id, cell in self.cells.items():
            if cell.view.map and cell.view.map.rival:
                raise CommandFailed(f"{cell} has given way to {title(cell.view.map.rival)}: run {REPAIR}")
            if cell.view.is_suspended or cell.view.map is None and id in self.named():
                state = "was restored or recovered" if cell.view.is_suspended else "has lost its data"
                raise CommandFailed(f"{cell} {state}: run {REPAIR}")

    def settle(self) -> None:
        """Look at all cells until their own maps give each slot to exactly one."""
        until = time.monotonic() + PATIENCE_S
        while True:
            for cell in self.cells.values():
                cell.look()
            while missing := [cell for id, cell in self.named().items() if id not in self.cells]:
                self.add(missing[0])
            self.check_service()
            claimed = [claims(cell.view) for cell in self.cells.values()]
            if sum(map(count, claimed)) == len({slot for own in claimed for slot in each(own)}) == SLOTS_OF_CLUSTER:
                return
            if time.monotonic() > until:
                for loser, winner in rivals(self.views().values()):
                    raise CommandFailed(f"{title(loser.cell)} and {title(winner.cell)} have rival claims: run {REPAIR}")
                ready = [str(cell) for cell in self.cells.values() if cell.view.phase == PHASE_READY]
                cause = f"{ready[0]} has yet to take some" if ready else "a cell that no map names may have the others"
                raise CommandFailed(f"the cells don't have each slot once: {cause}")
            time.sleep(PAUSE_S)
