"""The greetings of the Python client pass through a proxy."""

from tests.kit.proxies import Connection

from fastpaxos_live.client import Client
from fastpaxos_live.testing import HOST, WAIT_S


def test_a_subscriber_gets_messages(alone, proxy):
    with Client(f"{HOST}:{proxy.port}", retry_timeout=0) as client, client.pubsub() as subscriber:
        subscriber.subscribe("c")
        assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
        alone.client(1).publish("c", "m")
        assert subscriber.get_message(timeout=WAIT_S)["data"] == b"m"


def test_a_hello_without_a_version_changes_nothing(proxy):
    with Connection(proxy.port) as connection:
        connection.ask(b"HELLO", b"3")
        assert connection.ask(b"HELLO", b"FPL")[:1] == b"$" and connection.ask(b"HELLO", b"FPL", b"EXEC")[:1] == b":"
        assert connection.ask(b"GET", b"none") == b"_\r\n"


def test_the_probe_of_a_subscriber_gets_an_error(alone):
    """A proxy of 0.8.0 closes a client whose HELLO succeeds without a version."""
    with Connection(alone.ports[1]) as connection:
        reply = connection.ask(b"HELLO", b"FPL", b"DATA")
    assert reply.startswith(b"-ERR") and b"witness" not in reply
