"""The limits on the arguments of requests that Python answers. The core lets long ones pass by their first word."""

from ..host.pushes.tracking import PREFIXES_MAX
from ..spec.errors import ERR_ARGUMENTS, ERR_CALL, ERR_RULES
from ..spec.limits import CALL_ARGUMENTS_MAX, CALL_BYTES_MAX
from ..spec.pushes import SUBSCRIBE_ARGUMENTS_MAX
from ..spec.rights import USERS_BYTES_MAX
from .arguments import Args, text

LIST_MAX = 32 << 10  # arguments that are handled in one step: more than the table of users has room for
SLOW_RULES_MAX = 512  # of ACL SETUSER, other than patterns: each is compared with the earlier ones
ARGUMENTS_MAX = {
    "client|tracking": 2 * PREFIXES_MAX + CALL_ARGUMENTS_MAX,
    **dict.fromkeys("acl|setuser acl|deluser client|list command|getkeys".split(), LIST_MAX),
    **dict.fromkeys(
        "subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe".split(), SUBSCRIBE_ARGUMENTS_MAX
    ),
    **dict.fromkeys(("pubsub|numsub", "pubsub|shardnumsub"), SUBSCRIBE_ARGUMENTS_MAX),
}


def length_error(name: str, args: Args) -> str | None:
    """Return the error if a request of that command or subcommand is too long."""
    if len(args) <= CALL_ARGUMENTS_MAX and sum(map(len, args)) <= CALL_BYTES_MAX:
        return None
    if name not in ARGUMENTS_MAX:
        return text(ERR_CALL[1:-2])
    if len(args) > ARGUMENTS_MAX[name]:
        return text(ERR_ARGUMENTS[1:-2] % ARGUMENTS_MAX[name])
    if name == "acl|setuser" and not _are_few_rules(args[2:]):
        return text(ERR_RULES[1:-2] % (USERS_BYTES_MAX, CALL_BYTES_MAX, SLOW_RULES_MAX))
    return None


def _are_few_rules(args: Args) -> bool:
    if sum(map(len, args)) > USERS_BYTES_MAX:
        return False
    words = b" ".join(args).split()  # a selector may be one argument
    slow = sum(word[0] not in b"~%&" for word in words)
    return len(words) <= LIST_MAX and slow <= SLOW_RULES_MAX and max(map(len, words), default=0) <= CALL_BYTES_MAX
