"""What `doctor` objects to fires an alert: promtool evaluates the rules on made-up series."""

import subprocess
import urllib.request

import pytest
import yaml
from tests.deploy.files import DEPLOY
from tests.kit.programs import require_tool

from fastpaxos_live.testing import HOST, Cell, free_ports, listens, wait_until

FULL = {"redis_memory_used_bytes": 95, "redis_mem_not_counted_for_eviction_bytes": 0, "redis_memory_max_bytes": 100}
SUM, SECOND = 'fastpaxos_cluster_checksum cluster_id="c",of="users"', 'instance="b"'
# By alert: series with which it fires, and the changes that end it.
CASES = {
    "MemoryNearlyFull": (
        FULL | {'redis_instance_info maxmemory_policy="volatile-lru"': 1},
        {"redis_db_keys_expiring": 5},
    ),
    "WritesRefused": ({"fastpaxos_memory_refusals_total": "0+1"}, {"fastpaxos_memory_refusals_total": 7}),
    "FsyncRelaxed": (
        {'fastpaxos_fsync_policy policy="never"': 1},
        {'fastpaxos_fsync_policy policy="never"': "_", 'fastpaxos_fsync_policy policy="always"': 1},
    ),
    "UpgradeUnfinished": ({"fastpaxos_level": 7, "fastpaxos_level_supported": 8}, {"fastpaxos_level": 8}),
    "ImportUnfinished": ({"fastpaxos_import_following": 1}, {"fastpaxos_import_following": 0}),
    "FilesDiffer": (
        {"fastpaxos_level": 8, f"fastpaxos_level {SECOND}": 8, 'fastpaxos_file_setting name="timeout"': 1},
        {f'fastpaxos_file_setting name="timeout",{SECOND}': 1},
    ),
    "UndoShort": (
        {"fastpaxos_undo_since_timestamp_seconds": "0+120", "fastpaxos_undo_wanted_seconds": 3600},
        {"fastpaxos_undo_since_timestamp_seconds": 0},
    ),
    "BackupOld": ({"fastpaxos_last_backup_timestamp_seconds": 1}, {"fastpaxos_archive_lag_seconds": 1}),
    "CellsDiffer": ({SUM: 1, f"{SUM},{SECOND}": 2}, {SUM: 2}),
    "SlotsUnserved": ({SUM: 1, "fastpaxos_cluster_slots": 8192}, {"fastpaxos_cluster_slots": 16384}),
    "DiskNearlyFull": (
        {"fastpaxos_disk_free_bytes": 5, "fastpaxos_disk_size_bytes": 100},
        {"fastpaxos_disk_free_bytes": 50},
    ),
    "LoopSaturated": ({"fastpaxos_io_threads_suggested": 3}, {"fastpaxos_io_threads_suggested": 0}),
}


def unit_test(series, alerts):
    rows = []
    for key, value in series.items():
        name, _, labels = key.partition(" ")
        rows.append({"series": f'{name}{{job="fastpaxos",{labels}}}', "values": f"{value}x1500"})
    firing = [{"labels": f'{{alertname="Fastpaxos{name}"}}', "value": 1} for name in alerts]
    query = {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "50h", "exp_samples": firing}
    return {"interval": "2m", "input_series": rows, "promql_expr_test": [query]}


@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_an_alert_fires_alone_and_only_with_its_cause(tmp_path, name):
    bad, cure = CASES[name]
    tests = [unit_test(bad, [name]), unit_test(bad | cure, [])]
    plan = {"rule_files": [str(DEPLOY / "alerts.yaml")], "evaluation_interval": "1h", "tests": tests}
    (tmp_path / "plan.yaml").write_text(yaml.safe_dump(plan))
    assert subprocess.call([require_tool("promtool"), "test", "rules", tmp_path / "plan.yaml"]) == 0


@pytest.mark.long
def test_redis_exporter_reads_keys_at_a_follower(tmp_path):
    program, (port,) = require_tool("prometheus-redis-exporter"), free_ports(1)
    with Cell(tmp_path) as cell:
        cell.client(cell.master(), db=1).rpush("jobs", 1, 2, 3)
        follower = cell.ports[min({*cell.ids} - {cell.master()})]
        words = f"-redis.addr {HOST}:{follower} -web.listen-address {HOST}:{port} -check-single-keys db1=jobs"
        with subprocess.Popen([program, *words.split()]) as exporter:
            try:
                wait_until(lambda: listens(port), "the exporter")
                with urllib.request.urlopen(f"http://{HOST}:{port}/metrics") as response:
                    assert b'redis_key_size{db="db1",key="jobs"} 3' in response.read()
            finally:
                exporter.kill()
