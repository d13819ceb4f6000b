"""Job queues and their kin, unmodified, with the settings of docs/develop/queues.md, while the master is killed."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.kit.sharing import locked

from fastpaxos_live.testing import Cell, wait_until

APPS = Path(__file__).parent / "apps"
PYTHON = [sys.executable, "-S"]  # without the packages of the environment
REQUIREMENTS = {
    "docket": ["pydocket"], "socketio": ["python-socketio", "redis"],
    "celery": ["celery[redis]"], "rq": ["rq"], "dramatiq": ["dramatiq[redis]"], "huey": ["huey", "redis"],
    "arq": ["arq"], "limits": ["limits[redis]"], "channels_redis": ["channels_redis"], "bullmq": ["bullmq", "ioredis"],
    "saq": ["saq[redis]", "typing_extensions"], "node-redis": ["redis"], "redis-commander": ["redis-commander"],
}  # fmt: skip
WORKERS = {
    "celery": [*PYTHON, "-m", "celery", "-A", "celery_app", "worker", "--concurrency", "2"],
    "rq": [*PYTHON, "-m", "rq.cli", "worker", "--with-scheduler", "--url", "redis://127.0.0.1:PORT/0"],
    "dramatiq": [*PYTHON, "-m", "dramatiq", "dramatiq_app", "--processes", "1"],
    "huey": [*PYTHON, "-m", "huey.bin.huey_consumer", "huey_app.huey", "--workers", "2"],
    "arq": [*PYTHON, "-m", "arq", "arq_app.WorkerSettings"],
    "bullmq": ["node", "bullmq_app.cjs", "work"],
}
RECOVERING = ("dramatiq", "arq", "bullmq")  # they run a job even if the reply that gave it to a worker was lost
JOBS = 200

pytestmark = pytest.mark.long


def installed(name):
    """Return the folder of a library. Each has its own, since they need different releases of redis-py."""
    folder = Path(sys.prefix) / "queues" / name
    with locked(folder):
        if (folder / "installed").exists():
            return folder
        if name in ("bullmq", "node-redis", "redis-commander"):
            command = [require_tool("npm"), "install", "--prefix", folder]
        else:
            command = [sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--target", folder]
        subprocess.run([*command, *REQUIREMENTS[name]], check=True)
        (folder / "installed").touch()
    return folder


class Application:
    """The programs of one library, all connected to one follower."""

    def __init__(self, name, cell, folder):
        self.name, self.cell, self.done = name, cell, folder / "done"
        self.done.touch()
        self.port = str(cell.ports[cell.master() % 3 + 1])
        library = installed(name)
        self.env = os.environ | {
            "PYTHONPATH": f"{APPS}:{library}", "NODE_PATH": str(library / "node_modules"), "CELL": self.port,
            "DONE": str(self.done),
        }  # fmt: skip
        self.worker = None

    def start(self, *args, app=None):
        program = ["node", "bullmq_app.cjs"] if self.name == "bullmq" else [*PYTHON, f"{app or self.name}_app.py"]
        return subprocess.Popen([*program, *map(str, args)], cwd=APPS, env=self.env, stdout=subprocess.PIPE, text=True)

    def run(self, *args, app=None):
        with self.start(*args, app=app) as process:
            return output(process)

    def supervise(self):
        """Start the worker if it does not run."""
        if self.worker is None or self.worker.poll() is not None:
            self.stop()
            command = [word.replace("PORT", self.port) for word in WORKERS[self.name]]
            self.worker = subprocess.Popen(command, cwd=APPS, env=self.env, start_new_session=True)

    def stop(self):
        if self.worker is not None:
            with suppress(ProcessLookupError):
                os.killpg(self.worker.pid, signal.SIGKILL)
            self.worker.wait()
            self.worker = None

    def wait_done(self, numbers):
        def are_done():
            self.supervise()
            return set(numbers) <= set(self.done.read_text().split())

        wait_until(are_done, "all acknowledged jobs", 120)

    def kill_master(self):
        master = self.cell.master()
        assert str(self.cell.ports[master]) != self.port
        self.cell.kill(master)
        self.cell.master()


def output(process):
    try:
        words = process.communicate(timeout=120)[0].split()
    finally:
        process.kill()
    assert process.returncode == 0
    return words


@pytest.fixture
def application(request, tmp_path):
    with Cell(tmp_path / "cell") as cell:
        application = Application(request.param, cell, tmp_path)
        yield application
        application.stop()
        cell.wait_equal()


def of(*names):
    return pytest.mark.parametrize("application", names, indirect=True)


@of(*WORKERS)
def test_jobs_that_are_queued_during_a_failover_are_done(application):
    application.supervise()
    application.run("features")
    application.stop()
    with application.start(0, JOBS) as producer:
        first = [producer.stdout.readline().strip() for _ in range(JOBS // 4)]
        application.kill_master()
        acknowledged = first + producer.stdout.read().split()
    assert len(acknowledged) > JOBS - 10 and str(JOBS - 1) in acknowledged
    application.wait_done(acknowledged)


@of(*WORKERS)
def test_a_waiting_worker_goes_on_after_a_failover(application):
    application.wait_done(application.run(0, 5))
    application.kill_master()
    acknowledged = application.run(5, 25)
    assert len(acknowledged) == 20
    application.wait_done(acknowledged)


@of(*RECOVERING)
def test_no_job_is_lost_if_the_master_dies_under_busy_workers(application):
    application.wait_done(application.run(0, 5))
    with application.start(5, JOBS) as producer:
        first = [producer.stdout.readline().strip() for _ in range(JOBS // 4)]
        application.kill_master()
        acknowledged = first + producer.stdout.read().split()
    assert len(acknowledged) > JOBS - 15
    if application.name == "dramatiq":
        application.stop()  # a job whose reply was lost stays with its worker until that has gone
    application.wait_done(acknowledged)


@of("limits")
def test_a_rate_limit_outlasts_its_master(application):
    before = application.run(3)
    application.kill_master()
    after = application.run(10)
    assert len(before) >= 6 and set(before[1::2]) == {"3"} and set(after[1::2]) == {"2"}


@of("channels_redis")
def test_channel_layers(application):
    application.run(app="channels")
    application.kill_master()
    application.run(app="channels")


def test_the_example():
    done = subprocess.run([sys.executable, ROOT / "examples/jobs.py"], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "killed the master" in done.stdout and "10,000 acknowledged, 0 lost" in done.stdout
