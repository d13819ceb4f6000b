"""A store in a bucket of S3, Google Cloud or Azure. obstore takes the credentials and the endpoint from variables.

S3's manual calls 503 and slow requests normal, and advises a new attempt after a few seconds. The attempts are made
here: obstore's would be silent, would not wait longer each time, and would not repeat a conditional write.

A small request without an answer is repeated after 4 s, and a large upload after four times what it should take. Each
time-out doubles the wait, and the next request of that kind gets twice what a slow one has needed.
"""

import concurrent.futures.thread  # noqa: F401 (its hook at exit must run after the one below)
import math
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from itertools import count
from typing import Any

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError, NotFoundError, PreconditionError
from obstore.store import from_url

from .. import feedback
from .bucket_errors import (
    is_conflict,
    is_expired,
    is_timeout,
    is_transient,
    is_unconnected,
    lacks_checksum,
    reason_of,
    refuses_credentials,
    status_of,
)
from .bucket_settings import check_variables, client_options
from .errors import StoreFailed

PART_BYTES, PARTS_MAX = 8 << 20, 9000  # S3 takes 10,000 parts, of at least 5 MiB
PARTS_AT_ONCE = 2
PAGE_NAMES = 1000
REQUEST_S, CONNECT_S = 120, 5  # until the link is measured, a part may take two minutes: half a megabit a second
SILENCE_S = 4.0  # the first wait for a small request. Each time-out doubles it, up to the rest of the patience
SILENCE_MAX_S = 32.0  # the least wait for the end of an upload in parts
LONGEST = 64  # times SILENCE_S: no small request gets more
UNANSWERED = 32  # times SILENCE_S: a reader's last wait for a store that takes connections, but has never answered
NEEDED_S = 3600.0  # for which the time of a slow request is remembered
MEASURED_BYTES, SLOWER = 256 << 10, 4  # an upload may be so many times slower than the last one of at least that size
RETRIES, RETRY_S = 3, 10  # a request is repeated at least so often, and for so long
PATIENCE_S = 280.0  # or so long; obstore's own attempts must end before a signature does, after five minutes
PAUSE_S, PAUSE_MAX_S = 0.1, 5.0
WARN_S = RENEW_S = 10.0  # at least between two warnings, and between two readings of the credentials

_FAILURES = BaseError, OSError, ValueError
_ABSENT = FileNotFoundError, NotFoundError

# After Ctrl-C, Python waits for the threads that read ahead. It runs the hooks of `atexit` only after that.
_exiting = threading.Event()
threading._register_atexit(_exiting.set)  # type: ignore[attr-defined]


class _Contended(OSError):
    """The store has refused to create an object that it does not have, since another request was under way."""


