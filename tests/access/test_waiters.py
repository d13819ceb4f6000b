"""The rights of a client that waits in a blocking command."""

import pytest
from tests.access.guarded import Guarded


@pytest.mark.parametrize("where", ["master", "follower"])
def test_a_waiter_that_loses_its_right_takes_nothing(core: str, where: str) -> None:
    cell = Guarded(core)
    admin, id = cell.connect(cell.serving, "ACL SETUSER u on >pw +blpop ~a ~b"), cell.place(where)
    cell.settle()
    losing, keeping = cell.connect(id, "AUTH u pw"), cell.connect(id, "AUTH u pw")
    losing.send("BLPOP a 0")
    keeping.send("BLPOP b 0")
    cell.until(lambda: len(cell[id].blocked()) == 2)
    admin.must("ACL SETUSER u resetkeys ~b")
    assert losing.reply().startswith(b"-NOPERM")
    assert admin.ask("RPUSH a x") == admin.ask("RPUSH b y") == b":1\r\n"
    assert keeping.reply().endswith(b"y\r\n")
    assert admin.ask("LLEN a") == b":1\r\n"
