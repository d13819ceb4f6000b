"""The users of one replica, for all that its core does not check: AUTH, the other commands, and the admin port."""

import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from hmac import compare_digest
from itertools import islice

import structlog

from ..._api import ReplicaDriver
from ...codec.users import Check, Demand, Grant, Users
from ...config.logins import configured_login, hash_of, login_of
from ...spec import rights as spec
from ..logging import RateLimit
from .users import DEFAULT, Book, User

log = structlog.get_logger()

GROUPED_S = 60.0  # as in Redis: equal refusals within this time are one entry of ACL LOG
GROUPED_MAX = 10  # the number of newest entries that a refusal may join
ENTRIES_MAX = 1024  # whatever acllog-max-len says


@dataclass(slots=True)
class Refusal:
    """An entry of ACL LOG."""

    reason: str  # "auth", "command", "key" or "channel"
    context: str  # "toplevel" or "multi"
    subject: bytes  # the command or the key
    user: bytes
    client: str = field(compare=False)  # its line of CLIENT LIST
    at: float = field(default_factory=time.monotonic, compare=False)
    count: int = field(default=1, compare=False)
    _id: int = field(default=0, compare=False)
    _first_at: float = field(default=0.0, compare=False)  # of the refusals that it stands for


class Gate:
    """Follows the core's table of users."""

    def __init__(self, replica: ReplicaDriver, password: bytes | None) -> None:
        """`password` is the replica's `requirepass`."""
        self._replica = replica
        self.configured = b"" if password is None else hash_of(password)
        self._users = Users(b"", configured_login(password))
        self._book = Book()
        self._names = {spec.DEFAULT_USER: DEFAULT}  # by id
        self._has_warned = False
        self.refusals: list[Refusal] = []  # the newest first
        self._entries = 0  # that there have been
        self._denied: Counter[str] = Counter()  # refusals by reason, for INFO
        self._guesses = RateLimit("more wrong passwords were not logged")

    def commit_s(self) -> float:
        """Return how long the replica may need to store an entry."""
        return self._replica.commit_us() / 1e6

    def users(self) -> Users:
        """Return the table in force."""
        if self._replica.users_revision() != self._users.revision:
            self._users = Users(self._replica.users(), self._users.configured)
            self._book = Book.of(self._users.rest)
            self._names = {user.id: name for name, user in self._book.users.items()}
            if self.configured and not self._has_warned and self._users.grant_of(self._users.configured) is None:
                self._has_warned = True
                log.warning("requirepass has no effect: ACL SETUSER has taken it from the default user")
        return self._users

    def _settings(self) -> dict[str, str]:
        """Return the settings that CONFIG SET has logged."""
        self.users()
        return self._book._settings

    def names(self) -> list[bytes]:
        self.users()
        return sorted(self._book.users)

    def user(self, name: bytes) -> User | None:
        """Return a user as it is in force here. The caller must not change it."""
        self.users()
        return self._book.user(name, self.configured)

    def _level(self) -> int:
        return self._replica.levels().current

    def name_of(self, id: int) -> bytes:
        """Return the name of a user; nothing if it was deleted."""
        self.users()
        return self._names.get(id, b"")

    def has_password(self) -> bool:
        """Return whether the default user needs one."""
        user = self.user(DEFAULT)
        return user is None or not user.nopass

    def login(self, name: bytes, password: bytes) -> int | None:
        """Return the login for a user and a password, or None if they are wrong."""
        user, hash = self.user(name), hash_of(password)
        if user is None or not user.is_on:
            return None
        if user.nopass:
            return login_of(user.id, b"")
        return login_of(user.id, hash) if any(compare_digest(hash, one) for one in user.hashes) else None

    def note(self, refusal: Refusal, most: int) -> None:
        """Add a refusal to ACL LOG, which has at most that many entries."""
        self._denied[refusal.reason] += 1
        if refusal.reason == "auth" and self._guesses.allows():  # without the user, which may be a misplaced password
            fields = dict(word.partition("=")[::2] for word in refusal.client.split())
            log.warning("wrong user or password", client=fields.get("addr"), at=fields.get("laddr"))
        for at, old in enumerate(islice(self.refusals, GROUPED_MAX)):
            if old == refusal and refusal.at - old.at < GROUPED_S:
                refusal.count += self.refusals.pop(at).count
                refusal._id, refusal._first_at = old._id, old._first_at
                break
        else:
            refusal._id, refusal._first_at = self._entries, refusal.at
            self._entries += 1
        self.refusals.insert(0, refusal)
        del self.refusals[min(most, ENTRIES_MAX) :]


def denial_of(grant: Grant, demands: Iterable[Demand]) -> tuple[int, str, bytes] | None:
    """Return reason, command and key for the first demand that a user may not make, or None."""
    check = Check(grant)
    for demand in demands:
        if reason := check.denial(demand):
            return reason, demand.command.name, check.key
    return None
