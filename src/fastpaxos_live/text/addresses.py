"""Addresses: host:port, [IPv6]:port, lists of them, and the URLs of Redis."""

import re
from ipaddress import IPv6Address
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

from .messages import HIDDEN, InputError, hide_passwords, quoted

REDIS_PORT = 6379  # of a URL without a port
SCHEMES = {"redis": "redis", "valkey": "redis", "rediss": "rediss", "valkeys": "rediss", "unix": "unix"}

_SCHEME = re.compile(r"\s*([A-Za-z][A-Za-z0-9+.-]*)://")
_SEPARATOR = re.compile(r"\s*,\s*|(?<=[0-9])\s+")  # without a comma only after a port: "a b:1" is one bad address


class Address(NamedTuple):
    """A host (name or IP address, without brackets) and a TCP port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Url(NamedTuple):
    """The parts of `scheme://user:password@host:port,host:port/database?option=value`, with escapes decoded."""

    scheme: str  # "redis", "rediss" (TLS) or "unix"; Valkey's schemes count as those of Redis
    addresses: tuple[Address, ...]  # empty for "unix"
    path: str  # of the socket, for "unix"
    user: str | None
    password: str | None
    database: int | None
    options: dict[str, str]  # the query, without `username`, `password` and `db`

    def __str__(self) -> str:
        """Return the URL without credentials, which is safe to show."""
        database = "" if self.database is None or self.path else f"/{self.database}"
        return f"{self.scheme}://{self.path or ','.join(map(str, self.addresses))}{database}"

    def __repr__(self) -> str:
        return f"Url({str(self)!r})"


class _Invalid(Exception):
    """The reason why a text is not an address. It quotes nothing, since any part of it may be a password."""


def is_url(text: str) -> bool:
    """Return whether a text begins with a scheme, known or not."""
    return _SCHEME.match(text) is not None


def names_tls(text: str) -> bool:
    """Return whether any address in a text is a URL with TLS."""
    return re.search("(rediss|valkeys|https)://", text, re.IGNORECASE) is not None


def parse_address(text: str) -> Address:
    """Parse the address of one replica, in any form of `parse_addresses`. Raises InputError."""
    first, *others = parse_addresses(text)
    if others:
        raise _refusal(text, "expected one host:port, not a list")
    return first


def parse_addresses(text: str, *, tls: bool = False) -> list[Address]:
    """Parse the addresses of replicas: "host:port", "[v6]:port" or "redis://host:port", or several with commas.

    An IPv6 address may lack its brackets, as in MOVED. `tls`: the caller uses TLS, so rediss:// is right, too.
    Raises InputError.
    """
    try:
        if "@" in text:
            raise _Invalid("expected host:port, without a user or a password")
        return [_replica(part, tls) for part in _parts(text, in_url=is_url(text))]
    except _Invalid as reason:
        raise _refusal(text, str(reason)) from None


def parse_url(text: str) -> Url:
    """Parse the URL of a server or a cell. Its password may contain any character. Raises InputError."""
    try:
        scheme, rest = _scheme(text)
        authority = re.split("[/?#]", rest, maxsplit=1)[0]
        try:
            return _url(scheme, rest, authority.rfind("@"))
        except _Invalid:
            if "@" not in rest[len(authority) :]:
                raise
            return _url(scheme, rest, rest.rfind("@"))  # the password has a character that should be escaped
    except _Invalid as reason:
        raise _refusal(text, str(reason)) from None


def _refusal(text: str, reason: str) -> InputError:
    shown = hide_passwords(text)
    if "@" in shown and HIDDEN not in shown.rpartition("@")[0]:  # a lone word before the host may be a password, too
        shown = f"{HIDDEN}@{shown.rpartition('@')[2]}"
    return InputError(f"{quoted(shown)} is not an address: {reason}")


def _parts(text: str, in_url: bool) -> list[str]:
    parts = [part for part in _SEPARATOR.split(text.strip()) if part] or [""]
    return [f"redis://{part}" if in_url and not is_url(part) else part for part in parts]


def _replica(text: str, tls: bool) -> Address:
    if not is_url(text):
        return _host_and_port(text)
    scheme, rest = _scheme(text)
    if scheme != "redis" and not (tls and scheme == "rediss"):
        raise _Invalid(f"expected host:port or redis://host:port, not {scheme}://")
    url = _url(scheme, rest, -1)
    if url.database or url.options or url.user or url.password:
        raise _Invalid("expected host:port, without a database or options")
    return url.addresses[0]


def _scheme(text: str) -> tuple[str, str]:
    found = _SCHEME.match(text)
    if found is None:
        raise _Invalid("expected redis://host:port")
    if found[1].lower() not in SCHEMES:
        raise _Invalid(f"expected host:port, without `{found[1]}://`")
    return SCHEMES[found[1].lower()], text[found.end() :].rstrip()


def _url(scheme: str, rest: str, at: int) -> Url:
    # `rest` follows the scheme; its user and password end at the index `at`, which is -1 without them.
    user, _, password = rest[: max(at, 0)].partition(":")
    place, _, query = rest[at + 1 :].partition("?")
    hosts, slash, path = place.partition("/")
    if not all(re.match(r"\w+=", option) for option in query.split("&") if option):
        raise _Invalid("an option has the form name=value")
    options = dict(parse_qsl(query))
    addresses: tuple[Address, ...] = ()
    if scheme == "unix":
        if hosts or not path:
            raise _Invalid("expected unix:///path/of/socket")
        path, database = unquote(slash + path), options.pop("db", "")
    else:
        addresses = tuple(_host_and_port(host, REDIS_PORT) for host in _parts(hosts, in_url=False))
        path, database = "", options.pop("db", path.rstrip("/"))
    if not re.fullmatch("[0-9]{0,9}", database):
        raise _Invalid("a database is a number, as in redis://HOST:PORT/3")
    named, secret = options.pop("username", None), options.pop("password", None)
    return Url(
        scheme, addresses, path, unquote(user) or named, unquote(password) or secret,
        int(database) if database else None, options,
    )  # fmt: skip


def _host_and_port(text: str, port_of_url: int | None = None) -> Address:
    host, colon, port = text.rpartition(":")
    if port_of_url is not None:  # a URL may omit either
        if not colon or text.endswith("]"):
            host, colon, port = text, ":", str(port_of_url)
        host = unquote(host) if "%25" in host else host or "localhost"
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    if text.count(":") > 1 and not _is_ipv6(host):
        raise _Invalid("expected host:port, or [host]:port with an IPv6 address")
    named = host and host.isprintable() and not set(" []/?#") & set(host)
    if not colon or not named or not port.isascii() or not port.isdigit():
        raise _Invalid("expected host:port, such as 127.0.0.1:7001")
    if not re.fullmatch("0{0,15}[0-9]{1,5}", port) or not 0 < int(port) < 1 << 16:
        raise _Invalid("ports are 1 to 65535")
    try:
        host.encode("idna")  # as the resolver does
    except UnicodeError:
        raise _Invalid("each label of a host name must have 1 to 63 characters") from None
    return Address(host, int(port))


def _is_ipv6(host: str) -> bool:
    try:
        IPv6Address(host)
    except ValueError:
        return False
    return True
