"""A configuration with the members of the log, which win over those of the file."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from ..peers.seats import Seat
from ..text import Address, InputError, parse_address
from .cell import CellConfig, ReplicaConfig
from .environment import NO_FILE
from .settings import ROLES


def with_seats(
    config: CellConfig, seats: Iterable[Seat], *, is_managed: bool = True, witnesses: Collection[str] | None = None
) -> CellConfig:
    """Return the configuration with these members in place of its own, and with the `witnesses` of these names."""
    written = {replica.name: replica for replica in config.replicas}
    replicas = filter(None, (_seated(seat, written.get(seat.name)) for seat in seats))
    if witnesses is not None:
        return replace(
            config,
            replicas=tuple(replace(each, witness=each.name in witnesses) for each in replicas),
            is_managed=is_managed,
        )
    return replace(config, replicas=tuple(replicas), is_managed=is_managed)


def _seated(seat: Seat, written: ReplicaConfig | None) -> ReplicaConfig | None:
    try:
        client, peer, admin = addresses = [parse_address(getattr(seat, role)) for role in ROLES]
    except InputError:  # no command writes such an entry
        return written and replace(written, id=seat.id, standing=seat.standing)
    if written is None:
        return ReplicaConfig(seat.id, seat.name, client, peer, admin, NO_FILE / seat.name, standing=seat.standing)
    # `listen` names interfaces. Where its port is the announced one, it follows that.
    ports = {role: {getattr(written, role).port: new.port} for role, new in zip(ROLES, addresses, strict=True)}
    listen = {
        role: tuple(Address(host, ports[role].get(port, port)) for host, port in places)
        for role, places in written.listen.items()
    }
    return ReplicaConfig(seat.id, seat.name, client, peer, admin, written.data, listen, seat.standing, written.witness)
