"""How tools and clients connect to a replica, and as which user. All their connections are made with this module.

The user comes from FASTPAXOS_USER, and the password from FASTPAXOS_PASSWORD or the file that FASTPAXOS_PASSWORD_FILE
names. Arguments never hold one, since other users of a machine can read them.

With a CA in FASTPAXOS_CA_FILE every connection uses TLS, also those to the replicas that the first one lists.
FASTPAXOS_CERT_FILE and FASTPAXOS_KEY_FILE name a client's certificate.

A process may outlive these files. It reads the password again after a refusal, and the others when they have changed.
"""

import logging
import os
import socket
import ssl
import stat
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from http.client import HTTPConnection, HTTPResponse
from importlib import import_module
from inspect import signature
from pathlib import Path
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from ..codec.refusals import says
from ..codec.reply import WRONG_PASSWORD
from ..spec.errors import ERR_NEEDS_TLS
from ..text import Address, InputError, parse_addresses
from ..text.addresses import names_tls
from ..text.passwords import PASSWORD, REQUIREPASS, USER, password_in
from ..text.tls import (
    CA,
    CA_FILE,
    CERT_FILE,
    KEY_FILE,
    NO_TLS,
    TLS_DIR,
    name_authorities,
    no_passphrase,
    replica_files,
    tls_reason,
)
from .password import Password

DEFAULT_USER = "default"
ADVICE = f"set {PASSWORD}_FILE or {PASSWORD}, and {USER} for another user than {DEFAULT_USER}"
NEEDS_TLS = f"it needs TLS (set {CA_FILE} to the cell's {CA}, or give --tls-dir)"

detours: list[Callable[[Address, Callable[[], socket.socket]], socket.socket]] = []
"""While a tool runs: a function that connects to an address, given one that does so directly (ops/remote/tunnel.py)."""

_shared: list[dict[frozenset[tuple[str, str]], Login]] = []  # within `shared_logins`: by their variables

# With RESP3, redis-py asks each connection for notices of maintenance. A replica has none, and would count an error.
_NO_NOTICES: dict[str, Any] = {}
if "maint_notifications_config" in signature(redis.Redis.__init__).parameters:  # since redis-py 7
    _notices = import_module("redis.maint_notifications")
    _NO_NOTICES["maint_notifications_config"] = _notices.MaintNotificationsConfig(enabled=False)


class Reloading:
    """A context for TLS that follows its files. While changed ones don't work, the earlier ones stay in use."""

    def __init__(self, load: Callable[[], ssl.SSLContext], *files: Path | None) -> None:
        """Call `load`, which raises InputError."""
        self._load, self._files = load, files
        self._stamps = [*map(_stamp_of, files)]  # first, so that no change is missed
        self._context = load()
        self._refused: list[object] | None = None  # the stamps of later files that have not worked

    def context(self) -> ssl.SSLContext:
        """Return the context for the next connection."""
        if (stamps := [*map(_stamp_of, self._files)]) != self._stamps:
            try:
                self._context, self._stamps = self._load(), stamps
            except InputError as error:  # a certificate and its key are replaced one after the other
                if stamps != self._refused:
                    self._refused = stamps
                    logging.getLogger(__name__).warning("%s; the earlier files stay in use", error)
        return self._context


def _stamp_of(path: Path | None) -> object:
    # Returns what changes with a file, or with a link to it. A pipe has no stamp, since it can be read only once.
    with suppress(OSError):
        if path is not None and stat.S_ISREG((found := path.stat()).st_mode):
            return found.st_ino, found.st_ctime_ns, found.st_size
    return None


