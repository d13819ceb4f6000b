"""Headless Chromium, through the WebDriver protocol of chromedriver."""

import json
import os
import signal
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from tests.kit.programs import require_tool

from fastpaxos_live.testing import HOST, WAIT_S, free_ports, listens, wait_until

FLAGS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--hide-scrollbars",
    f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {HOST}",
)  # fmt: skip


class Browser:
    """One tab."""

    def __init__(self, port: int, profile: Path) -> None:
        self._port, self._path = port, "/session"
        flags = [*FLAGS, f"--user-data-dir={profile}", *["--no-sandbox"] * (os.geteuid() == 0)]  # root can't have one
        wanted = {
            "goog:chromeOptions": {"binary": require_tool("chromium"), "args": flags},
            "acceptInsecureCerts": True,  # a test's CA is in no store
            "goog:loggingPrefs": {"browser": "ALL"},
        }
        self._path += "/" + self._post("", capabilities={"alwaysMatch": wanted})["sessionId"]

    def _post(self, path: str, **body: object) -> Any:
        with closing(HTTPConnection(HOST, self._port, timeout=4 * WAIT_S)) as connection:
            connection.request("POST", self._path + path, json.dumps(body))
            response = connection.getresponse()
            value = json.load(response)["value"]
        assert response.status == 200, value
        return value

    def open(self, url: str) -> None:
        self._post("/url", url=url)

    def run(self, script: str, *arguments: object) -> Any:
        """Return the result of the body of a function."""
        return self._post("/execute/sync", script=script, args=arguments)

    def texts(self, selector: str) -> list[str]:
        """Return what the matching elements show, each in one line."""
        found = self.run("return [...document.querySelectorAll(arguments[0])].map((each) => each.innerText)", selector)
        return [" ".join(text.split()) for text in found]

    def errors(self) -> list[str]:
        """Return the console's new errors, but for failed connections."""
        lines = self._post("/se/log", type="browser")
        return [line["message"] for line in lines if line["level"] == "SEVERE" and line["source"] != "network"]

    def emulate(self, width: int, scheme: str, height: int = 800) -> None:
        """Set the size of the window, and the colour scheme: "light" or "dark"."""
        self._devtools(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self._devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, file: Path) -> None:
        """Save the whole page as a PNG."""
        size = self.run("return {width: innerWidth, height: document.documentElement.offsetHeight}")
        taken = self._devtools(
            "Page.captureScreenshot", captureBeyondViewport=True, clip={"x": 0, "y": 0, "scale": 1, **size})
        file.write_bytes(b64decode(taken["data"]))

    def _devtools(self, command: str, **parameters: object) -> Any:
        return self._post("/goog/cdp/execute", cmd=command, params=parameters)


@contextmanager
def chromium(profile: Path) -> Iterator[Browser]:
    """Run a browser with a new profile; skip the test if there is none."""
    (port,) = free_ports(1)
    with subprocess.Popen([require_tool("chromedriver"), f"--port={port}"], process_group=0) as driver:
        try:
            wait_until(lambda: listens(port), "chromedriver")
            yield Browser(port, profile)
        finally:
            os.killpg(driver.pid, signal.SIGKILL)
