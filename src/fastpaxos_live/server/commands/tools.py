"""MONITOR, SLOWLOG, LATENCY, CLIENT PAUSE and UNBLOCK; server/tools/ has their state."""

from collections.abc import Container

from ...spec.limits import PAUSE_ALL, PAUSE_WRITE
from ...spec.types.blocking import UNBLOCK_ERROR, UNBLOCK_TIMEOUT
from .arguments import BAD_INTEGER, c_text, option, parse_integer, parse_timeout_ms, text
from .context import Args, Client, Context
from .info import command_calls, view_of
from .remote_clients import control_client
from .reply import OK, CommandError, Encoded, Verbatim

ENTRIES_SHOWN = 10  # by a plain SLOWLOG GET
PAUSES = {b"WRITE": PAUSE_WRITE, b"ALL": PAUSE_ALL}
UNBLOCKS = {b"TIMEOUT": UNBLOCK_TIMEOUT, b"ERROR": UNBLOCK_ERROR}


def _too_long(args: Args) -> CommandError:
    name, container = c_text(args[1]), text(args[0].upper())
    return CommandError(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP.")


def monitor(context: Context, client: Client, args: Args) -> object:
    if context.is_in_transaction(client):
        raise CommandError("ERR MONITOR isn't allowed for DENY BLOCKING client")
    if client.conn in context.tools.monitors.conns:
        return Encoded()  # as in Redis, there is no reply
    context.set_monitor(client, True)
    return OK


def with_state(context: Context, client: Client, line: str, blocked: Container[int]) -> str:
    """Return a line of CLIENT LIST with the sizes of the connection's buffers, and the flags of these tools."""
    size, watched = context.replica.client_buffers(client.conn), context.replica._watched_keys(client.conn)
    line = line.replace(
        " watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 ",
        f" watch={watched} qbuf={size.input} qbuf-free=0 argv-mem={size.arguments} multi-mem={size.transaction} ",
    ).replace(" omem=0 ", f" omem={size.output} ").replace(" tot-mem=0 ", f" tot-mem={size.total} ")
    first = "O" * (client.conn in context.tools.monitors.conns)
    last = "b" * (client.conn in blocked) + client.switches
    if first or last:
        head, _, rest = line.partition(" flags=")
        flags, _, tail = rest.partition(" ")
        line = f"{head} flags={first}{flags.strip('N')}{last} {tail}"
    return line


def slowlog_get(context: Context, client: Client, args: Args) -> object:
    if len(args) > 3:
        raise _too_long(args)
    count = parse_integer(args[2]) if len(args) == 3 else ENTRIES_SHOWN
    if count is None or count < -1:
        raise CommandError("ERR count should be greater than or equal to -1")
    return context.tools.slow_log.newest(count)


def slowlog_len(context: Context, client: Client, args: Args) -> object:
    return len(context.tools.slow_log.entries)


def slowlog_reset(context: Context, client: Client, args: Args) -> object:
    context.tools.slow_log.entries.clear()
    return OK


def latency_latest(context: Context, client: Client, args: Args) -> object:
    return [[event, *series.samples[-1], series.highest_ms] for event, series in context.tools.spikes.events.items()]


def latency_history(context: Context, client: Client, args: Args) -> object:
    series = context.tools.spikes.events.get(text(args[2]))
    return [] if series is None else list(series.samples)


def latency_graph(context: Context, client: Client, args: Args) -> object:
    if text(args[2]) not in context.tools.spikes.events:
        raise CommandError(f"ERR No samples available for event '{c_text(args[2])}'")
    return Verbatim(context.tools.spikes.graph(text(args[2])))


def latency_doctor(context: Context, client: Client, args: Args) -> object:
    return Verbatim(context.tools.spikes.report())


def latency_reset(context: Context, client: Client, args: Args) -> object:
    events = context.tools.spikes.events
    chosen = [event for event in events if len(args) == 2 or event.encode() in map(bytes.lower, args[2:])]
    for event in chosen:
        del events[event]
    return len(chosen)


def latency_histogram(context: Context, client: Client, args: Args) -> object:
    asked, timings = {text(name.lower()) for name in args[2:]}, context.tools.timings
    found = {}
    for name, (calls, _, _) in command_calls(view_of(context)).items():
        is_asked = not asked or name in asked or name.partition("|")[0] in asked
        if is_asked and calls and name in timings and timings[name].histogram:
            found[name] = {"calls": calls, "histogram_usec": timings[name].buckets(calls)}
    return found


def client_pause(context: Context, client: Client, args: Args) -> object:
    if len(args) > 4:
        raise _too_long(args)
    mode = PAUSES.get(option(args[3])) if len(args) == 4 else PAUSE_ALL
    if mode is None:
        raise CommandError("ERR CLIENT PAUSE mode must be WRITE or ALL")
    ms = parse_timeout_ms(args[2])
    if context.is_in_transaction(client):
        context.tools.pause.queue(client.conn, mode, ms)
    else:
        context.tools.pause.begin(mode, ms)
    return OK


def client_unpause(context: Context, client: Client, args: Args) -> object:
    context.tools.pause.end_transaction(client.conn, is_executed=False)  # a pause earlier in the same transaction
    context.tools.pause.end()
    return OK


def client_unblock(context: Context, client: Client, args: Args) -> object:
    if len(args) > 4:
        raise _too_long(args)
    how = UNBLOCKS.get(option(args[3])) if len(args) == 4 else UNBLOCK_TIMEOUT
    if how is None:
        raise CommandError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    if (id := parse_integer(args[2])) is None:
        raise CommandError(BAD_INTEGER)
    return control_client(context, client, id, how)
