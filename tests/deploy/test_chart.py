"""What the Helm chart renders and refuses, and the manifests that are generated from it."""

import json
import os
import runpy
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.deploy.files import DEPLOY, manifests, objects_in, released
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live import __version__
from fastpaxos_live.cli.restore import GENERATION_MAX
from fastpaxos_live.config.environment import SUPERVISED
from fastpaxos_live.spec.cluster import CELLS_MAX
from fastpaxos_live.spec.limits import REPLICAS_MAX

CHART = DEPLOY / "chart"
GENERATOR = runpy.run_path(str(ROOT / "tools/manifests.py"))
EVERYTHING = {
    "cells": 2,
    "tls": True,
    "archive": {"url": "s3://backups/shop", "existingSecret": "bucket", "serviceAccountName": "backups"},
    "restore": {"generation": 1798848569000, "newClaims": True},
    "job": {"args": ["undo", "--deleted", 12345678, "--match", "$(a)$$"]},
    "podMonitor": {"enabled": True, "existingSecret": "prometheus"},
    "alerts": {"enabled": True},
    "networkPolicy": {"enabled": True, "monitors": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]},
}
ZONE = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["a"]}
AWAY = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "batch"}}}
USUAL = {
    "fullnameOverride": "orders",
    "commonLabels": {"team": "shop"},
    "commonAnnotations": {"owner": "shop"},
    "podLabels": {"tier": "data"},
    "image": {"pullPolicy": "Always", "pullSecrets": ["one"]},
    "imagePullSecrets": [{"name": "two"}],
    "securityContext": {"runAsNonRoot": True},
    "affinity": {
        "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [ZONE]}]}
        },
        "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [AWAY]},
    },
    "topologySpreadConstraints": [{"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}],
    "extraEnv": [{"name": "AWS_CA_BUNDLE", "value": "/etc/own-ca/ca.crt"}],
    "extraVolumes": [{"name": "own-ca", "configMap": {"name": "own-ca"}}],
    "extraVolumeMounts": [{"name": "own-ca", "mountPath": "/etc/own-ca"}],
    "service": {"type": "NodePort", "port": 6379, "nodePort": 30379, "ipFamilyPolicy": "PreferDualStack"},
    "serviceAccount": {"create": True, "annotations": {"eks.amazonaws.com/role-arn": "a-role"}},
}
Objects = list[dict[str, Any]]


def helm(command: str, *options: str, **values: object) -> subprocess.CompletedProcess[str]:
    words = [require_tool("helm"), command, CHART, "--namespace=shop", "--values=-", *options]
    text = json.dumps({"existingSecret": "cell"} | values)
    return subprocess.run(
        words, input=text, capture_output=True, text=True, env=os.environ | {"KUBECONFIG": os.devnull}
    )


def render(**values: object) -> Objects:
    done = helm("template", **values)
    assert done.returncode == 0, done.stderr
    return objects_in(done.stdout)


def specs(objects: Objects, *kinds: str) -> dict[str, Any]:
    return {one["metadata"]["name"]: one["spec"] for one in objects if one["kind"] in kinds}


def selected(objects: Objects, selector: dict[str, Any]) -> list[str]:
    """Return the names of the workloads whose pods a label selector matches."""
    wanted = {key: [value] for key, value in selector.get("matchLabels", {}).items()}
    wanted |= {one["key"]: one["values"] for one in selector.get("matchExpressions", ())}
    return sorted(
        name
        for name, spec in specs(objects, "StatefulSet", "Deployment", "Job").items()
        if all(spec["template"]["metadata"]["labels"].get(key) in values for key, values in wanted.items())
    )


def pods_in(objects: Objects) -> dict[str, Any]:
    """Return the template of each workload."""
    found = specs(objects, "StatefulSet", "Deployment", "Job", "CronJob")
    return {name: spec.get("jobTemplate", {"spec": spec})["spec"]["template"] for name, spec in found.items()}


@pytest.fixture(scope="module")
def everything() -> Objects:
    return render(**EVERYTHING)


@pytest.mark.parametrize("values", [{"existingSecret": ""}, EVERYTHING | USUAL], ids=["defaults", "everything"])
def test_helm_lint_passes(values: dict[str, Any]) -> None:
    done = helm("lint", "--strict", **values)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("cells", "full", "witness"), [(0, "fastpaxos", "witness"), (2, "cell-2", "cell-2-witness")])
