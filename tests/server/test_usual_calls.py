"""The calls that the compiled edge answers itself have the replies and effects of those that Python answers."""

import re
from urllib.request import urlopen

from tests.kit.pipelines import encoded
from tests.redis_server.witness import split

from fastpaxos_live.testing import HOST, Cell, Connection, wait_until

LINES = f"""
    CONFIG RESETSTAT; ROLE; ROLE x
    hello 3; role; CLIENT SETNAME a; client setinfo LIB-NAME b; CLIENT SETINFO lib-ver 1; CLIENT INFO
    CLIENT SETNAME 'a b'; CLIENT SETNAME {"x" * 129}; CLIENT SETNAME é; CLIENT SETINFO other 1; HELLO 4; CLIENT GETNAME
    CLIENT SETNAME ''; HELLO 2; CLIENT INFO; PING; SUBSCRIBE a; SUBSCRIBE a; PSUBSCRIBE p; subscribe ''; PING; PING x
    CLIENT SETNAME c; HELLO 3; TIME; UNSUBSCRIBE none; UNSUBSCRIBE a; PUNSUBSCRIBE p; GET k; UNSUBSCRIBE ''; GET k
    HELLO 3; SUBSCRIBE a; PUBSUB NUMSUB a; CLIENT INFO; UNSUBSCRIBE a; PUBLISH a m; MULTI; SUBSCRIBE a; EXEC; WAIT 0 0
    WAIT x 0; WAITAOF 2 0 0; ACL SETUSER u on nopass +@all -client -time -wait; AUTH u p; SUBSCRIBE a
    CLIENT SETNAME d; TIME; WAIT 0 0; INFO commandstats
""".strip().replace("\n", ";").split(";")
# Each line with the beginning of its reply, if that is a part of the test. A right password is given twice, and then
# again after each way in which it can end.
LOGINS = f"""
    CONFIG RESETSTAT
    AUTH p -> -ERR; AUTH default p -> +OK; AUTH '' p -> -WRONGPASS; HELLO; CLIENT ID; CLIENT GETNAME; ACL WHOAMI
    ACL SETUSER root on >r ~* &* +@all; ACL SETUSER u on >p >q ~* +@all -client|id -role; AUTH u p -> +OK
    AUTH u x -> -WRONGPASS; AUTH U p -> -WRONGPASS; AUTH root p -> -WRONGPASS; AUTH u p x -> -ERR; AUTH u p -> +OK
    ACL WHOAMI; CLIENT ID -> -NOPERM; ROLE -> -NOPERM; SUBSCRIBE a -> -NOPERM; CLIENT SETNAME a -> +OK; READONLY
    HELLO 3 AUTH root r SETNAME b -> %; CLIENT ID -> :; CLIENT INFO; client getname; hello; HELLO 2 setname ''
    HELLO 3 SETNAME c AUTH u x -> -WRONGPASS; HELLO 3 AUTH u p SETNAME 'a b' -> -ERR; HELLO 3 AUTH u -> -ERR
    HELLO 3 SETNAME -> -ERR; HELLO 4 AUTH u p -> -NOPROTO; CLIENT INFO; HELLO 3 AUTH u q AUTH root r; ACL WHOAMI
    ACL SETUSER u <p +client|id -client|setname; AUTH u p -> -WRONGPASS; HELLO 3 AUTH u p -> -WRONGPASS
    AUTH u q -> +OK; CLIENT ID -> :; CLIENT SETNAME d -> -NOPERM; HELLO 2 SETNAME d -> *; CLIENT INFO; AUTH root r
    ACL SETUSER u off; AUTH u q -> -WRONGPASS; ACL SETUSER u on nopass; AUTH u {"x" * 2000} -> +OK; AUTH u y -> +OK
    ACL SETUSER u >y; CLIENT ID -> :; AUTH u z -> -WRONGPASS; AUTH root r; AUTH u y -> +OK; AUTH root r; ACL DELUSER u
    AUTH u y -> -WRONGPASS; MULTI; AUTH default p -> -ERR; DISCARD; ACL SETUSER default >s; AUTH default p -> -WRONGPASS
    AUTH s -> +OK; ACL WHOAMI; RESET; HELLO 3 -> -NOAUTH; HELLO 3 SETNAME e -> -NOAUTH; CLIENT ID -> -NOAUTH
    ACL WHOAMI -> -NOAUTH; READONLY -> -NOAUTH; AUTH r -> -WRONGPASS; AUTH s -> +OK; CLIENT INFO; ACL LOG 100
    INFO commandstats
""".strip().replace("\n", ";").split(";")
SETTINGS = f"""
    CONFIG RESETSTAT; CONFIG GET hz; config get HZ; CONFIG SET hz 20; CONFIG GET hz; CONFIG GET h?; CONFIG GET none
    CONFIG GET ''; CONFIG GET é; CONFIG GET {"x" * 5000}; CONFIG SET maxmemory 1gb; CONFIG GET MaxMemory; HELLO 3
    CONFIG GET maxmemory; CONFIG GET requirepass; CONFIG SET hash-max-listpack-value 9
    CONFIG GET hash-max-ziplist-value; MULTI; CONFIG GET hz; EXEC; ACL SETUSER u on nopass +@all -config|get
    AUTH u p; CONFIG GET hz; INFO commandstats
""".strip().replace("\n", ";").split(";")
GREETING = (
    "CONFIG GET maxmemory", "HELLO 2 SETNAME a", "HELLO 2 AUTH u p SETNAME a", "AUTH u p", "HELLO", "CLIENT SETNAME a",
    "CLIENT GETNAME", "CLIENT SETINFO LIB-VER 1", "CLIENT ID", "CLIENT INFO", "ACL WHOAMI", "READONLY",
)  # fmt: skip
VARYING = re.compile(
    rb"\b(id|l?addr|age|idle|usec\w*|qbuf\S*?|\w+-mem|rb.|obl|omem)=[^\s,]*|id\r\n:\d+|:\d{12,}|^[$=]\d+"
    rb"|(age-seconds|client-info)\r\n\$\d+\r\n[\d.e-]*")


