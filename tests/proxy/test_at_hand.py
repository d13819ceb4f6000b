"""`up`, `init` and the test kit each put a proxy in front of their cell."""

import os
import shlex
import signal
import socket
from contextlib import closing
from pathlib import Path

from tests.cell.test_up import Up
from tests.kit.programs import assert_one_line, children_of, run
from tests.releases.interface import called

from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, free_ports, listens, wait_until


def test_up_runs_a_proxy_restarts_it_and_leaves_none_behind(tmp_path):
    port, first = free_ports(2, (0, PEER_OFFSET, ADMIN_OFFSET))
    with closing(Up("--proxy", "--replicas", 1, "--port", first, "--data", tmp_path / "data", "--plain")) as up:
        up.wait_ready()
        assert f"proxy: {HOST}:{port}\n" in up.lines and connect(port).incr("n") == 1
        (pid,) = (one for one in children_of(up.process.pid) if "\0proxy\0" in Path(f"/proc/{one}/cmdline").read_text())
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: "problem: proxy was killed by SIGKILL\n" in up.lines, "`up` tells of it")
        assert wait_until(lambda: connect(port).get("n"), "the next proxy") == b"1"
        up.finish(signal.SIGKILL)
        wait_until(lambda: not listens(port), "the end of the proxy")


def test_up_makes_no_cell_if_the_port_of_its_proxy_is_taken(tmp_path):
    port, first = free_ports(2, (0, PEER_OFFSET, ADMIN_OFFSET))
    with socket.create_server((HOST, port)):
        done = run("up", "--proxy", "--replicas", 1, "--port", first, "--data", tmp_path / "data")
    assert_one_line(done, 1, f"{HOST}:{port}", "another --port")
    assert not (tmp_path / "data").exists()


def test_init_prints_the_command_of_a_proxy(tmp_path):
    lines = called("init", "--out", tmp_path / "cell", "a=db1", "b=db2", "c=db3").splitlines()
    words = ["proxy", "db1:7001,db2:7001,db3:7001", "--password-file", str(tmp_path / "cell/password")]
    assert f"  fastpaxos-live {shlex.join(words)}" in lines


def test_a_test_cell_has_a_proxy_until_its_end(tmp_path):
    with Cell(tmp_path, 1, lease=LONG_LEASE, password="own", tls=True) as cell:
        assert connect(port := cell.start_proxy(), password="own").incr("n") == 1
    assert not listens(port)
