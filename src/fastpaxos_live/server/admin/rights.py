"""Who may ask the admin port for what. Users and passwords are those of the client port, in HTTP's Basic scheme."""

from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy

from ...codec.users import Demand, Grant
from ...service.users.book import DEFAULT, BadRule, User
from ...service.users.gate import BACKUP, Gate, denial_of, may_copy
from ...spec import rights as spec
from ...spec.commands import COMMANDS

PUBLIC = ("/livez", "/readyz", "/healthz", "/")  # the health checks; any other path needs a user
CHALLENGE = 'WWW-Authenticate: Basic realm="fastpaxos-live", charset="UTF-8"'
_RIGHTS = {  # by path; the others need +info
    "/snapshot": ["%R~*", "+dump", "+acl|list"],
    "/undo": ["%R~*", "&*", "+dump", "+acl|list", "+psubscribe"],
}


def refusal(
    gate: Gate, path: str, authorization: bytes | None, on_guess: Callable[[bytes], None] = lambda user: None
) -> tuple[int, str] | None:
    """Return status and text if a request with this header may not have the path.

    `on_guess` gets the user of a wrong password.
    """
    if path in PUBLIC:
        return None
    # A header that logs nobody in counts as none: proxies pass their own on, and a cell without a password ignores it.
    pair = _credentials(authorization or b"")
    login = gate.login(*pair) if pair else None
    grant = gate.users().grant_of(login or spec.LOGIN_ANONYMOUS)
    if pair and login is None and (grant is None or gate.user(pair[0])):
        on_guess(pair[0])
    if grant is not None and _may_have(grant, path):
        return None
    if grant is None or login is None or pair is None or (user := gate.user(pair[0])) is None:
        return 401, "this needs a user and its password\n"  # only 401 makes a browser ask
    return 403, _denial(pair[0], user, path)


def user_of(gate: Gate, authorization: bytes | None) -> str:
    """Return the name of the user that a request with this header has."""
    pair = _credentials(authorization or b"")
    return (pair[0] if pair and gate.login(*pair) else DEFAULT).decode(errors="backslashreplace")


def _may_have(grant: Grant, path: str) -> bool:
    if path == "/snapshot":
        return may_copy(grant, BACKUP)
    if path == "/undo":
        return may_copy(grant, [*BACKUP, [b"PSUBSCRIBE", b"*"]])  # it also has some messages
    return denial_of(grant, [Demand(COMMANDS["info"])]) is None


def _denial(name: bytes, user: User, path: str) -> str:
    # Names the fewest rules that let the user have the path. Tools show only 200 bytes of it.
    def suffice(rules: list[str]) -> bool:
        changed = deepcopy(user)
        for rule in rules:
            with suppress(BadRule):  # it has all keys or channels already
                changed.apply(rule.encode())
        return _may_have(changed.grant(), path)

    needed = lacking = _RIGHTS.get(path, ["+info"])
    for rule in needed:
        if suffice(others := [other for other in lacking if other != rule]):
            lacking = others
    shown = name.decode(errors="backslashreplace")
    return (
        f"this needs the right{'s' * (len(needed) > 1)} {' '.join(needed)}: "
        f"to let the user {shown} have it, run `ACL SETUSER {shown} {' '.join(lacking)}`\n"
    )


def _credentials(authorization: bytes) -> tuple[bytes, bytes] | None:
    scheme, _, encoded = authorization.strip().partition(b" ")
    try:
        name, colon, password = b64decode(encoded.strip(), validate=True).partition(b":")
    except ValueError:
        return None
    return (name or DEFAULT, password) if colon and scheme.lower() == b"basic" else None
