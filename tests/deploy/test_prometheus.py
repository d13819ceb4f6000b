"""A real Prometheus with the files of deploy/, and a cell of processes with TLS and a password."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml
from tests.deploy.files import DEPLOY
from tests.kit import clusters
from tests.kit.clusters import waiting_cells
from tests.kit.programs import require_tool

from fastpaxos_live.client.login import Login, Trust
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, free_ports, listens, wait_until
from fastpaxos_live.text import Address

pytestmark = pytest.mark.long

PASSWORD = "scrape-Passw0rd"
# redis_exporter's, which don't follow the conventions
MISNAMED = re.compile(r"redis_rdb_\w+_duration_sec ")


class Prometheus:
    """A client of its HTTP API."""

    def __init__(self, port: int) -> None:
        self.port = port

    def query(self, expression: str) -> list[dict[str, Any]]:
        with closing(HTTPConnection(HOST, self.port, timeout=WAIT_S)) as connection:
            connection.request("GET", f"/api/v1/query?{urlencode({'query': expression})}")
            response = connection.getresponse()
            body = response.read()
        if response.status == 503:  # it is starting
            return []
        assert response.status == 200, (expression, body)
        return json.loads(body)["data"]["result"]

    def firing(self) -> set[tuple[str, str]]:
        """Return name and instance of the alerts, but for those that a busy test machine may cause."""
        alerts = [each["metric"] for each in self.query('ALERTS{alertstate="firing",alertname!~".*(Slow|Concern).*"}')]
        return {(alert["alertname"].removeprefix("Fastpaxos"), alert.get("instance", "")) for alert in alerts}


@contextmanager
def prometheus_for(cell: Cell, directory: Path, *others: Cell) -> Iterator[Prometheus]:
    """Run it with the files of deploy/; only the targets and the times differ."""
    config = yaml.safe_load(re.sub(r"# (?=\w+: )", "", (DEPLOY / "prometheus.yaml").read_text()))  # with TLS
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    (job,) = config["scrape_configs"]
    config["scrape_configs"] = [
        job | {"job_name": job["job_name"] + "+" * at,
               "static_configs": [{"targets": [f"{HOST}:{port}" for port in one.admin_ports.values()]}]}
        for at, one in enumerate((cell, *others))]
    if is_plain := not (cell.directory / "tls").exists():
        for one in config["scrape_configs"]:
            del one["scheme"], one["tls_config"], one["basic_auth"]
    (directory / "prometheus.yaml").write_text(yaml.safe_dump(config))
    (directory / "alerts.yaml").write_text(re.sub(r"for: \d+[sm]\n", "for: 2s\n", (DEPLOY / "alerts.yaml").read_text()))
    (directory / job["basic_auth"]["password_file"]).write_text(PASSWORD + "\n")
    if not is_plain:
        shutil.copy(cell.directory / "tls/ca.crt", directory)
    (port,) = free_ports(1)
    command = [require_tool("prometheus"), "--config.file=prometheus.yaml", "--storage.tsdb.path=series"]
    with subprocess.Popen([*command, f"--web.listen-address={HOST}:{port}"], cwd=directory) as process:
        try:
            wait_until(lambda: listens(port), "Prometheus")
            yield Prometheus(port)
        finally:
            process.kill()


def promtool(*words: object, input: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([require_tool("promtool"), *map(str, words)], input=input, capture_output=True)


def test_promtool_accepts_the_rules() -> None:
    done = promtool("check", "rules", DEPLOY / "alerts.yaml")
    assert done.returncode == 0, done


def check_conventions(cell: Cell) -> None:
    login = Login("prometheus", PASSWORD.encode(), trust=Trust.of_replica(cell.directory / "tls", "r1"))
    with closing(login.admin(Address(HOST, cell.admin_ports[cell.master()]), WAIT_S)) as connection:
        text = connection.get("/metrics").read()
    assert b"fastpaxos_commit_duration_seconds_bucket" in text
    findings = promtool("check", "metrics", input=text).stderr.decode().splitlines()
    assert [line for line in findings if not MISNAMED.match(line)] == []


def check_dashboard(cell: Cell, prometheus: Prometheus) -> None:
    panels = json.loads((DEPLOY / "grafana.json").read_text())["panels"]
    for expression in (target["expr"] for panel in panels for target in panel["targets"]):
        query = expression.replace("$job", "fastpaxos").replace("$__rate_interval", "1m")

        def has_data(query: str = query) -> bool:
            with cell.client(cell.master()) as client:
                client.pipeline(transaction=False).set("k", "v").get("k").incr("k").execute(raise_on_error=False)
            return any(each["value"][1] != "NaN" for each in prometheus.query(query))

        wait_until(has_data, f"data for {query}")


def test_a_cell_is_scraped_and_its_failures_fire_alerts(tmp_path: Path) -> None:
    with Cell(tmp_path / "cell", lease=LONG_LEASE, password="top-Passw0rd", tls=True) as cell:
        master = cell.master()
        cell.client(master).execute_command("ACL", "SETUSER", "prometheus", "on", f">{PASSWORD}", "+info")
        cell.wait_equal()
        check_conventions(cell)
        first, second = (i for i in cell.ids if i != master)
        down = {i: ("ReplicaDown", f"{HOST}:{cell.admin_ports[i]}") for i in cell.ids}
        with prometheus_for(cell, tmp_path) as prometheus:
            wait_until(lambda: len(prometheus.query("fastpaxos_failures_tolerated == 1")) == 3, "three healthy targets")
            wait_until(lambda: not prometheus.query('ALERTS{alertname!~".*(Slow|Concern).*"}'), "no alerts")
            cell.kill(first)
            wait_until(lambda: prometheus.firing() == {down[first], ("ToleranceReduced", "")}, "the alerts")
            check_dashboard(cell, prometheus)
            cell.kill(second)
            wait_until(lambda: prometheus.firing() >= {down[second], ("NoMaster", "")}, "the alert of the outage")
            cell.start(first, second)
            wait_until(lambda: not prometheus.firing(), "the end of the alerts")


def test_the_alerts_and_the_dashboard_of_a_cluster(tmp_path: Path) -> None:
    with (
        waiting_cells(tmp_path, 2) as (first, second),
        prometheus_for(first, tmp_path, second) as prometheus,
    ):
        wait_until(lambda: prometheus.firing() == {("CellWithoutCluster", "")}, "the alert of new cells")
        clusters.tool("add", first, second)
        first.client(1).set(clusters.key_in(clusters.slots_of(first)), "v")
        wait_until(lambda: not prometheus.firing(), "its end")
        queries = {
            panel["title"]: panel["targets"][0]["expr"].replace("$job", ".*").replace("$__rate_interval", "1m")
            for panel in json.loads((DEPLOY / "grafana-cluster.json").read_text())["panels"]}
        for query in queries.values():
            wait_until(lambda query=query: prometheus.query(query), f"data for {query}")
        served = queries["Slots served, of 16384"]
        wait_until(lambda: prometheus.query(served)[0]["value"][1] == "16384", "all slots")
        second.kill(1)
        wait_until(lambda: ("CellsSilent", "") in prometheus.firing(), "the alert of the other cell")
        assert prometheus.query(served)[0]["value"][1] == "8192"