def test_a_witness_shares_the_budget_and_serves_no_clients(cells: int, full: str, witness: str) -> None:
    values = {key: EVERYTHING[key] for key in ("podMonitor", "networkPolicy")} | {"nodeSelector": {"size": "large"}}
    objects = render(**values, cells=cells, replicas=2, witness={"replicas": 1, "nodeSelector": {"pool": "small"}})
    services, sets = specs(objects, "Service"), specs(objects, "StatefulSet")
    for kind in ("PodDisruptionBudget", "PodMonitor"):
        assert selected(objects, specs(objects, kind)[full]["selector"]) == [full, witness]
    (peers,) = specs(objects, "NetworkPolicy")["fastpaxos"]["ingress"][0]["from"]
    assert witness in selected(objects, peers["podSelector"])
    assert witness not in selected(objects, {"matchLabels": services["client"]["selector"]})
    assert witness in selected(objects, {"matchLabels": services[sets[witness]["serviceName"]]["selector"]})
    for name, count, strategy, nodes, memory in (
        (full, 2, "RollingUpdate", {"size": "large"}, "1Gi"),
        (witness, 1, "OnDelete", {"pool": "small"}, "256Mi"),
    ):
        spec, pod = sets[name], sets[name]["template"]["spec"]
        assert (spec["replicas"], spec["updateStrategy"]["type"], pod["nodeSelector"]) == (count, strategy, nodes)
        assert pod["containers"][0]["resources"]["limits"]["memory"] == memory
        assert selected(objects, spec["selector"]) == [name]
        (apart,) = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert selected(objects, apart["labelSelector"]) == [full, witness]


def test_a_majority_of_witnesses_is_refused() -> None:
    assert "witnesses must be fewer than a majority" in helm("template", replicas=1, witness={"replicas": 2}).stderr


def test_the_chart_has_the_version_and_the_limits_of_the_code() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__
    schema = json.loads((CHART / "values.schema.json").read_text())["properties"]
    numbers = schema["cells"], schema["replicas"], schema["restore"]["properties"]["generation"]
    assert [one["maximum"] for one in numbers] == [CELLS_MAX, REPLICAS_MAX, GENERATION_MAX]


@pytest.mark.parametrize("file", GENERATOR["FILES"])
def test_a_manifest_is_current(file: str) -> None:
    require_tool("helm")
    assert (DEPLOY / file).read_text() == GENERATOR["text_of"](file), "run `python3 tools/manifests.py`"


@pytest.mark.parametrize("file", GENERATOR["FILES"])
def test_a_manifest_keeps_the_released_names_selectors_and_volumes(file: str) -> None:
    before, now = (
        {(one["kind"], one["metadata"].get("namespace"), one["metadata"]["name"]): one.get("spec", {}) for one in found}
        for found in (objects_in(released(file)), manifests(file))
    )
    for name in [name for name in before if "template" in before[name]]:
        old, new = before[name].pop("template")["spec"], now[name].pop("template")["spec"]
        assert all(volume in new["volumes"] for volume in old["volumes"])
        (old,), (new,) = old["containers"], new["containers"]
        assert old["name"] == new["name"] and all(mount in new["volumeMounts"] for mount in old["volumeMounts"])
    assert now == {name: spec for name, spec in before.items() if name[0] != "Namespace"}


@pytest.mark.parametrize("file", GENERATOR["FILES"])
def test_deleting_a_manifest_deletes_no_data(file: str) -> None:
    for one in manifests(file):
        assert one["kind"] not in ("Namespace", "PersistentVolumeClaim", "Secret")
        assert "Delete" not in one["spec"].get("persistentVolumeClaimRetentionPolicy", {}).values()


