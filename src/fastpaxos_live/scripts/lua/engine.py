"""The requests that need Lua: their arguments, flags and errors. `interface.Engine` has the contract."""

from collections.abc import Callable, Mapping

from ...codec.integer import parse_integer
from ...codec.reply import OK, array, bulk, integer
from ...spec import errors
from ..interface import Outcome, Prepared, View
from ._lua import Exceeded, Interpreter, Limit
from .compiled import Compiled, Outlasted, Outlines, Paused, Routine
from .functions import OUT_OF_MEMORY, SUBCOMMANDS, c_text
from .limits import MEMORY_BYTES_MAX, RUN_NS, SECONDS_MAX, STEP_NS, STEPS_MAX
from .shebang import ALLOW_OOM, NO_WRITES, Refused

SHA_BYTES = 40
NO_SCRIPT = b"NOSCRIPT No matching script. Please use EVAL."
NO_INTEGER = errors.ERR_INTEGER[1:-2]
_SEED_STEP = 0x9E3779B9
_FEW = {b"%d" % number: number for number in range(64)}


def _count_keys(args: list[bytes], no_integer: bytes) -> int:
    keys = _FEW.get(args[2])
    if keys is None and (keys := parse_integer(args[2])) is None:
        raise Refused(no_integer)
    if keys > len(args) - 3:
        raise Refused(b"ERR Number of keys can't be greater than number of args")
    if keys < 0:
        raise Refused(b"ERR Number of keys can't be negative")
    return keys


def _begin(routine: Routine, view: View, is_read_only: bool) -> None:
    flags = routine.flags
    if flags is None:
        view.begin(is_read_only, False)
        return
    if not flags & (NO_WRITES | ALLOW_OOM) and view.is_memory_full:
        raise Refused(OUT_OF_MEMORY)
    if is_read_only and not flags & NO_WRITES:
        raise Refused(b"ERR Can not execute a script with write flag using *_ro command.")
    view.begin(bool(flags & NO_WRITES), True)


