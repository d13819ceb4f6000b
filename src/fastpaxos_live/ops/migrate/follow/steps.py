"""Cuts a replication stream into steps, each of which the cell applies atomically.

This is all the work that Python does for each write. Compiled code finds the commands, and their bytes are passed on.

There is no list of commands that may pass: the cell refuses those that it lacks. This file names the few that are
dropped, or lose options that only a replica of Redis takes. A step ends between two transactions of the source, with
these exceptions:

* A transaction of more than 32,000 commands or `value_bytes_max` bytes is divided, as is a step that exceeds the time
  of a script. A position within a transaction is as good as any other.
* A command of more than 7,900 words is too wide for Lua. It runs alone, in a MULTI with a script that makes the
  position void. The tool restores the position when it has seen that the command has worked.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import takewhile

from ....disk.tools.dumps._dumps import commands_in, words_in
from ....spec.limits import USUAL_VALUE_BYTES_MAX
from ....text import Address
from ...errors import CommandFailed
from ..entries import as_bulks
from ..read.tally import shown

Words = list[bytes]

COMMANDS_MAX = 32_000  # of a step
SHARE = 16  # a step takes only one in this many of the most commands and bytes, except to keep a transaction whole
SCRIPT_WORDS_MAX = 7900  # Lua passes no more than 8,000 arguments to a function
SCRIPT_BYTES_MAX = USUAL_VALUE_BYTES_MAX  # the arguments of a script can't be large

# By name: the numbers of values of the options of XADD and XTRIM, and those options that have done their job at the
# source. LIMIT has: the source has made the threshold exact, and only a replica takes both.
STREAM_OPTIONS = {
    b"nomkstream": 0, b"keepref": 0, b"delref": 0, b"acked": 0, b"maxlen": 1, b"minid": 1, b"limit": 1, b"idmp": 2,
    b"idmpauto": 1}
SPENT = {b"keepref", b"limit", b"idmp", b"idmpauto"}


@dataclass
class Step:
    """Commands for the cell."""

    database: int = 0  # in which they begin
    commands: list[tuple[int, bytes]] = field(default_factory=list)  # the number of words, and these as bulk strings
    size: int = 0  # the bytes of the stream that they stand for
    selected: int = 0  # the database after them
    notes: set[bytes] = field(default_factory=set)  # those of NOTED that were among them, and IDEMPOTENT
    ends: list[int] = field(default_factory=list)  # in a stream: the bytes of it up to the end of each command
    masters: set[Address] = field(default_factory=set)  # that Sentinels have named

    def add(self, words: Words) -> None:
        """Add a command."""
        self.commands.append((len(words), bulks := as_bulks(words)))
        self.size += len(bulks)

    def words(self) -> Iterator[Words]:
        """Yield the commands."""
        return (words_in(bulks) for _, bulks in self.commands)

    @property
    def is_wide(self) -> bool:
        """Whether it is one command, which has too many words or bytes for a script."""
        return any(count > SCRIPT_WORDS_MAX or len(bulks) > SCRIPT_BYTES_MAX for count, bulks in self.commands[:1])


def described(words: Words) -> str:
    """Return a command for a message: its name, and the first argument, which usually is its key."""
    return " ".join([shown(words[0].upper()), *map(shown, words[1:2])])


WAY_ON = (
    "A resumed copy tries that write again. If the cell can never take it, remove its cause, or leave its keys out "
    "with --exclude, and begin anew with --replace.")


class Anew(Exception):
    """The copy can't go on from its position. The text says why."""


class Stopped(CommandFailed):
    """The cell can't repeat a command. `database` is where it has failed there; None: it was not tried."""

    def __init__(self, words: Words, cause: str, database: int | None = None) -> None:
        super().__init__(f"the copy stops at {described(words)}: {cause}", WAY_ON)
        self.words, self.cause, self.database = words, cause, database


def _stream_options(words: Words) -> Iterator[tuple[bytes, int, int]]:
    # Yields each one's name, and where it begins and ends.
    at = 2
    while at + 1 < len(words) and (option := words[at].lower()) in STREAM_OPTIONS:
        end = at + 1 + STREAM_OPTIONS[option] + (option in (b"maxlen", b"minid") and words[at + 1] in (b"=", b"~"))
        yield option, at, end
        at = end