def test_no_tool_prunes_what_has_data(everything: Objects) -> None:
    restoring = render(restore={"generation": 5, "from": "s3://backups/shop", "newClaims": True})
    found = [*manifests("kubernetes-namespace.yaml"), *everything, *restoring]
    holders = [one for one in found if one["kind"] in ("Namespace", "PersistentVolumeClaim", "Secret")]
    assert {one["kind"] for one in holders} == {"Namespace", "PersistentVolumeClaim"}
    for one in holders:
        annotations = one["metadata"]["annotations"]
        assert annotations["helm.sh/resource-policy"] == "keep"
        assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false"
        assert annotations["kustomize.toolkit.fluxcd.io/prune"] == "disabled"


def test_nothing_is_drawn(everything: Objects) -> None:
    assert render(**EVERYTHING) == everything
    assert "Secret" not in {one["kind"] for one in everything}


@pytest.mark.long(but=4)
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("existingSecret=", "init --kubernetes"),
        ("replica=5", "replica"),
        ("replicas=0", "replicas"),
        ("resources.limits=null", "limits"),
        ("archive.url=/var/lost-with-the-pod", "url"),
        ("archive.url=/archive/shop", "archive.existingClaim"),
        ("restore.generation=1", "restore.from"),
        ("restore.generation=1,restore.from={s3://a/b},cells=2", "one item for each cell"),
        ("restore.generation=1,archive.url=s3://a/b/,restore.from=s3://a/b/c", "may still grow"),
        ("restore.until=17", "restore.generation"),
        ("restore.generation=1,archive.url=s3://a/b", "may still grow"),
        ("restore.generation=1,archive.url=s3://a/b,restore.until=5m", "the same to each Job"),
        ("restore.generation=1,archive.url=s3://a/b,restore.until=17,cells=2", "the same to each Job"),
        ("fullnameOverride=peers", "fullnameOverride"),
        (r"commonLabels.app\.kubernetes\.io/name=db", "selects its pods"),
        ("service.nodePort=30379", "service.type"),
        ("archive.verify.schedule=weekly", "schedule"),
        ("podMonitor.enabled=true", "podMonitor.existingSecret"),
        ("podMonitor.enabled=true,podMonitor.existingSecret=a,networkPolicy.enabled=true", "networkPolicy.monitors"),
        ("job.args={doctor} --is-upgrade", "each upgrade would repeat"),
    ],
)
def test_bad_values_are_named(options: str, message: str) -> None:
    done = helm("template", "--set", *options.split())
    assert done.returncode == 1 and message in done.stderr.partition("Error:")[2]


def test_services_budgets_and_monitors_select_only_their_pods(everything: Objects) -> None:
    for service in specs(everything, "Service").values():
        assert selected(everything, {"matchLabels": service["selector"]}) == ["cell-1", "cell-2"]
    for kind in ("PodDisruptionBudget", "PodMonitor", "StatefulSet", "Deployment"):
        for name, spec in specs(everything, kind).items():
            assert selected(everything, spec["selector"]) == [name]
    for name, monitor in specs(everything, "PodMonitor").items():
        (container,) = specs(everything, "StatefulSet", "Deployment")[name]["template"]["spec"]["containers"]
        assert monitor["podMetricsEndpoints"][0]["port"] in [port["name"] for port in container["ports"]]


def test_the_policy_admits_tools_but_not_as_peers(everything: Objects) -> None:
    (policy,) = specs(everything, "NetworkPolicy").values()
    assert selected(everything, policy["podSelector"]) == ["archiver", "cell-1", "cell-2"]
    assert [
        ([selected(everything, peer["podSelector"]) for peer in rule["from"]], [one["port"] for one in rule["ports"]])
        for rule in policy["ingress"]
    ] == [([["cell-1", "cell-2"]], [7001, 8001, 9001]), ([["archiver", "undo"]], [7001, 9001]), ([[]], [9001, 9701])]


