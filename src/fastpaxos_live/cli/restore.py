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
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from ..config.environment import load_settings, named_replica
from ..disk.names import META
from ..disk.snapshots import cell_of, time_of
from ..disk.tools.replay import Moment
from ..disk.tools.restore import Refused, Restore
from ..disk.tools.slots import own_keys, share_of
from ..ops import feedback
from ..ops.backup.cell_files import is_of_cluster
from ..ops.backup.restore import Destination, check_options, restore_cell, restore_one, settings_of
from ..ops.errors import CommandFailed
from ..ops.files import ReadFile, of_redis, read, unwinding
from ..ops.local.cell import CLUSTER
from ..ops.words import time_text
from ..peers.lineage import RANDOM_BITS
from ..text import STANDARD, escape
from .places import Until, archive_in, file_or_url, moment_in
from .serve_early import cell_file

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
    until: Until = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Read and check everything, but write nothing.")] = False,
) -> None:
    """Make a cell, or one replica of it, with the keys of a backup or of an archive.

    With --data, `up --data DIR` starts it. If there is a cell already, it keeps its configuration, and all its data is
    replaced. For a cell on several machines, stop all replicas, and run it with --config and --name on each machine.
    """
    moment = moment_in(str(file), until, archive_in(file) is not None)
    target, config = _destination(data, config, name, replicas, port)
    data, cell, one = target
    lacks: list[str] = []
    with unwinding(), _backup(file, moment, target, discard_newer, lacks) as (source, url, archived):
        job = Restore(source, time.time(), discard_newer=discard_newer, generation=generation)
        job.follow(max(archived, default=0))
        if generation in archived:
            feedback.warn(f"warning: the archive has generation {generation} already, so its archiver may refuse this")
        try:
            if dry_run:
                target.rehearse(job, other_members)
            elif cell is None or one is None:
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
        **({"dry_run": True} if dry_run else {}), **({"warnings": lacks} if lacks else {}),
    }  # fmt: skip
    if needs_repair:
        print(_NEEDS_REPAIR, file=sys.stderr)
    if as_json:
        print(json.dumps(said, indent=2))
        return
    state = f"{keys} keys, as at {said['time']}"
    result = f" would get {state}; nothing was written" if dry_run else f": {state}; {_advice(target, config)}"
    print(escape(f"{data}{result}"))
    if cell is not None and one is not None and len(cell.replicas) > 1 and not dry_run:
        _print_for_others(url, job)
    _print_settings("These settings come from the backup, and win over the configuration", inherited)
    _print_settings("These settings of the backup are not restored (`config set` sets them again)", ignored)


def _destination(
    data: Path | None, config: Path | None, name: str | None, replicas: int | None, port: int | None
) -> tuple[Destination, Path | None]:
    """Return what the options name, and the cell's file for a single replica."""
    if data is not None and config is None and name is None:
        return Destination.in_directory(data, replicas, port), None
    config, name = named_replica(config, name)
    config = cell_file(config)
    if data is not None or name is None:
        raise typer.BadParameter("give either --data, or --config and --name")
    cell = load_settings(config, name)
    check_options(cell, replicas, port)
    return Destination(cell.replica(name).data, cell, cell.replica(name)), config


def _advice(target: Destination, config: Path | None) -> str:
    data, cell, one = target
    if cell is None or one is None:
        return f"`fastpaxos-live {_start_of(data)}"
    options = f" --config {config}" * (config is not None) + f" --name {one.name}"
    options += " --new" * cell.is_provisioned
    return f"`fastpaxos-live serve{options}` starts it"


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


@contextmanager
def _backup(
    file: Path, moment: Moment, target: Destination, discard_newer: bool, lacks: list[str]
) -> Iterator[tuple[ReadFile, str | None, set[int]]]:
    """Yield the backup, and for an archive its history and the cell's generations. Cheap checks come first.

    What an archive lacks of the cell's cluster is said, and added to `lacks`.
    """
    if (url := archive_in(file)) is None:
        _refuse_directory(file)
        target.check()
        with read(file) as source:
            target.check_id(cell_of(source))
            yield source, None, set()
        return
    from ..ops.archive.restoring import backup_of, generations_beside, history_at  # late: few restores need them

    target.check()
    history = history_at(url, target.cell.id if target.cell else None, moment)
    target.check_id(history.cell_id)
    if not discard_newer:
        target.check_older(history.instance_near(moment))
    with backup_of(history, moment, lambda found: found.tell(lacks.append, lacks.append)) as path, read(path) as source:
        for lack in lacks:
            feedback.warn(f"warning: {lack}")
        yield source, history.url, generations_beside(history)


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
