"""`fastpaxos-live restore`: a new cell with the keys of a backup.

One replica is restored in its directory, whose old files are set aside.

For a whole cell, the copies get new directories. A single change, of `cell.toml`, makes them those of the cell. So an
interrupted restore has no effect, and the old data is removed last. `cell.toml.restored` names the directories that may
be removed because `cell.toml` does not name them.
"""

import json
import os
import re
import shlex
import sys
import time
from contextlib import AbstractContextManager, nullcontext, suppress
from pathlib import Path
from typing import Annotated

import typer

from ..config.cell import ConfigError, load_config
from ..config.environment import load_settings, named_replica
from ..disk.names import META
from ..disk.tools.replay import Moment
from ..disk.tools.restore import Refused, Restore
from ..disk.tools.slots import own_keys, share_of
from ..disk.tools.walk import time_of
from ..ops.backup.cell_files import is_of_cluster
from ..ops.backup.restore import check_options, restore_cell, restore_one, settings_of
from ..ops.errors import CommandFailed
from ..ops.files import of_redis, read, unwinding
from ..ops.local.cell import CLUSTER, CONFIG
from ..ops.words import time_text
from ..peers.notes import RANDOM_BITS
from ..text import STANDARD, escape
from .moments import FORMS, METAVAR, moment_of
from .places import archive_in, file_or_url
from .serve_early import _cell_file

GENERATION_MAX = 1 << 46
_NEEDS_REPAIR = (
    "This is a cell of a cluster, and serves no keys until `fastpaxos-live cluster repair` has run with an address of "
    "each cell. `cluster repair --alone` makes it a single cell instead.")


def restore(
    file: Annotated[Path, typer.Argument(
        metavar="FILE|URL", parser=file_or_url,
        help="A backup, a snapshot of a replica, or an archive; - reads standard input.")],
    data: Annotated[Path | None, typer.Option(help="The cell's directory, for `up`; made if it is missing.")] = None,
    replicas: Annotated[int | None, typer.Option(min=1, max=9, help="Number of replicas; 3 for a new cell.")] = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=63_000, help="Client port of the first replica; 7001 for a new cell.")
    ] = None,
    discard_newer: Annotated[
        bool, typer.Option("--discard-newer", help="Discard the existing cell's writes that the backup lacks.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    config: Annotated[Path | None, typer.Option(help="In place of --data: the cell's file, with --name.")] = None,
    name: Annotated[str | None, typer.Option(help="The one replica of that file to restore, for `serve`.")] = None,
    generation: Annotated[int | None, typer.Option(
        min=1, max=GENERATION_MAX, help="The number that `restore` printed for the cell's other replicas.")] = None,
    other_members: Annotated[bool, typer.Option(
        "--other-members", help="Restore although the configuration lacks voters of the old cell.")] = False,
    until: Annotated[str | None, typer.Option(
        metavar=METAVAR, help=f"For an archive, the last moment: {FORMS}. By default its end.")] = None,
) -> None:
    """Make a cell, or one replica of it, with the keys of a backup or of an archive.

    With --data, `up --data DIR` starts it. If there is a cell already, it keeps its configuration, and all its data is
    replaced. For a cell on several machines, stop all replicas, and run it with --config and --name on each machine.
    """
    one = None
    if data is None or config is not None or name is not None:
        config, name = named_replica(config, name)
        config = _cell_file(config)
        if data is not None or name is None:
            raise typer.BadParameter("give either --data, or --config and --name")
        cell = load_settings(config, name)
        check_options(cell, replicas, port)
        one = cell.replica(name)
        data = one.data
    assert data is not None
    with unwinding(), _backup(file, until, cell.id if one else _id_in(data)) as (path, url), read(path) as source:
        job = Restore(source, time.time(), discard_newer=discard_newer, generation=generation)
        try:
            if one is None:
                restore_cell(job, source.size, data, replicas, port, other_members)
            else:
                restore_one(job, source.size, cell, one, other_members)
        except Refused as error:
            raise CommandFailed(str(error)) from None
        keys, needs_repair, time_ms = own_keys(source, job.handle), bool(share_of(source).map), time_of(source)
        inherited, ignored = settings_of(source)
    said = {
        "data": str(data), "keys": keys, "instance": job.handle.instance, "time": time_text(time_ms),
        "generation": job.generation >> RANDOM_BITS, **({"needs_repair": True} if needs_repair else {}),
        "settings": inherited, "settings_ignored": ignored, **({"history": url} if url else {}),
    }  # fmt: skip
    if needs_repair:
        print(_NEEDS_REPAIR, file=sys.stderr)
    if as_json:
        print(json.dumps(said, indent=2))
        return
    start = _start_of(data)
    if one is not None:
        source_option = "" if config is None else f" --config {config}"
        start = f"serve{source_option} --name {name}{' --new' if cell.bootstrap == 'all' else ''}` starts it"
    print(escape(f"{data}: {keys} keys, as at {said['time']}; `fastpaxos-live {start}"))
    if one is not None and len(cell.replicas) > 1:
        _print_for_others(url, job)
    _print_settings("These settings come from the backup, and win over the configuration", inherited)
    _print_settings("These settings of the backup are not restored (`config set` sets them again)", ignored)


def _start_of(data: Path) -> str:
    above = Path(os.path.normpath(data / os.pardir))
    if os.path.exists(above / CLUSTER) and re.fullmatch(r"cell-\d+", os.path.basename(os.path.abspath(data))):
        return f"up --data {above}` starts the cluster"
    return f"up --data {data}` starts the cell"


def _print_for_others(url: str | None, job: Restore) -> None:
    same = "this file" if url is None else f"{shlex.quote(url)}, --until {job.handle.instance}"
    generation = job.generation >> RANDOM_BITS
    advice = f"First restore the others with {same} and --generation {generation}."
    print(escape(f"This is generation {generation}. {advice}"))


def _backup(file: Path, until: str | None, cell_id: int | None) -> AbstractContextManager[tuple[Path, str | None]]:
    if (url := archive_in(file)) is not None:
        from ..ops.archive.restoring import backup_at  # late: only an archive needs its imports

        return backup_at(url, cell_id, Moment() if until is None else moment_of(until, time.time_ns() // 1_000_000))
    if until is not None:
        raise typer.BadParameter(f"--until is for an archive, and there is none at {file}")
    _refuse_directory(file)
    return nullcontext((file, None))


def _id_in(data: Path) -> int | None:
    with suppress(ConfigError):
        return load_config(data / CONFIG).id if os.path.exists(data / CONFIG) else None
    return None


def _refuse_directory(file: Path) -> None:
    """Fail with advice if a known kind of directory was given in place of a backup."""
    if os.path.exists(file / META):
        raise CommandFailed(f"{file} is a replica's directory: `fastpaxos-live replay DIR --save FILE` makes a backup")
    if any(os.path.exists(file / inside) for inside in ("dump.rdb", "appendonlydir", "appendonly.aof")):
        raise of_redis(str(file), "directory")
    if str(file) != STANDARD and is_of_cluster(file):
        raise CommandFailed(f"{file} has the backups of several cells: restore each file in it to its own cell")


def _print_settings(title: str, settings: dict[str, str]) -> None:
    if settings:
        print(escape(f"{title}: {shlex.join(f'{name}={value}' for name, value in settings.items())}"))
