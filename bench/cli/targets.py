"""The options that say which requests a benchmark sends, and to which running cell."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from fastpaxos_live.cli.access import reach
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.text import InputError, did_you_mean, hide_passwords, quoted

from ..load import workload_file
from ..load.presets import PRESETS
from ..load.redis_benchmark import KEYS
from ..load.workload import KEY, Request, Workload, plain
from ..load.workload_file import KEYS_MAX, THREADS_MAX, ZIPF_KEYS_MAX
from ..systems.guest import Visit
from .running import fail, warn

WorkloadName = Annotated[
    str, typer.Option("--workload", metavar="FILE|PRESET", help="The requests and keys; `workloads` lists the presets.")
]
Commands = Annotated[
    list[str] | None,
    typer.Option("--command", help="A request, such as 'INCR n:__key__', in place of a workload; repeatable."),
]
Reads = Annotated[float | None, typer.Option(min=0, max=1, help="Share of GETs among plain SETs.")]
Keys = Annotated[int | None, typer.Option(min=1, max=KEYS_MAX, help="Number of keys, drawn at random.")]
Zipf = Annotated[float | None, typer.Option(min=0, max=10, help="Skew of the keys, such as 0.99; 0: uniform.")]
Rate = Annotated[float | None, typer.Option(min=0, max=1e9, help="Requests/s to offer; 0: closed loop.")]
Threads = Annotated[int | None, typer.Option(min=1, max=THREADS_MAX, help="Threads of the load generator.")]
Overlap = Annotated[
    bool | None, typer.Option("--overlap/--no-overlap", help="Send without waiting for earlier replies, as Node does.")
]

AddressArgument = Annotated[
    str, typer.Argument(metavar="[HOST:PORT]", help="A running cell: a replica's client address, or a list of them.")
]
Config = Annotated[
    Path | None, typer.Option(metavar="FILE", help="A running cell's file, for its addresses, password and CA.")
]
PasswordFile = Annotated[Path | None, typer.Option(metavar="FILE", help="The file with the cell's password.")]
TlsDir = Annotated[Path | None, typer.Option(metavar="DIR", help="The directory with the cell's ca.crt.")]
AllowSettings = Annotated[bool, typer.Option("--allow-settings", help="Try settings in a cell that has data.")]
AllowRelaxed = Annotated[
    bool, typer.Option("--allow-relaxed-fsync", help="Also try policies under which that cell can lose writes.")
]
AllowUnconfined = Annotated[
    bool, typer.Option("--allow-unconfined", help="Send it scripts and other commands that may reach any key.")
]


@contextmanager
def refusing() -> Iterator[None]:
    """End the command with one line if its input is wrong."""
    try:
        yield
    except InputError as error:
        fail(str(error), 2)
    except CommandFailed as error:
        fail(str(error), 1)


def workload_of(name: str, commands: list[str] | None, reads: float | None, **options: float | None) -> Workload | None:
    """Return the workload of these options; None without any. `options` replace the fields that they name.

    `clients` only replaces the number in a file, since a caller may have several loads.
    """
    clients = options.pop("clients", None)
    given = {key: value for key, value in options.items() if value is not None}
    if bool(name) + bool(commands) + (reads is not None) > 1:
        fail("--workload, --command and --reads each say what the requests are: give one of them", 2)
    if not (name or commands or given) and reads is None:
        return None
    with refusing():
        if name:
            found = workload_file.read(name, warn, given | ({"clients": clients} if clients else {}))
        elif commands:
            found = Workload(tuple(map(_request_of, commands)), name="commands")
            workload_file.name_constants(found, warn)
        else:
            found = replace(plain(reads or 0), name=f"{reads:.0%} GETs" if reads else "")
    found = replace(found, **given)  # type: ignore[arg-type]
    if found.zipf and found.keys > ZIPF_KEYS_MAX:
        fail(f"with --zipf, there are at most {ZIPF_KEYS_MAX:,} keys", 2)
    if len(found.requests) > workload_file.KINDS_MAX:
        fail(f"a workload has at most {workload_file.KINDS_MAX} requests", 2)
    if (found.keys != KEYS or found.zipf) and not found.draws_keys:
        warn(f"`keys` and `zipf` have no effect, since no request has {KEY} or the like, outside of a [keyspace]")
    return found


def _request_of(text: str) -> Request:
    commands = (workload_file.parse_command(text),)
    workload_file.check_transactions(commands)
    return Request(commands)


def visit_of(
    address: str, config: Path | None, password_file: Path | None, tls_dir: Path | None, *allowed: bool
) -> Visit | None:
    """Return the running cell that these options name, or None. `allowed` are the last fields of `Visit`."""
    if not address and config is None:
        if password_file or tls_dir or any(allowed):
            fail("the options for a login and --allow-... are for a running cell: give its address, or --config", 2)
        return None
    with refusing():
        addresses, login = reach(address, config, password_file, tls_dir)
        login.addresses(addresses)
    options = {"--config": config, "--password-file": password_file, "--tls-dir": tls_dir}
    words = [hide_passwords(address), *(f"{name} {shlex.quote(str(path))}" for name, path in options.items() if path)]
    return Visit(addresses, login, " ".join(filter(None, words)), *allowed)


def workloads(name: Annotated[str, typer.Argument(metavar="[PRESET]", help="Print this one's file.")] = "") -> None:
    """List the presets of --workload, or print the file of one, as a start for your own."""
    if not name:
        for preset, text in PRESETS.items():
            print(f"{preset:<14}{text.splitlines()[0].removeprefix('# ')}")
    elif name.lower() in PRESETS:
        print(PRESETS[name.lower()], end="")
    else:
        fail(f"there is no preset {quoted(name)}{did_you_mean(name, list(PRESETS))}", 2)
