"""`fastpaxos-live init`: the configuration, the secret and the password of a new cell."""

import json
import os
import re
import shlex
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import tomli_w
import typer

from ..config.cell import ConfigError, parse_config
from ..config.layout import NUMBER, Place, parse_places, places_of_cells
from ..ops.errors import CommandFailed
from ..ops.local.cell import (
    CONFIG,
    SECRET,
)
from ..ops.setup.cell import (
    PASSWORD_FILE,
    TLS_DIR,
    cell_table,
    check_hosts,
    create,
    create_files,
    describe,
    warnings_of,
)
from ..ops.setup.deploy import DEPLOY, cells_in, write_deploy
from ..ops.setup.kubernetes import DATA, NAMESPACE, pods_of, service_of, witness_pods, write_for_chart
from ..spec.cluster import CELLS_MAX
from ..spec.limits import REPLICAS_MAX
from ..text import did_you_mean, escape, quoted
from ..text.hosts import split_list
from .choices import NOT_BOTH, STANDALONE
from .output.instructions import cluster_instructions, instructions

HEAD = "# Written by `fastpaxos-live init`, and the same on every machine.\n"
WITNESS_LINE = f"{'witness = true':<26} # it votes and keeps the usual files, but loads no keys\n"
COMMENTS = {
    "id": "files and peers of another cell are refused",
    "secret": "a file; relative paths start at this file's directory",
    "requirepass_file": "the password of the default user",
    "tls_dir": "the certificates; all ports demand TLS",
    "bootstrap": "only all replicas together found the cell, so `serve --new` is safe at every start",
    "insecure": "no passwords: whoever reaches the ports can read and write all data",
    "redirect": "each replica looks like a single Redis",
    "cluster": "it serves no keys until it is in its cluster",
    "prefer": "its usual master, so that the masters are spread over the machines",
    "cells_per_machine": "divides the default memory limits",
}

DeployOption = Annotated[bool, typer.Option(
    "--deploy", help="Write files for systemd, containers, HAProxy, Prometheus and Grafana to DIR/deploy.")]
WitnessOption = Annotated[list[str] | None, typer.Option(
    metavar="NAME", help="This replica votes, but loads no keys. Repeat it for a second one. With --kubernetes, the "
    "names are witness-0 and so on.")]


def init(
    replicas: Annotated[list[str], typer.Argument(
        metavar="NAME=HOST[:PORT]...", default_factory=list, show_default=False,
        help="Each replica, and the address at which clients and peers reach it.")],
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
    standalone: Annotated[bool, STANDALONE] = False,
    deploy: DeployOption = False,
    kubernetes: Annotated[str | None, typer.Option(
        metavar="NAMESPACE", help="Write a Secret and values for the Helm chart to DIR/kubernetes.")] = None,
    pods: Annotated[int | None, typer.Option(
        min=1, max=REPLICAS_MAX, help="With --kubernetes: the number of replicas in a cell. Default: 3.")] = None,
    witness: WitnessOption = None,
) -> None:
    """Write the configuration, the secret and the password of a new cell, and print how to start it.

    PORT is for clients: 7001 by default, or the next free one for more replicas on a host. Peer ports are 1000 higher
    and admin ports 2000. No file is overwritten.

    With --cells, each cell has a replica at each HOST, on the next free ports. In NAME, HOST and --data, `{cell}`
    stands for the cell's number.

    With --deploy and no replicas, it writes only the files that DIR/deploy lacks, for the cell in DIR if there is one.

    With --kubernetes, the replicas are the chart's pods. If DIR has a cell, its Secret is written anew from its files.
    """
    describes_cell = (cell, fsync, listen) != ("fastpaxos", "always", "auto") or any(
        (data, cell_id, no_password, tls, cells, standalone, pods, witness))
    witnesses = split_list(" ".join(witness or ()))
    _check_kubernetes(kubernetes, pods, conflicts=bool(replicas) or data is not None or listen != "auto" or no_password)
    if kubernetes is not None:
        if cells_in(out):
            return _finish(out, *_secret_alone(out, kubernetes, describes_cell), deploy=deploy, as_json=as_json)
        witnesses = _as_pods(witnesses, is_cluster=cells is not None)
        replicas, data = pods_of(kubernetes, pods or 3, is_cluster=cells is not None, witnesses=len(witnesses)), DATA
    aliases = [service_of(kubernetes)] if kubernetes else []
    if not replicas:
        if not deploy:
            raise typer.BadParameter("name each replica, as in db1=db1 db2=db2 db3=db3", param_hint="NAME=HOST[:PORT]")
        if describes_cell:
            raise typer.BadParameter("without replicas (NAME=HOST), --deploy takes only --out and --json")
        return _print(*_with_deploy(out, {"warnings": []}, []), as_json)
    if deploy and (existing := cells_in(out)):
        raise CommandFailed(f"{existing[0].path} exists, and is never overwritten: {_deploy_alone(out)}")
    if cells is not None:
        _check_cluster(cell_id, standalone)
        said, lines = _init_cluster(
            " ".join(replicas), cells, out, cell, data, fsync, listen, no_password=no_password, tls=tls,
            aliases=aliases, witnesses=witnesses)
    else:
        said, lines = _init_cell(
            " ".join(replicas), out, cell, cell_id, data, fsync, listen, no_password=no_password, tls=tls,
            standalone=standalone, aliases=aliases, witnesses=witnesses)
    if kubernetes is not None:
        said, lines = _with_secret(out, kubernetes, said, is_new=True)
    _finish(out, said, lines, deploy=deploy, as_json=as_json)


