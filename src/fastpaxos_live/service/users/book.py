"""Users as `ACL SETUSER` describes them: its rules, their texts, and the table that the cores read."""

import re
from collections.abc import Iterable

import msgspec
from msgspec import Raw, Struct, field

from ...codec.users import Grant, Rule, Users
from ...config.logins import hash_of, login_of
from ...spec import rights as spec
from ...spec.absent import CATEGORIES_ABSENT, is_absent
from ...spec.commands import COMMANDS

DEFAULT = b"default"
ALL_CATEGORIES = (1 << 32) - 1  # with those that a later version adds
READ_WRITE = spec.KEY_READ | spec.KEY_WRITE
CHANNELS = spec.KEY_CHANNEL | spec.KEY_PATTERN
BLANKS = re.compile(rb"[\s\0]")
_SEARCHED_MAX = 64  # channels of a selector; among more, `Book.change` drops the repeated ones in one pass

SYNTAX = "Syntax error"
UNKNOWN = "Unknown command or category name in ACL"
AFTER_ALL = (
    "Adding a pattern after the * pattern (or the 'all{0}' flag) is not valid and does not have any effect. "
    "Try 'reset{0}' to start with an empty list of {1}"
)


class BadRule(Exception):
    """A rule can't be applied; the text is that of Redis."""


class Selector(Struct, array_like=True):
    """Commands, with the keys and channels that they may use."""

    commands: list[bytes] = field(default_factory=lambda: [b"-@all"])  # the last rule that matches decides
    keys: dict[bytes, int] | None = {}  # uses by pattern; None: all keys
    channels: list[bytes] | None = []  # None: all channels

    def apply(self, rule: bytes) -> None:
        """Apply a rule about commands, keys or channels. Raises BadRule."""
        match rule.lower():
            case b"allkeys" | b"~*":
                self.keys = None
            case b"resetkeys":
                self.keys = {}
            case b"allchannels" | b"&*":
                self.channels = None
            case b"resetchannels":
                self.channels = []
            case b"allcommands" | b"+@all":
                self.commands = [b"+@all"]
            case b"nocommands" | b"-@all":
                self.commands = [b"-@all"]
            case b"alldbs":
                pass
            case lower if lower == b"resetdbs" or lower.startswith(b"db="):
                raise BadRule("A user of a cell may use all databases")
            case _ if rule.startswith((b"~", b"%")):
                self._add_keys(rule)
            case _ if rule.startswith(b"&"):
                self._add_channels(rule[1:])
            case lower if rule.startswith((b"+", b"-")):
                self._add_commands(lower)
            case _:
                raise BadRule(SYNTAX)

    def _add_keys(self, rule: bytes) -> None:
        if self.keys is None:
            raise BadRule(AFTER_ALL.format("keys", "patterns"))
        found = re.fullmatch(rb"(?:%([RW]+))?~([^\s\0]*)", rule, re.IGNORECASE)
        if found is None:
            raise BadRule(SYNTAX)
        letters = (found[1] or b"RW").upper()
        uses = spec.KEY_READ * (b"R" in letters) | spec.KEY_WRITE * (b"W" in letters)
        self.keys[found[2]] = self.keys.get(found[2], 0) | uses

    def _add_channels(self, pattern: bytes) -> None:
        if self.channels is None:
            raise BadRule(AFTER_ALL.format("channels", "channels"))
        if BLANKS.search(pattern):
            raise BadRule(SYNTAX)
        if len(self.channels) > _SEARCHED_MAX or pattern not in self.channels:
            self.channels.append(pattern)

    def _add_commands(self, rule: bytes) -> None:
        target = rule[1:]
        _check_target(target.decode("latin-1"), allows=rule.startswith(b"+"))
        outdated = [old for old in self.commands if target in (old[1:], old[1:].partition(b"|")[0])]
        self.commands = [*(old for old in self.commands if old not in outdated), rule]

    def keys_text(self) -> bytes:
        """Return the rules that give the selector its keys."""
        if self.keys is None:
            return b"~*"
        marks = {READ_WRITE: b"~", spec.KEY_READ: b"%R~", spec.KEY_WRITE: b"%W~"}
        return b" ".join(marks[uses] + pattern for pattern, uses in self.keys.items())

    def channels_text(self) -> bytes:
        """Return the rules that give the selector its channels."""
        return b"&*" if self.channels is None else b" ".join(b"&" + pattern for pattern in self.channels)

    def text(self) -> bytes:
        """Return the rules that make this selector."""
        reset = b"" if self.channels is None else b"resetchannels"
        return b" ".join(filter(None, (self.keys_text(), reset, self.channels_text(), *self.commands)))

    def is_free(self) -> bool:
        """Return whether the selector allows every command on every key and channel."""
        return self.keys is None and self.channels is None and all(rule.startswith(b"+") for rule in self.commands)

    def rules(self) -> list[Rule]:
        """Return the selector in the form that the cores read."""
        keys = {b"": READ_WRITE | spec.KEYS_ALL} if self.keys is None else self.keys
        rules = [Rule(spec.RULE_KEYS, uses | spec.KEYS_ALL * (text == b"*"), text) for text, uses in keys.items()]
        if self.channels is None:
            rules.append(Rule(spec.RULE_KEYS, CHANNELS | spec.KEYS_ALL))
        rules += [Rule(spec.RULE_KEYS, CHANNELS, text) for text in self.channels or ()]
        return [*rules, *map(_compiled, self.commands)]


