"""`fastpaxos-live init`: the configuration, the secret and the password of a new cell."""

import json
import os
import re
import shlex
import shutil
import sys
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import tomli_w
import typer

from ..server.access.password import read_password
from ..server.access.secret import make_secret, read_secret
from ..server.config import CellConfig, ConfigError, parse_cell_id, parse_config, parse_fsync, parse_listen
from ..server.layout import _NUMBER, PORT, Place, _places_of_cells, parse_places
from ..server.settings import _SENTINEL_NAME, NAME
from ..spec.cluster import CELLS_MAX
from ..text import escape, parse_address, quoted
from ..text.hosts import is_loopback
from ..text.passwords import PASSWORD
from ..text.tls import CA, CA_FILE
from .errors import CommandFailed
from .files import sync
from .local import _CLUSTER, _CLUSTER_DRAFT, CONFIG, DRAFT, RESTORED, SECRET, cell_id_text, lock_directory, write

PASSWORD_FILE = "password"
TLS_DIR = "tls"
_MACHINES = "machines"  # with TLS: it has a directory for each replica, without the keys of others
_FIRST_OF_CLUSTER = "cell-1.toml"
PRIVILEGED_BELOW = 1024  # ports that Linux lets only root bind, by default
HEAD = "# Written by `fastpaxos-live init`, and the same on every machine. docs/configuration.md has all settings.\n"
COMMENTS = {
    "id": "files and peers of another cell are refused",
    "secret": "a file; relative paths start at this file's directory",
    "requirepass_file": "the password of the default user",
    "tls_dir": "the certificates; all ports demand TLS",
    "bootstrap": "only all replicas together found the cell, so `serve --new` is safe at every start",
    "insecure": "no passwords: whoever reaches the ports can read and write all data",
    "cluster": "it serves no keys until it is in its cluster",
    "prefer": "its usual master, so that the masters are spread over the machines",
    "cells_per_machine": "divides the default memory limits",
}


