"""All views of a cluster's health agree, at each replica."""

import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from tests.kit import clusters
from tests.releases.interface import called

from fastpaxos_live.testing import Cell, wait_until


def views(cell, i, other):
    """Return what replica i says about the other cell."""
    ports = {*other.ports.values()}
    with cell.client(i, decode_responses=True, protocol=3) as client:
        info = client.info("cluster")
        client.response_callbacks.clear()
        nodes, shards, slots, fields = (
            client.execute_command("CLUSTER", word) for word in ("NODES", "SHARDS", "SLOTS", "INFO"))
    lines = [line.split() for line in nodes.splitlines() if any(f":{port}@" in line for port in ports)]
    counts = dict(line.split(":") for line in fields.split())
    return {
        "nodes": {("fail" in words[2], words[7]) for words in lines},
        "shards": {node["health"] for shard in shards for node in shard["nodes"] if node["port"] in ports},
        "listed": {node[1] for _, _, *of_run in slots for node in of_run} & ports == ports,
        "slots": (counts["cluster_state"], int(counts["cluster_slots_ok"]), int(counts["cluster_slots_fail"])),
        "silent": (info["cluster_cells_silent"], info["cluster_cell1"]["silent"]),
    }


UP = {
    "nodes": {(False, "connected")}, "shards": {"online"}, "listed": True, "slots": ("ok", 16384, 0), "silent": (0, 0)}
DOWN = {
    "nodes": {(True, "disconnected")}, "shards": {"fail"}, "listed": True, "slots": ("ok", 8192, 8192),
    "silent": (1, 1)}


@pytest.mark.long
def test_a_dead_cell_is_down_in_each_view_until_it_returns(tmp_path):
    def all_show(expected, what):
        wait_until(lambda: all(views(first, i, second) == expected for i in first.running()), what, 30)

    with clusters.cluster(tmp_path, 2, replicas=3) as (first, second):
        all_show(UP, "a cell that is up")
        second.kill()
        all_show(DOWN, "a cell that is down")
        assert json.loads(called("status", first.addresses(), "--json"))["cluster"]["slots_served"] == 8192
        first.kill(first.master())
        first.wait_ready()
        all_show(DOWN, "the same under a new master")
        second.start()
        all_show(UP, "a cell that is back")


def age(tls_dir):
    """Replace r1's certificate by one of five years that has a day left."""
    path, now = tls_dir / "replica-r1.crt", datetime.now(UTC)
    old = x509.load_pem_x509_certificate(path.read_bytes())
    aged = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), old.serial_number + 1)
    aged = aged.not_valid_before(now - timedelta(days=1824)).not_valid_after(now + timedelta(hours=25))
    for extension in old.extensions:
        aged = aged.add_extension(extension.value, extension.critical)
    key = serialization.load_pem_private_key((tls_dir / "ca.key").read_bytes(), None)
    path.write_bytes(aged.sign(key, old.signature_hash_algorithm).public_bytes(serialization.Encoding.PEM))


@pytest.mark.long
def test_a_dying_certificate_fails_the_strict_doctor_of_each_cell(tmp_path, monkeypatch):
    def cell(n):
        return Cell(tmp_path / f"c{n}", 1, tls=True, settings={"name": f"c{n}", "id": 4710 + n, "cluster": True})

    first = cell(1)
    shutil.copytree(first.tls_dir, tmp_path / "c2/tls")  # the cells of a cluster share their CA
    second = cell(2)
    age(second.tls_dir)
    monkeypatch.setenv("FASTPAXOS_CA_FILE", str(first.tls_dir / "ca.crt"))
    with first, second:
        clusters.tool("add", first, second)
        for asked, check in (first, "renewals"), (second, "certificates"):
            assert "doctor --strict" in called("doctor", asked.addresses())
            checks = json.loads(called("doctor", "--strict", "--json", asked.addresses(), codes=(1,)))["checks"]
            assert [one["name"] for one in checks if one["result"] == "failed"] == [check]
