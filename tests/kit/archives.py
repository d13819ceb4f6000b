"""Archivers as processes, an S3 server for them, and the tools that read the past."""

import json
import os
import shutil
import signal
import subprocess
import urllib.request
from contextlib import contextmanager, suppress

import pytest
from tests.kit.programs import command

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, free_ports, wait_until

KEY, SECRET = "an-access-key", "a-secret-that-must-not-be-shown"


class Tools:
    """Runs commands in this process."""

    def __init__(self, capsys):
        self._capsys, self.out, self.err = capsys, "", ""

    def __call__(self, *words, code=0):
        """Return the JSON of a command, or None if it has printed none."""
        self.text(*words, "--json", code=code)
        return self.json()

    def json(self):
        return json.loads(self.out) if self.out else None

    def code(self, *words):
        self._capsys.readouterr()
        found = run([word.addresses() if hasattr(word, "addresses") else str(word) for word in words])
        self.out, self.err = self._capsys.readouterr()
        return found

    def text(self, *words, code=0):
        assert self.code(*words) == code, self.out + self.err
        return self.out


class Archiver:
    """A process of `archive`, which a context kills."""

    def __init__(self, cell, url, *words, env=None):
        (self.port,) = free_ports(1)
        self.log = cell.directory / f"archiver-{self.port}.log"
        with self.log.open("wb") as log:
            words = "archive", cell.addresses(), url, "--metrics", f"{HOST}:{self.port}", *words
            self.process = subprocess.Popen(command(*words), stdout=log, stderr=log, env=os.environ | (env or {}))

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.kill()
        if kind is not None:
            print(self.log.read_text()[-3000:])

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(30) == 0

    def metric(self, name, cell="test"):
        """Return a metric, or -1 while there is none."""
        assert self.process.poll() is None, self.log.read_text()
        with suppress(OSError), urllib.request.urlopen(f"http://{HOST}:{self.port}/metrics", timeout=5) as response:
            for line in response.read().decode().splitlines():
                if line.startswith(f'fastpaxos_archive_{name}{{cell="{cell}"}}'):
                    return float(line.split()[-1])
        return -1

    def wait_for(self, cell):
        """Wait until the archive has all that the cell has committed, and return that instance."""
        info = cell.info(cell.master())
        wait_until(lambda: self.metric("instance", info["cell"]) >= info["instance_committed"], "the archiver", 90)
        return info["instance_committed"]


@contextmanager
def s3_server(folder, monkeypatch):
    """Yield the process of SeaweedFS, which has the bucket `bucket`. The environment leads there, and nowhere else."""
    weed = os.environ.get("FPL_WEED") or shutil.which("weed") or pytest.skip("weed (SeaweedFS) is not installed")
    folder.mkdir()
    identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    ports = free_ports(8)
    parts = ("master", "volume", "filer", "s3")
    options = [f"-{part}.port{kind}={ports.pop()}" for part in parts for kind in ("", ".grpc")]
    endpoint = f"http://{HOST}:{options[-2].split('=')[1]}"
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    variables = {"ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": SECRET, "ENDPOINT_URL": endpoint, "ALLOW_HTTP": "true"}
    for name, value in (variables | {"REGION": "us-east-1"}).items():
        monkeypatch.setenv(f"AWS_{name}", value)
    words = [weed, "server", "-s3", f"-dir={folder}", f"-ip={HOST}", f"-ip.bind={HOST}", f"-s3.config={folder}/s3.json"]
    words += ["-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=100", "-s3.port.iceberg=0"]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen([*words, *options], stdout=log, stderr=log, cwd=folder)
    try:
        wait_until(lambda: _has_bucket(process, folder), "the S3 server", 90)
        yield process
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()


def _has_bucket(process, folder):
    from fastpaxos_live.ops.archive.store import StoreFailed, open_store

    assert process.poll() is None, (folder / "log").read_text()[-2000:]
    with suppress(StoreFailed):  # for an administrator, the first object makes the bucket
        open_store("s3://bucket/ready").create("yes", b"yes")
        return True
    return False
