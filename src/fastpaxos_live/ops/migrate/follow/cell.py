"""The cell's side of a copy: its position, which each write tests and moves.

The position has the id of the process that owns it, a counter, and for each master the id of its stream, an offset and
the selected database. It also has the source's replicas, the stale keys, and a digest of `--match` and the like. A
position without offsets is *void*: the cell has no state that the source has had, and the next process loads again.

One step is in flight at a time; the load consists of steps, too. A failed one ends with `ERR nothing was done`, which
undoes it. A step that is sent again finds another position; if that is its own new one, it has been applied. A full
cell refuses a step, unless that flushes or swaps a database, or only moves the position.
"""

import json
import re
import secrets
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

import redis

from ....client.requests import means
from ....codec.refusals import says, text_of
from ....codec.reply import UNKNOWN_COMMAND
from ....spec.errors import ERR_DISK_FULL, ERR_DISK_LOST, ERR_MEMORY, ERR_NOTHING_DONE, ERR_SCRIPT_UNKNOWN
from ....spec.limits import DATABASES_MAX, POSITION_BYTES_MAX
from ....spec.outcomes import Outcome
from ...errors import CommandFailed
from ...remote.retries import NotYet
from ..entries import encoded
from ..read.pipeline import exchange
from ..write.target import Target, longest_value
from .source import Mark
from .steps import FLUSHES, SCRIPT_WORDS_MAX, Step, Stopped, Words

OWNER_CHARACTERS = 16
REPLICA = b"replica:"  # a position that begins so makes the cell answer as a replica of Redis
CUTTING = REPLICA + b"!"  # the owner is a cutover
RELEASED = (REPLICA + b"?").ljust(OWNER_CHARACTERS, b"?")  # a cutover has failed
TAKEN = "another `import` has taken over or ended this copy"
_UNDONE = text_of(ERR_NOTHING_DONE)

# The arguments are both positions, the database, and for each command the number of its words and then these.
APPLY = b"""
local found = redis.call('FPL.FOLLOW', ARGV[1], ARGV[2])
if found ~= ARGV[1] then return redis.error_reply('ERR %b: elsewhere') end
redis.call('SELECT', ARGV[3])
local words, call, unpack, type = ARGV, redis.pcall, unpack, type
local at, number, count = 4, 0, #ARGV
while at <= count do
    local last = at + words[at]
    local reply = call(unpack(words, at + 1, last))
    if type(reply) == 'table' and reply.err then
        return redis.error_reply('ERR %b: command ' .. number .. ': ' .. reply.err)
    end
    at, number = last + 1, number + 1
end
return 0""" % (2 * (_UNDONE.encode(),))
# Without this line a script that has written, as this one has the position, may exceed the memory limit by any amount.
APPLY_IF_ROOM = b"#!lua" + APPLY
# The first argument replaces the owner, unless a second one names another. If it is empty, the position is removed.
CLAIM = """
local found = redis.call('FPL.FOLLOW', '', '')
if ARGV[2] and found:sub(1, #ARGV[2]) ~= ARGV[2] then return found end
local claimed = found ~= '' and ARGV[1] ~= '' and ARGV[1] .. found:sub(#ARGV[1] + 1) or ''
redis.call('FPL.FOLLOW', found, claimed)
return found"""
# The arguments are those of APPLY without the positions. After FPL.FOLLOW a script sees the keys that have expired.
READ = b"""
redis.call('FPL.FOLLOW', '', '')
redis.call('SELECT', ARGV[1])
local replies, at = {}, 2
while at <= #ARGV do
    local last = at + ARGV[at]
    replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last))
    at = last + 1
end
return replies"""
COUNT = f"""
local keys = 0
for database = 0, {DATABASES_MAX - 1} do
    redis.call('SELECT', database)
    keys = keys + redis.call('DBSIZE')
end
return keys"""
COUNTS = [b"$%d\r\n%d\r\n" % (len(str(count)), count) for count in range(SCRIPT_WORDS_MAX + 1)]


class Notes(NamedTuple):
    """What else the next process must know."""

    selection: str = ""  # a digest of it, unless it has all keys
    family: Sequence[str] = ()
    stale: Sequence[tuple[int, str]] = ()  # keys, as Latin-1
    has_overflowed: bool = False  # the stale keys did not fit


