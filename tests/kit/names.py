"""A replacement for the system's resolver, so that no test asks a name server."""

import socket
import threading
from ipaddress import ip_address
from typing import Any

import pytest

WAIT_S = 60.0


class Names:
    """Answers look-ups from `hosts`: a list of IP addresses for each name, or an error."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **hosts: list[str] | Exception) -> None:
        self.hosts = hosts
        self.asked: list[str] = []
        self.answers = threading.Event()  # look-ups of names wait for it
        self.answers.set()
        self._numeric = socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo", self._look_up)

    def _look_up(self, host: str, *more: Any, **options: Any) -> list[Any]:
        try:
            found: list[str] | Exception = [str(ip_address(host))]
        except ValueError:
            self.asked.append(host)
            assert self.answers.wait(WAIT_S)
            found = self.hosts.get(host, socket.gaierror(socket.EAI_NONAME, "Name or service not known"))
        if isinstance(found, Exception):
            raise found
        return [answer for number in found for answer in self._numeric(number, *more, **options)]
