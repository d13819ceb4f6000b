"""`fastpaxos-live serve`: one replica in the foreground."""

import ctypes
import gc
import os
import re
import select
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from ..config.cell import CellConfig, ConfigError
from ..config.environment import CONFIG, NAME, WITNESS, load_settings, path_in, with_options
from ..config.password import read_password
from ..cores import CORES
from ..disk.names import JOINED
from ..ops.errors import CommandFailed
from ..peers.seats import Membership
from ..server import restart as restarts
from ..server.restart import Restart
from ..text import escape
from ..text.passwords import is_quoted
from .choices import Core, LogFormat, LogLevel
from .serve_early import LOG_FORMAT, cell_file

PR_SET_PDEATHSIG = 1
POLL_S = 0.25  # while a restart waits
_MEMORY_BYTES_LIKELY = 1 << 16  # a lower limit was probably meant in another unit
_OPTIONS = {"data": "--data", "secret": "--secret-file", "requirepass_file": "--password-file", "tls_dir": "--tls-dir"}

RestartOption = Annotated[bool, typer.Option(
    envvar="FASTPAXOS_RESTART",
    help="Where a new start helps, as after a peer's snapshot: restart in this process, or exit with code 75.")]
JoinOption = Annotated[str | None, typer.Option(
    metavar="HOST:PORT", envvar="FASTPAXOS_JOIN",
    help="Join the running cell that has this client address, as a learner. The cell's settings stay in the data "
    "directory, so later starts don't need that address.")]
AddressOption = Annotated[str | None, typer.Option(
    metavar="HOST[:PORT]", envvar="FASTPAXOS_ADDRESS",
    help="With --join: where clients reach this replica; the ports for peers and admin HTTP are 1000 and 2000 higher. "
    "Default: as the cell lists it, else this machine's address and the first free port from 7001.")]
DataOption = Annotated[Path | None, typer.Option(help="The data directory, in place of the configured one.")]
TlsOption = Annotated[Path | None, typer.Option(
    help="The directory with the certificates, in place of the configured one.")]
SecretOption = Annotated[Path | None, typer.Option(
    help="The file with the cell's secret, in place of the configured one.")]
PasswordOption = Annotated[Path | None, typer.Option(
    help="The file with the cell's password, in place of the configured one.")]
CoreOption = Annotated[Core | None, typer.Option(
    help="The core to run. Default: [cell] core, FASTPAXOS_CORE, or cython.")]
WitnessOption = Annotated[bool, typer.Option(
    "--witness", help="Vote and keep the usual files, but load no keys, and never lead; as `witness = true` does.")]


def serve(
    config: Annotated[
        Path | None,
        typer.Option(
            envvar=CONFIG, callback=cell_file,
            help="The cell's configuration file, the same for all replicas. Without one, variables describe the cell.",
        ),
    ] = None,
    name: Annotated[str, typer.Option(envvar=NAME, help="This replica's name in the cell.")] = ...,  # type: ignore[assignment]
    new: Annotated[
        bool,
        typer.Option(
            "--new", envvar="FASTPAXOS_NEW",
            help='Let an empty data directory found a new cell, if all its replicas are empty. It may stay on the '
            'command line, unless the file has bootstrap = "majority".',
        ),
    ] = False,
    core: CoreOption = None,
    log_level: Annotated[
        LogLevel,
        typer.Option(
            envvar="FASTPAXOS_LOG_LEVEL", case_sensitive=False,
            help="The lowest level to log; debug adds each state machine transition.",
        ),
    ] = LogLevel.INFO,
    with_parent: Annotated[bool, typer.Option("--with-parent", help="Exit when the parent process exits.")] = False,
    log_format: Annotated[
        LogFormat,
        typer.Option(envvar=LOG_FORMAT, case_sensitive=False, help="json writes one object a line, errors included."),
    ] = LogFormat.TEXT,
    restart: RestartOption = True,
    join: JoinOption = None,
    address: AddressOption = None,
    data: DataOption = None,
    secret_file: SecretOption = None,
    password_file: PasswordOption = None,
    tls_dir: TlsOption = None,
    witness: WitnessOption = False,
) -> None:
    """Run one replica in the foreground, until SIGINT or SIGTERM.

    It then answers the requests that it has taken, and refuses the rest; a second signal cuts that short. After exit
    code 65 it must stay down: it was removed from the cell, or an operator has to decide.
    """
    again = restarts.own if restart else None
    if again is not None and not again.count and config is not None and not config.is_file():
        again = None  # a pipe can't be read twice
    if with_parent:
        end_with_parent(check=again is None or not again.count)
    if witness:
        os.environ[WITNESS] = "true"
    paths = {"data": data, "secret": secret_file, "requirepass_file": password_file, "tls_dir": tls_dir}
    settings = partial(_settings_with, paths, partial(settings_for, config, name, join, address))
    cell, known = settings() if again is None or not again.count else when_valid(again, settings)
    chosen = choose_core(core, cell)
    _warn_of_slips(cell)
    new = new and join is None
    founders = _Founders(cell, config, settings) if new and cell.founders else None
    new = new and not (again is not None and again.has_opened)
    os.environ[LOG_FORMAT] = log_format.value  # for the last line of a compiled core that fails
    from ..server.main import run  # late, since the other commands don't need its imports

    if not gc.isenabled():  # by `main`
        gc.freeze()
        gc.enable()
    with _naming_causes(chosen, paths):
        code = run(
            cell, name, new=new, core=chosen, log_level=log_level.value, log_format=log_format.value, restart=again,
            known=known, founders=founders)
    raise typer.Exit(code)


