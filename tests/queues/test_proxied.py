"""Libraries with their default settings run through kills and hangs of the master, behind the proxy."""

import os
import subprocess

import pytest
from tests.kit.proxies import proxy_to
from tests.proxy.test_failovers import strike
from tests.queues.test_queues import APPS, PYTHON, installed

from fastpaxos_live.testing import WAIT_S, Cell, wait_until

pytestmark = pytest.mark.long


@pytest.mark.parametrize("name", ["rq", "bullmq", "docket", "socketio"])
def test_no_error_and_each_job_once(name, tmp_path):
    library, done, errors = installed(name), tmp_path / "done", tmp_path / "errors"
    done.touch()
    with Cell(tmp_path / "cell") as cell, proxy_to(cell.addresses()) as proxy, errors.open("w") as stderr:
        env = os.environ | {"PYTHONPATH": f"{APPS}:{library}", "NODE_PATH": str(library / "node_modules")}
        env |= {"CELL": str(proxy.port), "DONE": str(done)}
        program = ["node", "plain_app.cjs", name] if name == "bullmq" else [*PYTHON, "plain_app.py", name]

        def start(role):
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stderr}
            return subprocess.Popen([*program, role], cwd=APPS, env=env, text=True, **pipes)

        def waits():
            info = cell.info(cell.master())
            assert worker.poll() is None, errors.read_text()
            return info["blocked_clients"] or info["pubsub_channels"]

        worker, producer = start("work"), None
        try:
            wait_until(waits, "the worker")
            producer = start("produce")
            for fault in ["kill", "kill", "hang"] * 5:
                size = done.stat().st_size
                wait_until(lambda size=size: done.stat().st_size > size + 20 or errors.stat().st_size, "more jobs")
                strike(cell, fault)
            total = int(producer.communicate(timeout=WAIT_S)[0] or 0)
            wait_until(lambda: len(done.read_text().split()) >= total, "all jobs")
        finally:
            for process in filter(None, [worker, producer]):
                process.kill()
                process.communicate()
    assert errors.read_text() == ""
    assert sorted(map(int, done.read_text().split())) == [*range(total)]