def replies_of_both(tmp_path, lines):
    replies = []
    for core in ("cython", "python"):
        with Cell(tmp_path / core, 1, core) as cell, Connection(cell.ports[cell.wait_ready()]) as link:
            link.send(encoded([*lines, "QUIT", "PING"]))
            data = b"".join(iter(lambda: link.socket.recv(1 << 16), b""))
            *each, last = split(data.replace(b"\n>3\r\n", b"\n*4\r\n+push\r\n"))
            assert last == b"+OK\r\n"
            replies.append([(line, VARYING.sub(b":", reply)) for line, reply in zip(lines, each, strict=True)])
    assert replies[0] == replies[1]
    return [reply for _, reply in replies[0]]


def test_both_edges(tmp_path):
    replies = replies_of_both(tmp_path, LINES)
    assert [reply[:7] for reply in replies[-5:-1]] == [b"-NOPERM"] * 4
    for counted in (b"ping:calls=3,:,:,rejected_calls=0", b"wait:calls=2,:,:,rejected_calls=1,failed_calls=1"):
        assert b"cmdstat_" + counted in replies[-1]


def test_logins_and_rights_follow_each_change_of_the_users(tmp_path):
    lines, _, beginnings = zip(*(line.partition(" -> ") for line in LOGINS), strict=True)
    replies = replies_of_both(tmp_path, lines)
    for line, beginning, reply in zip(lines, beginnings, replies, strict=True):
        assert reply.startswith(beginning.encode()) and (beginning or reply[:1] != b"-"), line
    logged = re.findall(rb"count\r\n:(\d+)\r\n\$6\r\nreason\r\n\$4\r\nauth", replies[-2])
    assert sum(map(int, logged)) == beginnings.count("-WRONGPASS")


def test_a_setting_is_shown_as_it_is_now(tmp_path):
    replies = replies_of_both(tmp_path, SETTINGS)
    assert replies[4].endswith(b"\r\n20\r\n") and replies[-2].startswith(b"-NOPERM")


def test_only_these_calls_of_one_connection_share_a_turn(tmp_path):
    with Cell(tmp_path, 1) as cell, Connection(cell.ports[cell.wait_ready()]) as link:

        def rounds_after(lines):
            link.send(encoded(lines))
            link.send(encoded(["ECHO last"]))
            assert not any(reply.startswith(b"-") for reply in iter(link.reply, b"last"))
            with urlopen(f"http://{HOST}:{cell.admin_ports[1]}/profile") as page:
                return int(re.search(rb'"rounds": ?(\d+)', page.read())[1])

        rounds = rounds_after(["ACL SETUSER u on >p +@connection +acl|whoami"])
        for line in (*GREETING, "CLIENT NO-EVICT ON"):
            before, rounds = rounds, rounds_after([line] * 200)
            assert (rounds - before < 200) == (line in GREETING), line


def test_role_follows_the_master_and_the_members(tmp_path):
    with Cell(tmp_path) as cell:

        def role(id):
            with cell.client(id) as client:
                usual, from_python = client.role(), client.pipeline().role().execute()[0]
                return usual if usual == from_python else None

        def has_roles():
            master = cell.master()
            others = [id for id in cell.running() if id != master]
            own = role(master) or [None, None, ()]
            is_listed = {int(port) for _, port, _ in own[2]} == {cell.ports[id] for id in others if id <= 3}  # voters
            expected = [b"slave", HOST.encode(), cell.ports[master], b"connected", own[1]]
            return is_listed and all(role(id) == expected for id in others)

        wait_until(has_roles, "the roles")
        cell.kill(first := cell.master())
        wait_until(has_roles, "the roles after a failover")
        cell.start(first)
        cell.join()
        wait_until(has_roles, "the roles with a learner")
