"""Pipelines: one MultiOp in a session where the cell takes that, and otherwise redis-py's own, sent once.

Without a transaction the MultiOp is PIPELINED: no command runs behind one that a limit refuses, and each script has its
own TIME. If the cell runs out of times, it replies to fewer commands, and the rest follows as other pipelines.
"""

import time
from contextlib import nullcontext, suppress
from functools import partial
from itertools import dropwhile
from typing import Any

import redis
from redis.client import EMPTY_RESPONSE, NEVER_DECODE

from ..codec.refusals import limit_of, says, text_of
from ..multiop import split
from ..request_keys import full_name
from ..request_kinds import bytes_of, is_write, wait_of
from ..spec.errors import ERR_CROSSSLOT, ERR_INSIDE, ERR_LEVEL, ERR_OVERSHOOT, ERR_STOPPED, ERR_SYNTAX
from ..spec.limits import REQUEST_KEYS_MAX
from ..spec.operations import PARTS_MAX
from ..spec.outcomes import Outcome
from .attempts import called
from .commands import QuickCommands
from .connections import COMMAND_NAME, OF_STATE, exchange, if_interrupted
from .plans import MULTIOP, PLANS, READ, Plan, plan_of_multiop
from .replica import AsyncPlainPipeline, PlainPipeline, parsed
from .requests import MESSAGES, SCRIPTS, WITNESS, code_of, is_read, is_refused, means
from .routing import Args, Steps

Stack = list[Any]
"""The commands of a pipeline, each with its options for redis-py."""

_NEVER_INSIDE = (b"FPL.MULTIOP",)  # a MultiOp that ends with this command is parsed, and then refused
_PIPELINED = "PIPELINED"
_OLD_CELL_S = 60.0  # for which a cell that has refused that word does not get it
_REST_MAX = 1000  # commands in each pipeline of a rest: the cell has at most as many times for one


def sent(stack: Stack) -> list[Any]:
    """Return the commands that the cell gets: redis-py knows the result of others, such as an MGET without keys."""
    return [args for args, options in stack if EMPTY_RESPONSE not in options]


def _request(commands: list[Args]) -> Args:
    # Names are bytes, since they don't have the client's encoding.
    words: list[Any] = ["FPL.MULTIOP"]
    for name, *rest in commands:
        names = bytes_of(name).split()
        words += b"THEN", len(names) + len(rest), *names, *rest
    return tuple(words)


def _plain_request(stack: Stack) -> tuple[Args, Plan | None]:
    # Returns the MultiOp and its plan, after one walk. There is no plan unless all commands are plain.
    words: list[Any] = [MULTIOP]
    plans: set[Plan | None] = set()
    for args, options in stack:
        plans.add(None if options and (EMPTY_RESPONSE in options or NEVER_DECODE in options) else PLANS.get(args[0]))
        words += b"THEN", str(len(args))  # texts alone are packed faster
        words += args
    fits = len(stack) <= PARTS_MAX and len(words) <= REQUEST_KEYS_MAX
    return tuple(words), plan_of_multiop(plans, len(words)) if fits else None


def _only_reads(args: Args) -> bool:
    return PLANS.get(args[0]) is READ or is_read(split(args))


def _writes_after_read(commands: list[Any]) -> bool:
    return not all(map(_only_reads, dropwhile(lambda words: not _only_reads(words), commands)))


def _is_limited(result: object) -> bool:
    return isinstance(result, redis.ResponseError) and limit_of(f"-ERR {result}".encode(errors="replace")) > 0


def _stopped(stack: Stack) -> list[redis.ResponseError]:
    return [redis.ResponseError(text_of(ERR_STOPPED)) for _ in stack]


def _is_final(error: redis.RedisError, is_whole: bool) -> bool:
    # Returns whether a MultiOp may have been executed, or would fail in any other form, too.
    if means(error, Outcome.NOT_DONE | Outcome.IN_DOUBT | Outcome.DONE):
        return True
    return is_whole and means(error, Outcome.UNDONE)


def _parse_each(commands: list[Args], replica: Any) -> Any:
    # Has a replica parse the commands without executing any. Returns an error for each, or the awaitable of that list.
    probes = replica.pipeline(transaction=False)
    for args in commands:
        probes.execute_command(*_request([args, _NEVER_INSIDE]))
    return probes.execute(raise_on_error=False)


