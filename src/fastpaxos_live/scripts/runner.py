"""Run one request with scripts at the master: a script alone, a transaction with some, or the request of a session.

Both cores use this. A request either stands with all its writes, or has done nothing.
"""

from collections.abc import Callable, Mapping
from typing import Any

from ..codec.ops import op_code, op_counts, op_database, op_decode, op_encode, op_parts
from ..codec.reply import array, integer, null_array
from ..spec import operations as spec
from ..spec.errors import ERR_NOT_KEPT, ERR_SCRIPT_BUDGET
from ..spec.formats import SessionRecord, packing
from ..spec.limits import SESSION_REPLY_BYTES_MAX, SESSIONS_AT
from .catalog import Catalog
from .interface import Engine, Workspace
from .listing import list_keys

ERR_BESIDE = b"-ERR nothing was done: FPL.CURSOR and FPL.STOPCHANGES can't share a transaction with a script\r\n"

_RECORD = packing(SessionRecord)


class Undone(Exception):
    """The request has done nothing. The argument is its reply."""


class ScriptView:
    """The `View` of a workspace."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace, catalog = workspace, Catalog(workspace)
        self.begin, self.call, self.denial = workspace.begin, workspace.call, workspace.denial
        self.script, self.store_script, self.flush_scripts = catalog.script, catalog.store_script, catalog.flush_scripts
        self.libraries: Callable[[], Mapping[bytes, bytes]] = catalog.libraries
        self.store_libraries = catalog.store_libraries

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
        """`options` are those of the interpreter."""
        self._workspace, self._view, self._options = workspace, ScriptView(workspace), options
        self._engine: Engine | None = None

    def run_words(self, words: list[bytes]) -> bytes:
        """Run a request that is no part of another one, and return its reply. Raises nothing."""
        return self._atomically(self._script, words)

    def run_compound(self, operation: bytes) -> bytes:
        """Do the same for a MultiOp, or the request of a session."""
        return self._atomically(self._session if op_code(operation, 0) == spec.OP_SESSION else self._part, operation)

    def list_keys(self, read: bytes, resp: int) -> bytes | None:
        """Execute a read of all keys of a database."""
        return list_keys(self._workspace, read, resp)

    def _atomically(self, run: Callable[[Any], bytes], request: object) -> bytes:
        try:
            return run(request)
        except Undone as undone:
            reply: bytes = undone.args[0]
        except Exception as error:  # a bug, or a lack of memory: no script may end a replica
            self._engine = None
            text = " ".join(repr(error)[:200].split()).encode(errors="replace")
            reply = b"-ERR nothing was done: the interpreter has failed with %b\r\n" % text
        self._workspace.rewind()
        return reply

    def _script(self, words: list[bytes]) -> bytes:
        if self._engine is None:
            self._engine = new_engine(**self._options)
        workspace = self._workspace
        reply, stands, cost = self._engine.run(words, self._view)
        is_exceeded = workspace.is_exceeded
        # This may exceed the budget, but it is spent by now. So only what follows in a transaction fails.
        workspace.charge(cost + spec.COST_SCRIPT + (spec.COST_COPIED_KIB * len(reply) >> 10))
        if is_exceeded or len(reply) > spec.REPLY_BYTES_MAX:
            raise Undone(ERR_SCRIPT_BUDGET)
        if not stands:
            raise Undone(reply)
        return reply

    def _part(self, operation: bytes) -> bytes:
        opcode, workspace = op_code(operation, 0), self._workspace
        if workspace.is_exceeded:
            raise Undone(ERR_SCRIPT_BUDGET)
        if opcode == spec.OP_SCRIPT:
            workspace.database = op_database(operation, 0)
            return self._script([word for word, _ in op_decode(operation, 0).items])
        if opcode in spec.MULTIOPS:
            return self._multiop(operation)
        if opcode in (spec.OP_CURSOR, spec.OP_STOPCHANGES):  # the copies know nothing of the history of changes
            raise Undone(ERR_BESIDE)
        is_watch = opcode == spec.OP_TEST and operation[17] & spec.TEST_UNCHANGED
        reply = (workspace.on_store if is_watch else workspace.execute)(operation, workspace.resp)
        if reply is None:
            raise Undone(ERR_SCRIPT_BUDGET)
        return reply

    def _multiop(self, operation: bytes) -> bytes:
        _, flags, arg, _ = op_decode(operation, 0)
        parts, (tests, count, _) = list(op_parts(operation)), op_counts(arg)
        results = [self._part(test) for test in parts[:tests]]
        passed = all(result == integer(1) for result in results)
        if flags & spec.MULTIOP_PLAIN and not passed:
            return null_array(self._workspace.resp)
        replies = [self._part(part) for part in (parts[tests : tests + count] if passed else parts[tests + count :])]
        return array(replies) if flags & spec.MULTIOP_PLAIN else array([array(results), array(replies)])

    def _session(self, operation: bytes) -> bytes:
        # The logged request only gives the reply, so that all replicas keep it. For a repetition the session answers.
        workspace = self._workspace
        _, flags, number, [(id, inner)] = op_decode(operation, 0)
        last = workspace.stored(SESSIONS_AT, id)
        is_new = last is not None and number > _RECORD.unpack_from(last)[0]
        reply = self._atomically(self._part, inner) if is_new else b""
        kept = reply if len(reply) <= SESSION_REPLY_BYTES_MAX else ERR_NOT_KEPT
        record = op_encode(spec.OP_SESSION, flags, number, [(id, op_encode(spec.OP_REPLY, 0, 0, [(b"", kept)]))])
        answer = workspace.record(record)
        return reply if is_new else answer