class Bucket:
    """Implements `store.Store`."""

    def __init__(self, url: str, *, is_patient: bool = True) -> None:
        self.url, self._scheme, self._is_patient = url, url.partition(":")[0], is_patient
        self._clients: dict[tuple[float, bool], Any] = {}  # by the arguments of `_client`
        self._lock = threading.Lock()
        self._config: dict[str, Any] = {}  # beside that of the variables
        self._upload_s = _slowest_s(1)  # allowed for each byte
        self._has_answered = False  # until then a failure is likelier a mistake in the endpoint
        self._has_served = False  # so the credentials were good once
        self._warned_at = self._renewed_at = -math.inf
        self._needed: dict[str, tuple[float, float]] = {}  # by kind of request: the longest answer of late, and when
        self._missed: dict[str, float] = {}  # by kind: the longest wait in vain, since the last answer
        self._refused: tuple[float, float] | None = None  # the first and the last of a series of refused credentials
        check_variables(self._scheme)
        with self._failing(""):
            self._client(SILENCE_S)

    def _client(self, silence_s: float, *, retries: bool = False) -> Any:
        # obstore has time-outs only for a whole client, so they come in powers of two.
        silence_s = SILENCE_S * 2 ** math.ceil(math.log2(silence_s / SILENCE_S))
        with self._lock:
            if (silence_s, retries) not in self._clients:
                self._clients[silence_s, retries] = from_url(
                    self.url,
                    client_options=client_options(self._scheme, silence_s, CONNECT_S, REQUEST_S),
                    retry_config={"max_retries": 30 * retries, "retry_timeout": timedelta(seconds=PATIENCE_S)},
                    **self._config,
                )
            return self._clients[silence_s, retries]

    def refused_s(self) -> float:
        """Return for how long the store has refused the credentials, without taking them once."""
        first, last = self._refused or (0.0, 0.0)
        return last - first

    @contextmanager
    def _failing(self, name: str) -> Iterator[None]:
        try:
            yield
        except _FAILURES as error:
            raise StoreFailed(f"{self.url}/{name}: {reason_of(error)}") from None

    def _request[T](self, name: str, attempt: Callable[[Any], T], sent_bytes: int = 0, kind: str = "") -> T:
        """Return the result of an attempt with a client, which is repeated after transient errors.

        Requests of one kind take about equally long: a store lists `log/` in a minute, and reads from it at once.
        """
        began, timeouts, failures = time.monotonic(), 0, 0
        first_s = self._first_wait_s(kind, sent_bytes)
        while True:
            sent_at = time.monotonic()
            silence_s = self._grown_s(first_s * 2**timeouts, sent_bytes, PATIENCE_S - (sent_at - began))
            try:
                result = attempt(self._client(silence_s))
            except _FAILURES as error:
                if self._adapt(error):
                    continue
                # A time-out of the connection says nothing of how long an answer takes.
                is_silent = is_timeout(error) and not is_unconnected(error)
                if is_silent and sent_bytes < MEASURED_BYTES:
                    self._missed[kind] = silence_s
                is_patient = self._is_patient and self._has_answered
                is_late = time.monotonic() - began >= (PATIENCE_S if is_patient else RETRY_S * self._has_answered)
                may_be_slow = self._is_patient and not is_patient and is_silent and silence_s < UNANSWERED * SILENCE_S
                is_spent = is_late and (failures >= RETRIES or is_patient and is_silent) and not may_be_slow
                is_renewable = self._has_served and is_expired(error) and failures < RETRIES
                if not (is_transient(error) or is_renewable or isinstance(error, _Contended)) or is_spent:
                    if timeouts:  # the link may have become slower
                        self._upload_s = _slowest_s(1)
                    raise
                timeouts += is_silent
                is_notable = is_patient or self._is_patient and is_timeout(error)
                if is_notable and time.monotonic() >= self._warned_at + WARN_S:
                    self._warned_at = time.monotonic()
                    how_long = " for up to five minutes" * is_patient
                    feedback.warn(f"trying again{how_long}: {self.url}/{name}: {reason_of(error)}")
                if _exiting.wait(min(PAUSE_S * 2 ** min(failures, 16), PAUSE_MAX_S) * random.uniform(0.5, 1)):
                    raise
                failures += 1
            else:
                self._note_answer(kind, 0.0 if sent_bytes >= MEASURED_BYTES else time.monotonic() - sent_at)
                return result

    def _first_wait_s(self, kind: str, sent_bytes: int) -> float:
        needed_s, at = self._needed.get(kind, (0.0, 0.0))
        known_s = max(needed_s * (time.monotonic() < at + NEEDED_S), self._missed.get(kind, 0.0))
        return max(SILENCE_S, sent_bytes * self._upload_s, 2 * known_s)

    def _grown_s(self, wanted_s: float, sent_bytes: int, rest_s: float) -> float:
        longest_s = max(LONGEST * SILENCE_S, _slowest_s(sent_bytes))
        if not self._is_patient or sent_bytes:
            return min(wanted_s, longest_s)
        # An attempt after which no longer one fits gets all that is left.
        is_last = self._has_answered and 3 * wanted_s > rest_s
        return min(max(rest_s, SILENCE_S) if is_last else wanted_s, longest_s)

    def _note_answer(self, kind: str, took_s: float) -> None:
        self._has_answered = self._has_served = True
        self._refused, now = None, time.monotonic()
        self._missed.pop(kind, None)
        needed_s, at = self._needed.get(kind, (0.0, 0.0))
        if 2 * took_s > needed_s or now >= at + NEEDED_S:
            self._needed[kind] = max(took_s, needed_s * (now < at + NEEDED_S)), now

    def _adapt(self, error: Exception) -> bool:
        """Learn from a failure. Return whether the request has changed by that, and is worth sending again."""
        status = status_of(error)
        self._has_answered |= bool(status)
        with self._lock:
            if refuses_credentials(error):
                self._refused = (self._refused or (time.monotonic(),))[0], time.monotonic()
            elif status in (404, 412) or isinstance(error, (*_ABSENT, AlreadyExistsError, PreconditionError)):
                self._refused = None
            # Checksums are not the default, since some stores refuse them.
            if self._scheme == "s3" and lacks_checksum(error) and not self._config:
                self._config, self._clients = {"checksum_algorithm": "sha256"}, {}
                return True
            is_refusal = status in (400, 401, 403) or not status and not is_transient(error)
            if is_refusal and time.monotonic() >= self._renewed_at + RENEW_S:
                self._renewed_at, self._clients = time.monotonic(), {}  # a new one reads the files of keys and CAs
        return False

    def _measure(self, size: int, began: float) -> None:
        if size >= MEASURED_BYTES:
            self._upload_s = SLOWER * (time.monotonic() - began) / size

    def _level(self, folder: str) -> Any:
        return self._request(folder, lambda client: obstore.list_with_delimiter(client, folder or None), 0, "level")

    def folders(self, folder: str = "") -> list[str]:
        with self._failing(folder):
            found = self._level(folder)["common_prefixes"]
        return sorted(path.rstrip("/").rpartition("/")[2] for path in found)

    def names(self, folder: str, after: str = "") -> list[str]:
        with self._failing(folder):
            if not folder.count("/") > 1:  # a plain listing would have all that lies below it
                paths = [each["path"] for each in self._level(folder)["objects"]]
            else:
                listing = _Listing(folder, after)
                while self._request(folder, listing.add_page, kind=f"list {folder.rpartition('/')[2]}"):
                    pass
                paths = listing.paths
        # obstore promises no order.
        return sorted(name for path in paths if (name := path.removeprefix(folder).lstrip("/")) > after)

    def read(self, name: str, offset: int = 0, size: int | None = None) -> bytes:
        def part(client: Any) -> bytes:
            if size is None:
                return bytes(obstore.get(client, name).bytes())[offset:]
            return bytes(obstore.get_range(client, name, start=offset, length=size))

        with self._failing(name), suppress(*_ABSENT):
            try:
                return self._request(name, part, kind="read")
            except BaseError as error:  # a range that begins after the end is an error
                may_be_after = size is not None and not is_transient(error) and status_of(error) in (0, 416)
                if may_be_after and self._size_of(name) <= offset:
                    return b""
                raise
        raise FileNotFoundError("there is no such object")

    def _size_of(self, name: str) -> int:
        return self._request(name, lambda client: obstore.head(client, name), kind="read")["size"]

    def create(self, name: str, data: bytes) -> bool:
        attempts = count()

        def attempt(client: Any) -> bool:
            is_repeated, began = next(attempts), time.monotonic()
            try:
                obstore.put(client, name, data, mode="create")
            except (AlreadyExistsError, PreconditionError) as error:
                if not is_repeated and not is_conflict(error):
                    return False
                # A conflict does not say that there is an object, and an attempt without an answer may have stored it.
                with suppress(*_ABSENT):
                    stored = bytes(obstore.get(client, name).bytes())
                    return bool(is_repeated) and stored == data
                raise _Contended(str(error)) from None
            self._measure(len(data), began)
            return True

        with self._failing(name):
            return self._request(name, attempt, len(data), "create")

    def upload(self, name: str, parts: Iterable[bytes], size: int) -> None:
        # obstore has no condition for an upload in parts.
        with suppress(FileNotFoundError):
            self.read(name, 0, 1)  # the refusal of a HEAD would have no message
            return
        if size <= PART_BYTES:
            self.create(name, b"".join(parts))
            return
        failures: list[Exception] = []

        def watched() -> Iterator[bytes]:
            try:
                yield from parts
            except Exception as error:
                failures.append(error)
                raise

        part_bytes, began = max(PART_BYTES, size // PARTS_MAX), time.monotonic()
        try:
            with self._failing(name):
                try:
                    # Only obstore can repeat a part. The end of an upload takes a store a while, whatever the link.
                    client = self._client(max(SILENCE_MAX_S, self._first_wait_s("create", part_bytes)), retries=True)
                    obstore.put(client, name, watched(), chunk_size=part_bytes, max_concurrency=PARTS_AT_ONCE)
                except BaseError as error:
                    self._upload_s = _slowest_s(1)
                    self._adapt(error)
                    raise
        finally:
            if failures:
                raise failures[0]
        self._measure(size, began)

    def remove(self, name: str) -> None:
        with self._failing(name), suppress(*_ABSENT):
            self._request(name, lambda client: obstore.delete(client, name), kind="remove")


def _slowest_s(size: int) -> float:
    return size * REQUEST_S / PART_BYTES


class _Listing:
    """The objects in a folder. A million take a thousand requests, so it goes on where one of them has failed."""

    def __init__(self, folder: str, after: str) -> None:
        self.paths: list[str] = []
        self._folder, self._offset = folder, f"{folder}/{after}" if after else None
        self._pages: Iterator[Any] | None = None
        self._is_sorted = True  # as in all stores but S3's directory buckets

    def add_page(self, client: Any) -> bool:
        """Return whether there was another page."""
        pages, self._pages = self._pages, None  # a failure ends them
        if pages is None:
            if not self._is_sorted:
                self.paths = []
            offset = self.paths[-1] if self.paths else self._offset
            pages = iter(obstore.list(client, self._folder, offset=offset, chunk_size=PAGE_NAMES))
        page = [each["path"] for each in next(pages, ())]
        joined = self.paths[-1:] + page
        self._is_sorted &= joined == sorted(joined)
        self.paths += page
        self._pages = pages
        return bool(page)
