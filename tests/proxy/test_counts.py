"""The subscribers of a proxy, when the master hangs."""

from fastpaxos_live.testing import WAIT_S, Cell, connect, wait_until


def subscriber_at(port):
    subscriber = connect(port).pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
    return subscriber


def test_a_subscriber_counts_once_after_the_master_hangs(tmp_path):
    with Cell(tmp_path) as cell:
        old, client = cell.master(), connect(port := cell.start_proxy())
        others, subscriber = [cell.client(i) for i in cell.ids if i != old], subscriber_at(port)
        wait_until(lambda: all(other.pubsub_numsub("news") == [(b"news", 1)] for other in others), "the reports")
        cell.pause(old)
        client.publish("news", "moved")
        assert subscriber.get_message(timeout=WAIT_S)["data"] == b"moved"
        assert client.pubsub_numsub("news") == [(b"news", 1)]
