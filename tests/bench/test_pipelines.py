"""A capture keeps the round trips of its traffic, and the generator sends them."""

from collections import Counter
from contextlib import closing
from dataclasses import replace

import pytest
from bench.capture.model import Model
from bench.capture.traffic import Lines, Traffic
from bench.capture.trips import Reads
from bench.load import real, workload_file
from bench.load.driver import Driver, Server
from bench.load.real import Counts
from bench.report import aims, likeness
from bench.runs.grid import Load, Setting
from bench.runs.turns import PERCENTS, Point
from tests.bench.scripted import Script, Scripted
from tests.bench.test_capture import capture as capture
from tests.bench.test_capture import line

MIXED = """\
clients = 4
rate = 100
pipeline = 10
scale_clients = true
[[request]]
command = "SET a 1"
weight = 30
[[request]]
command = "INCR b"
weight = 30
[[request]]
command = "GET c"
pipeline = 1
weight = 40
"""


def traffic_of(*trips, gap_s=4e-6, pause_s=0.002):
    """Return the lines of 40 rounds of these round trips, which eight clients send in turns."""
    lines, now_s = [], 0.0
    for number, commands in enumerate(trips * 40):
        now_s += pause_s
        for command in commands:
            now_s += gap_s
            is_call = command.startswith(" ")
            lines.append(line(*command.split(), at=now_s, client="lua" if is_call else f"h:{number // 4 % 8}"))
    return lines


def model_of(lines, reads=None):
    Lines(traffic := Traffic()).feed("".join(lines).encode())
    traffic.end()
    return Model(traffic, (), Counts(1, 1), reads=reads)


def test_pipelines_and_single_requests_each_keep_their_depth(capture):
    flush = ["HSET user f v", "PING", "EXPIRE user 60"] * 10
    workload = capture(traffic_of(flush, ["GET page"], ["GET page"], ["PING"]))[2]
    depths = {one.commands[0][0]: workload.depth_of(one) for one in workload.requests}
    assert depths == {"HSET": 20, "EXPIRE": 20, "GET": 1} and workload.shape.depth == 20
    assert workload.round_trips() == pytest.approx((3 / 22, 1 / 22), rel=0.01)


def test_the_time_of_a_script_is_no_gap():
    script = ["EVALSHA name 1 k", *[" INCR k"] * 30]
    assert model_of(traffic_of(script * 5)).pipeline == 5


@pytest.mark.parametrize(
    ("gap_s", "pause_s", "reads", "depth"),
    [(250e-6, 0.002, 40, 10), (30e-6, 0, 400, 1), (4e-6, 0.002, 45, 10)],
    ids=["a slow server", "a fast client that waits", "a few reads of other causes"],
)
def test_the_servers_count_of_reads_overrules_the_gaps(gap_s, pause_s, reads, depth):
    lines = traffic_of(["SET k v"] * 10, gap_s=gap_s, pause_s=pause_s)
    assert model_of(lines, Reads(reads, 400 * 60)).pipeline == depth


def of_socket(count, value="v"):
    return [line("SET", "k", value, at=at * 20e-6, client="unix:/run/redis.sock") for at in range(count)]


@pytest.mark.parametrize(
    ("reads", "depth", "round_trips"), [(None, 1, None), (Reads(400, 400 * 4096), 1, 400), (Reads(40, 400), 10, 40)]
)
def test_the_gaps_at_a_unix_socket_are_those_between_its_clients(reads, depth, round_trips):
    model = model_of(of_socket(400), reads)
    assert (model.pipeline, model.real.round_trips) == (depth, round_trips)


def test_a_capture_says_if_its_pipelines_rest_on_gaps_alone(capture):
    assert "no pipelines at a Unix socket" in capture(of_socket(400))[1]
    assert "can look like a pipeline" in " ".join(capture(traffic_of(["SET k v"] * 10))[0]["guessed"])
    assert "can look like a pipeline" not in " ".join(capture(traffic_of(["SET k v"]))[0]["guessed"])