def test_all_pods_but_the_replicas_may_use_the_bucket(everything: Objects) -> None:
    for name, template in pods_in(everything).items():
        pod = template["spec"]
        access = pod.get("serviceAccountName"), pod["containers"][0].get("envFrom")
        assert access == ((None, None) if name.startswith("cell") else ("backups", [{"secretRef": {"name": "bucket"}}]))


def test_arguments_reach_a_tool_as_they_are(everything: Objects) -> None:
    args = {name: job["template"]["spec"]["containers"][0]["args"] for name, job in specs(everything, "Job").items()}
    assert args.pop("undo") == ["undo", "--deleted", "12345678", "--match", "$$(a)$$$$"]  # a kubelet reads $$ as $
    assert [words[-2:] for words in args.values()] == [["--generation", "1798848569000"]] * 6


def test_each_cell_is_restored_from_its_own_backup() -> None:
    restore = {"generation": 1, "check": False, "from": [f"/archive/monday/fastpaxos-{n}.fpl" for n in (1, 2)]}
    jobs = specs(render(cells=2, replicas=1, archive={"existingClaim": "backups"}, restore=restore), "Job")
    assert [job["template"]["spec"]["containers"][0]["args"][1:4:2] for job in jobs.values()] == [
        [f"/archive/monday/fastpaxos-{number}.fpl", f"/etc/fastpaxos/cell-{number}.toml"] for number in (1, 2)
    ]


def test_the_usual_values_reach_each_object_and_pod() -> None:
    archive = {"url": "az://backups/shop", "podLabels": {"azure.workload.identity/use": "true"}}
    objects = render(**EVERYTHING | USUAL | {"archive": archive, "restore": {"generation": 1, "until": "2026-03-01"}})
    for one in objects:
        said = one["metadata"]
        assert (said["labels"]["team"], said["annotations"]["owner"]) == ("shop", "shop")
        assert said["name"].startswith("orders") or said["name"] in ("cell-1", "cell-2", "peers", "client")
    assert {one["kind"] for one in objects if one["metadata"]["name"] == "orders-archiver"} >= {"ServiceAccount"}
    for name, template in pods_in(objects).items():
        labels, pod, is_replica = template["metadata"]["labels"], template["spec"], name.startswith("cell")
        (container,) = pod["containers"]
        assert (labels["team"], labels["tier"]) == ("shop", "data")
        identity = labels.get("azure.workload.identity/use"), pod.get("serviceAccountName")
        assert identity == ((None, None) if is_replica else ("true", "orders-archiver"))
        assert pod["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]
        assert container["imagePullPolicy"] == "Always"
        assert container["securityContext"]["runAsNonRoot"] and container["securityContext"]["readOnlyRootFilesystem"]
        lists = {"Env": container["env"], "Volumes": pod["volumes"], "VolumeMounts": container["volumeMounts"]}
        assert all(USUAL[f"extra{kind}"][0] in items for kind, items in lists.items())
        assert pod["affinity"]["nodeAffinity"] == USUAL["affinity"]["nodeAffinity"]
        (apart,) = pod["affinity"]["podAntiAffinity"].values()
        has_volume = is_replica or name.startswith("orders-restore")
        assert [rule["topologyKey"] for rule in apart] == ["rack"] + ["kubernetes.io/hostname"] * has_volume
        if is_replica:
            assert [selected(objects, one["labelSelector"]) for one in pod["topologySpreadConstraints"]] == [[name]]
    services = specs(objects, "Service")
    assert services["client"] == specs(render(), "Service")["client"]
    assert services["orders"] == services["client"] | {
        "type": "NodePort",
        "ipFamilyPolicy": "PreferDualStack",
        "ports": [{"name": "client", "port": 6379, "targetPort": 7001, "nodePort": 30379}],
    }


def test_a_restore_is_rehearsed_before_an_upgrade_stops_the_cell() -> None:
    restore = {"generation": 1, "until": "2026-03-01 14:05", "discardNewer": True}
    objects = render(cells=2, replicas=1, archive={"url": "s3://backups/shop"}, restore=restore)
    hooks = {one["metadata"]["name"]: one["metadata"].get("annotations", {}).get("helm.sh/hook") for one in objects}
    assert {name: hook for name, hook in hooks.items() if hook} == {
        f"check-restore-cell-{number}": "pre-upgrade" for number in (1, 2)
    }
    args = {name: pod["spec"]["containers"][0].get("args") for name, pod in pods_in(objects).items()}
    for cell in "cell-1", "cell-2":
        args[f"check-restore-{cell}"].remove("--dry-run")
        assert [args[f"check-restore-{cell}"]] == [args[name] for name in args if name.startswith(f"restore-{cell}")]
        assert "persistentVolumeClaim" not in str(pods_in(objects)[f"check-restore-{cell}"])
        assert specs(objects, "Job")[f"check-restore-{cell}"]["activeDeadlineSeconds"] == 86400


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("tag", "joint"), [(f"@sha256:{'a' * 64}", ""), (f"1.2@sha256:{'a' * 64}", ":")])
def test_an_image_may_be_named_by_its_digest(tag: str, joint: str) -> None:
    pods = pods_in(render(image={"repository": "repo", "tag": tag}, archive={"url": "s3://backups/shop"}))
    containers = {name: pod["spec"]["containers"][0] for name, pod in pods.items()}
    assert {one["image"] for one in containers.values()} == {f"repo{joint}{tag}"}
    supervised = {"name": SUPERVISED, "value": "true"}
    assert [name for name, one in containers.items() if supervised in one["env"]] == ["archiver"]


