"""How tools and clients connect to a replica, and as which user. All their connections are made with this module.

The user comes from FASTPAXOS_USER, and the password from FASTPAXOS_PASSWORD or the file that FASTPAXOS_PASSWORD_FILE
names. Arguments never hold one, since other users of a machine can read them.
"""

import os
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPResponse
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from .text import Address, InputError
from .text.passwords import PASSWORD, REQUIREPASS, USER, password_in

DEFAULT_USER = "default"
ADVICE = f"set {PASSWORD}_FILE or {PASSWORD}, and {USER} for another user than {DEFAULT_USER}"


@dataclass(frozen=True, slots=True)
class Login:
    """A user, and its password; without one a connection sends no AUTH."""

    user: str = DEFAULT_USER
    password: bytes | None = field(default=None, repr=False)

    @classmethod
    def of_environment(cls, environ: Mapping[str, str] = os.environ) -> "Login":
        """Return the login that the variables give. Raises InputError.

        Beside a replica, as in its container, the replica's own variables serve for the default user.
        """
        user = environ.get(USER, "").strip() or DEFAULT_USER
        password = password_in(environ, PASSWORD)
        if user == DEFAULT_USER:
            return cls(user, password or password_in(environ, REQUIREPASS))
        if password is None:
            raise InputError(f"{USER} is set, and neither {PASSWORD}_FILE nor {PASSWORD} is")
        return cls(user, password)

    def options(self) -> dict[str, Any]:
        """Return the options for a client of redis-py."""
        # With the name of the user, a cell that has no password yet accepts the connection, too.
        return {} if self.password is None else {"username": self.user, "password": self.password}

    def connect(self, address: Address, **options: Any) -> redis.Redis:
        """Return a client of the replica at a client address, which never repeats a request."""
        return redis.Redis(address.host, address.port, retry=Retry(NoBackoff(), 0), **self.options(), **options)

    def admin(self, address: Address, timeout_s: float) -> "AdminConnection":
        """Return a connection to an admin address."""
        return AdminConnection(address, timeout_s, self)


class AdminConnection(HTTPConnection):
    """A direct connection to an admin port: urllib would send requests to the host in `http_proxy`."""

    def __init__(self, address: Address, timeout_s: float, login: Login) -> None:
        super().__init__(address.host, address.port, timeout=timeout_s)
        self._login = login

    def get(self, path: str) -> HTTPResponse:
        """Send a request, and return its response. Raises OSError, HTTPException."""
        headers = {}
        if self._login.password is not None:
            pair = os.fsencode(self._login.user) + b":" + self._login.password
            headers["Authorization"] = f"Basic {b64encode(pair).decode()}"
        self.request("GET", path, headers=headers)
        return self.getresponse()


def refusal_of(error: BaseException) -> str | None:
    """Return why a replica has refused the user, in a few words; None if the error is about something else."""
    if isinstance(error, redis.exceptions.NoPermissionError):
        return str(error)
    if not isinstance(error, redis.AuthenticationError):
        return None
    is_wrong = "invalid username-password" in str(error)
    return f"{'wrong user or password' if is_wrong else 'it needs a password'} ({ADVICE})"


def status_text(response: HTTPResponse) -> str:
    """Return the status of an admin port's response, with advice if it has refused the user."""
    text = f"{response.status} {response.reason}"
    if response.status == 401:
        return f"{text} ({ADVICE})"
    if response.status == 403:
        return f"{text}: {response.read(200).decode(errors='replace').strip()}"
    return text
