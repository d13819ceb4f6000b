"""The unit and the sidecars of the proxy name the cells of deploy/, and their commands serve an application."""

import re
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest
import redis
import yaml
from tests.deploy.files import DEPLOY, Unit, manifests, stages
from tests.deploy.test_compose import parsed
from tests.kit.programs import command

from fastpaxos_live.cli.proxy import PORT
from fastpaxos_live.ops.proxy import STOP_S
from fastpaxos_live.ops.setup.kubernetes import pods_of
from fastpaxos_live.proxy.proxy import Options
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, free_ports, inherited, wait_until

SERVICES = yaml.safe_load((DEPLOY / "compose-proxy.yaml").read_text())["services"]
(SIDECAR,) = manifests("kubernetes-proxy.yaml")[0]["spec"]["template"]["spec"]["initContainers"]
PASSWORD = "PASSWORD"  # as in the heads of the files


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, password="secret", lease=LONG_LEASE) as cell:
        yield cell


@contextmanager
def serving(cell, arguments, env, port):
    """Run the program. After the body it must serve a client, and end well."""
    with subprocess.Popen(command(*arguments), env=inherited() | env) as process:
        try:
            yield
            with redis.Redis(HOST, port, password="secret", socket_timeout=WAIT_S) as client:
                assert client.incr("visits") == int(cell.client(1).get("visits"))
            process.terminate()
            assert process.wait(WAIT_S) == 0
        finally:
            process.kill()


def test_the_sidecars_name_the_members_of_their_cells() -> None:
    replicas = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"].keys() - {"init"}
    assert SERVICES["proxy"]["command"][1].split(",") == [f"{name}:7001" for name in sorted(replicas)]
    pods = pods_of("fastpaxos", 3, is_cluster=False)
    assert SIDECAR["args"][1].split(",") == [f"{pod.partition('=')[2]}:7001" for pod in pods]


def test_a_sidecar_outlives_its_application_and_has_room_for_its_buffers() -> None:
    proxy, app, mib = SERVICES["proxy"], SERVICES["app"], 2 * Options().memory_bytes >> 20
    assert app["network_mode"] == proxy["network_mode"] == "service:network"  # so it outlasts a restart of the proxy
    assert app["depends_on"]["proxy"]["condition"] == "service_healthy"
    assert int(proxy["stop_grace_period"].removesuffix("s")) > STOP_S and SIDECAR["restartPolicy"] == "Always"
    assert (proxy["mem_limit"], SIDECAR["resources"]["limits"]["memory"]) == (f"{mib}m", f"{mib}Mi")


@pytest.mark.long
def test_compose_reads_the_sidecar(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PROXY_PASSWORD", PASSWORD)
    services = parsed(DEPLOY / "compose.yaml", DEPLOY / "compose-proxy.yaml")
    assert services["proxy"]["environment"]["FASTPAXOS_PASSWORD"] == PASSWORD
    assert services["network"]["networks"] == services["r1"]["networks"]


@pytest.mark.long
@pytest.mark.parametrize("file", ["compose-proxy.yaml", "kubernetes-proxy.yaml"])
def test_the_command_of_a_sidecar_passes_its_probe_and_serves(cell: Cell, file: str) -> None:
    if file == "compose-proxy.yaml":
        service = SERVICES["proxy"]
        (name, _), (_, *probe) = service["command"], service["healthcheck"]["test"]
        env = {key: re.sub(r"\${.*}", PASSWORD, value) for key, value in service["environment"].items()}
    else:
        (name, _), probe = SIDECAR["args"], SIDECAR["startupProbe"]["exec"]["command"]
        env = {one["name"]: one.get("value", PASSWORD) for one in SIDECAR["env"]}
    (rule,) = re.findall(r"ACL SETUSER .*", (DEPLOY / file).read_text())
    cell.client(1).execute_command(*rule.split())
    [port], of_image = free_ports(1), {key: value for key, value in stages()[-1].env("").items() if key != "PATH"}
    probe = [sys.executable, *(word.replace(str(PORT), str(port)) for word in probe[1:])]

    def is_healthy() -> bool:
        return not subprocess.run(probe, capture_output=True).returncode

    assert not is_healthy()
    with serving(cell, [name, cell.addresses(), "--port", port], of_image | env, port):
        wait_until(is_healthy, "the probe")


@pytest.mark.long
def test_the_command_of_the_unit_says_that_it_is_ready_and_serves(cell: Cell, tmp_path) -> None:
    unit, [port] = Unit((DEPLOY / "fastpaxos-proxy.service").read_text()), free_ports(1)
    values = {"${CELL}": [cell.addresses()], "$PROXY_OPTIONS": ["--port", port]}
    _, *arguments = (each for word in unit.all("ExecStart") for each in values.get(word, [word]))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(path := str(tmp_path / "notify"))
        systemd.settimeout(WAIT_S)
        with serving(cell, arguments, {"FASTPAXOS_PASSWORD": "secret", "NOTIFY_SOCKET": path}, port):
            assert unit.get("Type") == "notify" and b"READY=1" in systemd.recv(4096)