class Position(NamedTuple):
    """What the cell has of the source."""

    layout: str  # see `Source`
    marks: list[Mark]  # for each master; none while the cell has no state that the source has had
    notes: Notes = Notes()


class Refused(CommandFailed):
    """The cell has done nothing of a step for a reason that no single command is known to have, such as its time."""


class Destination:
    """The cell. Each method continues through a failover, and raises CommandFailed."""

    def __init__(self, target: Target, *, cuts_over: bool = False) -> None:
        self.target = target
        target.follow_master()
        self.longest = longest_value(target.client)
        self._owner = ((CUTTING if cuts_over else REPLICA) + secrets.token_urlsafe().encode())[:OWNER_CHARACTERS]
        self._moves = 0
        self._text = b""  # of the position, as this process has left it

    def ask(self, *request: Any) -> Any:
        """Return the reply to a request that may be repeated."""
        try:
            return self.target.ask(*request)
        except redis.RedisError as error:
            raise CommandFailed(f"the cell: {error}") from None

    def position(self) -> Position | None:
        """Return the position, if there is one."""
        return _parsed(self.ask("FPL.FOLLOW", "", ""))

    def claim(self) -> Position | None:
        """Return the position, which from now on no request of an earlier process can move.

        A process that has had the copy takes it back only from a cutover that has failed.
        """
        found = self.ask("EVAL", CLAIM, 0, self._owner, *([RELEASED] if self._text else []))
        if self._text and not found.startswith((RELEASED, self._owner)):
            raise CommandFailed(TAKEN)
        self._text = found and self._owner + found[OWNER_CHARACTERS:]
        return _parsed(found)

    def owner(self) -> bytes:
        """Return who has the position; nothing if there is none."""
        return bytes(self.ask("FPL.FOLLOW", "", "")[:OWNER_CHARACTERS])

    def release(self) -> bool:
        """Leave the copy to a follower, and return whether it was still ours, by one attempt. Raises RedisError."""
        self.target.follow_master()
        return bool(self.target.once("EVAL", CLAIM, 0, RELEASED, self._owner).startswith(self._owner))

    def check_owner(self) -> None:
        """Fail if the position is no longer the one that this process has left."""
        if self.ask("FPL.FOLLOW", "", "") != self._text:
            raise CommandFailed(TAKEN)

    def is_taken(self) -> bool:
        """Return whether another process has taken over or ended the copy, by one attempt. Raises RedisError."""
        self.target.follow_master()
        return not self.target.once("FPL.FOLLOW", "", "").startswith(self._owner)

    def abandon(self) -> bool:
        """Remove any position, and return whether there was one."""
        return bool(self.ask("EVAL", CLAIM, 0, ""))

    def count_keys(self) -> int:
        """Return the number of keys in all databases."""
        return int(self.ask("EVAL", COUNT, 0))

    def time_ms(self) -> int:
        """Return the log time, which stands still while there is a position."""
        seconds, microseconds = self.ask("EVAL", "redis.call('FPL.FOLLOW', '', '') return redis.call('TIME')", 0)
        return int(seconds) * 1000 + int(microseconds) // 1000

    def read(self, database: int, requests: Sequence[Words]) -> list[Any]:
        """Return the replies to reads of all that the source has not deleted. Raises RedisError, too."""
        counted = (word for words in requests for word in (b"%d" % len(words), *words))
        request = encoded([b"EVAL", READ, b"0", b"%d" % database, *counted])

        def attempt() -> list[Any]:
            [reply] = exchange(self.target.client, request, 1)
            if isinstance(reply, redis.RedisError):
                raise (NotYet if means(reply, Outcome.TRANSIENT) else CommandFailed)(f"the cell: {reply}")
            return list(reply)

        return self.target.at_master(attempt)

    def apply(self, step: Step, position: Position | None) -> None:
        """Execute the commands and move to a position, exactly once, or do neither. Raises Refused, too."""
        if not step.is_wide:
            self._move(step, position)
            return
        # A transaction is not undone when a command fails. So the position is void until the reply has been seen.
        assert position is not None
        self._move(step, position._replace(marks=[]))
        self._move(Step(), position)

    def _move(self, step: Step, position: Position | None) -> None:
        self._moves += 1  # no two positions are equal, so one shows which request has set it
        text = b"" if position is None else self._text_of(position)
        if step.size > self.longest:
            self._check_sizes(step)
        requests = _requests(step, self._text, text)
        try:
            replies = self.target.at_master(lambda: self._exchange(requests))
        except redis.RedisError as error:
            raise CommandFailed(f"the cell: {error}") from None
        cause = next((str(reply) for reply in replies if isinstance(reply, redis.RedisError)), "")
        if cause == f"{_UNDONE}: elsewhere":  # as after an earlier attempt that has worked
            if self.ask("FPL.FOLLOW", "", "") != text:
                raise CommandFailed(TAKEN)
            cause = "its reply was lost" * step.is_wide
        elif cause and step.is_wide and self.ask("FPL.FOLLOW", "", "") == text:
            self._text = text
        if cause:
            raise _failure(step, cause)
        self._text = text

    def _text_of(self, position: Position) -> bytes:
        text = self._owner + json.dumps([self._moves, *position]).encode()
        if len(text) > POSITION_BYTES_MAX and position.notes.stale:
            return self._text_of(position._replace(notes=position.notes._replace(stale=(), has_overflowed=True)))
        return text

    def _check_sizes(self, step: Step) -> None:
        for database, words in _placed(step):  # the cell would close the connection
            if (size := max(map(len, words))) > self.longest:
                raise Stopped(words, f"it has {size} bytes, and `value_bytes_max` is {self.longest}", database)

    def _exchange(self, requests: list[bytes]) -> list[Any]:
        # Returns the replies, with those in the reply of EXEC.
        replies: list[Any] = []
        with self.target.client.client() as client:
            connection: Any = client.connection
            connection.send_packed_command(requests)
            for _ in requests:
                self.target.await_reply(connection)
                try:
                    reply = connection.read_response()
                except redis.ResponseError as error:
                    reply = error
                replies += reply if isinstance(reply, list) else [reply]
        for reply in replies:
            if isinstance(reply, redis.RedisError) and means(reply, Outcome.TRANSIENT):
                raise redis.ConnectionError(str(reply))
        return replies