@dataclass(frozen=True)
class Trust:
    """The files for TLS: the CA of the replicas, and the client's own certificate if they demand one."""

    ca: Path
    certificate: Path | None = None
    key: Path | None = None  # None: it is in the file of the certificate

    @classmethod
    def of_environment(cls, environ: Mapping[str, str] = os.environ) -> Trust | None:
        """Return the files that the variables name; beside a replica, its own. Raises InputError."""
        ca, certificate, key, directory = (
            Path(os.path.expanduser(text)) if (text := environ.get(name, "").strip().strip("\"'")) else None
            for name in (CA_FILE, CERT_FILE, KEY_FILE, TLS_DIR))
        if key and not certificate:
            raise InputError(f"{KEY_FILE} is set, and {CERT_FILE} is not")
        if certificate and not key and os.path.exists(beside := f"{os.path.splitext(certificate)[0]}.key"):
            key = Path(beside)
        if ca is None and directory is not None:
            own = cls.of_replica(directory, environ.get("FASTPAXOS_NAME", "").strip())
            return own if certificate is None else cls(own.ca, certificate, key)
        if ca is None and certificate is not None:
            raise InputError(f"{CERT_FILE} is set, and {CA_FILE} is not")
        return cls(ca, certificate, key) if ca else None

    @classmethod
    def of_replica(cls, directory: Path, name: str) -> Trust:
        """Return the files of a replica: its CA, and its certificate if this user may use that."""
        certificate, key = replica_files(directory, name)
        return cls(directory / CA, certificate, key) if os.access(key, os.R_OK) else cls(directory / CA)

    @property
    def context(self) -> ssl.SSLContext:
        """The context that trusts only this CA, and checks host names. Raises InputError until the files have worked.

        As in a replica, changed files count at once, so a CA that was removed is not trusted any more.
        """
        return self._loaded.context()

    @cached_property
    def _loaded(self) -> Reloading:
        return Reloading(self._load, self.ca, self.certificate, self.key)

    def _load(self) -> ssl.SSLContext:
        context, file = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), f"the CA {self.ca}"
        try:
            context.load_verify_locations(self.ca)
            if self.certificate is not None:
                file = f"the certificate {self.certificate}" + (f" with {self.key}" if self.key else "")
                context.load_cert_chain(self.certificate, self.key, no_passphrase)
        except OSError as error:
            raise InputError(f"{file}: {tls_reason(error)}") from None
        name_authorities(context)
        return context

    def options(self) -> dict[str, Any]:
        """Return the options for a client of redis-py."""
        files = {"ssl_ca_certs": self.ca, "ssl_certfile": self.certificate, "ssl_keyfile": self.key}
        return {"ssl": True} | {name: str(path) for name, path in files.items() if path is not None}


def _dial(address: Address, directly: Callable[[], socket.socket], timeout_s: float | None) -> socket.socket:
    sock = detours[-1](address, directly) if detours else directly()
    sock.settimeout(timeout_s)
    return sock


class ToolConnection(redis.Connection):
    """A connection that takes the detour, if there is one."""

    def _connect(self) -> socket.socket:
        return _dial(Address(self.host, self.port), super()._connect, self.socket_timeout)


class TlsConnection(ToolConnection):
    """A connection with a given context. Those of redis-py load the system's CAs each time, and trust them as well."""

    def __init__(self, context: ssl.SSLContext, trust: Trust | None = None, **options: Any) -> None:
        """With `trust`, each handshake takes its present context."""
        super().__init__(**options)
        self._context, self._trust = context, trust

    def _connect(self) -> socket.socket:
        context = self._trust.context if self._trust else self._context
        return context.wrap_socket(super()._connect(), server_hostname=self.host)


