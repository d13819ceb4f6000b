"""The log lines of a replica: their format, a bounded queue in front of stderr, rate limits, and the debug trace.

A write blocks if a pipe is not read, a terminal is suspended, or a file's disk hangs. So only a thread writes. The
queue takes the place of `sys.stderr`, and thus also has warnings and tracebacks. When it is full the oldest lines go,
since the last ones say why a process ended. A line in their place gives their number.
"""

import asyncio
import atexit
import io
import json
import logging
import os
import select
import sys
import time
from collections import deque
from collections.abc import Callable, MutableMapping, Sequence
from threading import Condition, Thread
from typing import Any

import structlog

from ..interfaces import COMPLAINTS, ReplicaDriver
from ..service.rate_limit import LogLimit
from .events import keep_event
from .json_lines import JsonLines, json_line, stderr_as_json, timestamp
from .shortage import shortage_of

log = structlog.get_logger()

QUEUE_BYTES = 1 << 20
WRITE_S = 0.01  # a line that finds the queue empty is waited for that long: a crash may follow it
DRAIN_S = 1.0  # the wait for all lines at the exit
LAST_S = 2.0  # the further wait for the last lines, if that was not enough
LAST_BYTES = 2 << 10  # of those last lines: a slow reader can take them in LAST_S

ROWS_S = 0.02  # a replica keeps only its latest rows, so they are drained often

FIRST_KEYS = ("timestamp", "level", "replica", "event")


