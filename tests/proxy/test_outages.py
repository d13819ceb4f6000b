"""What the clients of a proxy get while the cell has no majority, and while the proxy stops."""

import signal
import socket

import pytest
import redis
from tests.kit.proxies import Connection, proxy_to
from tests.proxy.test_failovers import plain, strike

from fastpaxos_live.testing import HOST, WAIT_S, Cell, request, wait_until


@pytest.mark.long
@pytest.mark.parametrize("hangs", ["followers", "all"])
def test_the_defaults_of_redis_py_do_not_repeat_a_write(tmp_path, hangs):
    with Cell(tmp_path) as cell, proxy_to(cell.addresses()) as proxy, redis.Redis(HOST, proxy.port) as client:
        assert client.incr("n") == 1
        paused = [i for i in cell.ids if hangs == "all" or i != cell.master()]
        with Connection(proxy.port) as worker, Connection(proxy.port) as reader:
            worker.send(request(b"BLPOP", b"jobs", b"0"))
            wait_until(lambda: cell.info(cell.master())["blocked_clients"], "the wait")
            for i in paused:
                cell.pause(i)
            reader.send(request(b"EXISTS", b"n"))
            with pytest.raises(redis.ResponseError, match=r"^UNKNOWN"):
                client.incr("n")
            for i in paused:
                cell.resume(i)
            assert reader.reply() == b":1\r\n" and client.rpush("jobs", "job") and b"job" in worker.reply()
        assert client.get("n") in (b"1", b"2")


def test_each_request_gets_its_error_before_the_close(tmp_path):
    with Cell(tmp_path, 1) as cell, proxy_to(cell.addresses(), "--wait", "1") as proxy:
        with Connection(proxy.port) as connection:
            assert connection.ask(b"PING") == b"+PONG\r\n"
            cell.pause(1)
            connection.send(request(b"INCR", b"n") * 2 + request(b"BLPOP", b"l", b"0") + request(b"INCR", b"n"))
            assert [connection.reply().split()[0] for _ in range(4)] == [b"-UNKNOWN"] * 2 + [b"-TRYAGAIN"] * 2
            assert connection.is_closed()
            cell.resume(1)


def test_a_write_whose_client_has_hung_up_in_an_outage_is_not_sent_later(tmp_path):
    with Cell(tmp_path, 1) as cell, proxy_to(cell.addresses()) as proxy:
        with Connection(proxy.port) as leaving, Connection(proxy.port) as patient:
            assert leaving.ask(b"PING") == patient.ask(b"PING") == b"+PONG\r\n"
            cell.kill(1)
            leaving.send(request(b"SET", b"k", b"late"))
            leaving.socket.shutdown(socket.SHUT_WR)
            patient.send(request(b"INCR", b"n"))
            cell.start(1)
            assert patient.reply() == b":1\r\n" and leaving.reply().startswith(b"-TRYAGAIN")
        assert plain(proxy.port).get("k") is None


@pytest.mark.long
def test_a_stop_during_a_failover_answers_each_write(tmp_path):
    with Cell(tmp_path) as cell, proxy_to(cell.addresses()) as proxy:
        clients = [Connection(proxy.port) for _ in range(20)]
        assert {client.ask(b"PING") for client in clients} == {b"+PONG\r\n"}
        cell.pause(master := cell.master())
        for client in clients:
            client.send(request(b"INCR", b"n"))
        with Connection(proxy.port) as later:  # the proxy answers this itself, after it has read the others
            later.send(b"*x\r\n")
            assert later.reply().startswith(b"-ERR Protocol error")
        proxy.terminate()
        assert {client.reply() for client in clients} == {b":%d\r\n" % n for n in range(1, 21)}
        assert proxy.wait(WAIT_S) == 0
        cell.resume(master)
        for client in clients:
            client.close()


@pytest.mark.long
def test_a_hand_over_loses_no_value_that_its_client_has_not_read_for_seconds(tmp_path):
    with Cell(tmp_path) as cell, proxy_to(cell.addresses(), "--wait", "1") as proxy, Connection(proxy.port) as slow:
        direct, keys, value = plain(proxy.port), [b"%d" % n for n in range(12)], bytes(1 << 20)
        for key in keys:
            direct.set(key, value)
        slow.send(b"".join(request(b"GETDEL", key) for key in keys))
        assert direct.blpop("nothing", 1.4) is None
        strike(cell, "hand-over")
        assert [len(slow.reply()) for _ in keys] == [len(b"$1048576\r\n\r\n") + len(value)] * len(keys)


@pytest.mark.parametrize("mode", [b"ALL", pytest.param(b"WRITE", marks=pytest.mark.long)])
def test_a_pause_of_the_clients_is_no_outage(tmp_path, mode):
    with Cell(tmp_path, 1) as cell, proxy_to(cell.addresses(), "--wait", "1") as proxy:
        with Connection(proxy.port) as connection:
            assert connection.ask(b"CLIENT", b"PAUSE", b"2000", mode) == b"+OK\r\n"
            assert connection.ask(b"INCR", b"n") == b":1\r\n"


@pytest.mark.long
def test_a_stall_of_the_proxy_is_no_outage(alone):
    direct = alone.client(1)
    with proxy_to(alone.addresses(), "--wait", "2") as proxy, Connection(proxy.port) as worker:
        worker.send(request(b"BLPOP", b"stalled jobs", b"0"))
        wait_until(lambda: alone.info(1)["blocked_clients"], "the wait")
        proxy.send_signal(signal.SIGSTOP)
        assert direct.blpop("nothing", 2.6) is None
        proxy.send_signal(signal.SIGCONT)
        assert plain(proxy.port).rpush("stalled jobs", "job") and b"job" in worker.reply()
