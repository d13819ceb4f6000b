"""A transfer keeps its snapshot, but not forever."""

from fastpaxos_live.server.pins import GROWN, GROWN_BYTES, PIN_S, Pins


def test_a_pin_ends_after_the_last_request() -> None:
    pins = Pins()
    pins.renew(0, 0, 7, 100)
    pins.renew(0, 0, 8, 100)
    pins.renew(10, 0, 7, 100)
    assert [pins.held(PIN_S + later, 0) for later in (-1, 9, 10)] == [{7, 8}, {7}, set()]


def test_a_pin_lasts_while_its_replica_catches_up_from_the_log() -> None:
    pins = Pins()
    pins.renew(0, 0, 7, 100)
    pins.extend(PIN_S - 1)
    assert pins.held(2 * PIN_S - 2, 0) == {7}
    assert pins.held(2 * PIN_S - 2, GROWN_BYTES + GROWN * 100) == set()
    pins.extend(2 * PIN_S)
    assert pins.held(2 * PIN_S, 0) == set()


def test_a_slow_receiver_does_not_keep_the_log_from_ending() -> None:
    pins, limit = Pins(), 5 + GROWN_BYTES + GROWN * 100
    for now_s, (position, held) in enumerate([(5, {7}), (limit - 1, {7}), (limit, set()), (limit + 1, set())]):
        pins.renew(now_s, position, 7, 100)
        assert pins.held(now_s, position) == held
