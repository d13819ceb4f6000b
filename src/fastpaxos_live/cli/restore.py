"""`fastpaxos-live restore`: a new cell with the keys of a backup.

One replica is restored in its directory, whose old files are set aside.

For a whole cell, the copies get new directories. A single change, of `cell.toml`, makes them those of the cell. So an
interrupted restore has no effect, and the old data is removed last. `cell.toml.restored` names the directories that may
be removed because `cell.toml` does not name them.
"""

import json
import os
import re
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path
from typing import Annotated

import typer

from .._select import load_core
from ..disk.datadir import DataDirError
from ..disk.files import Directory
from ..disk.names import META, is_of_volume
from ..disk.tools.restore import Refused, Restore, lock_empty
from ..disk.tools.slots import own_keys, share_of
from ..disk.tools.walk import time_of
from ..peers.notes import RANDOM_BITS
from ..server.access.secret import cell_secret, make_secret
from ..server.config import (
    CellConfig,
    ConfigError,
    FsyncPolicy,
    ReplicaConfig,
    config_file_text,
    load_config,
    parse_config,
)
from ..server.environment import load_settings, named_replica, variable_of
from ..server.files import OsDirectory
from ..text import STANDARD, escape
from .cell_files import is_of_cluster
from .errors import CommandFailed
from .files import file_name, of_redis, read, unwinding
from .local import (
    _CLUSTER,
    CONFIG,
    RESTORED,
    SECRET,
    cell_id_text,
    config_text,
    is_empty,
    lock_directory,
    remove_unused,
    write,
)
from .recover import identity_of, opened
from .replay import time_text
from .serve_early import _cell_file
from .terminal import progress

GENERATION_MAX = 1 << 46
_NEEDS_REPAIR = (
    "This is a cell of a cluster, and serves no keys until `fastpaxos-live cluster repair` has run with an address of "
    "each cell. `cluster repair --alone` makes it a single cell instead.")
DATA = re.compile(r"""^([ \t]*data[ \t]*=[ \t]*)("([^"\\\n]|\\.)*"|'[^'\n]*')""", re.M)  # a comment may follow


