"""Users as replicated state, and the moments at which rights are checked."""


import pytest
from structlog.testing import capture_logs
from tests.access.guarded import OK, Guarded
from tests.kit.hand import config

from fastpaxos_live.codec.users import request_of
from fastpaxos_live.cores import load_core
from fastpaxos_live.service.users.book import Book
from fastpaxos_live.service.users.table import WAITING_MAX
from fastpaxos_live.spec import rights
from fastpaxos_live.spec.formats import SNAPSHOT_MORE
from fastpaxos_live.testing import request

NO_AUTH = b"-NOAUTH Authentication required.\r\n"
NULL = b"$-1\r\n"


def test_users_outlast_the_master_and_flushall_and_no_password_leaves_a_replica(core: str) -> None:
    cell = Guarded(core, b"top-secret")
    cell.connect(cell.place("follower"), "AUTH top-secret", "ACL SETUSER u on >plain-text +get ~k", "FLUSHALL")
    cell.fail_over()
    for where in ("master", "follower"):
        client = cell.connect(cell.place(where), "AUTH u plain-text")
        assert client.ask("GET k") == NULL and client.ask("SET k v").startswith(b"-NOPERM")
    wire = b"".join(data for *_, data in cell.frames)
    assert b"GET" in wire and b"plain-text" not in wire and b"top-secret" not in wire
    assert cell[cell.serving].status()["keys"] == 0


def test_a_snapshot_has_the_users(core: str) -> None:
    cell = Guarded(core)
    cell.connect(cell.serving, "ACL SETUSER default >pw")
    source, copy = cell[cell.serving], load_core(core).Replica(config(1, cell_id=9))
    handle = source.begin_snapshot()
    copy.load_snapshot(handle.instance, handle.time_ms, handle.epoch, handle.opened)
    state = SNAPSHOT_MORE
    while state == SNAPSHOT_MORE:
        state, section, database, count, data = source.step_snapshot()
        assert not data or copy.feed_snapshot(section, 3 if count else 1, database, count, data)
    copy.start(1, 1)
    copy.open_client(1)
    copy.feed_client(1, b"PING\r\n")
    assert copy.users() == source.users() != b"" and copy.drain_client(1) == NO_AUTH


def test_changes_at_all_replicas_at_once_are_all_kept(core: str) -> None:
    cell = Guarded(core)
    clients = [cell.connect(id) for id in cell.ids for _ in range(3)]
    for number, client in enumerate(clients):
        client.send(f"ACL SETUSER u ~{number}")
    assert [client.reply() for client in clients] == [OK] * 9
    assert clients[0].ask("ACL GETUSER u").count(b"~") == 9


def test_a_new_password_works_at_once_at_a_follower(core: str) -> None:
    cell = Guarded(core)
    cell.connect(cell.serving, "ACL SETUSER u on >pw")
    assert not cell[cell.place("follower")].users()
    cell.connect(cell.place("follower"), "AUTH u pw")


def test_the_first_password_ends_the_anonymous_connections_except_that_which_set_it(core: str, where: str) -> None:
    cell = Guarded(core)
    others = [cell.connect(id, "SET k v") for id in cell.ids]
    admin = cell.connect(cell.place(where), "ACL SETUSER default >pw")
    cell.until(lambda: all(other.is_closed() for other in others))
    admin.must("SET k w")


@pytest.mark.parametrize("user", ["default", "u"])
@pytest.mark.parametrize(("first", "then"), [("nopass", ">pw"), (">pw", "nopass")])
def test_a_connection_stays_while_its_password_fits(core: str, user: str, first: str, then: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving, f"ACL SETUSER {user} on +@all ~* &* {first}")
    clients = [cell.connect(id, f"AUTH {user} pw", "SET k v") for id in cell.ids]
    subscriber, lagging = cell.connect(cell.serving, f"AUTH {user} pw"), cell.place("follower")
    subscriber.ask("SUBSCRIBE c")
    cell.stuck.add((cell.serving, lagging, 0))
    admin.must(f"ACL SETUSER {user} {then}")
    clients.append(cell.connect(lagging, f"AUTH {user} pw"))
    assert [client.ask("GET k") for client in clients] == [b"$1\r\nv\r\n"] * 4
    assert cell[lagging].users() != cell[cell.serving].users()
    cell.stuck.clear()
    cell.settle()
    for client in clients:
        client.must("SET k w", "CLIENT SETNAME still")
    cell.services[cell.serving].pubsub.close_revoked()
    assert clients[0].ask("PUBLISH c m") == b":1\r\n" and not subscriber.is_closed()
    admin.must(f"ACL SETUSER {user} resetpass >other")
    cell.until(lambda: all(client.is_closed() for client in (*clients, subscriber)))


