"""The manifests, applied by the commands of docs/operate/containers.md, run a cell and upgrade it."""

import json
import shlex
import time
from collections.abc import Callable

import pytest
from tests.deploy.cluster import PODS, Cluster
from tests.deploy.files import Step, steps
from tests.deploy.machines import PROGRAM, Network
from tests.deploy.site import HOME, USER, type_line

from fastpaxos_live.testing import WAIT_S, wait_until

pytestmark = pytest.mark.long

NAMES = [f"fastpaxos-{number}" for number in range(3)]
WRITE_FILES = steps("operate/containers.md", "The image")[0][:1]
AS_OPERATOR = {"user": USER, "cwd": HOME, "env": {"HOME": HOME}}


def run_until(cluster: Cluster, condition: Callable[[], object], what: str) -> None:
    def step() -> object:
        cluster.step()
        return condition() or time.sleep(0.2)

    wait_until(step, what, 3 * WAIT_S)


def follow(cluster: Cluster, block: list[Step]) -> None:
    for step in block:
        match shlex.split(step.line):
            case ["kubectl", "-n", "fastpaxos", "exec", pod, "--", *words]:
                cluster.pods[pod].container.type(words, cluster.control, HOME)
            case ["kubectl", "-n", "fastpaxos", "rollout" | "wait", *_]:
                waiting = cluster.control.start(["sh", "-c", step.line], **AS_OPERATOR)
                run_until(cluster, lambda waiting=waiting: waiting.poll() is not None, step.line)
                assert waiting.returncode == 0
            case ["kubectl", *_]:  # its validation is strict; a warning is about Pod Security or an outdated field
                done = cluster.control.attempt(["sh", "-c", step.line], **AS_OPERATOR)
                assert (done.returncode, done.stderr) == (0, "")
            case _:
                type_line(cluster.control, step.line)


def evict(cluster: Cluster, name: str) -> int:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    return cluster.request("POST", f"{PODS}/{name}/eviction", eviction)[0]


def test_the_commands_of_the_page(network: Network) -> None:
    cluster = Cluster(network)
    control = cluster.control
    (start,) = steps("operate/containers.md", "Kubernetes")
    (upgrade,) = steps("operate/containers.md", "Upgrading in Kubernetes")
    follow(cluster, WRITE_FILES)
    follow(cluster, start)
    control.run([PROGRAM, "verify", f"{HOME}/backup.fpl"])
    run_until(cluster, lambda: sorted(cluster.endpoints("client")) == NAMES, "three pods in the service for clients")
    assert control.ask(network.machines[NAMES[0]], "SET", "key", "value")

    # The checks of the API server are on: these changes of the file fail.
    for change, message in (("s/periodSeconds/periodSecs/", "unknown field"), ("/seccompProfile/d", "PodSecurity")):
        line = f"sed {change} cell/deploy/kubernetes.yaml | kubectl apply --dry-run=server -f -"
        assert message in control.attempt(["sh", "-c", line], **AS_OPERATOR).stderr

    type_line(control, "sed -i 's/image: .*/&-next/' cell/deploy/kubernetes.yaml")
    follow(cluster, upgrade)
    assert [(name, len(ready)) for name, ready in cluster.stops] == [(name, 2) for name in reversed(NAMES)]

    run_until(cluster, lambda: evict(cluster, NAMES[1]) == 201, "an eviction")
    assert evict(cluster, NAMES[2]) == 429
    cluster.step()
    network.machines[NAMES[1]].run("find /var/lib/fastpaxos -mindepth 1 -delete")  # it comes back with a new volume
    run_until(cluster, lambda: evict(cluster, NAMES[2]) == 201, "the next eviction")
    cluster.step()
    assert wait_until(lambda: control.ask(network.machines[NAMES[1]], "GET", "key"), "a read") == b"value"


def test_a_job_joins_the_cells_of_a_cluster(network: Network) -> None:
    cluster = Cluster(network)
    (block,) = steps("operate/containers.md", "A cluster in Kubernetes")
    follow(cluster, WRITE_FILES)
    follow(cluster, block)
    assert len(cluster.endpoints("client")) == len(cluster.endpoints("peers")) == 9
    done = cluster.pods["cell-3-1"].container.execute(["fastpaxos-live", "status", "--json", "localhost:7001"])
    assert sorted(cell["slot_count"] for cell in json.loads(done.stdout)["cluster"]["cells"]) == [5461, 5461, 5462]
    # Each cell has its own budget.
    for name in ("cell-1-0", "cell-2-0"):
        wait_until(lambda name=name: evict(cluster, name) == 201, "an eviction")
    assert evict(cluster, "cell-1-1") == 429
