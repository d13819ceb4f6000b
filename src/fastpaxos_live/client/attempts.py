"""Attempts, and how threads and tasks make them. All decisions are in generators that yield these, and do no I/O."""

import asyncio
import time
from dataclasses import dataclass
from typing import Any

import redis

from .routing import Args, Steps


@dataclass(slots=True)
class Attempt:
    """A request that is to be sent now."""

    replica: Any  # a Replica, or an AsyncReplica
    args: Args
    options: dict[str, Any]
    pause_s: float  # before it

    def make(self) -> Any:
        """Send the request, or leave that to the function in the option `call`. Return the reply, or its awaitable."""
        if "plan" in self.options:
            options = dict(self.options)
            plan, name, extra_s = options.pop("plan"), options.pop("inner", self.args[0]), options.pop("extra_s", 0.0)
            return self.replica.ask(self.args, name, options, plan, extra_s)
        if "call" in self.options:
            return self.options["call"](self.replica)
        return self.replica.execute_command(*self.args, **self.options)


def called(function: Any, *args: Any, **options: Any) -> Attempt:
    """Return the attempt that calls this function."""
    return Attempt(None, (), {"call": lambda _: function(*args, **options)}, 0.0)


def run(steps: Steps[Any], failure: list[redis.RedisError] | None = None) -> Any:
    """Make the attempts that a generator yields, give it their replies and errors, and return its result.

    `failure` has the error of the first attempt, if that was made already. It is taken out, since a frame that kept it
    would form a cycle with its traceback.
    """
    try:
        attempt = next(steps)
        if failure:
            attempt = steps.throw(failure.pop())
        while True:
            if attempt.pause_s:
                time.sleep(attempt.pause_s)
            try:
                reply = attempt.make()
            except redis.RedisError as error:
                attempt = steps.throw(error)
            else:
                attempt = steps.send(reply)
    except StopIteration as done:
        return done.value
    finally:
        steps.close()  # an interrupted write gives its session back at once


async def run_async(steps: Steps[Any], failure: list[redis.RedisError] | None = None) -> Any:
    """Do the same as `run`."""
    try:
        attempt = next(steps)
        if failure:
            attempt = steps.throw(failure.pop())
        while True:
            if attempt.pause_s:
                await asyncio.sleep(attempt.pause_s)
            try:
                reply = await attempt.make()
            except redis.RedisError as error:
                attempt = steps.throw(error)
            else:
                attempt = steps.send(reply)
    except StopIteration as done:
        return done.value
    finally:
        steps.close()
