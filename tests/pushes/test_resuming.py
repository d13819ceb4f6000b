"""FPL.PROXY RESUME gives a user only messages that it could have heard at their time."""

import pytest
from tests.pushes.talking import Talking
from tests.pushes.test_pushes import cell as cell
from tests.pushes.test_pushes import message

from fastpaxos_live.host.pushes import history
from fastpaxos_live.spec.errors import ERR_MESSAGES_BEHIND
from fastpaxos_live.testing import request

USER = "ACL SETUSER u on >pw resetchannels +@pubsub +@connection"


def position_after(cell: Talking, rules: str) -> bytes:
    """Have all replicas keep messages, make the user, and return the position then."""
    for name in "master", "follower", "other":
        cell.ask(name, "FPL.PROXY MASTER")
    cell.ask("at master", f"{USER} {rules}; PUBLISH any first")
    return cell.ask("at other", "FPL.PROXY RESUME").partition(b"$24\r\n")[2][:24]


def resumed(cell: Talking, id: int, position: bytes, subscription: str, password: str = "pw") -> bytes:
    cell.open("new", id)
    cell.ask("new", f"AUTH u {password}")
    cell[id].feed_client(cell.places["new"][1], request(b"FPL.PROXY", b"RESUME", position))
    return cell.ask("new", subscription) + cell.ask("new", "FPL.PROXY RESUME")


@pytest.mark.parametrize(
    ("before", "meanwhile", "subscription"),
    [
        ("", "on", "SUBSCRIBE c"),
        ("&c", "on", "PSUBSCRIBE c*"),
        ("&c", "resetchannels", "SUBSCRIBE c"),
        ("&c", "off", "SUBSCRIBE c"),
        ("", "on", "SSUBSCRIBE c"),
        ("allchannels", "-@all +publish", "SUBSCRIBE c"),
        ("&c", "-subscribe", "SUBSCRIBE c"),
        ("&c*", "-psubscribe", "PSUBSCRIBE c*"),
        ("&c", "-ssubscribe", "SSUBSCRIBE c"),
        ("", "'(+publish &c)'", "SUBSCRIBE c"),
    ],
)
def test_a_later_right_gives_no_earlier_message(cell: Talking, before: str, meanwhile: str, subscription: str) -> None:
    position = position_after(cell, before)
    later = "ACL SETUSER u on resetchannels &c &c* +@pubsub"
    for text in f"ACL SETUSER u {meanwhile}", "PUBLISH c secret; SPUBLISH c secret", later:
        cell.ask("at master", text)
    for id in cell.serving, cell.follower:
        heard = resumed(cell, id, position, subscription)
        assert b"secret" not in heard and b"-NOMESSAGES" in heard


@pytest.mark.parametrize("change", ["other on", "u &more", "u resetpass >new", "u allchannels", "u -psubscribe"])
def test_a_right_that_has_lasted_gives_all(cell: Talking, change: str) -> None:
    position = position_after(cell, "&c")
    for text in "PUBLISH c 1", f"ACL SETUSER {change}", "PUBLISH c 2":
        cell.ask("at master", text)
    for id in cell.serving, cell.follower:
        heard = resumed(cell, id, position, "SUBSCRIBE c", "new" if "new" in change else "pw")
        assert message(b"c", b"1") + message(b"c", b"2") in heard and heard.endswith(b"+OK\r\n")


def test_the_right_of_a_selector_gives_all(cell: Talking) -> None:
    position = position_after(cell, "'(+subscribe &c)'")
    cell.ask("at master", "PUBLISH c 1")
    assert message(b"c", b"1") in resumed(cell, cell.follower, position, "SUBSCRIBE c")


def test_a_right_from_after_the_position_gives_the_later_messages(cell: Talking) -> None:
    position = position_after(cell, "")
    for text in "ACL SETUSER u &c", "PUBLISH c later":
        cell.ask("at master", text)
    assert message(b"c", b"later") in resumed(cell, cell.follower, position, "SUBSCRIBE c")


def test_the_channels_of_a_sentinel_give_no_published_message(cell: Talking) -> None:
    position = position_after(cell, "+sentinel")
    cell.ask("at master", "PUBLISH +switch-master secret")
    heard = resumed(cell, cell.follower, position, "SUBSCRIBE +switch-master")
    assert b"secret" not in heard and heard.endswith(b"+OK\r\n") and b"-NOPERM" not in heard


def test_a_subscriber_that_leaves_a_silent_master_counts_once_and_its_neighbour_stays_counted(cell: Talking) -> None:
    position, old = position_after(cell, "&c"), cell.serving
    for name in "master", "at master":
        cell.ask(name, "SUBSCRIBE c")
    cell.down.add(old)
    new = cell.master()
    assert b"NOMESSAGES" not in resumed(cell, new, position, "SUBSCRIBE c")
    assert cell.ask("at follower", "PUBLISH c m") == b":2\r\n"
    cell.down.clear()  # it still has both
    cell.until(lambda: cell.hub(new).audience.totals[0] == {b"c": 3})


def test_a_replica_says_if_it_may_still_reach_a_position(cell: Talking) -> None:
    position = position_after(cell, "&c")
    for epoch, is_behind in (b"\xff" * 8, True), (bytes(8), False):
        cell.open("new", cell.follower)
        cell[cell.follower].feed_client(cell.places["new"][1], request(b"FPL.PROXY", b"RESUME", epoch + position[8:]))
        reply = cell.ask("new", "PING")
        assert reply.startswith(b"-NOMESSAGES") and reply.startswith(ERR_MESSAGES_BEHIND[:-2]) == is_behind


def test_all_replicas_keep_messages_until_a_while_after_the_last_parcels(
    cell: Talking, monkeypatch: pytest.MonkeyPatch
) -> None:
    def keeping() -> set[bool]:
        cell.idle()
        return {bool(cell.hub(id).history.keepers) for id in cell.ids}

    monkeypatch.setattr(history, "LINGER_S", 1.0)
    assert keeping() == {False}
    for _ in range(2):
        cell.ask("at other", "FPL.PROXY RESUME")
        assert keeping() == {True}
        cell.ask("at other", "RESET")
        assert keeping() == {True}
        cell.idle(100)
        assert keeping() == {False}
