"""The table of users (spec/rights.py) as bytes and back, and whether its rules allow a request.

The last rule that matches decides. A user with all rights has no rules, and costs a request three tests of a flag. The
rules of any other user begin with its name, so that errors can show it; a table that was stored below level 3 lacks the
names.

A category grants one of this project's own commands only together with the Redis commands that do the same
(docs/operate/security.md#rights-for-each-task). The check looks these up, and the table has nothing about them, so the
rule also holds for users that earlier releases have stored. Matching keys has a budget for each request, as KEYS has.
"""

from array import array as numbers
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache, cached_property
from itertools import compress
from typing import NamedTuple

from ..spec import rights as spec
from ..spec.commands import COMMANDS, Command, twins_in
from ..spec.formats import packing
from ..spec.limits import NUMBER_BYTES, PATTERN_BYTES_MAX, PATTERN_WORK_MAX, UNCOUNTED
from ..spec.operations import MULTIOP_PLAIN, ON_OTHER_KEYS, OP_USERS, PUBLISHES
from ..spec.types.sort import SORT_GETS_FIRST
from .glob import Glob
from .integer import parse_integer
from .ops import op_decode, op_encode, op_multiop, part_keys
from .reply import array, bulk

ARGUMENT_BYTES = 1024  # the least value_bytes_max

