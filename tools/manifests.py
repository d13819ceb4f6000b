"""Writes deploy/kubernetes*.yaml from the Helm chart, but for that of the namespace."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

DEPLOY = Path(__file__).parents[1] / "deploy"
GENERATED = (
    "# Generated from the Helm chart, which has more options. In a checkout, edit that and run tools/manifests.py.\n"
)
GENERATED += "# .invalid is never a registry: put the name of yours into each `image`.\n"
CELL = """\
# A cell of three replicas on three nodes:
#   fastpaxos-live init --kubernetes fastpaxos --out cell
#   kubectl create -f kubernetes-namespace.yaml
#   kubectl apply -f kubernetes.yaml
#   kubectl create -f cell/kubernetes/secret.yaml
"""
CLUSTER = """\
# A cluster of three cells, in place of kubernetes.yaml. Each has three replicas on three nodes:
#   fastpaxos-live init --kubernetes fastpaxos --cells 3 --out cell
#   kubectl create -f kubernetes-namespace.yaml
#   kubectl apply -f kubernetes-cluster.yaml
#   kubectl create -f cell/kubernetes/secret.yaml
#   kubectl -n fastpaxos rollout status statefulset
#   kubectl create -f kubernetes-cluster-add.yaml
"""
ADD = """\
# Joins the cells of kubernetes-cluster.yaml, and gives them equally many slots. It is a file of its own, so that no
# upgrade runs it again. For `cluster repair`, change the second argument.
"""
ADD_OPTIONS = [
    "--show-only=templates/job.yaml",
    "--set=cells=3,job.args={cluster,add}",
    "--set=job.resources.requests.cpu=100m,job.resources.requests.memory=256Mi,job.resources.limits.memory=256Mi",
]
# For each file, the text before the chart's objects, and the options of `helm template`.
FILES = {
    "kubernetes.yaml": (CELL + GENERATED, []),
    "kubernetes-cluster.yaml": (CLUSTER + GENERATED, ["--set=cells=3"]),
    "kubernetes-cluster-add.yaml": (ADD + GENERATED, ADD_OPTIONS),
}


def text_of(file: str) -> str:
    """Return what a file should have. Exits if Helm fails."""
    head, options = FILES[file]
    words = ["helm", "template", str(DEPLOY / "chart"), "--namespace=fastpaxos", "--set=existingSecret=cell", *options]
    done = subprocess.run(words, capture_output=True, text=True)
    if done.returncode:
        sys.exit(done.stderr)
    # Versions of Helm differ in their blank lines.
    lines = [line.rstrip() for line in done.stdout.splitlines() if not re.fullmatch(r"\s*|# Source: .*", line)]
    return head + "\n".join(lines).removeprefix("---\n") + "\n"


if __name__ == "__main__":
    if shutil.which("helm") is None:
        sys.exit("helm is not installed")
    for name in FILES:
        (DEPLOY / name).write_text(text_of(name))