def _check_kubernetes(namespace: str | None, pods: int | None, *, conflicts: bool) -> None:
    if namespace is None:
        if pods is not None:
            raise typer.BadParameter("--pods needs --kubernetes")
    elif not re.fullmatch(NAMESPACE, namespace):
        raise ConfigError(f"--kubernetes {quoted(namespace)}: a namespace has 1 to 63 of a-z, 0-9 and inner `-`")
    elif conflicts:
        raise typer.BadParameter("--kubernetes takes no NAME=HOST, --data, --listen or --no-password")


def _as_pods(witnesses: list[str], *, is_cluster: bool) -> list[str]:
    if sorted(witnesses) != (names := witness_pods(len(witnesses), is_cluster=False)):
        raise ConfigError(f"--witness: the chart's witnesses are called {', '.join(names)}")
    return witness_pods(len(witnesses), is_cluster=is_cluster)


def _check_cluster(cell_id: str | None, standalone: bool) -> None:
    if standalone:
        raise ConfigError(NOT_BOTH)
    if cell_id is not None:
        raise ConfigError("--id is for one cell: with --cells, put each cell's id into its file afterwards")


def _finish(out: Path, said: dict[str, Any], lines: list[str], *, deploy: bool, as_json: bool) -> None:
    """Write the files of --deploy if they are wanted, and print the report. Raises CommandFailed, ConfigError."""
    if deploy:
        try:
            said, lines = _with_deploy(out, said, [*lines, ""])
        except CommandFailed as error:
            _print(said, lines, as_json)
            raise CommandFailed(f"{error}. The cell's own files are complete: {_deploy_alone(out)}") from None
    _print(said, lines, as_json)


def _init_cell(
    replicas: str, out: Path, name: str, cell_id: str | None, data: str | None, fsync: str, listen: str, *,
    no_password: bool, tls: bool, standalone: bool, aliases: Sequence[str], witnesses: Sequence[str],
) -> tuple[dict[str, Any], list[str]]:
    """Write the files; return what --json prints, and the lines that say what to do next. Raises as `create` does."""
    places = parse_places(replicas)
    check_hosts(places)
    rows = [place.row() | {"data": data_of(place, places, data)} for place in places]
    table = cell_table(places, name, cell_id, fsync, listen, no_password=no_password)
    table |= {"redirect": "standalone"} if standalone else {}
    _check_witnesses(places, witnesses)
    text = commented(table | ({"tls_dir": TLS_DIR} if tls else {}), rows, witnesses)
    config = parse_config(text, out / CONFIG)
    warnings = warnings_of(config, kept=create(out, text, config, aliases))
    said = describe(config, out, warnings, [row["data"] for row in rows])
    return said, instructions(said, places, out)


def _check_witnesses(places: list[Place], witnesses: Sequence[str]) -> None:
    names = [place.name for place in places]
    if unknown := next((name for name in witnesses if name not in names), None):
        raise ConfigError(f"--witness: no replica is called {quoted(unknown)}{did_you_mean(unknown, names)}")
    if 2 * len({*witnesses}) > len(names):
        raise ConfigError(
            f"--witness: witnesses must be fewer than a majority, so at most {len(names) // 2} of {len(names)}")


def _with_deploy(out: Path, said: dict[str, Any], lines: list[str]) -> tuple[dict[str, Any], list[str]]:
    """Write the files of --deploy, and return the report with them added. Raises CommandFailed, ConfigError."""
    cells, directory = cells_in(out), out / DEPLOY
    written, kept = write_deploy(out, cells)
    if not written:
        lines = [*lines, f"{directory} has all its files already."]
    else:
        what = written[0] if len(written) == 1 else f"{len(written)} files"
        lines = [*lines, f"Wrote {what} to {directory}. The comment at the top of a file says how to use it."]
        if not cells:
            lines.append(f"There is no cell in {out}, so the replicas in haproxy.cfg and prometheus.yaml are examples.")
    warnings = [f"kept {directory / name}, which differs from a new one: to get that, move it away." for name in kept]
    files = {"directory": str(directory), "written": written, "kept": kept}
    return said | {"deploy": files, "warnings": said["warnings"] + warnings}, lines