def init(
    replicas: Annotated[list[str], typer.Argument(
        metavar="NAME=HOST[:PORT]...", help="Each replica, and the address at which clients and peers reach it.")],
    out: Annotated[Path, typer.Option(metavar="DIR", help="Where to write the files; made if missing.")],
    cell: Annotated[str, typer.Option(metavar="NAME", help="The cell's name.")] = "fastpaxos",
    data: Annotated[str | None, typer.Option(
        metavar="PATH", help="The data directory on each machine; replicas that share one get PATH/NAME. A relative "
        "path starts at DIR. Default: data-NAME.")] = None,
    fsync: Annotated[str, typer.Option(help="always, interval:MS or never.")] = "always",
    listen: Annotated[str, typer.Option(
        metavar="HOSTS", help="Where replicas listen; '*' is all interfaces, for NAT and containers.")] = "auto",
    cell_id: Annotated[str | None, typer.Option(
        "--id", metavar="HEX", help="The cell's id, to restore its backup. Default: a random one.")] = None,
    no_password: Annotated[bool, typer.Option(
        "--no-password", help="Let whoever reaches the ports read and write all data.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    tls: Annotated[bool, typer.Option("--tls", help="Encrypt all connections: make a CA, and certificates.")] = False,
    cells: Annotated[int | None, typer.Option(
        min=1, max=CELLS_MAX, help="Write cell-1.toml and so on, for a cluster of this many cells.")] = None,
) -> None:
    """Write the configuration, the secret and the password of a new cell, and print how to start it.

    PORT is for clients: 7001 by default, or the next free one for more replicas on a host. Peer ports are 1000 higher
    and admin ports 2000. No file is overwritten.

    With --cells, each cell has a replica at each HOST, on the next free ports. In NAME, HOST and --data, `{cell}`
    stands for the cell's number.
    """
    if cells is not None:
        if cell_id is not None:
            raise ConfigError("--id is for one cell: with --cells, put each cell's id into its file afterwards")
        said, lines = _init_cluster(
            " ".join(replicas), cells, out, cell, data, fsync, listen, no_password=no_password, tls=tls)
        return _print(said, lines, as_json)
    places = parse_places(" ".join(replicas))
    check_hosts(places)
    rows = [place.row() | {"data": data_of(place, places, data)} for place in places]
    table = cell_table(places, cell, cell_id, fsync, listen, no_password=no_password)
    text = commented(table | ({"tls_dir": TLS_DIR} if tls else {}), rows)
    config = parse_config(text, out / CONFIG)
    warnings = warnings_of(config, kept=create(out, text, config))
    said = describe(config, out, warnings, [row["data"] for row in rows])
    _print(said, instructions(said, places, out), as_json)


def _print(said: dict[str, Any], lines: list[str], as_json: bool) -> None:
    if as_json:
        print(json.dumps(said, indent=2))
        return
    for line in lines:
        print(escape(line))
    sys.stdout.flush()
    for warning in said["warnings"]:
        print(escape(f"Warning: {warning}"), file=sys.stderr)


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


def data_of(place: Place, places: list[Place], data: str | None) -> str:
    """Return a replica's data directory as the file has it. Raises ConfigError."""
    if data is None:
        return f"data-{place.name}"  # by name, since two hosts may be one machine, or share a home directory
    if not data.strip() or not data.isprintable():
        raise ConfigError(f"--data {quoted(data)}: expected the name of a directory")
    shares = sum(other.machine == place.machine for other in places) > 1
    path = os.path.normpath(os.path.join(data, place.name) if shares else data)
    if path in (".", CONFIG, SECRET, PASSWORD_FILE, TLS_DIR):
        raise ConfigError(f"--data {quoted(data)}: a replica needs a directory of its own, without the cell's files")
    return path


def commented(cell: dict[str, Any], rows: list[dict[str, str]]) -> str:
    """Return the text of the file."""
    lines = [HEAD, "[cell]"]
    for key, value in cell.items():
        line = tomli_w.dumps({key: value}).rstrip()
        lines.append(f"{line:<26} # {COMMENTS[key]}" if key in COMMENTS else line)
    lines.append("\n# A replica's position is its id: don't reorder them.")
    lines += [f"[[replica]]\n{tomli_w.dumps(row)}" for row in rows]
    return "\n".join(lines)


def create(out: Path, text: str, config: CellConfig) -> list[str]:
    """Write all files or none; return the names of those that were there already. Raises CommandFailed, ConfigError.

    The configuration comes last: after a crash there are at most the others, which the next attempt uses.
    """
    return _create(out, {CONFIG: (text, config)})


def _create(out: Path, files: Mapping[str, tuple[str, CellConfig]]) -> list[str]:
    # The cells of these files share all others.
    configs = [config for _, config in files.values()]
    config = replace(configs[0], replicas=tuple(replica for each in configs for replica in each.replicas))
    if out.exists() and not out.is_dir():
        raise CommandFailed(f"{out} is not a directory: --out names the one for {CONFIG} and {SECRET}")
    is_new = not os.path.lexists(out)
    with ExitStack() as lock, ExitStack() as undo:
        lock.callback(os.close, lock_directory(out))
        for name in (*files, CONFIG, DRAFT, RESTORED, _FIRST_OF_CLUSTER, _CLUSTER, _CLUSTER_DRAFT):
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
            make_certificates(out / TLS_DIR, config, undo)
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


def make_certificates(directory: Path, config: CellConfig, undo: ExitStack) -> None:
    """Make a CA, and a certificate for each replica. Raises CommandFailed."""
    from .authority import for_replica, new_authority  # late: its library takes long to load

    if os.path.lexists(directory):
        raise CommandFailed(f"{directory} exists, and is never overwritten: move it away, or choose another --out")
    undo.callback(shutil.rmtree, directory, ignore_errors=True)
    authority = new_authority()
    authority.save(directory, "ca")
    for name in dict.fromkeys(replica.name for replica in config.replicas):  # the cells of a cluster may share names
        hosts = [replica.client.host for replica in config.replicas if replica.name == name]
        for_replica(authority, name, hosts).save(directory, f"replica-{name}")


def _has_machines(config: CellConfig) -> bool:
    return config.tls_dir is not None and not all(is_loopback(each.client.host) for each in config.replicas)


def _make_machines(out: Path, files: Mapping[str, tuple[str, CellConfig]], undo: ExitStack) -> None:
    # Raises CommandFailed, OSError.
    if os.path.lexists(machines := out / _MACHINES):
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
            "data": directory, "command": [*serve, each.name, "--new"],
            "directory": str(out / _MACHINES / each.name) if _has_machines(config) else None,
        }
        for each, directory in zip(config.replicas, data, strict=True)
    ]  # fmt: skip
    return {
        "config": str(out / config.path.name), "secret": str(out / SECRET), "cell": config.name,
        "id": cell_id_text(config.id), "insecure": config.insecure, "failures_tolerated": len(replicas) - config.quorum,
        "warnings": warnings, "password_file": config.password_file and str(out / PASSWORD_FILE), "replicas": replicas,
        "ca_file": config.tls_dir and str(out / TLS_DIR / CA),
    }  # fmt: skip