class _Founders:
    """The members that a founder lists, as its next start would read them. While that would fail, the last ones."""

    def __init__(
        self, cell: CellConfig, config: Path | None, settings: Callable[[], tuple[CellConfig, object]]
    ) -> None:
        self._listed, self._config, self._settings = cell.founders, config, settings
        self._text = b""

    def __call__(self) -> tuple[str, ...]:
        if self._config is not None and os.path.isfile(self._config):  # a pipe can't be read twice
            with suppress(ConfigError, OSError):
                if (text := self._config.read_bytes()) != self._text:
                    self._listed, self._text = self._settings()[0].founders, text
        return self._listed


@contextmanager
def _naming_causes(core: str, paths: Mapping[str, Path | None]) -> Iterator[None]:
    try:
        yield
    except ImportError as error:
        raise CommandFailed(f"the core {core!r} can't be loaded: {error}") from None
    except ConfigError as error:  # the files of the password and of TLS are read only now
        setting, _, rest = str(error).partition(": ")
        if paths.get(key := setting.removeprefix("[cell] ")) is None:
            raise
        raise ConfigError(f"{_OPTIONS[key]}: {rest}") from None


def _warn_of_slips(cell: CellConfig) -> None:
    # These settings are valid, and a cell may rely on them.
    warn = partial(print, "fastpaxos-live: warning:", file=sys.stderr)
    if 0 < (limit := cell.limits.memory_bytes_max) < _MEMORY_BYTES_LIKELY:
        warn(f'memory_bytes_max is {limit} bytes, so nearly all writes are refused: for megabytes, write "{limit}MB"')
    password = cell.password
    if cell.password_file is not None and os.path.isfile(cell.password_file):  # a pipe can't be read twice
        with suppress(ConfigError):  # the start reports it
            password = read_password(cell)
    if is_quoted(password):
        warn("the quotes around the password count as a part of it, so clients must send them, too")


def _settings_with(
    paths: Mapping[str, Path | None], load: Callable[[Mapping[str, str]], tuple[CellConfig, Membership | None]]
) -> tuple[CellConfig, Membership | None]:
    # These options reach the settings as variables, but an error must name what the operator has given.
    options = {
        variable: _OPTIONS[key] for key, path in paths.items() for variable in with_options({key: path}, {})}
    try:
        cell, known = load(with_options(paths))
    except ConfigError as error:
        raise ConfigError(re.sub(r"\w+", lambda word: options.get(word[0], word[0]), str(error))) from None
    return replace(cell, secret_setting=options.get(cell.secret_setting, cell.secret_setting)), known


def settings_for(
    config: Path | None, name: str, join: str | None, address: str | None, environ: Mapping[str, str]
) -> tuple[CellConfig, Membership | None]:
    """Return the configuration for these options, and the first members of a replica that has joined."""
    if join is not None:
        from ..ops.members.join import Join  # late, like `run`

        return Join(join, name, config, address, environ).settings()
    if address is not None:
        raise typer.BadParameter("--address goes with --join")
    try:
        return load_settings(config, name, environ), None
    except ConfigError as error:
        if (data := path_in(environ, "data")) and os.path.exists(data / JOINED):
            raise ConfigError(f"{error}. The replica in {data} has joined its cell: start it with --join") from None
        raise


def when_valid[T](restart: Restart, settings: Callable[[], T]) -> T:
    """Pause before a restart, and return the settings. Wait while they are invalid: an operator may be editing them."""
    from ..server.systemd import Notifier  # late, like `run`

    notifier, problem = Notifier(), ""
    resume_at = time.monotonic() + restart.pause_s
    while True:
        notifier.alive()
        if time.monotonic() >= resume_at:
            try:
                return settings()
            except ConfigError as error:
                if problem != (problem := f"waiting for valid settings: {escape(str(error))}"):
                    print(f"fastpaxos-live: {problem}", file=sys.stderr)
                    notifier.status(problem)
        time.sleep(POLL_S)


def end_with_parent(check: bool = True) -> None:
    """Have the system send SIGTERM when the parent process ends. Raises CommandFailed if it has ended already.

    In that case this process has been reparented. But if stdin is a pipe from the parent, that pipe is closed. A
    restart needs no `check`, since the request outlasts an exec.
    """
    ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    ends = select.poll()
    ends.register(sys.stdin, 0)  # only a hang-up
    if check and ends.poll(0):
        raise CommandFailed("the parent process has exited")


def choose_core(asked: Core | None, cell: CellConfig) -> str:
    """Return the core: from the option, else the cell's file, else FASTPAXOS_CORE, else cython. Raises ConfigError."""
    core = asked.language if asked else cell.core or os.environ.get("FASTPAXOS_CORE") or "cython"
    if core not in CORES:
        raise ConfigError(f"FASTPAXOS_CORE={core}: choose one of {', '.join(CORES)}")
    return core
