"""An archiver keeps a young base, notices what the store has lost, and stops with all writes."""

import socket
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from types import SimpleNamespace

import pytest
from tests.cell.test_archive import objects_in, value_at
from tests.kit.archives import Archiver, Tools

from fastpaxos_live.ops.archive import archiver as archiving
from fastpaxos_live.ops.archive import upkeep
from fastpaxos_live.ops.archive.generation import Generation
from fastpaxos_live.ops.archive.store import open_store
from fastpaxos_live.ops.migrate.write.target import Target
from fastpaxos_live.testing import Cell, free_ports, wait_until
from fastpaxos_live.text import parse_address

RIGHTS = "%R~* &* +info +dump +acl|list +psubscribe"


def newest_base(url):
    return int(objects_in(url, "note")[-1].name)


def test_a_due_base_gets_its_snapshot_and_a_stop_leaves_no_write(tmp_path):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, url, "--base-every", 1) as archiver:
        client = cell.client(1)
        client.set("n", 0)
        last = archiver.wait_for(cell)
        wait_until(lambda: newest_base(url) >= last, "a base")
        client.set("n", 1)
        archiver.wait_for(cell)  # so the next round is a second away
        client.set("n", 2)
        archiver.stop()
        assert value_at(url, b"n") == b"2"
        assert "the archive has all that the cell had committed" in archiver.log.read_text()


@pytest.mark.long
def test_a_stop_without_the_cell_says_that_writes_may_be_missing(tmp_path):
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, tmp_path / "archive") as archiver:
        last = archiver.wait_for(cell)
        cell.pause(1)
        archiver.process.terminate()
        assert archiver.process.wait(30) == 1
        said = archiver.log.read_text().splitlines()[-2]
        assert "the archive may lack writes" in said and f"{last}" in said


@pytest.mark.long
def test_an_archiver_that_may_not_ask_for_a_snapshot_warns(tmp_path):
    with Cell(tmp_path / "cell", 1) as cell:
        cell.client(1).execute_command("ACL", "SETUSER", "archiver", "on", ">secret", *RIGHTS.split())
        login = {"FASTPAXOS_USER": "archiver", "FASTPAXOS_PASSWORD": "secret"}
        with Archiver(cell, tmp_path / "archive", "--base-every", 1, env=login) as archiver:
            wait_until(lambda: "give it +bgsave" in archiver.log.read_text(), "the warning")
            cell.client(1).set("k", "later")
            archiver.wait_for(cell)
            assert archiver.log.read_text().count("+bgsave") == 1


@pytest.mark.long
@pytest.mark.parametrize(("folder", "writes"), [("base", 0), ("base", 3), ("log", 3)])
def test_a_lost_object_is_counted_and_made_up_for(tmp_path, capsys, folder, writes):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell:
        client = cell.client(1)
        client.set("n", 0)
        client.save()
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            for _ in range(writes):
                client.incr("n")
                archiver.wait_for(cell)
            if folder == "base":
                objects_in(url, folder)[-1].unlink()
                wait_until(lambda: archiver.metric("gaps_total") == 1, "the count")
            else:  # the log is listed at the start, and then seldom
                archiver.stop()
                objects_in(url, folder)[-2].unlink()
        with Archiver(cell, url) as archiver:
            last = archiver.wait_for(cell)
            wait_until(lambda: newest_base(url) == last and any(url.glob(f"*/*/base/{last:020}")), "a new base")
            wait_until(lambda: archiver.metric("base_timestamp_seconds") > 0, "the metric")
            assert folder == "base" or archiver.metric("gaps_total") == 1
    assert value_at(url, b"n") == b"%d" % writes
    assert Tools(capsys)("restore", url, "--data", tmp_path / "new")["keys"] == 1


@pytest.mark.long
def test_metrics_without_a_host_are_served_in_both_families(tmp_path):
    [port] = free_ports(1)
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, tmp_path / "archive", "--metrics", f":{port}"):
        for host in ["127.0.0.1", "[::1]"] if has_ipv6() else ["127.0.0.1"]:
            url = f"http://{host}:{port}/metrics"
            wait_until(lambda url=url: b"lag_seconds" in urllib.request.urlopen(url, timeout=5).read(), host)


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def with_two_bases(cell, url):
    """Archive a cell so that its first base has a log of several objects."""
    with Archiver(cell, url) as archiver:
        for _ in range(2):
            cell.client(1).incr("n")
            last = archiver.wait_for(cell)
        cell.client(1).save()
        wait_until(lambda: newest_base(url) >= last, "a base")


@pytest.mark.long
def test_verify_takes_what_retention_is_removing_for_no_damage(tmp_path, capsys, monkeypatch):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell:
        with_two_bases(cell, url)
    objects_in(url, "note")[0].unlink()  # retention begins with the notes

    def fetch_spans(generation, firsts, real=Generation.fetch_spans):
        (url / generation.folder / f"log/{1:020}").unlink(missing_ok=True)
        return real(generation, firsts)

    monkeypatch.setattr(Generation, "fetch_spans", fetch_spans)
    assert "no damage found" in Tools(capsys).text("verify", url)


@pytest.mark.long
def test_an_archiver_whose_clock_is_ahead_removes_nothing_early(tmp_path, monkeypatch):
    url, stop, looks = tmp_path / "archive", Event(), []
    with Cell(tmp_path / "cell", 1) as cell, ThreadPoolExecutor(1) as thread:
        with_two_bases(cell, url)
        before = objects_in(url, "note")
        monkeypatch.setattr(upkeep, "time", SimpleNamespace(monotonic=time.monotonic, time=lambda: time.time() + 1e8))
        monkeypatch.setattr(upkeep, "expire", lambda *given, real=upkeep.expire: looks.append(real(*given)))
        target, options = Target(parse_address(cell.addresses())), archiving.Options(keep_s=86_400)
        running = thread.submit(archiving.Archiver(target, open_store(str(url)), options, stop).run)
        try:
            wait_until(lambda: looks, "retention")
        finally:
            stop.set()
        running.result()
    assert looks == [0] and objects_in(url, "note")[:2] == before
