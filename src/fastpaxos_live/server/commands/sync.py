"""REPLCONF and SYNC, as far as `redis-cli --rdb` needs them: a dump, but no stream of writes after it."""

from ..admin.rights import _may_copy
from .arguments import SYNTAX, c_text
from .context import Args, Client, Context
from .reply import LATER, OK, CommandError, Encoded

EOF, ONLY_DUMP, ONLY_FUNCTIONS = (b"capa", b"eof"), (b"rdb-only", b"1"), (b"rdb-filter-only", b"functions")
IGNORED = (b"capa", b"listening-port", b"ip-address", b"version")
NO_STREAM = "ERR a cell sends a dump to `redis-cli --rdb` of 6.2 or later, but no stream of writes to a replica"


def replconf(context: Context, client: Client, args: Args) -> object:
    if len(args) % 2 == 0:
        raise CommandError(SYNTAX)
    for option in zip(map(bytes.lower, args[1::2]), map(bytes.lower, args[2::2]), strict=True):
        if option in (EOF, ONLY_DUMP, ONLY_FUNCTIONS):
            client._sync_options |= {option}
        elif option == (b"rdb-only", b"0"):
            client._sync_options -= {ONLY_DUMP}
        elif option[0] == b"ack":
            return Encoded()  # as in Redis, there is no reply
        elif option[0] not in IGNORED:
            raise CommandError(f"ERR Unrecognized REPLCONF option: {c_text(b' '.join(option)[:128])}")
    return OK


def sync(context: Context, client: Client, args: Args) -> object:
    if not {EOF, ONLY_DUMP} <= client._sync_options:
        raise CommandError(NO_STREAM)
    grant = context.gate.users().grant_of(client.login)
    if grant is None or not _may_copy(grant, [[b"DUMP", b"any"], [b"FUNCTION", b"DUMP"]]):
        raise CommandError("NOPERM a dump has all keys and libraries, so it needs the rights %R~* +dump +function|dump")
    context._dumps(client, ONLY_FUNCTIONS not in client._sync_options)
    return LATER
