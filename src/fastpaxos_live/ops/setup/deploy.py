"""Writes the files for systemd, containers, HAProxy, Prometheus and Grafana, which the package has in `deploy`."""

import json
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from ...config.cell import CellConfig, load_config
from ..errors import CommandFailed
from ..local.cell import CONFIG, write

DEPLOY = "deploy"
SHIPPED = Path(__file__).parents[2] / DEPLOY
KINDS = ("Dockerfile", "*.cfg", "*.json", "*.service", "*.timer", "*.yaml")  # as in pyproject.toml
CHART = ("chart/*.json", "chart/*.yaml", "chart/templates/[!.]*")
# The directory is the context of `docker build`, and may get the password of Prometheus.
DOCKERIGNORE = "# The image is made of the wheel alone: no password gets into the build.\n*\n!*.whl\n"


def cells_in(out: Path) -> list[CellConfig]:
    """Return the cells whose files `init` has written to a directory. Raises ConfigError."""
    paths = [path for path in out.glob("*.toml") if path.name == CONFIG or re.fullmatch(r"cell-\d+", path.stem)]
    return [load_config(path) for path in sorted(paths, key=lambda path: (len(path.name), path.name))]


def write_deploy(out: Path, cells: Sequence[CellConfig]) -> tuple[list[str], list[str]]:
    """Write the files that `out/deploy` lacks. Return their names, and those of the files there that differ.

    Raises CommandFailed.
    """
    path = directory = out / DEPLOY
    if any(replica.data.resolve() == directory.resolve() for cell in cells for replica in cell.replicas):
        raise CommandFailed(f"{directory} is a replica's directory, which must have no other files")
    written, kept = [], []
    try:
        texts = texts_for(cells)
        out.mkdir(mode=0o700, parents=True, exist_ok=True)  # a later `init` may put a secret there
        directory.mkdir(exist_ok=True)
        for name, text in texts.items():
            if not os.path.lexists(path := directory / name):
                path.parent.mkdir(parents=True, exist_ok=True)
                write(path, text)
                written.append(name)
            elif not path.is_file() or path.read_bytes() != text.encode():
                kept.append(name)
    except FileExistsError as error:
        raise CommandFailed(f"{error.filename} is not a directory") from None
    except OSError as error:
        raise CommandFailed(f"{error.filename or path}: {error.strerror}") from None
    return written, kept


def texts_for(cells: Sequence[CellConfig]) -> dict[str, str]:
    """Return the text of each file, by its name. Without cells, the lists of replicas are examples."""
    texts = {".dockerignore": DOCKERIGNORE}
    paths = [path for kind in KINDS + CHART for path in sorted(SHIPPED.glob(kind))]
    texts |= {str(path.relative_to(SHIPPED)): path.read_text("utf-8") for path in paths}
    if "Dockerfile" not in texts:
        raise CommandFailed("this package was built without the files for --deploy")
    # The wheel at hand fits only the version of Python in which it runs.
    texts["Dockerfile"] = re.sub(r"(?<=/python:3\.)\d+", str(sys.version_info.minor), texts["Dockerfile"])
    if cells:
        head, key, job = texts["prometheus.yaml"].partition("scrape_configs:\n")
        texts["prometheus.yaml"] = head + key + "".join(_prometheus_job(job, cell) for cell in cells)
        texts["haproxy.cfg"] = _haproxy(texts["haproxy.cfg"], cells[0])  # a cluster's clients learn the others there
    return texts


def _prometheus_job(example: str, cell: CellConfig) -> str:
    # The alerts find their jobs by this beginning.
    name = cell.name if cell.name.startswith("fastpaxos") else f"fastpaxos-{cell.name}"
    targets = [str(replica.admin) for replica in cell.replicas]
    job = example.replace("job_name: fastpaxos", f"job_name: {name}").replace("//db1:9001", f"//{targets[0]}")
    job = re.sub(r"(?<=targets: ).*", lambda _: json.dumps(targets), job)
    if cell.tls_dir is not None:
        job = re.sub(r"# (?=scheme:|tls_config:)", "", job)
    if cell.password_file is None:
        job = re.sub(r"^    (?= *(?:basic_auth|username|password_file):)", "    # ", job, flags=re.M)
    return job


def _haproxy(example: str, cell: CellConfig) -> str:
    servers = ""
    for replica in cell.full_replicas:
        elsewhere = "" if replica.admin.host == replica.client.host else f" addr {replica.admin}"
        servers += f"    server {replica.name} {replica.client}{elsewhere} port {replica.admin.port}\n"
    return re.sub(r"(?:^    server .*\n)+", lambda _: servers, example, flags=re.M)
