"""The users and function libraries, which each cell stores for itself. They must be equal before a slot moves."""

from collections.abc import Callable
from typing import NamedTuple

import redis

from ...client.requests import means
from ...spec.outcomes import Outcome
from ...text import escape
from .. import feedback
from ..errors import CommandFailed
from ..migrate.read.extras import libraries_of, users_of
from ..remote.retries import NotYet
from .cells import Remote

CALL_S = 2.0  # for a `cluster call` that has reached only one of the cells so far
NAMED_MAX = 5


class Shared(NamedTuple):
    """Those of one cell, by name."""

    users: dict[bytes, bytes]  # the rules, as in ACL LIST
    libraries: dict[bytes, bytes]  # the code


def shared_of(cell: Remote) -> Shared:
    """Return a cell's users and libraries. Raises CommandFailed, RedisError."""
    def attempt() -> Shared:
        cell.look()
        return Shared(users_of(cell.connection()), libraries_of(cell.connection()))

    return cell.at_master(attempt)


def _meaning(rules: bytes | None) -> object:
    # Only the order of the rules for commands matters. A pattern has no spaces, but may have parentheses.
    own, *others = (rules or b"").split(b" (")
    selectors = [own.split(), *(other.removesuffix(b")").split() for other in others)]
    return [
        ({*words} - {b"sanitize-payload", b"skip-sanitize-payload"}, [word for word in words if word[:1] in b"+-"])
        for words in selectors]


def _differing(one: Shared, other: Shared) -> tuple[list[bytes], list[bytes]]:
    # Returns the names of users, and those of libraries.
    users, libraries = sorted(one.users | other.users), sorted(one.libraries | other.libraries)
    return (
        [name for name in users if _meaning(one.users.get(name)) != _meaning(other.users.get(name))],
        [name for name in libraries if one.libraries.get(name) != other.libraries.get(name)])


def _listed(users: list[bytes], libraries: list[bytes]) -> str:
    names = [f"the user {escape(name)}" for name in users] + [f"the library {escape(name)}" for name in libraries]
    return ", ".join(names[:NAMED_MAX]) + f" and {len(names) - NAMED_MAX} more" * (len(names) > NAMED_MAX)


def check_equal(one: Remote, other: Remote) -> None:
    """Raise CommandFailed if two cells differ. If both serve keys, only their operator knows which one is right."""
    def attempt() -> None:
        try:
            names = _listed(*_differing(shared_of(one), shared_of(other)))
        except redis.ResponseError as error:
            if not means(error, Outcome.NO_ROOM):
                raise
            # A cell notices free space only after a second.
            raise NotYet(f"can't compare the users and functions of {one} and {other}: {error}") from None
        if names:
            raise NotYet(
                f"{one} and {other} differ in {names}, so keys that move would get other rights or functions",
                "Make them equal with `fastpaxos-live cluster call`, and run the command again.")

    try:
        one.at_master(attempt, CALL_S)
    except redis.exceptions.NoPermissionError as error:
        feedback.warn(f"the users and functions of {one} and {other} are not compared: {error}")
    except redis.RedisError as error:
        raise CommandFailed(f"can't compare the users and functions of {one} and {other}: {error}") from None


def lost_by_mirror(cell: Remote, model: Remote) -> str:
    """Return the users that `mirror` would delete, and the libraries whose code it would delete or replace."""
    ours, theirs = shared_of(model), shared_of(cell)
    libraries = [name for name in _differing(ours, theirs)[1] if name in theirs.libraries]
    return _listed(sorted(theirs.users.keys() - ours.users.keys()), libraries)


def mirror(cell: Remote, model: Remote, say: Callable[[str], None], *, is_dry: bool = False) -> None:
    """Give a cell without slots exactly the users and libraries of another one. Raises CommandFailed, RedisError."""
    ours, theirs = shared_of(model), shared_of(cell)
    users, libraries = _differing(ours, theirs)
    if not is_dry:
        for name in filter(theirs.libraries.__contains__, libraries):  # first: a function may have changed its library
            cell.ask("FUNCTION", "DELETE", name)
        for name in filter(ours.libraries.__contains__, libraries):
            cell.ask("FUNCTION", "LOAD", "REPLACE", ours.libraries[name])
        for name in sorted(users, key=lambda name: name == (cell.login.user.encode() or b"default")):  # the own last
            rules = ours.users.get(name)
            cell.ask("ACL", *(("DELUSER", name) if rules is None else ("SETUSER", name, "reset", *_words(rules))))
    lost_users, lost_libraries = sorted({*users} - {*ours.users}), sorted({*libraries} - {*ours.libraries})
    if any(got := (len(users) - len(lost_users), len(libraries) - len(lost_libraries))):
        verb = "would get" if is_dry else "has got"
        say(f"{cell} {verb} the cluster's users ({got[0]}) and function libraries ({got[1]})")
    if lost := _listed(lost_users, lost_libraries):
        say(f"{cell} {'would lose' if is_dry else 'has lost'} what the cluster does not have: {lost}")


def _words(rules: bytes) -> list[bytes]:
    own, *others = rules.split(b" (")
    return [*own.split(), *(b"(" + other for other in others)]
