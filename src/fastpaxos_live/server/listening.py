"""Where a replica listens, which need not be the address that it announces to clients and peers."""

import errno
import socket
import time
from collections.abc import Callable
from functools import cache
from ipaddress import ip_address

import structlog

from ..config.cell import UNPROTECTED, CellConfig, ReplicaConfig
from ..text import Address
from ..text.hosts import ANY, is_loopback
from .sockets import NOT_HERE, Binding, Endpoint, address_text, is_ip_address, local_endpoints, resolve
from .systemd import Notifier

log = structlog.get_logger()

EVERYWHERE = f'[cell] listen = "{ANY}"'
ANY_PORT = 1  # for the look-up of a route
_RETRY_S = 0.5  # between two looks for a way to the peers


class _NoWayYet(OSError):
    """Where to listen depends on peers whose names or routes this machine does not have yet."""


def when_routed[T](attempt: Callable[[], T], on_step: Callable[[], None]) -> T:
    """Repeat an attempt to find the bindings while it lacks a way to the peers. `on_step` may raise to end the wait."""
    notifier, said = Notifier(), ""
    while True:
        try:
            return attempt()
        except _NoWayYet as error:
            if said != (said := f"waiting: {error.strerror}"):
                log.warning(said)
                notifier.status(said)
        notifier.progress()
        on_step()
        time.sleep(_RETRY_S)


def binding(cell: CellConfig, me: ReplicaConfig, role: str) -> Binding:
    """Return where this replica listens for "client", "peer" or "admin". Names are resolved at the first use."""
    return Binding(role, cache(lambda: _endpoints(cell, me, role)))


def _endpoints(cell: CellConfig, me: ReplicaConfig, role: str) -> list[Endpoint]:
    if given := me.listen.get(role):
        found = list(dict.fromkeys(endpoint for address in given for endpoint in local_endpoints(address)))
        everywhere = {(family, place[1]) for family, place in found if ip_address(place[0]).is_unspecified}
        # A wildcard includes the other addresses of its family, and can't be bound beside them.
        endpoints = [
            (family, place) for family, place in found
            if ip_address(place[0]).is_unspecified or (family, place[1]) not in everywhere
        ]  # fmt: skip
    else:
        endpoints = _automatic(cell, me, role)
    return endpoints if cell.may_be_public else on_loopback(endpoints, UNPROTECTED)


def on_loopback(endpoints: list[Endpoint], danger: str) -> list[Endpoint]:
    """Return the endpoints of a listener that other machines must not reach. Raises PermissionError if they could."""
    for _, place in endpoints:
        if not is_loopback(place[0]):
            raise PermissionError(errno.EACCES, f"can't listen on {address_text(place)}: it {danger}")
    return endpoints


def _automatic(cell: CellConfig, me: ReplicaConfig, role: str) -> list[Endpoint]:
    announced: Address = getattr(me, role)
    try:
        endpoints = local_endpoints(announced)
    except OSError as error:
        if error.errno not in NOT_HERE and (error.errno or 0) >= 0:  # the errors of getaddrinfo(3) are negative
            raise
        # Listening everywhere unasked would hide the more common cause: the command line of another machine.
        raise OSError(error.errno, (
            f"{error.strerror}; is this the machine of {me.name!r}? Behind NAT or in a container, set {EVERYWHERE}"
        )) from None
    if is_ip_address(announced.host) or is_loopback(announced.host) or not _are_private(endpoints):
        return endpoints
    # Debian's /etc/hosts gives the machine's own name 127.0.1.1, while other machines know its real address. If peers
    # dial another host than this one, the cell works without that address.
    hosts = dict.fromkeys(other.peer.host for other in cell.replicas if other.peer.host != me.peer.host)
    others = {host: _addresses_of(host) for host in hosts} if announced.host == me.peer.host else {}
    elsewhere = {host: found for host, found in others.items() if not found or not _are_private(found)}
    if not elsewhere:
        if role == "client":
            log.warning(f"this host is loopback here, so other machines can't connect; {EVERYWHERE} lets them",
                        host=announced.host)
        return endpoints
    # Not all interfaces: beside the cell's network the machine may have a public one, and clients need no password.
    towards = [own for found in elsewhere.values() for peer in found if (own := facing(peer, announced.port))]
    if not towards:
        raise _NoWayYet(errno.ENETUNREACH, (
            f"can't listen on {announced}: this machine knows that name only as loopback, and finds no way to "
            f"{' or '.join(elsewhere)}; check those names and the network, or give its address in [cell] listen"))
    if role == "client":
        log.info("this machine knows its own name only as loopback, so it also listens on its address towards its "
                 "peers; [cell] listen chooses others", host=announced.host)
    return list(dict.fromkeys(endpoints + towards))


def _are_private(endpoints: list[Endpoint]) -> bool:
    # nss-myhostname may add link-local addresses of IPv6, which peers can't dial by a name.
    addresses = [ip_address(place[0]) for _, place in endpoints]
    return all(each.is_loopback or each.version == 6 and each.is_link_local for each in addresses)


def _addresses_of(host: str) -> list[Endpoint]:
    try:
        return resolve(host, ANY_PORT)
    except OSError:
        return []  # a machine that has no address yet: names for loopback come from /etc/hosts, and always resolve


def facing(peer: Endpoint, port: int) -> Endpoint | None:
    """Return the source address of the route to a peer. Connecting a datagram socket looks it up, and sends nothing."""
    family, place = peer
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(place)
            host, _, *rest = probe.getsockname()
    except OSError:
        return None
    return family, (host, port, *rest)
