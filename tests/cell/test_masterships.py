"""No load and no number of keys ends a mastership or delays its heartbeats; `make masterships` runs the long form."""

import socket
import threading
import time
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.cell.masterships import Frames, Heard, Phase, Run, Sizes, ask_again_and_again

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.config.cell import Lease
from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT
from fastpaxos_live.testing import HOST, LONG_LEASE, wait_until


@pytest.mark.long
@pytest.mark.timed
def test_the_master_stays_under_load(tmp_path: Path) -> None:
    sizes = Sizes(clients=10, mget_mib=4, seconds=2.0, due=20_000, flushed=30_000)
    run = Run(tmp_path, sizes, lease=LONG_LEASE).run()
    assert run.wrong() == []
    if unclear := run.unclear():  # other processes had the machine for a fifth of a phase: there is no verdict
        pytest.skip("; ".join(unclear))
    assert all(phase.gap_s > 0 for phase in run.phases)
    assert len(run.heard.beats) == 2 and all(len(beats) > 100 for beats in run.heard.beats.values())


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.parametrize("in_phase", [True, False])
def test_a_pause_of_the_master_is_seen(tmp_path: Path, in_phase: bool) -> None:
    run = Run(tmp_path, Sizes(), lease=LONG_LEASE)

    def pause() -> None:
        with run.phase("paused") if in_phase else nullcontext():
            run.cell.pause(run.master)
            time.sleep(1.5 * run.heard.most_s)  # well beyond the longest gap allowed, and within the lease
            run.cell.resume(run.master)

    run.parts = [pause]
    said = run.run().wrong()
    assert [line.partition(":")[0] for line in said] == ["paused"] * in_phase + ["from begin to end"]
    assert all("without a heartbeat" in line for line in said)


@pytest.mark.long
@pytest.mark.timed
def test_a_mastership_that_follows_another_at_the_same_replica_is_seen(tmp_path: Path) -> None:
    run = Run(tmp_path, Sizes(), lease={"replica_ms": 1000, "master_ms": 900})

    def pause() -> None:
        followers = [i for i in run.cell.ids if i != run.master]
        with run.phase("paused"):
            for i in followers:
                run.cell.pause(i)
            wait_until(lambda: not run.cell.info(run.master)["serving"], "the mastership to end")
            for i in followers:
                run.cell.resume(i)

    run.parts = [pause]
    said = run.run().wrong()
    assert [line for line in said if line.startswith("epoch ")], said


def test_heartbeats_are_found_in_any_pieces() -> None:
    beat, accept = (frame_encode(7, kind, 2, 1, payload=data) for kind, data in ((HEARTBEAT, b""), (ACCEPT, b"x" * 99)))
    data = accept + beat + accept + accept + beat + beat[:50]
    for size in (1, 7, 64, 163, 1000):
        noted: list[tuple[float, int]] = []
        frames = Frames(noted)
        for at in range(0, len(data), size):
            frames.feed(data[at : at + size])
        assert [sender for _, sender in noted] == [2, 2]


BEAT_S, MOST_S = Lease().heartbeat_ms / 1000, Lease().election_timeout_ms / 2000
BEATS = [1.0, 1.1, 1.2, 1.3, 1.6, 1.7, 1.8, 1.9, 2.0]  # 0.3 s without one


def judged(stalls: list[tuple[float, float]], beats: list[float] = BEATS) -> Phase:
    phase = Phase("any", beats[0], beats[-1])
    Heard({2: [(at, 1) for at in beats]}, stalls).judge(phase)
    return phase


def test_stalls_of_the_machine_are_excused() -> None:
    phase = judged([(1.25, 1.4)])
    assert (phase.gap_s, phase.seen_s, phase.own_s) == pytest.approx((0.3, 0.1, 0.2))
    assert phase.stalled_s == pytest.approx(0.15)
    phase = judged([(0.9, 1.05), (1.95, 3.0)])  # stalls outside the phase do not count
    assert (phase.seen_s, phase.own_s, phase.stalled_s) == pytest.approx((0.0, 0.3, 0.1))


def test_the_longest_unexcused_gap_need_not_be_the_longest_gap() -> None:
    times = {2: [1.0, 1.4, 1.5, 1.6, 1.7, 1.8], 3: [1.0, 1.1, 1.2, 1.3, 1.4, 1.7, 1.8]}
    heard = Heard({i: [(at, 1) for at in mine] for i, mine in times.items()}, stalls=[(1.1, 1.3)])
    phase = Phase("any", 1.0, 1.8)
    heard.judge(phase)
    assert (phase.gap_s, phase.seen_s, phase.own_s) == pytest.approx((0.4, 0.2, 0.3))


def test_a_witness_that_only_sleeps_long_excuses_nothing() -> None:
    """It wakes every 6 ms, or every 40: the machine ran, and a heartbeat would have found its time."""
    for nap in (0.006, 0.8 * BEAT_S):
        stalls = [(1.0 + n * nap, 1.0 + (n + 1) * nap - 0.001) for n in range(int(1.45 / nap))]
        phase = judged(stalls, [1.0, 2.45])
        assert (phase.seen_s, phase.own_s, phase.stalled_s) == pytest.approx((0.0, 1.45, 0.0))


def test_at_most_half_of_the_election_timeout_is_excused() -> None:
    phase = judged([(1.0, 1.7)], [1.0, 1.8, 9.0])
    assert (phase.gap_s, phase.own_s) == pytest.approx((7.2, 7.2))
    phase = judged([(1.0, 1.7)], [1.0, 1.8])
    assert (phase.gap_s, phase.seen_s, phase.own_s) == pytest.approx((0.8, 0.7, 0.8 - MOST_S))


@pytest.mark.parametrize(("stalled_s", "told"), [(0.15, True), (0.25, False)])
def test_a_phase_with_a_stalled_machine_has_no_verdict(tmp_path: Path, stalled_s: float, told: bool) -> None:
    run = Run(tmp_path, Sizes())
    run.phases = [judged([(1.2, 1.2 + stalled_s)])]
    assert (run.unclear() == []) == told
    assert all(line.startswith("any: can't tell") for line in run.unclear())


def test_masters_are_listed_in_order() -> None:
    heard = Heard({2: [(1.0, 1), (1.5, 1)], 3: [(1.0, 1)]})
    assert heard.masters() == [1]
    heard.beats[2].append((4.0, 3))
    assert heard.masters() == [1, 3]


def test_each_client_has_to_get_a_reply(monkeypatch: pytest.MonkeyPatch) -> None:
    requests: list[bytes] = []  # the clock counts them: the second one shows that the first reply has arrived
    monkeypatch.setattr("tests.cell.masterships.time", SimpleNamespace(monotonic=lambda: len(requests)))
    with socket.create_server((HOST, 0)) as server:
        port = server.getsockname()[1]

        def serve() -> None:
            first, _ = server.accept()
            second, _ = server.accept()  # receives nothing
            with first, second, suppress(ConnectionError):
                while data := first.recv(100):
                    requests.append(data)
                    first.sendall(b"*0\r\n")

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        with pytest.raises(AssertionError, match="1 of 2 clients got no reply"):
            ask_again_and_again(port, 2, b"asked", 4, 2)
        thread.join()
