"""ioredis sends each request without a reply again. It repeats no write when a replica ends its connection."""

import json
import os
import signal
import subprocess
from collections import Counter

import pytest
from bench.systems.disks import HANGS, Disks
from tests.queues.test_connect import PATIENCE_S, running
from tests.queues.test_queues import installed

from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until

pytestmark = pytest.mark.long


@pytest.mark.parametrize("place", ["master", "follower"])
@pytest.mark.parametrize("way", ["kill", "kill in a stall", "timeout", "stop"])
def test_no_incr_is_applied_twice_or_in_silence(tmp_path, way, place, record_property):
    disks, env = Disks(tmp_path), os.environ | {"NODE_PATH": str(installed("bullmq") / "node_modules")}
    limits = {"write_timeout_ms": 2000 if way == "timeout" else 60_000}
    with Cell(tmp_path / "cell", env=disks.env, limits=limits, lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        me = master if place == "master" else master % 3 + 1
        admin = cell.client(me)

        def taken():
            return admin.info("commandstats").get("cmdstat_incr", {}).get("calls", 0)

        def wait_for_more(count):
            enough = taken() + count
            wait_until(lambda: taken() >= enough, "more INCRs", PATIENCE_S)

        def senders():
            return {client["id"] for client in admin.client_list() if client["cmd"] == "incr"}

        command = ["node", "counting.cjs", str(cell.ports[me])]
        with running(command, env=env, **dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)) as program:
            for _ in range(3):
                wait_for_more(500)
                [id] = wait_until(senders, "the program's connection")
                said = len(cell.log(me).read_text())
                disks.strike(HANGS)
                if way != "timeout":
                    wait_for_more(3000)
                if way == "kill in a stall":
                    program.send_signal(signal.SIGUSR2)
                    assert program.stderr.readline() == "stalls\n"
                if way == "stop":
                    os.kill(cell.pid(me), signal.SIGTERM)
                    wait_until(lambda said=said: "get no reply" in cell.log(me).read_text()[said:], "the drain")
                    disks.release()
                    assert cell.wait_end(me) == 0
                    cell.start(me)
                    cell.wait_ready()
                    continue
                if way != "timeout":
                    admin.client_kill_filter(_id=id)
                wait_until(lambda id=id: id not in senders(), "the end of the connection", PATIENCE_S)
                disks.release()
            wait_for_more(500)
            outcomes = json.loads(program.communicate(timeout=PATIENCE_S)[0])
        cell.wait_ready()
        values = [int(value or 0) for value in admin.mget([f"n:{n}" for n in range(len(outcomes))])]
    seen = Counter(zip(outcomes, values, strict=True))
    record_property("outcomes", str(seen))
    assert seen.keys() <= {(1, 1), ("UNKNOWN", 0), ("UNKNOWN", 1), ("TRYAGAIN", 0), ("CLUSTERDOWN", 0)}, seen
    assert seen["UNKNOWN", 1] and seen[1, 1], seen