def instructions(said: dict[str, Any], places: list[Place], out: Path) -> list[str]:
    """Return the lines that say what to do next."""
    *names, last = filter(None, (said["config"], said["secret"], said["password_file"]))
    if said["ca_file"]:
        names, last = [*names, last], f"the certificates in {out / TLS_DIR}"
    lines = [f"Wrote {', '.join(names)} and {last}.", ""]
    commands = [shlex.join(replica["command"]) for replica in said["replicas"]]
    if said["replicas"][0].get("directory"):
        lines.append("Copy to each machine only its own directory:")
        for replica, place in zip(said["replicas"], places, strict=True):
            host = f"[{place.host}]" if ":" in place.host else place.host
            lines.append(f"  {shlex.join(['scp', '-rp', replica['directory'], f'{host}:'])}")
        lines.append("Run there, at every start:")
        commands = [f"fastpaxos-live serve --config {each.name}/{CONFIG} --name {each.name} --new" for each in places]
    elif all(is_loopback(place.host) for place in places):
        lines.append("Run each replica, with the same line at every start:")
    else:
        lines.append(f"Copy the directory {out} to each machine (scp -rp), and run there, at every start:")
    width = max(map(len, commands))
    lines += [f"  {line:<{width}}   # on {place.host}" for line, place in zip(commands, places, strict=True)]
    status = shlex.join(["fastpaxos-live", "status", said["replicas"][0]["client"]])
    if said["password_file"]:
        status = f"{PASSWORD}_FILE={shlex.quote(said['password_file'])} {status}"
    if said["ca_file"]:
        status = f"{CA_FILE}={shlex.quote(said['ca_file'])} {status}"
        lines += ["", f"A client needs only {said['ca_file']}. Keep {out / TLS_DIR / 'ca.key'} off the replicas' "
                  "machines: it issues certificates."]
    clients = ",".join(replica["client"] for replica in said["replicas"])
    lines += ["", f"Clients that survive a failover take {clients} as Sentinels, for the master {_SENTINEL_NAME}."]
    return [*lines, "", f"The cell begins once all its replicas run. `{status}` shows it."]


