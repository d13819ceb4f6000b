"""The bounds of the sockets that wait for their clients' end."""

from fastpaxos_live.host.lingering import CLOSES_MAX, LINGER_S, SPARE_SOCKETS, Lingering


class Socket:
    def __init__(self):
        self.calls, self.has_ended = [], False

    def shut(self):
        self.calls.append("shut")

    def discard(self):
        self.calls.append("discard")
        return self.has_ended

    def close(self):
        self.calls.append("close")


class Replica:
    def __init__(self, count):
        self.now, self.vacancies = 0.0, count
        self.lingering = Lingering(lambda: self.now, lambda: self.vacancies)
        self.sockets = [Socket() for _ in range(count)]
        for sock in self.sockets:
            self.lingering.add(sock)


def test_a_socket_is_closed_after_its_client():
    replica = Replica(1)
    [sock] = replica.sockets
    replica.lingering.on_input(sock)
    sock.has_ended = True
    replica.lingering.on_input(sock)
    assert sock.calls == ["shut", "discard", "discard", "close"] and not replica.lingering


def test_input_does_not_extend_the_time_and_many_are_closed_in_steps():
    replica = Replica(CLOSES_MAX + 1)
    replica.now = LINGER_S - 0.1
    replica.lingering.on_input(replica.sockets[0])
    replica.lingering.trim()
    assert len(replica.lingering) == CLOSES_MAX + 1
    replica.now = replica.lingering.due_at()
    replica.lingering.trim()
    assert replica.now == LINGER_S and len(replica.lingering) == 1


def test_the_oldest_give_their_places_to_new_clients():
    replica = Replica(100)
    replica.vacancies = -5  # the limit was lowered
    replica.lingering.trim()
    assert [sock.calls[-1] for sock in replica.sockets] == ["close"] * (100 - SPARE_SOCKETS) + ["shut"] * SPARE_SOCKETS
