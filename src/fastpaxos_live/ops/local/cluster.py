"""The directory of `up --cells`: a local cell in each `cell-N`, and `cluster.toml`.

`cluster.toml` exists once `cluster add` has joined the cells. Until then it is a draft. So the next start completes a
first start that was interrupted, and no later one moves a slot.
"""

from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from ...config.cell import CellConfig, ConfigError
from ...config.fsync import FsyncPolicy, parse_fsync
from ...config.layout import PORT, PORT_MAX
from ...spec.cluster import CELLS_MAX
from ...spec.limits import REPLICAS_MAX
from ..errors import CommandFailed
from .cell import (
    CLUSTER,
    CLUSTER_DRAFT,
    CONFIG,
    cell_id_text,
    config_with,
    create_from,
    is_empty,
    lock_directory,
    open_cell,
    write,
)

HEAD = "# A local cluster, as `fastpaxos-live up` has created it. The settings are in each cell's own cell.toml.\n"


class _Plan(Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The options of the first start. With its id, a cell whose directory is lost comes back for `cluster repair`."""

    replicas: Annotated[int, Meta(ge=1, le=REPLICAS_MAX)]
    port: Annotated[int, Meta(ge=1, le=PORT_MAX)]
    fsync: str
    ids: Annotated[list[Annotated[str, Meta(pattern="^0x[0-9a-f]{16}$")]], Meta(min_length=1, max_length=CELLS_MAX)]
    witness: bool = False


def open_cells(
    directory: Path, cells: int | None, replicas: int | None, port: int | None, fsync: FsyncPolicy | None,
    witness: bool = False,
) -> list[CellConfig]:
    """Return the cells of that directory, and create them on first use. Options and errors are as for `open_cell`."""
    path = directory / (CLUSTER if (directory / CLUSTER).exists() else CLUSTER_DRAFT)
    try:
        if not path.exists():
            if (directory / CONFIG).exists():
                raise CommandFailed(f"{directory} has a single cell: omit --cells, or choose another --data")
            if not is_empty(directory, f"{CLUSTER_DRAFT}.part"):
                raise CommandFailed(f"{directory} is neither empty nor the directory of a cluster")
            ids = [cell_id_text() for _ in range(cells or 1)]
            plan = _Plan(replicas or 3, port or PORT, str(fsync or "always"), ids, witness)
            write(path, HEAD + msgspec.toml.encode(plan).decode())
        plan = msgspec.toml.decode(path.read_bytes(), type=_Plan)
    except OSError as error:
        raise CommandFailed(f"{error.filename or directory}: {error.strerror}") from None
    except (msgspec.DecodeError, UnicodeError) as error:
        raise ConfigError(f"{path}: {error}") from None
    asked = {
        "--cells": (cells, len(plan.ids)), "--replicas": (replicas, plan.replicas), "--port": (port, plan.port),
        "--fsync": (fsync, parse_fsync(plan.fsync))}
    if witness and not plan.witness:
        raise ConfigError(f"{path} was created without --witness: omit the option, or choose another --data")
    for option, (wanted, planned) in asked.items():
        if wanted not in (None, planned):
            raise ConfigError(
                f"{path} was created with {option} {planned}, not {wanted}: omit the option, or choose another --data")
    return [_open(directory / f"cell-{at + 1}", plan, at) for at in range(len(plan.ids))]


def _open(directory: Path, plan: _Plan, at: int) -> CellConfig:
    lock_directory(directory)
    if not (directory / CONFIG).exists():
        # No `prefer`: all masters are on this machine anyway.
        settings = {
            "name": f"local-{at + 1}", "id": plan.ids[at], "fsync": plan.fsync, "cluster": True,
            "cells_per_machine": len(plan.ids)}
        create_from(directory, config_with(plan.replicas, plan.port + at * plan.replicas, settings, plan.witness))
    return open_cell(directory, None, None, None)
