"""A cell of the last release with a witness, a proxy and an archive, under load: upgrade, roll back, and finish."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest
from tests.cell.test_archive import value_at
from tests.kit.archives import Archiver
from tests.kit.programs import run
from tests.kit.proxies import Connection, proxy_to
from tests.releases.checked_load import PACE_S, SESSION
from tests.releases.test_rolling_upgrade import NEW, OLD, MixedCell

from fastpaxos_live.spec.levels import LEVEL_MAX

pytestmark = pytest.mark.long
WITNESS = 3


@contextmanager
def counting(cell, key, env=None):
    """Increment a key through a proxy, on one connection. No request may fail, get lost or run twice."""
    stopping = Event()

    def count(port):
        with Connection(port) as connection:
            value = 0
            while not stopping.wait(PACE_S):
                assert connection.ask(b"INCR", key) == b":%d\r\n" % (value := value + 1)
            return value

    with proxy_to(cell.addresses(), env=env) as proxy, ThreadPoolExecutor(1) as pool:
        counter = pool.submit(count, proxy.port)
        try:
            yield counter
        finally:
            stopping.set()
        assert counter.result() > 0


def test_a_cell_with_a_witness_a_proxy_and_an_archive_is_upgraded_rolled_back_and_finished(tmp_path):
    url = tmp_path / "archive"
    with MixedCell(tmp_path / "cell", witnesses={WITNESS}) as cell:
        with cell.under_load(), counting(cell, b"old", cell.old_env) as old:
            # Each archiver sees the replicas change to the other version, and the next one continues its archive.
            for env, version in (cell.old_env, NEW), (None, OLD), (cell.old_env, NEW):
                with Archiver(cell, url, env=env) as archiver:
                    archiver.wait_for(cell)
                    for i in cell.ids:
                        cell.switch(i, version)
                    cell.survive(cell.master())
                    archiver.wait_for(cell)
                    archiver.stop()
            with Archiver(cell, url) as archiver:
                archiver.wait_for(cell)
                assert cell.upgrade("finish")["level"] == LEVEL_MAX
                with counting(cell, b"new") as new:
                    for i in cell.ids:
                        cell.survive(i)
                archiver.stop()
        assert cell.info(WITNESS)["witness"] and cell.info(WITNESS)["level"] == LEVEL_MAX
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            archiver.stop()
    said = json.loads(run("verify", url, "--json").stdout)
    assert said["complete"] and not said["remarks"]
    expected = {b"old": old.result(), b"new": new.result(), b"counter": cell.load.acknowledged[SESSION]}
    assert {key: int(value_at(url, key)) for key in expected} == expected
