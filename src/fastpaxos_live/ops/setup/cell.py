"""Writes the configuration, the secret, the password and the certificates of a new cell."""

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from ...config.cell import CellConfig, ConfigError, parse_cell_id, parse_listen
from ...config.durable import sync
from ...config.fsync import parse_fsync
from ...config.layout import PORT, Place
from ...config.password import read_password
from ...config.secret import make_secret, read_secret
from ...config.settings import NAME
from ...text import quoted
from ...text.hosts import is_loopback
from ...text.tls import CA
from ..errors import CommandFailed
from ..local.cell import CLUSTER, CLUSTER_DRAFT, CONFIG, DRAFT, RESTORED, SECRET, cell_id_text, lock_directory, write

PASSWORD_FILE = "password"
TLS_DIR = "tls"
MACHINES = "machines"  # with TLS: it has a directory for each replica, without the keys of others
_FIRST_OF_CLUSTER = "cell-1.toml"
PRIVILEGED_BELOW = 1024  # ports that Linux lets only root bind, by default


def check_hosts(places: list[Place]) -> None:
    """Raise ConfigError if some replicas could not reach others."""
    local = [place for place in places if is_loopback(place.host)]
    if local and len(local) < len(places):
        other = next(place for place in places if place not in local)
        raise ConfigError(
            f"{local[0].name}: {local[0].host} is loopback, which {other.name} can't reach from {other.host}: give "
            "the name or address by which the other machines know it")


def cell_table(
    places: list[Place], name: str, cell_id: str | None, fsync: str, listen: str, *, no_password: bool
) -> dict[str, Any]:
    """Return the table `[cell]`. Raises ConfigError, which names the option."""
    if not re.match(NAME, name):
        raise ConfigError(f"--cell {quoted(name)}: a name has 1 to 64 letters, digits, `.`, `_`, `-`")
    try:
        number = 0 if cell_id is None else parse_cell_id(cell_id)
    except ConfigError:
        raise ConfigError("--id: expected 1 to 16 hexadecimal digits, not all 0") from None
    bound = [address.host for address in parse_listen(listen, PORT, "--listen", with_ports=False)]
    table: dict[str, Any] = {
        "name": name, "id": cell_id_text(number), "secret": SECRET,
        **({} if no_password else {"requirepass_file": PASSWORD_FILE}), "bootstrap": "all",
        "fsync": str(parse_fsync(fsync.strip().lower())),
    }  # fmt: skip
    if bound:
        table["listen"] = ", ".join(bound)
    if no_password and not all(map(is_loopback, bound or [place.host for place in places])):
        table["insecure"] = True
    return table


def create(out: Path, text: str, config: CellConfig, aliases: Sequence[str] = ()) -> list[str]:
    """Write all files or none; return the names of those that were there already. Raises CommandFailed, ConfigError.

    The configuration comes last: after a crash there are at most the others, which the next attempt uses.
    `aliases` are host names that lead to any replica, for the certificates.
    """
    return create_files(out, {CONFIG: (text, config)}, aliases)


def create_files(out: Path, files: Mapping[str, tuple[str, CellConfig]], aliases: Sequence[str] = ()) -> list[str]:
    # The cells of these files share all others.
    configs = [config for _, config in files.values()]
    config = replace(configs[0], replicas=tuple(replica for each in configs for replica in each.replicas))
    if out.exists() and not out.is_dir():
        raise CommandFailed(f"{out} is not a directory: --out names the one for {CONFIG} and {SECRET}")
    is_new = not os.path.lexists(out)
    with ExitStack() as lock, ExitStack() as undo:
        lock.callback(os.close, lock_directory(out))
        for name in (*files, CONFIG, DRAFT, RESTORED, _FIRST_OF_CLUSTER, CLUSTER, CLUSTER_DRAFT):
            if os.path.lexists(out / name):
                raise CommandFailed(f"{out / name} exists, and is never overwritten: choose another --out")
        if is_new:
            undo.callback(remove, out)
        kept = []
        for name in (SECRET, PASSWORD_FILE) if config.password_file else (SECRET,):
            if os.path.lexists(out / name):
                kept.append(name)
            else:
                undo.callback(remove, out / name)
                make_secret(out / name)  # a password has the same form
        read_secret(out / SECRET)
        read_password(config)
        if config.tls_dir is not None:
            make_certificates(out / TLS_DIR, config, undo, aliases)
        name = next(iter(files))
        try:
            if _has_machines(config):
                _make_machines(out, files, undo)
            for name, (text, _) in files.items():
                undo.callback(remove, out / name)
                write(out / name, text)
            if is_new:
                sync(out.absolute().parent)
        except OSError as error:
            raise CommandFailed(f"{out / name}: {error.strerror}") from None
        undo.pop_all()
    return kept


