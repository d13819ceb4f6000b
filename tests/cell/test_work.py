"""Whatever holds the loop for long is named by the profile and the slow log, however rare it is."""

import json
import os
import signal
import time
from collections import Counter

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import Client
from fastpaxos_live.ops.profile.counters import read
from fastpaxos_live.server.admin.profile import difference
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, Connection, connect, request, wait_until

SPIN = "local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + i end return redis.call('SET', 'sum', n)"


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("work"), 1, lease=LONG_LEASE) as cell:
        client = cell.client(1)
        wait_until(lambda: client.eval(SPIN, 0, 1), "scripts")
        client.zadd("large", {f"member {number}": number for number in range(50_000)})
        yield cell


def laps(cell):
    return read(f"{HOST}:{cell.admin_ports[1]}")


@pytest.mark.parametrize(
    ("request_", "activity", "kind"),
    [
        (("EVAL", SPIN, 0, 500_000), "scripts", "scripts"),
        (("ZRANGE", "large", 0, -1, "WITHSCORES"), "reads", "reads"),
        (("ZUNIONSTORE", "copy", 1, "large"), "apply", "apply"),
    ],
    ids=["script", "read", "write"],
)
def test_one_long_request_is_always_timed(cell, request_, activity, kind):
    name = request_[0].lower()
    for _ in range(3):  # at most one of them is in a round that times everything
        first = laps(cell)
        cell.client(1).execute_command(*request_)
        second = laps(cell)
        timed = [sum(of.get(activity, 0) for of in one["long_ns"]["stages"].values()) for one in (first, second)]
        assert timed[1] > timed[0]
        found = difference(first, second)
        shares = {row["kind"]: row["share"] for row in found["kinds"]}
        assert shares[kind] > 0 and sum(shares.values()) == pytest.approx(found["busy_share"], rel=0.01)
        assert [row["calls"] for row in found["commands"] if row["command"] == name] == [1]


def shares_during(cell, work, key="commands", name="command"):
    first = laps(cell)
    work()
    return Counter({row[name]: row["share"] for row in difference(first, laps(cell))[key]})


@pytest.mark.parametrize(
    ("command", "operation"),
    [(("ZUNIONSTORE", "copy", 1, "large"), "zcombinestore"), (("SORT", "large", "ALPHA", "LIMIT", 0, 1), "sort")],
)
def test_a_transaction_is_charged_to_the_command_that_did_the_work(cell, command, operation):
    transaction = cell.client(1).pipeline().incr("before").execute_command(*command).incr("after")
    shares = shares_during(cell, transaction.execute)
    assert shares[operation] > shares["exec"] + shares["incrby"], shares


@pytest.mark.long
@pytest.mark.parametrize("way", ["Client", "proxy"])
def test_master_and_follower_name_the_command_on_each_way_in(tmp_path, way):
    def has_names():
        client.hincrby("hash", "field")  # some of these are in rounds that time everything
        rows = [difference(first, read(admin))["commands"] for admin, first in firsts.items()]
        return all(any(row["command"] == "hincrby" for row in of) for of in rows)

    with Cell(tmp_path, lease=LONG_LEASE, fsync="never") as cell:
        with Client(cell.addresses()) if way == "Client" else connect(cell.start_proxy()) as client:
            cell.wait_ready()
            firsts = {admin: read(admin) for admin in (f"{HOST}:{port}" for port in cell.admin_ports.values())}
            wait_until(has_names, "the command in all profiles")


def test_each_script_and_function_has_its_own_row(cell):
    client = cell.client(1)
    slow, quick = client.script_load(SPIN), client.script_load("return 1")
    client.function_load("#!lua name=rows\nredis.register_function('one', function() return 1 end)")
    client.pipeline().evalsha(quick, 0).fcall("one", 0).execute()  # before the first reading, so they must not count
    first = laps(cell)
    client.evalsha(slow, 0, 500_000)
    client.pipeline().eval(SPIN, 0, 500_000).evalsha(quick, 0).fcall("one", 0).execute()
    rows = {row["command"]: row for row in difference(first, laps(cell))["commands"]}
    calls = {name: row["calls"] for name, row in rows.items() if " " in name}
    assert calls == {f"script {slow[:8]}": 2, f"script {quick[:8]}": 1, "function one": 1}
    assert max(rows, key=lambda name: rows[name]["share"]) == f"script {slow[:8]}"


def test_a_wait_for_the_processor_is_charged_to_no_work(cell):
    client, pid = cell.client(1), cell.pid(1)

    def stop_within_a_request():
        with Connection(cell.ports[1]) as link:
            link.send(request(b"EVAL", SPIN.encode(), b"0", b"3000000"))
            for _ in range(20):
                os.kill(pid, signal.SIGSTOP)
                time.sleep(0.01)  # the wait that is measured
                os.kill(pid, signal.SIGCONT)
                time.sleep(0.001)
            client.ping()

    wait_until(lambda: shares_during(cell, stop_within_a_request, "kinds", "kind")["waiting"] > 0.05, "a wait")


def test_the_slow_log_has_one_long_script_among_short_ones(cell):
    client = cell.client(1)
    client.config_set("slowlog-log-slower-than", 1001)  # up to 1,000 it would time every request
    client.slowlog_reset()
    pipeline = client.pipeline(transaction=False)
    for steps in (1, 1, 1, 500_000):
        pipeline.eval(SPIN, 0, steps)
    pipeline.execute()
    wait_until(lambda: any(entry["command"].endswith(b" 500000") for entry in client.slowlog_get()), "its entry")


def test_a_profile_is_compared_with_a_saved_one(cell, tmp_path, capsys):
    assert run(["profile", cell.addresses(), "--seconds", "0.1", "--json"]) == 0
    saved = json.loads(capsys.readouterr().out)
    for row in saved["replicas"][0]["kinds"]:
        row["ns_per_operation"] = 123_456
    (tmp_path / "before.json").write_text(json.dumps(saved))
    assert run(["profile", cell.addresses(), "--seconds", "0.1", "--against", str(tmp_path / "before.json")]) == 0
    assert "123,456" in capsys.readouterr().out
    (tmp_path / "before.json").write_text("[1]")
    assert run(["profile", cell.addresses(), "--against", str(tmp_path / "before.json")]) == 2
    assert "no profile by kind of work" in capsys.readouterr().err
