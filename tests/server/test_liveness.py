"""When a connection to a peer counts as dead, by real sockets."""

import socket
import time

import pytest

from fastpaxos_live.server.peers.liveness import Liveness
from fastpaxos_live.testing import HOST, wait_until

PATIENCE_S = 0.15


@pytest.fixture
def ends():
    with socket.create_server((HOST, 0)) as server, socket.create_connection(server.getsockname()) as own:
        with server.accept()[0] as peer:
            yield own, peer


def is_ever_unanswered(own, each_poll):
    liveness, until, verdicts = Liveness(own.fileno(), PATIENCE_S), time.monotonic() + 3 * PATIENCE_S, []

    def poll():
        each_poll()
        verdicts.append(liveness.is_unanswered(time.monotonic()))
        return verdicts[-1] or time.monotonic() > until

    wait_until(poll, "the end of the observation")
    return verdicts[-1]


def test_requests_without_answers_are_noticed(ends):
    own, _ = ends
    assert is_ever_unanswered(own, lambda: own.send(b"?"))


def test_a_last_word_needs_no_answer(ends):
    own, _ = ends
    wait_until(lambda: Liveness(own.fileno(), 0).silent_s() > 0.02, "a tick of the kernel")
    own.send(b"!")
    assert not is_ever_unanswered(own, lambda: None)


def test_bytes_that_wait_to_be_read_are_an_answer(ends):
    own, peer = ends
    peer.send(b"!")
    assert not is_ever_unanswered(own, lambda: own.send(b"?"))
