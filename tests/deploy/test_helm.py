"""The chart, installed by the commands of docs/operate/containers.md, runs, upgrades, archives and restores a cell."""

import json
import re
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

import pytest
import yaml
from tests.deploy.cluster import CLAIMS, PODS, Cluster
from tests.deploy.console import WRITE_FILES, apply_released, enter, follow, run_until
from tests.deploy.files import steps
from tests.deploy.machines import Network
from tests.deploy.site import HOME
from tests.deploy.test_chart import USUAL

from fastpaxos_live.testing import WAIT_S

pytestmark = pytest.mark.long

PAGE = "operate/containers.md"
((INIT, *PREPARE, INSTALL),) = steps(PAGE, "Helm")
(TOOL,) = steps(PAGE, "Tools as Jobs")
(GO_BACK, UPGRADE), AT_A_NEW_SITE = steps(PAGE, "Restoring with Helm")
NAMES = [f"fastpaxos-{number}" for number in range(3)]
ARCHIVE = {"url": "/archive/shop", "existingClaim": "elsewhere", "args": ["--keep", "14d"]}


def prepared(network: Network, options: str = "") -> Cluster:
    cluster = Cluster(network, "helm")
    follow(cluster, WRITE_FILES)
    enter(cluster, f"{INIT.line} {options}")
    follow(cluster, PREPARE)
    enter(cluster, "kubectl label namespace fastpaxos pod-security.kubernetes.io/enforce=restricted")
    return cluster


def set_values(cluster: Cluster, **values: object) -> None:
    file = cluster.control.path(f"{HOME}/cell/kubernetes/values.yaml")
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | values))


