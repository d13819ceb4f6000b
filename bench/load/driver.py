"""Runs a workload on a server or a cluster: it logs in, writes the data, and runs the generator in several threads."""

import os
import socket
import ssl
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import numpy as np
import redis

from fastpaxos_live.client.login import Login, refusal_of
from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.server.sockets import raise_file_limit
from fastpaxos_live.server.tls import native
from fastpaxos_live.spec.cluster import SLOTS_OF_CLUSTER
from fastpaxos_live.testing import request
from fastpaxos_live.text import Address, escape

from . import generator, real, ycsb
from .errors import LoadError
from .generator import BUFFERS_MAX, CONNECT_S, Kind, Measured
from .reconnection import Reconnection
from .redis_benchmark import SetupError
from .subscribers import Subscribers, subscriptions
from .workload import DIGITS, FIELDS, KEY, KEY_BYTES, RANGED, Request, Words, Workload, encode, first_key, rendered

FILL_S = 60.0  # for the replies to one pipeline
FILL_KEYS = 500  # in a pipeline, ...
FILL_BYTES = 1 << 20  # ... which also ends at this size
CLUSTER_KEYS_MAX = 10**7  # a cell of a cluster gets a table of its keys
OVERLAP_MAX = 1 << 16  # requests under way at a rate, if they overlap; ...
OVERLAP_CLOSED = 256  # ... and in a closed loop
NEW_BYTES_MAX = 256 << 20  # of the new keys of a load. Then they are used again, or a peak would fill the memory.
THREAD_RATE_MIN = 100  # pipelines a second. All threads begin at once, so at a lower rate they would send in gusts.
_OPENSSL = ("SSL_read", "SSL_write", "ERR_clear_error")


class Server(NamedTuple):
    """Where requests go."""

    address: Address
    slots: tuple[tuple[int, int], ...] = ()  # in a cluster, the first and the last of each run that the server has
    others: tuple[Address, ...] = ()  # that serve the same keys, for a load that has lost its connections


