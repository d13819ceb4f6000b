"""The users of one replica, for all that its core does not check: AUTH, the other commands, and the admin port.

The compiled edge answers a right password itself (server/edge/calls.pxi). It asks here once for the login of each
password, and for the rights of each login to its calls. It keeps the answers, with passwords as hashes, and compares
the table's revision before each use.
"""

from collections.abc import Callable, Iterable
from hmac import compare_digest
from itertools import islice
from zlib import crc32

from ...codec.users import Check, Demand, Grant, Rule, Users, command_of, demand_of
from ...config.logins import configured_login, hash_of, login_of
from ...host.settings import settings_in
from ...interfaces import ReplicaDriver
from ...spec import rights as spec
from .book import DEFAULT, Book, User

BACKUP = [[b"DUMP", b"any"], [b"ACL", b"LIST"]]  # what a snapshot shows: it has the hashes of all passwords
_NAMED_MAX = 8  # users in `Gate.without_backup`


class Gate:
    """Follows the core's table of users."""

    def __init__(
        self, replica: ReplicaDriver, password: bytes | None, warn: Callable[[str], object] = lambda text: None
    ) -> None:
        """`password` is the replica's `requirepass`, and `warn` logs a text."""
        self.configured = b"" if password is None else hash_of(password)
        self._replica = replica
        self._warn = warn
        self._users = Users(b"", configured_login(password))
        self._settings: dict[str, str] = {}
        self._book: Book | None = None  # until it is needed
        self._names: dict[int, bytes] = {}  # by id; likewise
        self._has_warned = False
        self._checksum = (-1, 0)  # a revision of the table, and its checksum
        self._without_backup: tuple[int, list[bytes]] = (-1, [])  # likewise
        self._lines: tuple[int, dict[tuple[bytes, bytes], bytes]] = (-1, {})  # likewise; by name and encoded user

    def users(self) -> Users:
        """Return the table in force."""
        if self._replica.users_revision() != self._users.revision:
            self._users = Users(self._replica.users(), self._users.configured, self._replica.rule_places)
            self._settings, self._book, self._names = settings_in(self._users), None, {}
            if self.configured and not self._has_warned and self._users.grant_of(self._users.configured) is None:
                self._has_warned = True
                self._warn("requirepass has no effect: ACL SETUSER has taken it from the default user")
        return self._users

    def is_refused_by(self, configured: int) -> bool:
        """Return whether a master with that configured login refuses the clients that log in by this replica's file."""
        users = self.users()
        if configured == users.configured or users.grant_of(users.configured) is None:
            return False
        return Users(users.table, configured, self._replica.rule_places).grant_of(users.configured) is None

    def settings(self) -> dict[str, str]:
        """Return the settings in the table in force. The caller must not change them."""
        self.users()
        return self._settings

    def names(self) -> list[bytes]:
        """Return the names of all users, sorted."""
        return sorted(self._read().names())

    def user(self, name: bytes) -> User | None:
        """Return a user as it is in force at this replica. The caller must not change it."""
        return self._read().user(name, self.configured)

    def _read(self) -> Book:
        users = self.users()
        self._book = self._book or Book(users)
        return self._book

    def _all(self) -> list[tuple[bytes, User]]:
        book = self._read()
        return [(name, book[name]) for name in sorted(book.names())]

    def lines(self) -> list[bytes]:
        """Return the lines of ACL LIST. Only those of users that have changed are made again."""
        if self._lines[0] != (revision := self.users().revision):
            book, known = self._read(), self._lines[1]
            keys = ((name, book.encoded(name)) for name in self.names())
            self._lines = revision, {key: known.get(key) or self._line(key[0]) for key in keys}
        return [*self._lines[1].values()]

    def _line(self, name: bytes) -> bytes:
        user = self.user(name)
        assert user is not None
        return b"user %b %b" % (name, user.text())

    def checksum(self) -> int:
        """Return a checksum of the users and their rights. Passwords are left out, or it would help to guess them."""
        if self._checksum[0] != (revision := self.users().revision):
            rights = [
                (name, user.is_on, [sorted(selector.text().split()) for selector in user.selectors])
                for name, user in self._all()
            ]
            self._checksum = revision, crc32(repr(rights).encode())
        return self._checksum[1]

    def without_backup(self) -> list[bytes]:
        """Return the first users that lack only `sync` for a backup."""
        if self._without_backup[0] != (revision := self.users().revision):
            demands = [demand_of(command, args) for args in BACKUP if (command := command_of(args))]
            grants = ((name, user.grant()) for name, user in self._all() if user.is_on)
            names = (
                name
                for name, grant in grants
                if denial_of(_on_all_keys(grant), demands) is None and not may_copy(grant, BACKUP)
            )
            self._without_backup = revision, [*islice(names, _NAMED_MAX)]
        return self._without_backup[1]

    def name_of(self, id: int) -> bytes:
        """Return the name of the user with that id, or b"" if the user was deleted."""
        self.users()
        if id == spec.DEFAULT_USER:
            return DEFAULT
        self._names = self._names or {user.id: name for name, user in self._all()}
        return self._names.get(id, b"")

    def has_password(self) -> bool:
        """Return whether the default user needs a password."""
        user = self.user(DEFAULT)
        return user is None or not user.nopass

    def login(self, name: bytes, password: bytes) -> int | None:
        """Return the login for a user and a password, or None if they are wrong."""
        user = self.user(name)
        hash = hash_of(password)
        if user is None or not user.is_on:
            return None
        if user.nopass:
            return login_of(user.id, b"")
        return login_of(user.id, hash) if any(compare_digest(hash, one) for one in user.hashes) else None


def denial_of(grant: Grant, demands: Iterable[Demand]) -> tuple[int, str, bytes] | None:
    """Return reason, command and key for the first demand that a user may not make, or None."""
    check = Check(grant)
    for demand in demands:
        if reason := check.denial(demand):
            return reason, demand.command.name, check.key
    return None


def may_copy(grant: Grant, requests: list[list[bytes]]) -> bool:
    """Return whether a user may download all data, which takes the right to each of `requests` on every key."""
    demands = [demand_of(command, args) for args in requests if (command := command_of(args))]
    # Redis hands out a copy only by SYNC. A user without that right gets one if a rule names ACL LIST.
    demands = [demand._replace(twins="sync") if demand.command.name == "acl|list" else demand for demand in demands]
    return denial_of(_on_all_keys(grant), demands) is None


def _on_all_keys(grant: Grant) -> Grant:
    rules = (rule for rule in grant.rules if rule.kind != spec.RULE_KEYS or _matches_all(rule))
    return grant._replace(rules=tuple(rules))


def _matches_all(rule: Rule) -> bool:
    return bool(rule.bits & spec.KEYS_ALL) or rule.text == b"*"
