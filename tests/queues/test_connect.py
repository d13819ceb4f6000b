"""Clients with the manual's settings go on by themselves when the master is killed, hangs, or is sick."""

import errno
import os
import re
import select
import signal
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, product
from pathlib import Path

import pytest
import redis
from bench.systems.disks import NEW_LOGS, Call, Disks, Fault
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.kit.sickness import lead, lose_packets, starved
from tests.queues.test_queues import PYTHON, installed

from fastpaxos_live.testing import Cell, free_ports, listens, wait_until

APPS = Path(__file__).parent / "connected"
PATIENCE_S = 60
MASTER = 3  # the one that `lose_packets` cuts off
SICKNESSES = "full", "starved", "cut"
REPEATING = ("redis", "rq", "ioredis", "bullmq")  # in Sentinel mode, they send a request again to the next master

pytestmark = pytest.mark.long


def programs(name):
    """Return the commands of a library's producer and worker, and their variables."""
    if name == "sidekiq":
        return ["ruby", "./sidekiq_app.rb"], [require_tool("sidekiq"), "-c", "2", "-r", "./sidekiq_app.rb"], {}
    library = installed({"redis": "rq", "ioredis": "bullmq"}.get(name, name))
    in_python = name in ("redis", "rq", "celery")
    producer = [*PYTHON, f"{name}_app.py"] if in_python else ["node", "node_app.cjs", name]
    return producer, [*producer, "work"], {"PYTHONPATH": str(library), "NODE_PATH": str(library / "node_modules")}


@contextmanager
def running(command, **options):
    with subprocess.Popen(command, cwd=APPS, text=True, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def haproxy(cell, folder):
    """Run the shipped file, and yield its port. All connections go to the master, so that each meets the fault."""

    def server(found):
        id = int(found[1])
        return f"127.0.0.1:{cell.ports[id]} port {cell.admin_ports[id]}{'' if id == master else ' backup'}"

    [port], master = free_ports(1), cell.master()
    text = (ROOT / "deploy/haproxy.cfg").read_text().replace(":6379", f":{port}")
    (folder / "haproxy.cfg").write_text(re.sub(r"r(\d)\.example:7001 port 9001", server, text))
    with running([require_tool("haproxy"), "-f", folder / "haproxy.cfg"]):
        wait_until(lambda: listens(port), "HAProxy")
        yield port


def fill(cell, disks):
    disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC), MASTER)
    with suppress(redis.ResponseError):
        while not cell.info(MASTER)["disk_full"]:
            cell.client(MASTER).set("filler", bytes(100_000))


@pytest.mark.parametrize(("way", "fault"), [
    *product(["sentinel", "haproxy"], ["kill", "pause"]), *product(["sentinel"], SICKNESSES)])
@pytest.mark.parametrize("name", ["redis", "ioredis", "node-redis", "celery", "rq", "sidekiq", "bullmq"])
def test_a_producer_and_a_waiting_worker_go_on(name, way, fault, tmp_path, record_property):
    (produce, work, variables), done, numbers = programs(name), tmp_path / "done", count()
    done.touch()
    with ExitStack() as stack:
        disks = Disks(tmp_path)
        cell = stack.enter_context(Cell(tmp_path / "cell", env=disks.env))
        master = lead(cell, MASTER)
        if way == "sentinel":  # the master first: then the Sentinel that the client prefers fails, too
            variables["REPLICAS"] = " ".join(str(cell.ports[id]) for id in sorted(cell.ids, key=master.__ne__))
        else:
            variables["PROXY"] = str(stack.enter_context(haproxy(cell, tmp_path)))
        env = os.environ | variables | {"DONE": str(done)}
        worker = stack.enter_context(running(work, env=env))
        producer = stack.enter_context(running(produce, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

        def enqueue():
            print(number := next(numbers), file=producer.stdin, flush=True)
            assert select.select([producer.stdout], [], [], PATIENCE_S)[0], "the producer hangs"
            print(reply := producer.stdout.readline())
            assert reply, "the producer has ended"
            return str(number) if reply == "ok\n" else None

        restarts = int(name in ("redis", "rq") and fault == "cut")  # they quit at -UNKNOWN, and need a supervisor

        def do_a_job():
            nonlocal worker, restarts
            number = wait_until(enqueue, "an acknowledged job", PATIENCE_S)
            wait_until(lambda: number in done.read_text().split() or worker.poll() is not None, "the job", PATIENCE_S)
            if worker.poll() is not None and restarts:
                worker, restarts = stack.enter_context(running(work, env=env)), 0
                return do_a_job()
            assert worker.poll() is None

        do_a_job()
        wait_until(lambda: cell.info(master)["blocked_clients"], "a waiting worker")
        sicknesses = {
            "full": lambda _: fill(cell, disks), "starved": lambda id: stack.enter_context(starved(cell, id)),
            "cut": lambda _: lose_packets(cell, 1)}
        strike = threading.Timer(0.05, sicknesses.get(fault) or getattr(cell, fault), [master])  # while it is busy
        began = time.monotonic()
        strike.start()
        errors = 0
        while strike.is_alive():
            errors += enqueue() is None
        errors += enqueue() is None
        assert not errors or way == "haproxy" or name not in REPEATING or fault in SICKNESSES
        wait_until(lambda: any(cell.info(id)["serving"] for id in (1, 2)), "another master")
        wait_until(enqueue, "an acknowledged job", PATIENCE_S)
        record_property("write_s", round(time.monotonic() - began, 1))
        do_a_job()
        record_property("job_s", round(time.monotonic() - began, 1))
        do_a_job()