def _with_secret(out: Path, namespace: str, said: dict[str, Any], *, is_new: bool) -> tuple[dict[str, Any], list[str]]:
    """Write the files of --kubernetes; return the report, and what to do next. Raises CommandFailed, ConfigError."""
    secret, values = map(str, write_for_chart(out, cells_in(out), namespace))
    if is_new:  # `create`, unlike `apply`, never replaces the Secret of a running cell
        lines = [
            f"Wrote a new cell's files to {out}. Keep a copy at another site: a restore needs them.",
            f"Put your image into {values}, and install the chart, which this command writes if you add --deploy:",
            f"  kubectl create namespace {namespace}",
            f"  kubectl create -f {shlex.quote(secret)}",
            "  " + shlex.join(["helm", "install", "db", str(out / DEPLOY / "chart"), "-n", namespace, "-f", values])]
    else:
        lines = [f"Wrote the Secret of the cell in {out}. To update it:", f"  kubectl replace -f {shlex.quote(secret)}"]
    return said | {"kubernetes": {"secret": secret, "values": values}}, lines


def _secret_alone(out: Path, namespace: str, describes_cell: bool) -> tuple[dict[str, Any], list[str]]:
    if describes_cell:
        raise CommandFailed(f"{out} has a cell, which is never overwritten: give only --kubernetes and --out")
    return _with_secret(out, namespace, {"warnings": []}, is_new=False)


def _deploy_alone(out: Path) -> str:
    return f"`fastpaxos-live init --deploy --out {shlex.quote(str(out))}` adds only the files of --deploy"


def _print(said: dict[str, Any], lines: list[str], as_json: bool) -> None:
    if as_json:
        print(json.dumps(said, indent=2))
        return
    for line in lines:
        print(escape(line))
    sys.stdout.flush()
    for warning in said["warnings"]:
        print(escape(f"Warning: {warning}"), file=sys.stderr)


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


def commented(cell: dict[str, Any], rows: list[dict[str, str]], witnesses: Sequence[str] = ()) -> str:
    """Return the text of the file."""
    lines = [HEAD, "[cell]"]
    for key, value in cell.items():
        line = tomli_w.dumps({key: value}).rstrip()
        lines.append(f"{line:<26} # {COMMENTS[key]}" if key in COMMENTS else line)
    lines.append("\n# A replica's position is its id: don't reorder them.")
    lines += [f"[[replica]]\n{tomli_w.dumps(row)}" + WITNESS_LINE * (row["name"] in witnesses) for row in rows]
    return "\n".join(lines)


# --- --cells: a configuration for each cell, with one secret, one password and one CA
def _init_cluster(
    replicas: str, count: int, out: Path, name: str, data: str | None, fsync: str, listen: str, *, no_password: bool,
    tls: bool, aliases: Sequence[str], witnesses: Sequence[str],
) -> tuple[dict[str, Any], list[str]]:
    """Write the files; return what --json prints, and the lines that say what to do next. Raises as `create` does."""
    cells = places_of_cells(replicas, count)
    sharing = Counter(machine for places in cells for machine in {place.machine for place in places})
    files, directories = {}, []
    for number, places in enumerate(cells, 1):
        check_hosts(places)
        _check_witnesses(places, own := [each.replace(NUMBER, str(number)) for each in witnesses])
        full = [place.name for place in places if place.name not in own]
        table = cell_table(places, f"{name}-{number}", None, fsync, listen, no_password=no_password)
        table |= {"tls_dir": TLS_DIR} if tls else {}
        table |= {
            "cluster": True, "prefer": full[(number - 1) % len(full)],
            "cells_per_machine": max(sharing[place.machine] for place in places)}
        directories.append([_data_in_cluster(place, places, data, number) for place in places])
        rows = [one.row() | {"data": path} for one, path in zip(places, directories[-1], strict=True)]
        text = commented(table, rows, own)
        file = f"cell-{number}.toml"
        files[file] = text, parse_config(text, out / file)
    kept = create_files(out, files, aliases)
    described: list[dict[str, Any]] = [
        describe(config, out, warnings_of(config, kept=kept), paths) | {"prefer": config.prefer}
        for (_, config), paths in zip(files.values(), directories, strict=True)]
    said = {key: described[0][key] for key in ("secret", "password_file", "ca_file", "insecure", "warnings")} | {
        "cells": described,
        "command": ["fastpaxos-live", "cluster", "add", *(cell["replicas"][0]["client"] for cell in described)]}
    return said, cluster_instructions(said, out)


def _data_in_cluster(place: Place, places: list[Place], data: str | None, number: int) -> str:
    if data is None:
        return f"data-{number}-{place.name}"
    if NUMBER in data or not data.strip():
        return data_of(place, places, data.replace(NUMBER, str(number)))
    return data_of(place, places, os.path.join(data, f"cell-{number}"))
