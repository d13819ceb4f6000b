"""What all commands do around a measurement: check the tools, save and print the result, explain a failure."""

import io
import json
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NoReturn

import typer
from redis import RedisError
from rich.console import Console

from fastpaxos_live import busy_machine
from fastpaxos_live.config.cell import ConfigError
from fastpaxos_live.testing import Cell
from fastpaxos_live.text import InputError

from ..load.build import BuildError
from ..load.errors import LoadError
from ..load.redis_benchmark import SetupError
from ..places import CHECKOUT
from ..report import machine
from ..report.results import kept, save
from ..runs.hotpath import HotpathError
from ..systems import builds, hardware
from ..systems.commits import CommitError

INTERRUPTED = 128 + signal.SIGINT  # typer's exit code
CLEANUP_S = 20.0
FILE_WIDTH = 132  # columns of the output when it goes to a file
REDIS = ("redis-benchmark", "redis-server")
# AssertionError: a server did not start.
ERRORS = (BuildError, CommitError, LoadError, HotpathError, AssertionError, OSError, RedisError)
_DELAYS = (LoadError, AssertionError, TimeoutError, ConnectionError, RedisError)  # a busy machine may cause these


def run(
    measure: Callable[[Console], dict[str, Any]],
    show: Callable[[dict[str, Any], Console], None],
    as_json: bool,
    out: Path,
    tools: Sequence[str] = REDIS,
    width: int = FILE_WIDTH,
    sync_ms: float = 0.0,
) -> dict[str, Any]:
    """Measure, save, print and return the result; report an error in one line. `sync_ms` emulates disks."""
    for tool in tools:
        if shutil.which(tool) is None:
            fail(f"{tool} is not installed (Debian: apt install redis)", 1)
    check_writable(out)
    logs = Cell.log_output = io.StringIO()
    try:
        builds.require_optimised()
        try:
            with _undisturbed_cleanup(), hardware.disks(sync_ms):
                result = measure(Console(stderr=True))
        except BaseException as error:
            if part := kept(error):
                path = save(part, out)
                _print(part, show, as_json, width)
                print(f"bench: {part['incomplete']}; the finished rows are in {path}", file=sys.stderr)
            raise
        save(result, out)
    except (ConfigError, InputError) as error:
        fail(str(error), 2)
    except ERRORS as error:
        fail("; ".join([str(error), *_circumstances(error, logs.getvalue(), out)]), 1)
    finally:
        Cell.log_output = None
    _print(result, show, as_json, width)
    return result


def check_writable(out: Path, option: str = "--out") -> None:
    """Fail before the measurement if its result could not be saved. This creates no directory."""
    try:
        tempfile.TemporaryFile(dir=next(path for path in (out, *out.parents) if path.exists())).close()
    except OSError as error:
        fail(f"can't write to {out}: {error.strerror}; choose another {option}", 1)


@contextmanager
def _undisturbed_cleanup() -> Iterator[None]:
    """Ignore further Ctrl-Cs for a while after one: they would leave processes and gigabytes of data behind."""
    ignored_until = 0.0

    def interrupt(*_: object) -> None:
        nonlocal ignored_until
        if time.monotonic() >= ignored_until:
            ignored_until = time.monotonic() + CLEANUP_S
            raise KeyboardInterrupt

    # A terminal that closes counts as Ctrl-C, except under nohup.
    numbers = [one for one in (signal.SIGINT, signal.SIGHUP) if signal.getsignal(one) != signal.SIG_IGN]
    handlers = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _print(result: dict[str, Any], show: Callable[[dict[str, Any], Console], None], as_json: bool, width: int) -> None:
    if as_json:
        print(json.dumps(result))
    else:
        show(result, Console(width=None if sys.stdout.isatty() else width))
        if busy := machine.busy_remark(result):
            print(f"{busy}, so rates and times are unsteady")


def _circumstances(error: Exception, logs: str, out: Path) -> Iterator[str]:
    if not logs:  # no cell was running
        return
    may_be_delay = isinstance(error, _DELAYS) and not isinstance(error, SetupError)
    if may_be_delay and (busy := busy_machine.remark(busy_machine.share())):
        yield busy
    with suppress(OSError):
        out.mkdir(parents=True, exist_ok=True)
        (out / "failure.log").write_text(logs, encoding="utf-8")
        yield f"the replicas' last lines are in {out / 'failure.log'}"


def warn(text: str) -> None:
    print(f"bench: warning: {text}", file=sys.stderr)


def fail(text: str, code: int) -> NoReturn:
    print(f"bench: {text}", file=sys.stderr)
    raise typer.Exit(code)


def need_checkout(what: str, built: bool = False) -> None:
    """Fail outside of a checkout; with `built`, also without the packages that `make run` leaves out."""
    if CHECKOUT is None:
        fail(f"{what} needs a checkout of the source, built with `make build`", 1)
    if built and not find_spec("pytest_benchmark"):
        fail(f"{what} needs the whole build: run `make build` in the checkout", 1)
