"""`bench profile` takes a row of a sweep, and leaves only its results."""

import json
import os
from pathlib import Path

import pytest
from bench.__main__ import app
from bench.load.errors import LoadError
from bench.runs import profile as profile_run
from bench.runs.grid import row_name

from fastpaxos_live.ops.profile import perf
from fastpaxos_live.testing import connect, wait_until


def bench(*arguments):
    return app(list(map(str, arguments)), standalone_mode=False)


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ("sometimes", "no part of a row"), ("--batch-bytes 4K,1M", "one value"), ("--load 4096", "clients x pipeline"),
        ("--fsync 4K", "fsync"), ("127.0.0.1:7001 never", "keeps its settings"),
    ],
)  # fmt: skip
def test_what_is_no_row_is_refused(words, why, capsys):
    assert bench("profile", *words.split()) == 2
    assert why in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("core", ["compiled", "reference"])
def test_a_row_with_options_has_a_flame_graph_in_the_report(core, tmp_path):
    options = "--batch-bytes", "8K", "--core", core, "--sync", 0.1, "--seconds", 0.2, "--sample-seconds", 1
    assert not bench("profile", "never,4K,4x16", *options, "--out", tmp_path)
    result = json.loads((tmp_path / "profile.json").read_text())
    assert result["settings"]["row"].startswith("never,8K,4x16") and bool(result["rows"]) == (core == "compiled")
    (profile,) = json.loads(Path(result["speedscope"]).read_text())["profiles"]
    assert sum(profile["weights"]) == result["samples"] > 0
    assert "Emulated: a disk" in Path(result["flame"]).read_text()
    assert not bench("report", tmp_path, "--out", tmp_path)
    assert f'href="profiles/{Path(result["flame"]).name}"' in (tmp_path / "report.html").read_text()


def test_an_option_replaces_only_its_part_of_the_row(monkeypatch, capsys, tmp_path):
    def name_it(setting, load, *_):
        raise LoadError(row_name(setting, load))

    monkeypatch.setattr(profile_run, "run", name_it)
    options = "--load", "1x1", "--core", "compiled", "--fsync", "Never", "--out", tmp_path
    bench("profile", "always,4K,50x16:8K,reference", *options)
    assert capsys.readouterr().err == "bench: never,4K,1x1:8K\n"


@pytest.mark.long
def test_a_profile_follows_a_hand_over(monkeypatch, tmp_path):
    loaded, ports = profile_run._loaded, []

    def hand_over_once(cell, load):
        port = cell.address.port
        if not ports:
            with connect(port) as master:
                wait_until(lambda: master.execute_command("FAILOVER"), "a hand-over")
                wait_until(lambda: master.role()[0] != b"master", "another master")
        ports.append(port)
        return loaded(cell, load)

    monkeypatch.setattr(profile_run, "_loaded", hand_over_once)
    assert not bench("profile", "1x1", "--seconds", 0.2, "--sample-seconds", 1, "--out", tmp_path)
    assert len(set(ports)) > 1


@pytest.mark.long
def test_a_follower_is_counted_and_sampled(tmp_path):
    assert not bench("profile", "4x4", "--follower", "--seconds", 1, "--sample-seconds", 1, "--out", tmp_path)
    result = json.loads((tmp_path / "profile.json").read_text())
    follower = next(one for one in result["replicas"] if one["replica"] != result["master"])
    assert {"acceptor", "log append"} <= {row["kind"] for row in follower["kinds"] if row["share"]}
    assert result["samples"] and "A follower under" in Path(result["flame"]).read_text()


QUEUE = """
clients = 20
keys = 8
[[request]]
script = "redis.call('LPUSH', KEYS[1], cjson.encode({ARGV[1]})) return cjson.decode(redis.call('RPOP', KEYS[1]))"
script_keys = ["queue:__key__"]
script_args = ["__data__"]
weight = 20
[[request]]
command = "INFO"
"""


@pytest.mark.long
def test_nearly_all_samples_of_a_queue_with_scripts_have_a_name(tmp_path):
    if why := perf.obstacle(os.getpid()):  # perf is missing, or the kernel forbids it: there are no samples to name
        pytest.skip(why)
    (file := tmp_path / "queue.toml").write_text(QUEUE)
    assert not bench("profile", "--workload", file, "--seconds", 0.2, "--sample-seconds", 4, "--out", tmp_path)
    result = json.loads((tmp_path / "profile.json").read_text())
    frames = json.loads(Path(result["speedscope"]).read_text())["shared"]["frames"]
    assert result["nameless_share"] < 0.05, result["functions"]
    assert any(one["file"] == "Python" and "info" in one["name"].lower() for one in frames), "Python answers INFO"