class _Pipelining(QuickCommands):
    """What both pipelines do. The generators yield attempts."""

    _plain: Any  # redis-py's class
    command_stack: Any
    connection: Any
    connection_pool: Any
    explicit_transaction: bool
    immediate_execute_command: Any
    reset: Any
    response_callbacks: Any
    scripts: Any
    watching: bool

    def __init__(self, client: Any, transaction: bool = True, shard_hint: Any = None) -> None:
        self._plain.__init__(self, client.connection_pool, client.response_callbacks, transaction, shard_hint)
        self._client, self._seed, self._state = client, client._seed, client.replicas.state
        self._is_atomic = transaction

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Queue a command, or execute it at once between WATCH and `multi`."""
        if (self.watching or args[0] == "WATCH") and not self.explicit_transaction:
            return self.immediate_execute_command(*args, **options)
        self.command_stack.append((args, options))
        return self

    def annotate_exception(self, exception: Any, number: int, command: Any) -> None:
        """Say which command has failed, unless the error is one by which the client finds the master."""
        if not means(exception, Outcome.NOT_DONE):
            self._plain.annotate_exception(self, exception, number, command)

    def _immediate(self, args: Args, options: dict[str, Any]) -> Steps[Any]:
        # A read sees the same on any connection, so only what concerns the watching one goes there.
        words = split(args)
        if full_name(words) not in ("watch", "unwatch", "discard", *OF_STATE):
            return (yield from self._seed.asked(args, options))
        if not self.watching:
            return (yield from self._seed.asked(args, {"call": self._calling(self._watch, args)}))
        with if_interrupted(self._state.doubt) if full_name(words) in OF_STATE else nullcontext():
            reply = yield called(self._plain.immediate_execute_command, self, *args, **options)
            self._state.note([words])
        return reply

    def _calling(self, steps: Any, *args: Any) -> Any:
        return lambda replica: self._client.run(steps(replica.connection_pool, *args))

    def _move(self, pool: Any) -> Steps[None]:
        # Gives back the connection of an earlier attempt, and takes one of this pool.
        queued = self.command_stack, self.scripts
        yield called(self.reset)
        self.connection_pool, (self.command_stack, self.scripts) = pool, queued
        with if_interrupted(pool.forget_loans):
            self.connection = yield called(pool.get_connection, *COMMAND_NAME)

    def _watch(self, pool: Any, args: Args) -> Steps[Any]:
        yield from self._move(pool)
        return (yield called(self._plain.immediate_execute_command, self, *args))

    def _let_go(self) -> Steps[None]:
        # redis-py would send UNWATCH outside an exchange. The pool closes a connection that owes a reply.
        pool, connection = self.connection_pool, self.connection
        if self.watching:
            with suppress(redis.ConnectionError, redis.TimeoutError), exchange(connection):
                yield called(connection.send_command, "UNWATCH")
                yield called(connection.read_response)
        with if_interrupted(pool.forget_loans):
            self.watching, self.connection = False, None
            yield called(pool.release, connection)

    def _planned(self, stack: Stack) -> tuple[Args, Plan | None]:
        # Returns the MultiOp that `_executed` would send first, with a plan if it is a plain request.
        is_allowed = self._seed.has_met() and "-fpl.multiop" not in self._state.hints
        if self.watching or not is_allowed or not self._client.replicas.has_short_way:
            return (), None
        request, plan = _plain_request(self._with_sources(stack))
        is_pipelined = plan and self._is_pipelined(stack) and time.monotonic() >= self._client.replicas.old_until
        return (*request, _PIPELINED) if is_pipelined else request, plan

    def _is_pipelined(self, stack: Stack) -> bool:
        is_atomic = self._is_atomic or self.explicit_transaction
        return not is_atomic and len(stack) > 1 and not all(_only_reads(args) for args, _ in stack)

    def _with_sources(self, stack: Stack) -> Stack:
        # The cell may not have the registered scripts yet.
        if not (sources := {script.sha: script.script for script in self.scripts}):
            return stack
        return [
            (("EVAL", sources[args[1]], *args[2:]) if args[0] == "EVALSHA" and args[1] in sources else args, options)
            for args, options in stack]

    def _executed(
        self, stack: Stack, raise_on_error: bool, refusal: list[redis.ResponseError] | None = None
    ) -> Steps[list[Any]]:
        # Returns the results, with the errors of single commands among them. `refusal` has the error of the MultiOp, if
        # that was sent already.
        is_atomic, commands = self._is_atomic or self.explicit_transaction, [*map(split, sent(stack))]
        names = {*map(full_name, commands)}
        has_state = not names.isdisjoint((*OF_STATE, "multi", "watch"))
        is_apart = not is_atomic and any(wait_of([*words]) for words in commands)  # nothing blocks in a MultiOp
        is_raw = not is_atomic and any(NEVER_DECODE in options for _, options in stack)
        is_raw = is_raw and self._client.get_encoder().decode_responses
        request = _request(sent(stack))
        if not refusal:
            yield from self._seed.meet(request, self._seed.deadline())
        is_apart = is_apart or not is_atomic and bool(self._seed.router.refusal(request))
        fits = len(commands) <= PARTS_MAX and len(request) <= REQUEST_KEYS_MAX
        is_denied = "-fpl.multiop" in self._state.hints
        if refusal or fits and not (self.watching or has_state or is_apart or is_raw or is_denied):
            try:
                return (yield from self._as_multiop(stack, raise_on_error, refusal))
            except redis.ResponseError as error:
                if _is_final(error, is_whole=is_atomic or len(stack) == 1):
                    raise
                # An earlier copy may have been executed, unless this is the reply that the session has kept.
                if isinstance(error.__cause__, redis.RedisError) and not means(error, Outcome.OUT_OF_TIME):
                    raise error.__cause__ from None
                # A caller who reads the errors among the results gets one for each command, as from redis-py.
                if raise_on_error and not (yield from self._needs_other_form(stack, request, error, is_atomic)):
                    raise
                # One by one, nothing runs behind a refused command. A pipeline that is too long would take ages so.
                is_malformed = not means(error, Outcome.WITHOUT_MULTIOP | Outcome.TOO_MUCH | Outcome.TOO_LONG)
                is_apart = says(error, ERR_CROSSSLOT)
                is_apart |= raise_on_error and (is_malformed or says(error, ERR_OVERSHOOT))
                is_apart |= means(error, Outcome.TOO_MUCH) and _writes_after_read(commands)
        yield from self._load_scripts()
        if not (self.watching or is_atomic or has_state) and (is_apart or self._seed.router.is_active):
            return (yield from self._one_by_one(stack, raise_on_error))
        with if_interrupted(self._state.doubt) if has_state else nullcontext():
            if self.watching:
                results = yield from self._watched(stack, request, is_atomic)
            else:
                call = self._calling(self._as_plain, stack, is_atomic, names.isdisjoint(SCRIPTS))
                options = {"call": call, "once": not all(map(is_read, commands))}
                results = yield from self._seed.asked(request, options)
            if has_state:
                done = (args for (args, _), one in zip(stack, results, strict=True) if not isinstance(one, Exception))
                self._state.note(map(split, done))
        return results

    def _as_multiop(
        self, stack: Stack, raise_on_error: bool, refusal: list[redis.ResponseError] | None
    ) -> Steps[list[Any]]:
        replicas, request = self._client.replicas, _request(sent(self._with_sources(stack)))
        is_pipelined = self._is_pipelined(stack)
        try:
            if refusal:
                raise refusal.pop()
            is_pipelined = is_pipelined and time.monotonic() >= replicas.old_until
            replies = (yield from self._seed.asked((*request, _PIPELINED) if is_pipelined else request, {}))[1]
        except redis.ResponseError as error:
            if not is_pipelined or error.__cause__ or not says(error, ERR_SYNTAX, ERR_LEVEL):  # as of an older cell
                raise
        else:
            return (yield from self._completed(stack, replies, raise_on_error))
        replies = (yield from self._seed.asked(request, {}))[1]
        replicas.old_until = time.monotonic() + _OLD_CELL_S
        return _unparsed(stack, replies)

    def _completed(self, stack: Stack, replies: list[Any], raise_on_error: bool) -> Steps[list[Any]]:
        # Returns the results of all commands, after a MultiOp that may have ended before a script.
        places = [at for at, (_, options) in enumerate(stack) if EMPTY_RESPONSE not in options]
        if len(replies) == len(places):
            return _unparsed(stack, replies)
        head = stack[: places[len(replies)]]
        results = self._parsed(head, _unparsed(head, replies), False)
        while some := stack[len(results) : len(results) + _REST_MAX]:
            try:
                more = self._parsed(some, (yield from self._executed(some, raise_on_error)), False)
            except redis.ResponseError as error:  # it is not about the whole pipeline
                if means(error, Outcome.NOT_DONE | Outcome.IN_DOUBT):
                    raise
                return results + [error] * (len(stack) - len(results))
            results += more
            if len(more) < len(some) or any(map(_is_limited, more)):
                results += _stopped(stack[len(results) :])
        return results

    def _needs_other_form(self, stack: Stack, request: Args, error: redis.RedisError, is_atomic: bool) -> Steps[bool]:
        # Returns whether the MultiOp was refused for being one. If one of its commands is at fault, another form would
        # execute the rest, and that is right only for a malformed command outside a transaction.
        if means(error, Outcome.WITHOUT_MULTIOP):
            return True
        if means(error, Outcome.TOO_MUCH):
            return not is_atomic
        if is_refused(error):
            return False
        is_needed = is_long = means(error, Outcome.TOO_LONG)
        for number, args, mistake in (yield from self._mistakes(stack, request)):
            if is_long or str(mistake) == str(error):
                if is_atomic or means(mistake, Outcome.TOO_LARGE):
                    self.annotate_exception(mistake, number, args)
                    raise mistake from None
                is_needed = True
        return is_needed

    def _mistakes(self, stack: Stack, request: Args) -> Steps[list[tuple[int, Args, redis.RedisError]]]:
        # Returns the commands that fail whatever the data is, with their numbers and errors. A MultiOp names no number.
        numbered = [(number, args) for number, (args, options) in enumerate(stack, 1) if EMPTY_RESPONSE not in options]
        errors = yield from self._seed.asked(request, {"call": partial(_parse_each, sent(stack))})
        return [
            (number, args, error) for (number, args), error in zip(numbered, errors, strict=True)
            if not says(error, ERR_INSIDE) and not means(error, Outcome.NOT_DONE)]

    def _parsed(self, stack: Stack, results: list[Any], raise_on_error: bool) -> list[Any]:
        has_errors = any(issubclass(kind, Exception) for kind in {*map(type, results)})
        if raise_on_error and has_errors:
            self._plain.raise_first_error(self, stack, results)
        if isinstance(results, _Unparsed):
            callbacks = {name: self.response_callbacks.get(name) for name in {args[0] for args, _ in stack}}
            for at, (args, options) in enumerate(stack if any(callbacks.values()) else ()):
                if (callback := callbacks[args[0]]) and not (has_errors and isinstance(results[at], Exception)):
                    results[at] = parsed(callback, results[at], options) if options else callback(results[at])
        return [*results]

    def _load_scripts(self) -> Steps[None]:
        scripts, self.scripts = {script.sha: script.script for script in self.scripts}, set()
        if scripts:
            known = yield from self._seed.asked(("SCRIPT EXISTS", *scripts), {})
            for source, is_known in zip(scripts.values(), known, strict=True):
                if not is_known:
                    yield from self._seed.asked(("SCRIPT LOAD", source), {})

    def _one_by_one(self, stack: Stack, raise_on_error: bool) -> Steps[list[Any]]:
        results = []
        for args, options in stack:
            try:
                results.append((yield from self._seed.asked(args, options)))
            except redis.ResponseError as error:
                if means(error, Outcome.NOT_DONE | Outcome.IN_DOUBT):
                    raise  # or each command would take `retry_timeout`
                results.append(error)
                if _is_limited(error):
                    return results + _stopped(stack[len(results) :])
                if raise_on_error and is_refused(error):  # a DEL behind a refused SET would lose the value
                    break
        return results

    def _as_plain(self, pool: Any, stack: Stack, is_atomic: bool, trusts_errors: bool) -> Steps[list[Any]]:
        yield from self._move(pool)
        self.command_stack, self.explicit_transaction = stack, is_atomic
        results: list[Any] = yield called(self._plain.execute, self, False)
        if trusts_errors and all(isinstance(one, redis.RedisError) and means(one, Outcome.NOT_DONE) for one in results):
            raise results[0]
        for one in results:  # a witness also answers some commands, such as PING
            if isinstance(one, redis.RedisError) and code_of(one) == WITNESS:
                raise one
        return results

    def _watched(self, stack: Stack, request: Args, is_atomic: bool) -> Steps[list[Any]]:
        # After a WatchError the caller begins again, so it must mean that nothing was executed. redis-py also raises
        # one if it loses the reply to EXEC. A replica that has failed earlier is noticed before EXEC is sent.
        if refusal := self._seed.router.refusal(request):
            raise redis.RedisError(refusal)
        settles = False
        with suppress(redis.ResponseError):
            settles = yield called(self._plain.immediate_execute_command, self, "HELLO FPL EXEC")
        if settles and is_atomic and all(_is_about_data(split(args)) for args in sent(stack)):
            replies = yield from self._seed.transacted(partial(self._transaction, stack), self._seed.deadline())
            if replies is None:
                raise redis.WatchError("Watched variable changed.")
            return _unparsed(stack, replies)
        try:
            results: list[Any] = yield called(self._plain.execute, self, False)
        except redis.WatchError as error:
            if isinstance(error.__context__, redis.ConnectionError | redis.TimeoutError) and "occurred" in str(error):
                raise error.__context__ from None
            raise
        except redis.ResponseError as error:
            if is_atomic and code_of(error) == "MOVED":
                raise redis.WatchError("The watched keys have moved.") from error
            raise
        return results

    def _transaction(self, stack: Stack, last: Args) -> Steps[Any]:
        # Returns the reply to `last`. The error of a queued command takes the place of EXECABORT, as in redis-py.
        connection, commands, refusal = self.connection, [("MULTI",), *sent(stack)], None
        packed = connection.pack_commands([*commands, last])
        with exchange(connection):
            self.watching = False
            yield called(connection.send_packed_command, packed, check_health=False)
            for number, args in enumerate(commands):
                try:
                    yield called(connection.read_response)
                except redis.ResponseError as error:
                    self.annotate_exception(error, number, args)
                    refusal = refusal or error
            try:
                return (yield called(connection.read_response))
            except redis.exceptions.ExecAbortError as error:
                raise refusal or error from None


class _Unparsed(list[Any]):
    """Replies that redis-py's callbacks have not seen."""


