"""Passes requests and their times on to the tools: those from the core's tap, and those that Python answers."""

from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Protocol

from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver, Tapped, Timed
from ...spec.limits import INSTANCE_MAX, SCRIPTED
from ..rate_limit import LogLimit
from ..system import System
from .monitor import Monitors
from .pause import ClientPause
from .requests import FLAGS, is_refusal, redacted, session_words, unwrapped
from .slowlog import SlowLog, shortened
from .spikes import Spikes
from .timings import Timing

SAMPLE_US = 20_000  # between two samples of a command
EVERY_US = 1000  # with `slowlog-log-slower-than` up to this, every request is timed
NEVER_QUEUED = ("multi", "watch")
_SCRIPTS = frozenset(f"{name}{mode}" for name in ("eval", "evalsha", "fcall") for mode in ("", "_ro"))
TOOL_SETTINGS = (
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "latency-tracking",
    "latency-tracking-info-percentiles",
    "latency-monitor-threshold",
)


class Caller(Protocol):
    """What the tools need of a connection."""

    conn: int
    address: str
    name: str


class Tools:
    """The monitors, the slow log, the latency monitor and the pause of one replica."""

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        system: System,
        touch: Callable[[], None],
        clients: Mapping[int, Caller],
        address_of: Callable[[int], str],
        push: Callable[[int, bytes], object],
    ) -> None:
        """`address_of` returns where clients reach the replica with an id; `push` sends to a connection."""
        self._replica = replica
        self._runtime = runtime
        self._clients = clients
        self._address_of = address_of
        self.monitors = Monitors(push, system.wall_ns)
        self.slow_log = SlowLog(runtime.wall_ms)
        self.spikes = Spikes(replica, runtime, system.profile)
        self.pause = ClientPause(replica, runtime, touch)
        self.timings: defaultdict[str, Timing] = defaultdict(Timing)
        self.percentiles: list[str] = []  # for INFO
        self.is_tracking = True  # the histograms get new samples
        self._slow_us = INSTANCE_MAX
        self.wanted_us = INSTANCE_MAX  # from this time on the slow log or the latency monitor wants a request
        self._sampled: dict[str, int] = {}  # by command: its calls at its last sample
        self._begun: dict[int, tuple[str, list[bytes], float]] = {}  # by connection: command, request and time
        self._failures = LogLimit("suppressed messages about failed tools", runtime.now, runtime.log)

    def configure(self, settings: Mapping[str, str]) -> None:
        """Take the values of TOOL_SETTINGS."""
        slow_us = int(settings["slowlog-log-slower-than"])
        self._slow_us = INSTANCE_MAX if slow_us < 0 else slow_us
        self.slow_log.length_max = int(settings["slowlog-max-len"])
        self.is_tracking = settings["latency-tracking"] == "yes"
        self.percentiles = settings["latency-tracking-info-percentiles"].split()
        self.spikes.set_threshold(int(settings["latency-monitor-threshold"]))
        self._begin_period()

    def reset(self) -> None:
        """Forget the times, for CONFIG RESETSTAT."""
        self.timings.clear()
        self._sampled = self._replica.counts()["calls"]
        self._begin_period()

    def _begin_period(self) -> None:
        self.wanted_us = min(self._slow_us, self.spikes.threshold_ms * 1000 or INSTANCE_MAX)
        self._replica.time_requests(1 if self._slow_us <= EVERY_US else SAMPLE_US, self.wanted_us)

    # --- connections
    def set_monitor(self, conn: int, on: bool) -> None:
        """Make a connection a monitor, or end that. While there is one, the core taps all requests."""
        (self.monitors.conns.add if on else self.monitors.remove)(conn)
        self._replica.tap_all(bool(self.monitors.conns))

    def forget(self, conn: int) -> None:
        """Note that a connection is gone, while `clients` still has it."""
        if conn in self.monitors.conns:
            self.set_monitor(conn, False)
        self.drain()
        self.monitors.end_transaction(conn, is_executed=False)
        self._begun.pop(conn, None)

    # --- requests that the core answers
    def drain(self) -> None:
        """Take what the core's tap has. Raises nothing: a bug in a tool must not end the replica."""
        try:
            self._drain()
        except Exception:
            if self._failures.allows():
                self._runtime.log.exception("a tool failed to record requests")

    def _drain(self) -> None:
        scripted: list[Tapped] = []  # the commands of a script come before its request, in the same drain
        for request in self._replica.drain_tap():
            if request.conn == SCRIPTED:
                scripted.append(request)
            else:
                self._on_tapped(request, scripted)
                scripted.clear()
        self.monitors.flush()
        for timed in self._replica.drain_timed():
            if not is_refusal(timed.error) and "blocking" not in FLAGS[timed.command]:
                self._on_timed(timed)

    def _on_tapped(self, request: Tapped, scripted: list[Tapped]) -> None:
        conn, peer, database, in_multi, error, args = request
        *inner, args = [args] if error or in_multi else unwrapped(args)
        name = args[0].lower().decode()
        if not peer and not in_multi:
            self.monitors.end_transaction(conn, is_executed=name == "exec" and not error)
        if not self.monitors.conns:
            return
        source = self._address_of(peer) if peer else self._clients[conn].address
        names = [*(part[0].lower().decode() for part in inner), name]
        # The calls of scripts come before EXEC, and in a pipeline behind its last script.
        scripts = (at for at, one in enumerate(names, 1) if one in _SCRIPTS)
        calls_at = len(inner) if name == "exec" else max(scripts, default=len(names))
        for at, part in enumerate(inner):
            self._show_scripted(scripted * (at == calls_at))
            self.monitors.show(source, database, names[at], part)
        self._show_scripted(scripted * (calls_at == len(inner)))
        if not error or not is_refusal(error):
            self.monitors.show(source, database, name, args, conn if in_multi and name not in NEVER_QUEUED else None)
        self._show_scripted(scripted * (calls_at == len(names)))

    def _show_scripted(self, requests: list[Tapped]) -> None:
        for request in requests:
            self.monitors.show("lua", request.database, "", request.arguments)

    def _on_timed(self, timed: Timed) -> None:
        if timed.calls:
            calls = max(timed.calls - self._sampled.get(timed.command, 0), 1)
            self._sampled[timed.command] = timed.calls
            self.timings[timed.command].add(timed.took_us, calls, self.is_tracking)
        if timed.arguments:
            at = session_words(timed.arguments)
            args = shortened(redacted(timed.command, timed.arguments[at:]), timed.sizes[at:], timed.argument_count - at)
            self._on_slow(self._clients[timed.conn], timed.command, timed.took_us, args)

    def _on_slow(self, client: Caller, command: str, took_us: int, args: list[bytes]) -> None:
        self.spikes.add("fast-command" if "fast" in FLAGS[command] else "command", took_us // 1000)
        # Redis logs the commands of a transaction, never its EXEC. Here EXEC has their time, so it is logged.
        if took_us >= self._slow_us and (self._slow_us or command != "exec"):
            self.slow_log.add(took_us, args, client.address, client.name)

    # --- requests that Python answers
    def begin(self, client: Caller, command: str, args: list[bytes]) -> None:
        """Note that a request is about to be executed; `end` follows when it has its reply."""
        self._begun[client.conn] = command, args, self._runtime.now()

    def show(self, client: Caller, command: str, args: list[bytes]) -> None:
        """Show a request that Python answers to the monitors."""
        if self.monitors.conns:
            seen = self._replica.client_seen(client.conn)
            self.monitors.show(client.address, seen.database, command, args, client.conn if seen.queued >= 0 else None)
            self.monitors.flush()

    def end(self, client: Caller) -> None:
        """Record the time of the request that a connection has begun, unless that was done before."""
        if (begun := self._begun.pop(client.conn, None)) is None:
            return
        command, args, began_at = begun
        took_us = int((self._runtime.now() - began_at) * 1e6)
        self.timings[command].add(took_us, 1, self.is_tracking)
        if took_us >= self.wanted_us and "skip_slowlog" not in FLAGS[command]:
            args = redacted(command, args)
            self._on_slow(client, command, took_us, shortened(args, [*map(len, args)], len(args)))
