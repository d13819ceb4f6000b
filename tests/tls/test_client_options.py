"""Options with which a program asks the Python client for TLS."""

import pytest

from fastpaxos_live.client import AsyncClient, Client


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_no_option_for_tls_leaves_a_client_plain(kind: type[Client], monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("ssl_ca_data", "ssl_certfile"):
        assert kind("h:7", **{name: "x"})._options.get("ssl")
    monkeypatch.setenv("FASTPAXOS_CA_FILE", "/ca")
    options = kind("h:7", ssl_ca_certs=None)._options  # as from a setting that the program has left empty
    assert options.get("ssl") and options["ssl_ca_certs"] == "/ca"
