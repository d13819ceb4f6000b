"""Writes what the Helm chart needs of a cell or cluster: a Secret with its files, and the values that fit them."""

import os
from base64 import b64encode
from collections.abc import Sequence
from pathlib import Path

from ...config.cell import CellConfig
from ...config.layout import NUMBER, PORT
from ...config.password import read_password
from ...config.secret import read_secret
from ...text.tls import CA, replica_files
from ..errors import CommandFailed
from ..local.cell import CONFIG, SECRET, write
from .cell import PASSWORD_FILE
from .secret import replace_file

NAMESPACE = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
DATA = "/var/lib/fastpaxos"  # where the chart mounts a replica's volume
SECRET_HEAD = (
    "# `fastpaxos-live init --kubernetes` writes this anew from the cell's files. Keep it as secret as them.\n"
)
VALUES = """\
# Values for the Helm chart, whose own values.yaml explains all others.
existingSecret: cell
cells: {cells}
replicas: {replicas}
{witness}tls: {tls}
image:
  # .invalid is never a registry: put the name of yours here.
  repository: registry.invalid/fastpaxos-live
"""


def pods_of(namespace: str, count: int, *, is_cluster: bool, witnesses: int = 0) -> list[str]:
    """Return the chart's pods of one cell as NAME=HOST. In a cluster, `{cell}` stands for the cell's number."""
    names = [f"cell-{NUMBER}-{index}" if is_cluster else f"fastpaxos-{index}" for index in range(count - witnesses)]
    return [f"{name}={name}.peers.{namespace}.svc" for name in names] + [
        f"{name}={name}.witnesses.{namespace}.svc" for name in witness_pods(witnesses, is_cluster=is_cluster)
    ]


def witness_pods(count: int, *, is_cluster: bool) -> list[str]:
    """Return the names of those that are witnesses."""
    return [f"cell-{NUMBER}-" * is_cluster + f"witness-{index}" for index in range(count)]


def service_of(namespace: str) -> str:
    """Return the host name of the chart's Service for clients."""
    return f"client.{namespace}.svc"


def write_for_chart(out: Path, cells: Sequence[CellConfig], namespace: str) -> tuple[Path, Path]:
    """Write the Secret, and the values unless they exist; return both paths. Raises CommandFailed, ConfigError."""
    first = cells[0]
    is_cluster = first.path.name != CONFIG
    full = len(first.full_replicas)
    witnesses = len(first.replicas) - full
    pods = pods_of(namespace, full + witnesses, is_cluster=is_cluster, witnesses=witnesses)
    for number, cell in enumerate(cells, 1):
        _check_fit(cell, [f"{pod.replace(NUMBER, str(number))}:{PORT}" for pod in pods])
    read_secret(out / SECRET)
    read_password(first)
    directory = out / "kubernetes"  # `kubectl create secret --from-file` leaves directories out
    secret, values = directory / "secret.yaml", directory / "values.yaml"
    try:
        text = _secret_text(_files_of(out, cells), namespace)
        directory.mkdir(exist_ok=True)
        if not os.path.lexists(secret):
            secret.touch(0o600)
        if (before := secret.read_bytes()) and not before.startswith(SECRET_HEAD.encode()):
            raise CommandFailed(f"{secret} is not from `init`, and is never overwritten: move it away")
        replace_file(secret, text)
        if not os.path.lexists(values):
            tls = "true" if first.tls_dir else "false"
            witness = f"witness:\n  replicas: {witnesses}\n" if witnesses else ""
            write(values, VALUES.format(cells=len(cells) if is_cluster else 0, replicas=full, witness=witness, tls=tls))
    except FileExistsError:
        raise CommandFailed(f"{directory} is not a directory") from None
    except OSError as error:
        raise CommandFailed(f"{error.filename or directory}: {error.strerror}") from None
    return secret, values


def _check_fit(cell: CellConfig, pods: list[str]) -> None:
    """Raise CommandFailed unless the chart's pods, each given as NAME=HOST:PORT, can run this cell."""
    if sorted(f"{replica.name}={replica.client}" for replica in cell.replicas) != pods:
        need = f"the replicas {' '.join(pods)}"
    elif any(replica.witness != ("witness" in replica.name) for replica in cell.replicas):
        need = "`witness = true` at the pods with that word in their names, and at no others"
    elif not all(replica.data.is_relative_to(DATA) for replica in cell.replicas):
        need = f"the data in {DATA}"
    elif [path and path.name for path in (cell.secret, cell.password_file)] != [SECRET, PASSWORD_FILE]:
        need = f'secret = "{SECRET}" and requirepass_file = "{PASSWORD_FILE}"'
    elif any(path.parent != cell.path.parent for path in _public_files(cell)):
        need = "tls_cert_file and tls_key_file beside that file, named without a directory"
    else:
        return
    raise CommandFailed(f"{cell.path} does not fit the chart, which needs {need}. A new cell needs another --out")


def _public_files(cell: CellConfig) -> list[Path]:
    return [path for path in (cell.tls_cert_file, cell.tls_key_file) if path is not None]


def _files_of(out: Path, cells: Sequence[CellConfig]) -> set[Path]:
    """Return the files that the replicas read. The CA's key is not among them."""
    files = {out / SECRET, out / PASSWORD_FILE}
    for cell in cells:
        files |= {cell.path, *_public_files(cell)}
        if cell.tls_dir is not None:
            files.add(cell.tls_dir / CA)
            files.update(path for replica in cell.replicas for path in replica_files(cell.tls_dir, replica.name))
    return files


def _secret_text(files: set[Path], namespace: str) -> str:
    lines = ["apiVersion: v1", "kind: Secret", f'metadata: {{name: cell, namespace: "{namespace}"}}', "data:"]
    lines += sorted(f'  {path.name}: "{b64encode(path.read_bytes()).decode()}"' for path in files)
    return SECRET_HEAD + "\n".join(lines) + "\n"
