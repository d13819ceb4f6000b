"""An archive in the bucket of a real S3 server, or of one that fails."""

import shutil
import signal
import threading
import time
from contextlib import ExitStack, suppress
from random import Random

import pytest
import redis
from tests.cell.test_archive import restore
from tests.kit import buckets, clusters
from tests.kit.archives import KEY, SECRET, Archiver, Tools, s3_server

from fastpaxos_live.client import Client
from fastpaxos_live.disk.tools.replay import Moment, entries
from fastpaxos_live.ops.archive.reading import chosen, histories_at
from fastpaxos_live.ops.archive.store import StoreFailed, open_store
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, wait_until

pytestmark = pytest.mark.long
URL = "s3://bucket/shop"
KEYS = 50


@pytest.fixture
def server(tmp_path, monkeypatch):
    with s3_server(tmp_path / "s3", monkeypatch) as process:
        yield process


def test_what_is_assumed_of_a_bucket(server, monkeypatch):
    store, names = open_store(URL), [f"{number:020}" for number in range(1100)]  # more than a page
    assert all(store.create(f"c/g/log/{name}", b"first") for name in names)
    assert not store.create(f"c/g/log/{names[0]}", b"second") and store.read(f"c/g/log/{names[0]}") == b"first"
    assert store.names("c/g/log") == names and store.names("c/g/log", names[49]) == names[50:]
    assert (store.folders(), store.folders("c"), store.names("c"), store.names("c/g/none")) == (["c"], ["g"], [], [])

    large = bytes(range(256)) * 4096
    for parts in [large] * 20, [b"another"]:
        store.upload("c/g/base/1", iter(parts), 20 << 20)
    assert store.read("c/g/base/1", (20 << 20) - 3, 100) == large[-3:] and store.read("c/g/base/1", 20 << 20, 9) == b""

    def failing():
        yield from [large] * 10
        raise LookupError

    with pytest.raises(LookupError):
        store.upload("c/g/base/2", failing(), 20 << 20)
    with pytest.raises(FileNotFoundError):
        store.read("c/g/base/2", 0, 10)
    for name, wrong in ("ACCESS_KEY_ID", "an-unknown-key"), ("SECRET_ACCESS_KEY", "a-wrong-secret"):
        with monkeypatch.context() as patch, pytest.raises(StoreFailed, match="403") as failure:
            patch.setenv(f"AWS_{name}", wrong)
            open_store(URL).create("x", b"")
        assert not any(text in str(failure.value) for text in (wrong, KEY, SECRET))


class Counter(threading.Thread):
    """Writes 1, 2, 3 and so on, each until it is acknowledged, to the key of its remainder. That is the model."""

    def __init__(self, cell):
        super().__init__(daemon=True)
        self.cell, self.is_done, self.times = cell, False, [(0.0, 0.0)]  # by number: first sent, and acknowledged
        self.start()

    def run(self):
        clients = [self.cell.client(i, timeout=2) for i in self.cell.ids]
        while not self.is_done:
            number, sent = len(self.times), time.time()
            while not self.is_done and len(self.times) == number:
                try:
                    clients[0].set(number % KEYS, b"%2000d" % number)
                    self.times.append((sent, time.time()))
                except redis.RedisError:
                    clients.append(clients.pop(0))
                    time.sleep(0.01)
            time.sleep(0.002)

    def advance(self, count):
        goal = len(self.times) + count
        wait_until(lambda: len(self.times) > goal, "more writes", 120)

    def check(self, values, least_s, most_s):
        """Check a state that must have the writes up to one time, and none that began after the other."""
        last = max(map(int, values))
        assert sorted(map(int, values)) == [*range(last - KEYS + 1, last + 1)]
        assert last >= sum(done <= least_s for _, done in self.times) - 1
        assert last >= len(self.times) or self.times[last][0] <= most_s