class Driver:
    """Keeps the connections of a load from one measurement to the next. Its methods raise LoadError."""

    def __init__(self, servers: Sequence[Server], login: Login | None = None, seed: int | None = None) -> None:
        """`servers` is a single one, or the master of each cell of a cluster. `seed` chooses other random keys."""
        self._seeds = None if seed is None else Random(seed)
        self._counters: dict[tuple[str, str], bytearray] = {}  # by the first key of a workload, and the keyspace
        self._servers = servers
        self._login = login or Login()
        self._sockets: dict[Server, list[socket.socket]] = {server: [] for server in servers}
        self._subscribers: Subscribers | None = None

    def close(self) -> None:
        """Close the connections. A later measurement makes new ones."""
        self._subscribe([])
        for sockets in self._sockets.values():
            while sockets:
                sockets.pop().close()

    def _subscribe(self, requests: list[bytes]) -> int:
        # Keeps just these subscribers connected, and returns the bytes that they have got.
        if self._subscribers and (self._subscribers.requests != requests or not self._subscribers.is_whole):
            self._subscribers.close()
            self._subscribers = None
        if requests and not self._subscribers:
            raise_file_limit(len(requests), len(os.listdir("/proc/self/fd")), warns=False)
            self._subscribers = Subscribers(requests, partial(connect, self._servers[0].address, self._login))
        return self._subscribers.received_bytes if self._subscribers else 0

    def move_to(self, servers: Sequence[Server]) -> None:
        """Go on with the same data at other servers."""
        self.close()
        self._servers, self._sockets = servers, {server: [] for server in servers}

    def prepare(self, workload: Workload, before: Callable[[int, int], None] = lambda keys, size: None) -> None:
        """Load the scripts and write the data. `before` gets the keys so far, and the bytes that are sent next."""
        check(workload)
        done = 0
        for name in workload.all_keyspaces():
            self._counters_of(workload, name)[:] = bytes(generator.COUNTERS_BYTES)
        for server in self._servers:
            with self._control(server) as connection:
                _load_scripts(connection, workload)
                for commands in _routed(server, workload.setup):
                    if len(self._keys_of(server, commands, 1, server == self._servers[0])):
                        text = rendered(*encode(commands, workload.value_bytes), 0, 1, Random(0))
                        before(done, len(text))
                        _execute(connection, "setup", text, len(commands))
                for space in workload.all_keyspaces().values():
                    for commands in _routed(server, space.fill):
                        for text, count in self._filling(server, replace(workload, keys=space.keys, fill=commands)):
                            before(done, len(text))
                            _execute(connection, "fill", text, count * len(commands))
                            done += count

    def info(self) -> dict[str, int]:
        """Return the numbers in INFO, summed over the servers; none if one does not tell them."""
        found: Counter[str] = Counter()
        try:
            for server in self._servers:
                with self._control(server) as connection:
                    connection.send_command("INFO")
                    reply = connection.read_response()
                found.update(real.parsed(reply.decode("latin-1") if isinstance(reply, bytes) else str(reply)))
        except LoadError:
            return {}
        return dict(found)

    def _counters_of(self, workload: Workload, keyspace: str) -> bytearray:
        # New keys stay new from one measurement to the next.
        data = first_key(workload.requests[0].commands), keyspace
        return self._counters.setdefault(data, bytearray(generator.COUNTERS_BYTES))

    def measure(
        self,
        workload: Workload,
        seconds: float,
        *,
        wait_replicas: int = 0,
        bytes_max: int = 0,
        reconnects: bool = False,
        step_s: float = 0.0,
        slow_ms: float = 0.0,
    ) -> Measured:
        """Run the workload for that long, or until it has sent about `bytes_max`. Its requests are the rows.

        Unless it `reconnects`, it ends with its last connection. The last two are as for `run` of loadgen.pyx.
        """
        check(workload)
        shape, stop = workload.shape, bytearray(1)
        options: dict[str, Any] = {"depth": shape.depth, "keys": workload.keys, "seconds": seconds, "stop": stop}
        options |= {
            "overlap": overlap_of(workload, slow_ms),
            "step_s": step_s,
            "slow_ms": slow_ms if workload.rate else 0,
        }
        options["under_way"] = shape.clients * workload.depth_max * options["overlap"]
        if wait_replicas:
            options["tail"] = request(b"WAIT", b"%d" % wait_replicas, b"%d" % generator.WAIT_MS)
            options["tail_min"] = wait_replicas
        bursts = bytes_max / workload.pipeline_bytes()
        jobs, heard = [], self._subscribe(subscriptions(workload))
        with ExitStack() as stack:
            for server, sockets, kinds, share in self._threads(workload):
                own = {"rate": workload.rate * share, **_tls_options(sockets)}
                own["bursts_max"] = max(len(sockets), int(bursts * share)) if bytes_max else 0
                if self._seeds:
                    own["seed"] = self._seeds.getrandbits(62)
                if reconnects:
                    again = partial(self._connect_again, server, workload)
                    own["reconnect"] = stack.enter_context(closing(Reconnection(again, sockets))).take
                jobs.append(partial(generator.run_loop, sockets, kinds, **options, **own))
            found = generator.merged(_together(jobs, stop))
        if self._subscribers:
            found = replace(found, received_bytes=found.received_bytes + self._subscribers.received_bytes - heard)
        if found.late or found.lost:  # replies may still come, which the next measurement would take for its own
            self.close()
        return generator.with_answers(found)

    def _threads(self, workload: Workload) -> Iterator[tuple[Server, list[socket.socket], list[Kind], float]]:
        # Yields the server and the connections of each thread, their requests, and their share of the load.
        mixes = [workload]
        if workload.overlap and workload.rate and workload.shape.clients >= 2 * len(self._servers):
            # Clients that share a connection block on another one, or all their requests would wait.
            mixes = [_only(workload, may_block) for may_block in (False, True)]
        parts = [(server, *self._kinds(server, mix)) for server in self._servers for mix in mixes]
        parts, taken = [part for part in parts if part[2]], dict.fromkeys(self._servers, 0)
        shares = np.array([share for _, _, share in parts])
        clients = workload.shape.clients
        if clients < len(parts):
            raise SetupError(f"the keys are in {len(parts)} cells, so the load needs at least that many clients")
        # A connection that is lost stays open until it is replaced.
        raise_file_limit(2 * clients, len(os.listdir("/proc/self/fd")), warns=False)
        counts = 1 + np.diff(np.rint(np.cumsum([0, *shares / shares.sum()]) * (clients - len(parts)))).astype(int)
        for (server, kinds, share), count in zip(parts, counts, strict=True):
            sockets, begin = self._sockets[server], taken[server]
            taken[server] += count
            while len(sockets) < begin + count:
                sockets.append(connect(server.address, self._login))
            useful = workload.rate * share / shares.sum() / workload.mean_depth // THREAD_RATE_MIN
            threads = min(count, max(1, min(workload.threads // len(parts), int(useful) if workload.rate else count)))
            for first in range(threads):
                mine = sockets[begin + first : begin + count : threads]
                yield server, mine, kinds, float(share / shares.sum() * len(mine) / count)

    def _kinds(self, server: Server, workload: Workload) -> tuple[list[Kind], float]:
        # Returns the requests for a server, and the sum of their weights there.
        kinds, spaces = [], workload.all_keyspaces()
        new_bytes = NEW_BYTES_MAX // max(1, sum(one.new_keys > 0 for one in workload.requests))
        for one in workload.requests:
            space = spaces[one.keyspace]
            text, fields = encode(one.commands, workload.size_of(one), space.keys)
            table = _table(space.keys, space.zipf, space.scrambled)
            drawn = 1 + sum(field[1] == generator.FIELD_OTHER_KEY for field in fields)
            key_bytes = KEY_BYTES + (len(text) + _varying_bytes(fields)) // drawn
            shares = one.new_keys, one.misses, new_bytes // key_bytes
            weight, counters = one.weight, self._counters_of(workload, one.keyspace)
            if server.slots:
                table, share = _own_table(server, first_key(one.commands), space.keys, space.zipf, space.scrambled)
                shares = 0.0, 0.0, 1  # such keys would be in any slot
                weight *= share if first_key(one.commands) else 1 / len(self._servers)
            packed = generator.fields_of(fields)
            replies = len(one.commands)
            kinds.append(Kind(text, packed, replies, weight, table, space.keys, counters, *shares, one.pipeline))
        total = sum(kind.share for kind in kinds)
        return [kind._replace(share=kind.share / (total or 1)) for kind in kinds], total

    def _keys_of(self, server: Server, commands: Sequence[Words], keys: int, gets_keyless: bool) -> Sequence[int]:
        # Returns the numbers below `keys` for which the server gets these commands.
        key = first_key(commands)
        if not server.slots or not key:
            return range(keys if gets_keyless or not server.slots else 0)
        return list(map(int, _owned(server, key, np.arange(keys))))

    def _filling(self, server: Server, workload: Workload) -> Iterator[tuple[bytes, int]]:
        # Yields pipelines, each with the number of keys that it writes.
        template, fields = encode(workload.fill, workload.value_bytes, workload.keys)
        numbers = self._keys_of(server, workload.fill, workload.keys, server == self._servers[0])
        longest = replace(workload, requests=(Request(workload.fill),)).longest_bytes()
        random, step = Random(0), max(1, min(FILL_KEYS, FILL_BYTES // longest))
        for first in range(0, len(numbers), step):
            part = numbers[first : first + step]
            yield b"".join(rendered(template, fields, number, workload.keys, random) for number in part), len(part)

    @contextmanager
    def _control(self, server: Server) -> Iterator[Any]:
        client = self._login.connect(server.address, socket_timeout=FILL_S, socket_connect_timeout=CONNECT_S)
        connection = client.connection_pool.make_connection()  # it connects when it first sends
        try:
            yield connection
        except redis.RedisError as error:
            raise failure(server.address, error) from None
        finally:
            connection.disconnect()

    def _connect_again(self, server: Server, workload: Workload, count: int) -> Iterator[socket.socket]:
        # Yields new connections to the first address that serves. A server that has restarted may lack the scripts.
        for address in dict.fromkeys((server.address, *server.others)):
            with suppress(LoadError):
                with self._control(Server(address)) as connection:
                    _load_scripts(connection, workload)
                for _ in range(count):
                    yield connect(address, self._login)
                return


def connect(address: Address, login: Login) -> socket.socket:
    """Return a socket that has logged in, and does not block. Raises LoadError."""
    sock = generator.connect_to(address.host, address.port)
    if login.trust is not None:
        with setting_up(sock, address):
            sock = login.trust.context.wrap_socket(sock, server_hostname=address.host)
    with setting_up(sock, address):
        log_in(sock, address, login)
    sock.setblocking(False)
    return sock


@contextmanager
def setting_up(sock: socket.socket, address: Address | Path) -> Iterator[None]:
    """Close a socket if the context fails, and raise LoadError in place of OSError."""
    try:
        yield
    except BaseException as error:
        sock.close()
        if isinstance(error, OSError):
            raise failure(address, error) from None
        raise


def log_in(sock: socket.socket, address: Address | Path, login: Login) -> None:
    """Send AUTH, if there is a password. Raises LoadError and OSError."""
    if login.password is not None:
        sock.sendall(request(b"AUTH", os.fsencode(login.user), login.password))
        with sock.makefile("rb") as replies:
            if (reply := replies.readline(1000)) != b"+OK\r\n":
                reply = reply.partition(b", with args beginning")[0]  # a Redis without AUTH quotes the password
                raise SetupError(f"{address}: {escape(reply.strip(b'-').strip()) or 'it has hung up'}")


def failure(address: Address | Path, error: Exception) -> LoadError:
    """Return the error for a server that can't be reached, or that refuses the user."""
    if refusal := refusal_of(error):
        return SetupError(f"{address}: {refusal}; --config with the cell's file also provides the login")
    reason = next(filter(None, (getattr(each, "strerror", "") for each in (error, error.__context__))), error)
    return LoadError(f"{address}: {escape(str(reason))}")


def check(workload: Workload) -> None:
    """Raise LoadError if the requests under way, or all commands together, would need more than BUFFERS_MAX bytes."""
    shape = workload.shape
    if (asked := shape.clients * workload.pipeline_bytes()) > BUFFERS_MAX:
        size = max(map(workload.size_of, workload.requests))
        raise SetupError(f"{shape} with values of {size} bytes needs {asked >> 20} MiB of buffers")
    if (asked := workload.written_bytes()) > BUFFERS_MAX:
        raise SetupError(f"the commands of the workload have {asked >> 20:,} MiB; at most {BUFFERS_MAX >> 20:,} fit")


def overlap_of(workload: Workload, slow_ms: float = 0.0) -> int:
    """Return how many pipelines each client may have under way.

    If `slow_ms` is too slow anyway, a longer backlog would only burden the server during the next measurement.
    """
    if not workload.overlap:
        return 1
    wanted = int(4 * workload.rate * slow_ms / 1000) if slow_ms or not workload.rate else OVERLAP_MAX
    requests = min(max(wanted, OVERLAP_CLOSED), OVERLAP_MAX)
    pipelines = min(round(requests / workload.mean_depth), BUFFERS_MAX // 4 // workload.pipeline_bytes())
    return max(2, pipelines // workload.shape.clients)


def _only(workload: Workload, may_block: bool) -> Workload:
    requests = (one if one.may_block == may_block else replace(one, weight=0) for one in workload.requests)
    return replace(workload, requests=tuple(requests))


def _table(keys: int, zipf: float, is_scrambled: bool) -> bytes:
    return ycsb.scrambled(keys) if is_scrambled else generator.skewed(keys, zipf) if zipf else b""


def _varying_bytes(fields: Sequence[tuple[int, ...]]) -> int:
    return sum(field[3] for field in fields if field[1] == generator.FIELD_DATA)


def _routed(server: Server, commands: Sequence[Words]) -> Iterator[tuple[Words, ...]]:
    # Yields the parts that may go to different cells of a cluster: single commands, and whole transactions.
    first, is_open = 0, False
    for end, words in enumerate(commands, 1):
        is_open = {"multi": True, "exec": False, "discard": False}.get(words[0].lower(), is_open)
        if end == len(commands) or server.slots and not is_open:
            yield tuple(commands[first:end])
            first = end


def _load_scripts(connection: Any, workload: Workload) -> None:
    for source in dict.fromkeys(one.script for one in workload.requests if one.script):
        _execute(connection, "the script", request(b"SCRIPT", b"LOAD", os.fsencode(source)), 1)


def _execute(connection: Any, what: str, text: bytes, count: int) -> None:
    try:
        connection.send_packed_command([text])
        for _ in range(count):
            connection.read_response()
    except redis.ResponseError as error:
        code = f"{error.status_code} " if getattr(error, "status_code", None) else ""
        raise SetupError(f"{what} of the workload has failed: {code}{escape(str(error))}") from None


def _together(jobs: Sequence[Callable[[], Measured]], stop: bytearray) -> list[Measured]:
    # Only the main thread gets Ctrl-C, so it ends the others.
    if len(jobs) == 1:
        return [jobs[0]()]
    with ThreadPoolExecutor(len(jobs)) as pool:
        try:
            return [running.result() for running in [pool.submit(job) for job in jobs]]
        finally:
            stop[0] = 1


def _tls_options(sockets: Sequence[socket.socket]) -> dict[str, Any]:
    sessions = [native.pointer_of_socket(sock) for sock in sockets if isinstance(sock, ssl.SSLSocket)]
    if not sessions:
        return {}
    if not all(sessions):
        raise SetupError("the generator can't use the OpenSSL of this Python, so it has no TLS: try another Python")
    addresses = dict(zip(native.FUNCTIONS, native.functions(), strict=True))
    return {"sessions": sessions, "openssl": tuple(addresses[name] for name in _OPENSSL)}


@lru_cache(maxsize=256)
def _own_table(server: Server, key: str, keys: int, zipf: float, is_scrambled: bool) -> tuple[bytes, float]:
    # Returns `Kind.table` for a request with that first key, and the share of such requests that the server gets.
    if keys > CLUSTER_KEYS_MAX:
        raise SetupError(f"a load on a cluster has at most {CLUSTER_KEYS_MAX:,} keys")
    drawn = np.frombuffer(table, np.uint32) if (table := _table(keys, zipf, is_scrambled)) else np.arange(keys)
    own = _owned(server, key, drawn) if key else drawn
    return own.astype(np.uint32).tobytes(), len(own) / len(drawn)


def _fixed(placeholder: str) -> str:
    return encode([(placeholder,)], 0)[0].split(b"\r\n")[2].decode()


def _owned(server: Server, key: str, numbers: np.ndarray[Any, Any]) -> np.ndarray[Any, Any]:
    # Returns those numbers with which a key is in the server's slots. CRC is linear, so each digit adds its own part.
    def slot(number: int, other: int = 0) -> int:
        text = RANGED.sub(lambda found: str(other) if found[3] else _fixed(found[0]), key)
        for name in FIELDS:
            text = text.replace(name, f"{number if name == KEY else other:0{DIGITS}}")
        return key_slot(os.fsencode(text))

    if any(slot(0, other) != slot(0) for other in (1, 2)):
        raise SetupError(f"in a cluster, only {KEY} may decide the slot of a request's first key, not {escape(key)}")
    slots = np.full(len(numbers), slot(0))
    for place in range(len(str(int(numbers.max())))):
        parts = np.array([slot(digit * 10**place) ^ slot(0) for digit in range(10)])
        slots ^= parts[numbers // 10**place % 10]
    is_own = np.zeros(SLOTS_OF_CLUSTER, bool)
    for first, last in server.slots:
        is_own[first : last + 1] = True
    return numbers[is_own[slots]]