def test_a_transaction_of_several_round_trips_makes_the_replay_lighter():
    model = model_of(traffic_of(["WATCH k"], ["MULTI", "INCR k", "EXEC"]))
    rows = real.compared(model.real, replace(model.real, round_trips=40))
    assert (model.real.requests, model.real.round_trips, model.real.writing_trips) == (40, 80, 40)
    [said] = likeness.sentences({"likeness": rows})
    assert "lighter than the real traffic, with 0.5 times the round trips" in said


@pytest.mark.parametrize(("expired", "is_said"), [(40, True), (5, False)])
def test_the_entries_for_keys_that_expire_only_in_the_traffic_are_named(expired, is_said):
    counts = Counts(1, 100, round_trips=100, writing_trips=40, expired_keys=0)
    said = " ".join(likeness.sentences({"likeness": real.compared(replace(counts, expired_keys=expired), counts)}))
    assert ("empty entries" in said) == is_said and "Uncertain" not in said


def test_a_capture_without_round_trips_is_uncertain():
    rows = real.compared(Counts(1, 100), Counts(1, 100, round_trips=100))
    [said] = likeness.sentences({"likeness": rows})
    assert said.startswith("Uncertain") and "the replay is heavier" in said


@pytest.mark.parametrize(("call", "kept"), [("TIME", '"TIME"'), ("SPUBLISH zqsecret zqsecret", '"PUBLISH"')])
def test_a_script_keeps_the_calls_for_which_it_waits_for_the_log(capture, call, kept):
    _, written, workload = capture(traffic_of(["EVALSHA name 1 k", f" {call}", " GET k"], ["TIME"]))
    [request] = workload.requests
    assert f"redis.call({kept}" in request.script and "zqsecret" not in written


@pytest.mark.parametrize(
    ("options", "clients"), [({}, 4), ({"rate": 1000}, 40), ({"rate": 0}, 4), ({"rate": 1000, "clients": 7}, 7)]
)
def test_a_higher_rate_has_more_clients_if_the_file_says_so(tmp_path, options, clients):
    for text, expected in (MIXED, clients), (MIXED.replace("scale_clients = true", ""), options.get("clients", 4)):
        (file := tmp_path / "mixed.toml").write_text(text)
        assert workload_file.read(str(file), options=options).shape.clients == expected


def test_a_load_names_all_its_depths_and_counts_connections_by_their_mean():
    workload = workload_file.parse(MIXED, "mixed")
    load = Load(100, workload.shape, replace(workload, name="mixed"), rate=1000)
    assert str(load) == "mixed 4x10 (some x1) of 100 B"
    row = Point(Setting(1 << 20, 0, "always"), load, [dict.fromkeys(("rps", "mean_ms", *PERCENTS), 50.0)]).row()
    assert aims.connections_needed(row) == pytest.approx(1000 * 0.050 * (0.6 / 10 + 0.4))


@pytest.mark.parametrize(("rate", "overlap"), [(0, False), (8000, False), (8000, True)])
def test_the_generator_keeps_the_shares_the_rate_and_the_depth_of_each_request(rate, overlap):
    workload = replace(workload_file.parse(MIXED.replace("clients = 4", "clients = 1"), "mixed"), overlap=overlap)
    with Scripted(Script()) as server, closing(Driver([Server(server.address)], seed=1)) as driver:
        found = driver.measure(replace(workload, rate=rate), 0.5).flawless("mixed")
    names = "".join(event.words[0][:1].decode() for event in server.record)
    assert all(len(writes) % 10 == 0 for writes in names.split("G")), "a pipeline of writes has ten, and no read"
    assert found.counts.sum(axis=1).tolist() == [Counter(names)[letter] for letter in "SIG"]
    if rate:
        assert len(names) == pytest.approx(4000, abs=10) and names.count("G") == pytest.approx(1600, rel=0.15)
