"""The arguments of a client, in all of redis-py's forms: which replicas they name, and how to connect to these."""

from inspect import signature
from os import fspath
from typing import Any
from urllib.parse import urlencode

import redis
import redis.asyncio
from redis.connection import parse_url as parse_options
from redis.connection import to_bool

from ..text import Address, InputError, parse_addresses, parse_url
from ..text.addresses import REDIS_PORT, names_tls
from .login import Login, Trust

CONNECTIONS = 100  # to one replica, unless `max_connections` is given
TLS_AUTHORITIES = ("ssl_ca_certs", "ssl_ca_data", "ssl_ca_path")
TLS_FILES = (*TLS_AUTHORITIES, "ssl_certfile", "ssl_keyfile")  # each of these options turns TLS on
UNIX = "unix:"  # before a path, in the place of an address
OF_POOL = ("connection_class", "parser_class")  # options that redis-py takes only with a URL or a pool
_POSITIONAL = [*signature(redis.Redis.__init__).parameters][1:]
_NAMES = {*_POSITIONAL, *OF_POOL}
_RETRYING = ("retry_on_error", "retry_on_timeout")  # redis-py would send a request again, whatever it is
_TLS_CONNECTIONS = redis.SSLConnection, redis.asyncio.SSLConnection


def resolve(args: tuple[Any, ...], options: dict[str, Any]) -> tuple[tuple[str, ...], dict[str, Any]]:
    """Return the addresses that a constructor was given, and its other options. Raises ValueError or TypeError."""
    if len(args) > 1 and str(args[1]).isdecimal() or len(args) == 1 and ("port" in options or ":" not in args[0]):
        args, options = (), dict(**dict(zip(_POSITIONAL, args, strict=False)), **options)
    pool = options.get("connection_pool")
    options = options | (_of_pool(pool) if pool else {})
    host, port, path, _ = (options.pop(name, None) for name in ("host", "port", "unix_socket_path", "connection_pool"))
    if args and not pool and (host or port):
        raise InputError("give either addresses, or host and port")
    if sentinel := getattr(pool, "sentinel_manager", None):  # each replica is a Sentinel
        places = (one.connection_pool.connection_kwargs for one in sentinel.sentinels)
        args = tuple(str(Address(place["host"], place["port"])) for place in places)
    if not args and not path:
        args = (str(Address("localhost" if host is None else host, REDIS_PORT if port is None else port)),)
    addresses = [UNIX + fspath(path)] if path else []
    return (*addresses, *map(str, replicas_of(args) if args else ())), with_tls(args, options)


def _of_pool(pool: Any) -> dict[str, Any]:
    # A pool leads to one server, so only its options are of use.
    kind, given = pool.connection_class, pool.connection_kwargs
    found = {name: value for name, value in given.items() if name in _NAMES and "maint_" not in name}
    found |= {"unix_socket_path": given.get("path"), "ssl": issubclass(kind, _TLS_CONNECTIONS)}
    if not kind.__module__.startswith("redis."):
        found["connection_class"] = kind
    return found | {"max_connections": pool.max_connections}


def of_url(url: str, options: dict[str, Any]) -> tuple[tuple[str, ...], dict[str, Any]]:
    """Return the arguments of a constructor for a URL, whose options win. Raises ValueError."""
    parts = parse_url(url)
    named = {"username": parts.user, "password": parts.password, "db": parts.database}
    found = {**options, **parse_options(f"redis://?{urlencode(parts.options)}")}
    found |= {name: value for name, value in named.items() if value is not None}
    found |= {name: float(found[name]) for name in ("retry_timeout", "patience") if name in found}
    found |= {"retry_publish": to_bool(found["retry_publish"])} if "retry_publish" in found else {}
    found = {name: value for name, value in found.items() if name not in ("host", "port")}
    found |= {"unix_socket_path": parts.path} if parts.path else {}
    return tuple(map(str, parts.addresses)), with_tls((parts.scheme + "://",), found)


def replicas_of(addresses: tuple[str, ...]) -> list[Address]:
    """Return the addresses in the arguments of a client; each argument may be a list. Raises ValueError."""
    if not addresses:
        raise InputError("a client needs the address of at least one replica, such as '127.0.0.1:7001'")
    return [address for text in addresses for address in parse_addresses(text, tls=True)]


def with_tls(addresses: tuple[str, ...], options: dict[str, Any]) -> dict[str, Any]:
    """Return the options with TLS, if the addresses, the options or the environment ask for it. Raises ValueError."""
    options = {name: value for name, value in options.items() if value is not None or name not in TLS_FILES}
    is_asked = any(map(names_tls, addresses)) or any(options.get(name) for name in ("ssl", *TLS_FILES))
    if "ssl" in options and not options["ssl"]:
        if any(map(names_tls, addresses)):
            raise InputError("rediss:// contradicts ssl=False")
        return options
    trust = None if any(map(options.get, TLS_AUTHORITIES)) else Trust.of_environment()
    if trust is None and not is_asked:
        return options
    checks = options.get("ssl_cert_reqs", "required") not in ("none", 0, None)  # redis-py 5 accepts any host name
    return {"ssl": True, "ssl_check_hostname": checks, **(trust.options() if trust else {}), **options}


def login_for(options: dict[str, Any]) -> Login:
    """Return the login of the environment, or one without a password if the options have their own."""
    is_named = any(options.get(name) for name in ("username", "password", "credential_provider"))
    return Login() if is_named else Login.of_environment()


def settings(options: dict[str, Any], on_connect: Any) -> dict[str, Any]:
    """Return redis-py's options for the client of one replica, which never retries."""
    options = {name: value for name, value in options.items() if name not in (*_RETRYING, "single_connection_client")}
    timeout = options.get("socket_timeout", 2.0)  # also to connect: redis-py has a longer one for that
    times = {"socket_timeout": timeout, "socket_connect_timeout": timeout}
    connections = options.get("max_connections") or CONNECTIONS
    options |= login_for(options).options()
    return {**times, **options, "max_connections": connections, "retry": None, "redis_connect_func": on_connect}
