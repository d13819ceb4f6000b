"""The Redis servers of the tests end with them."""

from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import Connection


def test_a_server_ends_though_it_writes_its_first_append_only_file(tmp_path):
    with redis_server(tmp_path, "--rdb-key-save-delay", "300000") as port, Connection(port) as client:
        assert client.ask(b"SET", b"key", b"value") == b"+OK"
        assert client.ask(b"CONFIG", b"SET", b"appendonly", b"yes") == b"+OK"
    assert list(tmp_path.glob("appendonlydir/*.manifest"))
