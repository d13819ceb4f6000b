"""The commands that run as services outlive a certificate, and SIGHUP."""

import signal
import ssl

from tests.kit.archives import Archiver
from tests.kit.proxies import proxy_to

from fastpaxos_live.ops.setup.authority import for_replica, new_authority
from fastpaxos_live.testing import HOST, WAIT_S


def test_a_proxy_takes_a_new_certificate_once_it_fits_its_key_and_survives_sighup(alone, tmp_path):
    ca = new_authority()
    key, certificate = for_replica(ca, "door", [HOST]).save(tmp_path, "door")
    new_key, new_certificate = for_replica(ca, "door", [HOST]).save(tmp_path, "new")
    old, new = certificate.read_text(), new_certificate.read_text()
    with proxy_to(alone.addresses(), "--tls-cert", certificate, "--tls-key", key) as proxy:

        def shown():
            return ssl.get_server_certificate((HOST, proxy.port), timeout=WAIT_S)

        assert shown() == old
        new_certificate.replace(certificate)
        assert shown() == old
        new_key.replace(key)
        assert shown() == new
        proxy.send_signal(signal.SIGHUP)
        assert shown() == new


def test_an_archiver_survives_sighup(alone, tmp_path):
    with Archiver(alone, tmp_path / "archive") as archiver:
        archiver.wait_for(alone)
        archiver.process.send_signal(signal.SIGHUP)
        archiver.stop()
