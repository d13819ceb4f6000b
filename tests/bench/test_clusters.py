"""The benchmarks of clusters: `cost --cells`, `scale --cells` and `move`. Their times are not checked."""

import socket
from dataclasses import replace

import pytest
from bench.__main__ import app
from bench.load import generator, traffic
from bench.load.errors import LoadError
from bench.runs import cost, cost_core
from redis.crc import key_slot
from tests.bench.test_commands import result_of
from tests.kit import ROOT

from fastpaxos_live.testing import HOST


def test_the_keys_of_a_load_are_those_of_the_first_cell():
    for cells in (1, 3, 32):
        slots = [key_slot(generator.KEY % number) for number in {*generator.own_keys(500, cells)}]
        assert len(slots) == 500 and 0.9 * 16384 / cells < max(slots) < 16384 // cells


def test_counted_cores_are_in_a_cluster(tmp_path, monkeypatch):
    """They refuse keys of other cells, which the driver notices."""
    monkeypatch.setattr(cost_core, "own_keys", lambda keys, _: range(keys))
    with pytest.raises(LoadError, match="-MOVED"):
        cost_core.measure(ROOT / "src", replace(cost.asked("SET:1x1", keys=10), cells=32), None, tmp_path)


def test_traffic_is_that_of_both_directions():
    with socket.create_server((HOST, 0)) as server, socket.create_connection(server.getsockname()) as client:
        ports = {server.getsockname()[1]}
        with server.accept()[0] as accepted:
            client.sendall(b"earlier")
            accepted.recv(100)
            before = traffic.read(ports)
            for sender, receiver, size in ((client, accepted, 30), (accepted, client, 500)):
                sender.sendall(bytes(size))
                receiver.recv(size, socket.MSG_WAITALL)
            assert traffic.since(before, ports) == (530, 2)
            assert traffic.since(before, ports, but={client.getsockname()[1]}) == (0, 0)


def test_errors_are_a_line(capsys):
    for arguments, words in (
        (["scale", "--cells", "0,2"], "from 1 to 32"), (["scale", "--cells", "33"], "from 1 to 32"),
        (["scale", "--cells", "2", "--rounds", "2"], "leave out --rounds"), (["move", "--data", "x"], "one of strings"),
    ):  # fmt: skip
        assert app(arguments, standalone_mode=False) == 2
        assert words in capsys.readouterr().err


@pytest.mark.long
def test_cost_compares_a_cell_of_a_cluster_with_a_single_one(tmp_path):
    # Among a few hundred operations, one check of the store would outweigh what the slots cost.
    options = "--loads", "GET50:20x8", "--keys", "100", "--seconds", "0.3", "--at", "master"
    (row,) = result_of(tmp_path, "cost", "--cells", "2", *options)["rows"]
    assert row["ratios"]["processor_ns"] > 0 and row["ratios"].get("instructions", 2) > 1


@pytest.mark.long
def test_a_message_travels_to_each_other_cell(tmp_path):
    single, three = result_of(tmp_path, "scale", "--cells", "1,3", "--quick", "--seconds", "0.3", kind="cells")["rows"]
    assert single["idle"]["bytes"] == single["publish"]["alone"]["bytes"] == 0
    assert three["idle"]["connections"] >= 6 and three["idle"]["bytes"] > 0
    assert three["publish"]["alone"]["bytes"] > three["publish"]["burst"]["bytes"] > 2 * 100


@pytest.mark.long
def test_each_move_redirects_the_writer(tmp_path):
    options = "--times", "2", "--data", "list,overwritten", "--members", "2500", "--mib", "1"
    for row in result_of(tmp_path, "move", *options)["rows"]:
        assert [0 < move["pause_ms"] <= move["longest_ms"] for move in row["moves"]] == [True, True]
