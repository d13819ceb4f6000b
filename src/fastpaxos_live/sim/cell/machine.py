"""The name and the addresses of a simulated machine, as its operator has set them up."""

from dataclasses import dataclass

from ...peers.seats import Seat


def seat_at(id: int, name: str, host: int, ports: int = 0, admin: int = 0) -> Seat:
    """Return a seat on the host with that number. Other `ports` give other addresses there, and so does `admin`."""
    ip, port = f"10.0.{host >> 8}.{host & 255}", 7000 + (host + 100 * ports) % 10_000
    return Seat(id, name, f"{ip}:{port}", f"{ip}:{port + 10_000}", f"{ip}:{port + 20_000 + 10_000 * admin}")


def founder_seat(id: int, admin: int = 0) -> Seat:
    """Return the seat of a replica with which the cell began."""
    return seat_at(id, f"r{id}", id, admin=admin)


def host_of(seat: Seat) -> str:
    """Return the host that has these addresses."""
    return seat.peer.partition(":")[0]


@dataclass(slots=True)
class Machine:
    """What is set up on a machine, apart from its data directory."""

    seat: Seat  # in its configuration, which nobody updates but to move it to another host
    has_joined: bool = False  # its configuration is not that of the founders, so only the cell knows its peers
    was_removed: bool = False  # at some time; it may have been added again
    must_join: bool = False  # the operator tells its next process the members, as `serve --join` does