def test_the_site_is_lost_after_many_faults(server, tmp_path, capsys):
    tool, limits = Tools(capsys), {"snapshot_log_bytes": 1 << 20, "segment_bytes": 1 << 20}
    with Cell(tmp_path / "cell", limits=limits, restarts=True) as cell, ExitStack() as stack:
        counter = Counter(cell)
        counter.advance(2 * KEYS)
        first, second = (stack.enter_context(Archiver(cell, URL, "--base-every", 10)) for _ in range(2))
        first.wait_for(cell)
        began = time.time()
        for _ in range(3):
            cell.restart(cell.master())
            counter.advance(500)
        first.kill()
        third = stack.enter_context(Archiver(cell, URL, "--base-every", 10))
        third.wait_for(cell)
        server.send_signal(signal.SIGSTOP)
        wait_until(lambda: second.metric("lag_seconds") > 60, "a minute without the bucket", 120)
        server.send_signal(signal.SIGCONT)
        second.wait_for(cell)
        wait_until(lambda: second.metric("lag_seconds") < 2, "the archiver")
        counter.advance(500)
        wait_until(lambda: len(histories_at(URL)[4711][0].notes) > 2, "a third base", 120)
        lost = time.time()
        cell.kill()
        counter.is_done = True
        counter.join()
        for archiver in second, third:
            assert archiver.metric("gaps_total") == 0 and SECRET not in archiver.log.read_text()
            archiver.kill()

        restore(tool, URL, cell)
        cell.start(*cell.ids)
        counter.check(cell.client(cell.wait_ready()).mget(range(KEYS)), lost - 5, lost + 1)
    [history] = tool("verify", URL)["histories"]
    assert history["bases"] > 2
    for step in range(10):
        moment = Moment(time_ms=round(1000 * (began + (lost - 5 - began) * step / 10)))
        replica = chosen(histories_at(URL)[4711], moment).state_at(moment).replica
        values = [entry.value for entry in entries(replica, 0)]
        counter.check(values, moment.time_ms / 1000 - 0.1, moment.time_ms / 1000 + 0.1)


def test_a_server_takes_the_checksums_of_object_lock(server, monkeypatch):
    monkeypatch.setenv("AWS_CHECKSUM_ALGORITHM", "sha256")
    store = open_store(URL)
    store.upload("base", [bytes(1 << 20)] * 20, 20 << 20)
    assert store.create("log", b"first") and store.read("base", (20 << 20) - 1, 9) == b"\0"


def replace_ca(tool, cell, own, new):
    """Take the steps of the manual, for the replicas and for the client in `own`. Yield after each."""
    tool.text("cert", new, "--new-ca", *(f"r{i}={HOST}" for i in cell.ids))
    tool.text("cert", new, "--client", "archiver")
    both = (own / "ca.crt").read_text() + (new / "ca.crt").read_text()
    (new / "both.crt").write_text(both)
    steps = [
        [(new / "both.crt", folder / "ca.crt") for folder in (own, cell.tls_dir)],
        [(file, folder / file.name) for file in new.glob("*-*.*") for folder in (own, cell.tls_dir)],
        [(new / "ca.crt", folder / "ca.crt") for folder in (own, cell.tls_dir)],
    ]
    for step in steps:
        for source, target in step:
            shutil.copy(source, target)
        for i in cell.ids:  # no connection stays open, as after a theft
            cell.restart(i)
            cell.wait_counting()
        yield


class CertifiedCell(Cell):
    """Its clients show a certificate, and have the present password."""

    def client(self, i, **options):
        files = {"ssl_certfile": self.tls_dir / "replica-r1.crt", "ssl_keyfile": self.tls_dir / "replica-r1.key"}
        return super().client(i, **{name: str(path) for name, path in files.items()} | options)


