"""The password of a process that outlives a change of it."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import redis

from ..text import InputError


class Password:
    """A password that is read again after a refusal, and no sooner: its file may change before the server does."""

    def __init__(self, value: bytes, read: Callable[[], bytes | None]) -> None:
        self.value, self._read = value, read

    def renew(self, refused: bytes | None) -> bool:
        """Return whether there is another password to try than the one that a server has refused."""
        if self.value == refused:
            with suppress(InputError):  # somebody may be writing the file
                self.value = self._read() or self.value
        return self.value != refused

    def log_in(self, connection: Any) -> None:
        """Prepare a new connection of redis-py, as its `redis_connect_func`."""
        connection.password = tried = self.value
        try:
            connection.on_connect()
        except redis.AuthenticationError:
            if not self.renew(tried):
                raise
            connection.disconnect()
            connection.connect()