@dataclass(frozen=True, slots=True)
class Login:
    """A user, and its password; without one a connection sends no AUTH."""

    user: str = DEFAULT_USER
    password: bytes | None = field(default=None, repr=False)
    trust: Trust | None = None  # None: no TLS
    renewable: Password | None = field(default=None, repr=False, compare=False, kw_only=True)  # follows `password`

    @classmethod
    def of_environment(cls, environ: Mapping[str, str] = os.environ) -> Login:
        """Return the login that the variables give. Raises InputError.

        Beside a replica, as in its container, the replica's own variables serve for the default user.
        """
        variables = {name: value for name, value in environ.items() if name.startswith("FASTPAXOS_")}
        known = _shared[-1] if _shared else {}
        if (key := frozenset(variables.items())) not in known:
            user = variables.get(USER, "").strip() or DEFAULT_USER
            password = (read := partial(_password_of, user, variables))()
            renewable = None if password is None else Password(password, read)
            known[key] = cls(user, password, Trust.of_environment(variables), renewable=renewable)
        return known[key]

    @property
    def present_password(self) -> bytes | None:
        """The password for the next connection."""
        return self.renewable.value if self.renewable else self.password

    def renew(self, refused: bytes | None) -> bool:
        """Return whether there is another password to try than the one that a replica has refused."""
        return self.renewable is not None and self.renewable.renew(refused)

    def check(self, text: str) -> None:
        """Raise InputError if addresses ask for TLS, and this login would connect without."""
        if self.trust is None and names_tls(text):
            raise InputError(f"rediss:// and https:// need a CA: set {CA_FILE} to the cell's {CA}, or --tls-dir")

    def addresses(self, text: str) -> list[Address]:
        """Parse client addresses as a user gives them. Raises InputError."""
        self.check(text)
        return parse_addresses(text, tls=True)

    def options(self) -> dict[str, Any]:
        """Return the options for a client of redis-py."""
        # With the name of the user, a cell that has no password yet accepts the connection, too.
        return {} if self.password is None else {"username": self.user, "password": self.present_password}

    def connect(self, address: Address, **options: Any) -> redis.Redis:
        """Return a client of the replica at a client address, which never repeats a request."""
        options = _NO_NOTICES | ({"redis_connect_func": self.renewable.log_in} if self.renewable else {}) | options
        client = redis.Redis(address.host, address.port, retry=Retry(NoBackoff(), 0), **self.options(), **options)
        if self.trust is not None:
            client.connection_pool.connection_class = TlsConnection
            client.connection_pool.connection_kwargs |= {"context": self.trust.context, "trust": self.trust}
        elif "unix_socket_path" not in options:
            client.connection_pool.connection_class = ToolConnection
        return client

    def admin(self, address: Address, timeout_s: float) -> AdminConnection:
        """Return a connection to an admin address."""
        return AdminConnection(address, timeout_s, self)


def _password_of(user: str, environ: Mapping[str, str]) -> bytes | None:
    if (password := password_in(environ, PASSWORD)) is None and user != DEFAULT_USER:
        raise InputError(f"{USER} is set, and neither {PASSWORD}_FILE nor {PASSWORD} is")
    return password or password_in(environ, REQUIREPASS)


@contextmanager
def shared_logins() -> Iterator[None]:
    """Let the same variables give the same `Login`, so that no part of a tool stumbles over a half-written file."""
    _shared.append({})
    try:
        yield
    finally:
        _shared.pop()


class AdminConnection(HTTPConnection):
    """A direct connection to an admin port: urllib would send requests to the host in `http_proxy`."""

    def __init__(self, address: Address, timeout_s: float, login: Login) -> None:
        super().__init__(address.host, address.port, timeout=timeout_s)
        self._login = login

    def _directly(self) -> socket.socket:
        super().connect()
        return self.sock

    def connect(self) -> None:
        self.sock = _dial(Address(self.host, self.port), self._directly, self.timeout)
        if self._login.trust is not None:
            self.sock = self._login.trust.context.wrap_socket(self.sock, server_hostname=self.host)

    def get(self, path: str, agent: str = "") -> HTTPResponse:
        """Send a request, and return its response. Raises OSError, HTTPException."""
        headers, password = {"User-Agent": agent} if agent else {}, self._login.present_password
        if password is not None:
            pair = os.fsencode(self._login.user) + b":" + password
            headers["Authorization"] = f"Basic {b64encode(pair).decode()}"
        self.request("GET", path, headers=headers)
        response = self.getresponse()
        if response.status == 401 and self._login.renew(password):
            response.close()
            self.close()
            return self.get(path, agent)
        return response


def refusal_of(error: BaseException) -> str | None:
    """Return why a replica has refused the user or TLS has failed, in a few words; None for another error."""
    for each in (error, error.__context__):
        if isinstance(each, ssl.SSLError):
            return f"TLS: {NO_TLS if isinstance(each, ssl.SSLEOFError) else tls_reason(each)}"
    if says(error, ERR_NEEDS_TLS):
        return NEEDS_TLS
    if isinstance(error, redis.exceptions.NoPermissionError):
        return str(error)
    if not isinstance(error, redis.AuthenticationError):
        return None
    is_wrong = WRONG_PASSWORD in str(error)
    return f"{'wrong user or password' if is_wrong else 'it needs a password'} ({ADVICE})"


def status_text(response: HTTPResponse) -> str:
    """Return the status of an admin port's response, with advice if it has refused the user."""
    text = f"{response.status} {response.reason}"
    if response.status == 401:
        return f"{text} ({ADVICE})"
    if response.status == 403:
        why = response.read(200).decode(errors="replace").strip()
        return f"{text}: {NEEDS_TLS if 'needs TLS' in why else why}"
    return text
