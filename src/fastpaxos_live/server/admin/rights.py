"""Who may ask the admin port for what. Users and passwords are those of the client port, in HTTP's Basic scheme."""

from base64 import b64decode
from collections.abc import Callable

from ...codec.users import Demand, Grant, Rule, command_of, demand_of
from ...spec import rights as spec
from ...spec.commands import COMMANDS
from ..access.gate import Gate, denial_of
from ..access.users import DEFAULT

PUBLIC = ("/livez", "/readyz", "/healthz", "/")  # the health checks; any other path needs a user
CHALLENGE = 'WWW-Authenticate: Basic realm="fastpaxos-live", charset="UTF-8"'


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
    if grant is not None and (lacking := _lacking(grant, path)) is None:
        return None
    if grant is None or login is None:  # only 401 makes a browser ask
        return 401, "this needs a user and its password\n"
    return 403, f"this needs {lacking}\n"


_BY_NAME = "; a category such as +@all grants acl|list for this only together with sync"


def _lacking(grant: Grant, path: str) -> str | None:
    if path == "/snapshot":
        may_copy = _may_copy(grant, [[b"DUMP", b"any"], [b"ACL", b"LIST"]])  # it has the hashes of all passwords
        return None if may_copy else f"the rights %R~* +dump +acl|list{_BY_NAME}"
    if path == "/undo":
        may_copy = _may_copy(grant, [[b"DUMP", b"any"], [b"ACL", b"LIST"], [b"PSUBSCRIBE", b"*"]])  # and some messages
        return None if may_copy else f"the rights %R~* &* +dump +acl|list +psubscribe{_BY_NAME}"
    return None if denial_of(grant, [Demand(COMMANDS["info"])]) is None else "the right +info"


def _credentials(authorization: bytes) -> tuple[bytes, bytes] | None:
    scheme, _, encoded = authorization.strip().partition(b" ")
    try:
        name, colon, password = b64decode(encoded.strip(), validate=True).partition(b":")
    except ValueError:
        return None
    return (name or DEFAULT, password) if colon and scheme.lower() == b"basic" else None


def _may_copy(grant: Grant, requests: list[list[bytes]]) -> bool:
    # A copy has every key, so only patterns that match any key count for the requests that it stands for.
    rules = tuple(rule for rule in grant.rules if rule.kind != spec.RULE_KEYS or _matches_all(rule))
    demands = [demand_of(command, args) for args in requests if (command := command_of(args))]
    # Redis hands out a copy only by SYNC. A user without that right gets one if a rule names ACL LIST.
    demands = [demand._replace(twins="sync") if demand.command.name == "acl|list" else demand for demand in demands]
    return denial_of(grant._replace(rules=rules), demands) is None


def _matches_all(rule: Rule) -> bool:
    return bool(rule.bits & spec.KEYS_ALL) or rule.text == b"*"
