"""Run one request on the master's copies: a script, a transaction, a costly command, or the request of a session.

Both cores use this. A request either stands with all its writes, or has done nothing.

* EXEC or FPL.MULTIOP with a script runs on the copies as a whole. Tests of watched keys need the record of created
  keys, which only the real store has. So such a transaction runs only while its batch has no write.
* For FPL.SESSION the master looks at the session first, and runs only a new request. Otherwise a repeated script that
  takes a lock would find its own, and answer that it is taken. It logs the writes, and then a request of the session
  whose operation, OP_REPLY, only gives the reply. One that is sent once and writes nothing logs no reply. A session
  keeps a final error, and nothing of a run that is repeated.
* PUBLISH is counted at once, and sent when the batch is applied. The master's driver answers INFO, PUBSUB and the other
  commands about the server at once.
* The rights to the declared keys are checked before the run, and those to each command when it is called.

The meter counts a script's commands with their copies, and the interpreter its steps; each has the same budget. Against
the limit on a request's writes, each write counts its keys and arguments, 20 bytes more, and up to 8 for each argument.
A request that ends far beyond the memory limit is undone, and it is stopped early once it is another 256 MiB beyond.
Running the batch's earlier writes on new copies counts against the batch's budget again.

A script that ends with the error of a limit is undone only if one of its commands has got such an error, or if it has
called FPL.FOLLOW: `import --follow` takes back a failed step with `ERR nothing was done`.
"""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from ..codec.ops import op_code, op_counts, op_database, op_decode, op_encode, op_parts
from ..codec.refusals import NO_MEMORY, REFUSALS_BY_LIMITS, limit_of
from ..codec.reply import array, integer, null_array
from ..spec import operations as spec
from ..spec.errors import (
    ERR_BESIDE,
    ERR_BUSY_MS,
    ERR_HUGE,
    ERR_NOT_KEPT,
    ERR_NOTHING_DONE,
    ERR_OVERSHOOT,
    ERR_RELOADING,
    ERR_SCRIPT_REPLY,
    ERR_SCRIPT_WRITES,
    ERR_SHORT_STEP,
    ERR_STOPPED,
)
from ..spec.formats import SessionRecord, packing
from ..spec.limits import SESSION_REPLY_BYTES_MAX, SESSIONS_AT
from .catalog import Catalog
from .interface import (
    EXCESS_OF_MEMORY,
    EXCESS_OF_ROOM,
    EXCESS_OF_WRITES,
    Engine,
    Outcome,
    Prepared,
    Workspace,
)
from .listing import list_keys, merge_page

_NEEDS_LONG_STEP = b""  # in place of a reply

_RECORD = packing(SessionRecord)


class Undone(Exception):
    """The request has done nothing. The argument is its reply."""