def _check_target(target: str, *, allows: bool) -> None:
    # Raises BadRule unless this is a category, a command, a subcommand, or the first argument of an allowed command.
    # What only Redis or Valkey has counts, too, so that their users can be copied.
    if target.startswith("@"):
        if target[1:] not in (*spec.CATEGORIES, *CATEGORIES_ABSENT):
            raise BadRule(UNKNOWN)
        return
    if is_absent(target):
        return
    name, *words = target.split("|")
    command = COMMANDS.get(name)
    if command is None:
        raise BadRule(UNKNOWN)
    is_subcommand = bool(words) and any(sub.name == f"{name}|{words[0]}" for sub in command.subcommands)
    if not words or is_subcommand and len(words) == 1:
        return
    if allows and is_subcommand and len(words) == 2:
        raise BadRule("Allowing first-arg of a subcommand is not supported")
    if allows and words == [""]:
        raise BadRule(SYNTAX)
    if not allows or command.subcommands or len(words) > 1:
        raise BadRule(UNKNOWN)


def _compiled(rule: bytes) -> Rule:
    kind = spec.RULE_ALLOW if rule.startswith(b"+") else spec.RULE_DENY
    if not rule.startswith(b"@", 1):
        return Rule(kind, 0, rule[1:].upper())
    name = rule[2:].decode()
    if name in CATEGORIES_ABSENT:
        return Rule(kind)
    return Rule(kind, ALL_CATEGORIES if name == "all" else 1 << spec.CATEGORIES.index(name))


class User(Struct, array_like=True):
    """A user; a new one is off, and may do nothing."""

    id: int
    is_on: bool = False
    nopass: bool = False
    hashes: list[bytes] = []
    payloads: str = ""  # "sanitize-payload" or "skip-sanitize-payload", which have no effect: RESTORE always checks
    selectors: list[Selector] = field(default_factory=lambda: [Selector()])  # the first is the user's own

    def apply(self, rule: bytes) -> None:
        """Apply a rule of ACL SETUSER. Raises BadRule."""
        match rule.lower():
            case b"":
                pass
            case b"on" | b"off" as word:
                self.is_on = word == b"on"
            case b"sanitize-payload" | b"skip-sanitize-payload" as word:
                self.payloads = word.decode()
            case b"nopass" | b"resetpass" as word:
                self.nopass = word == b"nopass"
                self.hashes = []
            case b"clearselectors":
                del self.selectors[1:]
            case b"reset":
                self.is_on = False
                self.nopass = False
                self.hashes = []
                self.payloads = "sanitize-payload"
                self.selectors = [Selector()]
            case _ if rule.startswith((b">", b"#", b"<", b"!")):
                self._change_passwords(rule[:1], rule[1:])
            case _ if rule.startswith(b"(") and rule.endswith(b")"):
                selector = Selector()
                for inner in rule[1:-1].split():
                    selector.apply(inner)
                self.selectors.append(selector)
            case _:
                self.selectors[0].apply(rule)

    def _change_passwords(self, mark: bytes, text: bytes) -> None:
        if mark in b"#!" and not re.fullmatch(rb"[0-9a-f]{64}", text):
            raise BadRule(
                "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
            )
        hash = text if mark in b"#!" else hash_of(text)
        if mark in b">#":
            self.nopass = False
            self.hashes = list(dict.fromkeys((*self.hashes, hash)))
        elif hash in self.hashes:
            self.hashes.remove(hash)
        else:
            raise BadRule("The password you are trying to remove from the user does not exist")

    def flags(self) -> list[str]:
        """Return the user's flags, as ACL GETUSER shows them."""
        payloads = self.payloads or "sanitize-payload"
        return ["on" if self.is_on else "off", *(["nopass"] if self.nopass else []), payloads]

    def text(self) -> bytes:
        """Return the rules that make this user."""
        own, *others = self.selectors
        words = [*map(str.encode, self.flags()), *(b"#" + hash for hash in self.hashes), own.text()]
        return b" ".join([*words, *(b"(%b)" % selector.text() for selector in others)])

    def logins(self) -> list[int]:
        """Return the user's valid logins, with that of the newest password last."""
        return [login_of(self.id, hash) for hash in ([b""] if self.nopass else self.hashes) if self.is_on]

    def grant(self) -> Grant:
        """Return the user's rights in the form that the cores read."""
        if any(selector.is_free() for selector in self.selectors):
            return Grant(self.id, True)
        rules = [rule for selector in self.selectors for rule in (Rule(spec.RULE_SELECTOR), *selector.rules())]
        return Grant(self.id, False, tuple(rules[1:]))


