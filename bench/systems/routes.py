"""The ways by which a load reaches a system: directly or through a proxy, from the master's zone or from another."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from pathlib import Path

from fastpaxos_live.testing import HOST, PROGRAM, connect, free_ports, inherited, wait_until

from . import builds, distance
from .contestants import Workload, process

Route = Callable[[int, Workload], int]  # takes the master's port, and returns the one to which the load connects
Proxy = Callable[[Sequence[int]], AbstractContextManager[int]]  # runs one for these ports, and yields its own


def proxy_command(replicas: Sequence[int], port: int) -> list[str]:
    """Return the command of a proxy at `port`, for the replicas at those ports."""
    return [*PROGRAM, "proxy", ",".join(f"{HOST}:{one}" for one in replicas), "--port", str(port)]


@contextmanager
def proxy(directory: Path, source: Path | None, replicas: Sequence[int], *options: str) -> Iterator[int]:
    """Run a proxy of the package below `source`, or else of this one; yield its port once it has found the master."""
    (port,) = free_ports(1)
    env = inherited() | builds.variables(source)
    command = [*proxy_command(replicas, port), *options]
    with process(command, directory / f"proxy-{port}.log", env=env), connect(port) as client:
        wait_until(lambda: client.dbsize() >= 0, "the proxy")
        yield port


def route(stack: ExitStack, delay_ms: float, members: Sequence[int] = (), run_proxy: Proxy | None = None) -> Route:
    """Return the route to a system. Its relays and proxies start when a load needs them, and end with the stack.

    `members` are the ports of servers that all give the master's answers. A client in another zone connects to the one
    next to it, and without any, to the master. A proxy stands next to its clients; a system without one gets the load
    directly.
    """

    @cache
    def port(master: int, is_far: bool, through: Proxy | None) -> int:
        followers = [one for one in members if one != master]
        if not is_far:
            known = [master, *followers]
        elif followers and not through:
            known = followers
        else:
            known = [*stack.enter_context(distance.far_ports([master, *followers[1:]], delay_ms)), *followers[:1]]
        return stack.enter_context(through(known)) if through else known[0]

    return lambda master, workload: port(master, workload.is_far, run_proxy if workload.is_proxied else None)