def define_kind(cluster: Cluster, kind: str) -> None:
    """Let the API server store a kind of the Prometheus Operator, with any fields."""
    group, plural = "monitoring.coreos.com", f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]}
    body = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
    cluster.api("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body)
    enter(cluster, f"kubectl wait --for=condition=established crd/{plural}.{group}")


def archived(cluster: Cluster) -> list[int]:
    """Return the archive's last instance of each cell."""
    (machine,) = [pod.container.machine for name, pod in cluster.pods.items() if name.startswith("archiver")]

    def metrics() -> str:
        with closing(HTTPConnection(machine.address, 9701, timeout=WAIT_S)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    return list(map(int, re.findall(r"^fastpaxos_archive_instance\S+ (\d+)", cluster.control.call(metrics), re.M)))


def ask(cluster: Cluster, *words: object, pod: str = NAMES[0]) -> Any:
    return cluster.control.ask(cluster.network.machines[pod], *words)


def write(cluster: Cluster, value: str) -> int:
    """Set the key, and return its instance once the archive has that."""
    assert ask(cluster, "SET", "key", value)
    instance = max(ask(cluster, "INFO", pod=pod)["instance_committed"] for pod in NAMES)
    run_until(cluster, lambda: archived(cluster) >= [instance], "the archiver")
    return instance


def lose_site(cluster: Cluster) -> None:
    enter(cluster, "helm uninstall db -n fastpaxos", "kubectl -n fastpaxos delete jobs --all")
    run_until(cluster, lambda: not cluster.api("GET", PODS)["items"], "the end of all pods")
    claims = [claim["metadata"]["name"] for claim in cluster.api("GET", CLAIMS)["items"]]
    assert claims
    for claim in claims:
        cluster.api("DELETE", f"{CLAIMS}/{claim}")
        cluster.network.machines[claim.removeprefix("data-")].run("find /var/lib/fastpaxos -mindepth 1 -delete")


def run_job(cluster: Cluster, name: str, args: str) -> None:
    create, wait = TOOL
    enter(cluster, create.line.replace("status,--wait,2m", args), wait.line.replace("job/status", f"job/{name}"))


def test_a_cell_is_installed_upgraded_archived_and_restored(network: Network) -> None:
    cluster = prepared(network)
    follow(cluster, [INSTALL, *TOOL])
    assert ask(cluster, "SET", "key", "first")

    for kind in ("PodMonitor", "PrometheusRule"):
        define_kind(cluster, kind)
    set_values(
        cluster,
        image={"tag": "next", "pullSecrets": ["registry"]},
        env={"FASTPAXOS_MEMORY_BYTES_MAX": 200_000_000},
        tolerations=[{"key": "databases", "operator": "Exists"}],
        archive=ARCHIVE,
        podMonitor={"enabled": True, "existingSecret": "prometheus"},
        alerts={"enabled": True},
        networkPolicy={"enabled": True, "clients": [{"podSelector": {}}], "monitors": [{"namespaceSelector": {}}]},
    )
    follow(cluster, [UPGRADE])
    assert [(name, len({*ready} & {*NAMES})) for name, ready in cluster.stops] == [(name, 2) for name in NAMES[::-1]]
    assert (ask(cluster, "GET", "key"), ask(cluster, "INFO")["maxmemory"]) == (b"first", 200_000_000)

    good = write(cluster, "good")
    write(cluster, "mistake")
    # With the URL of one history, only the generation keeps the rollback below from restoring again.
    (history,) = [path.relative_to(cluster.shared) for path in cluster.shared.glob("shop/*/*") if path.is_dir()]
    stops = len(cluster.stops)
    enter(cluster, f"{GO_BACK.line.replace('2026-03-01', '2001-03-01')} 2>&1 | grep 'pre-upgrade hooks failed'")
    assert len(cluster.stops) == stops and ask(cluster, "GET", "key") == b"mistake"
    go_back = GO_BACK.line.replace("2026-03-01 14:05", str(good))
    enter(cluster, f"{go_back},restore.from=/archive/{history}", UPGRADE.line)
    assert ask(cluster, "GET", "key") == b"good"

    write(cluster, "latest")
    enter(cluster, "helm rollback db -n fastpaxos")
    logs = [network.machines[name].log for name in NAMES]
    run_until(cluster, lambda: all("has had generation" in log.read_text() for log in logs), "three refusals")
    follow(cluster, [UPGRADE])
    assert ask(cluster, "GET", "key") == b"latest"

    lose_site(cluster)
    follow(cluster, AT_A_NEW_SITE[:1])
    claims = [claim["metadata"]["uid"] for claim in cluster.api("GET", CLAIMS)["items"]]
    follow(cluster, AT_A_NEW_SITE[1:])
    assert [claim["metadata"]["uid"] for claim in cluster.api("GET", CLAIMS)["items"]] == claims
    assert ask(cluster, "GET", "key") == b"latest"
    enter(cluster, "kubectl -n fastpaxos create job verify --from=cronjob/verify-archive")
    enter(cluster, "kubectl -n fastpaxos wait --for=condition=complete --timeout=3m job/verify")


def test_a_cluster_with_tls_is_joined_archived_and_restored(network: Network) -> None:
    cluster = prepared(network, "--cells 2 --pods 1 --tls")
    set_values(cluster, archive=ARCHIVE)
    follow(cluster, [INSTALL])
    run_job(cluster, "cluster-add", "cluster,add")

    def shell(line: str) -> str:
        done = cluster.pods["cell-1-0"].container.execute(["sh", "-c", line])
        assert done.returncode == 0, done
        return done.stdout.decode()

    service = "client.fastpaxos.svc:7001"  # the certificates must have this name
    shell(f"printf 'SET a 1\\nSET b 2\\n' | fastpaxos-live import - {service}")  # a key for each cell
    info = shell(f"fastpaxos-live cluster call {service} INFO")
    committed = sorted(map(int, re.findall(r"instance_committed\W+(\d+)", info)))
    run_until(cluster, lambda: sum(map(int.__ge__, sorted(archived(cluster)), committed)) == 2, "the archiver")

    lose_site(cluster)
    follow(cluster, AT_A_NEW_SITE)
    run_job(cluster, "cluster-repair", "cluster,repair")
    cells = json.loads(shell(f"fastpaxos-live status --json {service}"))["cluster"]["cells"]
    assert [(cell["slot_count"], cell["keys"]) for cell in cells] == [(8192, 1)] * 2


def test_the_api_server_takes_the_usual_values(network: Network) -> None:
    cluster = prepared(network)
    set_values(cluster, **USUAL, archive=ARCHIVE, restore={"generation": 1, "until": 17})
    objects = "helm template cell/deploy/chart -n fastpaxos -f cell/kubernetes/values.yaml"
    enter(cluster, f"{objects} > objects.yaml", "kubectl create --dry-run=server -f objects.yaml")


def test_the_chart_adopts_a_cell_of_the_released_manifest(network: Network) -> None:
    cluster = Cluster(network, "helm")
    follow(cluster, WRITE_FILES)
    apply_released(cluster, "kubernetes.yaml")
    replicas = " ".join(f"{name}={name}.peers.fastpaxos.svc" for name in NAMES)
    enter(
        cluster,
        f"fastpaxos-live init --out cell --data /var/lib/fastpaxos {replicas}",
        "kubectl -n fastpaxos create secret generic cell --from-file=cell",
        "kubectl -n fastpaxos rollout status statefulset/fastpaxos",
    )
    assert ask(cluster, "SET", "key", "value")
    follow(cluster, steps(PAGE, "Changing the secret in Kubernetes")[0][:2])
    enter(cluster, f"{INSTALL.line} --take-ownership --server-side=false", f"{UPGRADE.line} --set image.tag=next")
    assert len(cluster.stops) == 6 and ask(cluster, "GET", "key") == b"value"
