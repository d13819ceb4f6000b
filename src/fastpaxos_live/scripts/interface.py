"""What an interpreter gets from the master, and what it gives back. Neither side does I/O or reads a clock."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Protocol


class View(Protocol):
    """The databases and the stored scripts as one request sees them. It is valid only during `Engine.run`.

    Changes are private until the cell has chosen them, and the reply leaves only then.
    """

    @property
    def resp(self) -> int:
        """The protocol of the client, 2 or 3."""

    @property
    def time_ms(self) -> int:
        """The log time at which the request takes effect."""

    @property
    def is_memory_full(self) -> bool:
        """Whether the store is above its memory limit."""

    def begin(self, read_only: bool, may_exceed_memory: bool) -> None:
        """Begin a script, in the client's database. Without this, `call` may not be used.

        While the memory is full, a write that needs memory is refused unless `may_exceed_memory`, or the script has
        written before.
        """

    def call(self, args: list[bytes], resp: int) -> bytes | None:
        """Execute a command of at least one word, and return its reply in that protocol. Raises nothing.

        Refusals are error replies in the words of Redis: for an unknown command, a wrong number of arguments, a
        command that scripts or the user may not use, a write of a read-only script, and full memory.

        None: the request has exceeded its budget. The script must end, and nothing that it returns counts.
        """

    def denial(self, args: list[bytes]) -> bytes:
        """Return the error that `call` would give if the command is unknown, malformed or denied, else nothing."""

    def script(self, sha: bytes, is_use: bool = False) -> bytes | None:
        """Return the source of a stored script, by its SHA-1 in lower-case hexadecimal digits. `is_use`: to run it."""

    def store_script(self, sha: bytes, source: bytes, is_loaded: bool) -> bytes:
        """Store a script, unless it is stored. Return an error reply, or nothing.

        `is_loaded`: by SCRIPT LOAD, so it stays if the memory allows. Otherwise it may give way to those used later.
        """

    def flush_scripts(self) -> None:
        """Remove all scripts, but no libraries."""

    def libraries(self) -> Mapping[bytes, bytes]:
        """Return the code of each library by its name. While they are unchanged, this is usually the same object."""

    def store_libraries(self, libraries: Mapping[bytes, bytes], functions: int = 0) -> bytes:
        """Replace all libraries, which have that many functions. Return an error reply if there is no room."""


NO_EXCESS, EXCESS_OF_TIME, EXCESS_OF_WRITES, EXCESS_OF_MEMORY, EXCESS_OF_ROOM = range(5)  # of `Workspace.excess`


class Outcome(NamedTuple):
    """The end of a request."""

    reply: bytes  # in the client's protocol
    stands: bool = True  # False: it has exceeded a limit, so its changes are dropped, and `reply` says so
    cost: int = 0  # about the nanoseconds of the interpreter, counted and not measured: for the budget of the batch


class Prepared(NamedTuple):
    """What an interpreter has compiled, for a core that runs it without the engine."""

    interpreter: object
    by_name: dict[bytes, Any]  # its scripts
    by_source: dict[bytes, Any]
    functions: dict[bytes, Any]  # by their names in lower case


class Engine(Protocol):
    """An interpreter. It may cache what it has compiled, but only the view says which scripts and libraries exist."""

    cost_max: int  # of the next request in the interpreter; the runner sets it
    is_late: Callable[[], bool] | None  # says whether that request's time is up; the runner sets it
    is_long: bool  # that request runs in a long step; the runner sets it
    called: set[bytes]  # gets the name of each function that runs, in lower case; the runner sets it
    must_pause: Callable[[], bool]  # asked between the stored libraries that run again; see ERR_RELOADING

    def run(self, args: list[bytes], view: View) -> Outcome:
        """Execute a request, whose name comes first, as the client wrote it. Only its arity was checked.

        The requests are EVAL, EVALSHA, FCALL and their _RO forms; SCRIPT LOAD, EXISTS and FLUSH; and FUNCTION LOAD,
        DELETE, FLUSH, LIST, DUMP, RESTORE and STATS.
        """

    def unload(self, functions: set[bytes]) -> None:
        """Drop the variables of the libraries with these functions: their next call runs them again."""

    def restart(self) -> None:
        """Drop the interpreter, with the variables of all libraries."""

    def prepared(self, libraries: Mapping[bytes, bytes]) -> Prepared | None:
        """Return what is compiled. It has functions only if they are those of these libraries."""

    def outcome_of(self, result: bytes | BaseException) -> Outcome:
        """Return the outcome of a run of that, from what the interpreter has returned or raised."""


class Workspace(Protocol):
    """What a core offers to the runner during one request. A method that returns None has exceeded the budget."""

    resp: int
    time_ms: int
    database: int  # in which the next script begins
    is_memory_full: bool
    is_exceeded: bool
    excess: int  # which limit that is
    cost_max: int  # the request's budget
    time_us_max: int  # the request's time
    is_long: bool  # it runs in a long step
    may_be_long: bool  # it can get a long step
    may_undo: bool  # a limit has refused a command of the last script, or that has called FPL.FOLLOW
    may_skip_record: bool  # the request is one of a session, which need not keep its reply unless it writes

    def begin(self, read_only: bool, may_exceed_memory: bool) -> None:
        """See `View`."""

    def call(self, args: list[bytes], resp: int) -> bytes | None:
        """See `View`."""

    def denial(self, args: list[bytes]) -> bytes:
        """See `View`."""

    def charge(self, cost: int) -> bool:
        """Add to the cost of the request; return whether it is still within its budget."""

    def note_error(self, reply: bytes) -> None:
        """Take the reply to a part of the request, so that it is counted if a limit has caused it."""

    def count_failure(self, place: int, error: bytes) -> None:
        """Count an error in the reply to a MultiOp by its code, and by its command if that is a transaction."""

    def is_late(self) -> bool:
        """Return whether the time of the request is up. It counts from the first call, or the start of a long step."""

    def restart_clock(self) -> None:
        """Let that time count from the next call."""

    def renew_time(self) -> bool:
        """Let the next script see a later TIME than the last. Return False if the batch's millisecond has none left."""

    def has_written(self) -> bool:
        """Return whether the batch has writes of the request."""

    def rewind(self) -> None:
        """Undo the writes of the request, unload the libraries that it has called, and give it a new budget."""

    def execute(self, operation: bytes, resp: int) -> bytes | None:
        """Execute an operation without parts. A write enters the batch."""

    def record(self, write: bytes) -> bytes:
        """Do the same for the record of a session, whatever is left of the budget."""

    def stored(self, database: int, key: bytes) -> bytes | None:
        """Return a value of any database, or None if there is none."""

    def on_copies(self, operation: bytes, resp: int) -> bytes | None:
        """Execute a read on the keys that the batch has named, as they are now."""

    def on_store(self, read: bytes, resp: int) -> bytes | None:
        """Execute a read on the real databases, which lack the writes of the batch."""

    def origin(self, database: int) -> int:
        """Return the real database with the keys that the batch has not named; -1: it has flushed them."""

    def seen(self, database: int) -> set[bytes]:
        """Return the keys that the batch has named."""