def _parsed(text: bytes) -> Position | None:
    if not text:
        return None
    try:
        _, layout, marks, *notes = json.loads(text[OWNER_CHARACTERS:])
        marks = [Mark(str(id), int(offset), int(database)) for id, offset, database in marks]
        return Position(layout, marks, Notes(*notes[0]) if notes else Notes())
    except (ValueError, TypeError):
        raise CommandFailed("another program has set the cell's position; `import --abandon` removes it") from None


def _requests(step: Step, expected: bytes, new: bytes) -> list[bytes]:
    database = b"%d" % (step.database if step.commands else 0)
    head = Step()
    # A wide command has a check of its own, and would run although its script was refused.
    needs_room = step.commands and not step.is_wide and not step.notes & FLUSHES
    head.add([b"EVAL", APPLY_IF_ROOM if needs_room else APPLY, b"0", expected, new, database])
    [(words, bulks)] = head.commands
    if step.is_wide:
        script, command = b"*%d\r\n%b" % (words, bulks), b"*%d\r\n%b" % step.commands[0]
        return [encoded([b"SELECT", database]), encoded([b"MULTI"]), script, command, encoded([b"EXEC"])]
    parts = [bulks]
    for count, bulks in step.commands:
        parts += COUNTS[count], bulks
        words += count + 1
    return [b"*%d\r\n%b" % (words, b"".join(parts))]


def _placed(step: Step) -> Iterator[tuple[int, Words]]:
    database = step.database
    for words in step.words():
        yield database, words
        database = int(words[1]) if words[0].lower() == b"select" else database


def _failure(step: Step, error: str) -> CommandFailed:
    if says(error, ERR_MEMORY):
        return CommandFailed("the cell is full: raise its memory limit")
    if says(error, ERR_DISK_FULL, ERR_DISK_LOST):
        return CommandFailed(f"the cell: {error}")
    found = re.search(f"{re.escape(_UNDONE)}: command ([0-9]+): (.*)", error)
    if found is None and len(step.commands) != 1:
        return Refused(f"the cell: {error}")
    database, words = next(islice(_placed(step), int(found[1]) if found else 0, None))
    cause = found[2] if found else error
    if UNKNOWN_COMMAND in cause or says(cause, ERR_SCRIPT_UNKNOWN):
        return Stopped(words, "the cell lacks this command")
    return Stopped(words, cause, database)
