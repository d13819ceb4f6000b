"""MONITOR, SLOWLOG, LATENCY, CLIENT PAUSE and CLIENT UNBLOCK. service/tools/ has their state."""

from ...host.pushes.hub import Hub
from ...host.runtime import Runtime
from ...spec.limits import PAUSE_ALL, PAUSE_WRITE
from ...spec.types.blocking import UNBLOCK_ERROR, UNBLOCK_TIMEOUT
from ..arguments import BAD_INTEGER, Args, c_text, option, parse_integer, parse_timeout_ms, text
from ..client_control import ClientControl
from ..clients import Client
from ..info.view import Viewer, command_calls
from ..reply import OK, CommandError, Encoded, Verbatim
from ..request import Request
from ..tools.tools import Tools

ENTRIES_SHOWN = 10  # by a plain SLOWLOG GET
PAUSES = {b"WRITE": PAUSE_WRITE, b"ALL": PAUSE_ALL}
UNBLOCKS = {b"TIMEOUT": UNBLOCK_TIMEOUT, b"ERROR": UNBLOCK_ERROR}


def _too_long(args: Args) -> CommandError:
    name = c_text(args[1])
    container = text(args[0].upper())
    return CommandError(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP.")


def set_monitor(hub: Hub, tools: Tools, client: Client, *, is_on: bool) -> None:
    """Begin or cease to send a connection the lines of MONITOR."""
    if is_on != (client.conn in tools.monitors.conns):
        tools.set_monitor(client.conn, is_on)
        listener = hub.outlets.of(client.conn, client.resp)
        listener.is_monitor = is_on
        hub.outlets.mark_listening(listener)


class ToolCommands:
    """The commands with which operators watch and pause the clients of a replica."""

    def __init__(self, runtime: Runtime, hub: Hub, tools: Tools, control: ClientControl, viewer: Viewer) -> None:
        self._runtime = runtime
        self._hub = hub
        self._tools = tools
        self._control = control
        self._viewer = viewer

    def monitor(self, request: Request) -> object:
        if request.in_transaction:
            raise CommandError("ERR MONITOR isn't allowed for DENY BLOCKING client")
        if request.client.conn in self._tools.monitors.conns:
            return Encoded()  # as in Redis, there is no reply
        set_monitor(self._hub, self._tools, request.client, is_on=True)
        return OK

    def slowlog_get(self, request: Request) -> object:
        if len(request.args) > 3:
            raise _too_long(request.args)
        count = parse_integer(request.args[2]) if len(request.args) == 3 else ENTRIES_SHOWN
        if count is None or count < -1:
            raise CommandError("ERR count should be greater than or equal to -1")
        return self._tools.slow_log.newest(count)

    def slowlog_len(self, request: Request) -> object:
        return len(self._tools.slow_log.entries)

    def slowlog_reset(self, request: Request) -> object:
        self._tools.slow_log.entries.clear()
        return OK

    def latency_latest(self, request: Request) -> object:
        return [[event, *series.samples[-1], series.highest_ms] for event, series in self._tools.spikes.events.items()]

    def latency_history(self, request: Request) -> object:
        series = self._tools.spikes.events.get(text(request.args[2]))
        return [] if series is None else list(series.samples)

    def latency_graph(self, request: Request) -> object:
        if text(request.args[2]) not in self._tools.spikes.events:
            raise CommandError(f"ERR No samples available for event '{c_text(request.args[2])}'")
        return Verbatim(self._tools.spikes.graph(text(request.args[2])))

    def latency_doctor(self, request: Request) -> object:
        return Verbatim(self._tools.spikes.report())

    def latency_reset(self, request: Request) -> object:
        events = self._tools.spikes.events
        chosen = [
            event for event in events if len(request.args) == 2 or event.encode() in map(bytes.lower, request.args[2:])
        ]
        for event in chosen:
            del events[event]
        return len(chosen)

    def latency_histogram(self, request: Request) -> object:
        asked = {text(name.lower()) for name in request.args[2:]}
        timings = self._tools.timings
        found = {}
        for name, (calls, _, _) in command_calls(self._viewer.view()).items():
            is_asked = not asked or name in asked or name.partition("|")[0] in asked
            if is_asked and calls and name in timings and timings[name].histogram:
                found[name] = {"calls": calls, "histogram_usec": timings[name].buckets(calls)}
        return found

    def client_pause(self, request: Request) -> object:
        if len(request.args) > 4:
            raise _too_long(request.args)
        mode = PAUSES.get(option(request.args[3])) if len(request.args) == 4 else PAUSE_ALL
        if mode is None:
            raise CommandError("ERR CLIENT PAUSE mode must be WRITE or ALL")
        ms = parse_timeout_ms(request.args[2], self._runtime.wall_ms())
        self._tools.pause.begin(mode, ms)
        return OK

    def client_unpause(self, request: Request) -> object:
        self._tools.pause.end()
        return OK

    async def client_unblock(self, request: Request) -> object:
        if len(request.args) > 4:
            raise _too_long(request.args)
        how = UNBLOCKS.get(option(request.args[3])) if len(request.args) == 4 else UNBLOCK_TIMEOUT
        if how is None:
            raise CommandError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        if (id := parse_integer(request.args[2])) is None:
            raise CommandError(BAD_INTEGER)
        return int(await self._control.apply(how, id))