def _unparsed(stack: Stack, replies: list[Any]) -> _Unparsed:
    left = iter(replies)
    return _Unparsed(options[EMPTY_RESPONSE] if EMPTY_RESPONSE in options else next(left) for _, options in stack)


def _is_about_data(words: Any) -> bool:
    return is_write(words[0]) or is_read(words) or full_name(words) in MESSAGES


class Pipeline(_Pipelining, PlainPipeline):
    """The pipeline of a `Client`."""

    _plain = PlainPipeline

    def reset(self) -> None:  # type: ignore[override]  # as in redis-py
        """Forget the commands, and stop watching keys."""
        if self.connection:
            self._client.run(self._let_go())
        PlainPipeline.reset(self)

    def immediate_execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute WATCH, or a command between that and `multi`."""
        return self._client.run_in_turn(self._immediate(args, options))

    def execute(self, raise_on_error: bool = True) -> list[Any]:
        """Execute the commands, and return their results."""
        stack = self.command_stack
        try:
            try:
                results = self._results(stack, raise_on_error) if stack or self.watching else []
            finally:
                self.reset()
        except BaseException:  # a signal's handler may have raised within `reset`, and no command must run again
            self.reset()
            raise
        return self._parsed(stack, results, raise_on_error)

    def _results(self, stack: Stack, raise_on_error: bool) -> list[Any]:
        (request, plan), refusal = self._planned(stack), []
        try:
            replies = self._client.execute_plain(request, {}, plan)[1] if plan else None
        except redis.ResponseError as error:
            replies = None
            refusal.append(error)
        if replies is None:
            return self._client.run_in_turn(self._executed(stack, raise_on_error, refusal))
        if len(replies) < len(stack):
            return self._client.run_in_turn(self._completed(stack, replies, raise_on_error))
        return _Unparsed(replies)


class AsyncPipeline(_Pipelining, AsyncPlainPipeline):  # type: ignore[misc]  # redis-py contradicts itself
    """The pipeline of an `AsyncClient`."""

    _plain = AsyncPlainPipeline

    async def reset(self) -> None:  # type: ignore[override]
        """Forget the commands, and stop watching keys."""
        if self.connection:
            await self._client.run(self._let_go())
        await AsyncPlainPipeline.reset(self)

    async def immediate_execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute WATCH, or a command between that and `multi`."""
        return await self._client.run_in_turn(self._immediate(args, options))

    async def execute(self, raise_on_error: bool = True) -> list[Any]:
        """Execute the commands, and return their results."""
        stack = self.command_stack
        try:
            try:
                results = await self._results(stack, raise_on_error) if stack or self.watching else []
            finally:
                await self.reset()
        except BaseException:
            await self.reset()
            raise
        return [await one if hasattr(one, "__await__") else one for one in self._parsed(stack, results, raise_on_error)]

    async def _results(self, stack: Stack, raise_on_error: bool) -> list[Any]:
        (request, plan), refusal = self._planned(stack), []
        try:
            replies = (await self._client.execute_plain(request, {}, plan))[1] if plan else None
        except redis.ResponseError as error:
            replies = None
            refusal.append(error)
        if replies is None:
            return await self._client.run_in_turn(self._executed(stack, raise_on_error, refusal))
        if len(replies) < len(stack):
            return await self._client.run_in_turn(self._completed(stack, replies, raise_on_error))
        return _Unparsed(replies)