def restore(
    file: Annotated[Path, typer.Argument(
        metavar="FILE", parser=file_name, help="A backup, or a snapshot of a replica; - reads standard input.")],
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
) -> None:
    """Make a cell, or one replica of it, with the keys of a backup.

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
    if os.path.exists(file / META):
        raise CommandFailed(f"{file} is a replica's directory: `fastpaxos-live replay DIR --save FILE` makes a backup")
    if any(os.path.exists(file / inside) for inside in ("dump.rdb", "appendonlydir", "appendonly.aof")):
        raise of_redis(str(file), "directory")
    if str(file) != STANDARD and is_of_cluster(file):
        raise CommandFailed(f"{file} has the backups of several cells: restore each file in it to its own cell")
    with unwinding(), read(file) as source:
        job = Restore(source, time.time(), discard_newer=discard_newer, generation=generation)
        try:
            if one is None:
                restore_cell(job, source.size, data, replicas, port, other_members)
            else:
                restore_one(job, source.size, cell, one, other_members)
        except Refused as error:
            raise CommandFailed(str(error)) from None
        keys, needs_repair, time_ms = own_keys(source, job.handle), bool(share_of(source).map), time_of(source)
    said = {
        "data": str(data), "keys": keys, "instance": job.handle.instance, "time": time_text(time_ms),
        "generation": job.generation >> RANDOM_BITS, **({"needs_repair": True} if needs_repair else {}),
    }  # fmt: skip
    if needs_repair:
        print(_NEEDS_REPAIR, file=sys.stderr)
    if as_json:
        print(json.dumps(said, indent=2))
        return
    start = f"up --data {data}` starts the cell"
    above = Path(os.path.normpath(data / os.pardir))
    if os.path.exists(above / _CLUSTER) and re.fullmatch(r"cell-\d+", os.path.basename(os.path.abspath(data))):
        start = f"up --data {above}` starts the cluster"
    if one is not None:
        source_option = "" if config is None else f" --config {config}"
        start = f"serve{source_option} --name {name}{' --new' if cell.bootstrap == 'all' else ''}` starts it"
    print(escape(f"{data}: {keys} keys, as at {said['time']}; `fastpaxos-live {start}"))
    if one is not None and len(cell.replicas) > 1:
        print(f"This is generation {said['generation']}. Restore the others to the same one first (--generation).")


def restore_one(job: Restore, size: int, cell: CellConfig, replica: ReplicaConfig, other_members: bool = False) -> None:
    """Restore one replica in its directory, from a backup of `size` bytes. Raises CommandFailed, ConfigError."""
    if cell.id != job.cell_id:
        wanted = cell_id_text(job.cell_id)
        if variable := variable_of("cell", "id"):
            raise CommandFailed(f"{variable} is cell {cell.id:#x}, and the backup is of another: set it to {wanted}")
        raise CommandFailed(f'{cell.path} has cell {cell.id:#x}, and the backup is of another one: set id = "{wanted}"')
    with opened(replica.data, changes=True, make=True) as directory:
        job.examine(directory, identity_of(cell, replica), load_core("cython").Replica)
        _compare_members(job, cell, other_members)
        job.decide(whole_cell=False)
        if cell.secret is not None:
            if replica.id == 1 and cell.bootstrap != "all":  # the machines must not each make their own
                make_secret(cell.secret)
            cell_secret(cell, new=False)
        write_replica(job, size, cell, replica, directory)


def _compare_members(job: Restore, cell: CellConfig, other_members: bool) -> None:
    for difference in job.compare([replica.seat() for replica in cell.replicas], other_members=other_members):
        print(f"fastpaxos-live: {escape(difference)}", file=sys.stderr)


def restore_cell(
    job: Restore, size: int, data: Path, replicas: int | None, port: int | None, other_members: bool = False
) -> None:
    """Restore all replicas of the cell in a directory. Raises CommandFailed, ConfigError."""
    with ExitStack() as stack:
        stack.callback(os.close, lock_directory(data))
        locks = stack.enter_context(ExitStack())
        path, before = data / CONFIG, ""
        if path.exists():
            cell = load_config(path)
            check_options(cell, replicas, port)
            if cell.id != job.cell_id:
                raise CommandFailed(
                    f"{data} has cell {cell.id:#x}, and the backup is of cell {job.cell_id:#x}: choose another --data")
            examine_cell(job, cell, locks)
            _compare_members(job, cell, other_members)
            before = config_file_text(path)
        job.decide(whole_cell=True)
        remove_unused(data)
        if before:
            text = moved(cell, before)
        else:
            refuse_others(data)
            text = config_text(replicas or 3, port or 7001, FsyncPolicy("always"), job.cell_id)
        try:
            write(data / RESTORED, text)
            fill(job, size, parse_config(text, path))
            write(path, text)
            if before:
                write(data / RESTORED, before)  # only now may the old directories be removed
        except OSError as error:
            raise CommandFailed(f"{error.filename or data}: {error.strerror}") from None
        finally:
            locks.close()
            remove_unused(data, elsewhere=True)


def refuse_others(data: Path) -> None:
    """Raise CommandFailed if a directory without a cell has more than an interrupted restore leaves there."""
    for name in os.listdir(data):
        if not (name in (SECRET, RESTORED, f"{RESTORED}.part", f"{CONFIG}.part") or is_of_volume(name)):
            raise CommandFailed(f"{data} is neither empty nor the directory of a cell: it has {name}")


def moved(cell: CellConfig, text: str) -> str:
    """Return the text of the configuration with a new directory for each replica. Raises CommandFailed."""
    head, *tables = re.split(r"^(?=[ \t]*\[\[replica\]\])", text, flags=re.M)
    places = [replica.data.resolve() for replica in cell.replicas]  # a missing one must not become that of another
    for replica in cell.replicas:
        places.append(next_place(replica.data, places))
    places = places[len(cell.replicas) :]
    home = cell.path.absolute().parent
    for number, (replica, place) in enumerate(zip(cell.replicas[: len(tables)], places, strict=False)):
        path = place if replica.data.is_symlink() else replica.data.with_name(place.name)
        for start in (home, home.resolve()):
            if path.is_relative_to(start):
                path = path.relative_to(start)  # the cell's directory can be moved
        value = json.dumps(str(path).replace("$", "$$"), ensure_ascii=False).replace("\\", "\\\\")
        tables[number] = DATA.sub(rf"\g<1>{value}", tables[number], count=1)
    text = "".join((head, *tables))
    try:
        found = [replica.data.resolve() for replica in parse_config(text, cell.path).replicas]
    except ValueError:
        found = []
    if found != places:
        raise CommandFailed(f"{cell.path}: write `data` of each replica on a separate line")
    return text


def next_place(path: Path, taken: Sequence[Path]) -> Path:
    """Return a name that is free, next to a replica's directory: r1.2 for r1. Raises CommandFailed."""
    real = path.resolve()
    if real.is_mount():
        raise CommandFailed(f"{path} is a mount point: restore each replica in its place, with --config and --name")
    name = re.sub(r"\.\d+$", "", real.name)
    places = (real.with_name(f"{name}.{number}") for number in count(2))
    return next(place for place in places if place not in taken and not os.path.lexists(place))


def check_options(cell: CellConfig, replicas: int | None, port: int | None) -> None:
    """Raise ConfigError if the options contradict the configuration."""
    for option, wanted, there in (
        ("--replicas", replicas, len(cell.replicas)), ("--port", port, cell.replicas[0].client.port),
    ):
        if wanted is not None and wanted != there:
            raise ConfigError(f"{cell.path} was made with {option} {there}, not {wanted}")


def examine_cell(job: Restore, cell: CellConfig, locks: ExitStack) -> None:
    """Lock the directories of all replicas, and show them to the restore. Raises CommandFailed."""
    for replica in cell.replicas:
        if not replica.data.exists() or is_empty(replica.data):
            job.doubt = f"{replica.data} is empty or missing, so what {replica.name} had is unknown"
        else:
            directory = locks.enter_context(opened(replica.data, changes=True, make=True))
            job.examine(directory, identity_of(cell, replica), load_core("cython").Replica)


def fill(job: Restore, size: int, cell: CellConfig) -> None:
    """Make the directory of each replica. Raises CommandFailed."""
    if cell.secret is not None:
        make_secret(cell.secret)
    for replica in cell.replicas:
        try:
            with closing(OsDirectory(replica.data)) as directory:
                lock_empty(directory)
                write_replica(job, size, cell, replica, directory)
        except DataDirError as error:
            raise CommandFailed(str(error)) from None
        except OSError as error:
            raise CommandFailed(f"{replica.data}: {error.strerror}") from None


def write_replica(job: Restore, size: int, cell: CellConfig, replica: ReplicaConfig, directory: Directory) -> None:
    """Fill the locked directory of a replica, with a progress bar."""
    with progress(size=True) as bar:
        task = bar.add_task(replica.name, total=size)
        job.write(
            directory, identity_of(cell, replica), [each.id for each in cell.replicas], str(cell.fsync),
            cell.limits.segment_bytes, lambda copied: bar.advance(task, copied))
