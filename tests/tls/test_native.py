"""The compiled edge gets a session's pointer only from a layout that a trial has confirmed."""

import ctypes
import ssl
from collections.abc import Iterator

import pytest
from structlog.testing import capture_logs

from fastpaxos_live.server.tls import native
from fastpaxos_live.server.tls.session import Session

ZEROS = ctypes.create_string_buffer(1 << 16)


@pytest.fixture(autouse=True)
def forget_the_trial() -> Iterator[None]:
    if not native.functions():
        pytest.skip("this Python does not show its OpenSSL")
    native.functions.cache_clear()
    yield
    native.functions.cache_clear()


@pytest.mark.parametrize(("name", "value", "reason"), [
    ("NEWEST_KNOWN", (3, 0), "up to 3.0"),
    ("FUNCTIONS", ("SSL_no_such_function",), "hides its OpenSSL"),
    ("_SOCKET", 1, "layout"),
    ("_CONTEXT", 1, "layout"),
    ("_CONTEXT", 1 << 40, "layout"),  # beyond the object
    ("_SSL", 0, "layout"),
    ("_SSL_CTX", 1, "layout"),
    ("_pointer_in", lambda session: 1, "layout"),  # a number, and no address
    ("_pointer_in", lambda session: ctypes.addressof(ZEROS), "layout"),  # something else
])  # fmt: skip
def test_anything_unexpected_is_one_line_and_no_pointer(
    monkeypatch: pytest.MonkeyPatch, name: str, value: object, reason: str
) -> None:
    monkeypatch.setattr(native, name, value)
    session = Session(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
    with capture_logs() as lines:
        assert native.pointer_of(session) == native.pointer_of(session) == 0
    (line,) = lines
    assert reason in line["reason"]


def test_a_known_python_passes_the_trial() -> None:
    with capture_logs() as lines:
        assert native.pointer_of(Session(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))) and not lines
