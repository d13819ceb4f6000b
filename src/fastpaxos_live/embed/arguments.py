"""The arguments of `Log`: their checks, and the configuration of a cell that they amount to."""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from ..config.cell import CellConfig, Lease, Limits, ReplicaConfig, is_unspecified, parse_address, parse_lease
from ..config.fsync import parse_fsync
from ..config.settings import NAME
from ..cores import CORES
from ..disk.progress import embedded_name
from ..peers.handshake import SECRET_BYTES
from ..spec.limits import GROUP_ALIGN, REPLICAS_MAX
from ..text import Address
from .program import Callbacks

WINDOW = 32  # entries in flight
LEASE = Lease()
TIMEOUTS_MS = range(20, 600_001)
UNPROTECTED = "is open to other machines and there is no authentication: pass a `secret`, or insecure=True"


class Options(NamedTuple):
    """The arguments that the member's thread needs."""

    config: CellConfig
    name: str
    core: str
    secret: bytes | None
    new: bool
    reuses: bool  # a directory that has data, in spite of `new`
    joins: bool
    may_be_public: bool
    syncs_marks: bool
    finishes_upgrade: bool
    listen: Address | None


def check_callbacks(callbacks: Callbacks) -> None:
    """Raise ValueError unless they go together."""
    if (callbacks.on_value is None) == (callbacks.on_batch is None):
        raise ValueError("a Log needs either on_value or on_batch")
    if (callbacks.on_sync or callbacks.on_save) and None in callbacks[1:]:
        raise ValueError("a Log with its state on disk needs on_batch, on_sync, on_save and on_snapshot")


def _check_members(members: Mapping[str, str]) -> None:
    for name in members:
        if not re.fullmatch(NAME, name):
            raise ValueError(f"{name!r} is no name: 1 to 64 letters, digits, dots, hyphens and underscores")
    addresses = {name: parse_address(address) for name, address in members.items()}
    if len(set(addresses.values())) < len(members):
        raise ValueError("two members have the same address")
    for name, address in addresses.items():
        if is_unspecified(address.host):
            raise ValueError(f"{name!r}: other members can't connect to {address.host}")


def member_texts(members: Mapping[str, str] | None) -> tuple[str, ...]:
    """Return members as a change names them. Raises ValueError."""
    _check_members(members or {})
    return tuple(_member(0, name, address, Path()).text() for name, address in (members or {}).items())


def names_of(names: Iterable[str] | str) -> tuple[str, ...]:
    """Return one name, or several, as a tuple."""
    return (names,) if isinstance(names, str) else tuple(map(str, names))


def check_arguments(members: Mapping[str, str], cell: int, secret: bytes | None, core: str) -> None:
    """Raise ValueError for what a cell's configuration file would refuse: peers see these, or rely on them."""
    if not 1 <= len(members) <= REPLICAS_MAX:
        raise ValueError(f"a log has 1 to {REPLICAS_MAX} members")
    _check_members(members)
    if not 0 < cell < 1 << 64:
        raise ValueError(f"cell {cell} is not within 1 to 2**64-1")
    if secret is not None and not (isinstance(secret, bytes) and len(secret) == SECRET_BYTES):
        raise ValueError(f"a secret has {SECRET_BYTES} bytes")
    if core not in CORES:
        raise ValueError(f"there is no core {core!r}; there are: {', '.join(CORES)}")


def _member(id: int, name: str, address: str, data: Path) -> ReplicaConfig:
    peer = parse_address(address)
    return ReplicaConfig(id, name, client=peer, peer=peer, admin=peer, data=data)


def lease_of(election_timeout_ms: int, heartbeat_ms: int) -> Lease:
    """Return all times of elections. Raises ValueError."""
    if type(election_timeout_ms) is not int or election_timeout_ms not in TIMEOUTS_MS:
        raise ValueError(f"election_timeout_ms is a whole number from {TIMEOUTS_MS[0]} to {TIMEOUTS_MS[-1]}")
    most = min(election_timeout_ms // 3, 60_000)
    if type(heartbeat_ms) is not int or not 1 <= heartbeat_ms <= most:
        raise ValueError(f"heartbeat_ms is a whole number from 1 to {most}, for that election_timeout_ms")
    times = {"election_timeout_ms": election_timeout_ms, "heartbeat_ms": heartbeat_ms}
    if election_timeout_ms < LEASE.replica_ms:  # nobody is elected before the lease has ended
        times["replica_ms"] = election_timeout_ms
    return parse_lease(times)


def cell_of(
    members: Mapping[str, str],
    data: str | Path,
    cell: int,
    fsync: str,
    bootstrap: str,
    lease: Lease,
    tls_dir: str | Path | None,
) -> CellConfig:
    """Return the configuration of a member that has its files in `data`. Raises ValueError."""
    if bootstrap not in ("all", "majority"):
        raise ValueError(f'bootstrap is "all" or "majority", not {bootstrap!r}')
    if not str(data) or "\0" in str(data):
        raise ValueError(f"{str(data)!r} is no name of a directory")
    path = Path(data).absolute()  # the program may change its working directory
    return CellConfig(
        path=path, name=embedded_name(cell), id=cell,
        replicas=tuple(_member(id, *member, path) for id, member in enumerate(members.items(), 1)),
        fsync=parse_fsync(fsync), core=None, redirect="auto", reads="lease", align=GROUP_ALIGN, secret=None,
        limits=Limits(window=WINDOW), lease=lease, bootstrap=bootstrap,
        tls_dir=None if tls_dir is None else Path(tls_dir).absolute(),
    )  # fmt: skip