def test_an_archive_is_verified_regularly_but_not_during_a_restore(everything: Objects) -> None:
    objects = render(archive={"url": "s3://backups/shop"})
    assert pods_in(objects)["verify-archive"]["spec"]["containers"][0]["args"] == ["verify", "s3://backups/shop"]
    assert [specs(each, "CronJob")["verify-archive"]["suspend"] for each in (objects, everything)] == [False, True]


@pytest.mark.long
def test_an_archive_of_one_cell_is_verified_as_such() -> None:
    pods = pods_in(render(archive={"url": "s3://backups/shop", "args": ["--one-cell"]}))
    assert pods["verify-archive"]["spec"]["containers"][0]["args"] == ["verify", "s3://backups/shop", "--one-cell"]


@pytest.mark.long
def test_the_values_of_an_earlier_release_can_be_reused() -> None:
    lacking = dict.fromkeys([*USUAL.keys() - {"image"}, "nameOverride"])
    older = {"archive": {"url": "s3://a/b", "verify": None, "podLabels": None}, "image": {"pullPolicy": None}}
    restore = {"generation": 1, "until": 17}
    objects = render(**lacking | older, restore=restore | {"check": None})
    usual = render(archive={"url": "s3://a/b", "verify": {"enabled": False}}, restore=restore)
    assert [one.get("spec") for one in objects] == [one.get("spec") for one in usual]


def test_the_alerts_have_one_source(everything: Objects) -> None:
    (rules,) = specs(everything, "PrometheusRule").values()
    assert rules["groups"][:-1] == yaml.safe_load((DEPLOY / "alerts.yaml").read_text())["groups"]


def test_the_alerts_notice_a_job_without_pods(everything: Objects, tmp_path: Path) -> None:
    jobs = {
        name: monitor["podMetricsEndpoints"][0]["relabelings"][0]["replacement"]
        for name, monitor in specs(everything, "PodMonitor").items()
    }
    healthy = f'{{job="{jobs.pop("cell-1")}", instance="cell-1-0"}}'
    check = {
        "expr": 'count by (job) (ALERTS{alertstate="firing", alertname=~"Fastpaxos(NoMaster|ArchiverDown)"})',
        "eval_time": "10m",
        "exp_samples": [{"labels": f'{{job="{job}"}}', "value": 1} for job in jobs.values()],
    }
    series = [{"series": name + healthy, "values": "1+0x10"} for name in ("up", "fastpaxos_serving")]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [check]}
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(specs(everything, "PrometheusRule")["fastpaxos"]))
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": [test]}))
    subprocess.run([require_tool("promtool"), "test", "rules", tmp_path / "test.yaml"], check=True)
