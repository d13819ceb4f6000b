"""The connections behind `pubsub()` of the clients: each time they connect, they take the first replica that answers.

redis-py connects again after an error, and then repeats the subscriptions. A witness's refusal becomes such an error,
and the greeting asks for one, so that no subscription waits at a witness until the program reads.
"""

from typing import Any

import redis.asyncio.retry
import redis.retry
from redis.backoff import ConstantBackoff

from ..text import Address, parse_address
from .connections import is_renewed
from .requests import WITNESS, code_of, master_named

PAUSE_S = 0.1  # after no replica has answered
RETRIES_MAX = 1 << 30  # `retry_timeout` may be infinite


def _unless_denied(fail: Any) -> Any:
    def failed(error: Exception, *rest: Any) -> Any:
        # For redis-py a refusal is an error of the connection.
        if isinstance(error, redis.AuthenticationError) and not is_renewed(error):
            raise error
        return fail(error, *rest)

    return failed


class _Retry(redis.retry.Retry):
    def call_with_retry(self, do: Any, fail: Any, *more: Any, **named: Any) -> Any:
        return super().call_with_retry(do, _unless_denied(fail), *more, **named)


class _AsyncRetry(redis.asyncio.retry.Retry):
    async def call_with_retry(self, do: Any, fail: Any, *more: Any, **named: Any) -> Any:
        return await super().call_with_retry(do, _unless_denied(fail), *more, **named)


def subscriber_options(options: dict[str, Any], retry_s: float, is_async: bool) -> dict[str, Any]:
    """Return redis-py's options for subscribers, from those for requests."""
    retry = _AsyncRetry if is_async else _Retry
    return {
        "socket_keepalive": True,
        **options,
        "socket_timeout": None,  # a channel may be silent for any time
        "redis_connect_func": None,
        "retry": retry(ConstantBackoff(PAUSE_S), int(min(retry_s / PAUSE_S, RETRIES_MAX))),
    }


def _leave_witness(connection: Any, error: redis.ResponseError, addresses: list[Address]) -> None:
    # If the error is a witness's, puts that behind the master that it names, and raises ConnectionError.
    if code_of(error) == WITNESS:
        witness, master = Address(connection.host, connection.port), master_named(error)
        others = [*addresses, parse_address(master)] if master else addresses
        addresses[:] = [*dict.fromkeys(one for one in others if one != witness), witness]
        raise redis.ConnectionError(str(error)) from None


def roaming(kind: Any, addresses: list[Address]) -> Any:
    """Return a subclass of a class of connections that tries all these addresses."""

    class Roaming(kind):
        def connect(self) -> None:
            try:
                super().connect()
            except redis.ConnectionError as error:  # older releases of redis-py don't repeat a greeting
                if code_of(error) != WITNESS:
                    raise
                super().connect()

        def _connect(self) -> Any:
            for address in [*addresses]:
                self.host, self.port = address
                try:
                    return super()._connect()
                except OSError as error:
                    last = error
            raise last

        def read_response(self, *args: Any, **options: Any) -> Any:
            try:
                return super().read_response(*args, **options)
            except redis.ResponseError as error:
                _leave_witness(self, error, addresses)
                raise

    return Roaming


def roaming_async(kind: Any, addresses: list[Address]) -> Any:
    """Do the same for asyncio."""

    class Roaming(kind):
        async def connect(self) -> None:
            try:
                await super().connect()
            except redis.ConnectionError as error:
                if code_of(error) != WITNESS:
                    raise
                await super().connect()

        async def _connect(self) -> Any:
            for address in [*addresses]:
                self.host, self.port = address
                try:
                    return await super()._connect()
                except OSError as error:
                    last = error
            raise last

        async def read_response(self, *args: Any, **options: Any) -> Any:
            try:
                return await super().read_response(*args, **options)
            except redis.ResponseError as error:
                _leave_witness(self, error, addresses)
                raise

    return Roaming
