"""A proxy finds its cell, and only that one."""

from tests.kit.programs import run
from tests.kit.proxies import Connection, proxy_to

from fastpaxos_live.testing import HOST, LONG_LEASE, Cell

SLOW_NAMES = f"""
import socket, time

def getaddrinfo(host, *more, look_up=socket.getaddrinfo, **options):
    if host == "slow.test":
        time.sleep(1.5)
        host = "{HOST}"
    return look_up(host, *more, **options)

socket.getaddrinfo = getaddrinfo
"""


def test_a_name_server_may_be_slow(alone, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(SLOW_NAMES)
    with proxy_to(f"slow.test:{alone.ports[1]}", env={"PYTHONPATH": str(tmp_path)}) as proxy:
        with Connection(proxy.port) as client:
            assert client.ask(b"PING") == b"+PONG\r\n"


def test_addresses_of_two_cells_are_refused(alone, tmp_path):
    with Cell(tmp_path, 1, lease=LONG_LEASE, settings={"id": 1}) as other:
        done = run("proxy", f"{alone.addresses()},{other.addresses()}", "--socket", tmp_path / "door")
    assert done.returncode == 1
    said = done.stderr.splitlines()[-1]
    assert "belong to different cells" in said and alone.addresses() in said and other.addresses() in said