class LineQueue(io.RawIOBase):
    """Writes to a descriptor without waiting for its reader. Each write is kept or dropped whole."""

    def __init__(self, descriptor: int, notice: Callable[[int], str]) -> None:
        """Start the thread. `notice` returns the line that replaces a number of dropped ones."""
        self.dropped = 0  # lines, since the start
        self._descriptor = descriptor
        self._notice = notice
        self._changed = Condition()
        self._queue: deque[bytes] = deque()
        self._bytes = 0  # in the queue
        self._reported = 0  # of `dropped`
        self._busy = False  # the queue or the thread has something
        Thread(target=self._run, name="stderr", daemon=True).start()

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def write(self, data: Any) -> int:
        """Queue these bytes."""
        if sys.is_finalizing():  # the thread has ended, perhaps with the lock
            return len(data)
        with self._changed:
            self._queue.append(bytes(data))
            self._bytes += len(data)
            self._shorten(QUEUE_BYTES)
            if not self._busy:
                self._busy = True
                self._changed.notify_all()
                self._wait(WRITE_S)
        return len(data)

    def drain(self) -> None:
        """Wait until all lines are written, or at least the last ones; give up after DRAIN_S + LAST_S."""
        with self._changed:
            if not self._wait(DRAIN_S):
                self._shorten(LAST_BYTES)
                self._wait(LAST_S)

    def _wait(self, seconds: float) -> bool:
        return self._changed.wait_for(lambda: not self._busy, seconds)

    def _shorten(self, most: int) -> None:
        while self._bytes > most and len(self._queue) > 1:
            self.dropped += self._take().count(b"\n")

    def _take(self) -> bytes:
        data = self._queue.popleft()
        self._bytes -= len(data)
        return data

    def _run(self) -> None:
        while True:
            with self._changed:
                while not self._queue:
                    self._busy = False
                    self._changed.notify_all()
                    self._changed.wait()
                data, dropped = self._take(), self.dropped
            notice = self._notice(dropped - self._reported).encode() if dropped > self._reported else b""
            try:
                self._write_all(notice + data)
            except OSError:  # a full disk, a reader that has ended, a terminal that is gone
                with self._changed:
                    self.dropped += data.count(b"\n")
            else:
                self._reported = dropped

    def _write_all(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # any process that shares the descriptor can make it non-blocking
                select.select([], [self._descriptor], [])


_queue: LineQueue | None = None


def queue_stderr(replica: str) -> None:
    """Put a queue before stderr for the rest of the process, unless the program has put something else there."""
    global _queue
    as_json = sys.stderr if isinstance(sys.stderr, JsonLines) else None
    stream = sys.stderr
    if as_json is not None:
        stream, as_json.fields["replica"] = as_json.target, replica
    if stream is not sys.__stderr__ or stream is None:
        return

    def notice(count: int) -> str:
        event = "log lines dropped: stderr was blocked"
        if as_json is not None:
            return json_line("warning", event, replica=replica, count=count) + "\n"
        return f"timestamp={timestamp()!r} level='warning' replica={replica!r} event={event!r} count={count}\n"

    _queue = LineQueue(stream.fileno(), notice)
    raw: Any = _queue  # it needs no buffer
    queued = io.TextIOWrapper(raw, stream.encoding, "backslashreplace", line_buffering=True)
    if as_json is None:
        sys.stderr = queued
    else:
        as_json.target = queued
    atexit.register(drain_stderr)


def configure_logging(level: str = "info", log_format: str = "text", names: Sequence[object] = ()) -> None:
    """Log events of at least this level to stderr, one line each, as "text" or "json".

    `names` are those of the cell's replicas, in a list that may change. They replace the ids in the fields `peer`,
    `peers`, `source` and `master`.
    """
    def name_of(id: object) -> object:
        return names[id - 1] if isinstance(id, int) and 0 < id <= len(names) else id

    def with_names(logger: object, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        for key in event.keys() & {"peer", "source", "master"}:
            event[key] = name_of(event[key])
        if "peers" in event:
            event["peers"] = [name_of(id) for id in event["peers"]]
        return event

    render: Callable[..., Any] = structlog.processors.KeyValueRenderer(key_order=FIRST_KEYS, drop_missing=True)
    handler = logging.StreamHandler(sys.stderr)
    if log_format == "json":
        render, handler = _render_json, logging.StreamHandler(stderr_as_json().target)
        handler.setFormatter(_JsonFormatter())
        logging.captureWarnings(True)
    logging.raiseExceptions = False
    logging.basicConfig(handlers=[handler], level=level.upper(), format="%(message)s")
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.stdlib.add_log_level,
            structlog.processors.TimeStamper(fmt="iso"),
            _name_shortage,
            structlog.processors.format_exc_info,
            with_names,
            keep_event,
            render,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        cache_logger_on_first_use=True,
    )


class _Rendered(str):
    """A log line that is JSON already."""


def _name_shortage(logger: object, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    # A traceback would only hide that a limit of the system is the cause.
    error = event.get("exc_info")
    if reason := shortage_of(sys.exception() if error is True else error):
        del event["exc_info"]
        event["reason"] = reason
    return event


def _render_json(logger: object, method: str, event: dict[str, Any]) -> str:
    return _Rendered(json.dumps({key: event[key] for key in FIRST_KEYS if key in event} | event, default=str))


class _JsonFormatter(logging.Formatter):
    """Makes JSON of what libraries log."""

    def format(self, record: logging.LogRecord) -> str:
        if isinstance(record.msg, _Rendered):
            return record.msg
        more = {"exception": self.formatException(record.exc_info)} if record.exc_info else {}
        return json_line(record.levelname.lower(), record.getMessage(), **stderr_as_json().fields, **more)


def drain_stderr() -> None:
    """Write the queued lines, within a time limit. `os._exit` needs this before it."""
    sys.stderr.flush()
    if _queue is not None:
        _queue.drain()


def lines_dropped() -> int:
    """Return the number of lines that were dropped because stderr was blocked."""
    return _queue.dropped if _queue is not None else 0


class RateLimit(LogLimit):
    """The rate limit for log lines of one kind, by the real clock."""

    def __init__(self, more: str) -> None:
        """Set the text `more`, which is logged with the number of suppressed lines."""
        super().__init__(more, time.monotonic, log)


class DisconnectLog:
    """The log lines about connections that were closed because of their client's behavior."""

    def __init__(self, address: Callable[[int], str]) -> None:
        """Set `address`, a function that returns the address of a connection."""
        self._address = address
        self._few = RateLimit("suppressed messages about closed connections")

    def tell(self, conn: int, what: int) -> None:
        """Log that a connection was closed; `what` is the index of the reason in COMPLAINTS."""
        if self._few.allows():
            log.warning("closed a client connection", address=self._address(conn), reason=COMPLAINTS[what])


class RowLog:
    """At log level debug, logs each transition of the protocol's state machines: a row of their tables."""

    def __init__(self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver) -> None:
        self._loop = loop
        self._replica = replica
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start logging. Call this before the replica starts, so that no row is missed."""
        if logging.getLogger().isEnabledFor(logging.DEBUG):
            self._replica.trace_rows(True)
            self._again()

    def stop(self) -> None:
        """Stop, and log the remaining rows."""
        if self._timer is not None:
            self._timer.cancel()
            self._drain()

    def _again(self) -> None:
        self._timer = self._loop.call_later(ROWS_S, self._tick)

    def _tick(self) -> None:
        self._drain()
        self._again()

    def _drain(self) -> None:
        for boot_us, row, message, changed in self._replica.drain_rows():
            log.debug("row", boot_us=boot_us, row=row, message=message, changed=changed)
