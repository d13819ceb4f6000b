"""The files of deploy/ agree with the code, the manual and each other."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from tests.deploy.files import DEPLOY, Unit, is_ignored, manifests, stages
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live import __version__
from fastpaxos_live.ops.setup.deploy import texts_for
from fastpaxos_live.ops.setup.kubernetes import pods_of

UNIT = (DEPLOY / "fastpaxos.service").read_text()
TEMPLATE = (DEPLOY / "fastpaxos@.service").read_text()
IMAGE = stages()[-1]
COMPOSE = yaml.safe_load((DEPLOY / "compose.yaml").read_text())
(STATEFUL_SET,) = [one["spec"] for one in manifests() if one["kind"] == "StatefulSet"]
POD = STATEFUL_SET["template"]["spec"]


@pytest.mark.parametrize(("name", "text"), [
    ("fastpaxos", UNIT), ("fastpaxos@2", TEMPLATE),
    ("fastpaxos-archive", (DEPLOY / "fastpaxos-archive.service").read_text()),
    ("fastpaxos-proxy", (DEPLOY / "fastpaxos-proxy.service").read_text()),
], ids=["unit", "template", "archive", "proxy"])
def test_systemd_finds_nothing_in_the_unit(name: str, text: str, tmp_path: Path) -> None:
    analyze, copy = require_tool("systemd-analyze"), tmp_path / f"{name}.service"
    copy.write_text(text.replace("/usr/local/bin/fastpaxos-live", sys.executable))  # it must exist
    copy.chmod(0o644)
    done = subprocess.run([analyze, "verify", copy], capture_output=True, text=True)
    assert (done.returncode, [line for line in done.stderr.splitlines() if "fastpaxos" in line]) == (0, [])


def test_a_timer_verifies_what_the_archiver_writes(tmp_path: Path) -> None:
    archive, verify = ((DEPLOY / f"fastpaxos-{name}.service").read_text() for name in ("archive", "verify"))
    assert Unit(verify).all("ExecStart")[1:] == ["verify", "${ARCHIVE_URL}", "$VERIFY_OPTIONS"]
    assert {name for name, _ in {*Unit(archive).lines} - {*Unit(verify).lines}} == {
        "Environment", "ExecStart", "Restart", "RestartSec"}
    verify = verify.replace("/usr/local/bin/fastpaxos-live", sys.executable)
    for kind, text in ("service", verify), ("timer", texts_for([])["fastpaxos-verify.timer"]):
        (copy := tmp_path / f"fastpaxos-verify.{kind}").write_text(text)
        copy.chmod(0o644)
    words = [require_tool("systemd-analyze"), "verify", *tmp_path.iterdir()]
    done = subprocess.run(words, capture_output=True, text=True)
    assert (done.returncode, [line for line in done.stderr.splitlines() if "fastpaxos" in line]) == (0, [])


@pytest.mark.long
def test_systemd_rates_the_unit_as_confined() -> None:
    words = [require_tool("systemd-analyze"), "security", "--offline=true", "--threshold=20"]  # of 100
    done = subprocess.run([*words, DEPLOY / "fastpaxos.service"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_template_is_the_unit_with_a_number() -> None:
    assert Unit(TEMPLATE.replace("-%i", "")).lines == Unit(UNIT).lines


def test_each_cell_of_a_cluster_is_the_single_one_with_a_number() -> None:
    found = manifests("kubernetes-cluster.yaml")
    for kind in ("StatefulSet", "PodDisruptionBudget"):
        (single,) = [one["spec"] for one in manifests() if one["kind"] == kind]
        cells = {one["metadata"]["name"]: json.dumps(one["spec"]) for one in found if one["kind"] == kind}
        assert list(cells) == ["cell-1", "cell-2", "cell-3"]
        for name, text in cells.items():
            assert text.count(f'"app.kubernetes.io/instance": "{name}"') == text.count('"app.kubernetes.io/name"')
            label = f'"app.kubernetes.io/instance": "{name}"'
            spec = json.loads(re.sub(f", {label}|{label}, ", "", text))
            for container in spec["template"]["spec"]["containers"] if kind == "StatefulSet" else ():
                del container["args"], container["env"][0]  # these choose the cell's file
            assert spec == single


def test_images_and_directories_have_this_version() -> None:
    pages = ("start/install.md", *(f"operate/{name}.md" for name in ("deploy", "containers", "backup", "restore")))
    for path in [*filter(Path.is_file, DEPLOY.rglob("*")), *(ROOT / "docs" / page for page in pages)]:
        named = re.findall(r"fastpaxos(?:.live)?[:-](\d+\.\d+\.\d+)", path.read_text())
        assert set(named) <= {__version__}, path


def test_new_never_comes_without_the_safe_bootstrap() -> None:
    assert "FASTPAXOS_BOOTSTRAP=all" in Unit(UNIT).all("Environment")
    assert IMAGE.env("")["FASTPAXOS_BOOTSTRAP"] == "all"


def test_pods_have_the_user_of_the_image() -> None:
    assert IMAGE.all("USER") == ["{runAsUser}:{runAsGroup}".format(**POD["securityContext"])]
    assert POD["securityContext"]["runAsUser"] != 0


def test_each_cell_has_the_members_that_its_init_names() -> None:
    services = COMPOSE["services"]
    names = {name: service["environment"]["FASTPAXOS_NAME"] for name, service in services.items() if name != "init"}
    assert [word for word in services["init"]["command"] if "=" in word] == [f"{names[host]}={host}" for host in names]
    pods = [f"fastpaxos-{number}" for number in range(STATEFUL_SET["replicas"])]
    assert pods_of("fastpaxos", 3, is_cluster=False) == [
        f"{pod}={pod}.{STATEFUL_SET['serviceName']}.fastpaxos.svc" for pod in pods]


def test_compose_publishes_ports_only_to_its_own_machine() -> None:
    ports = [port for service in COMPOSE["services"].values() for port in service.get("ports", ())]
    assert ports and all(port.startswith("127.0.0.1:") for port in ports)


def test_the_copy_of_a_backup_does_not_count_against_a_replicas_memory() -> None:
    for service in COMPOSE["services"].values():
        assert "mem_limit" not in service or "/tmp" in service["volumes"] and "tmpfs" not in service
    assert [volume["emptyDir"] for volume in POD["volumes"] if "emptyDir" in volume] == [{}]


def test_a_new_pod_is_not_ready_while_a_peer_may_know_its_old_address() -> None:
    (container,) = POD["containers"]
    assert container["readinessProbe"].get("initialDelaySeconds", 0) >= 30


@pytest.mark.parametrize("file", ["kubernetes.yaml", "kubernetes-cluster.yaml"])
def test_a_pod_serves_until_the_nodes_know_that_it_stops(file: str) -> None:
    for pod in [one["spec"]["template"]["spec"] for one in manifests(file) if one["kind"] == "StatefulSet"]:
        program, seconds = pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
        # The grace period includes the hook, and most of it must be left for the replica.
        assert program == "sleep" and 0 < int(seconds) < pod.get("terminationGracePeriodSeconds", 30) / 2


def test_a_replica_outlives_a_child_that_the_kernel_kills() -> None:
    assert Unit(UNIT).get("OOMPolicy") == "continue"


def test_a_cell_that_stops_leaves_the_sockets_of_the_others() -> None:
    unit = Unit(TEMPLATE)
    assert (unit.get("RuntimeDirectory"), unit.get("RuntimeDirectoryPreserve")) == ("fastpaxos", "yes")


def test_the_image_can_archive_to_a_bucket() -> None:
    (install,) = [line for line in stages()[0].all("RUN") if "pip install" in line]
    assert "[archive]" in install


def test_the_build_gets_the_source_but_no_secret_and_nothing_built() -> None:
    wanted = ["setup.py", "pyproject.toml", "README.md", "LICENSE", "src/fastpaxos_live/core/log/paxos.pyx",
              "tests/mutants/scopes.py", "deploy/haproxy.cfg", "src/fastpaxos_live/deploy", "bench/__main__.py",
              "deploy/chart/templates/_pods.tpl"]
    unwanted = ["cell/secret", "fastpaxos-data/secret", ".git/config", ".venv/pyvenv.cfg", "backup.fpl",
                "src/fastpaxos_live/_core.abi3.so", "src/fastpaxos_live/generated/machines.py",
                "deploy/fastpaxos-password"]
    assert [path for path in wanted + unwanted if is_ignored(path)] == unwanted