def _eval(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    keys = _count_keys(args, NO_INTEGER)
    script = compiled.scripts.get(args[1]) or compiled.add_script(args[1])
    view.store_script(script.name, args[1], False)
    _begin(script, view, len(args[0]) > len(b"eval"))
    return compiled.interpreter.run(script.function, script.name, False, args, keys, view)


def _evalsha(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    if len(args[1]) != SHA_BYTES:
        raise Refused(NO_SCRIPT)
    keys = _count_keys(args, NO_INTEGER)
    source = view.script(args[1].lower(), True)
    if source is None:
        raise Refused(NO_SCRIPT)
    script = compiled.scripts.get(source) or compiled.add_script(source)
    _begin(script, view, len(args[0]) > len(b"evalsha"))
    return compiled.interpreter.run(script.function, script.name, False, args, keys, view)


def _fcall(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    function = compiled.function(view.libraries(), args[1])
    if function is None:
        raise Refused(b"ERR Function not found")
    keys = _count_keys(args, b"ERR Bad number of keys provided")
    _begin(function, view, len(args[0]) > len(b"fcall"))
    compiled.called.add(function.name.lower())
    return compiled.interpreter.run(function.function, function.name, True, args, keys, view)


def _script(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    subcommand = args[1].lower()
    if subcommand == b"load":
        script = compiled.scripts.get(args[2]) or compiled.add_script(args[2])
        return view.store_script(script.name, args[2], True) or bulk(script.name)
    if subcommand == b"exists":
        return array([integer(view.script(sha.lower()) is not None) for sha in args[2:]])
    if len(args) > 3 or (len(args) == 3 and c_text(args[2]).upper() not in (b"ASYNC", b"SYNC")):
        raise Refused(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    view.flush_scripts()
    return OK


def _function(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    return SUBCOMMANDS[args[1].lower()](compiled, args, view)


_COMMANDS = {
    b"eval": _eval, b"eval_ro": _eval, b"evalsha": _evalsha, b"evalsha_ro": _evalsha,
    b"fcall": _fcall, b"fcall_ro": _fcall, b"script": _script, b"function": _function,
}  # fmt: skip


class LuaEngine:
    """Runs the requests in one interpreter, and in a new one after a script has exceeded a limit.

    `clock` gives seconds, for the limit on time; without it, equal requests have equal outcomes. `log` gets the level
    (0 to 3) and the text of redis.log.
    """

    def __init__(
        self, clock: Callable[[], float] | None = None, log: Callable[[int, bytes], None] | None = None,
        memory_max: int = MEMORY_BYTES_MAX,
    ) -> None:
        self._memory_max = min(memory_max, MEMORY_BYTES_MAX)
        self._clock = clock
        self._log = log
        self._compiled: Compiled | None = None
        self._outlines: Outlines = {}
        self._interpreters = 0  # made so far
        self.is_long = False
        self.called: set[bytes] = set()
        self.cost_max = STEPS_MAX * STEP_NS
        self.is_late: Callable[[], bool] | None = None  # in place of `clock` and SECONDS_MAX
        self.must_pause: Callable[[], bool] = lambda: False

    def run(self, args: list[bytes], view: View) -> Outcome:
        compiled = self._compiled
        if compiled is None:
            # The seed keeps it from repeating the random numbers of the last one, also of another master's.
            seed, self._interpreters = view.time_ms + _SEED_STEP * self._interpreters, self._interpreters + 1
            interpreter = Interpreter(STEPS_MAX, self._memory_max, SECONDS_MAX, seed, self._clock, self._log)
            compiled = Compiled(interpreter, self._clock, self._outlines)
        self._compiled = None  # until it has survived the request
        interpreter = compiled.interpreter
        interpreter.steps, interpreter.steps_max, interpreter.is_overdue = 0, self.cost_max // STEP_NS, self.is_late
        interpreter.deadline, compiled.must_pause, compiled.is_long = 0, self.must_pause, self.is_long
        compiled.called = self.called
        try:
            reply = _COMMANDS[args[0].lower()](compiled, args, view)
        except Refused as error:
            reply = b"-%b\r\n" % c_text(error.args[0]).strip(b"\r\n").replace(b"\r", b" ").replace(b"\n", b" ")
        except Paused:
            self._compiled = compiled
            return Outcome(errors.ERR_RELOADING, False, self.cost_max)
        except Outlasted:
            return Outcome(b"", False, self.cost_max)
        except Exceeded as error:
            return self._stopped(interpreter, args[0].lower() == b"function", error.args[0])
        return self._survived(compiled, reply)

    def unload(self, functions: set[bytes]) -> None:
        try:
            if self._compiled is not None:
                self._compiled.unload(functions)
        except Exceeded:
            self.restart()

    def restart(self) -> None:
        self._compiled = None

    def prepared(self, libraries: Mapping[bytes, bytes]) -> Prepared | None:
        if (compiled := self._compiled) is None:
            return None
        functions = compiled.functions if compiled.stored is libraries else {}
        return Prepared(compiled.interpreter, compiled.by_name, compiled.scripts, functions)

    def outcome_of(self, result: bytes | BaseException) -> Outcome:
        compiled, self._compiled = self._compiled, None
        assert compiled is not None
        if isinstance(result, Exceeded):
            return self._stopped(compiled.interpreter, False, result.args[0])
        if isinstance(result, BaseException):
            raise result
        return self._survived(compiled, result)

    def _survived(self, compiled: Compiled, reply: bytes) -> Outcome:
        self._compiled = compiled
        return Outcome(reply, True, RUN_NS + compiled.interpreter.steps * STEP_NS)

    def _stopped(self, interpreter: Interpreter, is_library: bool, limit: Limit) -> Outcome:
        reply = {
            Limit.STEPS: errors.ERR_BUDGET_STEPS % interpreter.steps_max,
            Limit.MEMORY: errors.ERR_BUDGET_MEMORY % (self._memory_max >> 20),
            Limit.TIME: errors.ERR_BUDGET_TIME % (SECONDS_MAX * 1000),
            Limit.CALLS: errors.ERR_BUDGET_CALLS,
            Limit.BROKEN: errors.ERR_BUDGET_STACK,
        }[limit]
        if is_library:
            reply = errors.ERR_LIBRARY_HEAD + reply.removeprefix(errors.ERR_SCRIPT_HEAD)
        has_no_time = limit in (Limit.STEPS, Limit.TIME)
        return Outcome(reply, False, self.cost_max if has_no_time else interpreter.steps * STEP_NS)