def test_an_archiver_outlives_its_credentials_and_a_bad_bucket(tmp_path, capsys, monkeypatch, fresh_seed):
    tool, own, random, data = Tools(capsys), tmp_path / "own", Random(fresh_seed), {}
    faults = [buckets.SLOW_DOWN, buckets.refusal(500, "InternalError"), buckets.CLOSED, buckets.CUT]
    faults += [buckets.LOST, buckets.UNANSWERED]
    limits, settings = {"snapshot_log_bytes": 1 << 20, "segment_bytes": 1 << 20}, {"tls_auth_clients": True}
    cell = CertifiedCell(tmp_path / "cell", password="old", tls=True, restarts=True, limits=limits, settings=settings)
    tool.text("cert", cell.tls_dir, "--client", "archiver")
    shutil.copytree(cell.tls_dir, own)
    (own / "password").write_text("old")
    monkeypatch.setenv("FASTPAXOS_PASSWORD_FILE", str(own / "password"))
    with buckets.bucket_in_memory(monkeypatch) as bucket, cell:
        bucket.fault = lambda request: random.choice(faults) if random.random() < 0.2 else None
        cell.wait_ready()
        with Archiver(cell, URL, "--tls-dir", own, "--base-every", 10) as archiver:

            def is_written(key):
                with suppress(redis.RedisError), cell.client(cell.master()) as client:
                    return client.set(key, data[key])

            def write():
                for _ in range(3):
                    key = f"key:{len(data)}"
                    data[key] = key.encode() * 20_000
                    wait_until(lambda key=key: is_written(key), "a write")
                    archiver.wait_for(cell)

            write()
            (own / "password").write_text("new")  # too early
            write()
            cell.client(cell.master()).execute_command("ACL SETUSER default >new")
            cell.password = "new"
            cell.client(cell.master()).execute_command("ACL SETUSER default <old")
            write()
            for _ in replace_ca(tool, cell, own, tmp_path / "new"):
                write()
            assert archiver.metric("gaps_total") == 0 and SECRET not in archiver.log.read_text()
        cell.kill()
        said = restore(tool, URL, cell)
        bucket.fault = lambda request: None
        assert not [remark for remark in tool("verify", URL)["remarks"] if "missed" in remark]
        cell.start(*cell.ids)
        assert said["keys"] == len(data) and cell.client(cell.wait_ready()).mget(*data) == [*data.values()]


def test_the_drill_of_a_cluster_with_tls(server, tmp_path, capsys, monkeypatch):
    tool, cells = Tools(capsys), []
    for number, replicas in (1, 3), (2, 1):
        if cells:  # the cells of a cluster share their CA
            shutil.copytree(cells[0].tls_dir, tmp_path / f"c{number}/tls")
        settings = {"name": f"c{number}", "id": 4710 + number, "cluster": True}
        options = {"password": "word", "tls": True, "restarts": True, "lease": LONG_LEASE, "settings": settings}
        cells.append(Cell(tmp_path / f"c{number}", replicas, **options))
    monkeypatch.setenv("FASTPAXOS_CA_FILE", str(cells[0].tls_dir / "ca.crt"))
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "word")
    data = {f"key:{number}": b"%d" % number for number in range(100)}
    with cells[0], cells[1]:
        clusters.tool("add", *cells)
        with Archiver(cells[0], URL) as archiver, Client(cells[0].addresses()) as client:
            for key, value in data.items():
                client.set(key, value)
            for cell in cells:
                archiver.wait_for(cell)
            assert all(cell.client(cell.master()).dbsize() for cell in cells)
        for cell in cells:
            cell.kill()
        for cell in cells:
            assert restore(tool, URL, cell)["needs_repair"]
            cell.start(*cell.ids)
            cell.master()
        tool.text("cluster", "repair", *cells)
        with Archiver(cells[1], URL) as archiver, Client(cells[1].addresses()) as client:
            assert [*map(client.get, data)] == [*data.values()] and client.set("after", "1")
            for cell in cells:
                archiver.wait_for(cell)
        assert sorted(history["cell"] for history in tool("verify", URL)["histories"]) == ["c1", "c1", "c2", "c2"]
