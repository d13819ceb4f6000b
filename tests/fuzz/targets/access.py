"""Targets for users: the rules of ACL SETUSER, and all that a stranger may send to log in."""

from base64 import b64encode

from tests.access.guarded import OK, Connection, Guarded
from tests.fuzz.target import Target

from fastpaxos_live.server.admin.rights import refusal
from fastpaxos_live.service.users.book import READ_WRITE, BadRule, Book, User
from fastpaxos_live.testing import request

PASSWORD = b"Passw0rd"
CORES = "python", "cython"
# A short lease, since a start waits it out.
ALONE = {"replicas": 1, "lease_us": 20_000, "lease_master_us": 18_000, "beat_us": 4000, "election_us": 2000}
REQUESTS = (
    "GET a", "SET a 1 GET", "MSET a 1 b:1 2", "MGET b:1 c", "COPY a b:1", "DEL c", "OBJECT ENCODING a", "SELECT 1",
    "FPL.MULTIOP IF PRESENT a THEN 3 SET b:1 2",
)  # fmt: skip


def _send(client: Connection, *args: bytes) -> bytes:
    client.cell[client.id].feed_client(client.conn, request(*args))
    return client.reply()


def _is_ambiguous(user: User) -> bool:
    # The format of ACL LIST has no quotes, and shows `%RW~*` as `~*`.
    words = [word for each in user.selectors for word in (*each.commands, *(each.keys or ()), *(each.channels or ()))]
    return any(b" " in word or word.endswith(b")") for word in words) or any(
        (each.keys or {}).get(b"*") == READ_WRITE for each in user.selectors)


class Rules(Target):
    """Rules, one in each line, are refused or make a user that ACL LIST describes.

    Both cores then allow the same requests as ACL DRYRUN, and no other user is affected.
    """

    name = "acl"
    tokens = (
        b"\n", b"(", b")", b" ", b"~", b"%R~", b"%W~", b"&", b"*", b"?", b"[a-c]", b"\\", b"+", b"-", b"|", b"@all",
        b"@read", b"@write", b"@transaction", b"get", b"set", b"object|encoding", b"select|1", b"fpl.multiop", b"reset",
        b"resetkeys", b"allkeys", b"clearselectors", b"nopass", b">", b"<", b"#", b"!", b"0" * 64, b"\0",
    )  # fmt: skip

    def seeds(self) -> list[bytes]:
        return [b"+@all\n-del\n~a\n%W~b:*\n&news\n>x", b"+@read\n%R~[ab]*\n(+set ~a)\n(+select|1\n+object|encoding)"]

    def check(self, data: bytes) -> None:
        rules, book, copy = data.split(b"\n"), Book(), Book()
        try:
            book.change(b"u", rules, b"")
        except BadRule:
            return
        if not _is_ambiguous(user := book[b"u"]):
            copy.change(b"u", user.text().split(b" "), b"")
            user.payloads = user.flags()[-1]  # the default has a name there
            assert copy[b"u"] == user
        reference, compiled = (self._replies(core, rules) for core in CORES)
        assert reference == compiled

    @staticmethod
    def _replies(core: str, rules: list[bytes]) -> list[bytes]:
        cell = Guarded(core, **ALONE)
        admin = cell.connect(1)
        assert _send(admin, b"ACL", b"SETUSER", b"u", *rules, b"on", b"nopass") == OK
        user, replies = cell.connect(1, "AUTH u any"), []
        for line in REQUESTS:
            replies.append(user.ask(line))
            assert replies[-1].startswith(b"-NOPERM") == (admin.ask(f"ACL DRYRUN u {line}") != OK), line
        admin.must("SET a 1")
        return replies


class Logins(Target):
    """Without the password, no bytes at the client port and no header at the admin port read or change anything."""

    name = "auth"
    tokens = (
        b"\r\n", b"*2\r\n", b"*3\r\n", b"$4\r\nAUTH\r\n", b"$0\r\n\r\n", b"AUTH ", b"HELLO 3 ", b"SETNAME ",
        b"default ", b"off ", b"RESET\r\n", b"MULTI\r\n", b"EXEC\r\n", b"QUIT\r\n", b"FPL.EXEC ", b"GET k\r\n",
        b"DEL k\r\n", b'""', b"Basic ", b":", b"\0",
    )  # fmt: skip

    def seeds(self) -> list[bytes]:
        return [
            request(b"AUTH", b"default", b"") + request(*b"HELLO 3 AUTH off x".split()) + request(b"GET", b"k"),
            b"AUTH x\r\nRESET\r\nMULTI\r\nDEL k\r\nEXEC\r\nACL SETUSER default nopass\r\nINFO\r\n",
        ]

    def check(self, data: bytes) -> None:
        if PASSWORD not in data:
            reference, compiled = (self._replies(core, data) for core in CORES)
            assert reference == compiled

    @staticmethod
    def _replies(core: str, data: bytes) -> bytes:
        cell = Guarded(core, PASSWORD, **ALONE)
        cell.connect(1, f"AUTH {PASSWORD.decode()}", "SET k hidden", "ACL SETUSER off off nopass ~* +@all")
        before, stranger, replies = cell[1].glance().applied, cell.connect(1), b""
        cell[1].feed_client(stranger.conn, data)
        for _ in range(4 + 4 * data.count(b"\n")):
            cell.step()
            replies += cell[1].drain_client(stranger.conn)
        assert cell[1].glance().applied == before
        assert all(line[:1] == b"-" or line in (b"+OK", b"+RESET", b"") for line in replies.split(b"\r\n")), replies
        for header in (data, b"Basic " + b64encode(data)):
            assert refusal(cell.services[1].access.gate, "/status", header) is not None
        return replies
