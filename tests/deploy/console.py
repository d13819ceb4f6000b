"""Types the manual's commands at a Kubernetes cluster, whose pods go on meanwhile."""

import shlex
import time
from collections.abc import Callable

from tests.deploy.cluster import Cluster
from tests.deploy.files import Step, released, steps
from tests.deploy.site import HOME, USER, type_line

from fastpaxos_live.testing import WAIT_S, wait_until

WRITE_FILES = steps("operate/containers.md", "The image")[0][:1]
AS_OPERATOR = {"user": USER, "cwd": HOME, "env": {"HOME": HOME}}


def run_until(cluster: Cluster, condition: Callable[[], object], what: str) -> None:
    def step() -> object:
        cluster.step()
        return condition() or time.sleep(0.2)

    try:
        wait_until(step, what, 3 * WAIT_S)
    except AssertionError:
        print(type_line(cluster.control, "kubectl -n fastpaxos get pods,replicasets,jobs -o yaml"))
        print(cluster.control.run("tail -n 40 /run/kube-controller-manager.log"))
        raise


def follow(cluster: Cluster, block: list[Step]) -> None:
    for step in block:
        match shlex.split(step.line):
            case ["kubectl", "-n", "fastpaxos", "exec", pod, "--", *words]:
                cluster.pods[pod].container.type(words, cluster.control, HOME)
            case ["kubectl", "-n", "fastpaxos", "rollout" | "wait", *_] | ["helm", *_]:
                waiting = cluster.control.start(["sh", "-c", step.line], **AS_OPERATOR)
                run_until(cluster, lambda waiting=waiting: waiting.poll() is not None, step.line)
                assert waiting.returncode == 0
            case ["kubectl", *_]:  # its validation is strict; a warning is about Pod Security or an outdated field
                done = cluster.control.attempt(["sh", "-c", step.line], **AS_OPERATOR)
                assert (done.returncode, done.stderr) == (0, ""), done.stderr
            case _:
                type_line(cluster.control, step.line)


def enter(cluster: Cluster, *lines: str) -> None:
    follow(cluster, [Step("", line) for line in lines])


def apply_released(cluster: Cluster, file: str) -> None:
    cluster.control.path("/run/released.yaml").write_text(released(file))
    cluster.control.path("/run/released.yaml").chmod(0o644)
    enter(cluster, "kubectl apply -f /run/released.yaml")