def _named(grant: Grant, name: bytes) -> Grant:
    if grant.is_free:
        return grant
    return grant._replace(rules=(Rule(spec.RULE_NAME, 0, name[: spec.DENIAL_BYTES_MAX]), *grant.rules))


def _only_default() -> dict[bytes, Raw]:
    user = User(spec.DEFAULT_USER, True, True, selectors=[Selector([b"+@all"], None, None)])
    return {DEFAULT: Raw(msgspec.msgpack.encode(user))}


class _Rest(Struct, array_like=True):
    """The part of a table that no core reads."""

    users: dict[bytes, Raw] = field(default_factory=_only_default)  # each is a User
    last_id: int = spec.DEFAULT_USER
    settings: dict[str, str] = {}


class Book:
    """All users by name, and the settings that CONFIG SET has logged.

    Only the users that are asked for are decoded, and only those that have changed are encoded again.
    """

    def __init__(self, users: Users | None = None) -> None:
        """Read a table. Changes affect only this object."""
        self._before = users or Users(b"", 0)
        self._rest = msgspec.msgpack.decode(rest, type=_Rest) if (rest := self._before.rest) else _Rest()
        self.settings = self._rest.settings
        self._decoded: dict[bytes, User] = {}
        self._changed: dict[bytes, User] = {}
        self._removed: set[int] = set()  # ids

    def names(self) -> Iterable[bytes]:
        """Return the names of all users."""
        return self._rest.users.keys()

    def table(self, revision: int) -> bytes:
        """Return the table with the changes, as the cores read it."""
        before, changed = self._before, self._changed
        if not before.has_names():
            before, changed = Users(b"", 0), {name: self[name] for name in self.names()}
        grants = [(_named(user.grant(), name), user.logins()) for name, user in changed.items()]
        dropped = self._removed | {user.id for user in changed.values()}
        rest = msgspec.msgpack.encode(self._rest)
        return before.changed(revision, dropped, [each for each in grants if each[1]], rest)

    def __getitem__(self, name: bytes) -> User:
        """Return a user as it is stored. Raises KeyError."""
        if name not in self._decoded:
            self._decoded[name] = msgspec.msgpack.decode(self._rest.users[name], type=User)
        return self._decoded[name]

    def encoded(self, name: bytes) -> bytes:
        """Return the bytes of a user in the table. Raises KeyError."""
        return bytes(self._rest.users[name])

    def user(self, name: bytes, configured: bytes) -> User | None:
        """Return a user as it is in force at a replica whose `requirepass` has that hash (empty: it has none)."""
        user = self[name] if name in self._rest.users else None
        if user is None or name != DEFAULT or not user.nopass or not configured:
            return user
        return msgspec.structs.replace(user, nopass=False, hashes=[configured])

    def remove(self, name: bytes) -> bool:
        """Delete a user; return whether it has existed."""
        if name not in self._rest.users:
            return False
        self._removed.add(self[name].id)
        self._changed.pop(name, None)
        del self._rest.users[name], self._decoded[name]
        return True

    def change(self, name: bytes, rules: list[bytes], configured: bytes) -> None:
        """Apply rules to a user, which may be a new one. Raises BadRule, with the whole message."""
        if (user := self.user(name, configured)) is None:
            self._rest.last_id += 1
            user = User(self._rest.last_id)
        follows = name == DEFAULT and self[name].nopass
        for rule in _joined(rules):
            try:
                user.apply(rule)
            except BadRule as error:
                shown = rule.partition(b"\0")[0].decode("utf-8", "surrogateescape")
                raise BadRule(f"Error in ACL SETUSER modifier '{shown}': {error}") from None
        for selector in user.selectors:
            selector.channels = selector.channels and [*dict.fromkeys(selector.channels)]
        if follows and user.hashes == [configured]:  # only its rights have changed, so `requirepass` still counts
            user.nopass = True
            user.hashes = []
        self._decoded[name] = self._changed[name] = user
        self._rest.users[name] = Raw(msgspec.msgpack.encode(user))


def _joined(words: list[bytes]) -> list[bytes]:
    # Returns the rules: a selector may be spread over several arguments.
    rules: list[bytes] = []
    begun: list[bytes] = []
    for word in words:
        if begun or word.startswith(b"("):
            begun.append(word)
            if word.endswith(b")"):
                rules.append(b" ".join(begun))
                begun = []
        else:
            rules.append(word)
    if begun:
        raise BadRule(
            f"Unmatched parenthesis in acl selector starting at '{begun[0].decode('utf-8', 'surrogateescape')}'."
        )
    return rules
