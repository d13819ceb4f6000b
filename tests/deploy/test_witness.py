"""The chart runs a cell with a witness, and the alerts don't blame it for the settings that it lacks."""

import subprocess

import pytest
import yaml
from tests.deploy.cluster import PODS
from tests.deploy.console import enter, follow, run_until
from tests.deploy.files import DEPLOY
from tests.deploy.test_alerts import unit_test
from tests.deploy.test_helm import INSTALL, NAMES, UPGRADE, ask, prepared, set_values
from tests.kit.programs import require_tool

pytestmark = pytest.mark.long

WITNESS = "witness-0"


def test_the_chart_installs_and_upgrades_a_cell_with_a_witness(network):
    cluster = prepared(network, f"--witness {WITNESS}")
    follow(cluster, [INSTALL])
    assert ask(cluster, "SET", "key", "value")
    run_until(cluster, lambda: WITNESS in cluster.pods and cluster.pods[WITNESS].is_ready, "the witness")
    assert sorted(cluster.endpoints("client")) == NAMES[:2]
    assert ask(cluster, "INFO", pod=WITNESS)["witness"] == 1

    set_values(cluster, image={"tag": "next"})
    follow(cluster, [UPGRADE])
    assert [(name, len(ready)) for name, ready in cluster.stops] == [(name, 2) for name in NAMES[1::-1]]

    def is_new():
        pods = {pod["metadata"]["name"]: pod for pod in cluster.api("GET", PODS)["items"]}
        return WITNESS in pods and pods[WITNESS]["spec"]["containers"][0]["image"].endswith(":next")

    assert not is_new()
    enter(cluster, f"kubectl -n fastpaxos delete pod {WITNESS} --wait=false")
    run_until(cluster, is_new, "the new pod of the witness")
    enter(cluster, f"kubectl -n fastpaxos wait --for=condition=ready pod/{WITNESS}")
    assert ask(cluster, "GET", "key") == b"value"


def test_the_file_of_a_witness_may_differ(tmp_path):
    series = {"fastpaxos_level": 8, 'fastpaxos_level instance="w"': 8, 'fastpaxos_file_setting name="timeout"': 1}
    tests = [unit_test(series, ["FilesDiffer"]), unit_test(series | {'fastpaxos_witness instance="w"': 1}, [])]
    plan = {"rule_files": [str(DEPLOY / "alerts.yaml")], "evaluation_interval": "1h", "tests": tests}
    (tmp_path / "plan.yaml").write_text(yaml.safe_dump(plan))
    assert subprocess.call([require_tool("promtool"), "test", "rules", tmp_path / "plan.yaml"]) == 0