class ScriptView:
    """The `View` of a workspace."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self.catalog = catalog = Catalog(workspace)
        self.begin, self.call, self.denial = workspace.begin, workspace.call, workspace.denial
        self.script, self.store_script, self.flush_scripts = catalog.script, catalog.store_script, catalog.flush_scripts
        self.libraries: Callable[[], Mapping[bytes, bytes]] = catalog.libraries
        self.store_libraries = catalog.store_libraries
        capsule = getattr(workspace, "direct_call", None)  # of the compiled core: see core/replica/direct.pyx
        self.direct = None if capsule is None else (capsule, workspace)

    @property
    def resp(self) -> int:
        return self._workspace.resp

    @property
    def time_ms(self) -> int:
        return self._workspace.time_ms

    @property
    def is_memory_full(self) -> bool:
        return self._workspace.is_memory_full


def new_engine(**options: Any) -> Engine:
    """Return an interpreter. Only a master that gets a script pays for its import."""
    from .lua.engine import LuaEngine

    return LuaEngine(**options)


class Runner:
    """The requests of one workspace."""

    def __init__(self, workspace: Workspace, options: Mapping[str, Any]) -> None:
        """`options` are those of the interpreter, and perhaps `wall`: the clock by which the peers wait."""
        self._workspace, self._view, self._options = workspace, ScriptView(workspace), dict(options)
        self._engine: Engine | None = None
        self._options.pop("wall", None)
        self._random = Random(0)  # for RANDOMKEY
        self.uses = self._view.catalog.uses
        self.called: set[bytes] = set()  # the functions that the request has run; the workspace empties it

    def restart(self) -> None:
        """Begin a mastership. The variables of libraries may stem from runs that were lost with the last one."""
        self.uses.clear()
        if self._engine is not None:
            self._engine.restart()

    def unload_called(self) -> bool:
        """Drop the variables that a run which does not count may have changed. Return whether it has run a function."""
        has_called = bool(self.called)
        if has_called and self._engine is not None:
            self._engine.unload(self.called)
        self.called.clear()
        return has_called

    def run_words(self, words: list[bytes]) -> bytes:
        """Run a request that is no part of another one, and return its reply. Raises nothing.

        An empty reply means that it has done nothing, and needs a long step.
        """
        return self._atomically(self.script, words)

    def run_compound(self, operation: bytes) -> bytes:
        """Do the same for an operation: a command, a MultiOp, or the request of a session."""
        return self._atomically(self._session if op_code(operation, 0) == spec.OP_SESSION else self.part, operation)

    def list_keys(self, read: bytes, resp: int) -> bytes | None:
        """Execute a read of all keys of a database."""
        return list_keys(self._workspace, read, resp, self._random)

    def merge_page(self, scan: bytes, page: bytes) -> bytes | None:
        # Does the rest of `list_keys` after the compiled core has read a page itself.
        return merge_page(self._workspace, scan, page)

    def prepared(self) -> tuple[Prepared | None, bytes | None]:
        """Return what the compiled core can run itself, and the digest of the libraries with those functions."""
        digest, libraries = self._view.catalog.decoded()
        return None if self._engine is None else self._engine.prepared(libraries), digest

    def end_script(self, result: bytes | BaseException) -> bytes:
        # Does the rest of `script` after the compiled core has run one itself.
        engine = self._engine
        assert engine is not None
        engine.cost_max = self._workspace.cost_max
        return self._reply_of(engine.outcome_of(result), False)

    def exceeded(self) -> Undone:
        workspace = self._workspace
        if workspace.excess == EXCESS_OF_WRITES:
            return Undone(ERR_SCRIPT_WRITES)
        if workspace.excess == EXCESS_OF_MEMORY:
            return Undone(ERR_OVERSHOOT)
        if workspace.excess == EXCESS_OF_ROOM:
            return Undone(ERR_HUGE)
        if workspace.is_long:
            return Undone(ERR_BUSY_MS % (workspace.time_us_max // 1000))
        return Undone(_NEEDS_LONG_STEP if workspace.may_be_long else ERR_SHORT_STEP % (workspace.cost_max // 1_000_000))

    def _atomically(self, run: Callable[[Any], bytes], request: object) -> bytes:
        try:
            return run(request)
        except Exception as error:
            return self.undo(error)

    def undo(self, error: Exception) -> bytes:
        """Take back the request that has raised this, and return its reply."""
        if isinstance(error, Undone):
            reply: bytes = error.args[0]
        else:  # a bug, or a lack of memory: no script may end a replica
            self._engine = None
            text = " ".join(repr(error)[:200].split()).encode(errors="replace")
            reply = ERR_NOTHING_DONE + b": the interpreter has failed with %b\r\n" % text
        self._workspace.rewind()
        return reply

    def script(self, words: list[bytes]) -> bytes:
        if self._engine is None:
            self._engine = new_engine(**self._options)
            self._engine.must_pause, self._engine.called = self._must_pause, self.called
        workspace = self._workspace
        # At its last try a new library has the interpreter's own limit, in processor time, and not a long step's.
        has_own_limit = words[0].upper() == b"FUNCTION" and (workspace.is_long or not workspace.may_be_long)
        self._engine.is_late = workspace.is_late if self._options.get("clock") and not has_own_limit else None
        self._engine.cost_max, self._engine.is_long = workspace.cost_max, workspace.is_long
        return self._reply_of(self._engine.run(words, self._view), has_own_limit)

    def _must_pause(self) -> bool:
        if self._workspace.may_be_long:
            return self._workspace.is_late()
        self._workspace.restart_clock()  # without long steps a pause would refuse the request
        return False

    def _reply_of(self, outcome: Outcome, has_own_limit: bool) -> bytes:
        workspace, (reply, stands, cost) = self._workspace, outcome
        is_exceeded = workspace.is_exceeded
        # This may exceed the budget, but it is spent by now. So only what follows in a transaction fails.
        workspace.charge(cost + spec.COST_SCRIPT + (spec.COST_COPIED_KIB * len(reply) >> 10))
        if reply is ERR_RELOADING and workspace.is_long:
            raise Undone(reply)
        is_unfinished = not reply or reply is ERR_RELOADING
        if is_exceeded or is_unfinished or not stands and workspace.is_exceeded and not has_own_limit:
            raise self.exceeded()
        # An error of the script's own making keeps its writes, whatever its text. Only `import --follow` uses one to
        # take back a step that has failed.
        if not stands or workspace.may_undo and reply.startswith(REFUSALS_BY_LIMITS):
            raise Undone(reply)
        if len(reply) > spec.REPLY_BYTES_MAX:
            raise Undone(ERR_SCRIPT_REPLY)
        return reply

    def part(self, operation: bytes) -> bytes:
        opcode, workspace = op_code(operation, 0), self._workspace
        if workspace.is_exceeded:
            raise self.exceeded()
        if opcode == spec.OP_SCRIPT:
            workspace.database = op_database(operation, 0)
            return self.script([word for word, _ in op_decode(operation, 0).items])
        if opcode in spec.MULTIOPS:
            return self._multiop(operation)
        if opcode in spec.ON_HISTORY:
            raise Undone(ERR_BESIDE)
        if workspace.may_be_long:  # else it would refuse what earlier releases took, which is up to PARTS_MAX parts
            workspace.charge(spec.COST_CALL)
        is_watch = opcode == spec.OP_TEST and operation[17] & spec.TEST_UNCHANGED
        reply = (workspace.on_store if is_watch else workspace.execute)(operation, workspace.resp)
        if reply is None:
            raise self.exceeded()
        return reply

    def _multiop(self, operation: bytes) -> bytes:
        _, flags, arg, _ = op_decode(operation, 0)
        parts, (tests, count, _) = list(op_parts(operation)), op_counts(arg)
        if len(parts) > spec.PARTS_MAX and not self._workspace.may_be_long:  # `part` does not count these
            self._workspace.charge(spec.COST_CALL * (len(parts) - spec.PARTS_MAX))
        results = [self.part(test) for test in parts[:tests]]
        passed = all(result == integer(1) for result in results)
        if flags & spec.MULTIOP_PLAIN and not passed:
            return null_array(self._workspace.resp)
        replies, size, is_pipelined, is_stopped = [], 0, flags & spec.MULTIOP_PIPELINED > 0, False
        for part in parts[tests : tests + count] if passed else parts[tests + count :]:
            is_script = is_pipelined and not is_stopped and op_code(part, 0) == spec.OP_SCRIPT
            if is_script and not self._workspace.renew_time():
                break  # the client sends the rest again
            replies.append(ERR_STOPPED if is_stopped else self.part(part))
            is_stopped |= is_pipelined and limit_of(replies[-1]) > 0
            self._workspace.note_error(replies[-1])
            size += len(replies[-1])
            if size > spec.REPLY_BYTES_MAX:
                raise Undone(ERR_SCRIPT_REPLY)
        for place, reply in enumerate(replies):  # only now, since a run that is given up may be repeated
            if reply[:1] == b"-":
                self._workspace.count_failure(place, reply)
        return array(replies) if flags & spec.MULTIOP_PLAIN else array([array(results), array(replies)])

    def _session(self, operation: bytes) -> bytes:
        # The logged request only gives the reply, so that all replicas keep it. For a repetition the session answers.
        workspace = self._workspace
        _, flags, number, [(id, inner)] = op_decode(operation, 0)
        last = workspace.stored(SESSIONS_AT, id)
        is_new = last is not None and number > _RECORD.unpack_from(last)[0]
        reply = self._atomically(self.part, inner) if is_new else b""
        if is_new and (reply == _NEEDS_LONG_STEP or reply.startswith(NO_MEMORY) and not workspace.has_written()):
            return reply  # these run again with the same number, which a kept error would answer
        if is_new and workspace.may_skip_record and not workspace.has_written():
            return reply
        kept = reply if len(reply) <= SESSION_REPLY_BYTES_MAX else ERR_NOT_KEPT
        record = op_encode(spec.OP_SESSION, flags, number, [(id, op_encode(spec.OP_REPLY, 0, 0, [(b"", kept)]))])
        answer = workspace.record(record)
        return reply if is_new else answer
