"""The alerts of an archive, which promtool evaluates on made-up series with a sample a minute."""

import subprocess

import pytest
import yaml
from tests.deploy.files import DEPLOY
from tests.kit.programs import require_tool

LAG, GAPS = "fastpaxos_archive_lag_seconds", "fastpaxos_archive_gaps_total"
CASES = [  # a metric, its values at each archiver, and the alert
    ("up", ["1 0x9"], "ArchiverDown"),
    ("up", ["1 0x9", "1x10"], None),
    (LAG, ["0+60x10"], "ArchiveLags"),
    (LAG, ["0+60x10", "1x10"], None),
    (GAPS, ["0 0 1x8"], "ArchiveGap"),
    (GAPS, ["1x10"], "ArchiveGap"),
    (GAPS, ["0x10"], None),
]


@pytest.mark.long
@pytest.mark.parametrize(("metric", "archivers", "alert"), CASES)
def test_an_alert_fires_unless_another_archiver_does_the_work(tmp_path, metric, archivers, alert):
    require_tool("promtool")
    series = [
        {"series": f'{metric}{{job="archive",cell="shop",instance="a{at}"}}', "values": values}
        for at, values in enumerate(archivers)
    ]
    check = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing",job="archive"})',
        "eval_time": "8m",
        "exp_samples": [{"labels": f'{{alertname="Fastpaxos{alert}"}}', "value": 1}] if alert else [],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [check]}
    (file := tmp_path / "test.yaml").write_text(
        yaml.safe_dump({"rule_files": [str(DEPLOY / "alerts.yaml")], "tests": [test]})
    )
    subprocess.run(["promtool", "test", "rules", file], check=True)


BASE, TIP = "fastpaxos_archive_base_timestamp_seconds", "fastpaxos_archive_instance"
UNIT = 'node_systemd_unit_state{name="fastpaxos-verify.service",state="failed"}'
BEGUN, PASSED, ACTIVE = (
    f'kube_cronjob_status_{name}{{cronjob="orders-verify-archive"}}'
    for name in ("last_schedule_time", "last_successful_time", "active")
)


@pytest.mark.long
@pytest.mark.parametrize(
    ("series", "alert"),
    [
        ({BASE: "60", TIP: "0+1"}, "BaseOld"),
        ({BASE: "60", TIP: "5"}, None),
        ({BASE: "86400", TIP: "0+1"}, None),
        ({UNIT: "1"}, "Unverified"),
        ({UNIT: "0"}, None),
        ({BEGUN: "60", ACTIVE: "0"}, "Unverified"),
        ({BEGUN: "60", PASSED: "30", ACTIVE: "0"}, "Unverified"),
        ({BEGUN: "60", PASSED: "30", ACTIVE: "1"}, None),
        ({BEGUN: "60", PASSED: "90", ACTIVE: "0"}, None),
    ],
)
def test_an_old_base_and_a_failed_check_fire_an_alert(tmp_path, series, alert):
    check = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "60h",
        "exp_samples": [{"labels": f'{{alertname="FastpaxosArchive{alert}"}}', "value": 1}] if alert else [],
    }
    rows = [{"series": name, "values": f"{values}x1800"} for name, values in series.items()]
    test = {"interval": "2m", "input_series": rows, "promql_expr_test": [check]}
    plan = {"rule_files": [str(DEPLOY / "alerts.yaml")], "evaluation_interval": "1h", "tests": [test]}
    (file := tmp_path / "test.yaml").write_text(yaml.safe_dump(plan))
    subprocess.run([require_tool("promtool"), "test", "rules", file], check=True)