def make_certificates(directory: Path, config: CellConfig, undo: ExitStack, aliases: Sequence[str] = ()) -> None:
    """Make a CA, and a certificate for each replica. Raises CommandFailed."""
    from .authority import for_replica, new_authority  # late: its library takes long to load

    if os.path.lexists(directory):
        raise CommandFailed(f"{directory} exists, and is never overwritten: move it away, or choose another --out")
    undo.callback(shutil.rmtree, directory, ignore_errors=True)
    authority = new_authority()
    authority.save(directory, "ca")
    for name in dict.fromkeys(replica.name for replica in config.replicas):  # the cells of a cluster may share names
        hosts = [replica.client.host for replica in config.replicas if replica.name == name]
        for_replica(authority, name, [*hosts, *aliases]).save(directory, f"replica-{name}")


def _has_machines(config: CellConfig) -> bool:
    return config.tls_dir is not None and not all(is_loopback(each.client.host) for each in config.replicas)


def _make_machines(out: Path, files: Mapping[str, tuple[str, CellConfig]], undo: ExitStack) -> None:
    # Raises CommandFailed, OSError.
    if os.path.lexists(machines := out / MACHINES):
        raise CommandFailed(f"{machines} exists, and is never overwritten: move it away, or choose another --out")
    machines.mkdir()
    undo.callback(shutil.rmtree, machines, ignore_errors=True)
    for file, (text, config) in files.items():
        for replica in config.replicas:
            own, stem = machines / replica.name, f"replica-{replica.name}"
            (own / TLS_DIR).mkdir(parents=True, exist_ok=True)
            names = [SECRET, PASSWORD_FILE] if config.password_file else [SECRET]
            names += [f"{TLS_DIR}/{name}" for name in (CA, f"{stem}.crt", f"{stem}.key")]
            for name in names:
                (own / name).touch(0o600)  # or others could open the copy before it has its mode
                shutil.copy(out / name, own / name)
            write(own / file, text)


def remove(path: Path) -> None:
    """Remove a file or an empty directory, if that is possible."""
    with suppress(OSError):
        path.rmdir() if path.is_dir() else path.unlink()


def warnings_of(config: CellConfig, *, kept: list[str]) -> list[str]:
    """Return what the operator should know before the first start."""
    warnings, size = [], len(config.replicas)
    if config.insecure:
        warnings.append(
            "other machines can reach this cell (insecure = true), and it has no passwords"
            f"{'' if config.tls_dir else ' and no encryption'}: whoever reaches its ports can read and write all data. "
            "Keep them on a private network.")
    elif config.tls_dir is None and not all(is_loopback(replica.client.host) for replica in config.replicas):
        warnings.append("nothing is encrypted, passwords included: use --tls, or a private network.")
    if size % 2 == 0:
        warnings.append(
            f"{size} replicas tolerate no more failures than {size - 1}, since a majority is {config.quorum}: "
            f"{size + 1} tolerate one more.")
    if (port := min(replica.client.port for replica in config.replicas)) < PRIVILEGED_BELOW:
        warnings.append(f"only root, or a process with CAP_NET_BIND_SERVICE, may listen on port {port}.")
    warnings += [f"{config.path.with_name(name)} was there already, and is this cell's {name}." for name in kept]
    return warnings


def describe(config: CellConfig, out: Path, warnings: list[str], data: list[str]) -> dict[str, Any]:
    """Return the result, as --json prints it."""
    serve = ["fastpaxos-live", "serve", "--config", str(out / config.path.name), "--name"]
    replicas = [
        {
            "name": each.name, "client": str(each.client), "peer": str(each.peer), "admin": str(each.admin),
            "data": directory, "witness": each.witness, "command": [*serve, each.name, "--new"],
            "directory": str(out / MACHINES / each.name) if _has_machines(config) else None,
        }
        for each, directory in zip(config.replicas, data, strict=True)
    ]  # fmt: skip
    return {
        "config": str(out / config.path.name), "secret": str(out / SECRET), "cell": config.name,
        "id": cell_id_text(config.id), "insecure": config.insecure, "failures_tolerated": len(replicas) - config.quorum,
        "warnings": warnings, "password_file": config.password_file and str(out / PASSWORD_FILE), "replicas": replicas,
        "ca_file": config.tls_dir and str(out / TLS_DIR / CA),
    }  # fmt: skip
