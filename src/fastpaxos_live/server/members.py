"""A replica's configuration under the members of its log, which win over those of the file."""

import errno
from collections.abc import Callable
from contextlib import closing, suppress

from ..config.cell import CellConfig, ReplicaConfig
from ..config.members import with_seats
from ..config.settings import ROLES
from ..cores import load_core
from ..disk.datadir import DataDirError, lock
from ..host.relocation import relocate
from ..host.roster import newest_membership, recall, was_added_again
from ..peers.handshake import Hello, Refused
from ..peers.seats import Membership, Seat
from ..text import InputError, parse_address
from .files import OsDirectory, kernel_boot_id
from .listening import binding
from .loggers import log
from .peers.joining import hello_of
from .sockets import address_text, is_in_use
from .tls.certificates import certificates_of


def at_start(config: CellConfig, name: str, known: Membership | None = None) -> CellConfig:
    """Return the configuration with the members that the replica's directory has recorded, or `known` if newer.

    The replica itself is among them, with the id of its directory, even if it was removed.
    """
    written = config.replica(name)
    with closing(OsDirectory(written.data)) as directory:
        recalled = recall(directory, config.id, name)
    if recalled is None:
        return config if known is None else with_seats(config, known.present().values())
    seats = (newest_membership(recalled.known, known) or recalled.known).present()
    if recalled.own not in seats or seats[recalled.own].name != name:
        seats = {id: seat for id, seat in seats.items() if seat.name != name}
        seats[recalled.own] = written.seat()._replace(id=recalled.own)
    return with_seats(config, sorted(seats.values()))


def prepare_start(config: CellConfig, name: str, key: bytes, core: str) -> Membership | None:
    """Bring a directory's members up to date before a start; return newer ones, if the cell has told any.

    Raises DataDirError and LostState.
    """
    data, seats = config.replica(name).data, [replica.seat() for replica in config.replicas]
    try:
        if relocate(OsDirectory(data), config.id, name, seats, load_core(core).Replica, kernel_boot_id()):
            log.warning("this directory was recovered, and has a new address: the members take the configured ones")
    except OSError as error:
        raise DataDirError(f"data directory {data}: {error.strerror or error}") from None
    with closing(OsDirectory(data)) as directory:
        recalled = recall(directory, config.id, name)
    if recalled is None:
        return None
    kept, me = recalled.known, recalled.known.named(name)

    def ask(seat: Seat) -> Hello | None:
        with suppress(OSError, Refused, InputError):
            return hello_of(parse_address(seat.peer), key, certificates_of(config, name))
        return None

    if me is None:  # a removed replica does not start, so only these calls can tell it that it was added again
        heard = (hello.members for hello in map(ask, kept.present().values()) if hello and hello.members)
        newer = (each for each in heard if each[:2] > kept[:2])
        return next((each for each in newer if was_added_again(kept, each, recalled.own, name)), None)
    # A copy would dial the cell in the log, and take the seat of the original when that is down.
    if me.peer != config.replica(name).seat().peer and (original := ask(me)) and original.name == name:
        with closing(OsDirectory(data)) as directory:
            directory.enter(make=False)
            lock(directory)  # the original may run on this very directory
        runs = f"{name} runs already at {me.client}, its address in the log"
        if kept.generation > original.past.generation:
            raise DataDirError(
                f"{runs}. {data} was recovered, but keeps that address: for a drill, copy a directory on which this "
                "release has run, and give it addresses that the cell never had")
        raise DataDirError(
            f"{runs}, so {data} is a copy: `fastpaxos-live recover` makes a cell of its own from one copy, whose other "
            "replicas start on empty directories")
    return None


def on_this_machine(config: CellConfig) -> CellConfig:
    """Return the configuration with the newest members that any of its data directories has recorded."""
    found = []
    for replica in config.replicas:
        with closing(OsDirectory(replica.data)) as directory:
            if recalled := recall(directory, config.id, replica.name):
                found.append(recalled.known)
    return with_seats(config, max(found).present().values()) if found else config


def log_differences(config: CellConfig, cell: CellConfig) -> None:
    """Log how the members of the configuration differ from those of the log."""
    if not cell.is_managed or config.is_managed:  # a replica that has joined has no list of its own
        return
    written, real = ({each.name: each.text() for each in some.replicas} for some in (config, cell))
    found = {
        "lacks": [name for name in real if name not in written],
        "removed": [name for name in written if name not in real],
        "moved": [name for name in real if written.get(name, real[name]) != real[name]],
    }
    if differences := {key: ",".join(sorted(names)) for key, names in found.items() if names}:
        log.warning("the configuration has other members than the log, which wins", **differences)


class Listening:
    """Where a process listens: at its addresses in the log, or if it can't have them, at those of its configuration.

    A replica that was moved while it was down, or to a port that is taken, must start to hear of better addresses.
    """

    def __init__(
        self, cell: CellConfig, me: ReplicaConfig, written: ReplicaConfig, on_step: Callable[[], None] = lambda: None
    ) -> None:
        """Look the addresses up, with a call of `on_step` before each. Raises OSError."""
        self._cell, self._on_step = cell, on_step
        self._wanted = me.text()
        try:
            self._choose(me)
            if written.text() != me.text():
                self._check_free()
        except OSError as error:
            if written.text() == me.text():
                raise
            self._choose(written)
            log.warning(
                "listening at the configured addresses, and not at those in the log", reason=error.strerror,
                advice="if they are to stay, tell the cell with `fastpaxos-live member move`")

    def _choose(self, me: ReplicaConfig) -> None:
        self.me = me
        self.bindings = {role: binding(self._cell, me, role) for role in ROLES}
        for role in ("client", "peer"):
            self._on_step()
            self.bindings[role].endpoints()

    def _check_free(self) -> None:
        for each in self.bindings.values():
            if taken := next((place for _, place in each.endpoints() if is_in_use(place)), None):
                raise OSError(errno.EADDRINUSE, f"{address_text(taken)} is in use")

    def is_outdated(self, seat: Seat) -> bool:
        """Return whether the next start would try other addresses than this one did."""
        return seat.text().decode() not in (self._wanted, self.me.text())
