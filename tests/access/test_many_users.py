"""A change of the table of users reads and writes only the users that it names."""

from random import Random

import pytest
from tests.access.guarded import OK, Guarded
from tests.kit.steps import Steps

from fastpaxos_live.codec.users import Users, request_of, rule_places
from fastpaxos_live.service.users.book import Book
from fastpaxos_live.spec import rights

RULES = (
    "on", "on", "off", "nopass", ">a", ">b", "resetpass", "reset", "+@all allkeys allchannels", "-get", "+@read",
    "resetkeys ~k* %R~other", "resetchannels &news", "(+set ~a)", "clearselectors",
)  # fmt: skip
KIB_STEPS = 40  # for each KiB of a table, which travels in arguments of that size


def crowded(count: int) -> bytes:
    """Return a table with that many users, and an administrator."""
    book = Book()
    book.change(b"admin", b"on >pw +@all ~*".split(), b"")
    for number in range(count):
        book.change(b"u%d" % number, (b"on >pw +@read +set ~app%d:* &news" % number).split(), b"")
    return book.table(1)


def cell_with(table: bytes) -> Guarded:
    cell = Guarded("cython")
    own = cell.connect(cell.serving)
    cell[own.id].set_login(own.conn, rights.LOGIN_ANONYMOUS, True)
    cell[own.id].feed_client(own.conn, request_of(table, 0, 0))
    own.reply()
    cell.settle()
    return cell


def steps_of(line: str, where: str, table: bytes) -> int:
    """Return the steps of Python at all replicas for a change, and for a login after it."""
    cell = cell_with(table)
    admin = cell.connect(cell.place(where), "AUTH admin pw", "ACL SETUSER u1 +ping")
    cell.settle()
    with Steps() as steps:
        assert admin.ask(line) in (OK, b":1\r\n")
        cell.settle()
        admin.must("AUTH u2 pw")
    return steps.count


@pytest.mark.long(but=3)
@pytest.mark.parametrize("where", ["master", "follower"])
@pytest.mark.parametrize(
    "line", ["ACL SETUSER u0 >new ~more", "ACL SETUSER new on >pw +get", "ACL DELUSER u0", "CONFIG SET timeout 9"]
)
def test_a_change_costs_python_no_step_for_another_user(line: str, where: str) -> None:
    few, many = crowded(20), crowded(1000)
    assert steps_of(line, where, many) < 1.1 * steps_of(line, where, few) + KIB_STEPS * len(many) / 1024


def test_acl_list_describes_only_changed_users_again() -> None:
    cell = cell_with(crowded(500))
    admin = cell.connect(cell.serving)
    expected = admin.ask("ACL LIST").replace(b"~app7:* ", b"~new7:* ")
    admin.must("ACL SETUSER u7 resetkeys ~new7:*")
    with Steps() as steps:
        admin.send("ACL LIST")
        cell.step()
    assert admin.reply() == expected and 500 < steps.count < 100 * 500


def test_each_login_keeps_its_rights_while_others_change(fresh_seed: int) -> None:
    random, users, logins = Random(fresh_seed), Users(b"", rights.LOGIN_ANONYMOUS), set()
    names = [b"default", *(b"u%d" % number for number in range(8))]
    for revision in range(1, 300):
        book = Book(users)
        for name in random.choices(names, k=random.randrange(4)):
            if name != b"default" and random.random() < 0.2:
                book.remove(name)
            else:
                book.change(name, " ".join(random.choices(RULES, k=3)).encode().split(), b"")
        users = Users(book.table(revision), users.configured)
        book, valid, rules = Book(users), {}, 0
        for name in book.names():
            grant = book[name].grant()
            grant = grant._replace(rules=((rights.RULE_NAME, 0, name), *grant.rules)[grant.is_free :])
            valid |= dict.fromkeys(book[name].logins(), grant)
            rules += len(grant.rules) * bool(book[name].logins())
            assert users.grant_of_user(grant.user) == (grant if book[name].logins() else None)
        logins |= valid.keys()
        assert {login: grant for login in logins if (grant := users.grant_of(login))} == valid
        assert len(rule_places(users.table)) == 4 * (rules + 1)  # none is left over


def test_a_change_adds_the_names_that_an_old_table_lacks() -> None:
    book = Book(named := Users(crowded(2), 0))
    grants = [(book[name].grant(), book[name].logins()) for name in book.names()]
    old = Users(Users(b"", 0).changed(1, (), grants, named.rest), 0)
    assert old.table != named.table == Book(old).table(1)


def test_both_cores_find_the_same_rules_in_a_damaged_table(fresh_seed: int) -> None:
    random, table, compiled = Random(fresh_seed), crowded(3), Guarded("cython")[1].rule_places
    for size in range(len(table) + 1):
        flipped = bytearray(table)
        flipped[size - 1] ^= 1 << random.randrange(8)
        for damaged in table[:size], bytes(flipped):
            assert compiled(damaged) == rule_places(damaged)
