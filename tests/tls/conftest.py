"""Settings for all tests of TLS."""

import os
from collections.abc import Iterator

import pytest


@pytest.fixture(scope="module", autouse=True)
def without_the_systems_authorities() -> Iterator[None]:
    """Spare redis-py from loading them for each connection, which takes longer than all the rest."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", os.devnull)
        yield
