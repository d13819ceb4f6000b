"""The connections of a proxy see one Redis without replicas or cluster, and so do all those of a standalone cell."""

import re
from dataclasses import replace

from tests.access import guarded
from tests.kit.proxies import Connection

NO_CLUSTER = b"-ERR This instance has cluster support disabled\r\n"


def assert_one_redis(ask):
    """`ask` returns the reply to a line, as it was sent."""
    info = ask("INFO")
    for line in b"redis_mode:standalone", b"cluster_enabled:0", b"role:master", b"connected_slaves:0":
        assert b"\n%b\r" % line in info
    assert not re.search(rb"\n(slave\d|master_host|master_port):", info)
    assert re.search(rb"standalone\r.*role\r\n\$6\r\nmaster\r", ask("HELLO"), re.S)
    assert re.fullmatch(rb"\*3\r\n\$6\r\nmaster\r\n:\d+\r\n\*0\r\n", ask("ROLE"))
    assert ask("CONFIG GET cluster-enabled").endswith(b"\nno\r\n") and b"\nno\r" in ask("CONFIG GET cluster-e*")
    for line in "CLUSTER INFO", "CLUSTER SLOTS", "CLUSTER HELP", "READONLY", "READWRITE", "ASKING":
        assert ask(line) == NO_CLUSTER
    assert ask("CLIENT CAPA redirect").startswith(b"-ERR unknown subcommand 'CAPA'")
    assert b"-readwrite -cluster|nodes" in ask("HELLO FPL")


def assert_no_sentinel(ask):
    assert ask("sentinel masters") == b"-ERR unknown command 'sentinel', with args beginning with: 'masters' \r\n"
    assert ask("SENTINEL other").startswith(b"-ERR unknown command 'SENTINEL'")


def test_a_connection_of_a_proxy_sees_one_redis_and_others_see_the_cell():
    cell = guarded.Guarded("cython")
    for id in cell.ids:
        proxied, direct = cell.connect(id), cell.connect(id)
        cell.services[id].clients.by_conn[proxied.conn].is_proxied = True
        for _ in range(2):
            assert_one_redis(proxied.ask)
            assert_no_sentinel(proxied.ask)
            assert proxied.ask("RESET") == b"+RESET\r\n"
        info = direct.ask("INFO")
        assert b"redis_mode:cluster" in info and (b"\nslave1:" if id == cell.serving else b"\nmaster_host:") in info
        assert direct.ask("SENTINEL MASTERS")[:1] == b"*"


def test_a_client_of_a_real_proxy_sees_one_redis(proxy):
    with Connection(proxy.port) as connection:
        for check in assert_one_redis, assert_no_sentinel:
            check(lambda line: connection.ask(*line.encode().split()))


def test_a_standalone_cell_names_no_other_replica(monkeypatch):
    config = replace(guarded.cell_of(3), redirect="standalone")
    monkeypatch.setattr(guarded, "cell_of", lambda _: config)
    cell = guarded.Guarded("cython")
    for id in cell.ids:
        assert_one_redis(cell.connect(id).ask)
