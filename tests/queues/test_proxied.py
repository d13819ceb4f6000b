"""Libraries with their default settings run through kills and hangs of the master, behind the proxy.

The cell has a password and a witness. Nchan needs Debian's `nginx` and `libnginx-mod-nchan`.
"""

import os
import signal
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.request import urlopen

import pytest
from tests.kit.programs import require_tool
from tests.kit.proxies import proxy_to
from tests.proxy.test_failovers import strike
from tests.queues.test_queues import APPS, PYTHON, installed

from fastpaxos_live.testing import HOST, WAIT_S, Cell, free_ports, wait_until

PASSWORD = "secret"
ON_NODE = ("bullmq", "limiter")
IN_ORDER = ("socketio", "nchan", "limiter")
NGINX = """
load_module {module};
{user}
daemon off;
pid pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    upstream cell {{ nchan_redis_server {url}; }}
    server {{
        listen {address};
        location /jobs {{ nchan_pubsub; nchan_channel_id jobs; nchan_redis_pass cell; }}
        location /status {{ nchan_stub_status; }}
    }}
}}
"""

pytestmark = pytest.mark.long


@contextmanager
def running(command, **options):
    """Yield a process. Its children end with it."""
    with subprocess.Popen(command, text=True, process_group=0, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def nchan(folder, url, stderr):
    """Yield the URL of a channel at an nginx of its own."""
    nginx, address = require_tool("nginx"), f"{HOST}:{free_ports(1)[0]}"
    module = Path(nginx).parents[1] / "lib/nginx/modules/ngx_nchan_module.so"
    if not module.exists():
        pytest.skip("libnginx-mod-nchan is not installed")  # an optional package, as CONTRIBUTING.md lists
    folder.mkdir()
    # Nchan insists on Debian's /var/lib/nginx/body, which root's nginx gives to its user: that must stay the same.
    user = "" if os.geteuid() else "user www-data;"
    (folder / "nginx.conf").write_text(NGINX.format(module=module, user=user, url=url, address=address))

    def is_connected():
        assert process.poll() is None, Path(stderr.name).read_text()
        return b"redis connected servers: 1" in urlopen(f"http://{address}/status", timeout=WAIT_S).read()

    with running([nginx, "-p", folder, "-c", "nginx.conf"], stderr=stderr) as process:
        wait_until(is_connected, "Nchan")
        yield f"http://{address}/jobs"


@pytest.mark.parametrize("name", ["rq", "celery", "bullmq", "docket", "socketio", "nchan", "limiter"])
def test_no_error_and_each_job_once(name, tmp_path):
    env, done, errors = dict(os.environ), tmp_path / "done", tmp_path / "errors"
    done.touch()
    if name != "nchan":
        library = installed("bullmq" if name in ON_NODE else name)  # BullMQ comes with ioredis
        env |= {"PYTHONPATH": f"{APPS}:{library}", "NODE_PATH": str(library / "node_modules")}
    program = ["node", "plain_app.cjs", name] if name in ON_NODE else [*PYTHON, "plain_app.py", name]
    with (
        Cell(tmp_path / "cell", password=PASSWORD, witnesses=[3]) as cell,
        proxy_to(cell.addresses(), env={"FASTPAXOS_PASSWORD": PASSWORD}) as proxy,
        errors.open("a") as stderr,
        ExitStack() as stack,
    ):

        def start(role):
            url = f"redis://:{PASSWORD}@{HOST}:{proxy.port}/0"
            if name == "nchan":  # one for each role, so that messages must pass through the cell
                url = stack.enter_context(nchan(tmp_path / role, url, stderr))
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stderr}
            own = env | {"URL": url, "DONE": str(done)}
            return stack.enter_context(running([*program, role], cwd=APPS, env=own, **pipes))

        def waits():
            assert worker.poll() is None, errors.read_text()
            with cell.client(cell.master()) as master:
                return master.info()["blocked_clients"] or master.pubsub_channels("*jobs*" if name == "nchan" else "*")

        def wait_done(count):
            wait_until(lambda: len(done.read_text().split()) >= count or errors.read_text(), f"{count} jobs")
            assert errors.read_text() == ""

        def wait_more():
            wait_done(len(done.read_text().split()) + 5)

        worker = start("work")
        wait_until(waits, "the worker")
        producer = start("produce")
        wait_more()
        for _ in range(5):
            for _ in range(2):
                strike(cell, "kill")
                wait_more()
            cell.pause(hanging := cell.master())
            wait_more()  # before it wakes, so the proxy must leave it
            cell.resume(hanging)
            cell.wait_counting()
            wait_more()
        printed = producer.communicate(timeout=WAIT_S)[0]
        assert producer.returncode == 0, errors.read_text()
        for count in range(total := int(printed)):  # a slow worker may need longer than one wait for its backlog
            wait_done(count + 1)
        assert worker.poll() is None
    assert errors.read_text() == ""
    numbers = [*map(int, done.read_text().split())]
    assert (numbers if name in IN_ORDER else sorted(numbers)) == [*range(total)]
