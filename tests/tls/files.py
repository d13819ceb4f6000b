"""Directories with certificates, good and bad."""

from pathlib import Path

from fastpaxos_live.config.cell import CellConfig, parse_config
from fastpaxos_live.ops.setup.authority import Issued, for_client, for_replica, new_authority
from fastpaxos_live.testing import HOST

EXPIRED = -0.5  # days


def directory_of(path: Path, authority: Issued | None = None, names: tuple[str, ...] = ("r1", "r2")) -> Issued:
    """Write a CA, the certificates of these replicas, and that of a client with the name of the first."""
    authority = authority or new_authority()
    authority.save(path, "ca")
    for name in names:
        for_replica(authority, name, [HOST]).save(path, f"replica-{name}")
    for_client(authority, names[0]).save(path, "client-app")
    return authority


def config_with(directory: Path, settings: str = 'tls_dir = "."') -> CellConfig:
    rows = "".join(
        f'[[replica]]\nname = "r{i}"\nclient = "{HOST}:1{i}"\npeer = "{HOST}:2{i}"\nadmin = "{HOST}:3{i}"\n'
        f'data = "{i}"\n'
        for i in (1, 2))  # fmt: skip
    return parse_config(f'[cell]\nname = "c"\nid = 7\n{settings}\n{rows}', directory / "cell.toml")
