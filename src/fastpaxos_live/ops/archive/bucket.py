"""A store in a bucket of S3, Google Cloud or Azure. obstore takes the credentials and the endpoint from variables.

S3's manual calls 503 and slow requests normal, and advises a new attempt after a few seconds. The attempts are made
here: obstore's would be silent, would not wait longer each time, and would not repeat a conditional write.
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
from typing import Any, TypeVar

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError, NotFoundError, PreconditionError
from obstore.store import from_url

from .. import feedback
from .bucket_errors import is_expired, is_timeout, is_transient, lacks_checksum, reason_of, status_of
from .bucket_settings import check_variables, client_options
from .errors import StoreFailed

T = TypeVar("T")

PART_BYTES, PARTS_MAX = 8 << 20, 9000  # S3 takes 10,000 parts, of at least 5 MiB
PARTS_AT_ONCE = 2
PAGE_NAMES = 1000
REQUEST_S, CONNECT_S = 120, 5  # until the link is measured, a part may take two minutes: half a megabit a second
SILENCE_S, SILENCE_MAX_S = 4.0, 32.0  # the wait for a small request, which each time-out doubles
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

    @contextmanager
    def _failing(self, name: str) -> Iterator[None]:
        try:
            yield
        except _FAILURES as error:
            raise StoreFailed(f"{self.url}/{name}: {reason_of(error)}") from None

    def _request(self, name: str, attempt: Callable[[Any], T], sent_bytes: int = 0) -> T:
        """Return the result of an attempt with a client, which is repeated after transient errors."""
        began, timeouts = time.monotonic(), 0
        for failures in count():
            try:
                result = attempt(self._client(self._silence_s(sent_bytes, timeouts)))
            except _FAILURES as error:
                if self._adapt(error):
                    continue
                is_patient = self._is_patient and self._has_answered
                is_late = time.monotonic() - began >= (PATIENCE_S if is_patient else RETRY_S * self._has_answered)
                is_renewable = self._has_served and is_expired(error) and failures < RETRIES
                if not (is_transient(error) or is_renewable) or failures >= RETRIES and is_late:
                    if timeouts:  # the link may have become slower
                        self._upload_s = _slowest_s(1)
                    raise
                timeouts += is_timeout(error)
                if (is_patient or self._is_patient and timeouts) and time.monotonic() >= self._warned_at + WARN_S:
                    self._warned_at = time.monotonic()
                    how_long = " for up to five minutes" * is_patient
                    feedback.warn(f"trying again{how_long}: {self.url}/{name}: {reason_of(error)}")
                if _exiting.wait(min(PAUSE_S * 2 ** min(failures, 16), PAUSE_MAX_S) * random.uniform(0.5, 1)):
                    raise
            else:
                self._has_answered = self._has_served = True
                break
        return result

    def _silence_s(self, sent_bytes: int, timeouts: int = 0) -> float:
        first_s = max(SILENCE_S, sent_bytes * self._upload_s)
        return float(min(first_s * 2**timeouts, max(SILENCE_MAX_S, _slowest_s(sent_bytes))))

    def _adapt(self, error: Exception) -> bool:
        """Learn from a failure. Return whether the request has changed by that, and is worth sending again."""
        status = status_of(error)
        self._has_answered |= bool(status)
        with self._lock:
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
        return self._request(folder, lambda client: obstore.list_with_delimiter(client, folder or None))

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
                while self._request(folder, listing.add_page):
                    pass
                paths = listing.paths
        # obstore promises no order.
        return sorted(name for path in paths if (name := path.removeprefix(folder).lstrip("/")) > after)

    def read(self, name: str, offset: int = 0, size: int | None = None) -> bytes:
        with self._failing(name), suppress(*_ABSENT):
            if size is None:
                return self._request(name, lambda client: bytes(obstore.get(client, name).bytes()))[offset:]
            try:
                return bytes(self._request(name, lambda one: obstore.get_range(one, name, start=offset, length=size)))
            except BaseError as error:  # a range that begins after the end is an error
                if not is_transient(error) and status_of(error) in (0, 416) and self._size_of(name) <= offset:
                    return b""
                raise
        raise FileNotFoundError("there is no such object")

    def _size_of(self, name: str) -> int:
        return self._request(name, lambda client: obstore.head(client, name))["size"]

    def create(self, name: str, data: bytes) -> bool:
        attempts = count()

        def attempt(client: Any) -> None:
            next(attempts)
            began = time.monotonic()
            obstore.put(client, name, data, mode="create")
            self._measure(len(data), began)

        with self._failing(name), suppress(AlreadyExistsError, PreconditionError):
            self._request(name, attempt, len(data))
            return True
        with suppress(FileNotFoundError):  # an attempt without an answer may have stored it
            return next(attempts) > 1 and self.read(name) == data
        return False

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
                    client = self._client(max(SILENCE_MAX_S, self._silence_s(part_bytes)), retries=True)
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
            self._request(name, lambda client: obstore.delete(client, name))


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
