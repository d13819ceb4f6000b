"""A proxy serves another machine only if the cell would. Each test has a network of its own, with a public address."""

import shutil
import socket
import ssl
import subprocess
import sys
from contextlib import contextmanager, suppress
from functools import wraps

import pytest
from tests.kit import ROOT
from tests.kit.programs import run
from tests.kit.proxies import proxy_to

from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, request

PUBLIC = "192.0.2.1"
NETWORK = f'ip link set lo up; ip address add {PUBLIC}/32 dev lo; exec "$@"'
UNSHARED = "unshare", "--map-root-user", "--net", "sh", "-ec", NETWORK, "sh"
SECRET = b"$6\r\nsecret\r\n"


def in_own_network(body):
    @wraps(body)
    def test(tmp_path):
        if not shutil.which("unshare") or subprocess.run([*UNSHARED, "true"], capture_output=True).returncode:
            pytest.skip("it needs `unshare`, `ip` and user namespaces")
        call = f"import pathlib, {__name__} as m; m.{body.__name__}.__wrapped__(pathlib.Path({str(tmp_path)!r}))"
        subprocess.run([*UNSHARED, sys.executable, "-c", call], cwd=ROOT, check=True)

    return test


@contextmanager
def door(cell, tmp_path, *options, env=None):
    """Yield a function that connects to a proxy on all addresses, which has a CA of its own."""
    tls = tmp_path / "door"
    assert tls.exists() or run("cert", tls, "--new-ca", f"door={PUBLIC}").returncode == 0
    own = "--tls-cert", tls / "replica-door.crt", "--tls-key", tls / "replica-door.key"
    with proxy_to(cell.addresses(), "--bind", "0.0.0.0", *own, *options, env=env) as proxy:

        def connect(host, certificate=None):
            context = ssl.create_default_context(cafile=tls / "ca.crt")
            if certificate:
                context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            return context.wrap_socket(socket.create_connection((host, proxy.port), WAIT_S), server_hostname=host)

        yield connect


def ask(sock, *lines):
    """Return the reply to the last request, or the first error."""
    for line in lines:
        sock.sendall(line + b"\r\n")
        if (reply := sock.recv(1000))[:1] == b"-":
            break
    return reply


@in_own_network
def test_other_machines_are_served_only_while_the_cell_has_a_password(tmp_path):
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE) as cell:
        (admin := cell.client(1)).execute_command("ACL SETUSER proxy on >its +fpl.proxy|master")
        with door(cell, tmp_path, env={"FASTPAXOS_USER": "proxy", "FASTPAXOS_PASSWORD": "its"}) as connect:
            assert ask(connect(HOST), b"SET k secret", b"GET k") == SECRET
            for line in b"FLUSHALL", b"GET k", b"AUTH default x", b"MULTI", b"SUBSCRIBE c", b"SYNC", b"BLPOP l 0":
                assert ask(sock := connect(PUBLIC), line).startswith(b"-DENIED the cell has no password")
                assert not sock.recv(1)
            admin.execute_command("ACL SETUSER default >own")
            assert ask(connect(PUBLIC), b"GET k").startswith(b"-NOAUTH")
            assert ask(connect(PUBLIC), b"AUTH own", b"INCR n", b"GET k") == SECRET
            admin.execute_command("ACL SETUSER default nopass")
            assert ask(connect(PUBLIC), b"GET k").startswith(b"-DENIED")


@pytest.mark.long
@in_own_network
def test_insecure_serves_all(tmp_path):
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE) as cell, door(cell, tmp_path, "--insecure") as connect:
        assert ask(connect(PUBLIC), b"SET k secret", b"GET k") == SECRET


@pytest.mark.long
@in_own_network
def test_the_certificate_of_the_proxy_stands_only_for_that_of_a_client(tmp_path):
    login = b"AUTH own", b"SET k secret", b"GET k"
    with Cell(tmp_path / "cell", 1, password="own", tls=True) as cell:
        assert run("cert", cell.tls_dir, "--client", "app").returncode == 0
        for demands in False, True:
            if demands:
                cell.stop(1)
                cell.config.write_text(cell.config.read_text().replace("[cell]", "[cell]\ntls_auth_clients = true"))
                cell.start(1)
            with door(cell, tmp_path, "--tls-dir", cell.tls_dir, env={"FASTPAXOS_PASSWORD": "own"}) as connect:
                assert ask(connect(HOST), *login) == SECRET
                assert ask(connect(PUBLIC, cell.tls_dir / "client-app.crt"), *login) == SECRET
                expected = b"-DENIED the cell demands a certificate of each client\r\n" if demands else SECRET
                assert {ask(connect(PUBLIC), *login) for _ in range(30)} == {expected}
                with pytest.raises(OSError):
                    ask(connect(PUBLIC, tmp_path / "door/replica-door.crt"), *login)


@pytest.mark.long
@in_own_network
def test_only_a_stranger_on_another_machine_is_closed(tmp_path):
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE, password="own") as cell:
        with door(cell, tmp_path, env={"FASTPAXOS_PASSWORD": "own"}) as connect:
            local, user, greeted, reset, stranger = map(connect, (HOST, PUBLIC, PUBLIC, PUBLIC, PUBLIC))
            assert ask(reset, b"AUTH own") == b"+OK\r\n"
            assert ask(user, b"AUTH own") == b"+OK\r\n" and b"redis" in ask(greeted, b"HELLO 3 AUTH default own")
            assert ask(stranger, b"AUTH wrong").startswith(b"-WRONGPASS") and not stranger.recv(1)
            assert ask(reset, b"RESET") == b"+RESET\r\n" and not reset.recv(1)
            assert ask(local, b"AUTH own", b"PING") == ask(user, b"PING") == ask(greeted, b"PING") == b"+PONG\r\n"


@in_own_network
def test_a_stranger_on_another_machine_has_the_limits_of_a_replica(tmp_path):
    value, refusal = bytes(1 << 20), b"-ERR Protocol error: unauthenticated %b length\r\n"
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE, password="own") as cell:
        with door(cell, tmp_path, "--memory", "16MiB", env={"FASTPAXOS_PASSWORD": "own"}) as connect:
            user = connect(PUBLIC)
            assert ask(user, b"AUTH own") == b"+OK\r\n"
            user.sendall(request(b"SET", b"k", 2 * value)[:-2])
            strangers = [connect(PUBLIC) for _ in range(24)]
            for sock in strangers:
                with suppress(OSError):
                    sock.sendall(request(b"ECHO", value)[:-2])
            assert ask(user, b"") == b"+OK\r\n"

            for before in [], [b"AUTH own", b"RESET"]:
                for data, kind in [
                    (request(b"ECHO", value[: (16 << 10) + 1]), b"bulk"),
                    (request(b"ECHO", value)[: 200 << 10], b"bulk"),
                    (request(b"MGET", *10 * [b"k"]), b"multibulk"),
                ]:
                    sock = connect(PUBLIC)
                    assert ask(sock, *before, b"ECHO " + b"x" * (16 << 10)).startswith(b"-NOAUTH")
                    sock.sendall(data)
                    assert sock.recv(1000) == refusal % kind and not sock.recv(1)

            (sock := connect(PUBLIC)).sendall(request(b"AUTH", b"own") + request(b"SET", b"k", value))
            assert sock.makefile("rb").read(10) == b"+OK\r\n+OK\r\n"
