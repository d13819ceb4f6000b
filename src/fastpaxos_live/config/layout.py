"""The addresses of a cell's replicas from a list of NAME=HOST[:PORT], as `init` and FASTPAXOS_REPLICAS take it."""

import re
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import NamedTuple

from ..spec.limits import REPLICAS_MAX
from ..text import Address, InputError, hide_passwords, quoted
from ..text.hosts import is_loopback, parse_endpoint, split_list
from .settings import NAME, ROLES

PORT = 7001  # for clients, by default
PEER_OFFSET = 1000  # from a replica's port for clients to that for peers,
ADMIN_OFFSET = 2000  # and to that for admin HTTP
PORT_MAX = 65_535 - ADMIN_OFFSET
LOCAL_DATA = Path("fastpaxos-data")  # the directory of `up`, by default
LOCAL_ADDRESSES = ",".join(f"127.0.0.1:{PORT + at}" for at in range(3))  # and its client addresses
NUMBER = "{cell}"  # stands for the number of each cell of a cluster


class Place(NamedTuple):
    """A replica's name, and where its clients connect."""

    name: str
    host: str
    port: int

    @property
    def machine(self) -> str:
        """A name for the replica's machine, equal for replicas that are known to share one."""
        return machine_of(self.host)

    def row(self) -> dict[str, str]:
        """Return the replica's name and addresses, as in a `[[replica]]` table."""
        ports = zip(ROLES, _ports(self.port), strict=True)
        return {"name": self.name, **{role: str(Address(self.host, port)) for role, port in ports}}


def machine_of(host: str) -> str:
    """Return a form that is equal for hosts known to be one machine: all loopback names become "localhost"."""
    return "localhost" if is_loopback(host) else host.removesuffix(".")


def parse_places(text: str) -> list[Place]:
    """Parse the list. A replica without a port gets the first one from PORT that is free on its host.

    Raises InputError.
    """
    given = [_parse_item(item) for item in split_list(text)]
    if not 1 <= len(given) <= REPLICAS_MAX:
        raise InputError(f"a cell has 1 to {REPLICAS_MAX} replicas, each as NAME=HOST[:PORT], not {len(given)}")
    names = [name for name, _, _ in given]
    if twice := next((name for name in names if names.count(name) > 1), None):
        raise InputError(f"two replicas are called {twice!r}")
    taken: dict[tuple[str, int], str] = {}
    places = {}
    for name, host, port in sorted(given, key=lambda each: each[2] is None):
        # 127.0.0.2 is another address than 127.0.0.1, so it may be given the same port.
        interface = "localhost" if host in ("127.0.0.1", "::1") else host.removesuffix(".")
        port = port or next(first for first in count(PORT) if all((interface, n) not in taken for n in _ports(first)))
        for role, number in zip(ROLES, _ports(port), strict=True):
            use = f"the {role} port of {name!r}"
            if (other := taken.setdefault((interface, number), use)) != use:
                raise InputError(f"{Address(host, number)} would be {other} and {use}")
        places[name] = Place(name, host, port)
    return [places[name] for name in names]


def places_of_cells(text: str, cells: int) -> list[list[Place]]:
    """Parse the list for each cell of a cluster. A cell gets the next ports that the earlier ones have left free.

    Raises InputError.
    """
    found: list[list[Place]] = []
    taken: set[tuple[str, int]] = set()
    for number in range(1, cells + 1):
        places = parse_places(text.replace(NUMBER, str(number)))
        wanted = [(place.machine, port) for place in places for port in _ports(place.port)]
        shift = next(n for n in count() if taken.isdisjoint((machine, port + n) for machine, port in wanted))
        if (highest := max(place.port for place in places) + shift) > PORT_MAX:
            raise InputError(f"cell {number} would need the port {highest}, and {PORT_MAX} is the highest for clients")
        taken.update((machine, port + shift) for machine, port in wanted)
        found.append([place._replace(port=place.port + shift) for place in places])
    return found


def _ports(first: int) -> Sequence[int]:
    return first, first + PEER_OFFSET, first + ADMIN_OFFSET


def _parse_item(item: str) -> tuple[str, str, int | None]:
    name, equals, address = item.partition("=")
    shown = quoted(hide_passwords(item))
    if not equals or not name or not address or "://" in name:
        raise InputError(f"{shown}: expected NAME=HOST[:PORT], such as r1=10.0.0.1")
    if not re.match(NAME, name) or not name.strip("."):
        raise InputError(f"{shown}: a replica's name has 1 to 64 letters, digits, `.`, `_`, `-`")
    try:
        host, port = parse_endpoint(address)
    except InputError as error:
        raise InputError(f"{name}: {error}") from None
    if port is not None and port > PORT_MAX:
        raise InputError(
            f"{shown}: the port is at most {PORT_MAX}, since those for peers and admin HTTP are {PEER_OFFSET} and "
            f"{ADMIN_OFFSET} higher")
    return name, host, port