# --- --cells: a configuration for each cell, with one secret, one password and one CA
def _init_cluster(
    replicas: str, count: int, out: Path, name: str, data: str | None, fsync: str, listen: str, *, no_password: bool,
    tls: bool,
) -> tuple[dict[str, Any], list[str]]:
    """Write the files; return what --json prints, and the lines that say what to do next. Raises as `create` does."""
    cells = _places_of_cells(replicas, count)
    sharing = Counter(machine for places in cells for machine in {place.machine for place in places})
    files, directories = {}, []
    for number, places in enumerate(cells, 1):
        check_hosts(places)
        table = cell_table(places, f"{name}-{number}", None, fsync, listen, no_password=no_password)
        table |= {"tls_dir": TLS_DIR} if tls else {}
        table |= {
            "cluster": True, "prefer": places[(number - 1) % len(places)].name,
            "cells_per_machine": max(sharing[place.machine] for place in places)}
        directories.append([_data_in_cluster(place, places, data, number) for place in places])
        text = commented(table, [one.row() | {"data": path} for one, path in zip(places, directories[-1], strict=True)])
        file = f"cell-{number}.toml"
        files[file] = text, parse_config(text, out / file)
    kept = _create(out, files)
    described: list[dict[str, Any]] = [
        describe(config, out, warnings_of(config, kept=kept), paths) | {"prefer": config.prefer}
        for (_, config), paths in zip(files.values(), directories, strict=True)]
    said = {key: described[0][key] for key in ("secret", "password_file", "ca_file", "insecure", "warnings")} | {
        "cells": described,
        "command": ["fastpaxos-live", "cluster", "add", *(cell["replicas"][0]["client"] for cell in described)]}
    return said, _cluster_instructions(said, out)


def _data_in_cluster(place: Place, places: list[Place], data: str | None, number: int) -> str:
    if data is None:
        return f"data-{number}-{place.name}"
    if _NUMBER in data or not data.strip():
        return data_of(place, places, data.replace(_NUMBER, str(number)))
    return data_of(place, places, os.path.join(data, f"cell-{number}"))


def _cluster_instructions(said: dict[str, Any], out: Path) -> list[str]:
    cells = said["cells"]
    configs = " to ".join(dict.fromkeys((cells[0]["config"], cells[-1]["config"])))
    certificates = said["ca_file"] and f"the certificates in {out / TLS_DIR}"
    *names, last = filter(None, (configs, said["secret"], said["password_file"], certificates))
    lines = [f"Wrote {', '.join(names)} and {last}.", ""]
    runs, copies = [], []
    for cell in cells:
        for replica in cell["replicas"]:
            host, command = parse_address(replica["client"]).host, replica["command"]
            if replica["directory"]:
                target = f"[{host}]:" if ":" in host else f"{host}:"
                copies.append(shlex.join(["scp", "-rp", replica["directory"], target]))
                there = f"{replica['name']}/{Path(cell['config']).name}"
                command = [there if word == cell["config"] else word for word in command]
            runs.append((host, shlex.join(command)))
    if copies:
        lines += ["Copy to each machine only its own directory:", *(f"  {copy}" for copy in dict.fromkeys(copies))]
        lines.append("Run there, at every start:")
    elif all(is_loopback(host) for host, _ in runs):
        lines.append("Run each replica, with the same line at every start:")
    else:
        lines.append(f"Copy the directory {out} to each machine (scp -rp), and run there, at every start:")
    width = max(len(line) for _, line in runs)
    lines += [f"  {line:<{width}}   # on {host}" for host, line in sorted(runs, key=lambda run: run[0])]
    if said["ca_file"]:
        lines += ["", f"A client needs only {said['ca_file']}. Keep {out / TLS_DIR / 'ca.key'} off the replicas' "
                  "machines: it issues certificates."]
    variables = {f"{PASSWORD}_FILE": said["password_file"], CA_FILE: said["ca_file"]}
    return [
        *lines, "", "The cells serve no keys until you join them, once all replicas run:",
        *(f"  export {name}={shlex.quote(path)}" for name, path in variables.items() if path),
        f"  {shlex.join(said['command'])}", "",
        f"`fastpaxos-live status {said['command'][3]}` shows the cluster. Clients must be in cluster mode."]