def test_a_password_that_nopass_took_ends_if_it_is_not_the_new_one(core: str, where: str) -> None:
    cell = Guarded(core)
    wrong, reset = (cell.connect(cell.place(where), f"AUTH default {password}") for password in ("guess", "pw"))
    reset.ask("RESET")
    cell.connect(cell.serving, "ACL SETUSER default >pw")
    assert wrong.ask("GET k") in (NO_AUTH, b"")
    cell.until(lambda: wrong.is_closed() and reset.is_closed())


def test_a_name_that_is_used_again_is_another_user(core: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving, "ACL SETUSER u on nopass +@all ~*")
    old = cell.connect(cell.place("follower"), "AUTH u x")
    cell.stuck.add((cell.serving, old.id, 0))
    admin.ask("ACL DELUSER u")
    admin.must("ACL SETUSER u on nopass +@all ~*")
    assert old.ask("GET k") == NO_AUTH


def test_requirepass_counts_until_the_default_user_gets_other_passwords(core: str) -> None:
    cell = Guarded(core, b"top")
    cell.connect(cell.serving, "AUTH top", "ACL SETUSER u", "ACL SETUSER default -flushall")
    stored = Book(cell.services[cell.serving].access.gate.users())[b"default"]
    assert stored.nopass and not stored.hashes  # so a replica that starts with another one demands that
    assert cell.connect(cell.serving).ask("PING") == NO_AUTH
    assert cell.connect(cell.serving, "AUTH top").ask("FLUSHALL").startswith(b"-NOPERM")
    with capture_logs() as logs:
        cell.connect(cell.serving, "AUTH top", "ACL SETUSER default resetpass >new")
    assert any(line["event"].startswith("requirepass has no effect") for line in logs)
    assert cell.connect(cell.serving).ask("AUTH top").startswith(b"-WRONGPASS")


def test_without_a_majority_a_replica_knows_its_users_and_few_changes_wait(core: str) -> None:
    cell = Guarded(core, b"top")
    cell.connect(cell.serving, "AUTH top", "ACL SETUSER u on >pw +info")
    cell.settle()
    alone = cell.place("follower")
    cell.down = set(cell.ids) - {alone}
    cell.until(lambda: not cell[alone].status()["master"])
    assert b"replica_role" in cell.connect(alone, "AUTH u pw").ask("INFO")
    clients = [cell.connect(alone, "AUTH top") for _ in range(WAITING_MAX + 1)]
    for client in clients:
        client.send("ACL DELUSER u")
    assert clients[-1].reply().startswith(b"-TRYAGAIN too many")
    assert clients[0].reply().startswith(b"-CLUSTERDOWN")


@pytest.mark.parametrize("password", [None, b"other"])
def test_a_replica_with_another_password_opens_nothing(core: str, password: bytes | None) -> None:
    cell = Guarded(core, b"top")
    client = cell.connect(cell.place("follower"))
    # The same frames as from a replica with that setting, which has let the client in.
    odd = Guarded(core, password)
    assert odd.serving == cell.serving
    theirs = odd.connect(client.id, "AUTH default other")
    odd.frames.clear()
    theirs.must("SET k v")
    (data,) = [data for sender, _, channel, data in odd.frames if (sender, channel) == (client.id, 1)]
    cell.frames.clear()
    assert cell[cell.serving].feed_peer(client.id, 1, data)
    cell.run(5)
    assert any(NO_AUTH in data for *_, data in cell.frames) and cell[cell.serving].get(b"k") is None


def test_a_request_that_waits_is_checked_again(core: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving, "SET k hidden", "ACL SETUSER u on >pw +@all ~*")
    client = cell.connect(cell.serving, "AUTH u pw")
    cell.hanging |= set(cell.ids)
    admin.send("ACL SETUSER u -keys")
    cell.run(5)
    client.send("SET own 1", "KEYS *")  # KEYS waits for the write, which follows the revocation in the log
    cell.run(5)
    cell.hanging.clear()
    assert (admin.reply(), client.reply()) == (OK, OK)
    assert client.reply().startswith(b"-NOPERM")


