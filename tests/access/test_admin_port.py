"""The admin port's rights in states that real processes have only for a moment, or with unusual users."""

import pytest
from tests.access.guarded import Guarded
from tests.server.test_admin import Served, run
from tests.server.test_commands import status_of

from fastpaxos_live.disk.snapshots import snapshot_name
from fastpaxos_live.server.admin.rights import refusal

OF_A_PROXY = [b"Basic YWxpY2U6cHJveHk=", b"Bearer token"]  # the first is alice:proxy


def test_no_snapshot_is_sent_that_is_newer_than_the_users_which_allowed_it() -> None:
    # A replica that has fetched a snapshot knows the users in it only after its restart.
    async def test(served: Served) -> None:
        served.replica.now = status_of(instance_applied=8)
        served.disk.create(snapshot_name(9)).pwrite(b"after a revocation", 0)
        assert (await served.send(b"GET /snapshot HTTP/1.1\r\n\r\n")).startswith(b"HTTP/1.1 404 ")
        served.disk.create(snapshot_name(8)).pwrite(b"before", 0)
        assert (await served.send(b"GET /snapshot HTTP/1.1\r\n\r\n")).endswith(b"before")

    run(test)


@pytest.mark.parametrize("password", [None, b"pw"])
def test_a_header_that_was_meant_for_a_proxy_counts_as_none(password: bytes | None) -> None:
    cell = Guarded("python", password)
    gate = cell.services[cell.serving].access.gate
    for path in ("/status", "/snapshot"):
        refusals = {refusal(gate, path, header) for header in (None, *OF_A_PROXY)}
        assert [each and each[0] for each in refusals] == [401 if password else None]


def test_a_browser_is_asked_for_a_user_if_the_default_user_lacks_the_right() -> None:
    cell = Guarded("python")
    cell.connect(cell.serving, "ACL SETUSER alice on >proxy +get", "ACL SETUSER default -@all +ping")
    gate = cell.services[cell.serving].access.gate
    for path in ("/page", "/snapshot"):
        assert [(refusal(gate, path, header) or (200,))[0] for header in (None, *OF_A_PROXY)] == [401, 403, 401]


@pytest.mark.parametrize(
    ("rules", "path", "cure"),
    [
        ("~* &* +@all -sync -psync", "/snapshot", "+acl|list"),
        ("~* +@all -sync -psync", "/undo", "&* +acl|list"),
        ("~app:* +dump", "/snapshot", "%R~* +acl|list"),
        ("+get", "/status", "+info"),
    ],
)
def test_a_refusal_names_the_user_and_the_rules_that_cure_it(rules: str, path: str, cure: str) -> None:
    cell = Guarded("python")
    admin = cell.connect(cell.serving, f"ACL SETUSER alice on >proxy {rules}")
    gate = cell.services[cell.serving].access.gate
    status, text = refusal(gate, path, OF_A_PROXY[0])
    assert status == 403 and text.endswith(f"`ACL SETUSER alice {cure}`\n") and len(text) < 200
    admin.must(text.split("`")[1])
    assert refusal(gate, path, OF_A_PROXY[0]) is None