_HEAD, _LOGIN, _RULE = packing(spec.UsersHead), packing(spec.LoginRecord), packing(spec.RuleRecord)
_WORDS = _LOGIN.size // 4  # of a LoginRecord
_USER, _FIRST = 2, 4  # the words with these fields
_SHOWING = {b"GET", b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"}  # options of SET: a condition tests a guess of the value
_TEST_WORDS = {b"VALUE": 4, b"VERSION": 4, b"EPOCH": 3}  # of a test in FPL.MULTIOP; the others have 2


class Rule(NamedTuple):
    """A RuleRecord with its text."""

    kind: int
    bits: int = 0
    text: bytes = b""


class Grant(NamedTuple):
    """What a login may do."""

    user: int
    is_free: bool
    rules: tuple[Rule, ...] = ()


FREE = Grant(spec.DEFAULT_USER, True)  # of the default user, until there is a table
_OF_CELL = Grant(0, False)


def table_revision(table: bytes) -> int:
    """Return the revision of a table; 0 without one."""
    return int.from_bytes(table[:8], "little") if len(table) >= _HEAD.size else 0


def request_of(table: bytes, revision: int, flags: int) -> bytes:
    """Return the request that stores a table in place of that revision: a transaction, as replicas forward it."""
    operation = op_multiop([], [op_encode(OP_USERS, flags, revision, [(b"", table)])], [], MULTIOP_PLAIN)
    data = operation + UNCOUNTED.to_bytes(NUMBER_BYTES, "little")
    parts = (data[at : at + ARGUMENT_BYTES] for at in range(0, len(data), ARGUMENT_BYTES))
    return array([bulk(b"FPL.EXEC"), *map(bulk, parts)])


def rule_places(table: bytes) -> bytes:
    """Return where each rule of a table begins, and where the last one ends, as u32. Nothing for an invalid table."""
    if len(table) < _HEAD.size:
        return b""
    _, logins, rules = _HEAD.unpack_from(table)
    places = [_HEAD.size + logins * _LOGIN.size]
    for _ in range(rules):
        text_at = places[-1] + _RULE.size
        if text_at > len(table) or (size := _RULE.unpack_from(table, places[-1])[2]) > PATTERN_BYTES_MAX:
            return b""
        places.append(text_at + size)
    if places[-1] > len(table):
        return b""
    is_valid = all(first + own <= rules for *_, first, own in _LOGIN.iter_unpack(table[_HEAD.size : places[0]]))
    return numbers("I", places).tobytes() if is_valid else b""


class Users:
    """The users in force at one replica. A table may have thousands, so only those that are asked for are decoded."""

    def __init__(self, table: bytes, configured: int, places_in: Callable[[bytes], bytes] = rule_places) -> None:
        """Take a table, and the login with the replica's `requirepass`; LOGIN_ANONYMOUS without one.

        `places_in` may be the `rule_places` of a core.
        """
        self.table, self.configured = table, configured
        self.revision = table_revision(table)
        self._places_in = places_in
        self._grants = {} if table else {spec.LOGIN_ANONYMOUS: FREE}  # by login, as far as they are decoded

    @cached_property
    def _places(self) -> Sequence[int]:
        return memoryview(self._places_in(self.table)).cast("I")

    @cached_property
    def _records(self) -> memoryview:
        # If the table is invalid, nobody has a right.
        return memoryview(self.table[_HEAD.size : self._places[0]] if self._places else b"")

    @property
    def rest(self) -> bytes:
        """The part of the table that no core reads."""
        return self.table[self._places[-1] :] if self._places else b""

    def grant_of(self, login: int) -> Grant | None:
        """Return the rights of a login. The configured password takes the place of the default user's `nopass`."""
        if login == spec.LOGIN_UNNAMED and not self.table:
            return FREE  # its replica has checked the only password that there is
        if login == spec.LOGIN_CELL:
            return _OF_CELL
        if login == spec.LOGIN_MASTER:
            return FREE
        if login <= spec.LOGIN_ANONYMOUS != self.configured:
            return None
        is_default = login in (self.configured, spec.LOGIN_UNNAMED)
        return self._listed(login) or (self._listed(spec.LOGIN_ANONYMOUS) if is_default else None)

    def grant_of_user(self, user: int) -> Grant | None:
        """Return the rights of a user by its id, or None if it can't log in."""
        if not self.table:
            return FREE if user == FREE.user else None
        return next((self._listed(_logins(self._records)[at]) for at in self._records_of({user})), None)

    def has_names(self) -> bool:
        """Return whether this is a valid table in which the rules of each user begin with its name."""
        return len(self._places) == 1 or len(self._places) > 1 and self._rule(0).kind == spec.RULE_NAME

    def changed(
        self, revision: int, dropped: Collection[int], added: Sequence[tuple[Grant, Sequence[int]]], rest: bytes
    ) -> bytes:
        """Return a table without the users that have these ids, and with further users, each with its logins."""
        records, gaps = bytearray(self._records), set()
        for at in reversed([*self._records_of(dropped)]):
            gaps.add(_LOGIN.unpack_from(records, at * _LOGIN.size)[3:])
            del records[at * _LOGIN.size : (at + 1) * _LOGIN.size]
        rules, moved = self._rules_without(sorted(gap for gap in gaps if gap[1]))
        with memoryview(records) as view, view.cast("I") as words:
            words[_FIRST::_WORDS] = numbers("I", map(moved.__getitem__, words[_FIRST::_WORDS]))
        total = moved[-1]
        for grant, logins in added:
            for login in logins:
                at = bisect_left(_logins(records), login) * _LOGIN.size
                records[at:at] = _LOGIN.pack(login, grant.user, grant.is_free, total, len(grant.rules))
            rules += [_RULE.pack(kind, bits, len(text)) + text for kind, bits, text in grant.rules]
            total += len(grant.rules)
        return b"".join([_HEAD.pack(revision, len(records) // _LOGIN.size, total), records, *rules, rest])

    def _rules_without(self, gaps: Sequence[tuple[int, ...]]) -> tuple[list[bytes], list[int]]:
        # Takes the first rule and the number of each gap. Returns the rules between them, and the new index for each
        # old one and for the end.
        places = self._places or [0]
        parts: list[bytes] = []
        moved: list[int] = []
        kept = 0
        for first, size in (*gaps, (len(places) - 1, 1)):
            parts.append(self.table[places[len(moved)] : places[first]])
            begin, kept = kept, kept + first - len(moved)
            moved += range(begin, kept)
            moved += [kept] * size
        return parts, moved

    def _records_of(self, users: Collection[int]) -> Iterator[int]:
        ids = self._records.cast("I")[_USER::_WORDS]
        return compress(range(len(ids)), map(users.__contains__, ids))

    def _listed(self, login: int) -> Grant | None:
        if login not in self._grants:
            logins = _logins(self._records)
            if (at := bisect_left(logins, login)) == len(logins) or logins[at] != login:
                return None
            _, user, is_free, first, own = _LOGIN.unpack_from(self._records, at * _LOGIN.size)
            self._grants[login] = Grant(user, bool(is_free), tuple(map(self._rule, range(first, first + own))))
        return self._grants[login]

    def _rule(self, index: int) -> Rule:
        at, end = self._places[index : index + 2]
        kind, bits, _ = _RULE.unpack_from(self.table, at)
        return Rule(kind, bits, self.table[at + _RULE.size : end])


def _logins(records: bytearray | memoryview) -> Sequence[int]:
    return memoryview(records).cast("Q")[:: _LOGIN.size // 8]


# --- what a request needs
class Demand(NamedTuple):
    """What one command needs; a single selector must allow all of it."""

    command: Command  # a subcommand, if there is one
    word: bytes | None = b""  # its first argument; None: it is not known any more
    keys: Sequence[tuple[bytes, int]] = ()  # each with its uses
    twins: str = ""  # in place of the command's own, in the form of `spec.rights.TWINS`


def demand_of(command: Command, args: Sequence[bytes]) -> Demand:
    """Return the demand of a request itself, without those of the commands in it."""
    first, rest = command.key_uses()
    if first & spec.KEY_VARIES and command.name == "set":
        first = spec.KEY_WRITE | spec.KEY_READ * (not _SHOWING.isdisjoint(map(_option, args[3:])))
    elif first & spec.KEY_VARIES and command.name == "delex":
        first = spec.KEY_WRITE | spec.KEY_READ * (len(args) > 2)
    elif first & spec.KEY_VARIES:
        first = spec.KEY_READ | spec.KEY_WRITE * bool({b"SET", b"INCRBY"} & set(map(_option, args[2:])))
    places = [at for at in command.guarded().key_positions(len(args)) if at < len(args)]
    if command.core and command.core.encoder == "eval" and len(args) > 3:
        count = parse_integer(args[2]) or 0
        places = list(range(3, 3 + count)) if count <= len(args) - 3 else []  # else the script does not run
    keys = [(args[at], rest if number else first) for number, at in enumerate(places)]
    return Demand(command, args[1] if len(args) > 1 else b"", keys)


def keys_in(part: bytes, first: int, rest: int) -> list[tuple[bytes, int]]:
    """Return the keys or channels of an operation without parts, with the uses of the first and of the others."""
    op = op_decode(part, 0)
    items = op.items if part_keys(part) or op.opcode in PUBLISHES else []
    keys = [(key, rest if at else first) for at, (key, _) in enumerate(items)]
    if op.opcode in ON_OTHER_KEYS:
        keys.append((b"GET *" if op.flags & SORT_GETS_FIRST else b"BY *", spec.KEY_READ | spec.KEYS_ALL))
    return keys


def command_of(args: Sequence[bytes]) -> Command | None:
    """Return the command or subcommand that a request names."""
    command = COMMANDS.get(args[0].lower().decode("latin-1"))
    if command is None or not command.subcommands or len(args) == 1:
        return command
    name = f"{command.name}|{args[1].lower().decode('latin-1')}"
    return next((sub for sub in command.subcommands if sub.name == name), command)


def demands_in(
    args: Sequence[bytes], operation_of: Callable[[Sequence[bytes]], bytes], *, nested: bool = True
) -> Iterator[Demand]:
    """Yield the demand of a request, and if `nested`, those of the commands and tests in it.

    Movable keys come from `operation_of`, so the keys that are checked are those that the command uses.
    """
    if (command := command_of(args)) is None:
        return
    if command.has_movable_keys():
        part = operation_of(args)
        yield Demand(command, args[1] if len(args) > 1 else b"", keys_in(part, *command.key_uses()) if part else [])
    else:
        yield demand_of(command, args)
    if nested and command.name == "fpl.session" and len(args) > 3 and _option(args[1]) != b"SETTLE":
        yield from demands_in(args[3:], operation_of)
    at = 1
    while nested and command.name == "fpl.multiop" and at + 2 < len(args):
        if _option(args[at]) == b"IF":
            subject = _option(args[at + 1])
            if subject != b"EPOCH":
                uses, twins = (spec.KEY_READ, spec.VALUE_TWINS) if subject == b"VALUE" else (0, "")
                yield Demand(command, b"", [(args[at + 2], uses)], twins)
            at += 1 + _TEST_WORDS.get(subject, 2)
        else:
            count = max(parse_integer(args[at + 1]) or 0, 1)
            yield from demands_in(args[at + 2 : at + 2 + count], operation_of, nested=False)
            at += 2 + count


def _option(arg: bytes) -> bytes:
    return arg.partition(b"\0")[0].upper()


@cache
def _bits_of(command: Command) -> int:
    return command.category_bits() | COMMANDS.get(command.name.partition("|")[0], command).category_bits()


@cache
def _twin_demands(twins: str) -> list[list[Demand]]:
    return [[Demand(twin, twin.name.partition("|")[2].encode()) for twin in each] for each in twins_in(twins)]


class Check:
    """The check of one request, whose work has a bound."""

    def __init__(self, grant: Grant) -> None:
        self.grant = grant
        self.work = PATTERN_WORK_MAX  # comparisons left
        self.key, self.uses = b"", 0  # after DENIED_KEY or DENIED_CHANNEL: which, and for what
        self._globs: dict[bytes, Glob] = {}

    def denial(self, demand: Demand) -> int:
        """Return 0 if the user may do this, else DENIED_COMMAND, DENIED_KEY, DENIED_CHANNEL or DENIED_COST."""
        if self.grant.is_free:
            return 0
        rules, first, reason, furthest = self.grant.rules, 0, spec.DENIED_COMMAND, -1
        while first < len(rules) and self.work >= 0:
            end = next((at for at in range(first, len(rules)) if rules[at].kind == spec.RULE_SELECTOR), len(rules))
            selector, first = rules[first:end], end + 1
            self.work -= 1 + len(selector)
            if not _allows_command(selector, demand):
                continue
            bad = next((at for at, key in enumerate(demand.keys) if not self._allows_key(selector, *key)), None)
            if bad is None:
                return 0
            if bad > furthest:
                furthest, (self.key, self.uses) = bad, demand.keys[bad]
                reason = spec.DENIED_CHANNEL if self.uses & spec.KEY_CHANNEL else spec.DENIED_KEY
        return reason if self.work >= 0 else spec.DENIED_COST

    def _allows_key(self, selector: Sequence[Rule], key: bytes, uses: int) -> bool:
        for kind, bits, text in selector:
            self.work -= 1
            if self.work < 0:
                return False
            if kind != spec.RULE_KEYS or uses & ~bits or (uses ^ bits) & spec.KEY_CHANNEL:
                continue
            if bits & spec.KEYS_ALL or uses & spec.KEY_PATTERN and text == key:
                return True
            if uses & spec.KEY_PATTERN:
                continue
            glob = self._globs.get(text) or self._globs.setdefault(text, Glob(text))
            glob.work = self.work
            matches = glob.matches(key)
            self.work = glob.work
            if matches and self.work >= 0:
                return True
        return False


def _allows_command(selector: Sequence[Rule], demand: Demand) -> bool:
    name = demand.command.name.partition("|")[0].upper().encode()
    lacks_twins = False
    for kind, bits, text in reversed(selector):
        if kind not in (spec.RULE_ALLOW, spec.RULE_DENY):
            continue
        named, _, word = text.partition(b"|")
        if not word:
            fits = True
        else:
            fits = kind == spec.RULE_ALLOW if demand.word is None else word == demand.word.upper()
        if named == name and fits:
            return kind == spec.RULE_ALLOW
        if not bits & _bits_of(demand.command):
            continue
        if kind == spec.RULE_DENY:
            return False
        if not lacks_twins and _allows_twins(selector, demand):
            return True
        lacks_twins = True  # an earlier rule may still name the command
    return False


def _allows_twins(selector: Sequence[Rule], demand: Demand) -> bool:
    twins = demand.twins or spec.TWINS.get(demand.command.name)
    return not twins or any(all(_allows_command(selector, twin) for twin in each) for each in _twin_demands(twins))