def test_a_follower_that_answers_reads_itself_obeys_a_revocation_at_once(core: str) -> None:
    cell = Guarded(core, sub_leases=True)
    admin = cell.connect(cell.serving, "SET k v", "ACL SETUSER u on >pw +get ~k")
    client = cell.connect(cell.place("follower"), "AUTH u pw")
    follower = cell[client.id]
    cell.until(lambda: client.ask("GET k") == b"$1\r\nv\r\n" and follower.status()["follower_reads"])
    admin.send("ACL SETUSER u -get")
    cell.until(lambda: cell[cell.serving].users_revision() == 2)
    assert follower.users_revision() == 1 and follower.status()["sub_lease_us_left"]
    assert client.ask("GET k").startswith(b"-NOPERM")


def test_a_restricted_user_has_only_its_own_sessions(core: str, where: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving, "SET k hidden", *(f"ACL SETUSER {one} on nopass +@all ~{one}" for one in "uv"))
    one, other = (cell.connect(cell.place(where), f"AUTH {name} x") for name in "uv")
    foreign, own = (client.ask("FPL.SESSION OPEN").split()[1].decode() for client in (admin, one))
    assert admin.ask(f"FPL.SESSION {foreign} 1 GETDEL k") == b"$6\r\nhidden\r\n"
    assert one.ask(f"FPL.SESSION {own} 1 INCR u") == b":1\r\n"
    for session in (foreign, own):
        assert other.ask(f"FPL.SESSION {session} 1 INCR v").startswith(b"-NOSESSION")
        assert other.ask(f"FPL.SESSION CLOSE {session}").startswith(b"-NOSESSION")
    assert one.ask(f"FPL.SESSION {own} 1 INCR u") == one.ask(f"FPL.SESSION CLOSE {own}") == b":1\r\n"


def test_no_client_can_send_a_table(core: str, where: str) -> None:
    cell = Guarded(core)
    client = cell.connect(cell.place(where))
    cell[client.id].feed_client(client.conn, request_of(Book().table(1), 0, 0))
    assert client.reply().startswith(b"-ERR unknown command") and not cell[cell.serving].users()


def test_a_damaged_table_gives_nobody_a_right(core: str) -> None:
    book = Book()
    book.change(b"default", [b"resetkeys", b"~k*", b"-get"], b"")
    table = book.table(1)
    for size in (3, 20, 45, 57, 75):
        cell = Guarded(core)
        own = cell.connect(cell.serving)
        cell[own.id].set_login(own.conn, rights.LOGIN_ANONYMOUS, True)
        cell[own.id].feed_client(own.conn, request_of(table[:size], 0, 0))
        assert own.reply() == b"*1\r\n:1\r\n" and cell.connect(own.id).ask("SET k v") == NO_AUTH


def test_the_table_and_the_matching_of_keys_have_bounds(core: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving)
    replies = [admin.ask(f"ACL SETUSER u{number} on nopass ~{'x' * 60_000}") for number in range(5)]
    assert replies[:4] == [OK] * 4 and replies[4].startswith(b"-ERR nothing was done")
    assert admin.ask("ACL DELUSER u0") == b":1\r\n"
    if core == "cython":  # Python takes seconds for as many comparisons
        admin.must(f"ACL SETUSER slow on nopass +get ~*{'a' * 5000}b*")
        assert b"too long" in cell.connect(cell.serving, "AUTH slow x").ask(f"GET {'a' * 20_000}")


def test_a_stranger_has_little_time_and_little_memory(core: str) -> None:
    cell = Guarded(core, b"top")
    idle, busy, deaf, long = (cell.connect(cell.serving) for _ in range(4))
    known = cell.connect(cell.serving, "AUTH top")
    cell[cell.serving].feed_client(deaf.conn, b"PING\r\n" * 10_000)
    cell[cell.serving].feed_client(long.conn, b"*2\r\n$4\r\nECHO\r\n$1000000\r\n")
    assert long.reply() == b"-ERR Protocol error: unauthenticated bulk length\r\n"
    cell.until(deaf.is_closed)
    assert cell[cell.serving].memory()["clients"] < 2 * rights.STRANGER_OUTPUT_BYTES_MAX
    began = cell.now
    while not (idle.is_closed() and busy.is_closed()):
        busy.ask("RESET")
        cell.step(100_000)
        assert cell.now - began < rights.STRANGER_US + 2 * rights.STRANGERS_US
    assert cell.now - began > rights.STRANGER_US // 2
    known.must(f"SET k {'v' * 100_000}")


def test_a_long_request_may_follow_its_auth_at_once(core: str, where: str) -> None:
    cell = Guarded(core, b"top")
    client = cell.connect(cell.place(where))
    cell[client.id].feed_client(client.conn, request(b"AUTH", b"top") + request(b"MSET", *[b"v" * 20_000] * 12))
    assert (client.reply(), client.reply()) == (OK, OK)