def _is_idempotent(words: Words) -> bool:
    return any(option.startswith(IDEMPOTENT) for option, _, _ in _stream_options(words))


def _without_spent(words: Words) -> Words:
    kept, end = words[:2], 2
    for option, at, end in _stream_options(words):
        kept += [] if option in SPENT else words[at:end]
    return kept + words[end:]


def _without_conditions(words: Words) -> Words:
    # Of HSETEX. They have held at the source.
    options = [*takewhile(lambda word: word.lower() != b"fields", words[2:])]
    kept = [word for word in options if word.lower() not in (b"nx", b"xx", b"fnx", b"fxx")]
    return [*words[:2], *kept, *words[2 + len(options) :]]


REWRITTEN: dict[bytes, Callable[[Words], Words]] = {
    b"xadd": _without_spent, b"xtrim": _without_spent, b"hsetex": _without_conditions}
# These change no key. Libraries are read from the source instead, since each master of a cluster reports a change.
DROPPED = {*b"multi exec ping replconf publish spublish script function xcfgset xidmprecord".split()}
FUNCTION, FLUSHES = b"function", {b"flushall", b"flushdb", b"swapdb"}
MIGRATIONS = {b"restore-asking", b"cluster", b"trimslots"}  # of keys, or of whole slots
MEASURING = {b"geosearchstore", b"georadius", b"georadiusbymember"}  # these may store distances
NOTED = {FUNCTION, *MIGRATIONS, *FLUSHES, *MEASURING}
HELLO = b"__sentinel__:hello"  # the channel on which Sentinels name their master
IDEMPOTENT = b"idmp"  # the note for any trace of an idempotent producer
SPECIAL = {b"select", *REWRITTEN, *DROPPED, *NOTED}


def cut(data: bytes, at: int, database: int, commands_max: int, bytes_max: int) -> Step:
    """Return the step that begins at a place of the data; its size is 0 if more must arrive. Raises CommandFailed.

    It ends between two transactions, unless one exceeds the limits, or has a command that is too wide for a script.
    """
    step, bytes_max = Step(database), min(bytes_max, SCRIPT_BYTES_MAX)  # so a longer command is a step of its own
    commands, ends, is_open = step.commands, step.ends, False
    whole = reached = 0, at, database  # the commands, the place and the database after the last transaction, or command
    enough, enough_at, limit_at = commands_max // SHARE, at + bytes_max // SHARE, at + bytes_max
    try:
        for name, command, end in commands_in(data, at):
            count = command[0]
            if commands and (count > SCRIPT_WORDS_MAX or end > limit_at or len(commands) >= commands_max):
                whole = whole if whole[0] else reached
                break
            if name not in SPECIAL:
                commands.append(command)
                ends.append(end - at)
            else:
                is_open = name == b"multi" or is_open and name != b"exec"
                database = _special(step, name, words_in(command[1]), database)
                ends += [end - at] * (len(commands) - len(ends))
            reached = len(commands), end, database
            if not is_open or count > SCRIPT_WORDS_MAX or end > limit_at:
                whole = reached
                if len(commands) > enough or end > enough_at or count > SCRIPT_WORDS_MAX:
                    break
    except (ValueError, IndexError) as error:
        raise CommandFailed(f"the source's stream is malformed: {error}") from None
    del commands[whole[0] :], ends[whole[0] :]
    step.size, step.selected = whole[1] - at, whole[2]
    return step


def _special(step: Step, name: bytes, words: Words, database: int) -> int:
    # Returns the database that is selected afterwards.
    if name in NOTED:
        step.notes.add(name)
    if name in (b"xcfgset", b"xidmprecord") or name == b"xadd" and _is_idempotent(words):
        step.notes.add(IDEMPOTENT)
    if name == b"publish" and words[1] == HELLO and len(said := words[2].split(b",")) == 8 and said[6].isdigit():
        step.masters.add(Address(said[5].decode(errors="replace"), int(said[6][:5]) & 0xFFFF))
    if name not in DROPPED:
        step.add(REWRITTEN[name](words) if name in REWRITTEN else words)
    return int(words[1]) if name == b"select" else database
